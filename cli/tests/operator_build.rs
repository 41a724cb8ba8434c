//! Goal: the build for operators (`--no-default-features`) contains no byzantine profiles, the
//! modes in which a test validator misbehaves on purpose, and `--version` shows whether a build has
//! them. Method: `.ci/run` runs these tests with and without the feature `byzantine`. They search
//! the binary for names that only the profiles contain. They are a program of their own, so that
//! the second run compiles no other tests.

use std::fs::File;
use std::io::Read as _;
use std::process::{Command, Output};

use serde_json::Value;

const HAS_BYZANTINE_FEATURE: bool = cfg!(feature = "byzantine");
const PROFILE_NAMES: [&str; 3] = ["forged-evidence", "copy-attestation", "other-engine-unchecked"];

fn run(args: &[&str]) -> Output {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
    command.current_dir(dir.path()).env_remove("PALISADE_HOME").args(args).output().unwrap()
}

#[test]
fn only_the_byzantine_feature_includes_profiles() {
    let mut binary = File::open(env!("CARGO_BIN_EXE_palisade")).unwrap();
    let mut found = [false; PROFILE_NAMES.len()];
    // Read the binary in chunks that overlap by 64 bytes, so that no name is missed at a boundary.
    let (mut buffer, mut overlap) = (vec![0; 4 << 20], 0);
    loop {
        let read = binary.read(&mut buffer[overlap..]).unwrap();
        if read == 0 {
            break;
        }
        let text = String::from_utf8_lossy(&buffer[..overlap + read]);
        for (name, found) in PROFILE_NAMES.iter().zip(&mut found) {
            *found |= text.contains(name);
        }
        let end = overlap + read;
        overlap = end.min(64);
        buffer.copy_within(end - overlap..end, 0);
    }
    assert_eq!(found, [HAS_BYZANTINE_FEATURE; PROFILE_NAMES.len()], "{PROFILE_NAMES:?}");
}

#[test]
fn version_lists_the_byzantine_feature() {
    let output = run(&["--version", "--output", "json"]);
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    let features = document["features"].as_array().unwrap();
    assert_eq!(features.iter().any(|name| name == "byzantine"), HAS_BYZANTINE_FEATURE);
}

#[test]
#[cfg(not(feature = "byzantine"))]
fn operator_build_rejects_byzantine_commands() {
    let byzantine_command = ["testnet", "byzantine", "mallory", "silent-seat"];
    for args in [&["demo"], byzantine_command.as_slice()] {
        let output = run(args);
        let stderr = String::from_utf8_lossy(&output.stderr);
        let problem: Value = serde_json::from_str(stderr.lines().last().unwrap()).unwrap();
        assert_eq!(problem["code"], "testnet.left_out", "{problem}");
        assert_eq!(problem["exit_code"], 2, "{problem}");
        assert_eq!(output.status.code(), Some(2));
        assert!(output.stdout.is_empty());
    }
}
