//! Check 3 of `palisade demo`: the proof of check 2 verifies, and a copy with another decision does not.
//!
//! Both files are verified as their recipient would: offline, with only a checkpoint from another node than the
//! one that gave the proof. The model is listed, so the recipient need not know its root.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::Height;
use serde::{Deserialize, Serialize};

use super::demo_net::DemoNet;
use super::paid::PROOF_FILE;
use super::{CheckResult, VALIDATORS, holds};

/// The decision as the file has it: the response is JSON inside a JSON string.
const TRUE_DECISION: &str = r#"\"band\":\"declined\""#;
const FORGED_DECISION: &str = r#"\"band\":\"approved\""#;

#[derive(Serialize)]
struct ProofFacts {
    checkpoint: String,
    genuine: VerifyReport,
    forged: VerifyReport,
}

/// The parts of the report of `palisade verify` that the check needs.
#[derive(Deserialize, Serialize)]
struct VerifyReport {
    verdict: String,
    headline: String,
    /// The members below are absent from the report of a proof that is not proven.
    #[serde(default)]
    conclusive: bool,
    #[serde(default)]
    provenance: Vec<String>,
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let file = demo.net.dir.file(PROOF_FILE);
    let checkpoint = checkpoint_of_other_node(demo, &file)?.to_string();
    let verify = |file: &Path| -> Result<VerifyReport> {
        demo.client.json(&["verify", &file.display().to_string(), "--checkpoint", &checkpoint])
    };
    let genuine = verify(&file)?;
    ensure!(genuine.verdict == "proven" && genuine.conclusive, genuine.headline);

    let forgery = demo.net.dir.file("proof-forged.json");
    let text = std::fs::read_to_string(&file)?;
    ensure!(text.contains(TRUE_DECISION), "the model has not declined the application");
    std::fs::write(&forgery, text.replace(TRUE_DECISION, FORGED_DECISION))?;
    let forged = verify(&forgery)?;
    ensure!(forged.verdict == "false", "the forgery is not false: {}", forged.headline);

    let detail = "its proof verifies offline; changed to \"approved\", it fails".to_owned();
    holds(detail, ProofFacts { checkpoint, genuine, forged })
}

fn checkpoint_of_other_node(demo: &DemoNet, proof: &Path) -> Result<Checkpoint> {
    // This chain has no predecessor, so the header after block N has the checkpoint of size N.
    let next = Height(palisade_sdk::read_proof(proof)?.checkpoint().size).next();
    let source = demo.api_of(VALIDATORS[1])?;
    demo.wait("the checkpoint", Duration::from_secs(10), || Some(source.block(next).ok()?.history))
}
