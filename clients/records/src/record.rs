//! [`DecisionRecord`]: what a search shows of one request.

use std::fmt;
use std::str::FromStr;

use palisade_api::{ErrorCode, Problem};
use palisade_proof::{CaseName, Proof};
use palisade_protocol::digest::{Address, ChainId, Digest, JobId};
use palisade_protocol::units::TimeMs;
use palisade_requests::{Request, Response};
use serde::{Deserialize, Serialize};

use crate::sql::{Sql, SqlRow};
use crate::{Result, damaged};

/// How a proof file begins if it has only a statement.
const STATEMENT_ONLY: &[u8] = b"{\"schema\": \"palisade.proof/1\"";

/// Names one request of a job. It is written `JOB-INDEX`, and a job alone stands for its first request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordId {
    pub job: JobId,
    pub index: u32,
}

/// One request of one job. Its texts are other people's: escape them before printing.
#[derive(Clone, PartialEq, Eq)]
pub struct DecisionRecord {
    pub id: RecordId,
    /// The time of the block that decided the job.
    pub time: TimeMs,
    pub chain: ChainId,
    pub wallet: Address,
    /// The root of the model.
    pub model: Digest,
    /// The listing by which the job named the model, or else the name in its manifest.
    pub model_name: Option<String>,
    /// The part of the request's reference that names its case, without tags.
    pub reference: Option<String>,
    /// The band that the model's policy chose, such as `declined`.
    pub decision: Option<String>,
    /// Whether it is kept, and its response is an error. A further attempt may have the answer.
    pub is_error: bool,
    pub state: RecordState,
    /// `None` if it is kept for ever.
    pub expires: Option<TimeMs>,
    /// The length of its request and response, or 0 unless it is stored. Its proof has a few kilobytes more.
    pub bytes: usize,
}

/// Unless a record [is stored](Self::is_stored), it has no reference or decision, and its proof has neither half.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RecordState {
    Kept = 0,
    Erased = 1,
    Expired = 2,
    /// Its sender did not want it stored.
    Unstored = 3,
    /// The answers of its job were lost. It has its request, and its proof is that of the job's statement.
    Unanswered = 4,
}

impl RecordId {
    /// The request that a proof is about.
    #[must_use]
    pub fn of(proof: &Proof) -> Self {
        Self { job: proof.statement().job, index: proof.index().unwrap_or(0) }
    }

    /// The form that leaves out an index of 0.
    #[must_use]
    pub fn short(self) -> String {
        if self.index == 0 { self.job.to_string() } else { self.to_string() }
    }
}

impl From<JobId> for RecordId {
    fn from(job: JobId) -> Self {
        Self { job, index: 0 }
    }
}

impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.job, self.index)
    }
}

impl FromStr for RecordId {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self> {
        let (job, index) = text.split_once('-').unwrap_or((text, "0"));
        match (job.parse(), index.parse()) {
            (Ok(job), Ok(index)) => Ok(Self { job, index }),
            _ => Err(Problem::new(ErrorCode::Usage, "the id of a record is written JOB-INDEX")
                .hint("palisade decisions find lists the ids.")),
        }
    }
}

/// Omits the reference and the decision.
impl fmt::Debug for DecisionRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DecisionRecord")
            .field("id", &self.id)
            .field("state", &self.state)
            .finish_non_exhaustive()
    }
}

impl RecordState {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Kept => "kept",
            Self::Erased => "erased",
            Self::Expired => "expired",
            Self::Unstored => "unstored",
            Self::Unanswered => "unanswered",
        }
    }

    /// Whether the database has its request, its response or both.
    #[must_use]
    pub const fn is_stored(self) -> bool {
        matches!(self, Self::Kept | Self::Unanswered)
    }

    /// Its value in the table.
    pub(crate) const fn code(self) -> u32 {
        self as u32
    }

    pub(crate) fn from_code(code: u32) -> Result<Self> {
        let all = [Self::Kept, Self::Erased, Self::Expired, Self::Unstored, Self::Unanswered];
        let state = all.into_iter().find(|state| state.code() == code);
        state.ok_or_else(|| damaged("a record has an unknown state"))
    }
}

/// A proof file on one line, with its line feed.
#[must_use]
pub fn json_line(proof: &Proof) -> String {
    proof.to_line()
}

/// The response of a proof, unless it is withheld.
///
/// # Errors
/// `records.schema` if it is of a kind that this release does not know.
pub fn response_of(proof: &Proof) -> Result<Option<Response>> {
    proof.response().map(|bytes| decode_response(RecordId::of(proof), bytes)).transpose()
}

/// Reads the response of a record, and fails as [`response_of`] does.
pub fn decode_response(id: RecordId, bytes: &[u8]) -> Result<Response> {
    Response::from_bytes(bytes).map_err(|_| {
        let text = format!("this release cannot read the response of {id}");
        Problem::new(ErrorCode::RecordsSchema, text)
            .hint("Use a newer release. palisade decisions save still writes its proof.")
    })
}

/// Reads the reference of an encoded request, and skips all else.
pub(crate) fn reference_of(request: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Labelled {
        reference: Option<String>,
    }
    let json = request.get(..Request::json_len(request))?;
    Request::reference_of_row(json)
        .or_else(|| serde_json::from_slice::<Labelled>(json).ok()?.reference)
}

/// Reads a column of `private`.
pub(crate) fn private_text(row: &SqlRow, column: &str) -> Result<Option<String>> {
    let text = row.get::<Option<Vec<u8>>>(column)?.map(String::from_utf8).transpose();
    text.map_err(|_| damaged("a reference or decision is not UTF-8"))
}

/// Reads `private.reference` as [`DecisionRecord::reference`] has it.
pub(crate) fn shown_reference(row: &SqlRow, column: &str) -> Result<Option<String>> {
    let without_tags = |whole: String| match CaseName::written(&whole) {
        case if case.len() < whole.len() => case.to_owned(),
        _ => whole,
    };
    Ok(private_text(row, column)?.map(without_tags))
}

impl Sql {
    /// The `reference_hash` of all spellings of a case.
    pub(crate) fn case_hash(&self, reference: &str) -> Result<i64> {
        self.keyed_hash(CaseName::of(reference).as_str().as_bytes())
    }
}

/// The proof of a job's statement, from the column `job_part`.
pub(crate) fn parse_job_part(job: JobId, job_part: &[u8]) -> Result<Proof> {
    match Proof::parse(&[STATEMENT_ONLY, job_part].concat()) {
        Ok(proof) if proof.statement().job == job => Ok(proof),
        Ok(_) => Err(damaged(format!("job {job} has a statement that is not its own"))),
        Err(failure) => Err(damaged(format!("the statement of {job} is damaged: {failure}"))),
    }
}
