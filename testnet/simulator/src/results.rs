//! Results of simulated jobs. No model runs: output and trace are hashes of the job's id.

use palisade_executor::{RunTimes, SeatResult};
use palisade_protocol::attestation::{Answer, Trace, TraceHasher};
use palisade_protocol::digest::{JobId, sha256};
use palisade_protocol::job::{JobSecret, JobSpec, Outcome};

use palisade_protocol::units::Fuel;

/// Every run uses 60 % of its fuel limit.
pub(crate) fn fuel(spec: &JobSpec) -> Fuel {
    Fuel(spec.fuel_limit.0 / 5 * 3).rounded_up()
}

/// The result of an honest run.
pub(crate) fn correct(job: &JobId, spec: &JobSpec) -> SeatResult {
    result(job, spec, &[])
}

/// A wrong result. Validators agree on it if they use the same `variant`.
pub(crate) fn wrong_result(job: &JobId, spec: &JobSpec, variant: usize) -> SeatResult {
    result(job, spec, &(variant as u64).to_be_bytes())
}

/// The trace of a run that has all samples right, and gives this output.
pub(crate) fn trace(job: &JobId, output: &[u8]) -> Trace {
    TraceHasher::new(job, &JobSecret([0; 32])).finish(output)
}

fn result(job: &JobId, spec: &JobSpec, variant: &[u8]) -> SeatResult {
    let output = sha256(&[job.as_ref(), variant].concat()).0.to_vec();
    let trace = trace(job, &output);
    let answer = Answer {
        outcome: Outcome::Ok,
        result_root: sha256(&output),
        output_bytes: 256,
        fuel: fuel(spec),
        trace_hash: trace.hash(),
    };
    SeatResult { answer, trace, output, times: RunTimes::default() }
}
