//! Standard streams have limits, and a job that does not read or write them causes no deadlock.

use palisade_sandbox::{OutputStream, Profile, RunOutcome};

use crate::setup;

#[test]
fn stdin_reaches_stdout_whole() {
    for profile in setup::profiles() {
        let mut spec = setup::spec(profile, &["echo"]);
        spec.stdin = (0..900_000u32).map(|n| n.to_le_bytes()[0]).collect();
        let expected = spec.stdin.clone();
        let report = setup::run(&mut setup::slot(), spec);
        assert_eq!(report.outcome, RunOutcome::Exited(0), "{profile:?}");
        assert!(report.stdout == expected, "{} bytes came back", report.stdout.len());
        assert_eq!(report.usage.stdin_bytes, 900_000);
        assert_eq!(report.usage.output_bytes, 900_000);
    }
}

#[test]
fn unread_stdin_causes_no_deadlock() {
    for args in [["exit", "0"].as_slice(), &["read-one-byte"]] {
        let mut spec = setup::spec(Profile::Runner, args);
        spec.stdin = vec![1; 8 << 20];
        let started = palisade_clock::now();
        let report = setup::run(&mut setup::slot(), spec);
        assert_eq!(report.outcome, RunOutcome::Exited(0), "{args:?}");
        assert!(started.elapsed() < setup::TIMEOUT);
        assert!(report.usage.stdin_bytes < 8 << 20);
    }
}

#[test]
fn each_output_has_its_own_limit() {
    // `say` writes its first argument to stdout and its second to stderr.
    let mut spec = setup::spec(Profile::Runner, &["say", "12345678", "abc"]);
    spec.limits.stdout_bytes = 8;
    spec.limits.stderr_bytes = 3;
    let report = setup::run(&mut setup::slot(), spec);
    assert_eq!(report.outcome, RunOutcome::Exited(0));
    assert_eq!((report.stdout, report.stderr), (b"12345678".to_vec(), b"abc".to_vec()));

    let mut spec = setup::spec(Profile::Runner, &["say", "12345678", "abcd"]);
    spec.limits.stderr_bytes = 3;
    let report = setup::run(&mut setup::slot(), spec);
    assert_eq!(report.outcome, RunOutcome::OutputLimit { stream: OutputStream::Stderr });
    assert_eq!(report.stderr, b"abc");
}
