//! Goal: runs leak no resources. Method: count descriptors, children, mounts and control groups before and
//! after many runs.
//!
//! A separate process does this, because other tests in this process have launchers and descriptors too.

use std::process::Command;

use crate::setup;

/// Runs the test binary's command `churn`, which starts the given numbers of sequential and
/// concurrent jobs and checks for leaks. Returns its output.
fn churn(sequential: &str, concurrent: &str) -> String {
    let work = tempfile::tempdir().unwrap();
    let output = Command::new(setup::testbed())
        .args(["churn", work.path().to_str().unwrap(), sequential, concurrent])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text} {}", String::from_utf8_lossy(&output.stderr));
    text
}

#[test]
fn two_hundred_sequential_starts_leave_nothing() {
    let text = churn("200", "0");
    assert!(text.contains("200 ran, nothing left"), "{text}");
}

#[test]
fn two_hundred_concurrent_starts_leave_nothing() {
    let _guard = setup::many_processes();
    let text = churn("0", "200");
    assert!(text.contains("200 ran, nothing left"), "{text}");
}

#[test]
#[ignore = "long: 10,000 jobs, to find rare leaks"]
fn long_ten_thousand_sequential_starts_leave_nothing() {
    let text = churn("10000", "0");
    assert!(text.contains("10000 ran, nothing left"), "{text}");
}
