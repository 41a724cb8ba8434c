//! Prints the status of a node, or why it has halted.

use palisade_api::pool::{Worker, WorkerPool};
use palisade_api::status::{Check, GovernanceStatus, Status, StatusSchema};
use palisade_api::validators::AvailabilityState;
use palisade_api::{ErrorCode, Exit, printable};
use palisade_node::config::NodeRole;
use palisade_node::doctor::{self, DoctorVerdict};
use palisade_node::run::HaltFile;
use palisade_operating::checks::{
    find_failing, is_healthy, is_validator, network_warnings, passes_all_checks,
};
use palisade_operating::health::WaitOutcome;
use palisade_terminal::{GOOD, Text, WARNING};
use serde::Serialize;

use crate::context::Context;
use crate::text::describe_deadline;

/// Prints how a wait has ended. `why` adds every failing check with its remedy.
pub(crate) fn print_outcome(context: &Context, outcome: &WaitOutcome, why: bool) -> Exit {
    match outcome {
        WaitOutcome::Reached(status) => {
            print_status(context, status, why);
            Exit::Ok
        }
        WaitOutcome::Halted(halt) => print_halt(context, halt),
    }
}

pub(crate) fn print_status(context: &Context, status: &Status, why: bool) {
    let style = if passes_all_checks(status) { GOOD } else { WARNING };
    context
        .output
        .styled_document(status, || Text::with_headline(style, &format_status(status, why)));
}

/// The code of the failing check with its detail, because one code can have several causes.
fn describe_reason(reason: ErrorCode, checks: &[Check]) -> String {
    match find_failing(Some(reason), checks) {
        Some(check) => format!("{reason}: {}", check.detail),
        None => reason.to_string(),
    }
}

#[derive(Serialize)]
struct Halted<'a> {
    schema: StatusSchema,
    can_earn: bool,
    halted: &'a HaltFile,
}

pub(crate) fn print_halt(context: &Context, halt: &HaltFile) -> Exit {
    context.output.document(
        &Halted { schema: StatusSchema, can_earn: false, halted: halt },
        || {
            let height = halt.height.map(|height| format!(", height {height}")).unwrap_or_default();
            let reason = printable(&halt.reason);
            let detail = printable(&halt.detail);
            format!(
                "halted: {reason} (exit {}{height})\n{detail}\nnext: {}",
                halt.code,
                halt.hint()
            )
        },
    );
    Exit::Unavailable
}

/// Formats the status as text; `with_checks` adds every failing check and its remedy.
pub(crate) fn format_status(status: &Status, with_checks: bool) -> String {
    let validator = status.validator.map_or_else(|| "no validator".to_owned(), |id| id.to_text());
    let reason = status.reason.map(|reason| describe_reason(reason, &status.checks));
    let mut lines = vec![
        match (status.can_earn, &reason) {
            (true, None) => "can earn".to_owned(),
            (true, Some(reason)) if status.reason == Some(ErrorCode::CheckTurns) => {
                format!("can earn, but builds fewer blocks: {reason}")
            }
            (true, Some(reason)) => format!("can earn, but gets fewer seats: {reason}"),
            (_, None) if !is_validator(status) => format!("healthy, with the role {}", status.role),
            (_, Some(reason)) if !is_validator(status) => format!("unhealthy: {reason}"),
            (false, Some(reason)) => format!("cannot earn: {reason}"),
            (false, None) => "cannot earn".to_owned(),
        },
        if status.role == NodeRole::Seed.name() {
            format!("follows no blocks  chain {}", status.chain_name)
        } else {
            format!("height {}  {}  chain {}", status.height, status.sync.name(), status.chain_name)
        },
        format!("{}  {validator}  signing {}", status.moniker, status.signing),
        format!("checkpoint {}", status.checkpoint),
    ];
    if status.missing_tiles > 0 {
        let count = status.missing_tiles;
        lines.push(format!("tiles of the history that it still has to fetch from peers: {count}"));
    }
    if let Some(count @ 1..) = status.missing_statement_blocks {
        lines.push(format!("blocks whose statements it still has to fetch from peers: {count}"));
    }
    match status.standing.as_ref().map(|standing| standing.availability.state) {
        _ if status.drained => lines.push("drained: it can be stopped".to_owned()),
        _ if status.quiet => lines.push("draining: do not stop it yet".to_owned()),
        None | Some(AvailabilityState::Available) => {}
        Some(state) => lines.push(format!(
            "{state}: in no first call of a job, and called later only if the others do not suffice"
        )),
    }
    lines.extend(status.pool.iter().flat_map(pool_lines));
    for worker in status.pool.iter().filter(|_| with_checks).flat_map(|pool| &pool.workers) {
        let Worker { name, instance, slots, seats_running, models, recent_seats, .. } = worker;
        let state = match worker {
            Worker { paused: true, .. } => "  paused: too slow",
            Worker { warm: false, .. } => "  warming up",
            _ => "",
        };
        lines.push(format!(
            "worker {name} ({instance})  slots {slots}  running {seats_running}  models {models}  {recent_seats}{state}"
        ));
    }
    if !with_checks {
        lines.extend(network_warnings(status).map(|check| format!("warning: {}", check.detail)));
    }
    lines.extend(governance_lines(&status.governance));
    // The memory can limit what a validator earns without failing, and a harmless lack of a link is shown too.
    let explains = |check: &&Check| !check.ok || matches!(&*check.check, "memory" | "validators");
    for check in status.checks.iter().filter(|_| with_checks).filter(explains) {
        lines.push(format!("- {}: {}", check.check, check.detail));
        lines.extend(check.fix.iter().map(|fix| format!("  fix: {fix}")));
    }
    lines.push(format!("next: {}", next_step(status)));
    lines.iter().map(|line| printable(line)).collect::<Vec<_>>().join("\n")
}

/// The remedy for the first failing check, or what a healthy node is good for.
fn next_step(status: &Status) -> &str {
    let failing = find_failing(status.reason, &status.checks);
    let failing = failing.or_else(|| network_warnings(status).next());
    match failing.and_then(|check| check.fix.as_deref()) {
        Some(fix) => fix,
        None if !is_healthy(status) => "palisade status --why",
        None if !status.governance.proposals_to_vote.is_empty() => "vote: palisade gov show",
        None if status.can_earn => {
            "keep the node running; palisade status --validator shows its earnings"
        }
        None => "keep the node running; palisade status --peers shows its connections",
    }
}

fn pool_lines(pool: &WorkerPool) -> Vec<String> {
    let mut lines = vec![doctor::pool::summary(pool)];
    lines.extend(pool.broker_problem.clone());
    lines.extend(
        pool.refused.iter().map(|it| format!("worker {} is refused: {}", it.name, it.message)),
    );
    if let Some(expiry) = pool.certificate_expiry {
        let row = doctor::pool::certificates(expiry.0 / 1_000, palisade_clock::unix_seconds());
        if row.verdict != DoctorVerdict::Pass {
            lines.push(format!("warning: {}: {}", row.found, row.remedy));
        }
    }
    lines
}

fn governance_lines(governance: &GovernanceStatus) -> impl Iterator<Item = String> {
    let upgrade = governance.upgrade.iter().map(|upgrade| {
        if governance.upgrade_unprepared {
            format!(
                "warning: not prepared for the upgrade to {upgrade}: palisade node upgrade FILE"
            )
        } else {
            format!("prepared for protocol {} from {}", upgrade.protocol, upgrade.start())
        }
    });
    let pause = governance
        .paused_until
        .iter()
        .map(|until| format!("new jobs are paused until {}", describe_deadline(until)));
    let votes = governance
        .proposals_to_vote
        .iter()
        .map(|id| format!("a proposal lacks this validator's vote: palisade gov show {id}"));
    upgrade.chain(pause).chain(votes)
}

#[cfg(test)]
mod tests {
    use palisade_api::status::CheckScope;

    use super::*;

    #[test]
    fn the_headline_has_the_detail_of_the_failing_check() {
        let checks = [Check {
            check: "sync".to_owned(),
            scope: CheckScope::Votes,
            ok: false,
            code: Some(ErrorCode::CheckRefused),
            detail: "it has no pass".to_owned(),
            fix: None,
        }];
        let describe = |reason| describe_reason(reason, &checks);
        assert_eq!(describe(ErrorCode::CheckRefused), "check.refused: it has no pass");
        assert_eq!(describe(ErrorCode::CheckDisk), "check.disk");
    }
}
