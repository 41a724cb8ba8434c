//! The outcome of a sandboxed run, and how it is derived.
//!
//! An exit status alone is ambiguous: a timeout, a cancellation and the memory limit all end in
//! SIGKILL. The supervisor (`supervise.rs`) therefore collects [`RunFacts`], and
//! [`RunFacts::outcome`] picks one cause in a fixed order of precedence.

use std::fmt;

use crate::jail::stage::{SetupError, SetupStage};

/// An output stream of the job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum OutputStream {
    Stdout,
    Stderr,
}

/// How one run ended.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum RunOutcome {
    /// The program exited with this code.
    Exited(i32),
    /// The program was killed by this signal, for a reason that no other variant covers.
    Signaled(i32),
    WallTimeout,
    CpuTimeout,
    /// The job has reached its own limit. If the host is out of memory, the outcome is `Signaled`.
    ///
    /// Reported only with a control group. Without one, an allocation beyond the limit fails, and
    /// the outcome is the program's own exit code or signal.
    MemoryLimit,
    /// The output on a stream exceeded its limit.
    OutputLimit {
        stream: OutputStream,
    },
    /// The program failed after it had reached its limit of processes and threads. Reported only
    /// with a control group.
    PidsLimit,
    /// A file exceeded its size limit.
    FileSizeLimit,
    /// The program made a forbidden system call.
    SeccompViolation,
    /// The caller cancelled the run with its [`CancelToken`](crate::CancelToken).
    Cancelled,
    /// The program was not started, because this setup step failed.
    SetupFailed {
        stage: SetupStage,
        errno: i32,
    },
    /// The launcher died, stopped responding or could not be started, its spare was killed, or the
    /// job's control group could not be set up. The next run starts a new launcher.
    LauncherLost,
}

impl RunOutcome {
    /// Stable name in snake case, used as metric label and in reports.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            RunOutcome::Exited(_) => "exited",
            RunOutcome::Signaled(_) => "signaled",
            RunOutcome::WallTimeout => "wall_timeout",
            RunOutcome::CpuTimeout => "cpu_timeout",
            RunOutcome::MemoryLimit => "memory_limit",
            RunOutcome::OutputLimit { .. } => "output_limit",
            RunOutcome::PidsLimit => "pids_limit",
            RunOutcome::FileSizeLimit => "file_size_limit",
            RunOutcome::SeccompViolation => "seccomp_violation",
            RunOutcome::Cancelled => "cancelled",
            RunOutcome::SetupFailed { .. } => "setup_failed",
            RunOutcome::LauncherLost => "launcher_lost",
        }
    }
}

impl fmt::Display for RunOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RunOutcome::Exited(code) => write!(f, "exited {code}"),
            RunOutcome::Signaled(signal) => write!(f, "signaled {signal}"),
            RunOutcome::SetupFailed { stage, errno } => {
                write!(f, "setup_failed at {stage:?}, errno {errno}")
            }
            other => f.write_str(other.label()),
        }
    }
}

/// How a process ended, as seen by its parent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProcessExit {
    Exited(i32),
    Signaled(i32),
}

impl ProcessExit {
    /// Converts the status of `wait4`.
    pub(crate) fn from_wait_status(status: i32) -> ProcessExit {
        if libc::WIFSIGNALED(status) {
            ProcessExit::Signaled(libc::WTERMSIG(status))
        } else {
            ProcessExit::Exited(libc::WEXITSTATUS(status))
        }
    }

    /// Converts code and status of `waitid`.
    pub(crate) fn from_siginfo(code: i32, status: i32) -> ProcessExit {
        if code == libc::CLD_EXITED {
            ProcessExit::Exited(status)
        } else {
            ProcessExit::Signaled(status)
        }
    }
}

/// The facts from which the outcome of a run is derived.
#[derive(Debug, Clone, Default)]
pub(crate) struct RunFacts {
    /// Why the supervisor killed the job, recorded before the kill.
    pub(crate) stop_cause: Option<RunOutcome>,
    /// The launcher (the job's parent process) enforced the wall-clock limit before the supervisor.
    pub(crate) overdue: bool,
    pub(crate) setup_error: Option<SetupError>,
    /// How the program ended; `None` if the launcher did not report it.
    pub(crate) exit: Option<ProcessExit>,
    /// The largest measure of the CPU time. On a busy host, that is the one on which the limit acts.
    pub(crate) cpu_us: u64,
    pub(crate) cpu_limit_ms: u64,
    /// Number of processes killed because of the memory limit.
    pub(crate) oom_kills: u64,
    /// Number of forks that failed because of the task limit.
    pub(crate) pids_refused: u64,
}

impl RunFacts {
    /// Determines the outcome. A kill by the supervisor comes first, then one by the launcher, then a failed
    /// setup, and last the exit status with the counters of the control group.
    pub(crate) fn outcome(&self) -> RunOutcome {
        // Whatever the process did after the kill was decided is a consequence, and not the cause.
        if let Some(stop_cause) = &self.stop_cause {
            return stop_cause.clone();
        }
        if self.overdue {
            return RunOutcome::WallTimeout;
        }
        if let Some((stage, errno)) = self.setup_error {
            return RunOutcome::SetupFailed { stage, errno };
        }
        let Some(exit) = self.exit else {
            // With version 1, the job's memory limit can also kill the launcher, which shares its group.
            return if self.oom_kills > 0 {
                RunOutcome::MemoryLimit
            } else {
                RunOutcome::LauncherLost
            };
        };
        let cpu_limit_reached = self.cpu_us >= self.cpu_limit_ms.saturating_mul(1_000);
        match exit {
            ProcessExit::Signaled(libc::SIGSYS) => RunOutcome::SeccompViolation,
            ProcessExit::Signaled(libc::SIGXFSZ) => RunOutcome::FileSizeLimit,
            ProcessExit::Signaled(libc::SIGXCPU) => RunOutcome::CpuTimeout,
            // The kernel sends SIGKILL to a program that handles or ignores SIGXCPU.
            ProcessExit::Signaled(libc::SIGKILL) if cpu_limit_reached => RunOutcome::CpuTimeout,
            // Exit code 0 counts as success even if a child process hit a limit.
            ProcessExit::Exited(0) => RunOutcome::Exited(0),
            _ if self.oom_kills > 0 => RunOutcome::MemoryLimit,
            // The task limit kills nothing, so this signal has another cause.
            ProcessExit::Signaled(libc::SIGKILL) => RunOutcome::Signaled(libc::SIGKILL),
            _ if self.pids_refused > 0 => RunOutcome::PidsLimit,
            ProcessExit::Exited(code) => RunOutcome::Exited(code),
            ProcessExit::Signaled(signal) => RunOutcome::Signaled(signal),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ProcessExit::{Exited, Signaled};
    use super::*;

    fn ended(exit: ProcessExit) -> RunFacts {
        RunFacts { exit: Some(exit), cpu_limit_ms: 20_000, ..RunFacts::default() }
    }

    #[test]
    fn exit_codes_and_other_signals_pass_through() {
        assert_eq!(ended(Exited(3)).outcome(), RunOutcome::Exited(3));
        assert_eq!(ended(Signaled(11)).outcome(), RunOutcome::Signaled(11));
        assert_eq!(RunFacts::default().outcome(), RunOutcome::LauncherLost);
    }

    #[test]
    fn limit_signals_map_to_their_outcomes() {
        assert_eq!(ended(Signaled(libc::SIGSYS)).outcome(), RunOutcome::SeccompViolation);
        assert_eq!(ended(Signaled(libc::SIGXFSZ)).outcome(), RunOutcome::FileSizeLimit);
        assert_eq!(ended(Signaled(libc::SIGXCPU)).outcome(), RunOutcome::CpuTimeout);
    }

    /// The exit status shows only a SIGKILL, so the cause recorded before the kill decides.
    #[test]
    fn the_cause_of_the_supervisor_comes_first() {
        let facts = RunFacts {
            stop_cause: Some(RunOutcome::WallTimeout),
            setup_error: Some((SetupStage::Exec, 8)),
            oom_kills: 1,
            pids_refused: 1,
            cpu_us: 100_000_000,
            ..ended(Signaled(libc::SIGKILL))
        };
        assert_eq!(facts.outcome(), RunOutcome::WallTimeout);
        let facts = RunFacts { stop_cause: None, ..facts };
        let failed = RunOutcome::SetupFailed { stage: SetupStage::Exec, errno: 8 };
        assert_eq!(facts.outcome(), failed);
        let facts = RunFacts { setup_error: None, ..facts };
        assert_eq!(facts.outcome(), RunOutcome::CpuTimeout);
        let facts = RunFacts { cpu_us: 0, ..facts };
        assert_eq!(facts.outcome(), RunOutcome::MemoryLimit);
        let facts = RunFacts { oom_kills: 0, ..facts };
        assert_eq!(facts.outcome(), RunOutcome::Signaled(libc::SIGKILL));
    }

    /// If the supervisor thread is stalled, the launcher kills the job one second after its
    /// deadline, and `stop_cause` is `None`.
    #[test]
    fn a_kill_by_the_launcher_is_a_wall_timeout() {
        let facts = RunFacts {
            overdue: true,
            cpu_us: 100_000_000,
            oom_kills: 1,
            ..ended(Signaled(libc::SIGKILL))
        };
        assert_eq!(facts.outcome(), RunOutcome::WallTimeout);
        let cancelled = RunFacts { stop_cause: Some(RunOutcome::Cancelled), ..facts };
        assert_eq!(cancelled.outcome(), RunOutcome::Cancelled, "it came first");
    }

    #[test]
    fn a_job_cannot_hide_its_memory_limit_by_taking_the_launcher_with_it() {
        let facts = RunFacts { oom_kills: 2, ..RunFacts::default() };
        assert_eq!(facts.outcome(), RunOutcome::MemoryLimit);
    }

    /// A job may lose a child to a limit and still finish its work.
    #[test]
    fn exit_code_zero_overrides_the_cgroup_counters() {
        let facts = RunFacts { oom_kills: 1, pids_refused: 9, ..ended(Exited(0)) };
        assert_eq!(facts.outcome(), RunOutcome::Exited(0));
        let facts = RunFacts { pids_refused: 9, ..ended(Exited(1)) };
        assert_eq!(facts.outcome(), RunOutcome::PidsLimit);
    }

    #[test]
    fn wait_statuses_and_siginfo_agree() {
        assert_eq!(ProcessExit::from_wait_status(7 << 8), Exited(7));
        assert_eq!(ProcessExit::from_wait_status(9), Signaled(9));
        // With a core dump noted in bit 7.
        assert_eq!(ProcessExit::from_wait_status(0x80 | 6), Signaled(6));
        assert_eq!(ProcessExit::from_siginfo(libc::CLD_EXITED, 7), Exited(7));
        assert_eq!(ProcessExit::from_siginfo(libc::CLD_KILLED, 9), Signaled(9));
        assert_eq!(ProcessExit::from_siginfo(libc::CLD_DUMPED, 6), Signaled(6));
    }

    #[test]
    fn labels_are_unique() {
        let all = [
            RunOutcome::Exited(0),
            RunOutcome::Signaled(1),
            RunOutcome::WallTimeout,
            RunOutcome::CpuTimeout,
            RunOutcome::MemoryLimit,
            RunOutcome::OutputLimit { stream: OutputStream::Stdout },
            RunOutcome::PidsLimit,
            RunOutcome::FileSizeLimit,
            RunOutcome::SeccompViolation,
            RunOutcome::Cancelled,
            RunOutcome::SetupFailed { stage: SetupStage::Exec, errno: 0 },
            RunOutcome::LauncherLost,
        ];
        let labels: std::collections::BTreeSet<_> = all.iter().map(RunOutcome::label).collect();
        assert_eq!(labels.len(), all.len());
    }
}
