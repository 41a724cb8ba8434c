//! Divides the memory and the cores of a host among the node, loaded models and runs.
//!
//! The kernel cannot take memory back from a loaded model, so models have a fixed part, and the node tells
//! the chain the longest model with which all lanes stay within it. A run may use whatever the models leave.
//! Nearly every job asks for the chain's maximum and uses a fraction, so reserving it would idle the host.

use palisade_protocol::engine::THREADS_MAX;
use palisade_protocol::limits::MODEL_BYTES_MAX;
use palisade_protocol::params::{Lane, Params};

use crate::model_memory::loaded_bytes_of_lane;

/// Memory for the node itself, unless that is more than a quarter of the host's.
const NODE_BYTES: u64 = 512 << 20;
const MIB: u64 = 1 << 20;

/// The memory and the cores of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// For the node and its sandboxes together.
    pub memory_bytes: u64,
    /// The cores that runs share.
    pub cores: u16,
    /// The most threads of one run.
    pub threads_max: u16,
}

/// What this host can give a run at the moment when it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    pub threads: u16,
    pub memory_bytes: u64,
}

impl Capacity {
    /// One core, and memory for every model.
    pub const UNMEASURED: Self = Self { memory_bytes: u64::MAX, cores: 1, threads_max: 1 };

    /// The memory for sandboxes while loaded models take this many bytes.
    pub(crate) fn free_bytes(self, loaded_bytes: u64) -> u64 {
        (self.memory_bytes - NODE_BYTES.min(self.memory_bytes / 4)).saturating_sub(loaded_bytes)
    }

    /// The most bytes of all loaded models. A quarter always remains for runs.
    #[must_use]
    pub fn loaded_bytes_max(self) -> u64 {
        self.free_bytes(0) / 4 * 3
    }

    /// The length of the longest model file for which this host takes seats, in whole MiB, or `u64::MAX` if it
    /// has memory for all that the chain allows.
    #[must_use]
    pub fn model_bytes_max(self, params: &Params) -> u64 {
        let fits = |longest: u64| {
            let files = Lane::ALL.iter().map(|lane| params.model_memory(*lane, longest));
            files.map(loaded_bytes_of_lane).sum::<u64>() <= self.loaded_bytes_max()
        };
        if fits(u64::MAX) {
            return u64::MAX;
        }
        // A binary search, which sets each bit from the highest on if the result still fits.
        let steps = (MIB.ilog2()..=MODEL_BYTES_MAX.ilog2()).rev().map(|bit| 1_u64 << bit);
        steps.fold(0, |longest, step| if fits(longest + step) { longest + step } else { longest })
    }

    /// The threads of a full attempt, beside runs that have these numbers of threads.
    ///
    /// A run keeps its threads until it ends. So it gets at least an equal share even if an earlier one has
    /// taken all cores, and the kernel divides them.
    pub(crate) fn threads(self, lane: Lane, others: impl Iterator<Item = u16>) -> u16 {
        if lane == Lane::Short {
            return 1;
        }
        let (runs, busy) = others.fold((1, 0), |(runs, busy), threads| (runs + 1, busy + threads));
        let spare = self.cores.saturating_sub(busy).max(self.cores / runs);
        spare.min(self.threads_max).clamp(1, THREADS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_host_takes_small_models_and_a_large_one_all() {
        let longest = |mib: u64| {
            let host = Capacity { memory_bytes: mib * MIB, ..Capacity::UNMEASURED };
            host.model_bytes_max(&Params::network())
        };
        let mib = [0, 512, 2_048, 4_096, 8_192, 16_384].map(|mib| longest(mib) / MIB);
        assert_eq!(mib, [0, 59, 236, 551, 1_496, 5_615]);
        assert_eq!(longest(24 << 10), u64::MAX);
    }

    #[test]
    fn a_long_job_gets_the_idle_cores_or_an_equal_share() {
        for (lane, cores, threads_max, others, expected) in [
            (Lane::Short, 7, 16, &[][..], 1),
            (Lane::Long, 7, 16, &[], 7),
            (Lane::Large, 7, 16, &[1, 1], 5),
            (Lane::Long, 7, 16, &[7], 3),
            (Lane::Long, 7, 2, &[], 2),
            (Lane::Large, 63, 16, &[16], 16),
            (Lane::Long, 1, 16, &[1, 1], 1),
        ] {
            let host = Capacity { cores, threads_max, ..Capacity::UNMEASURED };
            assert_eq!(host.threads(lane, others.iter().copied()), expected, "{cores} {others:?}");
        }
    }
}
