//! Check 7 of `palisade demo`: a wrong result does not become final, and its validator is slashed.
//!
//! The check switches one validator to the byzantine profile `wrong-result` and submits jobs until that
//! validator attests one. The job is then contested, and the other three validators make the true
//! answer final. The slash is held for some seconds, and then executed. It takes only money, so the
//! validator stays in the set.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use palisade_api::amount::format_pal;
use palisade_api::events::{EventFields, StakingEvent};
use palisade_api::evidence::{Offence, Slash};
use palisade_api::jobs::{Job, JobStatus};
use palisade_api::validators::ValidatorState;
use palisade_protocol::digest::JobId;
use palisade_protocol::units::{Amount, Height};
use serde::Serialize;

use super::demo_net::{DemoNet, unexpected_end};
use super::{CheckResult, VALIDATORS, holds};

const FAULTY: &str = "dave";
/// Maximum number of jobs until [`FAULTY`] has a seat. Two of the four validators are called to a
/// job, so the probability that it gets none is 6·10⁻⁸.
const JOBS_MAX: usize = 24;
/// Start height for a change of the byzantine profile that takes effect immediately.
const IMMEDIATELY: u64 = 0;

#[derive(Serialize)]
struct SlashFacts {
    node: &'static str,
    job: String,
    offence: Offence,
    slashed: u64,
    /// Height at which the job became final and the hold began.
    held_at: u64,
    /// Height at which the slash was executed.
    height: u64,
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let home = demo.net.dir.home(FAULTY);
    let stake = demo.validator(demo.api(), FAULTY)?.stake;
    crate::admin::set_byzantine(&home, Some("wrong-result"), IMMEDIATELY)?;
    let job = contested_job(demo)?;
    crate::admin::set_byzantine(&home, None, IMMEDIATELY)?;
    check_seats(&job)?;

    let (held, until) = held_slash(demo, &job.id)?;
    ensure!(held == stake.share(5, 100), "{held} upal are held, not 5 % of {stake}");
    let slash = executed_slash(demo, job.id)?;
    ensure!(slash.amount == held, "{} upal slashed, but {held} held", slash.amount);
    ensure!(slash.height >= until, "slashed at height {}, but held until {until}", slash.height);
    check_stake_everywhere(demo, stake.saturating_sub(held))?;

    let id = job.id.to_string();
    let height = slash.height.0;
    let held_at = job.end_height.context("the job has not ended")?.0;
    let detail =
        format!("{FAULTY} signed a wrong result, was outvoted and lost {}", format_pal(held.0));
    let offence = slash.offence;
    holds(detail, SlashFacts { node: FAULTY, job: id, offence, slashed: held.0, held_at, height })
}

/// Submits jobs one after the other until the attestations of one differ.
fn contested_job(demo: &DemoNet) -> Result<Job> {
    for _ in 0..JOBS_MAX {
        let job = demo.job_end(&demo.submit_application()?, Duration::from_secs(30))?;
        ensure!(job.status == JobStatus::Succeeded, unexpected_end(&job));
        if job.contested {
            return Ok(job);
        }
    }
    bail!("{FAULTY} has attested none of {JOBS_MAX} jobs")
}

/// Checks that the final answer is that of all honest validators, and that the faulty one is unpaid.
fn check_seats(job: &Job) -> Result<()> {
    ensure!(job.seats.len() == VALIDATORS.len(), "not all validators were called: {job:?}");
    for seat in &job.seats {
        if seat.moniker.as_deref() == Some(FAULTY) {
            ensure!(seat.wrong, "the wrong result has become final");
            ensure!(seat.paid == Amount::ZERO, "the faulty validator was paid");
        } else {
            ensure!(seat.answer == job.answer, "the final answer is not the honest one");
        }
    }
    Ok(())
}

/// The amount of the job's held slash, and the first height at which it may be executed. They come
/// from an event, because a slow host can miss the seconds in which the state shows them.
fn held_slash(demo: &DemoNet, job: &JobId) -> Result<(Amount, Height)> {
    demo.wait("the held slash", Duration::from_secs(5), || {
        let events = demo.api().job_events(job).ok()?.events;
        events.into_iter().find_map(|event| match event.fields {
            EventFields::Staking(StakingEvent::SlashHeld { amount, until, .. }) => {
                Some((amount, until))
            }
            _ => None,
        })
    })
}

fn executed_slash(demo: &DemoNet, job: JobId) -> Result<Slash> {
    let faulty = &demo.net.plan.node(FAULTY).context("no faulty validator")?.validator;
    let slashes = demo.wait("the end of the hold", Duration::from_secs(20), || {
        Some(demo.api().slashes().ok()?.slashes).filter(|slashes| !slashes.is_empty())
    })?;
    match slashes.as_slice() {
        [slash] if slash.validator.to_text() == *faulty && slash.job == Some(job) => {
            Ok(slash.clone())
        }
        other => bail!("expected one slash of {FAULTY}, found {other:?}"),
    }
}

/// Checks that every node reports the faulty validator as active, with the stake that the slash has `left`.
fn check_stake_everywhere(demo: &DemoNet, left: Amount) -> Result<()> {
    for name in VALIDATORS {
        let api = demo.api_of(name)?;
        let row = demo.wait("the slash on every node", Duration::from_secs(5), || {
            demo.validator(api, FAULTY).ok().filter(|row| row.stake <= left)
        })?;
        ensure!(row.stake == left, "{name} reports a stake of {} upal, not {left}", row.stake);
        ensure!(row.state == ValidatorState::Active, "{name} reports {FAULTY} as {}", row.state);
    }
    Ok(())
}
