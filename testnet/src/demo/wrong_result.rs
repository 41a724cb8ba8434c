//! Check 5 of `palisade demo`: a validator that reveals a wrong result is slashed and jailed.
//!
//! The check switches one validator to the byzantine profile `wrong-result` and submits jobs until
//! that validator has a seat in a job's committee. The results of the committee then differ, so all
//! validators run the job and vote. The job ends as `resolved` if one result has more than two
//! thirds of the stake, and as `ambiguous` otherwise.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use protocol::genesis::Genesis;
use protocol::units::{Amount, Fuel};
use serde_json::{Value, json};

use super::demo_net::{DemoNet, ended_in};
use super::{CheckResult, VALIDATORS};
use crate::client::{list, number, text};

const FAULTY: &str = "mallory";
/// Maximum number of jobs until [`FAULTY`] has a seat. Each committee has three of the four
/// validators, so the probability of eight misses is 1.5·10⁻⁵.
const JOBS_MAX: usize = 8;
/// Maximum number of attempts. A quorum needs the votes of all three honest validators, so the job
/// ends as `ambiguous` if a slow host makes one of them miss the deadline.
const ATTEMPTS_MAX: usize = 3;
/// Start height for a change of the byzantine profile that takes effect immediately.
const IMMEDIATELY: u64 = 0;

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let home = demo.net.dir.home(FAULTY);
    for _ in 0..ATTEMPTS_MAX {
        let stake = number(&demo.validator(demo.api(), FAULTY)?, "stake")?;
        let balance = operator_balance(demo)?;
        crate::admin::set_byzantine(&home, Some("wrong-result"), IMMEDIATELY)?;
        let id = job_with_faulty_seat(demo)?;
        let job = demo.job_end(&id, Duration::from_secs(40))?;
        crate::admin::set_byzantine(&home, None, IMMEDIATELY)?;
        if ended_in(&job, &["resolved"]) {
            return check_slash(demo, &id, &job, stake, balance);
        }
        if !ended_in(&job, &["ambiguous"]) {
            bail!("job {id} ended {}: {}", job["state"], job["reason"]);
        }
    }
    bail!("{ATTEMPTS_MAX} jobs in a row ended as ambiguous: this host is too slow")
}

/// Submits jobs one after the other until the faulty validator has a seat in one.
fn job_with_faulty_seat(demo: &DemoNet) -> Result<String> {
    for _ in 0..JOBS_MAX {
        let id = demo.submit("demo/digits", &[])?;
        let seats = demo.wait("a committee", Duration::from_secs(15), || {
            let job = demo.job(demo.api(), &id).ok()?;
            let seats = list(&job, "seats").ok()?;
            (!seats.is_empty()).then(|| seats.to_vec())
        })?;
        if seats.iter().any(|seat| seat["moniker"] == FAULTY) {
            return Ok(id);
        }
        demo.job_end(&id, Duration::from_secs(30))?;
    }
    bail!("{FAULTY} was not selected in {JOBS_MAX} jobs")
}

fn operator_balance(demo: &DemoNet) -> Result<u64> {
    let row = demo.validator(demo.api(), FAULTY)?;
    let account = demo.api().get(&format!("/v1/accounts/{}", text(&row, "operator")?))?;
    number(&account, "balance")
}

/// Checks the slash, the jail term and the result of a resolved job. `stake` and `balance` are the
/// faulty validator's stake and its operator's balance before the job.
fn check_slash(demo: &DemoNet, id: &str, job: &Value, stake: u64, balance: u64) -> CheckResult {
    let slash = slash_of_job(demo, id)?;
    let (slashed, height) = (number(&slash, "amount")?, number(&slash, "height")?);
    let expected_slash = expected_slash(demo, job, stake)?.0;
    ensure!(slashed == expected_slash, "{slashed} upal slashed, expected {expected_slash}");
    let stake_after = number(&demo.validator(demo.api(), FAULTY)?, "stake")?;
    ensure!(
        stake - stake_after == expected_slash,
        "stake fell from {stake} to {stake_after}, not by {expected_slash}"
    );
    check_jailed_everywhere(demo)?;
    // The balance can grow by rewards that are unrelated to this job, so it is only reported.
    let earned_meanwhile = operator_balance(demo)?.checked_sub(balance);
    ensure!(faulty_seat_pay(job)? == 0, "the faulty validator was paid");
    let root = text(job, "result_root")?;
    let honest_seats_match = list(job, "seats")?
        .iter()
        .filter(|seat| seat["moniker"] != FAULTY)
        .all(|seat| seat["result_root"].is_null() || seat["result_root"] == root);
    ensure!(honest_seats_match, "the resolved root is not the honest one");
    let detail = format!(
        "{FAULTY} revealed a wrong result in job {}, slashed {} PAL at height {height} and jailed",
        &id[..12],
        slashed / protocol::units::UPAL_PER_PAL
    );
    let data = json!({
        "node": FAULTY, "job": id, "offence": slash["offence"], "slashed": slashed,
        "expected": expected_slash, "height": height, "earned_meanwhile": earned_meanwhile,
    });
    Ok((detail, data))
}

fn slash_of_job(demo: &DemoNet, id: &str) -> Result<Value> {
    let faulty = &demo.net.plan.node(FAULTY).context("no faulty validator")?.validator;
    let slashes = demo.api().get("/v1/slashes")?;
    let of_job: Vec<&Value> =
        list(&slashes, "slashes")?.iter().filter(|slash| slash["job"] == *id).collect();
    match of_job.as_slice() {
        [slash] if slash["validator"] == **faulty => Ok((*slash).clone()),
        other => bail!("expected one slash of {FAULTY}, found {other:?}"),
    }
}

/// Computes the slash as `ledger::staking::slashing` does: 5 % of the stake or, if that is more,
/// the seat bond, which is the part of the stake that a seat in this job locks.
fn expected_slash(demo: &DemoNet, job: &Value, stake: u64) -> Result<Amount> {
    let genesis = Genesis::parse(&std::fs::read(demo.net.dir.file("genesis.toml"))?)?;
    let fuel_limit = Fuel(number(job, "fuel_limit")?);
    let seat_bond = genesis.params.seat_bond(fuel_limit);
    Ok(seat_bond.max(Amount(stake).share(5, 100)))
}

/// Checks that every node reports the faulty validator as jailed, with the same `jailed_until`.
fn check_jailed_everywhere(demo: &DemoNet) -> Result<()> {
    let mut terms = Vec::new();
    for name in VALIDATORS {
        let api = demo.api_of(name)?;
        terms.push(demo.wait("the status `jailed`", Duration::from_secs(5), || {
            let row = demo.validator(api, FAULTY).ok()?;
            (row["state"] == "jailed").then(|| row["jailed_until"].clone())
        })?);
    }
    ensure!(terms.windows(2).all(|pair| pair[0] == pair[1]), "jail terms differ: {terms:?}");
    Ok(())
}

fn faulty_seat_pay(job: &Value) -> Result<u64> {
    let faulty_seats = list(job, "seats")?.iter().filter(|seat| seat["moniker"] == FAULTY);
    Ok(faulty_seats.filter_map(|seat| number(seat, "paid").ok()).sum())
}
