//! Finds the setting that explains why a trial job could not use namespaces, for `node check`.

use std::fs;
use std::path::Path;

/// Sysctls that can forbid user namespaces, each with the value that does.
const SYSCTLS: [(&str, &str); 3] = [
    ("/proc/sys/user/max_user_namespaces", "0"),
    ("/proc/sys/kernel/unprivileged_userns_clone", "0"),
    ("/proc/sys/kernel/apparmor_restrict_unprivileged_userns", "1"),
];

/// The first sysctl or missing kernel feature that restricts namespaces. They may work all the same,
/// for example through an AppArmor profile.
pub(crate) fn restriction() -> Option<String> {
    for (path, forbidding) in SYSCTLS {
        if fs::read_to_string(path).unwrap_or_default().trim() == forbidding {
            return Some(format!("{path} = {forbidding}"));
        }
    }
    let mut names = ["user", "pid", "mnt", "net", "ipc", "uts", "cgroup"].into_iter();
    let missing = names.find(|name| !Path::new("/proc/self/ns").join(name).exists())?;
    Some(format!("kernel without {missing} namespaces"))
}
