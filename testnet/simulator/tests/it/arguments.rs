//! Tests of the simulator's command line: invalid arguments, exit codes and the JSON report.

use std::process::{Command, Output, Stdio};

use serde_json::Value;

fn simulator(args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulator"));
    command.args(args).output().unwrap()
}

#[test]
fn invalid_arguments_are_explained() {
    let cases: [(&[&str], &str); 18] = [
        (&[], "--seed"),
        (&["--seeds", "5..5"], "holds no seed"),
        (&["--seeds", "9..3"], "holds no seed"),
        (&["--seeds", "0-9"], "A..B"),
        (&["--seeds", "0..x"], "`x`"),
        (&["--seeds", "0..18446744073709551616"], "too large"),
        (&["--seed", "18446744073709551615"], "is not in"),
        (&["--seed", "18446744073709551616"], "too large"),
        (&["--seed", "1", "--seeds", "0..2"], "cannot be used"),
        (&["--seed", "1", "--n", "0"], "1..=256"),
        (&["--seed", "1", "--n", "257"], "1..=256"),
        (&["--seed", "1", "--heights", "0"], "is not in"),
        (&["--seed", "1", "--threads", "0"], "is not in"),
        (&["--seed", "1", "--profile", "byzantyne"], "'byzantine'"),
        (&["--seed", "1", "--layer", "3"], "possible values"),
        (&["--seed", "1", "--profile", "collusion", "--n", "7"], "needs --n 4"),
        (&["--economics", "--part", "nothing"], "possible values"),
        (&["--economics", "--jobs", "0"], "is not in"),
    ];
    for (args, expected) in cases {
        let output = simulator(args);
        let text = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{args:?}: {text}");
        assert!(text.contains(expected), "{args:?}: {text}");
        assert!(output.stdout.is_empty(), "{args:?}");
    }
}

#[test]
fn the_report_does_not_depend_on_threads() {
    let document = |threads: &str| -> Value {
        let args = ["--seeds", "3..6", "--threads", threads, "--output", "json"];
        let output = simulator(&args);
        let text = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(0), "{text}");
        let first = text.lines().next().unwrap_or_default();
        assert!(first.starts_with("seeds 3..6, 4 validators"), "{text}");
        serde_json::from_slice(&output.stdout).unwrap()
    };
    let one = document("1");
    let three = document("3");
    assert_eq!(one["schema"], "palisade.sim/1");
    assert_eq!((&one["ok"], &one["complete"]), (&true.into(), &true.into()));
    assert_eq!(one["scenarios"], 6, "both layers of each seed: {one}");
    for layer in ["1", "2"] {
        assert_eq!(one["layers"][layer]["scenarios"], 3, "{one}");
        assert_eq!(one["layers"][layer]["without_verdict"], 0, "{one}");
    }
    assert_eq!(one["failures"], Value::Array(Vec::new()));
    for field in ["digest", "events", "messages", "heights", "tally"] {
        assert_eq!(one[field], three[field], "{field}");
    }
}

#[test]
fn an_interrupted_run_reports_what_was_done() {
    use std::io::{BufRead as _, BufReader};

    let mut child = Command::new(env!("CARGO_BIN_EXE_simulator"))
        .args(["--seeds", "0..1000000000000"])
        .args(["--layer", "1", "--output", "json"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stderr_lines = BufReader::new(child.stderr.take().unwrap()).lines();
    // The second line reports progress, so seeds are running by then.
    let first = [stderr_lines.next().unwrap().unwrap(), stderr_lines.next().unwrap().unwrap()];
    assert!(first[1].contains(" of 1000000000000 seeds"), "{first:?}");
    let pid = nix::unistd::Pid::from_raw(child.id().try_into().unwrap());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGINT).unwrap();
    let output = child.wait_with_output().unwrap();
    // 130 is the conventional exit code after SIGINT.
    assert_eq!(output.status.code(), Some(130));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["complete"], false);
    assert_eq!(report["ok"], false);
    assert!(report["seeds_done"].as_u64().unwrap() > 0, "{report}");
}
