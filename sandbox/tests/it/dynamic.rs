//! Goal: a dynamically linked build runs jobs behind the same walls as a static one. Method: use a
//! dynamically linked copy of the test binary as launcher and program.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use palisade_sandbox::attacks::Attack;
use palisade_sandbox::{Program, RunOutcome, RunSpec, Sandbox, Slot};

use crate::killed::spawn_node;
use crate::setup;

fn dynamic_testbed() -> PathBuf {
    setup::testbed().with_file_name("sandbox-testbed-dynamic")
}

fn maps_of(pid: u32) -> String {
    fs::read_to_string(format!("/proc/{pid}/maps")).unwrap()
}

/// A slot of a sandbox whose self-test has passed with the dynamically linked launcher.
fn dynamic_slot(index: u32) -> Slot {
    let mut config = setup::config();
    config.launcher = dynamic_testbed();
    let (sandbox, _) = Sandbox::open(config).unwrap();
    assert_eq!(sandbox.tier(), setup::sandbox().tier());
    let slot = Slot::spawn(sandbox.slot(index).unwrap()).unwrap();
    let maps = maps_of(slot.launcher_pid().unwrap());
    assert!(maps.contains("/libgcc_s"), "the launcher is linked statically: {maps}");
    slot
}

#[test]
fn a_dynamically_linked_binary_runs_jobs() {
    let _guard = setup::few_processes();
    let mut slot = dynamic_slot(600);
    for profile in setup::profiles() {
        let program = Program::open(&dynamic_testbed()).unwrap();
        let report =
            setup::run(&mut slot, RunSpec::new(program, profile, &["job", "say", "a", "b"]));
        assert_eq!(report.outcome, RunOutcome::Exited(0), "{profile:?}");
        assert_eq!(report.stderr, b"b");
    }
}

#[test]
fn a_dynamically_linked_binary_blocks_the_attacks() {
    let _guard = setup::few_processes();
    let mut slot = dynamic_slot(601);
    for profile in setup::profiles() {
        // Which time limit ends a job first depends on the host's load, and not on how the job is linked.
        let waits = |attack: &Attack| attack.expected(profile)[0].ends_with("_timeout");
        for attack in Attack::all().filter(|attack| !waits(attack)) {
            let report = setup::attack(&mut slot, profile, attack.name);
            assert!(report.blocked, "{report:?}");
        }
    }
}

/// Some hosts have their libraries only in such a folder.
#[test]
fn the_launcher_finds_libraries_in_the_folders_that_the_environment_names() {
    let _guard = setup::few_processes();
    let folder = tempfile::tempdir().unwrap();
    let slot = dynamic_slot(602);
    let usual = maps_of(slot.launcher_pid().unwrap());
    let library = usual.split_whitespace().find(|word| word.contains("/libgcc_s")).unwrap();
    let copy = folder.path().join("libgcc_s.so.1");
    fs::copy(library, &copy).unwrap();

    // Its self-test fails if a job sees the variable.
    let mut command = Command::new(dynamic_testbed());
    command.arg("run-forever").arg(folder.path()).env("LD_LIBRARY_PATH", folder.path());
    let (mut node, launcher) = spawn_node(&mut command);
    let maps = maps_of(launcher);
    node.kill().unwrap();
    node.wait().unwrap();
    assert!(maps.contains(copy.to_str().unwrap()), "{maps}");
}
