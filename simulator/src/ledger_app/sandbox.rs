//! A stand-in for the sandbox in the ledger simulation. No model runs: the result of a job follows
//! from its `JobKind` and input, and the duration and failures of a run are drawn at random.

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
    // Every run uses 60 % of its fuel limit.
    let fuel = Fuel(spec.fuel_limit.0 / 5 * 3);
    let input_byte = spec.input.manifest.as_bytes()[0];
    let (outcome, code) = match kind {
        JobKind::Trap => (Outcome::ModelTrap, u32::from(input_byte)),
        JobKind::Long => return successful_result(input_byte, LONG_BYTES, fuel),
        _ => return successful_result(input_byte, 1, fuel),
    };
    SeatResult {
        outcome,
        result_root: outcome.root(code).unwrap_or_default(),
        fuel,
        output: Vec::new(),
        code,
    }
}

/// A result with one output tensor of `length` bytes, all equal to `input_byte`.
fn successful_result(input_byte: u8, length: u64, fuel: Fuel) -> SeatResult {
    let outputs = [OutputTensor {
        name: "y".to_owned(),
        dtype: Dtype::U8,
        dims: vec![length],
        elements: (0..length).map(|_| input_byte).collect(),
    }];
    SeatResult {
        outcome: Outcome::Ok,
        result_root: result_root(&outputs).unwrap_or_default(),
        fuel,
        output: encode_blob(&outputs).unwrap_or_default(),
        code: 0,
    }
}

/// Simulates a run on a host. Returns its duration in milliseconds, and its result or the reason
/// why the host declines the job.
pub(super) fn run(
    kind: JobKind,
    spec: &JobSpec,
    plan: &HostPlan,
    rng: &mut Rng,
) -> (u64, Result<SeatResult, DeclineReason>) {
    let duration_ms = rng.between(20, 500);
    if kind == JobKind::Poison {
        return (duration_ms, Err(DeclineReason::SandboxKilled));
    }
    if rng.chance_permille(plan.decline_permille) {
        return (duration_ms, Err(DeclineReason::OutOfMemory));
    }
    let duration_ms = if rng.chance_permille(plan.slow_permille) { SLOW_MS } else { duration_ms };
    (duration_ms, Ok(correct_result(kind, spec)))
}

/// Duration of a model or input download from peers.
pub(super) fn fetch_ms(rng: &mut Rng) -> u64 {
    rng.between(1, 250)
}

/// The reference to model number `index` of a job kind. No files exist behind it.
pub(super) fn model(kind: JobKind, index: u8) -> ManifestRef {
    let manifest = protocol::digest::sha256(format!("{kind:?}/{index}").as_bytes());
    ManifestRef::new(1, manifest)
}
