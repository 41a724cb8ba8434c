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

/// Finds rare leaks. It starts 600 jobs by default. With all 10,000 it takes a minute:
/// `SANDBOX_LONG=1 cargo test -p palisade-sandbox --test it ten_thousand`.
#[test]
fn ten_thousand_sequential_starts_leave_nothing() {
    let count = match std::env::var_os("SANDBOX_LONG") {
        Some(_) => "10000",
        None => "600",
    };
    let text = churn(count, "0");
    assert!(text.contains(&format!("{count} ran, nothing left")), "{text}");
}
