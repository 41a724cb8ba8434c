//! Control groups version 2: `clone3` starts each job in a new group of its own.
//!
//! The parent module defines *slot* and *launcher*. `owned.rs` names the group of a slot, and K is a
//! serial number.
//!
//! ```text
//! delegated/ -- node/                    this process
//!            \- palisade-slot-…/ -- launcher/
//!                                \- job-K/   new for every job
//! ```

use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};

use super::owned::{self, OwnedGroup};
use super::{CgroupUsage, read_field, read_number, remove, task_limit};
use crate::job::limits::Limits;
use crate::job::spec::Profile;

/// Required controllers. No limit is written for `cpu`. Enabling it gives the node and each slot
/// the same default weight when they compete for the processor.
const CONTROLLERS: [&str; 3] = ["memory", "pids", "cpu"];

/// A version 2 subtree in which this process may create groups.
#[derive(Debug, Clone)]
pub(crate) struct V2 {
    /// Root of the subtree, such as the group of a systemd unit with `Delegate=yes`.
    delegated: PathBuf,
}

impl V2 {
    /// Uses the group of this process if it has all controllers and is writable. A group that
    /// enables controllers for its children cannot contain processes itself, so this process moves
    /// to the child `node`.
    pub(crate) fn detect(mounts: &str, own_paths: &str) -> Option<V2> {
        let own_cgroup = own_cgroup(mounts, own_paths)?;
        if !has_controllers(&own_cgroup) {
            return None;
        }
        // After an earlier call, this process is already in `node`.
        let delegated =
            if own_cgroup.ends_with("node") { own_cgroup.parent()?.to_owned() } else { own_cgroup };
        enable_controllers(&delegated).ok()?;
        owned::remove_orphans(&delegated);
        Some(V2 { delegated })
    }

    pub(crate) fn count_orphans(&self) -> usize {
        owned::count_orphans(&self.delegated)
    }

    pub(crate) fn create_slot(&self, index: u32, uid: Option<u32>) -> io::Result<V2SlotCgroup> {
        let group = OwnedGroup::create(&self.delegated, index)?;
        let slot = V2SlotCgroup { group, uid, serial: 0, job_cgroup: None, cpu_us_at_start: 0 };
        fs::write(slot.group.file("cgroup.subtree_control"), "+memory +pids +cpu")?;
        fs::create_dir(slot.group.file("launcher"))?;
        if let Some(uid) = uid {
            // To clone into a child group, the launcher needs write access to this file of the parent.
            chown(slot.group.file("cgroup.procs"), Some(uid), Some(uid))?;
        }
        Ok(slot)
    }
}

/// The group of this process. `mounts` and `own_paths` are the contents of `/proc/self/mounts` and
/// `/proc/self/cgroup`.
fn own_cgroup(mounts: &str, own_paths: &str) -> Option<PathBuf> {
    let mount = mounts.lines().find_map(|line| {
        let mut fields = line.split(' ');
        let _device = fields.next()?;
        let point = fields.next()?;
        let kind = fields.next()?;
        (kind == "cgroup2").then(|| PathBuf::from(point))
    })?;
    let path = own_paths.lines().find_map(|line| line.strip_prefix("0::"))?;
    Some(mount.join(path.trim_start_matches('/')))
}

fn has_controllers(own_cgroup: &Path) -> bool {
    let listed = fs::read_to_string(own_cgroup.join("cgroup.controllers")).unwrap_or_default();
    CONTROLLERS.iter().all(|needed| listed.split_whitespace().any(|name| name == *needed))
}

/// Moves this process to the child `node`, and enables the controllers for the groups of slots.
fn enable_controllers(delegated: &Path) -> io::Result<()> {
    let node = delegated.join("node");
    create_if_missing(&node)?;
    fs::write(node.join("cgroup.procs"), std::process::id().to_string())?;
    fs::write(delegated.join("cgroup.subtree_control"), "+memory +pids +cpu")
}

fn create_if_missing(path: &Path) -> io::Result<()> {
    match fs::create_dir(path) {
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        other => other,
    }
}

/// The groups of one slot.
#[derive(Debug)]
pub(crate) struct V2SlotCgroup {
    group: OwnedGroup,
    /// User of the launcher, if it runs as a separate user.
    uid: Option<u32>,
    /// Number in the name of the latest job's group.
    serial: u64,
    /// Group of the running or next job.
    job_cgroup: Option<PathBuf>,
    /// CPU time of the job's group when the job started.
    cpu_us_at_start: u64,
}

fn read_cpu_us(job_cgroup: &Path) -> u64 {
    read_field(&job_cgroup.join("cpu.stat"), "usage_usec")
}

/// The event `oom` counts only if the group has reached its own limit, and `oom_kill` for any cause.
fn read_oom_kills(job_cgroup: &Path) -> u64 {
    let count = |event| read_field(&job_cgroup.join("memory.events"), event);
    if count("oom") > 0 { count("oom_kill") } else { 0 }
}

impl V2SlotCgroup {
    pub(crate) fn add_process(&self, pid: u32) -> io::Result<()> {
        fs::write(self.group.file("launcher/cgroup.procs"), pid.to_string())
    }

    /// Creates the group of the next job. Returns `None` if there is one already.
    pub(crate) fn create_job_cgroup(&mut self) -> io::Result<Option<OwnedFd>> {
        if self.job_cgroup.is_some() {
            return Ok(None);
        }
        self.serial = self.serial.wrapping_add(1);
        let job_cgroup = self.group.file(&format!("job-{}", self.serial));
        fs::create_dir(&job_cgroup)?;
        // Recorded before anything else can fail, so that the group is removed in any case.
        self.job_cgroup = Some(job_cgroup.clone());
        if let Some(uid) = self.uid {
            chown(job_cgroup.join("cgroup.procs"), Some(uid), Some(uid))?;
        }
        Ok(Some(File::open(&job_cgroup)?.into()))
    }

    pub(crate) fn discard_job_cgroup(&mut self) {
        self.finish_job();
    }

    pub(crate) fn start_job(
        &mut self,
        limits: &Limits,
        profile: Profile,
    ) -> io::Result<Option<OwnedFd>> {
        let created = self.create_job_cgroup()?;
        let Some(job_cgroup) = &self.job_cgroup else {
            return Err(io::ErrorKind::NotFound.into());
        };
        fs::write(job_cgroup.join("memory.max"), limits.memory_bytes.to_string())?;
        // `memory.max` does not count swap. The file is missing if the kernel does not account for
        // that.
        let swap = job_cgroup.join("memory.swap.max");
        if swap.exists() {
            fs::write(swap, "0")?;
        }
        // At the memory limit, kill all processes of the job instead of one.
        fs::write(job_cgroup.join("memory.oom.group"), "1")?;
        fs::write(job_cgroup.join("pids.max"), task_limit(limits, profile, 0).to_string())?;
        // Do not charge the job for the CPU time that its process used for setup before the job arrived.
        self.cpu_us_at_start = read_cpu_us(job_cgroup);
        Ok(created)
    }

    pub(crate) fn cpu_us(&self) -> u64 {
        let now = self.job_cgroup.as_deref().map_or(0, read_cpu_us);
        now.saturating_sub(self.cpu_us_at_start)
    }

    pub(crate) fn finish_job(&mut self) -> CgroupUsage {
        let Some(job_cgroup) = self.job_cgroup.take() else {
            return CgroupUsage::default();
        };
        // The kernel killed all processes of the job when its pid 1 exited. `cgroup.kill` is only
        // a safeguard.
        fs::write(job_cgroup.join("cgroup.kill"), "1").ok();
        let usage = CgroupUsage {
            cpu_us: read_cpu_us(&job_cgroup).saturating_sub(self.cpu_us_at_start),
            peak_bytes: read_number(&job_cgroup.join("memory.peak")),
            oom_kills: read_oom_kills(&job_cgroup),
            pids_refused: read_field(&job_cgroup.join("pids.events"), "max"),
        };
        // `remove` retries for a while. If it fails, the group stays until a later node removes the orphans.
        remove(&job_cgroup).ok();
        usage
    }
}

impl Drop for V2SlotCgroup {
    fn drop(&mut self) {
        if let Some(job_cgroup) = self.job_cgroup.take() {
            fs::write(job_cgroup.join("cgroup.kill"), "1").ok();
            remove(&job_cgroup).ok();
        }
        // Children first: a group that has any cannot be removed.
        remove(&self.group.file("launcher")).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_cgroup_is_found_only_in_the_unified_hierarchy() {
        let mounts = "cgroup2 /sys/fs/cgroup cgroup2 rw 0 0\n";
        let found = own_cgroup(mounts, "0::/system.slice/palisade.service\n");
        assert_eq!(found, Some(PathBuf::from("/sys/fs/cgroup/system.slice/palisade.service")));
        assert_eq!(own_cgroup("cgroup /x cgroup rw,pids 0 0\n", "0::/\n"), None);
    }

    #[test]
    fn a_kill_below_the_memory_limit_is_not_counted() {
        let group = tempfile::tempdir().unwrap();
        for (events, counted) in [("oom 1\noom_kill 2\n", 2), ("oom 0\noom_kill 2\n", 0)] {
            fs::write(group.path().join("memory.events"), events).unwrap();
            assert_eq!(read_oom_kills(group.path()), counted);
        }
    }

    #[test]
    fn all_controllers_are_required() {
        let tree = tempfile::tempdir().unwrap();
        fs::write(tree.path().join("cgroup.controllers"), "cpu memory\n").unwrap();
        assert!(!has_controllers(tree.path()));
        fs::write(tree.path().join("cgroup.controllers"), "cpuset cpu memory pids\n").unwrap();
        assert!(has_controllers(tree.path()));
    }
}
