//! Check 2 of `palisade demo`: a job is executed and paid, and its proof verifies against a checkpoint.
//!
//! One member lists the model, and another asks it by that name. So the verdict has names, and its recipient
//! need not know the model's root. Validators with more than a third of the stake must attest the same
//! answer, and the amount locked in escrow must equal the sum of payment, refund and fee.

use std::time::Duration;

use anyhow::{Context, ensure};
use palisade_api::jobs::JobStatus;
use palisade_protocol::digest::JobId;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::Height;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::demo_net::{DemoNet, unexpected_end};
use super::{CheckResult, VALIDATORS, holds};
use crate::models::DIGITS;

const LISTING: &str = "audit.example/digits";

#[derive(Serialize)]
struct PaidJobFacts {
    job: String,
    client: String,
    listing: &'static str,
    attesters: Vec<String>,
    /// The first sentences of `palisade verify`.
    verdict: Vec<String>,
    result_root: String,
    checkpoint: String,
    locked: u64,
    paid: u64,
    refunded: u64,
    fee: u64,
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let id = ask_listed_model(demo)?;
    let job = demo.job_end(&id, Duration::from_secs(30))?;
    ensure!(job.status == JobStatus::Succeeded, unexpected_end(&job));
    let root = job.answer.as_ref().context("the job has no result")?.result_root;
    ensure!(!job.contested, "the attestations differ: {:?}", job.seats);
    let locked = job.locked.0;
    let paid = job.paid.0;
    let refunded = job.refunded.0;
    let fee = job.fee.0;
    ensure!(
        paid > 0 && locked == paid + refunded + fee,
        "{locked} locked, but {paid} paid, {refunded} refunded and {fee} charged as fee"
    );
    let id = id.to_string();
    let (checkpoint, report) = verify_proof(demo, &id)?;
    let client = report.job.client_name.context("the proof does not name the client")?;
    let attesters = report.job.attesters.into_iter().map(|attester| attester.name);
    let attesters: Vec<String> =
        attesters.collect::<Option<_>>().context("the proof does not name an attester")?;
    // All validators have the same stake.
    ensure!(attesters.len() * 3 > VALIDATORS.len(), "only {attesters:?} have attested");
    let detail = format!(
        "proven offline: {client} asked {LISTING}, run by {}; {paid} upal paid, {refunded} refunded",
        attesters.join(" and ")
    );
    holds(
        detail,
        PaidJobFacts {
            job: id,
            client,
            listing: LISTING,
            attesters,
            verdict: [vec![report.headline], report.provenance].concat(),
            result_root: root.to_string(),
            checkpoint: checkpoint.to_string(),
            locked,
            paid,
            refunded,
            fee,
        },
    )
}

/// audit.example pushes and lists the model. The client, bank.example, never has its file.
fn ask_listed_model(demo: &DemoNet) -> anyhow::Result<JobId> {
    let (file, inputs) = DIGITS.write(&demo.net.dir.file("models"))?;
    let file = file.display().to_string();
    let publish = ["--key", "client-1", "model", "publish", &file, LISTING, "--yes"];
    demo.client.json::<IgnoredAny>(&publish)?;
    demo.client.submit_tensors(LISTING, &inputs, &["--no-trial"])
}

/// The parts of the report of `palisade verify` that the check needs.
#[derive(Deserialize)]
struct VerifyReport {
    verdict: String,
    headline: String,
    /// The members below are absent from the report of a proof that is not proven.
    #[serde(default)]
    conclusive: bool,
    #[serde(default)]
    provenance: Vec<String>,
    #[serde(default)]
    job: ReportedJob,
}

#[derive(Default, Deserialize)]
struct ReportedJob {
    client_name: Option<String>,
    attesters: Vec<ReportedAttester>,
}

#[derive(Deserialize)]
struct ReportedAttester {
    name: Option<String>,
}

/// Fetches the proof from one node, and verifies the file as its recipient would: offline, with only a
/// checkpoint from another node. Returns that checkpoint and the report.
fn verify_proof(demo: &DemoNet, id: &str) -> anyhow::Result<(Checkpoint, VerifyReport)> {
    let file = demo.net.dir.file("proof.json");
    let path = file.display().to_string();
    let fetched = demo.wait("the proof", Duration::from_secs(10), || {
        let output = demo.client.run(&["job", "watch", id, "--proof", &path]).ok()?;
        output.status.success().then_some(())
    });
    fetched.context("the node has no proof")?;
    // This chain has no predecessor, so the header after block N has the checkpoint of size N.
    let next = Height(palisade_sdk::read_proof(&file)?.checkpoint().size).next();
    let source = demo.api_of(VALIDATORS[1])?;
    let checkpoint = demo.wait("the checkpoint", Duration::from_secs(10), || {
        Some(source.block(next).ok()?.history)
    })?;
    let report: VerifyReport = demo.client.json(&[
        "verify",
        &path,
        "--job",
        id,
        "--checkpoint",
        &checkpoint.to_string(),
    ])?;
    ensure!(report.verdict == "proven" && report.conclusive, report.headline);
    Ok((checkpoint, report))
}
