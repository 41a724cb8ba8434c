//! `palisade status`: shows the state of a node, its validator, its peers or its signer.

mod peers;
mod probe;

use anyhow::Result;
use clap::ArgGroup;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_operating::checks::{first_failing_check, network_warnings, passes_all_checks};
use palisade_operating::health::{
    self, Goal, WATCH_INTERVAL, check_has_started, fetch_explained, is_home_of_client,
    wait_for_start, wait_until, warn_of_expiry,
};

use self::probe::HealthProbe;
use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::operator::status::{format_status, print_halt, print_outcome, print_status};
use crate::operator::{signer, validator};
use crate::output::Format;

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
    until: Option<GoalArg>,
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
enum GoalArg {
    Synced,
    Earning,
}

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
    let host = context.host();
    match args.until {
        Some(_) => wait_for_start(host)?,
        None => health::check_not_starting(host)?,
    }
    if let Some(halt) = health::halt(host) {
        return Ok(print_halt(context, &halt));
    }
    if let Some(goal) = args.until {
        let goal = match goal {
            GoalArg::Synced => Goal::Synced,
            GoalArg::Earning => Goal::Earning,
        };
        return Ok(print_outcome(context, &wait_until(host, goal)?, args.why));
    }
    let node = context.node_client()?;
    if args.watch {
        return watch(context, &node, args);
    }
    let status = fetch_explained(host, &node.transport)?;
    // The home of a client has no node, and may show that of this host.
    if args.check || !is_home_of_client(host) {
        check_has_started(host)?;
    }
    print_status(context, &status, args.why);
    warn_of_expiry(host);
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

fn watch(context: &Context, node: &NodeClient, args: &StatusArgs) -> Result<Exit> {
    if context.output.format == Format::Json {
        refuse!(ErrorCode::ApiBadRequest, "--watch needs --output jsonl or human");
    }
    let mut last_height = None;
    loop {
        let status = fetch_explained(context.host(), &node.transport)?;

        if last_height != Some(status.height) {
            context.output.event(&status, &format_status(&status, args.why));
            last_height = Some(status.height);
        }
        std::thread::sleep(WATCH_INTERVAL);
    }
}
