//! `palisade net …` prints peers, bans and firewall rules;
//! `palisade drain` stops the node from taking jobs.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use clap::Subcommand;
use palisade_api::admin::{Drain, DrainRequest};
use palisade_api::network::{Ban, Peer, PeerList};
use palisade_api::status::{Status, SyncStatus};
use palisade_api::validators::ValidatorList;
use palisade_api::{ErrorCode, Exit, Problem, printable};
use palisade_clock::timestamp::rfc3339;
use palisade_net::{JsonPeerStore, PeerStore as _};
use palisade_node::firewall::{self, Firewall, ServicePort, Subnet};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::units::Amount;
use palisade_terminal::Task;
use serde::Serialize;

use super::Context;
use super::chain::list_lines;
use crate::admin;
use crate::client::node_client::NodeClient;
use crate::output::from_error;

/// Interval between requests while `drain` waits.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Subcommand, Debug)]
pub(crate) enum NetCommand {
    /// List the peers of this node, and those that it has banned.
    Peers,
    /// Let this node into a members' chain for three weeks, with an invitation.
    ///
    /// `join` and `init` do this by themselves. Use it for a home that was restored with new keys, or whose
    /// invitation has expired. The node may be running.
    Pass {
        /// The line that `palisade invite` has printed.
        invitation: String,
    },
    /// Print firewall rules for this node: palisade net firewall | nft -f -
    ///
    /// The rules limit floods, and leave the port for peers open to all unless the node has sentries. On a
    /// members' chain, the node itself refuses peers without a pass.
    Firewall(FirewallArgs),
}

#[derive(clap::Args, Debug)]
pub(crate) struct FirewallArgs {
    /// Syntax of the rules.
    #[arg(long, value_enum, default_value_t)]
    format: RuleFormat,
    /// Also drop everything that is not for this node, except for the ports of --keep.
    #[arg(long, requires = "keep")]
    lockdown: bool,
    /// Port of another service that stays open, such as tcp/22 for SSH; repeat for more.
    #[arg(long, value_name = "PROTOCOL/PORT", requires = "lockdown")]
    keep: Vec<ServicePort>,
    /// Address or subnet of the workers that may reach a broker on this host. Can be repeated.
    #[arg(long = "worker", value_name = "CIDR", conflicts_with = "bans")]
    workers: Vec<Subnet>,
    /// Print only the commands that update the banned addresses in rules that are already loaded.
    #[arg(long, conflicts_with_all = ["lockdown", "format"])]
    bans: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
enum RuleFormat {
    /// For nft -f.
    #[default]
    Nft,
    /// For nft -j -f.
    Json,
}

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

pub(crate) fn run(context: &Context, command: &NetCommand) -> Result<Exit> {
    match command {
        NetCommand::Peers => print_peers(context),
        NetCommand::Pass { invitation } => super::invite::use_for_passes(context, invitation),
        NetCommand::Firewall(args) if args.bans => print_banned_addresses(context),
        NetCommand::Firewall(args) => print_firewall(context, args),
    }
}

fn peer_table(peers: &[Peer]) -> String {
    let rows = list_lines(peers, peer_line);
    if peers.is_empty() {
        return rows;
    }
    format!(
        "{:<54} {:<20} {:<9} {:<9} {:>7} GOSSIP\n{rows}",
        "PEER ID", "VALIDATOR", "ROLE", "DIRECTION", "SCORE"
    )
}

fn peer_line(Peer { peer_id, name, role, direction, score, state, .. }: &Peer) -> String {
    let name = printable(name.as_deref().unwrap_or("-"));
    format!("{:<54} {name:<20} {role:<9} {direction:<9} {score:>7.1} {state}", printable(peer_id))
}

/// Names the validators of `set` that are neither this node's `own` nor that of a peer. Empty if there are none.
fn unconnected_line(
    set: &[(ValidatorId, String)],
    own: Option<ValidatorId>,
    peers: &[Peer],
) -> String {
    let connected: Vec<_> = peers.iter().filter_map(|peer| peer.validator).chain(own).collect();
    let unconnected = set.iter().filter(|(id, _)| !connected.contains(id));
    let names: Vec<_> = unconnected.map(|(_, name)| name.as_str()).collect();
    if names.is_empty() {
        return String::new();
    }
    format!("\nvalidators without a direct connection: {}", names.join(", "))
}

fn ban_line(Ban { peer_id, until, reason, .. }: &Ban) -> String {
    format!(
        "\n{:<54} banned until {} {}",
        printable(peer_id),
        rfc3339(until.0 / 1_000),
        printable(reason)
    )
}

/// Prints the running node's response to `GET /v1/peers`.
fn print_peers(context: &Context) -> Result<Exit> {
    // Prefer the admin API, because anonymous callers see no addresses. If the local admin socket
    // fails, fall back to the public API; if an explicit `--admin-api` fails, report the error.
    let is_remote = context.global.admin_api.is_some();
    let has_socket = context.global.api.is_none() && context.home.admin_socket().exists();
    let mut public_node = None;
    let list: PeerList = match (is_remote || has_socket).then(|| admin::get(context, "/v1/peers")) {
        Some(peers) if is_remote || peers.is_ok() => peers?,
        _ => {
            let node = public_node.insert(context.node_client()?);
            // Fails if a different node answers at the address of this home's node.
            node.status()?;
            node.transport.peers()?
        }
    };
    context.output.document(&list, || {
        let bans: String = list.bans.iter().map(ban_line).collect();
        // The peers are worth showing even if the node cannot list the validators.
        let unconnected = fetch_unconnected_line(context, public_node.as_ref(), &list.peers);
        let unconnected = unconnected.unwrap_or_else(|error| {
            format!("\nthe validators are not known: {}", printable(&from_error(&error).detail))
        });
        format!("{}{bans}{unconnected}", peer_table(&list.peers))
    });
    Ok(Exit::Ok)
}

/// Asks the API that has listed the peers: that of `public_node`, or else the admin API.
fn fetch_unconnected_line(
    context: &Context,
    public_node: Option<&NodeClient>,
    peers: &[Peer],
) -> Result<String> {
    let status: Status = match public_node {
        Some(node) => node.status()?,
        None => admin::get(context, "/v1/admin/status")?,
    };
    let list: ValidatorList = match public_node {
        Some(node) => node.transport.validators()?,
        None => admin::get(context, "/v1/admin/validators")?,
    };
    let in_set = list.validators.iter().filter(|row| row.power > Amount::ZERO);
    let set: Vec<_> = in_set.map(|row| (row.id, row.label())).collect();
    Ok(unconnected_line(&set, status.validator, peers))
}

fn print_firewall(context: &Context, args: &FirewallArgs) -> Result<Exit> {
    let config = context.checked_config()?.config;
    let kept = args.keep.iter().copied().collect();
    let rules = Firewall::new(&config, args.lockdown.then_some(&kept), &args.workers)?;
    if args.lockdown && config.workers.is_some() && args.workers.is_empty() {
        context.output.progress(
            "warning: if the broker runs on this host, admit its workers with --worker CIDR",
        );
    }
    let metrics = config.metrics.listen;
    if !metrics.ip().is_loopback() && !config.metrics_use_tls(metrics) {
        context.output.progress(
            "warning: metrics.listen is open to other hosts without TLS, but these rules block remote access to its port",
        );
    }
    let document = rules.to_json();
    context.output.document(&document, || match args.format {
        RuleFormat::Nft => rules.to_text(),
        RuleFormat::Json => document.to_string(),
    });
    Ok(Exit::Ok)
}

#[derive(Serialize)]
struct BannedAddresses {
    schema: &'static str,
    banned: Vec<BannedAddress>,
}

#[derive(Serialize)]
struct BannedAddress {
    address: IpAddr,
    /// Unix time in milliseconds.
    until: u64,
}

/// Prints the firewall commands that update the banned IP addresses, which are those with several
/// banned peers (see `palisade_net::banned_addresses`). The bans are read from the node's data directory, so
/// the node need not be running.
fn print_banned_addresses(context: &Context) -> Result<Exit> {
    let bans = JsonPeerStore::new(context.home.data_dir())
        .load_bans()
        .map_err(|error| Problem::from_storage_error(&error))?;
    let now_ms = palisade_clock::wall().0;
    let banned = palisade_net::banned_addresses(&bans, now_ms);
    let rows = banned.iter().map(|(&address, &until)| BannedAddress { address, until });
    let document =
        BannedAddresses { schema: "palisade.banned-addresses/1", banned: rows.collect() };
    context.output.document(&document, || firewall::bans::to_text(&banned, now_ms));
    Ok(Exit::Ok)
}

/// Runs `palisade drain`: the node keeps voting but takes no new jobs, until `--off` is given or
/// the node restarts. Waits until it can be stopped. The API calls this operation `quiesce`.
pub(crate) fn drain(context: &Context, args: &DrainArgs) -> Result<Exit> {
    let state = change_drain(context, args)?;
    context.output.document(&state, || {
        match (args.off, state.drained) {
            (true, _) => "the node takes new jobs again",
            (false, true) => "the node takes no new jobs and can be stopped; until then it votes",
            (false, false) => "the node takes no new jobs; palisade status says when it is drained",
        }
        .to_owned()
    });
    Ok(Exit::Ok)
}

/// Drains the node, calls `restart`, and lets the node take jobs again.
pub(super) fn while_drained(context: &Context, restart: impl FnOnce() -> Result<()>) -> Result<()> {
    super::quorum::check_stop(context)?;
    // The restart is short, and a chain of up to three validators could otherwise never have one.
    context.output.progress("jobs that need this validator wait until it has restarted");
    let args = |off: bool| DrainArgs { off, force: !off, no_wait: false };
    change_drain(context, &args(false))?;
    let restarted = restart();
    restarted.and(change_drain(context, &args(true)).map(drop))
}

fn change_drain(context: &Context, args: &DrainArgs) -> Result<Drain> {
    if !args.off && !args.force {
        super::quorum::check_stop(context)?;
    }
    let request = DrainRequest { on: !args.off, force: args.force };
    let ask = || admin::post::<Drain>(context, None, "/v1/admin/quiesce", &request);
    let mut state = ask()?;
    let must_wait = |state: &Drain| request.on && !args.no_wait && state.quiet && !state.drained;
    let _task = Task::new("waiting for the node to finish its jobs");
    while must_wait(&state) {
        let status: Status = admin::get(context, "/v1/admin/status")?;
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

#[cfg(test)]
mod tests {
    use palisade_api::network::{Direction, PeerState, Role};
    use palisade_protocol::digest::Digest;
    use palisade_protocol::units::Height;

    use super::*;

    const fn id(seed: u8) -> ValidatorId {
        ValidatorId(Digest([seed; 32]))
    }

    fn bob() -> Peer {
        Peer {
            peer_id: "12D3".to_owned(),
            validator: Some(id(2)),
            name: Some("bob".to_owned()),
            role: Role::Validator,
            direction: Direction::Inbound,
            score: 0.0,
            state: PeerState::Open,
            height: Height::ZERO,
            rate_limited: 0,
            agent: String::new(),
            address: None,
        }
    }

    #[test]
    fn the_header_is_above_its_columns() {
        let table = peer_table(&[bob()]);
        let (header, row) = table.split_once('\n').unwrap();
        assert_eq!(header.find("VALIDATOR"), row.find("bob"));
        assert_eq!(header.find("GOSSIP"), row.find("open"));
        assert_eq!(peer_table(&[]), "none");
    }

    #[test]
    fn other_validators_without_a_connection_are_named() {
        let set = [(1, "ada"), (2, "bob"), (3, "cyd")].map(|(n, name)| (id(n), name.to_owned()));
        let line = unconnected_line(&set, Some(id(1)), &[bob()]);
        assert_eq!(line, "\nvalidators without a direct connection: cyd");
        assert_eq!(unconnected_line(&set[..2], Some(id(1)), &[bob()]), "");
    }
}
