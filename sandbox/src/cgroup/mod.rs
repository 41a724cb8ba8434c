//! Control groups, which limit and measure all processes of a job together.
//!
//! A *slot* runs one job at a time, and its *launcher* is the process that clones these jobs.
//! Moving a process to another group takes 12 to 16 ms in the kernel, so it is done once for each
//! launcher and never for a job. With version 1, jobs inherit the group of the launcher. With version 2,
//! each job is cloned into a new group.

mod owned;
mod v1;
mod v2;

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::clock;
use crate::job::limits::Limits;
use crate::job::spec::Profile;
use crate::wire::LimitedBy;

pub(crate) use v1::V1;
pub(crate) use v2::V2;

/// Additional memory for the launcher in a group that it shares with its jobs.
pub(crate) const LAUNCHER_BYTES: u64 = 8 << 20;
/// Maximum time to retry the removal of a group that is still busy. A killed process leaves its group only
/// when it gets the processor, which can take many seconds on an overloaded host.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two such attempts.
const REMOVE_RETRY_INTERVAL: Duration = Duration::from_millis(2);

/// The control groups that this host offers.
#[derive(Debug)]
pub(crate) enum Cgroups {
    None,
    /// Version 1 with the controllers memory, pids and cpuacct.
    V1(V1),
    /// Version 2 with a group that is delegated to this user.
    V2(V2),
}

impl Cgroups {
    /// Looks for a delegated version 2 tree, then for writable version 1 controllers.
    ///
    /// This also changes the host: it removes empty orphaned groups, and with version 2 it moves
    /// this process to a child group (see `V2::detect`).
    pub(crate) fn detect() -> Cgroups {
        let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let own_paths = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        if let Some(v2) = V2::detect(&mounts, &own_paths) {
            return Cgroups::V2(v2);
        }
        match V1::detect(&mounts, &own_paths) {
            Some(v1) => Cgroups::V1(v1),
            None => Cgroups::None,
        }
    }

    /// Number of orphans: groups that still exist although the node that created them has exited.
    pub(crate) fn count_orphans(&self) -> usize {
        match self {
            Cgroups::V1(v1) => v1.count_orphans(),
            Cgroups::V2(v2) => v2.count_orphans(),
            Cgroups::None => 0,
        }
    }

    /// Version of the control groups in use, for the output of `node check`.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Cgroups::None => "none",
            Cgroups::V1(_) => "v1",
            Cgroups::V2(_) => "v2",
        }
    }

    /// Creates the groups of a slot. `uid` is set if the launcher runs as a separate user.
    pub(crate) fn create_slot(&self, index: u32, uid: Option<u32>) -> io::Result<SlotCgroup> {
        Ok(match self {
            Cgroups::None => SlotCgroup::None,
            Cgroups::V1(v1) => SlotCgroup::V1(v1.create_slot(index)?),
            Cgroups::V2(v2) => SlotCgroup::V2(v2.create_slot(index, uid)?),
        })
    }
}

/// The control groups of a slot.
#[derive(Debug)]
pub(crate) enum SlotCgroup {
    None,
    V1(v1::V1SlotCgroup),
    V2(v2::V2SlotCgroup),
}

/// Resource usage of one job, as counted by its control group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct CgroupUsage {
    pub(crate) cpu_us: u64,
    pub(crate) peak_bytes: u64,
    /// Number of processes killed because of the job's own memory limit. The kernel's counter also
    /// includes those that it kills because the host or a parent group is out of memory.
    pub(crate) oom_kills: u64,
    /// Number of forks that failed because of the task limit.
    pub(crate) pids_refused: u64,
}

impl SlotCgroup {
    /// Moves the launcher to its group.
    pub(crate) fn add_process(&self, pid: u32) -> io::Result<()> {
        match self {
            SlotCgroup::None => Ok(()),
            SlotCgroup::V1(slot) => slot.add_process(pid),
            SlotCgroup::V2(slot) => slot.add_process(pid),
        }
    }

    /// Creates and opens the group of the next job. Returns `None` if that group already exists, or
    /// without version 2.
    pub(crate) fn create_job_cgroup(&mut self) -> io::Result<Option<OwnedFd>> {
        match self {
            SlotCgroup::None | SlotCgroup::V1(_) => Ok(None),
            SlotCgroup::V2(slot) => slot.create_job_cgroup(),
        }
    }

    /// Removes the group of the next job.
    pub(crate) fn discard_job_cgroup(&mut self) {
        if let SlotCgroup::V2(slot) = self {
            slot.discard_job_cgroup();
        }
    }

    /// Sets the limits for a job and starts counting. Returns how the job is limited, and the job's
    /// group if this call created it.
    pub(crate) fn start_job(
        &mut self,
        limits: &Limits,
        profile: Profile,
    ) -> io::Result<(LimitedBy, Option<OwnedFd>)> {
        match self {
            SlotCgroup::None => Ok((LimitedBy::Rlimits, None)),
            SlotCgroup::V1(slot) => {
                slot.start_job(limits, profile).map(|()| (LimitedBy::LauncherCgroup, None))
            }
            SlotCgroup::V2(slot) => {
                slot.start_job(limits, profile).map(|job_cgroup| (LimitedBy::JobCgroup, job_cgroup))
            }
        }
    }

    /// CPU time of the current job in microseconds.
    pub(crate) fn cpu_us(&self) -> Option<u64> {
        match self {
            SlotCgroup::None => None,
            SlotCgroup::V1(slot) => Some(slot.cpu_us()),
            SlotCgroup::V2(slot) => Some(slot.cpu_us()),
        }
    }

    /// Returns the resource usage of a job that has ended.
    pub(crate) fn finish_job(&mut self) -> Option<CgroupUsage> {
        match self {
            SlotCgroup::None => None,
            SlotCgroup::V1(slot) => Some(slot.finish_job()),
            SlotCgroup::V2(slot) => Some(slot.finish_job()),
        }
    }
}

/// Task limit of a group: the tasks of the job, the init process of a native job, and
/// `launcher_tasks`, those of the launcher if it shares the group (version 1).
pub(crate) fn task_limit(limits: &Limits, profile: Profile, launcher_tasks: u64) -> u64 {
    let init = u64::from(profile == Profile::Native);
    let job_tasks = limits.tasks.saturating_add(init);
    job_tasks.saturating_add(launcher_tasks)
}

/// The number in a file, or 0 if it cannot be read.
pub(crate) fn read_number(path: &Path) -> u64 {
    fs::read_to_string(path).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0)
}

/// The value of `key` in a file of `key value` lines.
pub(crate) fn read_field(path: &Path, key: &str) -> u64 {
    let text = fs::read_to_string(path).unwrap_or_default();
    parse_field(&text, key)
}

fn parse_field(text: &str, key: &str) -> u64 {
    text.lines()
        .filter_map(|line| line.split_once(' '))
        .find(|(name, _)| *name == key)
        .and_then(|(_, value)| value.trim().parse().ok())
        .unwrap_or(0)
}

/// Removes a group. Retries while its last process is still exiting.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    let deadline = clock::now() + REMOVE_TIMEOUT;
    loop {
        match fs::remove_dir(path) {
            Ok(()) => return Ok(()),
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(e) if clock::now() >= deadline => return Err(e),
            Err(e) if e.raw_os_error() == Some(libc::EBUSY) => {
                thread::sleep(REMOVE_RETRY_INTERVAL);
            }
            Err(e) => return Err(e),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_found_by_whole_name() {
        let text = "oom_kill_disable 0\nunder_oom 0\noom_kill 7\n";
        assert_eq!(parse_field(text, "oom_kill"), 7);
        assert_eq!(parse_field(text, "absent"), 0);
    }

    #[test]
    fn task_limits_leave_capacity_for_init_and_launcher() {
        let limits = Limits::ceiling(Profile::Native);
        assert_eq!(task_limit(&limits, Profile::Native, 1), limits.tasks + 2);
        let limits = Limits::ceiling(Profile::Runner);
        assert_eq!(task_limit(&limits, Profile::Runner, 0), limits.tasks);
    }
}
