//! The simulated sandbox: the result of each job, how long a run takes, and when a host declines.

use protocol::job::{DeclineReason, JobSpec, Outcome};
use protocol::manifest::ManifestRef;
use protocol::result::{Dtype, OutputTensor, encode_blob, result_root};
use protocol::units::Fuel;

use actors::seat::SeatResult;

use super::scenario::{HostPlan, JobKind};
use crate::rng::Rng;

/// Length of an output that does not fit into a reveal.
const LONG_BYTES: u64 = 5_000;
/// Duration of a run that hangs. It is longer than every commit window.
pub(super) const SLOW_MS: u64 = 30_000;

/// The correct result of a job: a function of its kind and input.
pub(super) fn correct_result(kind: JobKind, spec: &JobSpec) -> SeatResult {
    let fuel = Fuel(spec.fuel_limit.0 / 5 * 3);
    let seed = spec.input.manifest.as_bytes()[0];
    let (outcome, code) = match kind {
        JobKind::Trap => (Outcome::ModelTrap, u32::from(seed)),
        JobKind::Long => return successful_result(seed, LONG_BYTES, fuel),
        _ => return successful_result(seed, 1, fuel),
    };
    SeatResult {
        outcome,
        result_root: outcome.root(code).unwrap_or_default(),
        fuel,
        output: Vec::new(),
        code,
    }
}

fn successful_result(seed: u8, count: u64, fuel: Fuel) -> SeatResult {
    let outputs = [OutputTensor {
        name: "y".to_owned(),
        dtype: Dtype::U8,
        dims: vec![count],
        elements: (0..count).map(|_| seed).collect(),
    }];
    SeatResult {
        outcome: Outcome::Ok,
        result_root: result_root(&outputs).unwrap_or_default(),
        fuel,
        output: encode_blob(&outputs).unwrap_or_default(),
        code: 0,
    }
}

/// Duration of a run in milliseconds, and how it ends.
pub(super) fn run(
    kind: JobKind,
    spec: &JobSpec,
    plan: &HostPlan,
    rng: &mut Rng,
) -> (u64, Result<SeatResult, DeclineReason>) {
    let takes = rng.between(20, 500);
    if kind == JobKind::Poison {
        return (takes, Err(DeclineReason::SandboxKilled));
    }
    if rng.chance_permille(plan.decline_permille) {
        return (takes, Err(DeclineReason::OutOfMemory));
    }
    let takes = if rng.chance_permille(plan.slow_permille) {
        SLOW_MS
    } else {
        takes
    };
    (takes, Ok(correct_result(kind, spec)))
}

/// Duration of a model or input download from peers.
pub(super) fn fetch_ms(rng: &mut Rng) -> u64 {
    rng.between(1, 250)
}

/// The reference to one of the models of a kind.
pub(super) fn model(kind: JobKind, index: u8) -> ManifestRef {
    let manifest = protocol::digest::sha256(format!("{kind:?}/{index}").as_bytes());
    ManifestRef::new(1, manifest)
}
