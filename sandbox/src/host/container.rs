//! Detects whether this process runs inside a container, and how the container engine restricts it.
//!
//! `palisade node check` reports the result, because these restrictions can block the sandbox's setup.

use std::fs;
use std::path::Path;

/// Files that container engines create in every container.
const ENGINE_FILES: [(&str, &str); 2] =
    [("/.dockerenv", "Docker"), ("/run/.containerenv", "Podman")];

/// Restrictions that a container engine puts on its processes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Container {
    /// Name of the engine, such as `Docker`.
    pub(crate) engine: String,
    /// Whether a seccomp filter is active.
    pub(crate) filtered: bool,
    /// The AppArmor profile, if there is one. An SELinux label appears in the same file,
    /// `/proc/self/attr/current`, so it counts as a profile in [`detect`], and `palisade node check`
    /// prints it as "AppArmor".
    pub(crate) profile: Option<String>,
}

/// Returns the container of this process, if there is one. One of [`ENGINE_FILES`] or the variable
/// `container` names the engine. A seccomp filter or an AppArmor profile must be active as well,
/// because a virtual machine that was built from a container image can contain the same files.
pub(crate) fn detect() -> Option<Container> {
    let by_file = ENGINE_FILES.iter().find(|(path, _)| Path::new(path).exists());
    let by_variable = std::env::var("container").ok();
    let engine = by_file.map(|(_, engine)| (*engine).to_owned()).or(by_variable)?;
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let label = fs::read_to_string("/proc/self/attr/current").unwrap_or_default();
    let container =
        Container { engine, filtered: is_filtered(&status), profile: apparmor_profile(&label) };
    (container.filtered || container.profile.is_some()).then_some(container)
}

/// Whether `/proc/self/status` shows seccomp mode 2, which is `SECCOMP_MODE_FILTER`.
fn is_filtered(status: &str) -> bool {
    let mode = status.lines().find_map(|line| line.strip_prefix("Seccomp:"));
    mode.is_some_and(|mode| mode.trim() == "2")
}

fn apparmor_profile(label: &str) -> Option<String> {
    let label = label.trim_end_matches(['\n', '\0']);
    (!label.is_empty() && label != "unconfined").then(|| label.to_owned())
}

impl Container {
    /// Summary such as `Docker, seccomp filter, AppArmor docker-default (enforce)`.
    pub(crate) fn describe(&self) -> String {
        let filter = match self.filtered {
            true => "seccomp filter",
            false => "no seccomp filter",
        };
        let profile = match &self.profile {
            Some(name) => format!("AppArmor {name}"),
            None => "no AppArmor profile".to_owned(),
        };
        format!("{}, {filter}, {profile}", self.engine)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restrictions_of_an_engine_are_read_from_proc() {
        assert!(is_filtered("NoNewPrivs:\t1\nSeccomp:\t2\nSeccomp_filters:\t1\n"));
        assert!(!is_filtered("Seccomp:\t0\n"));
        assert_eq!(apparmor_profile("unconfined\n"), None);
        assert_eq!(apparmor_profile(""), None);
        let container = Container {
            engine: "Docker".to_owned(),
            filtered: true,
            profile: apparmor_profile("docker-default (enforce)\n"),
        };
        let text = "Docker, seccomp filter, AppArmor docker-default (enforce)";
        assert_eq!(container.describe(), text);
    }
}
