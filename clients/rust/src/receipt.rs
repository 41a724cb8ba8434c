//! Verified receipts, and the results that they prove.
//!
//! ```text
//! receipt file + genesis + Demand -> ReceiptChecks -> VerifiedReceipt
//!                    VerifiedReceipt + output blob -> JobResult
//! ```
//! These are the only ways to construct the last two types. `verify` has the single checks.

mod verify;

use std::fmt::Display;

use api::jobs::Job;
use api::receipt::{Receipt, decode_hex, follow_trust_path, verify_certificate};
use api::{ErrorCode, Problem, refuse};
use ledger::jobs::{JobHead, Phase};
use protocol::block::Header;
use protocol::digest::{Digest, JobId};
use protocol::genesis::Genesis;
use protocol::job::{JobSpec, Outcome};
use protocol::result::{OutputTensor, decode_blob};
use protocol::units::Amount;

use self::verify::{verify_record, verify_result, verify_signatures};
use crate::Result;

/// What a receipt must be about. A valid receipt proves only that *some* job had a result, so a
/// caller who wants to rely on the result has to demand the job, or its model and input.
#[derive(Clone, Copy, Debug)]
pub struct Demand<'a> {
    /// The id of a job is a hash that covers its model and input.
    pub job: Option<JobId>,
    /// Root of the model.
    pub model: Option<Digest>,
    /// Root of the input.
    pub input: Option<Digest>,
    /// The output blob.
    pub result: Option<&'a [u8]>,
}

impl Demand<'_> {
    /// Accepts the receipt of any job of the chain.
    pub const ANY_JOB: Self = Self { job: None, model: None, input: None, result: None };

    /// Accepts only the receipt of this job.
    #[must_use]
    pub const fn job(id: JobId) -> Self {
        Self { job: Some(id), ..Self::ANY_JOB }
    }
}

/// Result of one check; the error says why it failed.
pub type CheckResult = Result<(), String>;

/// Results of all checks of a receipt, for a report. A check of something that was not demanded is
/// `None`.
#[derive(Clone, Debug)]
pub struct ReceiptChecks {
    /// The trust path leads from genesis to the validator set that signed.
    pub trust: CheckResult,
    /// Validators with more than two thirds of the voting power signed the header.
    pub certificate: CheckResult,
    /// The Merkle proof links the record to the header's state root, and the job has ended.
    pub inclusion: CheckResult,
    /// Commits and reveals are signed by the seats' keys and match each other and the record.
    pub signatures: CheckResult,
    pub job: Option<CheckResult>,
    pub model: Option<CheckResult>,
    pub input: Option<CheckResult>,
    pub result: Option<CheckResult>,
    /// Set only if all checks passed.
    verified: Option<VerifiedReceipt>,
}

impl ReceiptChecks {
    /// Checks a receipt offline, trusting only the genesis.
    #[must_use]
    pub fn of(receipt: &Receipt, genesis: &Genesis, demand: &Demand<'_>) -> Self {
        let trusted =
            follow_trust_path(&receipt.chain_id, &receipt.trust_path, &receipt.header, genesis);
        let header = decode_hex::<Header>(&receipt.header, "header");
        let certificate = match (&header, &trusted) {
            (Ok(header), Ok(trusted)) => verify_certificate(header, &receipt.certificate, trusted),
            (Err(error), _) => Err(error.clone()),
            (_, Err(_)) => Err("no trusted set to check it with".to_owned()),
        };
        let included = verify_record(receipt, header.as_ref());
        let proven = included.as_ref().map_err(|_| "no record to check it with".to_owned());
        let spec = match &included {
            Ok((_, record)) => verify_signatures(receipt, record, &genesis.chain_id),
            Err(_) => Err("no record to check them with".to_owned()),
        };
        let proven_spec = spec.as_ref().map_err(|_| "no specification to check it with".to_owned());
        let mut checks = Self {
            trust: trusted.map(drop),
            certificate,
            inclusion: included.as_ref().map(drop).map_err(Clone::clone),
            signatures: spec.as_ref().map(drop).map_err(Clone::clone),
            job: demand.job.map(|id| is_for(proven.clone()?.0, id)),
            model: demand.model.map(|root| is_for(proven_spec.clone()?.model_root(), root)),
            input: demand.input.map(|root| is_for(proven_spec.clone()?.input_root(), root)),
            result: demand.result.map(|blob| verify_result(&proven.clone()?.1, blob)),
            verified: None,
        };
        if let (None, Ok((job, record)), Ok(spec)) = (checks.first_failed(), included, spec) {
            checks.verified =
                Some(VerifiedReceipt { bytes: receipt.to_bytes(), job, spec, record });
        }
        checks
    }

    /// Name and error of the first failed check.
    #[must_use]
    pub fn first_failed(&self) -> Option<(&'static str, &str)> {
        let checks = [
            ("trust", Some(&self.trust)),
            ("certificate", Some(&self.certificate)),
            ("inclusion", Some(&self.inclusion)),
            ("signatures", Some(&self.signatures)),
            ("job", self.job.as_ref()),
            ("model", self.model.as_ref()),
            ("input", self.input.as_ref()),
            ("result", self.result.as_ref()),
        ];
        checks.into_iter().find_map(|(name, check)| Some((name, check?.as_ref().err()?.as_str())))
    }

    /// The receipt, if all checks passed.
    ///
    /// # Errors
    /// `receipt.false`, with the name of the first failed check.
    pub fn verified(&self) -> Result<&VerifiedReceipt> {
        self.verified.as_ref().ok_or_else(|| {
            let (check, reason) = self.first_failed().unwrap_or_default();
            Problem::new(ErrorCode::ReceiptFalse, format!("{check}: {reason}"))
        })
    }
}

fn is_for<T: PartialEq + Display>(proven: T, demanded: T) -> CheckResult {
    if proven == demanded {
        Ok(())
    } else {
        Err(format!("the receipt is for {proven}, not for {demanded}"))
    }
}

/// Proof of how a job ended and what it cost. It exists only for a receipt that has passed all
/// checks, and cannot be changed:
///
/// ```compile_fail,E0616
/// fn forge(receipt: &mut palisade_sdk::VerifiedReceipt) {
///     receipt.record.answer = None;
/// }
/// ```
#[derive(Clone, Debug)]
pub struct VerifiedReceipt {
    bytes: Vec<u8>,
    job: JobId,
    spec: JobSpec,
    record: JobHead,
}

impl VerifiedReceipt {
    /// Verifies a receipt file offline, against the genesis and against what is demanded.
    ///
    /// # Errors
    /// `receipt.malformed` or `receipt.false`.
    pub fn verify(file: &[u8], genesis: &Genesis, demand: &Demand<'_>) -> Result<Self> {
        ReceiptChecks::of(&Receipt::parse(file)?, genesis, demand).verified().cloned()
    }

    /// The receipt file, with which anybody who has the genesis can verify the result.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The id of the job.
    #[must_use]
    pub fn job(&self) -> JobId {
        self.job
    }

    /// What the client asked for: model, input and limits.
    #[must_use]
    pub fn spec(&self) -> &JobSpec {
        &self.spec
    }

    /// The chain's record of the ended job: its state, answer, amounts and seats.
    #[must_use]
    pub fn record(&self) -> &JobHead {
        &self.record
    }

    /// What the job cost its payer, without the fee of the transaction that submitted it.
    #[must_use]
    pub fn cost(&self) -> Amount {
        let amounts = &self.record.amounts;
        amounts.locked.saturating_sub(amounts.refunded).saturating_sub(amounts.compensated)
    }

    /// Whether the validators agreed that the model ran to its end, so that there are outputs.
    #[must_use]
    pub fn has_outputs(&self) -> bool {
        matches!(self.record.phase, Phase::Settled | Phase::Resolved)
            && self.record.answer.is_some_and(|answer| answer.outcome == Outcome::Ok)
    }

    /// Fails with `job.not_paid` unless [`Self::has_outputs`].
    pub(crate) fn require_outputs(&self) -> Result<()> {
        if self.has_outputs() {
            return Ok(());
        }
        let (job, state) = (self.job, self.record.phase.name());
        let outcome = self.record.answer.map_or("none", |answer| answer.outcome.name());
        refuse!(ErrorCode::JobNotPaid, "job {job} has no outputs: state {state}, outcome {outcome}")
    }

    /// Verifies that `blob` is the output of this job, and decodes it.
    ///
    /// # Errors
    /// `job.not_paid` if the job has no outputs, and `receipt.false` if `blob` is not its output.
    pub fn with_output(&self, blob: Vec<u8>) -> Result<JobResult> {
        self.require_outputs()?;
        let outputs = verify_result(&self.record, &blob)
            .and_then(|()| decode_blob(&blob).map_err(|error| error.to_string()))
            .map_err(|error| Problem::new(ErrorCode::ReceiptFalse, format!("result: {error}")))?;
        Ok(JobResult { receipt: self.clone(), blob, outputs })
    }

    /// Compares a node's description of the job with this receipt. The receipt does not cover the
    /// node's height, `reason`, `paid_from_slashes`, or any detail of a seat but its validator.
    ///
    /// # Errors
    /// `receipt.false`, with the first member that differs.
    pub(crate) fn check_report(&self, job: &Job) -> Result<()> {
        let Self { spec, record, .. } = self;
        let (answer, amounts) = (record.answer, &record.amounts);
        let is_holder = |seat: &api::jobs::Seat| {
            let holder = record.seats.get(usize::from(seat.seat));
            holder.is_some_and(|holder| holder.validator == seat.validator)
        };
        let members = [
            ("id", job.id == self.job),
            ("client", job.client == record.client),
            ("payer", job.payer == record.payer),
            ("state", job.state.name() == record.phase.name()),
            ("outcome", job.outcome == answer.map(|answer| answer.outcome)),
            ("result_root", job.result_root == answer.map(|answer| answer.result_root)),
            ("fuel", job.fuel == answer.map(|answer| answer.fuel)),
            ("engine", job.engine == spec.engine),
            ("model_root", job.model_root == spec.model_root()),
            ("input", job.input == spec.input_root()),
            ("fuel_limit", job.fuel_limit == spec.fuel_limit),
            ("k", job.k == record.k),
            ("locked", job.locked == amounts.locked),
            ("paid", job.paid == amounts.paid),
            ("refunded", job.refunded == amounts.refunded),
            ("fee", job.fee == amounts.fee),
            ("burned", job.burned == amounts.burned),
            ("compensated", job.compensated == amounts.compensated),
            ("inclusion_height", job.inclusion_height == record.submitted),
            ("deadline", job.deadline == record.deadline),
            ("end_height", job.end_height == Some(record.deadline)),
            ("seats", job.seats.iter().all(is_holder)),
        ];
        match members.into_iter().find(|(_, agrees)| !agrees) {
            None => Ok(()),
            Some((member, _)) => refuse!(
                ErrorCode::ReceiptFalse,
                "{member}: the node's description of job {} contradicts its receipt",
                self.job
            ),
        }
    }
}

/// The outputs of a job, proven by its receipt.
#[derive(Clone, Debug)]
pub struct JobResult {
    receipt: VerifiedReceipt,
    blob: Vec<u8>,
    outputs: Vec<OutputTensor>,
}

impl JobResult {
    /// The output tensors. Their names were chosen by the author of the model: escape them before
    /// printing, and do not use them as paths.
    #[must_use]
    pub fn outputs(&self) -> &[OutputTensor] {
        &self.outputs
    }

    /// All outputs in the encoding whose hash the receipt proves.
    #[must_use]
    pub fn blob(&self) -> &[u8] {
        &self.blob
    }

    /// The receipt that proves the outputs.
    #[must_use]
    pub fn receipt(&self) -> &VerifiedReceipt {
        &self.receipt
    }
}
