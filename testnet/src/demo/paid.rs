//! Check 2 of `palisade demo`: a job is executed and paid, and its proof verifies against a checkpoint.
//!
//! Validators with more than a third of the stake must attest the same answer, and the amount locked
//! in escrow must equal the sum of payment, refund and fee.

use std::time::Duration;

use anyhow::{Context, ensure};
use palisade_api::jobs::JobState;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::Height;
use serde::{Deserialize, Serialize};

use super::demo_net::{DemoNet, unexpected_end};
use super::{CheckResult, VALIDATORS, holds};

#[derive(Serialize)]
struct Data<'a> {
    job: String,
    attesters: Vec<&'a str>,
    result_root: String,
    checkpoint: String,
    locked: u64,
    paid: u64,
    refunded: u64,
    fee: u64,
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let id = demo.submit("demo/digits", &[])?;
    let job = demo.job_end(&id, Duration::from_secs(30))?;
    ensure!(job.state == JobState::Settled, unexpected_end(&job));
    let root = job.answer.as_ref().context("the job has no result")?.result_root;
    ensure!(!job.contested, "the attestations differ: {:?}", job.seats);
    let attested = job.seats.iter().filter(|seat| seat.answer == job.answer);
    let attesters: Vec<&str> = attested.filter_map(|seat| seat.moniker.as_deref()).collect();
    // All validators have the same stake.
    ensure!(attesters.len() * 3 > VALIDATORS.len(), "only {attesters:?} have attested");
    let (locked, paid, refunded, fee) = (job.locked.0, job.paid.0, job.refunded.0, job.fee.0);
    ensure!(
        paid > 0 && locked == paid + refunded + fee,
        "{locked} locked, but {paid} paid, {refunded} refunded and {fee} charged as fee"
    );
    let id = id.to_string();
    let checkpoint = verify_proof(demo, &id, &job.model_root.to_string())?.to_string();
    let detail = format!(
        "job {}: attested by {}, {paid} upal paid, {refunded} refunded; proven offline by a checkpoint",
        &id[..12],
        attesters.join(" and ")
    );
    holds(
        detail,
        Data {
            job: id,
            attesters,
            result_root: root.to_string(),
            checkpoint,
            locked,
            paid,
            refunded,
            fee,
        },
    )
}

/// The parts of the report of `palisade verify` that the check needs.
#[derive(Deserialize)]
struct Verification {
    verdict: String,
    headline: String,
}

/// Fetches the proof from one node, and verifies the file as its recipient would: offline, with only a
/// checkpoint from another node. Returns that checkpoint.
fn verify_proof(demo: &DemoNet, id: &str, model: &str) -> anyhow::Result<Checkpoint> {
    let file = demo.net.dir.file("proof.json");
    let path = file.display().to_string();
    let fetched = demo.wait("the proof", Duration::from_secs(10), || {
        let output = demo.client.run(&["proof", "fetch", id, "--to", &path]).ok()?;
        output.status.success().then_some(())
    });
    fetched.context("the node has no proof")?;
    // This chain has no predecessor, so the header after block N has the checkpoint of size N.
    let next = Height(palisade_sdk::read_proof(&file)?.checkpoint().size).next();
    let source = demo.api_of(VALIDATORS[1])?;
    let checkpoint = demo.wait("the checkpoint", Duration::from_secs(10), || {
        Some(source.block(next).ok()?.history)
    })?;
    let report: Verification = demo.client.json(&[
        "verify",
        &path,
        "--job",
        id,
        "--model",
        model,
        "--checkpoint",
        &checkpoint.to_string(),
    ])?;
    ensure!(report.verdict == "proven", report.headline);
    Ok(checkpoint)
}
