//! The memory and processor time that the sandbox allows for loading a model and for running it.

use std::fmt;
use std::time::Duration;

use palisade_protocol::engine::{RUN_MS_MIN, RUN_NS_PER_FUEL, load_work, loaded_bytes_max};
use palisade_protocol::job::JobSpec;
use palisade_protocol::units::Fuel;
use palisade_sandbox::{Limits, Profile};

use crate::capacity::Allowance;
use crate::seat::RunAttempt;

/// Memory of a process in addition to tensors and model: the encoded input and output, and overhead of
/// the allocator. With less, the sandbox could kill runs that the engine would end with a result.
pub(crate) const PROCESS_MEMORY_BYTES: u64 = 128 << 20;
/// Memory for the graph, per byte of a loaded model: decoded, and in the form that its operators use.
const GRAPH_COPIES: u64 = 3;
/// The rest of a larger model is weights, which are not copied.
const GRAPH_BYTES_MAX: u64 = 2 << 30;
/// The work of reading, hashing and decoding a byte of input, which is paid by the byte, in fuel.
const FUEL_PER_INPUT_BYTE: u64 = 4;
/// Processor time of a trial. A small model takes a few milliseconds, most of them to start.
const TRIAL_MS: u64 = 10;
/// Nanoseconds in a millisecond.
const NS_PER_MS: u64 = 1_000_000;
/// A suggested fuel limit also suffices on a host that takes this many times as long.
const SLOWER_HOST_FACTOR: u64 = 2;

/// The processor time that this host took for some fuel.
#[derive(Clone, Copy, Debug)]
pub struct Speed {
    pub(crate) cpu: Duration,
    pub(crate) fuel: Fuel,
}

impl Speed {
    /// Whether honest jobs end within their time limits. A slower host would stop them, and blame their clients.
    #[must_use]
    pub fn is_enough(&self) -> bool {
        self.cpu <= Duration::from_nanos(self.fuel.0.saturating_mul(RUN_NS_PER_FUEL))
    }
}

impl fmt::Display for Speed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanoseconds = self.cpu.div_duration_f64(Duration::from_nanos(self.fuel.0));
        write!(f, "{nanoseconds:.1} ns for a unit of fuel, of {RUN_NS_PER_FUEL} that a job gets")
    }
}

/// Limits of a run. `model_bytes` is the length of the loaded model. The wall-clock limit stays at the
/// maximum, because the run is cancelled when its seat ends.
pub(crate) fn of_run(spec: &JobSpec, attempt: RunAttempt, model_bytes: u64) -> Limits {
    let input = spec.input.file_bytes.saturating_mul(FUEL_PER_INPUT_BYTE);
    let nanoseconds = spec.fuel_limit.0.saturating_add(input).saturating_mul(RUN_NS_PER_FUEL);
    let cpu_ms = match attempt {
        RunAttempt::Trial => TRIAL_MS,
        // Rounded up, because a run that is stopped at this limit costs its client the price.
        RunAttempt::Full => nanoseconds.div_ceil(NS_PER_MS).max(RUN_MS_MIN),
    };
    limits(cpu_ms, spec.params.mem_bytes.saturating_add(graph_memory(model_bytes)))
}

/// The fuel limit with which a run that took `cpu` would also end in time on a host of half the speed.
/// It is 0 for a run within the time that every job gets.
#[must_use]
pub fn fuel_limit_for(cpu: Duration, input_bytes: u64) -> Fuel {
    let nanoseconds = u64::try_from(cpu.as_nanos()).unwrap_or(u64::MAX);
    if nanoseconds <= RUN_MS_MIN * NS_PER_MS {
        return Fuel(0);
    }
    let fuel = nanoseconds / RUN_NS_PER_FUEL * SLOWER_HOST_FACTOR;
    // `of_run` adds the time for the input by itself.
    Fuel(fuel.saturating_sub(input_bytes.saturating_mul(FUEL_PER_INPUT_BYTE)))
}

/// Limits of the loader of a file of this length, and the most bytes that it may write.
#[must_use]
pub fn load_limits(file_bytes: u64) -> (Limits, u64) {
    let cpu_ms = load_work(file_bytes).0.saturating_mul(RUN_NS_PER_FUEL) / NS_PER_MS;
    let loaded = loaded_bytes_max(file_bytes);
    // An image also holds padding and the nodes, which the engine does not count.
    (limits(cpu_ms, loaded.saturating_add(graph_memory(loaded))), 2 * loaded)
}

/// Adapts limits to what this host can give.
pub(crate) fn within(limits: Limits, allowance: Allowance) -> Limits {
    let memory_bytes = limits.memory_bytes.min(allowance.memory_bytes);
    Limits { cores: allowance.threads.into(), memory_bytes, ..limits }
}

fn graph_memory(model_bytes: u64) -> u64 {
    model_bytes.min(GRAPH_BYTES_MAX) * GRAPH_COPIES
}

fn limits(cpu_ms: u64, memory_bytes: u64) -> Limits {
    let ceiling = Limits::ceiling(Profile::Runner);
    Limits {
        cpu_ms: cpu_ms.min(ceiling.cpu_ms),
        memory_bytes: memory_bytes.saturating_add(PROCESS_MEMORY_BYTES).min(ceiling.memory_bytes),
        ..ceiling
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::engine::THREADS_MAX;
    use palisade_protocol::limits::{JOB_FUEL_MAX, JOB_MEM_BYTES_MAX, MODEL_BYTES_MAX};
    use palisade_protocol::params::{Lane, Params};

    use super::*;
    use crate::seat::fixtures::order;

    fn spec(fuel: u64, input_bytes: u64) -> JobSpec {
        let mut spec = order(1, Lane::Long, 1).spec;
        spec.fuel_limit = Fuel(fuel);
        spec.input.file_bytes = input_bytes;
        spec
    }

    fn run_ms(spec: &JobSpec) -> u64 {
        of_run(spec, RunAttempt::Full, 0).cpu_ms
    }

    #[test]
    fn the_time_of_a_run_follows_its_fuel_limit_and_that_of_a_load_its_file() {
        let run = |fuel, input_bytes| run_ms(&spec(fuel, input_bytes));
        assert_eq!([run(1, 0), run(100_000_000, 0), run(1, 50_000_000)], [30, 500, 1_001]);
        let load = |bytes| load_limits(bytes).0.cpu_ms;
        assert_eq!([load(1), load(50_000_000)], [250, 5_250]);
    }

    #[test]
    fn the_fuel_limit_for_a_slow_run_allows_twice_its_time() {
        let limit = |ms, input| fuel_limit_for(Duration::from_millis(ms), input).0;
        for input_bytes in [0, 1_000_000] {
            assert_eq!(run_ms(&spec(limit(700, input_bytes), input_bytes)), 1_400);
        }
        assert_eq!(limit(30, 0), 0);
    }

    #[test]
    fn the_sandbox_allows_the_time_of_the_largest_job() {
        let ceiling_ns = Limits::ceiling(Profile::Runner).cpu_ms * 1_000_000;
        assert!(JOB_FUEL_MAX * RUN_NS_PER_FUEL <= ceiling_ns);
        assert!(load_work(MODEL_BYTES_MAX).0 * RUN_NS_PER_FUEL <= ceiling_ns);
    }

    #[test]
    fn the_sandbox_allows_the_memory_and_the_threads_of_the_largest_job() {
        let ceiling = Limits::ceiling(Profile::Runner);
        let mut largest = spec(1, 0);
        largest.params.mem_bytes = JOB_MEM_BYTES_MAX;
        let (load, image_bytes) = load_limits(MODEL_BYTES_MAX);
        assert!(load.memory_bytes < ceiling.memory_bytes);
        assert!(
            of_run(&largest, RunAttempt::Full, image_bytes).memory_bytes < ceiling.memory_bytes
        );
        assert!(u64::from(THREADS_MAX) <= ceiling.tasks);
    }

    /// Goal: runs that are stopped only by their limit make no later seat miss its deadline.
    #[test]
    fn a_deadline_covers_the_longest_time_of_all_earlier_seats() {
        for params in [Params::local(), Params::network()] {
            for (fuel, input_bytes) in [(1, 0), (5_000_000, 0), (7_000_000, 100), (1, 1 << 20)] {
                let hostile = spec(fuel, input_bytes);
                let work = params.work_of(&hostile);
                let count = params.capacity(Lane::Short).0 / work.0;
                let blocks = |open| params.deadline_blocks(Fuel(work.0 + open), 0);
                // One block is lost to rounding.
                let extension = blocks(count * work.0) - blocks(0) + 1;
                assert!(extension * params.block_interval_ms.0 >= count * run_ms(&hostile));
            }
        }
    }
}
