//! Goal: the build for operators (`--no-default-features`) contains no byzantine profiles, the
//! modes in which a test validator misbehaves on purpose, and `--version` shows whether a build has
//! them. Method: `.ci/run` runs these tests with and without the feature `byzantine`. They search
//! the binary for names that only the profiles contain.

use std::fs::File;
use std::io::Read as _;

use serde_json::Value;

use crate::{assert_fails, run, stdout};

const HAS_BYZANTINE_FEATURE: bool = cfg!(feature = "byzantine");
const PROFILE_NAMES: [&str; 3] = ["forged-evidence", "withhold-reveal", "wrong-juror"];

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
    let dir = tempfile::tempdir().unwrap();
    let output = run(dir.path(), &["--version", "--output", "json"]);
    let document: Value = serde_json::from_str(&stdout(&output)).unwrap();
    let features = document["features"].as_array().unwrap();
    assert_eq!(features.iter().any(|name| name == "byzantine"), HAS_BYZANTINE_FEATURE);
}

#[test]
fn operator_build_rejects_byzantine_commands() {
    if HAS_BYZANTINE_FEATURE {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let byzantine_command = ["testnet", "byzantine", "mallory", "no-show"];
    for args in [&["demo"], byzantine_command.as_slice()] {
        assert_fails(&run(dir.path(), args), "testnet.left_out", 2);
    }
}
