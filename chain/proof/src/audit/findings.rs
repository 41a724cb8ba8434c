//! [`AuditFindings`]: what an audit has found, as it is serialised in JSON.
//!
//! References, decisions, values and the names of chains are other people's text, and are given as they
//! are. Whoever prints them must [escape](crate::escape) them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;

use palisade_primitives::digest::{Address, ChainId, Digest, JobId};
use palisade_primitives::history::Checkpoint;
use palisade_primitives::names::ListingName;
use serde::{Serialize, Serializer};

use super::cases::DifferingCase;
use super::record::LineLocation;
use super::terms::ModelTerms;
use crate::content::Warning;

/// Number of items that an [`Excerpt`] lists.
pub const LISTED_MAX: usize = 1_000;

/// What an auditor concludes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditVerdict {
    /// There is no gap, no rejected line, no shaped answer, and no case with differing decisions.
    Clean,
    /// The only gaps are records with neither half. Nobody can tell erased ones from hidden ones.
    OnlyErased,
    /// Nothing is proven against the sender, but the exports go on after the checkpoint, the jobs with an
    /// unapproved model may be those of a listing whose root is unknown, or models differ whose questions
    /// the auditor has not given.
    Undecided,
    Failed,
}

/// The result of an audit. Times are in milliseconds since 1970, UTC.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct AuditFindings {
    pub verdict: AuditVerdict,
    #[serde(serialize_with = "text")]
    pub checkpoint: Checkpoint,
    pub start_ms: u64,
    /// The first time that the audit does not cover.
    pub end_ms: u64,
    /// The chains that decided any job in the period: more than one if a successor took over.
    pub chains: Vec<ChainName>,
    pub approved: Vec<ScopedModel>,
    pub ignored: Vec<ScopedModel>,
    pub totals: AuditTotals,
    pub lines: LineCounts,
    /// For each model that ran and is not ignored, the approved ones first.
    pub models: Vec<ModelTotals>,
    /// Jobs of approved models that have a request which is neither shown nor erased.
    pub incomplete_jobs: Excerpt<IncompleteJob>,
    /// Jobs of approved models that have a request which is erased according to the sender.
    pub jobs_with_erasures: Excerpt<IncompleteJob>,
    pub unapproved_jobs: Excerpt<UnapprovedJob>,
    /// Jobs that an approved model has answered outside its periods.
    pub jobs_outside_approval: Excerpt<UnapprovedJob>,
    /// Jobs that have an answer with a warning which the auditor has not accepted.
    pub shaped_jobs: Excerpt<ShapedJob>,
    /// For each approved model, the warnings of its answers, accepted or not.
    pub warnings: Vec<WarningTotal>,
    pub rejected_lines: Excerpt<RejectedLine>,
    /// Cases with differing decisions, best labels, choices or estimates, of one model or of models of one
    /// question.
    pub differing_cases: Excerpt<DifferingCase>,
    /// Cases on which only models differ of which it is unknown whether they answer the same question.
    pub undecided_cases: Excerpt<DifferingCase>,
    /// Cases whose answers differ only in free text. They are no finding, and somebody has to read them.
    pub cases_with_several_texts: Excerpt<DifferingCase>,
    /// The same for numbers that are not the whole answer, such as the probabilities beside a label.
    pub cases_with_several_numbers: Excerpt<DifferingCase>,
}

impl AuditFindings {
    /// Whether there are jobs with an unapproved model, which may be one that the auditor has named by a
    /// listing whose root is unknown.
    #[must_use]
    pub fn has_unmatched_jobs(&self) -> bool {
        let mut named = self.approved.iter().chain(&self.ignored);
        self.unapproved_jobs.count > 0 && named.any(|model| model.root.is_none())
    }
}

/// The first items of a list that may be very long.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Excerpt<T> {
    /// The length of the whole list.
    pub count: u64,
    /// At most [`LISTED_MAX`].
    pub first: Vec<T>,
}

impl<T> Default for Excerpt<T> {
    fn default() -> Self {
        Self { count: 0, first: Vec::new() }
    }
}

impl<T> Excerpt<T> {
    /// Counts an item, and makes it only if it is listed.
    pub(super) fn push_with(&mut self, item: impl FnOnce() -> T) {
        increment(&mut self.count);
        if self.first.len() < LISTED_MAX {
            self.first.push(item());
        }
    }
}

/// A chain as its statements name it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ChainName {
    #[serde(serialize_with = "text")]
    pub id: ChainId,
    pub name: String,
    /// Whether it is a test chain, whose keys are public.
    pub local: bool,
}

/// A model that the auditor has named.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ScopedModel {
    pub name: String,
    /// `None` for a listing that the caller has not resolved and no job of the period has named.
    #[serde(serialize_with = "optional_text")]
    pub root: Option<Digest>,
    #[serde(flatten)]
    pub terms: ModelTerms,
}

/// Counts of the sender's jobs in the period, and of the requests of those with an approved model.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct AuditTotals {
    /// All jobs, with whatever model. If there is none, the auditor may have misspelt the sender.
    pub jobs: u64,
    pub ignored_jobs: u64,
    /// Jobs of approved models that ended without an output, by their outcome. They decided nothing.
    pub jobs_without_output: BTreeMap<String, u64>,
    /// Jobs of approved models with an output, and without a proof of any request. Each lacks at least
    /// one request, which the counts below do not include.
    pub missing_jobs: u64,
    /// Such jobs of which an export has the proof of the job alone, as it has if the sender never
    /// collected the answers. They are not among the missing ones, and are as much of a gap.
    pub unanswered_jobs: u64,
    /// The sum of the next five counts.
    pub requests: u64,
    pub shown: u64,
    pub erased: u64,
    pub redacted: u64,
    pub unreferenced: u64,
    pub missing: u64,
    /// The shown requests that have a decision, and those that have an error.
    pub decisions: u64,
    pub errors: u64,
    /// The shown answers with a warning that is not accepted, and those with only accepted ones.
    pub shaped: u64,
    pub accepted: u64,
    /// The shown labels, choices and estimates that name no case, and so are compared with no other.
    pub choices_without_case: u64,
    /// The distinct cases that got an answer, from whatever model that is not ignored.
    pub cases: u64,
    /// Cases that were decided more than once, and always alike.
    pub repeated_cases: u64,
}

/// Counts of the lines of the exports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct LineCounts {
    /// All lines that are not blank.
    pub read: u64,
    /// Proofs of a request that another line has proven too. Exports may overlap, so this is no finding.
    pub duplicates: u64,
    /// Proofs of a job alone, which show no request.
    pub without_request: u64,
    /// Lines that claim another period, another sender or an ignored model. They are not verified.
    pub outside_scope: u64,
    /// Lines that claim to be in a period without an end, but newer than the checkpoint. They cannot be
    /// verified.
    pub after_checkpoint: u64,
}

/// What one model has answered. Of an unapproved model, only the jobs are counted.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ModelTotals {
    #[serde(serialize_with = "text")]
    pub root: Digest,
    /// The auditor's name for it, or else a listing of it, or else its root.
    pub name: String,
    pub approved: bool,
    pub jobs: u64,
    /// The shown requests by their decision.
    pub decisions: BTreeMap<String, u64>,
    /// The shown requests with an answer that is no decision, and those with an error.
    pub other_answers: u64,
    pub errors: u64,
}

/// What a finding says about any job: which it is, when it was decided, who sent it, and its model.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct JobFacts {
    #[serde(serialize_with = "text")]
    pub job: JobId,
    pub time_ms: u64,
    #[serde(serialize_with = "text")]
    pub client: Address,
    #[serde(serialize_with = "text")]
    pub model: Digest,
    #[serde(serialize_with = "optional_text")]
    pub listing: Option<ListingName>,
}

/// A job of which the exports do not show everything. Ranges are of the positions of its requests.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct IncompleteJob {
    #[serde(flatten)]
    pub facts: JobFacts,
    /// The number of its requests; `None` if no proof tells it, and so the whole job is missing.
    pub requests: Option<u32>,
    /// Whether it is among the [unanswered jobs](AuditTotals::unanswered_jobs).
    pub unanswered: bool,
    pub missing: Vec<Range<u32>>,
    pub redacted: Vec<Range<u32>>,
    pub unreferenced: Vec<Range<u32>>,
    pub erased: Vec<Range<u32>>,
}

/// A job whose model the auditor has neither ignored, nor approved for its time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct UnapprovedJob {
    #[serde(flatten)]
    pub facts: JobFacts,
    pub outcome: String,
    /// The number of its requests, if a proof tells it.
    pub requests: Option<u32>,
    /// The first few cases that the exports show of it.
    pub references: Vec<String>,
}

/// A job with answers that the sender's settings have shaped.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct ShapedJob {
    #[serde(flatten)]
    pub facts: JobFacts,
    /// The number of its requests.
    pub requests: u32,
    /// The positions of those that have a warning which is not accepted.
    pub shaped: Vec<Range<u32>>,
    pub warnings: BTreeSet<Warning>,
    /// Their first few cases.
    pub references: Vec<String>,
}

/// How many of a model's answers have a warning.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct WarningTotal {
    #[serde(serialize_with = "text")]
    pub model: Digest,
    pub warning: Warning,
    pub accepted: bool,
    pub answers: u64,
}

/// A line of an export that is false or unreadable. Nothing of its contents is repeated.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct RejectedLine {
    pub place: LineLocation,
    /// Whether it contradicts itself or the history. Otherwise it may only be damaged.
    pub is_false: bool,
    /// As [`crate::Failure::code`].
    pub reason: &'static str,
    pub message: String,
}

/// How a request, or a job whose requests are unknown, is accounted for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EntryStatus {
    /// Proven with both halves, and with a reference if it has a decision.
    Shown,
    /// Proven with neither half.
    Erased,
    /// Proven with only one half.
    Redacted,
    /// A decision without a reference, which can be compared with no other.
    Unreferenced,
    Missing,
    /// A job with an output, of which the exports prove only that it ran.
    Unanswered,
    /// A job that ended without an output. Its statement is all there is.
    NoOutput,
    /// Its model is not approved, or not for its time, which is a gap whatever the exports show.
    UnapprovedModel,
}

impl EntryStatus {
    /// The stable name in JSON and CSV.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Shown => "shown",
            Self::Erased => "erased",
            Self::Redacted => "redacted",
            Self::Unreferenced => "unreferenced",
            Self::Missing => "missing",
            Self::Unanswered => "unanswered",
            Self::NoOutput => "no_output",
            Self::UnapprovedModel => "unapproved_model",
        }
    }
}

/// One request, or one job of which no request is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AuditedEntry<'a> {
    pub job: JobId,
    /// The position of the request in its job; `None` if the entry stands for the whole job.
    pub index: Option<u32>,
    pub time_ms: u64,
    pub client: Address,
    pub model: Digest,
    /// As [`ModelTotals::name`].
    pub model_name: &'a str,
    /// How the job ended.
    pub outcome: &'a str,
    pub status: EntryStatus,
    /// As it is written. A very long one is cut, and ends with `…`.
    pub reference: Option<&'a str>,
    /// The part of the reference that names the case, which is cut likewise.
    pub case: Option<&'a str>,
    pub decision: Option<&'a str>,
    /// What is compared with the other answers to its case: the decision, the best label or the choices.
    pub choice: Option<&'a str>,
    /// Whether it has such a choice, or else numbers that are the whole answer.
    pub has_result: bool,
    /// The score of the decision or of the best label, as the response has it, such as `0.31`.
    pub score: Option<&'a str>,
    /// The warnings that the sender's settings have shaped the answer, accepted or not.
    pub warnings: &'a [Warning],
    /// The code of a response that is an error.
    pub error: Option<&'a str>,
    /// The line that has its proof.
    pub place: Option<LineLocation>,
}

pub(super) const fn increment(count: &mut u64) {
    *count = count.saturating_add(1);
}

pub(super) fn text<S: Serializer>(value: &impl Display, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(value)
}

fn optional_text<S: Serializer>(value: &Option<impl Display>, to: S) -> Result<S::Ok, S::Error> {
    value.as_ref().map(ToString::to_string).serialize(to)
}
