//! Check 5 of `palisade demo`: a validator that reveals a wrong result is slashed and jailed.
//!
//! The check switches one validator to the byzantine profile `wrong-result` and submits jobs until
//! that validator has a seat in a job's committee. The results of the committee then differ, so all
//! validators run the job and vote. The job ends as `resolved` if one result has more than two
//! thirds of the stake, and as `ambiguous` otherwise.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use api::evidence::{Offence, Slash};
use api::jobs::{Job, JobState, Seat};
use api::validators::ValidatorState;
use protocol::digest::JobId;
use protocol::genesis::Genesis;
use protocol::units::Amount;
use serde::Serialize;

use super::demo_net::{DemoNet, unexpected_end};
use super::{CheckResult, VALIDATORS, holds};

const FAULTY: &str = "mallory";
/// Maximum number of jobs until [`FAULTY`] has a seat. Each committee has three of the four
/// validators, so the probability of eight misses is 1.5·10⁻⁵.
const JOBS_MAX: usize = 8;
/// Maximum number of attempts. A quorum needs the votes of all three honest validators, so the job
/// ends as `ambiguous` if a slow host makes one of them miss the deadline.
const ATTEMPTS_MAX: usize = 3;
/// Start height for a change of the byzantine profile that takes effect immediately.
const IMMEDIATELY: u64 = 0;

#[derive(Serialize)]
struct Data {
    node: &'static str,
    job: String,
    offence: Offence,
    slashed: u64,
    expected: u64,
    height: u64,
    earned_meanwhile: Option<u64>,
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let home = demo.net.dir.home(FAULTY);
    for _ in 0..ATTEMPTS_MAX {
        let stake = demo.validator(demo.api(), FAULTY)?.stake.0;
        let balance = operator_balance(demo)?;
        crate::admin::set_byzantine(&home, Some("wrong-result"), IMMEDIATELY)?;
        let id = job_with_faulty_seat(demo)?;
        let job = demo.job_end(&id, Duration::from_secs(40))?;
        crate::admin::set_byzantine(&home, None, IMMEDIATELY)?;
        match job.state {
            JobState::Resolved => return check_slash(demo, &job, stake, balance),
            JobState::Ambiguous => {}
            _ => return Err(unexpected_end(&job)),
        }
    }
    bail!("{ATTEMPTS_MAX} jobs in a row ended as ambiguous: this host is too slow")
}

/// Submits jobs one after the other until the faulty validator has a seat in one.
fn job_with_faulty_seat(demo: &DemoNet) -> Result<JobId> {
    for _ in 0..JOBS_MAX {
        let id = demo.submit("demo/digits", &[])?;
        let job = demo.wait("a committee", Duration::from_secs(15), || {
            demo.job(&id).filter(|job| !job.seats.is_empty())
        })?;
        if job.seats.iter().any(is_faulty) {
            return Ok(id);
        }
        demo.job_end(&id, Duration::from_secs(30))?;
    }
    bail!("{FAULTY} was not selected in {JOBS_MAX} jobs")
}

fn operator_balance(demo: &DemoNet) -> Result<u64> {
    let operator = demo.validator(demo.api(), FAULTY)?.operator;
    Ok(demo.api().account(&operator)?.balance.0)
}

/// Checks the slash, the jail term and the result of a resolved job. `stake` and `balance` are the
/// faulty validator's stake and its operator's balance before the job.
fn check_slash(demo: &DemoNet, job: &Job, stake: u64, balance: u64) -> CheckResult {
    let slash = slash_of_job(demo, job.id)?;
    let (slashed, height) = (slash.amount.0, slash.height.0);
    let expected_slash = expected_slash(demo, job, stake)?.0;
    ensure!(slashed == expected_slash, "{slashed} upal slashed, expected {expected_slash}");
    let stake_after = demo.validator(demo.api(), FAULTY)?.stake.0;
    ensure!(
        stake - stake_after == expected_slash,
        "stake fell from {stake} to {stake_after}, not by {expected_slash}"
    );
    check_jailed_everywhere(demo)?;
    // The balance can grow by rewards that are unrelated to this job, so it is only reported.
    let earned_meanwhile = operator_balance(demo)?.checked_sub(balance);
    let (faulty, honest): (Vec<&Seat>, Vec<&Seat>) =
        job.seats.iter().partition(|seat| is_faulty(seat));
    ensure!(faulty.iter().all(|seat| seat.paid.0 == 0), "the faulty validator was paid");
    let (id, root) = (job.id.to_string(), job.result_root.context("the job has no result")?);
    let honest_seats_match =
        honest.iter().all(|seat| seat.result_root.is_none_or(|revealed| revealed == root));
    ensure!(honest_seats_match, "the resolved root is not the honest one");
    let detail = format!(
        "{FAULTY} revealed a wrong result in job {}, slashed {} PAL at height {height} and jailed",
        &id[..12],
        slashed / protocol::units::UPAL_PER_PAL
    );
    let data = Data {
        node: FAULTY,
        job: id,
        offence: slash.offence,
        slashed,
        expected: expected_slash,
        height,
        earned_meanwhile,
    };
    holds(detail, data)
}

fn slash_of_job(demo: &DemoNet, id: JobId) -> Result<Slash> {
    let faulty = &demo.net.plan.node(FAULTY).context("no faulty validator")?.validator;
    let mut slashes = demo.api().slashes()?.slashes;
    slashes.retain(|slash| slash.job == Some(id));
    match slashes.as_slice() {
        [slash] if slash.validator.to_text() == *faulty => Ok(slash.clone()),
        other => bail!("expected one slash of {FAULTY}, found {other:?}"),
    }
}

/// Computes the slash as `ledger::staking::slashing` does: 5 % of the stake or, if that is more,
/// the seat bond, which is the part of the stake that a seat in this job locks.
fn expected_slash(demo: &DemoNet, job: &Job, stake: u64) -> Result<Amount> {
    let genesis = Genesis::parse(&std::fs::read(demo.net.dir.file("genesis.toml"))?)?;
    let seat_bond = genesis.params.seat_bond(job.fuel_limit);
    Ok(seat_bond.max(Amount(stake).share(5, 100)))
}

/// Checks that every node reports the faulty validator as jailed, with the same `jailed_until`.
fn check_jailed_everywhere(demo: &DemoNet) -> Result<()> {
    let mut terms = Vec::new();
    for name in VALIDATORS {
        let api = demo.api_of(name)?;
        terms.push(demo.wait("the status `jailed`", Duration::from_secs(5), || {
            let row = demo.validator(api, FAULTY).ok()?;
            (row.state == ValidatorState::Jailed).then_some(row.jailed_until)
        })?);
    }
    ensure!(terms.windows(2).all(|pair| pair[0] == pair[1]), "jail terms differ: {terms:?}");
    Ok(())
}

fn is_faulty(seat: &Seat) -> bool {
    seat.moniker.as_deref() == Some(FAULTY)
}
