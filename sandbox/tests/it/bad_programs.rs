//! Goal: a job whose program cannot be started ends as `SetupFailed`, with the setup stage and the
//! errno. Method: run files that are not static executables, and break other parts of the setup.

use std::os::unix::fs::PermissionsExt;

use palisade_sandbox::{Profile, Program, RunOutcome, RunReport, RunSpec, SetupStage};

use crate::setup;

fn run_bytes(bytes: &[u8], profile: Profile) -> RunReport {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("program");
    std::fs::write(&path, bytes).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
    let spec = RunSpec::new(Program::open(&path).unwrap(), profile, &["program"]);
    setup::run(&mut setup::slot(), spec)
}

fn assert_exec_failed(report: &RunReport, errnos: &[i32]) {
    match report.outcome {
        RunOutcome::SetupFailed { stage: SetupStage::Exec, errno } if errnos.contains(&errno) => {}
        ref other => panic!("{other:?}"),
    }
}

#[test]
fn empty_text_and_malformed_files_fail_at_exec() {
    for profile in setup::profiles() {
        assert_exec_failed(&run_bytes(b"", profile), &[libc::ENOEXEC]);
        assert_exec_failed(&run_bytes(b"just text", profile), &[libc::ENOEXEC]);
        let mut elf = b"\x7fELF\x02\x01\x01".to_vec();
        elf.resize(4096, 0);
        assert_exec_failed(&run_bytes(&elf, profile), &[libc::ENOEXEC]);
        // The interpreter of the script is outside the root, and Landlock forbids it.
        let script = run_bytes(b"#!/bin/sh\nexit 0\n", profile);
        assert_exec_failed(&script, &[libc::ENOENT, libc::EACCES]);
    }
}

#[test]
fn another_dynamically_linked_program_fails_at_exec() {
    let dynamic = std::fs::read("/bin/true").unwrap();
    let report = run_bytes(&dynamic, setup::widest_profile());
    assert_exec_failed(&report, &[libc::ENOENT, libc::EACCES]);
}

#[test]
#[ignore = "needs user namespaces"]
fn one_huge_argument_fails_at_exec() {
    let mut spec = setup::spec(Profile::Native, &["exit", "0"]);
    spec.args.push(vec![b'a'; 140 * 1024]);
    let report = setup::run(&mut setup::slot(), spec);
    assert_exec_failed(&report, &[libc::E2BIG]);
}

#[test]
#[ignore = "needs user namespaces"]
fn a_deleted_root_directory_fails_at_stage_root() {
    let work = tempfile::tempdir().unwrap();
    let mut config = setup::config();
    config.work_dir = work.path().to_owned();
    let (sandbox, _) = palisade_sandbox::Sandbox::open(config).unwrap();
    let mut slot = palisade_sandbox::Slot::spawn(sandbox.slot(900).unwrap()).unwrap();
    std::fs::remove_dir(work.path().join("empty")).unwrap();
    // Use `Native`: the process that the slot created in advance is for `Runner`, and may have
    // mounted the root directory before it was deleted.
    let report = setup::run(&mut slot, setup::spec(Profile::Native, &["exit", "0"]));
    let failed = matches!(report.outcome, RunOutcome::SetupFailed { stage: SetupStage::Root, .. });
    assert!(failed, "{:?}", report.outcome);
}
