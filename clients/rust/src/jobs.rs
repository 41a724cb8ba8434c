//! Submits jobs, waits for their end, and fetches their verified results.
//!
//! The id of a job is computed here, from the chain, the client, its nonce and the specification.
//! A statement with that id therefore proves a result for exactly the submitted model and input.

mod archived;
mod attempts;
mod batch;
mod fuel;
mod lost;
mod order;
mod pending;
mod prepare;
mod proving;
mod quote;
mod recompute;
mod recovery;

use std::sync::mpsc::channel;

use palisade_api::delivery::OnShortage;
use palisade_api::jobs::Job;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_clock::Deadline;
use palisade_protocol::digest::JobId;
use palisade_protocol::output_grant::OutputGrant;
use palisade_protocol::units::{Amount, Fuel, TimeMs};
use palisade_requests::Request;

pub use self::fuel::TrialRun;
pub use self::order::{OpenOrder, SubmittedJob};
use self::pending::{JobEnd, PendingJob};
pub use self::quote::{PriorityFee, Quote};
use crate::client::Client;
use crate::error::{Result, is_retryable};
use crate::models::ModelHandle;
use crate::outcome::{JobResult, ProvenJob};
use crate::transport::{POLL_INTERVAL, Transport, most_informative, optional};
use crate::wallet::Wallet;

/// Default expiry in blocks if no other job waits. A job usually starts in the block that includes
/// it, but validators may be busy with jobs that the node does not know yet. It is scaled to the block
/// interval, and so lasts about four minutes.
pub const EXPIRY_BLOCKS: u64 = 500;

/// Requests for a model, which are submitted as one job.
#[derive(Clone, Copy, Debug)]
pub struct JobOrder<'a> {
    pub model: &'a ModelHandle,
    /// Each runs apart from the others, and gets its own response and proof. [`Client::split`] divides a
    /// list that is too long for one job.
    pub requests: &'a [Request],
    /// The most fuel that the job may use, rounded up to a multiple of 100,000. If you set it,
    /// requests that exceed it fail. By default the client estimates all limits, and resubmits
    /// requests for which they were too low.
    pub fuel_limit: Option<Fuel>,
    /// Runs tensor requests locally to measure their fuel, unless that is known from an earlier
    /// job.
    pub trial: Option<&'a dyn TrialRun>,
    /// The most that the order may cost, apart from the fees of its transactions: the model's fee,
    /// the priority fee and all attempts together. A job locks only its [`Quote::price`]. The model's
    /// deposit does not count, because it is returned; [`PushOrder`](crate::PushOrder) has its limit.
    pub max_price: Option<Amount>,
    pub priority_fee: PriorityFee,
    /// Number of blocks that the job may wait for its start; by default [`EXPIRY_BLOCKS`] plus the
    /// wait that the node estimates for queued jobs. With a number, the job also waits while too few
    /// validators can run it, instead of being refused with `job.no_validators`.
    pub expiry_blocks: Option<u64>,
}

impl<'a> JobOrder<'a> {
    /// An order with defaults for everything else.
    #[must_use]
    pub const fn new(model: &'a ModelHandle, requests: &'a [Request]) -> Self {
        Self {
            model,
            requests,
            fuel_limit: None,
            trial: None,
            max_price: None,
            priority_fee: PriorityFee::Fixed(Amount::ZERO),
            expiry_blocks: None,
        }
    }

    /// Whoever chooses an expiry has said how long the job may wait.
    const fn on_shortage(&self) -> OnShortage {
        if self.expiry_blocks.is_some() { OnShortage::Wait } else { OnShortage::Refuse }
    }

    /// The same order with a fixed fuel limit.
    #[must_use]
    pub const fn with_fuel_limit(self, fuel_limit: Fuel) -> Self {
        Self { fuel_limit: Some(fuel_limit), ..self }
    }
}

/// A job that is proven to be final or to have no result, with a node's description that agrees with the proof.
#[derive(Clone, Debug)]
pub struct EndedJob {
    proven: ProvenJob,
    report: Job,
}

impl EndedJob {
    fn new(proven: ProvenJob, report: Job) -> Result<Self> {
        proven.check_report(&report)?;
        Ok(Self { proven, report })
    }

    /// The proof of how the job ended.
    #[must_use]
    pub fn proven(&self) -> &ProvenJob {
        &self.proven
    }

    /// The node's description. Its state, answer, stakes, cost and attesters are proven. The rest is
    /// not, such as the seats' names and pay.
    #[must_use]
    pub fn report(&self) -> &Job {
        &self.report
    }
}

impl Client {
    /// Waits, without a time limit, until a job is final or has ended without a result, and verifies
    /// its statement. Meanwhile `on_report` gets a node's descriptions of the job, which are not
    /// verified. This neither resends the job nor closes it: see [`OpenOrder`] and [`Self::recover_job`].
    ///
    /// # Errors
    /// `proof.false` if the statement is not valid, is for another job, or contradicts the node's
    /// description of the job. A node's claim that the job is decided is an error without proof.
    pub fn wait(&self, id: &JobId, on_report: impl FnMut(&Job)) -> Result<EndedJob> {
        let (wake, woken) = channel();
        let end = PendingJob::new(self, *id, None, &wake).wait(self, &woken, on_report)?;
        let JobEnd::Proven(proven) = end else {
            refuse!(ErrorCode::Internal, "job {id} was replaced without being sent");
        };
        self.ended_job(&proven)
    }

    /// Adds a node's description to the proof of a job's end.
    ///
    /// # Errors
    /// `proof.false` if the descriptions of all nodes contradict the statement.
    pub fn ended_job(&self, proven: &ProvenJob) -> Result<EndedJob> {
        let id = proven.job();
        self.ask_in_turn(|node| {
            let report = node.job(&id.to_string())?;
            if !report.status.is_finished() {
                refuse!(ErrorCode::ApiNotReady, "{} has not seen the end of job {id}", node.url());
            }
            EndedJob::new(proven.clone(), report)
        })
    }

    /// Verifies a node's description of a decided job. Returns `None` if the job is not decided, or
    /// the client cannot get proof of it; the description is then only the node's word.
    ///
    /// # Errors
    /// `proof.false`, as [`Self::wait`].
    pub fn confirm(&self, job: &Job) -> Result<Option<EndedJob>> {
        match job.status.is_finished().then(|| self.proven_at(&self.transport, &job.id)) {
            Some(Ok(proven)) => EndedJob::new(proven, job.clone()).map(Some),
            // A lie is reported. Any other error only leaves the description unconfirmed.
            Some(Err(problem)) if problem.code == ErrorCode::ProofFalse => Err(problem),
            _ => Ok(None),
        }
    }

    /// Downloads and verifies the statement of a job. Nodes have it as long as they keep its block.
    ///
    /// # Errors
    /// `job.not_decided` if the job is still running, `proof.false` if the statement is not in the
    /// chain's history or is for another job, and `checkpoint.needed` as [`Self::catch_up`].
    pub fn proven_job(&self, id: &JobId) -> Result<ProvenJob> {
        match self.transport.on_any_node(|node| self.proven_at(node, id)) {
            Err(problem) if problem.code == ErrorCode::JobNotDecided => {
                let job = optional(self.transport.job(&id.to_string()))?;
                // A job that was decided in the newest block has no proof until the next header.
                if job.is_some_and(|job| job.status.is_finished()) {
                    self.wait_for_statement(id)
                } else {
                    Err(problem)
                }
            }
            proven => proven,
        }
    }

    /// Waits for the statement of a decided job, which the header of the next block proves.
    fn wait_for_statement(&self, id: &JobId) -> Result<ProvenJob> {
        self.ask_in_turn(|node| self.proven_at(node, id))
    }

    /// Downloads the outputs of a proven job, from the first known node that has the right
    /// ones. Only the job's client gets them: `wallet` signs a grant, which the node passes on to
    /// the validators that have attested the job.
    ///
    /// # Errors
    /// `job.failed` if the job has no outputs, `auth.role` if `wallet` is not its client, and
    /// `proof.false` if a node sends other outputs and none sends the right ones.
    pub fn result(&self, proven: &ProvenJob, wallet: &Wallet) -> Result<JobResult> {
        proven.require_outputs()?;
        let job = proven.job();
        let client = proven.statement().client;
        if wallet.address() != client {
            refuse!(ErrorCode::AuthRole, "only its client {client} gets the outputs of job {job}");
        }
        let grant = self.output_grant(job, wallet);
        let proven = self.with_found_model(proven)?;
        self.ask_in_turn(|node| proven.with_output(node.job_output(&job, &grant)?))
    }

    fn output_grant(&self, job: JobId, wallet: &Wallet) -> OutputGrant {
        let now = TimeMs(palisade_clock::unix_seconds().saturating_mul(1_000));
        OutputGrant::sign(&self.genesis.chain_id, job, now, &wallet.key)
    }

    /// Names the job's model in its proof, if this machine or a node still has it. A proof is true without that.
    fn with_found_model(&self, proven: &ProvenJob) -> Result<ProvenJob> {
        let root = &proven.statement().model_root;
        let at_nodes =
            || self.transport.each_node().find_map(|node| ModelHandle::find(&node, root).ok());
        let find = || self.local_model(root).map(|model| model.manifest).or_else(at_nodes);
        let model = proven.proof().model().is_none().then(find);
        model.flatten().map_or_else(|| Ok(proven.clone()), |model| proven.with_model(&model))
    }

    /// Asks the known nodes, beginning with the current one, until one gives an answer. Otherwise
    /// returns each node with its error.
    fn ask_each<T>(
        &self,
        ask: impl Fn(&Transport) -> Result<T>,
    ) -> Result<T, Vec<(Transport, Problem)>> {
        let mut errors = Vec::new();
        for node in self.transport.each_node() {
            match ask(&node) {
                Ok(answer) => return Ok(answer),
                Err(problem) => {
                    // Later requests then begin at another node, instead of waiting for this one again.
                    if problem.code == ErrorCode::ApiUnreachable {
                        node.fail_over();
                    }
                    errors.push((node, problem));
                }
            }
        }
        Err(errors)
    }

    /// Repeats [`Self::ask_each`] until the timeout, while some node may still get the answer.
    fn ask_in_turn<T>(&self, ask: impl Fn(&Transport) -> Result<T>) -> Result<T> {
        let deadline = Deadline::after(self.transport.timeouts().retry);
        let may_recover = |(node, problem): &(Transport, Problem)| {
            problem.code == ErrorCode::JobNotDecided
                || is_retryable(problem, true)
                || (is_retryable(problem, false) && node.check_ready().is_err())
        };
        loop {
            match self.ask_each(&ask) {
                Ok(answer) => return Ok(answer),
                Err(errors) if deadline.passed() || !errors.iter().any(may_recover) => {
                    return Err(most_informative(errors.into_iter().map(|(_, problem)| problem)));
                }
                Err(_) => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }
}

/// Converts an error about a job that may be paid for, so that it does not suggest submitting the job
/// again.
fn in_doubt(job: &JobId, problem: Problem) -> Problem {
    match Exit::of(problem.exit_code) {
        Exit::Usage | Exit::NotFound | Exit::Unavailable | Exit::Rejected => {
            Problem::new(ErrorCode::JobInDoubt, format!("job {job}: {}", problem.detail))
                .hint(format!("Do not submit it again: palisade job watch {job}"))
        }
        Exit::CheckFailed => problem.hint(format!(
            "Do not submit it again, but ask another node: palisade job watch {job} --api URL"
        )),
        _ => problem,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: once a job is paid for, the exit code never suggests that it is safe to submit again.
    #[test]
    fn a_submitted_job_without_an_answer_is_in_doubt() {
        use ErrorCode::{ApiBadRequest, ApiUnreachable, BlobDigest, JobUnknown, StorageFailed};
        let job = JobId::ZERO;
        let error_for = |code| in_doubt(&job, Problem::new(code, "gone"));
        for code in [ApiBadRequest, ApiUnreachable, JobUnknown, BlobDigest] {
            let problem = error_for(code);
            assert_eq!(problem.code, ErrorCode::JobInDoubt);
            assert_eq!(problem.exit_code, Exit::InDoubt.code());
            assert_eq!(problem.detail, format!("job {job}: gone"));
            let command = format!("palisade job watch {job}");
            assert!(problem.hint.ends_with(&command), "{}", problem.hint);
        }
        // Outputs that cannot be written have their own hint.
        assert_eq!(error_for(StorageFailed).code, StorageFailed);
    }
}
