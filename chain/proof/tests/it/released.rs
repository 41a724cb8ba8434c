//! Proofs that releases have written, in `tests/released`. Nothing writes those files again.

use std::fs;
use std::path::Path;

use palisade_proof::{Expected, Proof, verify};
use serde_json::Value;

/// A later verifier may report more, but nothing different.
fn includes(found: &Value, kept: &Value) -> bool {
    match (found, kept) {
        (_, Value::Object(kept)) => kept.iter().all(|(name, kept)| includes(&found[name], kept)),
        (Value::Array(found), Value::Array(kept)) => {
            found.len() == kept.len() && found.iter().zip(kept).all(|(a, b)| includes(a, b))
        }
        _ => found == kept,
    }
}

#[test]
fn proofs_of_all_releases_show_what_they_showed() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    for line in include_str!("../released/reports.jsonl").lines() {
        let case: Value = serde_json::from_str(line).unwrap();
        let (name, kept) = (case["proof"].as_str().unwrap(), &case["report"]);
        let proof = Proof::parse(&fs::read(folder.join(name)).unwrap()).unwrap();
        let checkpoint = kept["checkpoint"].as_str().unwrap().parse().unwrap();
        let expected = Expected { job: None, model: None, inputs: Vec::new() };
        let report = verify(&proof, &[checkpoint], &expected, |_, _| None);
        let found: Value = serde_json::from_str(&serde_json::to_string(&report).unwrap()).unwrap();
        assert_eq!(found["verdict"], "proven", "{name}");
        assert!(includes(&found, kept), "{name}: {found}");
    }
}
