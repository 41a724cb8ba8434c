//! The verified responses of a job, and those of all jobs of an order.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Exit, Problem, printable, refuse};
use palisade_proof::{JobProofs, Proof};
use palisade_protocol::digest::JobId;
use palisade_protocol::statement::Statement;
use palisade_protocol::units::Amount;
use palisade_requests::{RequestError, Response};

use super::ProvenJob;
use crate::error::Result;
use crate::models::JobInput;

/// The output of a [`ProvenJob`]. Clones share it.
#[derive(Clone)]
pub struct JobResult {
    proven: ProvenJob,
    proofs: JobProofs,
    blob: Arc<Vec<u8>>,
    pub(crate) responses: Arc<[Response]>,
    input: Option<Arc<JobInput>>,
}

/// The verified response to one request.
#[derive(Clone, Copy, Debug)]
pub struct VerifiedAnswer<'a> {
    result: &'a JobResult,
    index: u32,
}

/// How an order has ended. It has more than one job if requests were resubmitted with higher limits.
#[derive(Clone, Debug)]
pub struct OrderResult {
    pub(crate) last: ProvenJob,
    results: Vec<JobResult>,
    /// For the position of a request: the last of `results` that has it, and its index there.
    locations: BTreeMap<usize, (usize, u32)>,
    /// Why requests that did not fit got no further job.
    pub(crate) obstacle: Option<Problem>,
}

/// Omits the responses, which may be private.
impl fmt::Debug for JobResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobResult").field("proven", &self.proven).finish_non_exhaustive()
    }
}

impl JobResult {
    pub(crate) fn new(proven: &ProvenJob, blob: Vec<u8>) -> Result<Self> {
        let job = proven.job();
        let Ok(proofs) = JobProofs::new(proven.proof().clone(), &blob) else {
            refuse!(ErrorCode::ProofFalse, "the output is not that of job {job}");
        };
        let decode = |index| Response::from_bytes(proofs.response(index)?).ok();
        let responses =
            (0..proofs.count()).map(decode).collect::<Option<_>>().ok_or_else(|| {
                let text = format!("job {job} has a response that this release cannot read");
                Problem::new(ErrorCode::JobInDoubt, text).hint(format!(
                    "Do not submit it again. With a newer release: palisade job watch {job}"
                ))
            })?;
        Ok(Self { proven: proven.clone(), proofs, blob: Arc::new(blob), responses, input: None })
    }

    /// Adds the job's input, so that proofs show their requests.
    ///
    /// # Errors
    /// `proof.false` unless it is the job's input, and the output has the hashes of exactly its requests.
    pub fn with_requests(self, input: impl Into<Arc<JobInput>>) -> Result<Self> {
        let input = input.into();
        let proofs = self.proofs.with_requests(&input.bundle).map_err(|failure| {
            let text =
                format!("job {} has not answered these requests: {failure}", self.proven.job());
            Problem::new(ErrorCode::ProofFalse, text)
        })?;
        Ok(Self { proofs, input: Some(input), ..self })
    }

    /// One for each request of the job.
    pub fn answers(&self) -> impl ExactSizeIterator<Item = VerifiedAnswer<'_>> {
        (0..self.proofs.count()).map(|index| VerifiedAnswer { result: self, index })
    }

    /// Fails with `request.failed` if any response is an error.
    pub fn require_answers(&self) -> Result<()> {
        self.answers().try_for_each(|answer| answer.require().map(drop))
    }

    /// What the proofs of all answers are made of.
    #[must_use]
    pub const fn proofs(&self) -> &JobProofs {
        &self.proofs
    }

    /// The output file, with all responses and their salts.
    #[must_use]
    pub fn blob(&self) -> &[u8] {
        &self.blob
    }

    /// The input with the job's secret. It is known for the jobs of an [`OrderResult`].
    #[must_use]
    pub fn input(&self) -> Option<&JobInput> {
        self.input.as_deref()
    }

    /// The job without its output.
    #[must_use]
    pub const fn proven(&self) -> &ProvenJob {
        &self.proven
    }

    /// The id of the job.
    #[must_use]
    pub fn job(&self) -> JobId {
        self.proven.job()
    }

    /// What the chain has recorded about the job.
    #[must_use]
    pub fn statement(&self) -> &Statement {
        self.proven.statement()
    }
}

impl<'a> VerifiedAnswer<'a> {
    /// The response, which may be an error. The model's author controls its texts and names: escape them
    /// before printing, and do not use them as paths.
    #[must_use]
    pub fn response(self) -> &'a Response {
        &self.result.responses[self.index as usize]
    }

    /// The response.
    ///
    /// # Errors
    /// `request.failed` if it is an error.
    pub fn require(self) -> Result<&'a Response> {
        self.require_at_cost(self.result.proven.total_cost())
    }

    fn require_at_cost(self, cost: Amount) -> Result<&'a Response> {
        let Response::Error(error) = self.response() else {
            return Ok(self.response());
        };
        let text = format!(
            "request {} has no answer: {error}; {} was charged",
            self.id(),
            format_pal(cost.0)
        );
        let problem = Problem::new(ErrorCode::RequestFailed, printable(&text));
        Err(advice(error).into_iter().fold(problem, Problem::hint))
    }

    /// The file to give to others. It shows the request and the response, and no other request of the job.
    ///
    /// # Errors
    /// `blob.missing` if the result was fetched by the job's id, because nodes do not keep requests.
    /// [`JobResult::with_requests`] adds them.
    pub fn proof(self) -> Result<Proof> {
        if self.result.input.is_none() {
            let text = format!("the request {} is not at hand, and its proof needs it", self.id());
            return Err(Problem::new(ErrorCode::BlobMissing, text)
                .hint("Add the job's input with JobResult::with_requests."));
        }
        self.known_proof()
    }

    /// What can still be proven if the request is lost. It fits any request, so it is not conclusive.
    pub fn proof_without_request(self) -> Result<Proof> {
        self.known_proof().map(Proof::without_request)
    }

    /// The proof with the response, and with the request if that is at hand.
    ///
    /// To store many, keep the [`Proof::request_part`] of each, and only once the [`Proof::job_part`] of
    /// [`ProvenJob::proof`], which they all share.
    pub fn known_proof(self) -> Result<Proof> {
        self.result
            .proofs
            .proof(self.index)
            .ok_or_else(|| Problem::new(ErrorCode::Internal, "a response without a leaf"))
    }

    /// The id of the request: `JOB-INDEX`.
    #[must_use]
    pub fn id(self) -> String {
        format!("{}-{}", self.job(), self.index)
    }

    /// The id of the job that has answered the request.
    #[must_use]
    pub fn job(self) -> JobId {
        self.result.job()
    }

    /// The position of the request in that job. After a resubmission it differs from that in the order.
    #[must_use]
    pub const fn index(self) -> u32 {
        self.index
    }

    /// The whole output of that job.
    #[must_use]
    pub const fn result(self) -> &'a JobResult {
        self.result
    }
}

impl OrderResult {
    pub(crate) const fn new(last: ProvenJob) -> Self {
        Self { last, results: Vec::new(), locations: BTreeMap::new(), obstacle: None }
    }

    /// Adds the output of a job whose requests have these positions in the order.
    pub(crate) fn push(&mut self, result: JobResult, positions: &[usize]) {
        let locations = (0..).map(|index| (self.results.len(), index));
        self.locations.extend(positions.iter().copied().zip(locations));
        self.results.push(result);
    }

    /// The answer to each request, in the order of the requests. Empty if no job produced an
    /// output.
    pub fn answers(&self) -> impl ExactSizeIterator<Item = VerifiedAnswer<'_>> {
        self.locations
            .values()
            .map(|&(job, index)| VerifiedAnswer { result: &self.results[job], index })
    }

    /// The answer to the first request, for an order that has only one.
    ///
    /// # Errors
    /// As [`Self::require_answers`].
    pub fn answer(&self) -> Result<VerifiedAnswer<'_>> {
        self.require_answers()?;
        self.answers()
            .next()
            .ok_or_else(|| Problem::new(ErrorCode::Internal, "an order without requests"))
    }

    /// Fails with `job.failed` unless each request has a response, which may be an error.
    pub fn require_outputs(&self) -> Result<()> {
        if self.results.is_empty() {
            self.last.require_outputs().map_err(|problem| self.explain(problem))?;
        }
        Ok(())
    }

    /// As [`Self::require_outputs`], and fails with `request.failed` if any response is an error. If it is
    /// unknown how a resubmission has ended, the error is that of the resubmission, such as `job.in_doubt`.
    pub fn require_answers(&self) -> Result<()> {
        self.require_outputs()?;
        let require =
            |answer: VerifiedAnswer<'_>| answer.require_at_cost(self.total_cost()).map(drop);
        self.answers().try_for_each(require).map_err(|problem| self.explain(problem))
    }

    fn explain(&self, problem: Problem) -> Problem {
        let Some(obstacle) = self.obstacle.clone() else {
            return problem;
        };
        let detail = format!("{}; {}", problem.detail, obstacle.detail);
        match Exit::of(obstacle.exit_code) {
            // The resubmission may be paid for, so its code must win: the other would invite a retry.
            Exit::InDoubt | Exit::CheckFailed => Problem { detail, ..obstacle },
            _ => Problem { detail, ..problem },
        }
    }

    /// The jobs that have an output, each with its input.
    #[must_use]
    pub fn results(&self) -> &[JobResult] {
        &self.results
    }

    /// The last job that has ended. It may lack an output although earlier jobs have one.
    #[must_use]
    pub const fn last_job(&self) -> &ProvenJob {
        &self.last
    }

    /// The cost of all jobs and the model's fee, without its deposit and the fees of transactions.
    #[must_use]
    pub fn total_cost(&self) -> Amount {
        self.last.total_cost()
    }

    /// As [`PriorCosts::model_fee`](super::PriorCosts::model_fee).
    #[must_use]
    pub fn model_fee(&self) -> Amount {
        self.last.prior_costs().model_fee()
    }

    /// As [`PriorCosts::model_deposit`](super::PriorCosts::model_deposit).
    #[must_use]
    pub fn model_deposit(&self) -> Amount {
        self.last.prior_costs().model_deposit()
    }
}

const fn advice(error: &RequestError) -> Option<&'static str> {
    match error {
        RequestError::FuelExhausted { .. } => {
            Some("Raise the fuel limit or the price limit, or ask for less.")
        }
        RequestError::ResponseTooLarge { .. } => Some(
            "Ask for fewer or smaller outputs; `palisade chain show --params` prints output_bytes_max.",
        ),
        RequestError::TooLong { .. } => Some("Shorten the text, or allow its truncation."),
        _ => None,
    }
}
