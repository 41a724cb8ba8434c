//! Submits jobs, waits for their end, and fetches their verified results.
//!
//! The id of a job is computed here, from the chain, the client, its nonce and the specification.
//! A receipt for that id therefore proves a result for exactly the submitted model and input.

use std::time::Duration;

use api::events::Event;
use api::jobs::{Job, PriceRequest};
use api::{ErrorCode, Exit, Problem};
use protocol::digest::JobId;
use protocol::engine::{ENGINE_ONNX, ENGINE_PROBE};
use protocol::job::{JobParams, JobSpec, input_proof};
use protocol::limits::JOB_EXPIRY_BLOCKS_MAX;
use protocol::manifest::ModelKind;
use protocol::tx::{SubmitJob, TxBody};
use protocol::units::{Amount, Fuel};

use crate::clock::Deadline;
use crate::{
    Client, Demand, Inclusion, Input, JobResult, Model, Result, SignedTx, VerifiedReceipt, Wallet,
    optional,
};

/// Default expiry in blocks if no other job waits. Committees are usually drawn within a few blocks,
/// but validators may be busy with jobs that the node does not know yet.
pub const EXPIRY_BLOCKS: u64 = 500;
/// Interval between requests for the state of a job, and for its receipt.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A job to submit. Its price comes from the genesis, never from a node.
#[derive(Clone, Copy, Debug)]
pub struct JobOrder<'a> {
    pub model: &'a Model,
    pub input: &'a Input,
    /// Maximum computation of the run. `palisade model run` shows how much a model needs.
    pub fuel_limit: Fuel,
    /// Number of validators that run the job; the chain's minimum by default.
    pub seats: Option<u16>,
    /// The amount to lock, of which the unspent part is refunded; the minimum by default.
    pub max_price: Option<Amount>,
    /// Number of blocks that the job may wait for a committee; by default [`EXPIRY_BLOCKS`] plus the
    /// wait that the node estimates for queued jobs.
    pub expiry_blocks: Option<u64>,
}

impl<'a> JobOrder<'a> {
    /// An order with default seats, price and expiry.
    #[must_use]
    pub const fn new(model: &'a Model, input: &'a Input, fuel_limit: Fuel) -> Self {
        Self { model, input, fuel_limit, seats: None, max_price: None, expiry_blocks: None }
    }
}

/// A job that is in a block, according to a node.
#[derive(Clone, Debug)]
pub struct SubmittedJob {
    /// Computed by this client.
    pub id: JobId,
    pub tx: SignedTx,
    pub inclusion: Inclusion,
}

impl SubmittedJob {
    /// Converts an error that occurred while waiting for this job. If its exit code suggests that
    /// nothing has happened, it becomes `job.in_doubt`: a caller that tried again would pay for a
    /// second job.
    #[must_use]
    pub fn in_doubt(&self, problem: Problem) -> Problem {
        in_doubt(&self.id, problem)
    }
}

/// A job whose end is proven, with a node's description that agrees with the proof.
#[derive(Clone, Debug)]
pub struct EndedJob {
    receipt: VerifiedReceipt,
    report: Job,
}

impl EndedJob {
    fn new(receipt: VerifiedReceipt, report: Job) -> Result<Self> {
        receipt.check_report(&report)?;
        Ok(Self { receipt, report })
    }

    /// The proof of how the job ended.
    #[must_use]
    pub fn receipt(&self) -> &VerifiedReceipt {
        &self.receipt
    }

    /// The node's description. Only `height`, `reason`, `paid_from_slashes`, and the names, progress
    /// and shares of the seats are not proven.
    #[must_use]
    pub fn report(&self) -> &Job {
        &self.report
    }
}

impl Client {
    /// Submits a job, waits for its end, and returns its verified outputs.
    ///
    /// # Errors
    /// Those of [`Self::submit`], [`Self::wait`] and [`Self::result`]. After `tx.in_doubt`,
    /// `job.in_doubt` or an error of the receipt, the job may be paid for: do not submit it again.
    pub fn run(&self, wallet: &Wallet, order: &JobOrder<'_>) -> Result<JobResult> {
        let job = self.submit(wallet, order)?;
        let ended = self.wait(&job.id, |_| {});
        let result = ended.and_then(|ended| self.result(ended.receipt(), Some(wallet)));
        result.map_err(|problem| job.in_doubt(problem))
    }

    /// Uploads model and input, pays for the job, and waits until a block includes it. Every
    /// registered validator can read the input.
    ///
    /// # Errors
    /// If an upload fails, or as [`Self::transact`].
    pub fn submit(&self, wallet: &Wallet, order: &JobOrder<'_>) -> Result<SubmittedJob> {
        let (chain, params) = (&self.genesis.chain_id, &self.genesis.params);
        let JobOrder { model, input, fuel_limit, .. } = *order;
        model.check_size(params)?;
        input.check_size(params)?;
        // Select a ready node now, so that the uploads and the transaction go to the same node.
        self.transport.wait_until_ready()?;
        let signing = self.transport.signed_by(wallet, *chain);
        model.upload(&signing)?;
        input.upload(&signing)?;
        let (client, k) = (wallet.address(), order.seats.unwrap_or(params.k));
        let expiry_blocks =
            order.expiry_blocks.map_or_else(|| self.default_expiry(order, k), Ok)?;
        let spec = JobSpec {
            model: model.manifest.reference(),
            engine: match model.manifest.kind {
                ModelKind::Onnx => ENGINE_ONNX,
                ModelKind::Probe => ENGINE_PROBE,
            },
            input: input.manifest.reference(),
            input_proof: input_proof(&client, &input.bundle),
            params: JobParams::of(params),
            fuel_limit,
            k,
            max_price: order.max_price.unwrap_or_else(|| params.price_min(k, fuel_limit)),
            expiry: self.height()?.plus(expiry_blocks),
        };
        let (tx, inclusion) = self.transact(wallet, |nonce| {
            self.transport.progress(&format!("job {}", spec.job_id(chain, &client, nonce)));
            Ok(TxBody::SubmitJob(SubmitJob { spec: spec.clone(), sponsor: None }))
        })?;
        Ok(SubmittedJob { id: spec.job_id(chain, &client, tx.nonce), tx, inclusion })
    }

    fn default_expiry(&self, order: &JobOrder<'_>, k: u16) -> Result<u64> {
        let file_bytes =
            order.model.manifest.file.size.saturating_add(order.input.manifest.bundle.size);
        let request = PriceRequest { fuel_limit: order.fuel_limit, k: Some(k), file_bytes };
        Ok(expiry_with_queue(self.transport.job_price(&request)?.queue_blocks))
    }

    /// Waits, without a time limit, until a job has ended, and verifies its receipt. A job that
    /// failed has a receipt too. `on_event` gets the job's events as progress; they are not verified.
    ///
    /// # Errors
    /// `receipt.false` if the receipt is not valid, is for another job, or contradicts the node's
    /// description of the job. A node's claim that the job has ended is an error without a receipt.
    pub fn wait(&self, id: &JobId, mut on_event: impl FnMut(&Event)) -> Result<EndedJob> {
        let transport = &self.transport;
        let mut reported = 0;
        loop {
            // The state is read before the events, so that the last events precede the end.
            let job = transport.repeat(|| transport.job(&id.to_string()))?;
            let events = transport.repeat(|| transport.job_events(id))?.events;
            events.iter().skip(reported).for_each(&mut on_event);
            // After a switch to a node that lags behind, the list can be shorter than before.
            reported = reported.max(events.len());
            if job.state.is_end() {
                return EndedJob::new(self.wait_for_receipt(id)?, job);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Verifies a node's description of an ended job, without waiting. Returns `None` if the job
    /// has not ended or the node sends no receipt; the description is then only the node's word.
    ///
    /// # Errors
    /// `receipt.false` or `receipt.malformed`, as [`Self::wait`].
    pub fn confirm(&self, job: &Job) -> Result<Option<EndedJob>> {
        let file = job.state.is_end().then(|| self.transport.job_receipt(&job.id));
        let Some(Ok(file)) = file else {
            return Ok(None);
        };
        EndedJob::new(self.verify(&job.id, &file)?, job.clone()).map(Some)
    }

    /// Downloads and verifies the receipt of a job. A node may have it even after the chain has
    /// deleted the job's record.
    ///
    /// # Errors
    /// `receipt.not_ended` if the job is still running, and `receipt.false` if the receipt is not
    /// valid or is for another job.
    pub fn receipt(&self, id: &JobId) -> Result<VerifiedReceipt> {
        match self.transport.job_receipt(id) {
            Err(problem) if problem.code == ErrorCode::ReceiptNotEnded => {
                let job = optional(self.transport.job(&id.to_string()))?;
                if job.is_some_and(|job| job.state.is_end()) {
                    self.wait_for_receipt(id)
                } else {
                    Err(problem)
                }
            }
            file => self.verify(id, &file?),
        }
    }

    /// Waits for the receipt of an ended job. The node responds `receipt.not_ended` until it has the
    /// next block, whose header contains the state root that proves the result.
    fn wait_for_receipt(&self, id: &JobId) -> Result<VerifiedReceipt> {
        let deadline = Deadline::after(self.transport.timeouts().retry);
        let request = || match self.transport.job_receipt(id) {
            Err(problem) if problem.code == ErrorCode::ReceiptNotEnded => Ok(Err(problem)),
            other => other.map(Ok),
        };
        loop {
            match self.transport.repeat(request)? {
                Ok(file) => return self.verify(id, &file),
                Err(not_ended) if deadline.passed() => return Err(not_ended),
                Err(_) => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    fn verify(&self, id: &JobId, file: &[u8]) -> Result<VerifiedReceipt> {
        VerifiedReceipt::verify(file, &self.genesis, &Demand::job(*id))
    }

    /// Downloads the outputs that a receipt proves. `reader` signs the request: a node gives outputs
    /// only to the job's client and payer, unless the job was disputed.
    ///
    /// # Errors
    /// `job.not_paid` if the job has no outputs, and `receipt.false` if the node sends others.
    pub fn result(&self, receipt: &VerifiedReceipt, reader: Option<&Wallet>) -> Result<JobResult> {
        receipt.require_outputs()?;
        let transport = match reader {
            Some(wallet) => &self.transport.signed_by(wallet, self.genesis.chain_id),
            None => &self.transport,
        };
        receipt.with_output(transport.repeat(|| transport.job_output(&receipt.job()))?)
    }
}

fn expiry_with_queue(queue_blocks: u64) -> u64 {
    EXPIRY_BLOCKS.saturating_add(queue_blocks).min(JOB_EXPIRY_BLOCKS_MAX)
}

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

    #[test]
    fn a_queue_extends_the_expiry_up_to_the_ledgers_limit() {
        for (queue, expiry) in [(0, 500), (60, 560), (500, 1_000), (u64::MAX, 1_000)] {
            assert_eq!(expiry_with_queue(queue), expiry, "{queue}");
        }
    }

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
