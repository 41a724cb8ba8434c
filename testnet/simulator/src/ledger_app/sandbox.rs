//! A stand-in for the sandbox. No model runs: the result of a job follows from its id and `ScenarioJobKind`,
//! and the duration and failures of a run are drawn at random.

use palisade_executor::SeatResult;
use palisade_ledger::State;
use palisade_protocol::attestation::Answer;
use palisade_protocol::deposit::{FileClaim, NameHash, file_proof};
use palisade_protocol::digest::{Address, Digest, JobId, sha256};
use palisade_protocol::job::{DeclineReason, JobSpec, Outcome};
use palisade_protocol::manifest::ManifestRef;

use super::scenario::{HostPlan, ScenarioJobKind};
use crate::results;
use crate::rng::Rng;

/// Duration of a run that hangs. It is beyond every deadline.
pub(super) const SLOW_MS: u64 = 30_000;

pub(super) fn correct_result(job: &JobId, spec: &JobSpec) -> SeatResult {
    let result = results::correct(job, spec);
    if ScenarioJobKind::of(spec) != ScenarioJobKind::Refused {
        return result;
    }
    let outcome = Outcome::InputRefused;
    let result_root = outcome.root(1).unwrap_or_default();
    let answer = Answer { outcome, result_root, output_bytes: 0, ..result.answer };
    SeatResult { answer, output: Vec::new(), ..result }
}

/// Simulates a run on a host. Returns its duration in milliseconds, and its result or the reason
/// why the host declines the job.
pub(super) fn run(
    job: &JobId,
    spec: &JobSpec,
    plan: &HostPlan,
    rng: &mut Rng,
) -> (u64, Result<SeatResult, DeclineReason>) {
    let duration_ms = rng.between(20, 500);
    if ScenarioJobKind::of(spec) == ScenarioJobKind::Endless {
        return (duration_ms, Err(DeclineReason::CpuLimit));
    }
    if ScenarioJobKind::of(spec) == ScenarioJobKind::Killed
        || rng.chance_permille(plan.decline_permille)
    {
        return (duration_ms, Err(DeclineReason::Unavailable));
    }
    let duration_ms = if rng.chance_permille(plan.slow_permille) { SLOW_MS } else { duration_ms };
    (duration_ms, Ok(correct_result(job, spec)))
}

/// The proof that the member of `payer` has the file of a model. The root stands in for that file.
pub(super) fn true_proof(state: &State, payer: &Address, model: &Digest) -> Digest {
    let member = state.name_of(payer).map(NameHash::of);
    member.map_or(Digest::ZERO, |member| file_proof(&member, model.as_bytes()))
}

pub(super) fn is_true_claim(claim: &FileClaim) -> bool {
    claim.proof == file_proof(&claim.member, claim.model.as_bytes())
}

impl ScenarioJobKind {
    /// The model of all jobs of this kind. No file exists behind it.
    pub(super) fn model(self) -> ManifestRef {
        ManifestRef::new(1, sha256(&[self as u8]))
    }

    pub(super) fn of(spec: &JobSpec) -> Self {
        Self::WEIGHTED.into_iter().find(|kind| kind.model() == spec.model).unwrap_or(Self::Plain)
    }
}
