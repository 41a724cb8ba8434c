//! Goal: the container files do not weaken isolation by accident. These tests only read the files;
//! deploy/docker/check.sh runs them on a real container engine.

use std::collections::BTreeMap;

use palisade_fixtures::command::{run, stdout};
use palisade_fixtures::paths::read_repo_file;
use serde_json::Value;

const PROFILE: &str = "deploy/seccomp-palisade.json";

/// System calls that the sandbox needs and Docker's default profile forbids.
const REQUIRED_SYSCALLS: [&str; 9] = [
    "clone",
    "clone3",
    "mount",
    "umount2",
    "pivot_root",
    "sethostname",
    "landlock_create_ruleset",
    "landlock_add_rule",
    "landlock_restrict_self",
];

/// Dangerous system calls that no program in the container needs.
const FORBIDDEN_SYSCALLS: [&str; 24] = [
    "acct",
    "add_key",
    "bpf",
    "chroot",
    "clock_settime",
    "delete_module",
    "finit_module",
    "init_module",
    "io_uring_enter",
    "io_uring_setup",
    "kexec_load",
    "keyctl",
    "move_pages",
    "open_by_handle_at",
    "perf_event_open",
    "process_vm_readv",
    "process_vm_writev",
    "ptrace",
    "reboot",
    "request_key",
    "setns",
    "swapon",
    "syslog",
    "userfaultfd",
];

/// The system calls that the profile allows, each with the argument conditions of its entries. A
/// null condition allows any arguments.
fn allowed_syscalls() -> BTreeMap<String, Vec<Value>> {
    let profile: Value = serde_json::from_str(&read_repo_file(PROFILE)).unwrap();
    assert_eq!(profile["defaultAction"], "SCMP_ACT_ERRNO");
    let mut calls: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for entry in profile["syscalls"].as_array().unwrap() {
        assert_eq!(entry["action"], "SCMP_ACT_ALLOW", "{entry}");
        let comment = entry["comment"].as_str().unwrap_or_default();
        assert!(comment.len() > 12, "an entry without a reason: {entry}");
        for name in entry["names"].as_array().unwrap() {
            let conditions = calls.entry(name.as_str().unwrap().to_owned()).or_default();
            conditions.push(entry["args"].clone());
        }
    }
    calls
}

#[test]
fn seccomp_profile_allows_only_what_the_sandbox_needs() {
    let calls = allowed_syscalls();
    for name in REQUIRED_SYSCALLS {
        assert!(calls.contains_key(name), "{name} is forbidden, but the sandbox needs it");
    }
    for name in FORBIDDEN_SYSCALLS {
        assert!(!calls.contains_key(name), "{name} is allowed");
    }
    for (name, conditions) in &calls {
        let is_unconditional = conditions.iter().any(Value::is_null);
        assert!(!is_unconditional || conditions.len() == 1, "{name} is named twice");
    }
    let families = &calls["socket"];
    assert!(families.iter().all(|args| !args.is_null()), "any socket family is allowed");
}

#[test]
fn every_container_is_hardened() {
    let text = read_repo_file("docker-compose.yml");
    for word in ["privileged", "cap_add", "network_mode: host", "pid: host", "docker.sock"] {
        assert!(!text.contains(word), "docker-compose.yml contains {word}");
    }
    let services = text.split_once("\nservices:\n").unwrap().1;
    let services = services.split_once("\nnetworks:\n").unwrap().0;
    let mut service_count = 0;
    for (number, line) in services.lines().enumerate() {
        let top_level = line.strip_prefix("  ").filter(|rest| !rest.starts_with([' ', '#']));
        let Some(name) = top_level.and_then(|rest| rest.strip_suffix(':')) else {
            continue;
        };
        service_count += 1;
        let first_line = services.lines().nth(number + 1).unwrap_or_default().trim();
        // Each service inherits the hardening settings from the YAML anchor `hardened`.
        let anchor = first_line.strip_prefix("<<: *").unwrap_or_default();
        let is_hardened = ["hardened", "sealed", "tools", "validator"].contains(&anchor);
        assert!(
            is_hardened || ["prometheus", "grafana"].contains(&name),
            "{name} is not hardened: {first_line}"
        );
    }
    assert_eq!(service_count, 14, "services");
    for (anchor, base) in [("sealed", "hardened"), ("tools", "hardened"), ("validator", "sealed")] {
        assert!(text.contains(&format!("&{anchor}\n  <<: *{base}\n")), "{anchor} is not hardened");
    }
    for line in [
        "cap_drop: [ALL]",
        "read_only: true",
        "- no-new-privileges",
        "- seccomp=deploy/seccomp-palisade.json",
        "user: \"10001:10001\"",
        "pids_limit:",
        "mem_limit:",
    ] {
        let hardening = text.split_once("\nx-sealed:").unwrap().0;
        assert!(hardening.contains(line), "`x-hardened` lacks {line}");
    }
}

/// Goal: the Docker target `prebuilt` needs no downloads. Without BuildKit, Docker builds all
/// stages before the target, so none of them may pull an image.
#[test]
fn prebuilt_image_pulls_nothing() {
    let text = read_repo_file("deploy/docker/Dockerfile");
    let before_build = text.split_once(" AS build\n").unwrap().0;
    let stages: Vec<&str> = before_build
        .lines()
        .filter(|line| line.starts_with("FROM ") && line.contains(" AS "))
        .collect();
    assert_eq!(stages, ["FROM scratch AS base", "FROM base AS prebuilt"]);
}

#[test]
fn printed_seccomp_profile_is_the_shipped_one() {
    let dir = tempfile::tempdir().unwrap();
    let printed = run(dir.path(), &["node", "print", "container-profile"]);
    assert_eq!(printed.status.code(), Some(0));
    assert_eq!(stdout(&printed), read_repo_file(PROFILE));
}
