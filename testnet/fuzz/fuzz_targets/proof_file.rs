//! Fuzzes the verifier of proofs: it must not panic, its memory must be proportional to the file, and
//! a proof that it reads must be written and read again unchanged.
//!
//! A changed part fails its hash, and is then never decoded. But a sender chooses model and input of
//! its job, so each file is also tried with hashes that match its parts.
#![no_main]

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use palisade_onnx_fixtures::allocation::{CountingAllocator, measured};
use palisade_proof::{Expected, Proof, verify};
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::{Tag, tagged_hash};
use palisade_protocol::manifest::{FileDigest, InputManifest, ModelSummary};
use palisade_protocol::statement::Statement;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn check(file: &[u8]) {
    let (proof, peak) = measured(|| {
        let proof = Proof::parse(file).ok()?;
        verify(&proof, &[proof.checkpoint()], &Expected::default(), |_, _| None);
        Some(proof)
    });
    assert!(peak <= 40 * file.len() + (2 << 20), "{peak} bytes for a file of {}", file.len());
    for proof in proof.into_iter().flat_map(|proof| [proof.clone().without_input(), proof]) {
        assert_eq!(Proof::parse(&proof.to_bytes()), Ok(proof));
    }
}

fn with_matching_hashes(file: &[u8]) -> Option<Vec<u8>> {
    let mut members: BTreeMap<String, String> = serde_json::from_slice(file).ok()?;
    let part = |name: &str| BASE64_STANDARD.decode(members.get(name)?).ok();
    let mut statement: Statement = decode_canonical(&part("statement")?).ok()?;
    let mut manifest: InputManifest = decode_canonical(&part("input_manifest")?).ok()?;
    let model: ModelSummary = decode_canonical(&part("model")?).ok()?;
    manifest.bundle = FileDigest::of(&part("input")?);
    statement.input_root = manifest.root();
    statement.model_root = model.reference().model_root();
    statement.run.as_mut()?.result_root = tagged_hash(Tag::Result, &[&part("output")?]);
    let proof = Proof::new(statement, decode_canonical(&part("path")?).ok()?).ok()?;
    members.insert("checkpoint".into(), proof.checkpoint().to_string());
    members.insert("statement".into(), BASE64_STANDARD.encode(encode(proof.statement())));
    members.insert("input_manifest".into(), BASE64_STANDARD.encode(encode(&manifest)));
    serde_json::to_vec(&members).ok()
}

libfuzzer_sys::fuzz_target!(|file: &[u8]| {
    check(file);
    if let Some(file) = with_matching_hashes(file) {
        check(&file);
    }
});
