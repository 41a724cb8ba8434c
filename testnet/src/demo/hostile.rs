//! Check 5 of `palisade demo`: a model that has compromised its runner, the process that executes
//! it, cannot escape the sandbox.
//!
//! Three jobs use the test engine `probe`, which attacks the sandbox instead of running a model.
//! They try to open a socket, to read secret files of the host, and to start processes. The sandbox
//! must stop each attack, its client must pay for it, no process may be left, and no validator may be
//! slashed.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use palisade_api::jobs::{FailureReason, Job};
use palisade_api::validators::ValidatorState;
use palisade_protocol::job::DeclineReason;
use serde::Serialize;

use super::demo_net::{DemoNet, SandboxReport};
use super::{CheckResult, VALIDATORS, holds};

const ATTACKS: [&str; 3] = ["open_socket", "read_secret", "fork_bomb"];
/// A probe has no result, so validators always decline its job, and the reason carries the verdict:
/// this one if the attack was stopped, `unavailable` if it succeeded.
const CONTAINED: DeclineReason = DeclineReason::SandboxViolation;

#[derive(Serialize)]
struct SandboxFacts {
    tier: String,
    attacks: Vec<AttemptedAttack>,
}

#[derive(Serialize)]
struct AttemptedAttack {
    attack: &'static str,
    outcome: String,
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let earlier_pids = runner_pids()?;
    let mut ids = Vec::new();
    for attack in ATTACKS {
        ids.push(demo.client.submit(&["--probe-attack", attack])?);
    }
    let mut attacks = Vec::new();
    for (attack, id) in ATTACKS.iter().zip(&ids) {
        let job = demo.job_end(id, Duration::from_secs(40))?;
        ensure!(
            job.reason == Some(FailureReason::RunAborted),
            "{attack}: job {}, {:?}",
            job.status,
            job.reason
        );
        let outcome = decline_reasons(&job)?;
        ensure!(outcome == CONTAINED.name(), "{attack}: declined as {outcome}");
        let locked = job.locked.0;
        let burned = job.burned.0;
        let refunded = job.refunded.0;
        ensure!(
            burned > 0 && locked == burned + refunded,
            "{attack}: {locked} locked, but {burned} burned and {refunded} refunded"
        );
        attacks.push(AttemptedAttack { attack, outcome });
    }
    demo.wait("all runners to exit", Duration::from_secs(5), || {
        let pids = runner_pids().ok()?;
        pids.is_subset(&earlier_pids).then_some(())
    })?;
    check_nobody_punished(demo)?;
    let tier = demo.client.json::<SandboxReport>(&["node", "check", "--sandbox"])?.tier;
    let detail = "the sandbox stopped a socket, a file read and a fork bomb".to_owned();
    holds(detail, SandboxFacts { tier, attacks })
}

/// The reasons for which the job's seats were declined.
fn decline_reasons(job: &Job) -> Result<String> {
    let declined: BTreeSet<&str> =
        job.seats.iter().filter_map(|seat| Some(seat.declined?.name())).collect();
    ensure!(!declined.is_empty(), "no seat declined: {job:?}");
    Ok(declined.into_iter().collect::<Vec<_>>().join(", "))
}

fn check_nobody_punished(demo: &DemoNet) -> Result<()> {
    let slashes = demo.api().slashes()?.slashes;
    ensure!(slashes.is_empty(), "a validator was slashed: {slashes:?}");
    for name in VALIDATORS {
        let state = demo.validator(demo.api(), name)?.state;
        ensure!(state == ValidatorState::Active, "{name} is {state}");
    }
    Ok(())
}

/// IDs of all runner processes on this host. A runner has `__runner` in its command line.
fn runner_pids() -> Result<BTreeSet<i32>> {
    let runners = procfs::process::all_processes()?.flatten().filter(|process| {
        process.cmdline().is_ok_and(|words| words.iter().any(|word| word == "__runner"))
    });
    Ok(runners.map(|process| process.pid).collect())
}
