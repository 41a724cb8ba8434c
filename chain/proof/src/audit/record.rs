//! [`RecordReader`]: checks one line of an export by itself, and keeps the little that a tally needs.

use std::fmt;
use std::sync::Arc;

use palisade_primitives::digest::{Address, Digest, JobId, sha256};
use palisade_primitives::names::MemberName;
use palisade_primitives::units::TimeMs;
use serde::Serialize;

use super::answer::{ReadAnswer, shortened};
use crate::case::CaseName;
use crate::exchange::LeafHalf;
use crate::failure::Failure;
use crate::json::RawJson;
use crate::proof::{Disclosure, Proof};

/// A reference may have 40 KiB. So much of it is kept for display, and all of it is compared.
const REFERENCE_KEPT_BYTES_MAX: usize = 128;

/// Where a line is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
pub struct LineLocation {
    /// The position of its export among those that were given, from 0.
    pub export: u32,
    /// Its number in that export, from 1.
    pub line: u64,
    /// The number of bytes before it.
    pub offset: u64,
}

/// A line whose parts match each other, or why it is no proof. Only a [`super::AuditTally`] knows whether its
/// job happened.
pub struct ExportRecord(pub(super) Result<RecordClaim, Failure>);

impl From<Failure> for ExportRecord {
    /// For a line that the caller has refused, such as one that is too long.
    fn from(failure: Failure) -> Self {
        Self(Err(failure))
    }
}

pub(super) struct RecordClaim {
    pub(super) job: Arc<ClaimedJob>,
    pub(super) request: Option<ClaimedRequest>,
}

/// What a proof says about its job.
pub(super) struct ClaimedJob {
    pub(super) id: JobId,
    /// The leaf hash of its statement.
    pub(super) statement: Digest,
    pub(super) time: TimeMs,
    pub(super) block_index: u64,
    pub(super) client: Address,
    pub(super) client_name: Option<MemberName>,
    pub(super) model: Digest,
}

pub(super) struct ClaimedRequest {
    pub(super) index: u32,
    /// The number of requests of its job.
    pub(super) count: u32,
    pub(super) halves: DisclosedHalves,
    pub(super) reference: Option<CaseReference>,
    /// `None` if the response is withheld.
    pub(super) answer: Option<ReadAnswer>,
}

/// Which of request and response a proof discloses, from the least to the most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum DisclosedHalves {
    Neither,
    One,
    Both,
}

pub(super) struct CaseReference {
    /// Of the whole [`CaseName`].
    pub(super) hash: Digest,
    /// As it is written.
    pub(super) text: Box<str>,
    /// The part that names the case, if that is not all of it.
    case: Option<Box<str>>,
}

/// Reads lines. Each thread needs its own, and should get consecutive lines: the requests of a job
/// follow each other in an export, and what their proofs share is then decoded and hashed only once.
#[derive(Default)]
pub struct RecordReader {
    previous: Option<KnownJob>,
}

struct KnownJob {
    claim: Arc<ClaimedJob>,
    /// How the line of each of its proofs ends.
    line_end: String,
    output_root: Option<Digest>,
}

impl RecordReader {
    /// Reads a line that is not blank, with or without its line break. It accepts the same as
    /// [`Proof::parse`].
    pub fn read(&mut self, line: &[u8]) -> ExportRecord {
        if let Some(known) = &self.previous
            && let Some(disclosure) = known.disclosure_in(line)
        {
            return ExportRecord(RecordClaim::new(Arc::clone(&known.claim), Some(&disclosure)));
        }
        ExportRecord(Proof::parse(line).and_then(|proof| self.read_proof(&proof)))
    }

    fn read_proof(&mut self, proof: &Proof) -> Result<RecordClaim, Failure> {
        let job = Arc::new(ClaimedJob::of(proof));
        let has_siblings = proof.request_leaf().is_some_and(|leaf| leaf.count > 1);
        self.previous = has_siblings.then(|| KnownJob {
            claim: Arc::clone(&job),
            line_end: proof.job_part().lines().map(str::trim_start).collect(),
            output_root: proof.statement().output_root(),
        });
        RecordClaim::new(job, proof.disclosure())
    }
}

impl KnownJob {
    /// `None` unless the line is a valid proof of a request of this job, in the usual layout.
    fn disclosure_in(&self, line: &[u8]) -> Option<Disclosure> {
        // A line that ends with the same bytes has the same statement, path and model, which were
        // checked already.
        let request_part = line.trim_ascii_end().strip_suffix(self.line_end.as_bytes())?;
        let disclosure = Disclosure::parse(request_part)?;
        disclosure.check(self.output_root).ok().map(|()| disclosure)
    }
}

impl ClaimedJob {
    fn of(proof: &Proof) -> Self {
        let statement = proof.statement();
        Self {
            id: statement.job,
            statement: statement.leaf_hash(),
            time: statement.time_ms,
            block_index: proof.path().index,
            client: statement.client,
            client_name: statement.client_name.clone(),
            model: statement.model_root,
        }
    }
}

impl RecordClaim {
    fn new(job: Arc<ClaimedJob>, disclosure: Option<&Disclosure>) -> Result<Self, Failure> {
        Ok(Self { job, request: disclosure.map(ClaimedRequest::of).transpose()? })
    }
}

impl ClaimedRequest {
    fn of(Disclosure { leaf, request, response }: &Disclosure) -> Result<Self, Failure> {
        let halves = match (request, response) {
            (Some(_), Some(_)) => DisclosedHalves::Both,
            (None, None) => DisclosedHalves::Neither,
            _ => DisclosedHalves::One,
        };
        let answer = response.as_deref().map(|bytes| ReadAnswer::of(request.as_deref(), bytes));
        Ok(Self {
            index: leaf.index,
            count: leaf.count,
            halves,
            reference: request.as_deref().and_then(CaseReference::of),
            answer: answer.transpose()?,
        })
    }
}

impl CaseReference {
    fn of(request: &[u8]) -> Option<Self> {
        let written = RawJson(LeafHalf::REQUEST.split(request).0).get("reference").string()?;
        let case = CaseName::written(&written);
        let name = Some(CaseName::of(case)).filter(|name| !name.as_str().is_empty())?;
        let kept = |text: &str| Box::<str>::from(shortened(text, REFERENCE_KEPT_BYTES_MAX));
        Some(Self {
            hash: sha256(name.as_str().as_bytes()),
            text: kept(&written),
            case: (case != written).then(|| kept(case)),
        })
    }

    /// Without the tags, and as the sender has spelt it.
    pub(super) fn case(&self) -> &str {
        self.case.as_deref().unwrap_or(&self.text)
    }
}

/// Omits what the line discloses, which may be private.
impl fmt::Debug for ExportRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ExportRecord").field(&self.0.as_ref().map(|claim| claim.job.id)).finish()
    }
}

impl fmt::Debug for RecordReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordReader").finish_non_exhaustive()
    }
}
