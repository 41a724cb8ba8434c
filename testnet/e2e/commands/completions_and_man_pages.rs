//! Goal: `palisade completions` generates a script for every supported shell, and `palisade man`
//! writes a manual page for every visible command. Method: check samples of the output, and let
//! bash parse its script.

use std::io::Write as _;
use std::process::{Command, Stdio};

use palisade_fixtures::command::{run, stdout};

#[test]
fn every_shell_has_completions() {
    let dir = tempfile::tempdir().unwrap();
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let output = run(dir.path(), &["completions", shell]);
        assert_eq!(output.status.code(), Some(0), "{shell}");
        let script = stdout(&output);
        for word in ["testnet", "password-file", "byzantine", "drain"] {
            assert!(script.contains(word), "{shell} does not complete {word}");
        }
    }
    let unknown = run(dir.path(), &["completions", "abacus"]);
    assert_eq!(unknown.status.code(), Some(2));
    let document = stdout(&run(dir.path(), &["--output", "json", "completions", "bash"]));
    let document: serde_json::Value = serde_json::from_str(&document).unwrap();
    let mut bash = Command::new("bash").arg("-n").stdin(Stdio::piped()).spawn().unwrap();
    let script = document["script"].as_str().unwrap();
    let mut stdin = bash.stdin.take().unwrap();
    stdin.write_all(script.as_bytes()).unwrap();
    drop(stdin);
    assert!(bash.wait().unwrap().success(), "bash refuses the script");
}

#[test]
fn every_command_has_a_manual_page() {
    let dir = tempfile::tempdir().unwrap();
    let output = run(dir.path(), &["--output", "json", "man", "pages/man1"]);
    assert_eq!(output.status.code(), Some(0));
    let pages: serde_json::Value = serde_json::from_str(&stdout(&output)).unwrap();
    let pages = pages["pages"].as_array().unwrap();
    assert!(pages.len() > 60, "{} pages", pages.len());
    for name in ["palisade.1", "palisade-job-watch.1", "palisade-testnet-up.1"] {
        let path = dir.path().join("pages/man1").join(name);
        let page = std::fs::read_to_string(&path).unwrap();
        assert!(page.starts_with(".ie") || page.contains(".TH "), "{name}: {page}");
    }
    let page = std::fs::read_to_string(dir.path().join("pages/man1/palisade-job-watch.1")).unwrap();
    assert!(page.contains("password") && !page.contains("verbose"), "{page}");
    let hidden = dir.path().join("pages/man1/palisade-__runner.1");
    assert!(!hidden.exists(), "a hidden mode is documented");
    std::fs::write(dir.path().join("file"), "").unwrap();
    let unwritable = run(dir.path(), &["man", "file/below"]);
    assert_ne!(unwritable.status.code(), Some(0));
}
