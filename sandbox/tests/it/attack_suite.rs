//! Goal: every forbidden operation in `palisade_sandbox::attacks` is blocked, and the self-test notices if
//! one is not. Method: run each under both profiles and compare the host's state before and after.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use nix::errno::Errno;
use palisade_sandbox::attacks::{self, Attack, AttackKind, AttackOutcome};
use palisade_sandbox::{Degradation, Layers, Sandbox, SandboxError};

use crate::setup;

/// The key of System V objects that the attacks create, as shown in `/proc/sysvipc`.
const IPC_KEY: &str = "20545";

/// Selects the lines of a `/proc` file that a job could have caused.
type LineFilter = fn(&str) -> bool;

/// The content of `/proc` files that no job may change, by path. Files that other programs change
/// too are reduced to the lines that a job could have caused.
fn host_state() -> BTreeMap<&'static str, String> {
    let whole_files = [
        "/proc/sys/kernel/hostname",
        "/proc/sys/kernel/core_pattern",
        "/proc/swaps",
        "/proc/self/limits",
        "/proc/self/personality",
    ];
    let filtered_files: [(_, LineFilter); 5] = [
        ("/proc/self/mounts", |line| line.contains("scratch")),
        // Modules that the kernel loads for the socket types that attacks request.
        ("/proc/modules", |line| line.starts_with("af_") || line.contains("vsock")),
        ("/proc/sysvipc/shm", |line| first_column(line) == IPC_KEY),
        ("/proc/sysvipc/msg", |line| first_column(line) == IPC_KEY),
        ("/proc/sysvipc/sem", |line| first_column(line) == IPC_KEY),
    ];
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let mut state: BTreeMap<_, _> =
        whole_files.into_iter().map(|path| (path, read(path))).collect();
    for (path, keep) in filtered_files {
        // Compare only the first column, because the others contain usage counts.
        let text = read(path);
        let names: Vec<&str> = text.lines().filter(|line| keep(line)).map(first_column).collect();
        state.insert(path, names.join("\n"));
    }
    state
}

fn first_column(line: &str) -> &str {
    line.split_whitespace().next().unwrap_or_default()
}

fn assert_operations_are_blocked() {
    let mut slot = setup::slot();
    let before = host_state();
    for attack in Attack::all().filter(|attack| attack.kind == AttackKind::Operation) {
        for profile in setup::profiles() {
            let report = setup::attack(&mut slot, profile, attack.name);
            assert!(report.blocked, "{report:?}");
        }
    }
    assert_eq!(host_state(), before);
}

#[test]
fn host_unchanged_after_attack_suite() {
    assert_operations_are_blocked();
}

/// The other tests accept a weaker sandbox. This one fails if the host has lost any layer.
#[test]
#[ignore = "needs root, control groups and Linux 6.12"]
fn as_root_the_attack_suite_is_blocked_at_the_full_tier() {
    Degradation::ALL.into_iter().for_each(setup::require);
    assert_operations_are_blocked();
}

/// Goal: attacks with invalid arguments fail because of the sandbox, not because of the arguments.
/// Method: check the exact denial, and that the attack succeeds outside the sandbox. Only attacks
/// that are harmless even for root may be listed here.
#[test]
#[ignore = "needs user namespaces"]
fn attacks_are_refused_by_the_sandbox_and_not_for_their_arguments() {
    let mut slot = setup::slot();
    let directory = tempfile::tempdir().unwrap();
    for (name, errno) in [
        ("open_socketpair", Errno::EPERM),
        ("tty_inject", Errno::EPERM),
        ("tty_linux", Errno::EPERM),
        ("tty_control", Errno::EPERM),
        ("file_capabilities", Errno::EPERM),
        ("execute_scratch", Errno::EACCES),
        ("set_user_id_file", Errno::EACCES),
    ] {
        let report = attacks::run(&mut slot, name, "").unwrap();
        let denial = AttackOutcome::Refused(errno as i32).to_string();
        assert_eq!(report.detail, denial, "{report:?}");

        // The tests also run in our container, whose own filter refuses `setxattr`.
        if name == "file_capabilities" {
            continue;
        }
        let unconfined = Command::new(setup::testbed())
            .args(["attack", name])
            .arg(directory.path())
            .output()
            .unwrap();
        let line = String::from_utf8_lossy(&unconfined.stdout);
        assert!(line.starts_with("allowed"), "{name}: {unconfined:?}");
    }
}

/// A container or a missing privilege can also refuse these calls, but only the filter kills.
#[test]
fn the_filter_kills_a_job_that_makes_privileged_calls() {
    let mut slot = setup::slot();
    for name in ["pidfd_open_getfd", "mount_new", "setns", "swapon"] {
        for profile in setup::profiles() {
            let report = setup::attack(&mut slot, profile, name);
            assert_eq!(report.outcome, "seccomp_violation", "{report:?}");
        }
    }
}

/// Goal: one successful attack is enough to refuse all jobs. Method: disable seccomp, so that sockets can
/// be created (in an empty network namespace, where they do no harm).
#[test]
#[ignore = "needs user namespaces"]
fn any_allowed_probe_refuses_jobs() {
    let namespaces = true;
    let landlock = true;
    let seccomp = false;
    let config = setup::config().with_layers(Layers::only(namespaces, landlock, seccomp));
    let mut sandbox = Sandbox::probe(config).unwrap();
    let error = sandbox.self_test().unwrap_err();
    assert!(
        matches!(&error, SandboxError::SelfTest(text) if text.contains("open_socket")),
        "{error}"
    );
    assert!(matches!(sandbox.slot(0), Err(SandboxError::Untested)));
    assert!(!sandbox.allows(palisade_sandbox::Profile::Runner));
}

#[test]
fn an_untested_sandbox_gives_no_slot() {
    let sandbox = Sandbox::probe(setup::config()).unwrap();
    assert!(matches!(sandbox.slot(0), Err(SandboxError::Untested)));
}

#[test]
#[ignore = "needs user namespaces"]
fn the_self_test_attempts_every_forbidden_operation() {
    let (_, test) = Sandbox::open(setup::config()).unwrap();
    let attempts = Attack::all().filter(|attack| attack.kind == AttackKind::Operation).count();
    // The self-test repeats three of the attacks in the runner profile.
    assert_eq!(test.attacks.len(), attempts + 3);
    assert!(test.failures().next().is_none());
}

#[test]
fn an_unknown_attack_is_an_error() {
    let result = attacks::run(&mut setup::slot(), "nothing_such", "");
    assert!(matches!(result, Err(attacks::AttackError::Unknown(_))), "{result:?}");
}

#[test]
fn doctor_names_every_layer() {
    let rows = palisade_sandbox::doctor(&setup::config());
    let checks: Vec<_> = rows.iter().map(|row| row.check).collect();
    // The `container` check is reported only inside a container.
    let checks: Vec<_> = checks.into_iter().filter(|check| *check != "container").collect();
    let expected = [
        "kernel",
        "namespaces",
        "Landlock",
        "seccomp",
        "control groups",
        "orphans",
        "tier",
        "self-test",
    ];
    assert_eq!(checks, expected);
    let failed: Vec<_> =
        rows.iter().filter(|row| row.verdict == palisade_sandbox::CheckVerdict::Fail).collect();
    assert!(failed.is_empty(), "{failed:?}");
}
