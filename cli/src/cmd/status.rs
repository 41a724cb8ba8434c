//! `palisade status`: shows the state of a node, its validator, its peers or its signer.

mod peers;
mod probe;

use std::time::Duration;

use anyhow::Result;
use clap::ArgGroup;
use palisade_api::pool::{Worker, WorkerPool};
use palisade_api::status::{Check, CheckScope, GovernanceStatus, Status, StatusSchema};
use palisade_api::validators::AvailabilityState;
use palisade_api::{ErrorCode, Exit, Problem, printable, refuse};
use palisade_clock::Deadline;
use palisade_keystore::KeyRole;
use palisade_node::certificates::{self, Expiry};
use palisade_node::config::NodeRole;
use palisade_node::doctor::{self, DoctorVerdict};
use palisade_node::home::NodeHome as _;
use palisade_node::run::HaltFile;
use palisade_sdk::faulty_node;
use palisade_terminal::{GOOD, Task, Text, WARNING};
use serde::Serialize;

use self::probe::HealthProbe;
use crate::admin;
use crate::client::node_client::NodeClient;
use crate::cmd::join::models::ModelProgress;
use crate::cmd::join::obstacle::{self, Obstacle};
use crate::cmd::{member, setup};
use crate::context::Context;
use crate::operator::signer;
use crate::output::Format;
use crate::text::describe_deadline;

/// Interval between status requests with `--watch` and `--until`.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// How long `--until` waits for a node that does not answer, and has not locked this home. Its process may
/// have been launched just now, or may start on another host.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(30);
const STARTING: &str = "starting; its log shows whether it replays blocks or waits for a snapshot";

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("subject").conflicts_with_all(["check", "why", "watch", "until"]))]
pub(crate) struct StatusArgs {
    /// Exit with code 8 if a check fails: this node cannot earn all its rewards, another validator is missing,
    /// or no job can run.
    #[arg(long)]
    check: bool,
    /// List every failing check with its remedy, and every worker.
    #[arg(long)]
    why: bool,
    /// Print the status again at every new height; --check then has no effect.
    #[arg(long)]
    watch: bool,
    /// Wait until the node is synced, or can earn. Exit with code 8 if the operator has to act first.
    #[arg(long, value_enum, value_name = "STATE", conflicts_with_all = ["check", "watch"])]
    until: Option<Goal>,
    /// Show a validator's state, stake, earnings and held slashes, and its next step. Give its id or the name
    /// of its member; by default it is this node's own.
    #[arg(long, value_name = "ID", group = "subject")]
    validator: Option<Option<String>>,
    /// List the node's peers, and those that it has banned.
    #[arg(long, group = "subject")]
    peers: bool,
    /// Show the keys of the remote signer, and the last height that it has signed. The node need not run.
    #[arg(long, group = "subject")]
    signer: bool,
    /// For supervisors: print only `ok`, or exit with code 4.
    #[arg(long, value_enum, value_name = "STATE", group = "subject")]
    probe: Option<HealthProbe>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Goal {
    Synced,
    Earning,
}

/// The checks that can come to pass without this node's operator.
const PASSING_BY_THEMSELVES: [ErrorCode; 20] = [
    ErrorCode::CheckActive,
    ErrorCode::CheckAttested,
    ErrorCode::CheckAvailable,
    ErrorCode::CheckBroker,
    ErrorCode::CheckChainTime,
    ErrorCode::CheckClock,
    ErrorCode::CheckCommitAge,
    ErrorCode::CheckDoppelganger,
    ErrorCode::CheckHeldSlash,
    ErrorCode::CheckKeys,
    ErrorCode::CheckModelsMissing,
    ErrorCode::CheckNoModels,
    ErrorCode::CheckPeers,
    ErrorCode::CheckRefused,
    ErrorCode::CheckSentries,
    ErrorCode::CheckSigning,
    ErrorCode::CheckSync,
    ErrorCode::CheckTurns,
    ErrorCode::CheckWatermark,
    ErrorCode::CheckWorkers,
];

pub(crate) fn run(context: &Context, args: &StatusArgs) -> Result<Exit> {
    check_node_is_meant(context, args)?;
    match (&args.validator, args.probe) {
        (Some(id), _) => validator::run(context, id.as_deref()),
        (None, Some(kind)) => probe::run(context, kind),
        (None, None) if args.peers => peers::run(context),
        (None, None) if args.signer => signer::show_status(context),
        (None, None) => show_node(context, args),
    }
}

/// Refuses to answer for this home's node when `--admin-api` names another one.
fn check_node_is_meant(context: &Context, args: &StatusArgs) -> Result<(), Problem> {
    if context.global.admin_api.is_none() {
        return Ok(());
    }
    let asks_public_api = args.probe.is_some() || args.validator == Some(None);
    let hint = if args.signer {
        "Run the command on that node's host."
    } else if asks_public_api && context.global.api.is_none() {
        "Name that node's public API: --api URL."
    } else {
        return Ok(());
    };
    let text = "--probe, --validator and --signer do not ask the node that --admin-api names";
    Err(Problem::new(ErrorCode::Usage, text).hint(hint))
}

fn show_node(context: &Context, args: &StatusArgs) -> Result<Exit> {
    if args.until.is_some() {
        wait_for_start(context)?;
    } else if is_starting(context) {
        let problem = Problem::new(ErrorCode::ApiNotReady, format!("the node is {STARTING}"));
        return Err(problem.hint("palisade status --until synced").into());
    }
    if let Some(exit) = print_halt(context) {
        return Ok(exit);
    }
    let node = context.node_client()?;
    if args.watch {
        return watch(context, &node, args);
    }
    if let Some(goal) = args.until {
        return Ok(print_reached(context, wait_until(context, &node, goal)?, args.why));
    }
    let status = fetch_explained(context, &node)?;
    // The home of a client has no node, and may show that of this host.
    if args.check || !is_home_of_client(context) {
        check_has_started(context)?;
    }
    print_status(context, &status, args.why);
    warn_of_expiry(context);
    if !args.check || passes_all_checks(&status) {
        return Ok(Exit::Ok);
    }
    let reason = status.reason.or_else(|| network_warnings(&status).find_map(|check| check.code));
    let problem = first_failing_check(reason, &status.checks);
    Ok(match context.output.format {
        // The text of the status has the detail and the hint already.
        Format::Human => context.output.problem_code(&problem),
        Format::Json | Format::Jsonl => context.output.problem(&problem),
    })
}

/// False with `--api`, which may name another node.
fn is_starting(context: &Context) -> bool {
    context.global.api.is_none() && context.home.is_starting()
}

/// Waits until the node answers or has halted. One that shows no sign of a start gets [`LAUNCH_TIMEOUT`].
fn wait_for_start(context: &Context) -> Result<()> {
    let deadline = Deadline::after(LAUNCH_TIMEOUT);
    let task = Task::new("waiting for the node");
    loop {
        if is_starting(context) {
            task.detail(format!("it is {STARTING}"));
        } else {
            let has_halted =
                context.global.api.is_none() && HaltFile::read(&context.home).is_some();
            if has_halted || deadline.passed() {
                return Ok(());
            }
            // Its address is known for certain only after its start.
            let node = context.node_client()?.transport;
            let answers = node.answers_within(deadline.remaining()) && !is_starting(context);
            if answers || has_expired_certificate(context) {
                return Ok(());
            }
            task.detail(format!("{} does not answer", node.url()));
        }
        std::thread::sleep(WATCH_INTERVAL);
    }
}

fn print_status(context: &Context, status: &Status, why: bool) {
    let style = if passes_all_checks(status) { GOOD } else { WARNING };
    context
        .output
        .styled_document(status, || Text::with_headline(style, &format_status(status, why)));
}

fn is_validator(status: &Status) -> bool {
    status.role == NodeRole::Validator.name()
}

fn is_healthy(status: &Status) -> bool {
    status.reason.is_none() && (status.can_earn || !is_validator(status))
}

/// The failing checks that are about other nodes. No command waits for them, or refuses because of them.
fn network_warnings(status: &Status) -> impl Iterator<Item = &Check> {
    status.checks.iter().filter(|check| !check.ok && check.scope == CheckScope::Network)
}

fn passes_all_checks(status: &Status) -> bool {
    is_healthy(status) && network_warnings(status).next().is_none()
}

/// Warns of the certificates in this home that somebody has to renew soon.
fn warn_of_expiry(context: &Context) {
    for row in own_expiries(context).iter().map(doctor::certificates::row) {
        if row.verdict != DoctorVerdict::Pass {
            context.output.notice(&format!("warning: {}: {}", row.found, row.remedy));
        }
    }
}

/// Whether the API of this home's node has a certificate that no client accepts any more.
fn has_expired_certificate(context: &Context) -> bool {
    let now = palisade_clock::unix_seconds();
    own_expiries(context).iter().any(|it| it.is_needed_by_all_clients() && it.seconds < now)
}

/// Empty with `--api`, which may name another node.
fn own_expiries(context: &Context) -> Vec<Expiry> {
    let loaded = context.home.load_config(context.global.config.as_deref()).ok();
    let loaded = loaded.filter(|_| context.global.api.is_none());
    loaded.map(|it| certificates::expiries(&context.home, &it.config.api)).unwrap_or_default()
}

/// Gets the node's status. Only the admin API shows its pool, so that is asked too if this user can.
pub(super) fn fetch(context: &Context, node: &NodeClient) -> Result<Status> {
    if has_expired_certificate(context) {
        return admin::get(context, "/v1/admin/status");
    }
    let public = node.status()?;
    if !public.checks.iter().any(|check| check.check == "workers") {
        return Ok(public);
    }
    match admin::get::<Status>(context, "/v1/admin/status") {
        Ok(private) if private.peer_id == public.peer_id => Ok(private),
        Err(error) if context.global.admin_api.is_some() => Err(error),
        _ => Ok(public),
    }
}

/// As [`fetch`], and says what keeps the node from being registered. The node cannot know that, because it does
/// not know its next operator. This home does, if it has the operator's key.
fn fetch_explained(context: &Context, node: &NodeClient) -> Result<Status> {
    let mut status = fetch(context, node)?;
    if context.global.api.is_some() {
        return Ok(status);
    }
    let account =
        || Some(setup::find_key(context, KeyRole::Operator).ok()??.public().ok()?.address());
    let reason = status.reason;
    let problem = if reason == Some(ErrorCode::CheckRegistered)
        && let Some(account) = account()
    {
        let bond = member::minimum_bond(node)?;
        Obstacle::find(node, &status, account, bond)?.map(|it| it.problem())
    } else if reason == Some(ErrorCode::CheckRightEnded) {
        Some(obstacle::after_removal(&node.transport.members()?, account()))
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

fn needs_person(check: &Check) -> bool {
    !check.ok
        && check.scope != CheckScope::Network
        && check.code.is_none_or(|code| !PASSING_BY_THEMSELVES.contains(&code))
}

fn lacks_workers(check: &Check) -> bool {
    check.code == Some(ErrorCode::CheckWorkers)
}

/// The failing check to show. A lack of workers comes before the others that pass by themselves, because a
/// newcomer gets neither models nor voting power without a worker.
fn obstacle_to_earning<'a>(failing: &[&'a Check]) -> Option<&'a Check> {
    let needing_person = failing.iter().find(|check| needs_person(check));
    let workers = failing.iter().find(|check| lacks_workers(check));
    needing_person.or(workers).or(failing.first()).copied()
}

/// Fails if the node could not earn even if it were registered, until somebody repairs it.
pub(super) fn check_fit_to_register(status: &Status) -> Result<(), Problem> {
    check_role(status)?;
    let mut checks = status.checks.iter();
    let broken = checks.find(|it| needs_person(it) && it.code != Some(ErrorCode::CheckRegistered));
    broken.map_or(Ok(()), |check| Err(first_failing_check(check.code, &status.checks)))
}

fn check_role(status: &Status) -> Result<(), Problem> {
    if is_validator(status) {
        return Ok(());
    }
    let text = format!("a node with the role {} earns nothing", printable(&status.role));
    Err(Problem::new(ErrorCode::Usage, text).hint(
        "Set role = \"validator\" in node.toml, or wait with palisade status --until synced.",
    ))
}

/// See [`wait_until`].
pub(super) fn wait_until_earning(context: &Context, node: &NodeClient) -> Result<Option<Status>> {
    wait_until(context, node, Goal::Earning)
}

pub(super) fn print_when_earning(context: &Context, node: &NodeClient) -> Result<Exit> {
    Ok(print_reached(context, wait_until_earning(context, node)?, false))
}

fn print_reached(context: &Context, status: Option<Status>, why: bool) -> Exit {
    let Some(status) = status else { return Exit::Unavailable };
    print_status(context, &status, why);
    Exit::Ok
}

/// Returns the first status that meets the goal. If the node halts, prints why and returns `None`.
fn wait_until(context: &Context, node: &NodeClient, goal: Goal) -> Result<Option<Status>> {
    let mut models = ModelProgress::default();
    let mut waiting: Option<(Option<ErrorCode>, Task)> = None;
    loop {
        if print_halt(context).is_some() {
            return Ok(None);
        }
        let status = fetch_explained(context, node)?;
        check_has_started(context)?;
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
            return Ok(Some(status));
        };
        if needs_person(obstacle) {
            return Err(first_failing_check(obstacle.code, &status.checks).into());
        }
        if sync.is_none() && !lacks_workers(obstacle) && models.show(context, node, &status)? {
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

fn is_home_of_client(context: &Context) -> bool {
    let loaded = context.home.load_config(context.global.config.as_deref());
    loaded.is_ok_and(|loaded| loaded.config.node.role == NodeRole::Client)
}

/// Fails if the address of the node comes from the configuration of a home whose node has not started,
/// because another node has then answered.
fn check_has_started(context: &Context) -> Result<()> {
    let home = &context.home;
    if context.global.api.is_none() && home.config_file().exists() && !home.api_file().exists() {
        let home = home.root().display();
        refuse!(
            ErrorCode::ApiUnreachable,
            "the node of {home} is not running; another one has its address"
        );
    }
    Ok(())
}

fn find_failing(code: Option<ErrorCode>, checks: &[Check]) -> Option<&Check> {
    checks.iter().find(|check| !check.ok && check.code == code)
}

/// The code of the failing check with its detail, because one code can have several causes.
fn describe_reason(reason: ErrorCode, checks: &[Check]) -> String {
    match find_failing(Some(reason), checks) {
        Some(check) => format!("{reason}: {}", check.detail),
        None => reason.to_string(),
    }
}

/// Converts the first failing check, whose code is `reason`, to an error.
fn first_failing_check(reason: Option<ErrorCode>, checks: &[Check]) -> Problem {
    let failing = find_failing(reason, checks);
    let problem = match reason {
        Some(code) => Problem::new(code, failing.map_or("", |check| &check.detail)),
        None => faulty_node("the node cannot earn, and names no reason"),
    };
    let hint = failing.and_then(|check| check.fix.as_deref()).map(printable);
    let hint = hint.unwrap_or_else(|| problem.hint.clone());
    problem.hint(hint).exit(Exit::CheckFailed)
}

#[derive(Serialize)]
struct Halted<'a> {
    schema: StatusSchema,
    can_earn: bool,
    halted: &'a HaltFile,
}

/// Prints the halt reason and returns the exit code if the node of this home has halted and has
/// not been started since. Does nothing with `--api`, which may name another node.
fn print_halt(context: &Context) -> Option<Exit> {
    if context.global.api.is_some() {
        return None;
    }
    let halt = HaltFile::read(&context.home)?;
    context.output.document(
        &Halted { schema: StatusSchema, can_earn: false, halted: &halt },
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
    Some(Exit::Unavailable)
}

/// Formats the status as text; `with_checks` adds every failing check and its remedy.
fn format_status(status: &Status, with_checks: bool) -> String {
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

fn watch(context: &Context, node: &NodeClient, args: &StatusArgs) -> Result<Exit> {
    if context.output.format == Format::Json {
        refuse!(ErrorCode::ApiBadRequest, "--watch needs --output jsonl or human");
    }
    let mut last_height = None;
    loop {
        let status = fetch_explained(context, node)?;

        if last_height != Some(status.height) {
            context.output.event(&status, &format_status(&status, args.why));
            last_height = Some(status.height);
        }
        std::thread::sleep(WATCH_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_workers_is_shown_before_the_activation_that_it_blocks() {
        let failed = |name: &str, code: ErrorCode| Check {
            check: name.to_owned(),
            scope: CheckScope::Seats,
            ok: false,
            code: Some(code),
            detail: String::new(),
            fix: None,
        };
        let active = failed("active", ErrorCode::CheckActive);
        let workers = failed("workers", ErrorCode::CheckWorkers);
        let disk = failed("disk", ErrorCode::CheckDisk);
        assert_eq!(obstacle_to_earning(&[&active]).unwrap().check, "active");
        assert_eq!(obstacle_to_earning(&[&active, &workers]).unwrap().check, "workers");
        assert_eq!(obstacle_to_earning(&[&active, &workers, &disk]).unwrap().check, "disk");
    }

    /// Goal: the error on stderr has the code of the failing check.
    #[test]
    fn the_first_failing_check_becomes_the_error() {
        let check = |name: &str, code: Option<ErrorCode>, detail: &str| Check {
            check: name.to_owned(),
            scope: CheckScope::Seats,
            ok: code.is_none(),
            code,
            detail: detail.to_owned(),
            fix: None,
        };
        let reason = Some(ErrorCode::CheckQuiesce);
        let checks = [check("keys", None, "found"), check("quiesce", reason, "drained")];
        let problem = first_failing_check(reason, &checks);
        assert_eq!((problem.code, problem.exit_code), (ErrorCode::CheckQuiesce, 8));
        assert_eq!(
            (problem.detail.as_str(), problem.hint.as_str()),
            ("drained", "palisade node drain --off")
        );
        // A node of another release can have checks that this one does not know.
        let unknown = first_failing_check(Some(ErrorCode::parse("check.new")), &[]);
        assert_eq!((unknown.code.as_str(), unknown.exit_code), ("check.new", 8));
    }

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

    #[test]
    fn an_absent_validator_keeps_nobody_from_joining() {
        let check = Check {
            check: "validators".to_owned(),
            scope: CheckScope::Network,
            ok: false,
            code: Some(ErrorCode::CheckValidators),
            detail: String::new(),
            fix: None,
        };
        assert!(!needs_person(&check));
    }
}
