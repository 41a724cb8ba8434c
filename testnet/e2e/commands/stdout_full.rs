//! Goal: a command fails if stdout cannot be written, but not if the reader has closed the pipe.

use std::fs::OpenOptions;
use std::process::{Command, Stdio};

use palisade_fixtures::command::{assert_contains, assert_fails, palisade, problem, run};

/// `/dev/full`, on which every write fails with "No space left on device".
fn full_device() -> Stdio {
    OpenOptions::new().write(true).open("/dev/full").unwrap().into()
}

/// A pipe whose reader is gone.
fn closed_pipe() -> Stdio {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    writer.into()
}

#[test]
fn full_stdout_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let run = |args: &str, stdout: Stdio| {
        let mut command: Command = palisade(dir.path());
        command.args(args.split(' ')).stdout(stdout);
        command.stderr(Stdio::piped()).output().unwrap()
    };
    for args in [
        "explain all",
        "explain all --output json",
        "--version",
        "run --help",
        "testnet up --files-only net --nodes 1",
    ] {
        let output = run(args, full_device());
        let problem = problem(&output);
        assert_eq!(problem.code.as_str(), "storage.failed", "{args}: {problem}");
        assert_eq!(output.status.code(), Some(76), "{args}: {problem}");
        let detail = &problem.detail;
        assert!(detail.contains("stdout: No space left on device"), "{args}: {problem}");
        drop(std::fs::remove_dir_all(dir.path().join("net")));
        let output = run(args, closed_pipe());
        assert_eq!(output.status.code(), Some(0), "{args}: {output:?}");
    }
}

#[test]
fn full_stdout_and_stderr_do_not_panic() {
    let dir = tempfile::tempdir().unwrap();
    for args in ["explain all", "testnet up --files-only net --nodes 1"] {
        let status = palisade(dir.path())
            .args(args.split(' '))
            .stdout(full_device())
            .stderr(full_device())
            .status()
            .unwrap();
        assert_eq!(status.code(), Some(76), "{args}");
    }
}

#[test]
fn unwritable_directory_is_named() {
    let dir = tempfile::tempdir().unwrap();
    // A plain file as parent makes the directory unusable, even for root.
    std::fs::write(dir.path().join("file"), "").unwrap();
    let output = run(dir.path(), &["man", "file/pages"]);
    let problem = assert_fails(&output, "storage.failed", 76);
    assert_contains(&problem.detail, "file/pages: Not a directory");
}
