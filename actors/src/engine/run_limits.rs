//! Computes the memory and processor time that the sandbox allows for a job's *runner*, the process
//! that executes the model. `sandboxed` applies these limits to each run.

use protocol::job::JobSpec;
use sandbox::{Limits, Profile};

/// Memory of a runner in addition to the tensors that a job's `mem_bytes` covers: the encoded input and output, and
/// overhead of the allocator. With less, the sandbox could kill runs that the engine would end with a
/// result.
const RUNNER_MEMORY_BYTES: u64 = 128 << 20;
/// Copies of the model in memory: the file, its constants, and the constants in the layout of the kernels.
const MODEL_COPIES: u64 = 3;
/// Fuel per second of processor time on the slowest supported host. One unit of fuel is a
/// nanosecond on the reference host (ADR 47), so a host may be four times slower than that.
const FUEL_PER_SECOND: u64 = 250_000_000;
/// Processor time that every run may use, in addition to the time for its fuel.
const START_SECONDS: u64 = 10;

/// Resource limits of a job. The wall-clock limit stays at the maximum of the sandbox's runner profile, because the
/// run is cancelled when its seat ends.
pub(super) fn sandbox_limits(spec: &JobSpec) -> Limits {
    let ceiling = Limits::ceiling(Profile::Runner);
    let seconds = spec.fuel_limit.0.div_ceil(FUEL_PER_SECOND);
    let model = spec.model.file_bytes.saturating_mul(MODEL_COPIES);
    let memory = spec.params.mem_bytes.saturating_add(model);
    Limits {
        cpu_seconds: seconds.saturating_add(START_SECONDS).min(ceiling.cpu_seconds),
        memory_bytes: memory.saturating_add(RUNNER_MEMORY_BYTES).min(ceiling.memory_bytes),
        ..ceiling
    }
}
