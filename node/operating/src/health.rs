//! Gets a node's status, explains it with what only its home knows, and waits until the node is ready.

use std::time::Duration;

use anyhow::Result;
use palisade_api::status::{Check, Status};
use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_clock::Deadline;
use palisade_keystore::KeyRole;
use palisade_membership::grants::minimum_bond;
use palisade_node::certificates::{self, Expiry};
use palisade_node::config::NodeRole;
use palisade_node::doctor::{self, DoctorVerdict};
use palisade_node::home::NodeHome as _;
use palisade_node::run::HaltFile;
use palisade_sdk::Transport;
use palisade_terminal::{Task, notice};

use crate::admin::AdminApi;
use crate::checks::{
    check_role, find_failing, first_failing_check, lacks_workers, needs_person, obstacle_to_earning,
};
use crate::host::Host;
use crate::models::ModelProgress;
use crate::obstacle::{self, Obstacle};

/// Interval between the requests of whoever follows a status.
pub const WATCH_INTERVAL: Duration = Duration::from_millis(250);

/// How long to wait for a node that does not answer, and has not locked this home. Its process may
/// have been launched just now, or may start on another host.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(30);

const STARTING: &str = "starting; its log shows whether it replays blocks or waits for a snapshot";

/// What to wait for.
#[derive(Clone, Copy, Debug)]
pub enum Goal {
    Synced,
    Earning,
}

/// How a wait has ended.
#[derive(Debug)]
pub enum WaitOutcome {
    /// The first status that meets the goal.
    Reached(Box<Status>),
    Halted(Box<HaltFile>),
}

/// Why the node of this home has halted, unless it has been started since.
pub fn halt(host: Host<'_>) -> Option<HaltFile> {
    if host.is_node_named { None } else { HaltFile::read(host.home) }
}

/// Fails while the node of this home starts, and cannot answer yet.
pub fn check_not_starting(host: Host<'_>) -> Result<(), Problem> {
    if !is_starting(host) {
        return Ok(());
    }
    Err(Problem::new(ErrorCode::ApiNotReady, format!("the node is {STARTING}"))
        .hint("palisade status --until synced"))
}

fn is_starting(host: Host<'_>) -> bool {
    !host.is_node_named && host.home.is_starting()
}

/// Waits until the node answers or has halted. One that shows no sign of a start gets half a minute.
pub fn wait_for_start(host: Host<'_>) -> Result<()> {
    let deadline = Deadline::after(LAUNCH_TIMEOUT);
    let task = Task::new("waiting for the node");
    loop {
        if is_starting(host) {
            task.detail(format!("it is {STARTING}"));
        } else {
            if halt(host).is_some() || deadline.passed() {
                return Ok(());
            }
            // Its address is known for certain only after its start.
            let node = host.frontend.public_api()?;
            let answers = node.answers_within(deadline.remaining()) && !is_starting(host);
            if answers || has_expired_certificate(host) {
                return Ok(());
            }
            task.detail(format!("{} does not answer", node.url()));
        }
        std::thread::sleep(WATCH_INTERVAL);
    }
}

/// Warns of the certificates in this home that somebody has to renew soon.
pub fn warn_of_expiry(host: Host<'_>) {
    for row in own_expiries(host).iter().map(doctor::certificates::row) {
        if row.verdict != DoctorVerdict::Pass {
            notice(&format!("warning: {}: {}", row.found, row.remedy));
        }
    }
}

/// Whether the API of this home's node has a certificate that no client accepts any more.
fn has_expired_certificate(host: Host<'_>) -> bool {
    let now = palisade_clock::unix_seconds();
    own_expiries(host).iter().any(|it| it.is_needed_by_all_clients() && it.seconds < now)
}

fn own_expiries(host: Host<'_>) -> Vec<Expiry> {
    let loaded = host.home.load_config(host.config_file).ok();
    let loaded = loaded.filter(|_| !host.is_node_named);
    loaded.map(|it| certificates::expiries(host.home, &it.config.api)).unwrap_or_default()
}

/// Gets the node's status. Only the admin API shows its pool, so that is asked too if this user can.
pub fn fetch(host: Host<'_>, node: &Transport) -> Result<Status> {
    if has_expired_certificate(host) {
        return Ok(host.frontend.admin_api()?.get("/v1/admin/status")?);
    }
    let public = node.status()?;
    if !public.checks.iter().any(|check| check.check == "workers") {
        return Ok(public);
    }
    let admin = host.frontend.admin_api()?;
    match admin.get::<Status>("/v1/admin/status") {
        Ok(private) if private.peer_id == public.peer_id => Ok(private),
        Err(error) if matches!(admin, AdminApi::Remote(_)) => Err(error.into()),
        _ => Ok(public),
    }
}

/// As [`fetch`], and says what keeps the node from being registered. The node cannot know that, because it does
/// not know its next operator. This home does, if it has the operator's key.
pub fn fetch_explained(host: Host<'_>, node: &Transport) -> Result<Status> {
    let mut status = fetch(host, node)?;
    if host.is_node_named {
        return Ok(status);
    }
    let account = || Some(host.find_key(KeyRole::Operator).ok()??.public().ok()?.address());
    let reason = status.reason;
    let problem = if reason == Some(ErrorCode::CheckRegistered)
        && let Some(account) = account()
    {
        let bond = minimum_bond(node)?;
        Obstacle::find(node, &status, account, bond)?.map(|it| it.problem())
    } else if reason == Some(ErrorCode::CheckRightEnded) {
        Some(obstacle::after_removal(&node.members()?, account()))
    } else {
        None
    };
    if let Some(problem) = problem {
        status.reason = Some(problem.code);
        for check in status.checks.iter_mut().filter(|check| check.code == reason) {
            check.code = Some(problem.code);
            check.fix = Some(problem.hint.clone());
            check.detail.clone_from(&problem.detail);
        }
    }
    Ok(status)
}

/// Waits until the node meets the goal, or halts. Fails if somebody has to act first.
pub fn wait_until(host: Host<'_>, goal: Goal) -> Result<WaitOutcome> {
    let node = &host.frontend.public_api()?;
    let mut models = ModelProgress::default();
    let mut waiting: Option<(Option<ErrorCode>, Task)> = None;
    loop {
        if let Some(halt) = halt(host) {
            return Ok(WaitOutcome::Halted(Box::new(halt)));
        }
        let status = fetch_explained(host, node)?;
        check_has_started(host)?;
        if matches!(goal, Goal::Earning) {
            check_role(&status)?;
        }
        let failing: Vec<&Check> = status.checks.iter().filter(|check| !check.ok).collect();
        // What a node says of its validator means little until it has the newest state.
        let sync = failing.iter().copied().find(|check| check.check == "sync");
        // The node names this check before `sync` only if it is why no blocks come.
        let doppelganger = find_failing(status.reason, &status.checks)
            .filter(|check| check.code == Some(ErrorCode::CheckDoppelganger));
        let obstacle = sync.map(|sync| doppelganger.unwrap_or(sync)).or(match goal {
            Goal::Synced => None,
            Goal::Earning if status.can_earn => None,
            Goal::Earning => obstacle_to_earning(&failing),
        });
        let Some(obstacle) = obstacle else {
            return Ok(WaitOutcome::Reached(Box::new(status)));
        };
        if needs_person(obstacle) {
            return Err(first_failing_check(obstacle.code, &status.checks).into());
        }
        if sync.is_none() && !lacks_workers(obstacle) && models.show(node, &status)? {
            waiting = None;
        } else {
            waiting.take_if(|(code, _)| *code != obstacle.code);
            let start = || Task::new(format!("waiting for {}", printable(&obstacle.check)));
            let (_, task) = waiting.get_or_insert_with(|| (obstacle.code, start()));
            task.detail(printable(&obstacle.detail));
        }
        std::thread::sleep(WATCH_INTERVAL);
    }
}

pub fn is_home_of_client(host: Host<'_>) -> bool {
    let loaded = host.home.load_config(host.config_file);
    loaded.is_ok_and(|loaded| loaded.config.node.role == NodeRole::Client)
}

/// Fails if the address of the node comes from the configuration of a home whose node has not started,
/// because another node has then answered.
pub fn check_has_started(host: Host<'_>) -> Result<()> {
    let home = host.home;
    if !host.is_node_named && home.config_file().exists() && !home.api_file().exists() {
        let home = home.root().display();
        refuse!(
            ErrorCode::ApiUnreachable,
            "the node of {home} is not running; another one has its address"
        );
    }
    Ok(())
}
