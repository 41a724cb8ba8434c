//! Turns the end of a sandboxed process into the reason to decline its seat.
//!
//! Some reasons make the client pay without a result, so they need a measurement about the job
//! itself. All others refund the client, so a job must not be able to cause them.

use std::time::Duration;

use palisade_protocol::job::DeclineReason;
use palisade_sandbox::{RunOutcome, RunReport};

use crate::run_limits::PROCESS_MEMORY_BYTES;

/// The signals that a process brings upon itself: SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE and SIGSEGV.
/// As process 1 of its namespace a runner survives SIGABRT, and `abort()` then ends it with SIGSEGV.
const CRASH_SIGNALS: [i32; 6] = [4, 5, 6, 7, 8, 11];
/// The exit code of a loader or runner that could not set itself up, read its files or write its
/// output. A model that the engine refuses gives 0, and a panic 101.
pub const EXIT_HOST_FAILED: u8 = 1;
/// What Rust prints before it aborts. Without a control group, the memory limit ends a run in this way.
const ALLOCATION_FAILED: &[u8] = b"memory allocation of ";

/// Returns the reason to decline the seat; `None` if the process's output decides.
pub(super) fn decline_reason(run: &RunReport, cpu_limit_ms: u64) -> Option<DeclineReason> {
    // The usage is rounded down.
    let has_used_its_time = run.usage.cpu >= Duration::from_millis(cpu_limit_ms.saturating_sub(1));
    Some(match run.outcome {
        RunOutcome::Exited(0) => return None,
        RunOutcome::CpuTimeout if has_used_its_time => DeclineReason::CpuLimit,
        // The kernel's own CPU limit acts on samples, which can be too high on a busy host.
        RunOutcome::CpuTimeout | RunOutcome::WallTimeout => DeclineReason::OutOfTime,
        RunOutcome::MemoryLimit => DeclineReason::MemoryLimit,
        RunOutcome::Exited(code) if code == i32::from(EXIT_HOST_FAILED) => {
            DeclineReason::Unavailable
        }
        // The operator has killed it, or the kernel because the host is out of memory.
        RunOutcome::Signaled(signal) if !CRASH_SIGNALS.contains(&signal) => {
            DeclineReason::Unavailable
        }
        RunOutcome::Signaled(_) if run.stderr.starts_with(ALLOCATION_FAILED) => {
            DeclineReason::MemoryLimit
        }
        RunOutcome::Exited(_) | RunOutcome::Signaled(_) => DeclineReason::Crashed,
        // The runner stays within these by itself, so it has done what its own code never does.
        RunOutcome::OutputLimit { .. }
        | RunOutcome::PidsLimit
        | RunOutcome::FileSizeLimit
        | RunOutcome::SeccompViolation => DeclineReason::SandboxViolation,
        RunOutcome::SetupFailed { .. } | RunOutcome::LauncherLost | RunOutcome::Cancelled => {
            DeclineReason::Unavailable
        }
    })
}

/// A process that has run out of memory is not to blame if this host had less than the chain allows it.
pub(super) fn excuse_lack_of_memory(
    reason: DeclineReason,
    free_bytes: u64,
    allowed_bytes: u64,
) -> DeclineReason {
    if reason == DeclineReason::MemoryLimit
        && free_bytes < allowed_bytes.saturating_add(PROCESS_MEMORY_BYTES)
    {
        tracing::warn!(free_bytes, allowed_bytes, "host_memory_exhausted");
        return DeclineReason::Unavailable;
    }
    reason
}

#[cfg(test)]
mod tests {
    use DeclineReason::{CpuLimit, Crashed, MemoryLimit, OutOfTime, SandboxViolation, Unavailable};
    use palisade_sandbox::{OutputStream, ResourceUsage, SetupStage, Tier};

    use super::*;

    /// A run that has used 30 ms of processor time in a minute.
    fn run(outcome: RunOutcome) -> RunReport {
        let cpu = Duration::from_millis(30);
        let wall = Duration::from_secs(60);
        RunReport {
            outcome,
            usage: ResourceUsage { cpu, wall, ..ResourceUsage::default() },
            stdout: Vec::new(),
            stderr: Vec::new(),
            tier: Tier::from_name("full"),
            setup: Duration::ZERO,
            stage_times: Vec::new(),
        }
    }

    #[test]
    fn every_outcome_has_its_reason() {
        assert_eq!(decline_reason(&run(RunOutcome::Exited(0)), 30), None);
        let rows = [
            (RunOutcome::CpuTimeout, CpuLimit),
            (RunOutcome::MemoryLimit, MemoryLimit),
            (RunOutcome::Exited(101), Crashed),
            (RunOutcome::Signaled(6), Crashed),
            (RunOutcome::Signaled(11), Crashed),
            (RunOutcome::OutputLimit { stream: OutputStream::Stdout }, SandboxViolation),
            (RunOutcome::PidsLimit, SandboxViolation),
            (RunOutcome::FileSizeLimit, SandboxViolation),
            (RunOutcome::SeccompViolation, SandboxViolation),
            (RunOutcome::WallTimeout, OutOfTime),
            (RunOutcome::Exited(1), Unavailable),
            (RunOutcome::Signaled(9), Unavailable),
            (RunOutcome::Signaled(15), Unavailable),
            (RunOutcome::Cancelled, Unavailable),
            (RunOutcome::SetupFailed { stage: SetupStage::Exec, errno: 8 }, Unavailable),
            (RunOutcome::LauncherLost, Unavailable),
        ];
        for (outcome, reason) in rows {
            assert_eq!(decline_reason(&run(outcome.clone()), 30), Some(reason), "{outcome:?}");
        }
    }

    #[test]
    fn a_run_that_was_stopped_before_it_had_its_time_is_not_to_blame() {
        assert_eq!(decline_reason(&run(RunOutcome::CpuTimeout), 40), Some(OutOfTime));
    }

    #[test]
    fn a_small_host_does_not_blame_a_job_for_its_own_lack_of_memory() {
        assert_eq!(excuse_lack_of_memory(MemoryLimit, 1 << 30, 4 << 30), Unavailable);
        assert_eq!(excuse_lack_of_memory(MemoryLimit, 5 << 30, 4 << 30), MemoryLimit);
        assert_eq!(excuse_lack_of_memory(CpuLimit, 1 << 30, 4 << 30), CpuLimit);
    }

    #[test]
    fn a_failed_allocation_is_the_memory_limit() {
        let stderr = b"memory allocation of 31457280 bytes failed\n".to_vec();
        let aborted = RunReport { stderr, ..run(RunOutcome::Signaled(11)) };
        assert_eq!(decline_reason(&aborted, 30), Some(MemoryLimit));
    }
}
