//! Goal: an output directory that cannot be written is reported before any request or payment.
//! Method: without a running node, any request would fail with another error. The directory is
//! below a plain file, then on a full disk.

use std::path::Path;
use std::process::Command;

use palisade_api::Problem;
use palisade_fixtures::command::{problem, run};

/// An API address on which nothing listens.
const UNREACHABLE_API: &str = "http://127.0.0.1:1";

/// Asserts that the problem is a storage error that names this path and cause.
fn assert_storage_error(problem: &Problem, path: &Path, cause: &str) {
    assert_eq!(problem.code.as_str(), "storage.failed", "{problem}");
    let detail = &problem.detail;
    assert!(detail.contains(path.to_str().unwrap()), "{detail}");
    assert!(detail.contains(cause), "{detail}");
}

#[test]
fn unwritable_output_directory_is_reported_first() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    std::fs::write(&file, b"").unwrap();
    let output_dir = file.join("out");
    let out = output_dir.to_str().unwrap();
    let submit = ["run", "m", "--output-dir", out];
    for verb in [&submit[..], &["job", "watch", "ab12", "--output-dir", out]] {
        let output = run(dir.path(), &[&["--api", UNREACHABLE_API], verb].concat());
        assert_eq!(output.status.code(), Some(76));
        assert_storage_error(&problem(&output), &output_dir, "Not a directory");
    }
}

#[test]
#[ignore = "needs root or user namespaces, and unshare"]
fn full_output_disk_is_reported_first() {
    let dir = tempfile::tempdir().unwrap();
    let full = dir.path().join("full");
    std::fs::create_dir(&full).unwrap();
    let script = "mount -t tmpfs -o size=16k full full && echo mounted && exec \"$PALISADE\" --api \
                  \"$NOBODY\" run m --output-dir \"$PWD/full\"";
    let mut command = Command::new("unshare");
    if !nix::unistd::geteuid().is_root() {
        command.args(["--user", "--map-root-user"]);
    }
    let output = command
        .args(["--mount", "--propagation", "private", "sh", "-c", script])
        .current_dir(dir.path())
        .env("PALISADE", env!("CARGO_BIN_EXE_palisade"))
        .env("NOBODY", UNREACHABLE_API)
        .output()
        .unwrap();
    assert!(output.stdout.starts_with(b"mounted"), "{output:?}");
    assert_eq!(output.status.code(), Some(76));
    assert_storage_error(&problem(&output), &full, "No space left on device");
}
