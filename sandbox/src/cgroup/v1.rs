//! Control groups version 1: each slot has one group per controller, which jobs inherit from the launcher.
//!
//! The jobs of a slot run one after another in the same groups. The usage of a job is therefore the
//! difference between the counters at its end and at its start. The parent module defines
//! *slot* and *launcher*.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::owned::{self, OwnedGroup};
use super::{CgroupUsage, LAUNCHER_BYTES, parse_field, task_limit};
use crate::job::limits::Limits;
use crate::job::spec::Profile;

/// The kernel charges memory in batches, so the peak of a group can stay this far below a limit that
/// it has reached.
const CHARGE_BYTES_MAX: u64 = 1 << 20;
/// The launcher and its template, which share the groups with the job.
const LAUNCHER_TASKS: u64 = 2;
/// Nanoseconds in a microsecond.
const NS_PER_US: u64 = 1_000;

/// The directory of this process in each controller. Groups of slots are created there.
#[derive(Debug, Clone)]
pub(crate) struct V1 {
    memory: PathBuf,
    pids: PathBuf,
    cpuacct: PathBuf,
}

impl V1 {
    /// Finds the controllers, removes orphaned groups, and checks that groups can be created.
    pub(crate) fn detect(mounts: &str, own_paths: &str) -> Option<V1> {
        let v1 = V1 {
            memory: own_directory(mounts, own_paths, "memory")?,
            pids: own_directory(mounts, own_paths, "pids")?,
            cpuacct: own_directory(mounts, own_paths, "cpuacct")?,
        };
        for controller in v1.controllers() {
            owned::remove_orphans(controller);
        }
        // Create a trial slot and drop it, because permissions do not show whether that works.
        v1.create_slot(u32::MAX).ok()?;
        Some(v1)
    }

    fn controllers(&self) -> [&Path; 3] {
        [&self.memory, &self.pids, &self.cpuacct]
    }

    pub(crate) fn count_orphans(&self) -> usize {
        self.controllers().into_iter().map(owned::count_orphans).sum()
    }

    pub(crate) fn create_slot(&self, index: u32) -> io::Result<V1SlotCgroup> {
        let memory = OwnedGroup::create(&self.memory, index)?;
        let pids = OwnedGroup::create(&self.pids, index)?;
        let cpuacct = OwnedGroup::create(&self.cpuacct, index)?;
        let mut slot = V1SlotCgroup {
            memory,
            pids,
            cpuacct,
            current_limits: None,
            counters_at_start: CgroupUsage::default(),
            counters: None,
        };
        slot.counters = Some(Counters::open(&slot)?);
        Ok(slot)
    }
}

/// Returns the directory of this process in a controller. `mounts` and `own_paths` are the contents of
/// `/proc/self/mounts` and `/proc/self/cgroup`.
fn own_directory(mounts: &str, own_paths: &str, controller: &str) -> Option<PathBuf> {
    let mount = mounts.lines().find_map(|line| {
        let mut fields = line.split(' ');
        let _device = fields.next()?;
        let point = fields.next()?;
        let kind = fields.next()?;
        let options = fields.next()?;
        let is_match = kind == "cgroup" && options.split(',').any(|option| option == controller);
        is_match.then(|| PathBuf::from(point))
    })?;
    let path = own_paths.lines().find_map(|line| {
        let mut fields = line.splitn(3, ':');
        let _hierarchy = fields.next()?;
        let controllers = fields.next()?;
        let path = fields.next()?;
        controllers.split(',').any(|name| name == controller).then(|| path.to_owned())
    })?;
    let nested = mount.join(path.trim_start_matches('/'));
    // In a container, `path` is relative to the host's hierarchy and does not exist below the mount
    // point. The mount point itself is then the group of this process.
    Some(if nested.is_dir() { nested } else { mount })
}

/// The groups of one slot.
#[derive(Debug)]
pub(crate) struct V1SlotCgroup {
    memory: OwnedGroup,
    pids: OwnedGroup,
    cpuacct: OwnedGroup,
    /// The memory limit in bytes and the task limit that were last written.
    current_limits: Option<(u64, u64)>,
    counters_at_start: CgroupUsage,
    /// `None` only during `V1::create_slot`.
    counters: Option<Counters>,
}

/// Open counter files, which are read before and after every job.
#[derive(Debug)]
struct Counters {
    cpu_ns: File,
    peak: File,
    oom: File,
    pids_events: File,
}

impl Counters {
    fn open(slot: &V1SlotCgroup) -> io::Result<Counters> {
        let mut writable = OpenOptions::new();
        writable.read(true).write(true);
        Ok(Counters {
            cpu_ns: File::open(slot.cpuacct.file("cpuacct.usage"))?,
            peak: writable.open(slot.memory.file("memory.max_usage_in_bytes"))?,
            oom: File::open(slot.memory.file("memory.oom_control"))?,
            pids_events: File::open(slot.pids.file("pids.events"))?,
        })
    }
}

/// Reads a counter file from its start. All of them are short. A failed read gives an empty text,
/// so the counter reads as 0 and the job's usage is under-reported.
fn read_text(file: &File) -> String {
    let mut bytes = [0u8; 256];
    let length = file.read_at(&mut bytes, 0).unwrap_or(0);
    String::from_utf8_lossy(bytes.get(..length).unwrap_or_default()).into_owned()
}

fn read_number(file: &File) -> u64 {
    read_text(file).trim().parse().unwrap_or(0)
}

impl V1SlotCgroup {
    pub(crate) fn add_process(&self, pid: u32) -> io::Result<()> {
        for group in [&self.memory, &self.pids, &self.cpuacct] {
            fs::write(group.file("cgroup.procs"), pid.to_string())?;
        }
        Ok(())
    }

    pub(crate) fn start_job(&mut self, limits: &Limits, profile: Profile) -> io::Result<()> {
        // The launcher and its template share the groups, so the limits include them.
        let wanted = (
            limits.memory_bytes.saturating_add(LAUNCHER_BYTES),
            task_limit(limits, profile, LAUNCHER_TASKS),
        );
        if self.current_limits != Some(wanted) {
            // If a write fails halfway, the limits are unknown, and the next job must write them
            // all.
            self.current_limits = None;
            self.write_limits(wanted)?;
            self.current_limits = Some(wanted);
        }
        if let Some(counters) = &self.counters {
            // Any write sets the peak to the current usage.
            counters.peak.write_at(b"0", 0)?;
        }
        self.counters_at_start = self.read_counters();
        Ok(())
    }

    fn write_limits(&self, (memory, tasks): (u64, u64)) -> io::Result<()> {
        let swap = self.memory.file("memory.memsw.limit_in_bytes");
        // The kernel rejects a memory limit above the limit of memory plus swap, so lift the latter
        // first.
        if swap.exists() {
            fs::write(&swap, "-1")?;
        }
        fs::write(self.memory.file("memory.limit_in_bytes"), memory.to_string())?;
        // The same limit with swap included, so that a job cannot exceed it by swapping.
        if swap.exists() {
            fs::write(&swap, memory.to_string())?;
        }
        fs::write(self.pids.file("pids.max"), tasks.to_string())
    }

    fn read_counters(&self) -> CgroupUsage {
        let Some(counters) = &self.counters else {
            return CgroupUsage::default();
        };
        CgroupUsage {
            cpu_us: read_number(&counters.cpu_ns) / NS_PER_US,
            peak_bytes: read_number(&counters.peak),
            oom_kills: parse_field(&read_text(&counters.oom), "oom_kill"),
            pids_refused: parse_field(&read_text(&counters.pids_events), "max"),
        }
    }

    pub(crate) fn cpu_us(&self) -> u64 {
        let now =
            self.counters.as_ref().map_or(0, |counters| read_number(&counters.cpu_ns) / NS_PER_US);
        now.saturating_sub(self.counters_at_start.cpu_us)
    }

    pub(crate) fn finish_job(&mut self) -> CgroupUsage {
        let now = self.read_counters();
        let oom_kills = now.oom_kills.saturating_sub(self.counters_at_start.oom_kills);
        // The kernel also counts kills for which the host was out of memory. A job is blamed only
        // if its group has reached its own limit.
        let peak = now.peak_bytes.saturating_add(CHARGE_BYTES_MAX);
        let was_at_limit = self.current_limits.is_some_and(|(memory, _)| peak >= memory);
        CgroupUsage {
            cpu_us: now.cpu_us.saturating_sub(self.counters_at_start.cpu_us),
            peak_bytes: now.peak_bytes.saturating_sub(self.counters_at_start.peak_bytes),
            oom_kills: if was_at_limit { oom_kills } else { 0 },
            pids_refused: now.pids_refused.saturating_sub(self.counters_at_start.pids_refused),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "tmpfs /sys/fs/cgroup tmpfs rw 0 0\n\
        cgroup /sys/fs/cgroup/cpu,cpuacct cgroup rw,relatime,cpu,cpuacct 0 0\n\
        cgroup /nowhere/memory cgroup rw,memory 0 0\n";

    #[test]
    fn directory_follows_mount_and_own_path() {
        let own_paths = "9:memory:/a/b\n3:cpu,cpuacct:/\n";
        let found = own_directory(MOUNTS, own_paths, "cpuacct");
        assert_eq!(found, Some(PathBuf::from("/sys/fs/cgroup/cpu,cpuacct/")));
        // `/a/b` does not exist below this mount point, so the mount point is used.
        assert_eq!(
            own_directory(MOUNTS, own_paths, "memory"),
            Some(PathBuf::from("/nowhere/memory"))
        );
        assert_eq!(own_directory(MOUNTS, own_paths, "pids"), None);
    }

    #[test]
    fn a_kill_below_the_memory_limit_is_not_counted() {
        for (peak_bytes, counted) in [(64 << 20, 1), (50 << 20, 0)] {
            let tree = tempfile::tempdir().unwrap();
            let [memory, pids, cpuacct] =
                [(); 3].map(|()| OwnedGroup::create(tree.path(), 0).unwrap());
            fs::write(memory.file("memory.max_usage_in_bytes"), format!("{peak_bytes}\n")).unwrap();
            fs::write(memory.file("memory.oom_control"), "oom_kill 1\n").unwrap();
            fs::write(cpuacct.file("cpuacct.usage"), "0\n").unwrap();
            fs::write(pids.file("pids.events"), "max 0\n").unwrap();
            let mut slot = V1SlotCgroup {
                memory,
                pids,
                cpuacct,
                current_limits: Some((64 << 20, 8)),
                counters_at_start: CgroupUsage::default(),
                counters: None,
            };
            slot.counters = Some(Counters::open(&slot).unwrap());
            assert_eq!(slot.finish_job().oom_kills, counted);
        }
    }
}
