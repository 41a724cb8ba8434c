//! Goal: every forbidden operation in `sandbox::attacks` is blocked, and the self-test notices if
//! one is not. Method: run each under both profiles and compare the host's state before and after.

use std::collections::BTreeMap;
use std::fs;

use sandbox::attacks::{self, Attack, AttackKind};
use sandbox::{Layers, Sandbox, SandboxError};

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
        ("/proc/modules", |line| {
            line.starts_with("af_") || line.contains("vsock")
        }),
        ("/proc/sysvipc/shm", |line| first_column(line) == IPC_KEY),
        ("/proc/sysvipc/msg", |line| first_column(line) == IPC_KEY),
        ("/proc/sysvipc/sem", |line| first_column(line) == IPC_KEY),
    ];
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let mut state: BTreeMap<_, _> = whole_files
        .into_iter()
        .map(|path| (path, read(path)))
        .collect();
    for (path, keep) in filtered_files {
        // Compare only the first column, because the others contain usage counts.
        let text = read(path);
        let names: Vec<&str> = text
            .lines()
            .filter(|line| keep(line))
            .map(first_column)
            .collect();
        state.insert(path, names.join("\n"));
    }
    state
}

fn first_column(line: &str) -> &str {
    line.split_whitespace().next().unwrap_or_default()
}

#[test]
fn host_unchanged_after_attack_suite() {
    let mut slot = setup::slot();
    let before = host_state();
    for attack in Attack::all().filter(|attack| attack.kind == AttackKind::Operation) {
        let native = attacks::run(&mut slot, attack.name, "").unwrap();
        assert!(native.blocked, "{native:?}");
        let runner = attacks::run_as_runner(&mut slot, attack.name, "").unwrap();
        assert!(runner.blocked, "{runner:?}");
    }
    assert_eq!(host_state(), before);
}

/// Goal: one successful attack is enough to refuse all jobs. Method: disable seccomp, so that sockets can
/// be created (in an empty network namespace, where they do no harm).
#[test]
fn any_allowed_probe_refuses_jobs() {
    let (namespaces, landlock, seccomp) = (true, true, false);
    let config = setup::config().with_layers(Layers::only(namespaces, landlock, seccomp));
    let mut sandbox = Sandbox::probe(config).unwrap();
    let error = sandbox.self_test().unwrap_err();
    assert!(
        matches!(&error, SandboxError::SelfTest(text) if text.contains("open_socket")),
        "{error}"
    );
    assert!(matches!(sandbox.slot(0), Err(SandboxError::Untested)));
    assert!(!sandbox.allows(sandbox::Profile::Runner));
}

#[test]
fn an_untested_sandbox_gives_no_slot() {
    let sandbox = Sandbox::probe(setup::config()).unwrap();
    assert!(matches!(sandbox.slot(0), Err(SandboxError::Untested)));
}

#[test]
fn the_self_test_attempts_every_forbidden_operation() {
    let (_, test) = Sandbox::open(setup::config()).unwrap();
    let attempts = Attack::all()
        .filter(|attack| attack.kind == AttackKind::Operation)
        .count();
    // The self-test repeats three of the attacks in the runner profile.
    assert_eq!(test.attacks.len(), attempts + 3);
    assert!(test.failures().next().is_none());
}

#[test]
fn an_unknown_attack_is_an_error() {
    let result = attacks::run(&mut setup::slot(), "nothing_such", "");
    assert!(
        matches!(result, Err(attacks::AttackError::Unknown(_))),
        "{result:?}"
    );
}

#[test]
fn doctor_names_every_layer() {
    let rows = sandbox::doctor(&setup::config());
    let checks: Vec<_> = rows.iter().map(|row| row.check).collect();
    // The `container` check is reported only inside a container.
    let checks: Vec<_> = checks
        .into_iter()
        .filter(|check| *check != "container")
        .collect();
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
    let failed: Vec<_> = rows
        .iter()
        .filter(|row| row.verdict == sandbox::CheckVerdict::Fail)
        .collect();
    assert!(failed.is_empty(), "{failed:?}");
}
