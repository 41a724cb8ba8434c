//! Check 2 of `palisade demo`: a job is executed and paid, and its client gets a proof.
//!
//! One member lists the model, and another asks it by that name. Validators with more than a third of the stake
//! must attest the same answer, and the amount locked in escrow must equal the sum of payment, refund and fee.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use palisade_api::jobs::{JobStatus, SeatState};
use serde::Serialize;

use super::demo_net::{DemoNet, unexpected_end};
use super::{CheckResult, VALIDATORS, holds};
use crate::example::{self, LISTING};

/// The job's proof, in the testnet's folder.
pub(super) const PROOF_FILE: &str = "proof.json";

#[derive(Serialize)]
struct PaidJobFacts {
    job: String,
    listing: &'static str,
    attesters: Vec<String>,
    result_root: String,
    locked: u64,
    paid: u64,
    refunded: u64,
    fee: u64,
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    example::publish(demo.api().url(), &demo.net.dir)?;
    let id = demo.submit_application()?;
    let job = demo.job_end(&id, Duration::from_secs(30))?;
    ensure!(job.status == JobStatus::Succeeded, unexpected_end(&job));
    let root = job.answer.as_ref().context("the job has no result")?.result_root;
    ensure!(!job.contested, "the attestations differ: {:?}", job.seats);
    let attested = job.seats.iter().filter(|seat| seat.state == SeatState::Attested);
    let attesters: Vec<String> = attested.filter_map(|seat| seat.moniker.clone()).collect();
    // All validators have the same stake.
    ensure!(attesters.len() * 3 > VALIDATORS.len(), "only {attesters:?} have attested");
    let locked = job.locked.0;
    let paid = job.paid.0;
    let refunded = job.refunded.0;
    let fee = job.fee.0;
    ensure!(
        paid > 0 && locked == paid + refunded + fee,
        "{locked} locked, but {paid} paid, {refunded} refunded and {fee} charged as fee"
    );
    let id = id.to_string();
    save_proof(demo, &id)?;
    holds(
        "validators signed the same decision, and escrow paid them".to_owned(),
        PaidJobFacts {
            job: id,
            listing: LISTING,
            attesters,
            result_root: root.to_string(),
            locked,
            paid,
            refunded,
            fee,
        },
    )
}

/// The client saves a proof only after it has verified the validators' signatures of the job's block.
fn save_proof(demo: &DemoNet, id: &str) -> Result<()> {
    let path = demo.net.dir.file(PROOF_FILE).display().to_string();
    demo.wait("the proof", Duration::from_secs(10), || {
        let output = demo.client.run(&["job", "watch", id, "--proof", &path]).ok()?;
        output.status.success().then_some(())
    })
}
