//! Fuzzes the verifier of proofs: it must not panic, its memory must be proportional to the file, and
//! a proof that it reads must be written and read again unchanged.
//!
//! A changed part fails its hash, and is then never decoded. But a sender chooses model and request of
//! its job, so each file is also tried with hashes that match its parts.
#![no_main]

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use palisade_onnx_fixtures::allocation::{CountingAllocator, measured};
use palisade_proof::{Expected, JobProofs, Proof, verify};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::job::JobSecret;
use palisade_protocol::job_files::{
    RequestLimits, RequestRecord, encode_input, encode_output, root_of_output,
};
use palisade_protocol::manifest::{InputManifest, ModelSummary};
use palisade_protocol::statement::Statement;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn check(file: &[u8]) {
    let (proof, peak) = measured(|| {
        let proof = Proof::parse(file).ok()?;
        verify(&proof, &[proof.checkpoint().into()], &Expected::default(), |_, _| None);
        Some(proof)
    });
    // The constant covers the marked pieces of a report, whose number is limited.
    assert!(peak <= 100 * file.len() + (16 << 20), "{peak} bytes for a file of {}", file.len());
    for proof in proof.into_iter().flat_map(|proof| {
        let erased = proof.clone().without_request().without_response();
        [erased, proof.clone().without_request(), proof.clone().without_response(), proof]
    }) {
        assert_eq!(Proof::parse(&proof.to_bytes()), Ok(proof));
    }
}

fn with_matching_hashes(file: &[u8]) -> Option<Vec<u8>> {
    let members: BTreeMap<String, String> = serde_json::from_slice(file).ok()?;
    let part = |name: &str| BASE64_STANDARD.decode(members.get(name)?).ok();
    let mut statement: Statement = decode_canonical(&part("statement")?).ok()?;
    let model: ModelSummary = decode_canonical(&part("model")?).ok()?;
    let half = |name: &str| {
        let data = part(&format!("{name}_data")).unwrap_or_default();
        Some([members.get(name)?.as_bytes(), &data].concat())
    };
    let secret = JobSecret([0; 32]);
    let request = half("request")?;
    let response = half("response")?;
    let request =
        RequestRecord { limits: RequestLimits::share_of(statement.limits, 1), bytes: &request };
    let input = encode_input(&secret, &[request]).ok()?;
    let output = encode_output(&[request.respond(&secret, &statement.job, 0, &response)]).ok()?;
    statement.input_root = InputManifest::of(&input).root();
    statement.model_root = model.reference().model_root();
    statement.run.as_mut()?.result_root = root_of_output(&output).ok()?;
    let job = Proof::new(statement, decode_canonical(&part("path")?).ok()?).ok()?;
    let proofs = JobProofs::new(job.with_model(model).ok()?, &output).ok()?;
    Some(proofs.with_requests(&input).ok()?.proof(0)?.to_bytes())
}

libfuzzer_sys::fuzz_target!(|file: &[u8]| {
    check(file);
    if let Some(file) = with_matching_hashes(file) {
        check(&file);
    }
});
