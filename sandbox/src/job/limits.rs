//! Resource limits of a job, with the maximum values for each [`Profile`].
//!
//! Rlimits (`plan.rs`) and control groups (`cgroup/`) enforce most of them. The [`crate::Slot`]
//! that runs the job enforces the limits of time and output (`supervise.rs`).

use std::time::Duration;

use super::spec::Profile;
use crate::error::RunSpecError;
use crate::wire::{Decode, Encode};

/// Maximum number of inputs of a job.
pub const INPUTS_MAX: usize = 8;
/// Descriptors that every job needs: three standard streams, its program, and the socket on which
/// it reports setup errors to the launcher.
const FIXED_DESCRIPTORS: u64 = 5;
const _: () = assert!(INPUTS_MAX as u64 + FIXED_DESCRIPTORS <= RUNNER_OPEN_FILES);
/// Maximum total size of arguments and environment, which are sent to the launcher in one message.
pub const ARGUMENT_BYTES_MAX: usize = 160 << 10;
/// Stack size of a job.
pub(crate) const STACK_BYTES: u64 = 8 << 20;
/// Maximum number of pending signals of a job.
pub(crate) const PENDING_SIGNALS_MAX: u64 = 64;

const RUNNER_OPEN_FILES: u64 = 16;
const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
/// The lowest memory limit that a job may have.
const MEMORY_BYTES_MIN: u64 = 4 * MIB;
const ADDRESS_SPACE_BYTES_MIN: u64 = 16 * MIB;

/// Limits of one run. Each profile has a maximum for every field. Zero never means "no limit": it
/// is valid only for the sizes of files and streams, where it allows no bytes.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Limits {
    /// Wall-clock time in milliseconds.
    pub wall_ms: u64,
    /// CPU time of all threads and processes in milliseconds.
    pub cpu_ms: u64,
    /// How many cores the job may use at once without using up `cpu_ms` sooner, from 1, the default, to
    /// `tasks`. Threads that wait for memory or for each other take more CPU time for the same work. So a job
    /// may exceed `cpu_ms` up to this factor, but only until that much time has elapsed.
    pub cores: u64,
    /// Memory in bytes. With a control group, the limit applies to all processes together;
    /// without one, to each process.
    pub memory_bytes: u64,
    /// Address space in bytes, only for [`Profile::Native`]. Unlimited if `None`. With a control
    /// group, the maximum value also means unlimited.
    pub address_space_bytes: Option<u64>,
    /// Number of threads and processes together.
    pub tasks: u64,
    pub open_files: u64,
    /// Maximum size of each file that the job writes, in bytes.
    pub file_bytes: u64,
    /// Bytes on standard input.
    pub stdin_bytes: u64,
    /// Bytes on standard output.
    pub stdout_bytes: u64,
    /// Bytes on standard error.
    pub stderr_bytes: u64,
}

impl Limits {
    /// The maximum limits of a profile, which are also the default.
    #[must_use]
    pub fn ceiling(profile: Profile) -> Self {
        // CPU time and memory cover the largest job that the protocol allows; see
        // `engine/executor/src/run_limits.rs`.
        let runner = Limits {
            wall_ms: 21_600_000,
            cpu_ms: 18_000_000,
            cores: 1,
            memory_bytes: 65_536 * MIB,
            address_space_bytes: None,
            tasks: 16,
            open_files: RUNNER_OPEN_FILES,
            file_bytes: 0,
            stdin_bytes: 8 * MIB,
            // The largest report of the ONNX runner: its outputs, and 64 KiB for the other fields.
            stdout_bytes: 16 * MIB + 64 * KIB,
            stderr_bytes: 64 * KIB,
        };
        match profile {
            Profile::Runner => runner,
            Profile::Native => Limits {
                wall_ms: 30_000,
                cpu_ms: 20_000,
                memory_bytes: 512 * MIB,
                address_space_bytes: Some(1024 * MIB),
                tasks: 32,
                open_files: 64,
                file_bytes: 16 * MIB,
                stdout_bytes: MIB,
                ..runner
            },
        }
    }

    /// Wall-clock limit as a duration.
    #[must_use]
    pub fn wall(&self) -> Duration {
        Duration::from_millis(self.wall_ms)
    }

    /// The part of a job's CPU time that counts against `cpu_ms`.
    #[must_use]
    pub fn counted_cpu_us(&self, cpu_us: u64, wall: Duration) -> u64 {
        let wall_us = u64::try_from(wall.as_micros()).unwrap_or(u64::MAX);
        // The elapsed time counts, but never more than the CPU time, nor less than its share of one
        // core.
        wall_us.clamp(cpu_us / self.cores.max(1), cpu_us)
    }

    /// Checks that every limit is within the range that the profile allows.
    pub(crate) fn check(&self, profile: Profile) -> Result<(), RunSpecError> {
        let max = Limits::ceiling(profile);
        // Each row holds the name, value, minimum and maximum of a limit.
        let ranges = [
            ("wall_ms", self.wall_ms, 1, max.wall_ms),
            ("cpu_ms", self.cpu_ms, 1, max.cpu_ms),
            ("memory_bytes", self.memory_bytes, MEMORY_BYTES_MIN, max.memory_bytes),
            ("tasks", self.tasks, 1, max.tasks),
            ("cores", self.cores, 1, self.tasks),
            ("open_files", self.open_files, INPUTS_MAX as u64 + FIXED_DESCRIPTORS, max.open_files),
            ("file_bytes", self.file_bytes, 0, max.file_bytes),
            ("stdin_bytes", self.stdin_bytes, 0, max.stdin_bytes),
            ("stdout_bytes", self.stdout_bytes, 0, max.stdout_bytes),
            ("stderr_bytes", self.stderr_bytes, 0, max.stderr_bytes),
        ];
        for (limit, value, min, max) in ranges {
            if value < min || value > max {
                return Err(RunSpecError::Limit { limit, value, min, max });
            }
        }
        match (self.address_space_bytes, max.address_space_bytes) {
            (Some(_), None) => Err(RunSpecError::AddressSpaceInRunner),
            (Some(value), Some(max)) if value > max || value < ADDRESS_SPACE_BYTES_MIN => {
                Err(RunSpecError::Limit {
                    limit: "address_space_bytes",
                    value,
                    min: ADDRESS_SPACE_BYTES_MIN,
                    max,
                })
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_cores_neither_use_up_the_time_sooner_nor_prolong_a_run() {
        // Cores, CPU time, elapsed time, and the time that counts.
        for (cores, cpu, wall, counted) in
            [(1, 80, 10, 80), (8, 80, 15, 15), (4, 80, 10, 20), (8, 80, 80, 80), (8, 80, 500, 80)]
        {
            let limits = Limits { cores, ..Limits::ceiling(Profile::Runner) };
            assert_eq!(limits.counted_cpu_us(cpu, Duration::from_micros(wall)), counted);
        }
    }
}
