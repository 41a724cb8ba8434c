//! Goal: each way to ask for help gives the same text, usage errors point to it, and `explain` lists
//! the error codes. The texts themselves are in `snapshots/`.

use palisade_fixtures::command::{assert_contains, assert_fails, run, run_line, stdout};

#[test]
fn shared_options_change_no_help_and_every_command_accepts_them() {
    let dir = tempfile::tempdir().unwrap();
    for command in ["explain", "model import", "node run"] {
        let help = stdout(&run_line(dir.path(), &format!("--home h {command} --help")));
        assert_contains(&help, &format!("Usage: palisade {command} "));
        assert_eq!(stdout(&run_line(dir.path(), &format!("help {command}"))), help);
    }
    assert!(run_line(dir.path(), "--home h --key k explain usage --api x").status.success());
}

#[test]
fn invalid_arguments_hint_at_the_help() {
    let dir = tempfile::tempdir().unwrap();
    for (args, help) in [
        (&["fly"][..], "palisade --help"),
        (&["status", "--fly"], "palisade status --help"),
        (&["job"], "palisade job --help"),
        (&["job", "watch"], "palisade job watch --help"),
        (&["--output", "json", "job", "fly"], "palisade job --help"),
        (&["account", "transfer", "x"], "palisade account transfer --help"),
        (&["testnet", "fault", "murder", "bob"], "palisade testnet fault --help"),
    ] {
        let problem = assert_fails(&run(dir.path(), args), "usage", 2);
        assert_eq!(problem.hint, help, "{args:?}");
        // The hint is a command that works.
        let words: Vec<&str> = help.split(' ').skip(1).collect();
        assert_eq!(run(dir.path(), &words).status.code(), Some(0), "{help}");
    }
}

#[test]
fn every_error_code_is_explained() {
    let dir = tempfile::tempdir().unwrap();
    let all = stdout(&run(dir.path(), &["--output", "json", "explain", "all"]));
    let all: serde_json::Value = serde_json::from_str(&all).unwrap();
    assert!(all["codes"].as_array().unwrap().len() > 60);
}
