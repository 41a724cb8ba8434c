//! [`ProvenJob`], which only verification constructs.

use palisade_api::amount::format_pal;
use palisade_api::jobs::{FailureReason, Job, JobStatus, PaymentState};
use palisade_api::phases::Phases;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_proof::Proof;
use palisade_protocol::digest::JobId;
use palisade_protocol::job::Outcome;
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::statement::{AttestedRun, Statement};
use palisade_protocol::units::Amount;

use super::JobResult;
use super::costs::PriorCosts;
use crate::error::Result;
use crate::verifier::not_proven;

/// The beginning of the hint for a job that has [ended in a disagreement](ProvenJob::ended_in_disagreement).
const DISAGREEMENT: &str = "The validators disagreed about its result, so it was refunded. Submit it again, \
                            and tell their operators who attested what: ";

/// A job whose statement is in the history of the client's chain. It has a result, or never will.
///
/// ```compile_fail,E0624
/// fn forge(proof: palisade_sdk::proof::Proof) -> palisade_sdk::ProvenJob {
///     palisade_sdk::ProvenJob::new(proof)
/// }
/// ```
#[derive(Clone, Debug)]
pub struct ProvenJob {
    proof: Proof,
    prior_costs: PriorCosts,
    phases: Option<Phases>,
}

impl ProvenJob {
    /// The caller must have verified `proof`.
    pub(crate) fn new(proof: Proof) -> Self {
        Self { proof, prior_costs: PriorCosts::default(), phases: None }
    }

    pub(crate) fn with_phases(self, phases: Option<Phases>) -> Self {
        Self { phases, ..self }
    }

    pub(crate) fn after(self, prior_costs: PriorCosts) -> Self {
        Self { prior_costs, ..self }
    }

    /// What the chain has recorded: client, model, input, outcome and attesters.
    #[must_use]
    pub fn statement(&self) -> &Statement {
        self.proof.statement()
    }

    /// The proof of the statement. It discloses neither input nor output.
    #[must_use]
    pub const fn proof(&self) -> &Proof {
        &self.proof
    }

    /// Where the job's time went, if the node that sent the statement still knew. This is not proven.
    #[must_use]
    pub const fn phases(&self) -> Option<Phases> {
        self.phases
    }

    /// The id of the job.
    #[must_use]
    pub fn job(&self) -> JobId {
        self.statement().job
    }

    /// Whether the job has succeeded or failed, and why. A job that has succeeded may still have errors
    /// among its responses.
    #[must_use]
    pub fn status(&self) -> (JobStatus, Option<FailureReason>) {
        JobStatus::of_outcome(&self.statement().outcome)
    }

    /// The most that the job costs its client, without the fee of the transaction that submitted it.
    #[must_use]
    pub fn cost(&self) -> Amount {
        self.statement().cost_max
    }

    /// What its order has spent before it. All is zero if the job was found by its id.
    #[must_use]
    pub const fn prior_costs(&self) -> PriorCosts {
        self.prior_costs
    }

    /// [`Self::cost`], the model's fee, and the cost of the order's earlier jobs.
    #[must_use]
    pub fn total_cost(&self) -> Amount {
        self.cost().saturating_add(self.prior_costs.spent())
    }

    pub(crate) fn is_out_of_fuel(&self) -> bool {
        self.statement().outcome == Outcome::FuelExhausted.name()
    }

    /// Whether the job was refunded because validators attested different results, of which none had enough
    /// voting power.
    #[must_use]
    pub fn ended_in_disagreement(&self) -> bool {
        self.statement().is_contested && self.status().1 == Some(FailureReason::NotAttested)
    }

    /// Whether each request has a response, which may be an error.
    #[must_use]
    pub fn has_outputs(&self) -> bool {
        self.statement().output_root().is_some()
    }

    /// Fails with `job.failed`, which says what was charged and what to do, unless there are outputs.
    pub fn require_outputs(&self) -> Result<()> {
        if self.has_outputs() {
            return Ok(());
        }
        let job = self.job();
        let outcome = &self.statement().outcome;
        let cost = format_pal(self.total_cost().0);
        let text = format!("job {job} {}; {cost} was charged", JobStatus::describe(outcome));
        let advice = if self.ended_in_disagreement() { DISAGREEMENT } else { advice(outcome) };
        let hint = format!("{advice}palisade job show {job}");
        Err(Problem::new(ErrorCode::JobFailed, text).hint(hint))
    }

    /// Adds the name and the origin of the job's model to the proof.
    ///
    /// # Errors
    /// `proof.false` if the job ran another model.
    pub fn with_model(&self, model: &ModelManifest) -> Result<Self> {
        let proof = self.proof.clone().with_model(model.summary()).map_err(not_proven)?;
        Ok(Self { proof, ..*self })
    }

    /// Verifies that `blob` is the output of this job, and decodes it.
    ///
    /// # Errors
    /// `job.failed` if the job has no outputs, and `proof.false` if `blob` is not its output.
    pub fn with_output(&self, blob: Vec<u8>) -> Result<JobResult> {
        self.require_outputs()?;
        JobResult::new(self, blob)
    }

    /// Compares a node's description of the job with the statement. The description may be newer, and
    /// then has the refunds of the settlement.
    pub(crate) fn check_report(&self, job: &Job) -> Result<()> {
        let proven = self.statement();
        let run = job.answer.map(|answer| AttestedRun {
            result_root: answer.result_root,
            output_bytes: answer.output_bytes,
            fuel: answer.fuel,
        });
        let is_outcome = job.answer.is_none_or(|answer| answer.outcome.name() == proven.outcome);
        let attesters = job.seats.iter().filter(|seat| run.is_some() && seat.answer == job.answer);
        let attesters = attesters.map(|seat| (seat.validator, seat.stake.0));
        let is_cost = job.cost.is_some_and(|cost| match job.payment {
            PaymentState::Settled if run.is_some() => cost <= proven.cost_max,
            _ => cost == proven.cost_max,
        });
        let members = [
            ("id", job.id == proven.job),
            ("client", job.client == proven.client),
            ("answer", run == proven.run && is_outcome),
            ("status", job.status == self.status().0),
            ("reason", job.reason == self.status().1),
            ("contested", job.contested == proven.is_contested),
            ("attested_stake", run.is_none() || job.attested_stake.0 == proven.attested_power()),
            ("total_stake", job.total_stake.0 == proven.total_power),
            ("engine", job.engine == proven.engine),
            ("model_root", job.model_root == proven.model_root),
            ("input", job.input == proven.input_root),
            ("fuel_limit", job.fuel_limit == proven.limits.fuel),
            ("cost", is_cost),
            ("end_height", job.end_height == Some(proven.height)),
            ("seats", attesters.eq(proven.attesters.iter().map(|one| (one.validator, one.power)))),
        ];
        match members.into_iter().find(|(_, agrees)| !agrees) {
            None => Ok(()),
            Some((member, _)) => refuse!(
                ErrorCode::ProofFalse,
                "{member}: the node's description of job {} contradicts its statement",
                proven.job
            ),
        }
    }
}

/// What to do about a job without outputs, as the beginning of a hint.
fn advice(outcome: &str) -> &'static str {
    match outcome {
        "fuel_exhausted" => "Raise the fuel limit or the price limit; see ",
        "displaced" => "The queue was full. Submit it again later, or with a priority fee; see ",
        "input_missing" => "Submit it again through a node that has peers and stays up; see ",
        "run_aborted" => "The sandbox stopped the model. Try it with palisade run --local; see ",
        "not_attested" | "upgrade" | "expired" => "Submit it again; see ",
        _ => "",
    }
}
