//! Defines the [`ExecPlan`] of a job: its arguments, rlimits and descriptor numbers.
//!
//! The last setup steps before `execveat` (`child::become_job`) must not allocate, so `request.rs`
//! prepares all their data with the functions of this module.

use std::ffi::{CStr, CString, OsString, c_char};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::ptr;

use seccompiler::sock_filter;

use super::request::JobMain;
use crate::job::limits::{Limits, PENDING_SIGNALS_MAX, STACK_BYTES};
use crate::job::spec::Profile;
use crate::wire::{LimitedBy, StartJob};

/// The init process of a native job, which does not count towards `Limits::tasks`.
const INIT_TASKS: u64 = 1;
/// With a control group, RLIMIT_NPROC exceeds the task limit by this number. The group then refuses
/// a fork first, and its counter of refusals lets the slot report `RunOutcome::PidsLimit`.
const TASK_MARGIN: u64 = 8;
/// The kernel's CPU limit of a runner is this multiple of the one that its slot enforces.
const RUNNER_CPU_FACTOR: u64 = 2;

/// The data that `child::become_job` needs to confine and execute the program.
pub(crate) struct ExecPlan<'a> {
    pub(crate) argv: &'a [*const c_char],
    pub(crate) envp: &'a [*const c_char],
    pub(crate) has_scratch: bool,
    /// Landlock access rights on the scratch directory.
    pub(crate) scratch_rights: u64,
    /// Descriptor of the Landlock ruleset.
    pub(crate) ruleset: RawFd,
    pub(crate) rlimits: &'a [(libc::__rlimit_resource_t, libc::rlimit)],
    /// Current and final descriptor numbers of streams and inputs.
    pub(crate) moves: &'a [(RawFd, RawFd)],
    pub(crate) program: RawFd,
    /// Path of the program below `/old`, the mount point of the host's root; `None` if unknown.
    pub(crate) program_path: Option<&'a CStr>,
    /// What to call, and with which arguments, if the program need not be executed.
    pub(crate) job_main: Option<(JobMain, &'a [OsString])>,
    /// Seccomp filter of the program.
    pub(crate) filter: &'a [sock_filter],
}

/// An argument or environment array for `execveat`, with the memory of its strings.
pub(crate) struct CStringArray {
    _memory: Vec<CString>,
    pub(crate) pointers: Vec<*const c_char>,
}

impl CStringArray {
    /// Converts the entries to a null-terminated array of C strings. An entry with a NUL is an error.
    pub(crate) fn new(entries: &[Vec<u8>]) -> Result<Self, i32> {
        let memory: Vec<CString> = entries
            .iter()
            .map(|entry| CString::new(entry.clone()).map_err(|_| libc::EINVAL))
            .collect::<Result<_, _>>()?;
        let pointers =
            memory.iter().map(|entry| entry.as_ptr()).chain(std::iter::once(ptr::null())).collect();
        Ok(CStringArray { _memory: memory, pointers })
    }
}

/// Assigns descriptors 0 to 2 to the streams and the following ones to the inputs.
pub(crate) fn descriptor_moves(streams_and_inputs: &[OwnedFd]) -> Vec<(RawFd, RawFd)> {
    streams_and_inputs.iter().zip(0..).map(|(fd, to)| (fd.as_raw_fd(), to)).collect()
}

/// Path of the program below `/old`, where the host's root is mounted during setup; `None` if the path is unknown.
pub(crate) fn program_path(path: &[u8]) -> Result<Option<CString>, i32> {
    if path.first() != Some(&b'/') {
        return Ok(None);
    }
    let beneath = [b"/old", path].concat();
    CString::new(beneath).map(Some).map_err(|_| libc::EINVAL)
}

/// An rlimit whose soft and hard limits are equal.
fn fixed(value: u64) -> libc::rlimit {
    libc::rlimit { rlim_cur: value, rlim_max: value }
}

/// Resource limits of a job.
pub(crate) fn rlimits(start: &StartJob) -> Vec<(libc::__rlimit_resource_t, libc::rlimit)> {
    let limits: &Limits = &start.limits;
    let native = start.profile == Profile::Native;
    let own_tasks = limits.tasks.saturating_add(if native { INIT_TASKS } else { 0 });
    let tasks = match start.limited_by {
        LimitedBy::Rlimits => own_tasks,
        LimitedBy::LauncherCgroup | LimitedBy::JobCgroup => own_tasks.saturating_add(TASK_MARGIN),
    };
    // The slot stops a job at its exact limit. If it does not, the kernel sends SIGXCPU at the soft
    // limit, and SIGKILL at the hard limit. The kernel samples ticks, which overestimate the time on a
    // busy host, so a runner, which the slot can measure in every tier, gets a margin.
    let cpu_ms = limits.cpu_ms.saturating_mul(limits.cores);
    let cpu_seconds =
        cpu_ms.saturating_mul(if native { 1 } else { RUNNER_CPU_FACTOR }).div_ceil(1_000);
    let cpu = libc::rlimit { rlim_cur: cpu_seconds, rlim_max: cpu_seconds.saturating_add(1) };
    let mut rows = vec![
        (libc::RLIMIT_CPU, cpu),
        (libc::RLIMIT_NPROC, fixed(tasks)),
        (libc::RLIMIT_NOFILE, fixed(limits.open_files)),
        (libc::RLIMIT_FSIZE, fixed(limits.file_bytes)),
        (libc::RLIMIT_STACK, fixed(STACK_BYTES)),
        (libc::RLIMIT_SIGPENDING, fixed(PENDING_SIGNALS_MAX)),
        // A core dump would write the job's private input to the host's disk.
        (libc::RLIMIT_CORE, fixed(0)),
        (libc::RLIMIT_MEMLOCK, fixed(0)),
        (libc::RLIMIT_MSGQUEUE, fixed(0)),
        // A job cannot take back the priority that its setup has given up.
        (libc::RLIMIT_NICE, fixed(0)),
        (libc::RLIMIT_RTPRIO, fixed(0)),
    ];
    // Only without a control group. With one, the kernel kills a job at its limit and counts that,
    // which tells the outcome from a crash.
    if start.limited_by == LimitedBy::Rlimits {
        rows.push((libc::RLIMIT_DATA, fixed(limits.memory_bytes)));
    }
    // Runtimes reserve much more address space than they use. So with a control group, which limits
    // actual use, address space is limited only if the job asked for less than the maximum.
    let ceiling = Limits::ceiling(start.profile).address_space_bytes;
    let requested = limits.address_space_bytes;
    let is_enforced = start.limited_by == LimitedBy::Rlimits || requested < ceiling;
    if let Some(bytes) = requested.filter(|_| is_enforced) {
        rows.push((libc::RLIMIT_AS, fixed(bytes)));
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(profile: Profile, limited_by: LimitedBy) -> StartJob {
        StartJob {
            args: Vec::new(),
            env: Vec::new(),
            inputs: 0,
            limits: Limits::ceiling(profile),
            profile,
            has_scratch: false,
            program_path: Vec::new(),
            limited_by,
        }
    }

    fn limit(start: &StartJob, resource: libc::__rlimit_resource_t) -> Option<(u64, u64)> {
        let rows = rlimits(start);
        let row = rows.iter().find(|(which, _)| *which == resource)?;
        Some((row.1.rlim_cur, row.1.rlim_max))
    }

    #[test]
    fn the_hard_cpu_limit_is_one_second_above_the_soft_limit() {
        let start = start(Profile::Runner, LimitedBy::LauncherCgroup);
        assert_eq!(limit(&start, libc::RLIMIT_CPU), Some((36_000, 36_001)));
    }

    #[test]
    fn memory_is_bounded_per_process_only_without_a_group() {
        for profile in [Profile::Runner, Profile::Native] {
            let without_cgroup = start(profile, LimitedBy::Rlimits);
            let bytes = without_cgroup.limits.memory_bytes;
            let data_limit = limit(&without_cgroup, libc::RLIMIT_DATA);
            assert_eq!(data_limit, Some((bytes, bytes)));
            let with_cgroup = start(profile, LimitedBy::JobCgroup);
            assert_eq!(limit(&with_cgroup, libc::RLIMIT_DATA), None);
        }
        // Limiting address space would break a runner's reservations.
        assert_eq!(limit(&start(Profile::Runner, LimitedBy::Rlimits), libc::RLIMIT_AS), None);
        let native = |limited_by| start(Profile::Native, limited_by);
        assert!(limit(&native(LimitedBy::Rlimits), libc::RLIMIT_AS).is_some());
        let mut with_cgroup = native(LimitedBy::LauncherCgroup);
        assert_eq!(limit(&with_cgroup, libc::RLIMIT_AS), None);
        with_cgroup.limits.address_space_bytes = Some(64 << 20);
        let address_space = limit(&with_cgroup, libc::RLIMIT_AS);
        assert_eq!(address_space, Some((64 << 20, 64 << 20)));
    }

    #[test]
    fn the_group_refuses_tasks_before_the_process_limit_does() {
        let without_cgroup = limit(&start(Profile::Native, LimitedBy::Rlimits), libc::RLIMIT_NPROC);
        assert_eq!(without_cgroup, Some((33, 33)));
        let with_cgroup =
            limit(&start(Profile::Native, LimitedBy::LauncherCgroup), libc::RLIMIT_NPROC);
        assert!(with_cgroup > without_cgroup);
    }

    #[test]
    fn core_dumps_locked_memory_and_message_queues_are_disabled() {
        let start = start(Profile::Native, LimitedBy::LauncherCgroup);
        for resource in [libc::RLIMIT_CORE, libc::RLIMIT_MEMLOCK, libc::RLIMIT_MSGQUEUE] {
            assert_eq!(limit(&start, resource), Some((0, 0)));
        }
    }
}
