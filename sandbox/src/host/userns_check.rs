//! Checks whether the settings of this host allow user namespaces.
//!
//! `Sandbox::probe` uses the result to determine the isolation tier, and `doctor` reports it.

use std::fs;
use std::path::Path;

use crate::sys;

/// Sysctls that can forbid user namespaces, as (path, forbidding value, whether root is exempt).
const SYSCTLS: [(&str, &str, bool); 3] = [
    ("/proc/sys/user/max_user_namespaces", "0", false),
    ("/proc/sys/kernel/unprivileged_userns_clone", "0", true),
    ("/proc/sys/kernel/apparmor_restrict_unprivileged_userns", "1", true),
];

/// Checks sysctls and kernel support; the error names the first obstacle.
///
/// Success does not guarantee that namespaces work: a node that runs as root is exempt here, but
/// its launchers switch to unprivileged users. The self-test therefore also runs a trial job.
///
/// Limitation: AppArmor profiles are not read. If the AppArmor sysctl is set, a node that is not
/// root gets the tier `no-namespaces` even if a profile exempts it, and then runs jobs only if
/// `sandbox.allow_degraded` lists `namespaces`.
pub(crate) fn check_available() -> Result<(), String> {
    for (path, forbidding, root_is_exempt) in SYSCTLS {
        let value = fs::read_to_string(path).unwrap_or_default();
        let exempt = root_is_exempt && sys::effective_uid() == 0;
        if value.trim() == forbidding && !exempt {
            return Err(format!("{path} = {forbidding}"));
        }
    }
    for name in ["user", "pid", "mnt", "net", "ipc", "uts", "cgroup"] {
        if !Path::new(&format!("/proc/self/ns/{name}")).exists() {
            return Err(format!("kernel without {name} namespaces"));
        }
    }
    Ok(())
}
