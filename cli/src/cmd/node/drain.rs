//! `palisade node drain`: stops the node from taking jobs.

use std::time::Duration;

use anyhow::Result;
use palisade_api::admin::{Drain, DrainRequest};
use palisade_api::status::{Status, SyncStatus};
use palisade_api::validators::AvailabilityState;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_clock::Deadline;
use palisade_membership::quorum;
use palisade_operating::{Frontend as _, admin};
use palisade_terminal::Task;

use crate::context::Context;

/// Interval between requests while the command waits.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The end of a drain needs only one block.
const RESUME_POLL_INTERVAL: Duration = Duration::from_millis(100);
const RESUME_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(clap::Args, Debug)]
pub(crate) struct DrainArgs {
    /// End the drain: take new jobs again.
    #[arg(long)]
    off: bool,
    /// Return at once, without waiting until the node can be stopped.
    #[arg(long, conflicts_with = "off")]
    no_wait: bool,
    /// Drain even if blocks, all jobs or the jobs of a model would stop without this node.
    #[arg(long, conflicts_with = "off")]
    force: bool,
}

/// The node keeps voting but takes no new jobs, until `--off` is given or
/// the node restarts. Waits until it can be stopped. The API calls this operation `quiesce`.
pub(super) fn run(context: &Context, args: &DrainArgs) -> Result<Exit> {
    let state = change_drain(context, args)?;
    let has_resumed = args.off && wait_until_resumed(context)?;
    context.output.document(&state, || {
        match (args.off, state.drained) {
            (true, _) if has_resumed => "the node takes new jobs again",
            (true, _) => "the drain has ended; palisade status says when the chain shows that",
            (false, true) => "the node takes no new jobs and can be stopped; until then it votes",
            (false, false) => "the node takes no new jobs; palisade status says when it is drained",
        }
        .to_owned()
    });
    Ok(Exit::Ok)
}

/// Drains the node, calls `restart`, and lets the node take jobs again.
pub(super) fn while_drained(context: &Context, restart: impl FnOnce() -> Result<()>) -> Result<()> {
    check_quorum(context)?;
    // The restart is short, and a chain of up to three validators could otherwise never have one.
    context.output.progress("jobs that need this validator wait until it has restarted");
    let args = |off: bool| DrainArgs { off, force: !off, no_wait: false };
    change_drain(context, &args(false))?;
    let restarted = restart();
    let resumed = change_drain(context, &args(true)).and_then(|_| wait_until_resumed(context));
    restarted.and(resumed.map(drop))
}

/// Jobs that need the validator are refused for as long as the chain shows it as drained. Returns whether
/// that has ended in time.
fn wait_until_resumed(context: &Context) -> Result<bool> {
    let admin = context.admin_api()?;
    let deadline = Deadline::after(RESUME_TIMEOUT);
    let _task = Task::new("waiting for the chain to show the end of the drain");
    loop {
        let status: Status = admin.get("/v1/admin/status")?;
        if status.standing.is_none_or(|it| it.availability.state != AvailabilityState::Drained) {
            return Ok(true);
        }
        if deadline.passed() || matches!(status.sync, SyncStatus::Stalled { .. }) {
            return Ok(false);
        }
        std::thread::sleep(RESUME_POLL_INTERVAL);
    }
}

fn check_quorum(context: &Context) -> Result<()> {
    let admin = context.admin_api()?;
    Ok(quorum::check_stop(|| {
        Ok((admin.get("/v1/admin/status")?, admin.get("/v1/admin/validators")?))
    })?)
}

fn change_drain(context: &Context, args: &DrainArgs) -> Result<Drain> {
    if !args.off && !args.force {
        check_quorum(context)?;
    }
    let request = DrainRequest { on: !args.off, force: args.force };
    let signed = context.signed_admin_api(None)?;
    let ask = || signed.post::<Drain>("/v1/admin/quiesce", &request);
    let mut state = ask()?;
    let must_wait = |state: &Drain| request.on && !args.no_wait && state.quiet && !state.drained;
    let _task = Task::new("waiting for the node to finish its jobs");
    while must_wait(&state) {
        let status: Status = context.admin_api()?.get("/v1/admin/status")?;
        if let SyncStatus::Stalled { reason, .. } = status.sync {
            let hint =
                "No seat is missed while the chain stands still, so the node can be stopped.";
            return Err(Problem::new(ErrorCode::CheckCommitAge, reason).hint(hint).into());
        }
        std::thread::sleep(DRAIN_POLL_INTERVAL);
        state = ask()?;
    }
    if state.quiet != request.on {
        let found = if state.quiet { "is still draining" } else { "is not draining" };
        return Err(admin::false_response(format!("the node answers that it {found}")).into());
    }
    Ok(state)
}
