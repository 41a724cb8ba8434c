//! Check 2 of `palisade demo`: a job is executed and paid, and its receipt can be verified offline.
//!
//! The job's committee has three seats, each held by one validator. All three must reveal the same
//! result, and the amount locked in escrow must equal the sum of payment, refund and fee.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api::jobs::{Job, JobState};
use serde::Serialize;

use super::demo_net::{DemoNet, unexpected_end};
use super::{CheckResult, holds};

/// Amount that the client locks in escrow. It is far above the price, so a part is refunded.
const PRICE_MAX: &str = "5PAL";

/// Maximum number of jobs to try until one has reveals from all three seats. On a slow host, a
/// validator can miss the deadline for revealing its result.
const JOBS_MAX: usize = 3;

#[derive(Serialize)]
struct Data<'a> {
    job: String,
    committee: Vec<&'a str>,
    result_root: String,
    locked: u64,
    paid: u64,
    refunded: u64,
    fee: u64,
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    for _ in 1..JOBS_MAX {
        let job = run_job(demo)?;
        if job.seats.iter().all(|seat| seat.result_root.is_some()) {
            return check_settlement(demo, &job);
        }
    }
    // The last attempt is checked even if a seat has missed its reveal.
    check_settlement(demo, &run_job(demo)?)
}

/// Submits a job and waits until it is settled.
fn run_job(demo: &DemoNet) -> Result<Job> {
    let id = demo.submit("demo/digits", &["--max-price", PRICE_MAX])?;
    let job = demo.job_end(&id, Duration::from_secs(30))?;
    ensure!(job.state == JobState::Settled, unexpected_end(&job));
    Ok(job)
}

fn check_settlement(demo: &DemoNet, job: &Job) -> CheckResult {
    let (id, seats) = (job.id.to_string(), &job.seats);
    let root = job.result_root.context("the job has no result")?;
    ensure!(seats.len() == 3, "{} seats instead of 3", seats.len());
    for seat in seats {
        ensure!(seat.result_root == Some(root), "seat {} revealed another root", seat.seat);
    }
    let (locked, paid, refunded, fee) = (job.locked.0, job.paid.0, job.refunded.0, job.fee.0);
    ensure!(
        locked == paid + refunded + fee,
        "{locked} locked, but {paid} paid, {refunded} refunded and {fee} charged as fee"
    );
    verify_receipt(demo, &id)?;
    let committee: Vec<&str> = seats.iter().filter_map(|seat| seat.moniker.as_deref()).collect();
    let detail = format!(
        "job {}: {} agree, {paid} upal paid, {refunded} refunded; the receipt verifies offline",
        &id[..12],
        committee.join(", ")
    );
    holds(
        detail,
        Data { job: id, committee, result_root: root.to_string(), locked, paid, refunded, fee },
    )
}

/// Fetches the receipt and verifies it offline, with only the genesis file.
fn verify_receipt(demo: &DemoNet, id: &str) -> anyhow::Result<()> {
    let file = demo.net.dir.file("receipt.json");
    let path = file.display().to_string();
    let genesis = demo.client.genesis().display().to_string();
    let fetched = demo.wait("the receipt", Duration::from_secs(10), || {
        let output = demo.client.run(&["receipt", "fetch", id, "--to", &path]).ok()?;
        output.status.success().then_some(())
    });
    fetched.context("the node has no receipt")?;
    let verified = demo.client.run(&["verify", "receipt", &path, "--genesis", &genesis])?;
    ensure!(verified.status.success(), "{}", String::from_utf8_lossy(&verified.stderr));
    Ok(())
}
