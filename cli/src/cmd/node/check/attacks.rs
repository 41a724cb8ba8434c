//! `palisade node check --attacks`: runs the built-in attacks of [`palisade_sandbox::attacks`] in the sandbox and
//! checks that they fail. Operators use it to test the isolation on their own host.

use anyhow::Result;
use clap::ValueEnum;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_sandbox::attacks::{self, Attack, AttackReport};
use palisade_sandbox::{Sandbox, SandboxConfig, Slot};
use serde::Serialize;

use super::sandbox_config;
use crate::context::Context;

/// The sandbox profile that confines the attacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum JobProfile {
    /// The profile in which models run. This is the default.
    Runner,
    /// A profile that allows more system calls, so that the other layers have to stop more attacks.
    Native,
}

#[derive(Serialize)]
struct AttackResults<'a> {
    schema: &'static str,
    ok: bool,
    attacks: Vec<AttackResult<'a>>,
}

#[derive(Serialize)]
struct AttackResult<'a> {
    attack: &'a str,
    profile: &'a str,
    outcome: &'a str,
    detail: &'a str,
    blocked: bool,
}

/// Runs all attacks, and fails if the sandbox did not block every one. An attack counts as blocked only if it
/// ends with one of its expected outcomes. Any other outcome, even a failed start, is printed as `SUCCEEDED`.
pub(super) fn run(context: &Context, profile: JobProfile) -> Result<Exit> {
    let (config, _dir) = sandbox_config(context)?;
    let reports = attack_in_sandbox(config, profile)?;
    let all_blocked = reports.iter().all(|report| report.blocked);
    let attacks = reports.iter().map(|report| AttackResult {
        attack: report.attack,
        profile: report.profile.name(),
        outcome: &report.outcome,
        detail: &report.detail,
        blocked: report.blocked,
    });
    let document =
        AttackResults { schema: "palisade.attack/1", ok: all_blocked, attacks: attacks.collect() };
    context.output.document(&document, || {
        let line = |report: &AttackReport| {
            let verdict = if report.blocked { "blocked" } else { "SUCCEEDED" };
            format!("{verdict:<10} {:<28} {}: {}", report.attack, report.outcome, report.detail)
        };
        reports.iter().map(line).collect::<Vec<_>>().join("\n")
    });
    if all_blocked {
        return Ok(Exit::Ok);
    }
    let successful = reports.iter().filter(|report| !report.blocked);
    let names: Vec<&str> = successful.map(|report| report.attack).collect();
    let problem = Problem::new(ErrorCode::SandboxAttackSucceeded, names.join(", "));
    Ok(context.output.problem(&problem))
}

/// Runs each attack against its default target.
fn attack_in_sandbox(config: SandboxConfig, profile: JobProfile) -> Result<Vec<AttackReport>> {
    let (sandbox, _) = Sandbox::open(config)
        .map_err(|error| palisade_node::problem::from_sandbox_error(&error))?;
    let mut slot = Slot::spawn(sandbox.slot(0)?)?;
    let default_target = "";
    let mut reports = Vec::new();
    for name in Attack::all().map(|attack| attack.name) {
        reports.push(match profile {
            JobProfile::Runner => attacks::run_as_runner(&mut slot, name, default_target)?,
            JobProfile::Native => attacks::run(&mut slot, name, default_target)?,
        });
    }
    Ok(reports)
}
