//! Tests of the scratch directory, the only place where a native job can write files: its limits
//! and its removal.

use palisade_sandbox::{Profile, RunOutcome};

use crate::setup::{self, with_scratch};

#[test]
#[ignore = "needs user namespaces"]
fn files_are_gone_in_the_next_job() {
    let mut slot = setup::slot();
    let report = setup::run(&mut slot, with_scratch(&["write-scratch", "result", "5000"]));
    assert_eq!(report.outcome, RunOutcome::Exited(0), "{report:?}");
    let report = setup::run(&mut slot, with_scratch(&["count-scratch"]));
    assert_eq!(report.outcome, RunOutcome::Exited(0), "{report:?}");
}

#[test]
#[ignore = "needs user namespaces"]
fn writing_to_a_full_scratch_fails_with_enospc() {
    let spec = with_scratch(&["write-scratch", "big", "5000000"]);
    let report = setup::run(&mut setup::slot(), spec);
    assert_eq!(report.outcome, RunOutcome::Exited(libc::ENOSPC));
}

#[test]
#[ignore = "needs user namespaces"]
fn a_file_past_its_limit_has_its_own_outcome() {
    let mut spec = with_scratch(&["write-scratch", "big", "100000"]);
    spec.limits.file_bytes = 65_536;
    let report = setup::run(&mut setup::slot(), spec);
    assert_eq!(report.outcome, RunOutcome::FileSizeLimit, "{report:?}");
}

#[test]
#[ignore = "needs user namespaces"]
fn without_scratch_a_job_cannot_create_files() {
    let report = setup::job(Profile::Native, &["write-scratch", "file", "1"]);
    assert_eq!(report.outcome, RunOutcome::Exited(libc::ENOENT));
}
