//! Goal: a command's help lists the options that it uses, usage errors point to it, and `explain`
//! describes error codes.

use palisade_fixtures::command::{assert_fails, run, run_line, stdout};

#[test]
fn a_command_lists_only_its_options_and_accepts_all_shared_ones() {
    let dir = tempfile::tempdir().unwrap();
    for (command, expected) in [
        ("explain", "--output"),
        ("model import", "--output"),
        ("chain show", "--home --api --output"),
        ("account transfer", "--home --api --key --checkpoint --output"),
        ("node run", "--home --log-format --output"),
    ] {
        let help = stdout(&run_line(dir.path(), &format!("--home h {command} --help")));
        let mut listed =
            vec!["--home", "--api", "--key", "--checkpoint", "--log-format", "--output"];
        listed.retain(|option| help.contains(&format!("{option} <")));
        assert_eq!(listed.join(" "), expected, "{help}");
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
        (&["job", "submit"], "palisade job submit --help"),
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
    let explanation = stdout(&run(dir.path(), &["explain", "tx.stale_nonce"]));
    assert!(explanation.contains("nonce"), "{explanation}");
    let unknown = run(dir.path(), &["explain", "no.such_code"]);
    assert_fails(&unknown, "code.unknown", 3);
}
