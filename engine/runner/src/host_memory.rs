//! How much memory this process and its children can have.

use std::io;
use std::path::Path;

/// A loaded model is assumed to exceed its file by this part of the file's length.
const OVERHEAD_DIVISOR: u64 = 8;
/// Memory for the rest of the process.
const PROCESS_MIB: u64 = 64;

/// The bytes of the machine's memory, or the lowest limit of a control group around this process, as a
/// container has. Swap does not count. It is `u64::MAX` if neither can be read.
#[must_use]
pub fn host_memory() -> u64 {
    lowest_limit(|path| std::fs::read_to_string(path).ok())
}

/// Lets a client fail with a message, where the kernel would kill it while it loads a model.
///
/// # Errors
/// [`io::ErrorKind::OutOfMemory`] if a model with a file of this length cannot fit.
pub fn check_memory(file_bytes: u64) -> io::Result<()> {
    let needed =
        file_bytes.saturating_add(file_bytes / OVERHEAD_DIVISOR).div_ceil(1 << 20) + PROCESS_MIB;
    match host_memory() >> 20 {
        found if found < needed => Err(io::Error::new(
            io::ErrorKind::OutOfMemory,
            format!("the model needs {needed} MiB of memory, and this host has {found} MiB"),
        )),
        _ => Ok(()),
    }
}

fn lowest_limit(read: impl Fn(&Path) -> Option<String>) -> u64 {
    let number = |text: &str| text.split_whitespace().next()?.parse::<u64>().ok();
    let meminfo = read(Path::new("/proc/meminfo")).unwrap_or_default();
    let total_kib = meminfo.lines().find_map(|line| number(line.strip_prefix("MemTotal:")?));
    let mut lowest = total_kib.map_or(u64::MAX, |kib| kib.saturating_mul(1 << 10));
    for line in read(Path::new("/proc/self/cgroup")).unwrap_or_default().lines() {
        // See cgroups(7): version 2 has no list of controllers.
        let (root, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        // In a container, the root can be the container's own group.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let limit = read(&Path::new(root).join(group).join(file));
            lowest = lowest.min(limit.and_then(|limit| number(&limit)).unwrap_or(u64::MAX));
        }
    }
    lowest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_around_the_process_counts() {
        for (groups, file, limit, expected) in [
            ("0::/a/b", "/sys/fs/cgroup/a/b/memory.max", "max\n", 8_192),
            ("0::/a/b", "/sys/fs/cgroup/a/memory.max", "500\n", 500),
            ("0::/a/b", "/sys/fs/cgroup/other/memory.max", "500\n", 8_192),
            ("0::/", "/sys/fs/cgroup/memory.max", "9000\n", 8_192),
            ("4:memory:/docker/a\n0::/", "/sys/fs/cgroup/memory/memory.limit_in_bytes", "7", 7),
        ] {
            let files = [
                ("/proc/meminfo", "MemTotal:   8 kB\n"),
                ("/proc/self/cgroup", groups),
                (file, limit),
            ];
            let read = |path: &Path| {
                let found = files.iter().find(|(name, _)| Path::new(name) == path);
                found.map(|(_, text)| (*text).to_owned())
            };
            assert_eq!(lowest_limit(read), expected, "{file}");
        }
    }

    #[test]
    fn a_model_larger_than_the_host_is_not_loaded() {
        check_memory(1 << 20).unwrap();
        assert_eq!(check_memory(host_memory()).unwrap_err().kind(), io::ErrorKind::OutOfMemory);
    }
}
