//! Check 2 of `palisade demo`: a job is executed and paid, and its receipt can be verified offline.
//!
//! The job's committee has three seats, each held by one validator. All three must reveal the same
//! result, and the amount locked in escrow must equal the sum of payment, refund and fee.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::CheckResult;
use super::demo_net::{DemoNet, ended_in};
use crate::client::{list, number, text};

/// Amount that the client locks in escrow. It is far above the price, so a part is refunded.
const PRICE_MAX: &str = "5PAL";

/// Maximum number of jobs to try until one has reveals from all three seats. On a slow host, a
/// validator can miss the deadline for revealing its result.
const JOBS_MAX: usize = 3;

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    for _ in 1..JOBS_MAX {
        let (id, job) = run_job(demo)?;
        let missed = list(&job, "seats")?.iter().any(|seat| seat["result_root"].is_null());
        if !missed {
            return check_settlement(demo, &id, &job);
        }
    }
    // The last attempt is checked even if a seat has missed its reveal.
    let (id, job) = run_job(demo)?;
    check_settlement(demo, &id, &job)
}

/// Submits a job and waits until it is settled. Returns its ID and its API document.
fn run_job(demo: &DemoNet) -> Result<(String, Value)> {
    let id = demo.submit("demo/digits", &["--max-price", PRICE_MAX])?;
    let job = demo.job_end(&id, Duration::from_secs(30))?;
    if !ended_in(&job, &["settled"]) {
        bail!("job {id} ended {}: {}", job["state"], job["reason"]);
    }
    Ok((id, job))
}

fn check_settlement(demo: &DemoNet, id: &str, job: &Value) -> CheckResult {
    let seats = list(job, "seats")?;
    let root = text(job, "result_root")?;
    ensure!(seats.len() == 3, "{} seats instead of 3", seats.len());
    for seat in seats {
        ensure!(seat["result_root"] == root, "seat {} revealed another root", seat["seat"]);
    }
    let (locked, paid) = (number(job, "locked")?, number(job, "paid")?);
    let (refunded, fee) = (number(job, "refunded")?, number(job, "fee")?);
    ensure!(
        locked == paid + refunded + fee,
        "{locked} locked, but {paid} paid, {refunded} refunded and {fee} charged as fee"
    );
    verify_receipt(demo, id)?;
    let committee: Vec<&str> = seats.iter().filter_map(|seat| seat["moniker"].as_str()).collect();
    let detail = format!(
        "job {}: {} agree, {paid} upal paid, {refunded} refunded; the receipt verifies offline",
        &id[..12],
        committee.join(", ")
    );
    let data = json!({
        "job": id, "committee": committee, "result_root": root, "locked": locked, "paid": paid,
        "refunded": refunded, "fee": fee,
    });
    Ok((detail, data))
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
