//! The configuration of a new home, for every role.

use std::path::PathBuf;

use anyhow::Result;
use palisade_api::Problem;
use palisade_home::ChainGenesis;
use palisade_net::PassKey;
use palisade_node::bootstrap::BootstrapConnection;
use palisade_node::config::check::{parse_moniker, parse_peer};
use palisade_node::config::{Config, NodeRole};
use palisade_protocol::digest::ChainId;
use palisade_protocol::history::Checkpoint;

use super::{ChainSource, check_hash, parse_genesis, required_hash};
use crate::cmd::chain::genesis::Founder;
use crate::cmd::member::invite::{self, Invitation};
use crate::cmd::net_address;
use crate::cmd::node::peers::without_own;
use crate::context::Context;

#[derive(clap::Args, Debug)]
pub(super) struct RoleArgs {
    /// Role of the node in the network.
    #[arg(long, value_enum)]
    role: NodeRole,
    /// Display name of the node in logs and status.
    #[arg(long, default_value = "palisade", value_parser = parse_moniker)]
    moniker: String,
    /// Address to listen on for peers, such as 0.0.0.0:8640, or a multiaddress; loopback by default.
    #[arg(long, value_name = "IP:PORT")]
    listen: Vec<String>,
    /// Peer to stay connected to, or its multiaddress. Without its id, it is asked for that now.
    #[arg(long, value_name = "[ID@]HOST:PORT", value_parser = parse_peer_argument)]
    peer: Vec<String>,
    /// Entry files from `palisade chain genesis entry`; their addresses are added as with --peer.
    #[arg(long, value_name = "ENTRY", num_args = 1..)]
    entries: Vec<PathBuf>,
}

/// Returns the text of `node.toml`, and what to do next.
pub(super) fn configure(
    context: &Context,
    args: &RoleArgs,
    chain: &ChainGenesis,
    checkpoint: Option<Checkpoint>,
    mut known_peers: Vec<String>,
) -> Result<(String, &'static str)> {
    let mut config = Config::default();
    config.node.moniker.clone_from(&args.moniker);
    config.node.role = args.role;
    config.node.checkpoint = checkpoint.map(|checkpoint| checkpoint.to_string());
    // A seed dials nobody, and the home of a client seldom has a node.
    if matches!(args.role, NodeRole::Seed | NodeRole::Client) {
        known_peers.clear();
    }
    // As for `join`: if the chain was found at private addresses, its other nodes have such addresses too.
    config.net.allow_private = net_address::are_private(&known_peers)?;
    config.net.persistent = peers(context, args, chain, known_peers)?;
    if !args.listen.is_empty() {
        config.net.listen = net_address::to_listeners(&args.listen);
    }
    config.check(Some(&chain.genesis.chain_name)).map_err(Problem::from)?;
    for warning in config.warnings(Some(&chain.genesis)) {
        context.output.progress(&format!("warning: {warning}"));
    }
    // A founder of the chain has created the node's keys earlier, for `palisade chain genesis entry`.
    let has_peer_key = context.home.peer_id()?.is_some();
    let next = match args.role {
        NodeRole::Validator if has_peer_key => {
            "palisade node sign-state --init-at 0, then palisade node run"
        }
        NodeRole::Validator => "palisade keys new --node, then palisade node run",
        NodeRole::Sentry => {
            "palisade keys new --role peer; name its validators in net.private_peer_ids of node.toml, then \
                 palisade node check --config-only"
        }
        NodeRole::Client => "palisade keys new --role wallet, or --role peer to run a node",
        _ => "palisade keys new --role peer, then palisade node run",
    };
    Ok((toml::to_string(&config)?, next))
}

/// Checks `[ID@]HOST:PORT` or a multiaddress, and returns it as it is.
pub(crate) fn parse_peer_argument(text: &str) -> Result<String, String> {
    if text.contains('@') || net_address::of_host_and_port(text).is_none() {
        for address in net_address::to_multiaddrs(text) {
            parse_peer(&address).map_err(|error| format!("{error}, or HOST:PORT"))?;
        }
    }
    Ok(text.to_owned())
}

/// Gets the genesis from a node's port for peers. `None` if `text` is no invitation and no such address.
pub(super) fn start_from_peer(
    context: &Context,
    text: &str,
    hash: Option<ChainId>,
) -> Result<Option<ChainSource>> {
    if text.trim_start().starts_with(invite::PREFIX) {
        let invitation: Invitation = text.parse()?;
        let chain =
            check_hash(invitation.fetch_chain(context)?, &hash.unwrap_or(invitation.chain))?;
        let Invitation { checkpoint, peers, key, .. } = invitation;
        return Ok(Some(ChainSource { chain, checkpoint: Some(checkpoint), peers, key }));
    }
    let Ok(address) = parse_peer_argument(text) else { return Ok(None) };
    let addresses = net_address::to_multiaddrs(&address);
    let (contact, chain) = download_genesis(context, required_hash(hash)?, &addresses, None)?;
    Ok(Some(ChainSource {
        chain,
        checkpoint: None,
        peers: with_peer_id(addresses, &contact),
        key: None,
    }))
}

pub(crate) fn download_genesis(
    context: &Context,
    chain: ChainId,
    addresses: &[String],
    key: Option<&PassKey>,
) -> Result<(BootstrapConnection, ChainGenesis)> {
    let mut contact = connect(context, chain, addresses, key)?;
    let bytes = context.output.while_busy("downloading the genesis", || contact.genesis())?;
    Ok((contact, parse_genesis(bytes)?))
}

fn connect(
    context: &Context,
    chain: ChainId,
    addresses: &[String],
    key: Option<&PassKey>,
) -> Result<BootstrapConnection> {
    context
        .output
        .while_busy("connecting to a node", || BootstrapConnection::open(chain, addresses, key))
}

/// The id that has answered is kept, so that later nobody else can pose as that peer.
fn with_peer_id(mut addresses: Vec<String>, contact: &BootstrapConnection) -> Vec<String> {
    for address in addresses.iter_mut().filter(|address| !address.contains("/p2p/")) {
        *address = format!("{address}/p2p/{}", contact.peer_id());
    }
    addresses
}

/// The multiaddresses of `[ID@]HOST:PORT`, each with the peer's id. The node is asked for that if it is missing.
pub(crate) fn identify_peer(context: &Context, chain: ChainId, text: &str) -> Result<Vec<String>> {
    let addresses = net_address::to_multiaddrs(text);
    if addresses.iter().all(|address| address.contains("/p2p/")) {
        return Ok(addresses);
    }
    let contact = connect(context, chain, &addresses, None)?;
    Ok(with_peer_id(addresses, &contact))
}

/// Adds the peers from `--peer` and the entry files, except this home's own node.
fn peers(
    context: &Context,
    args: &RoleArgs,
    chain: &ChainGenesis,
    mut peers: Vec<String>,
) -> Result<Vec<String>> {
    for text in &args.peer {
        peers.extend(identify_peer(context, chain.id, text)?);
    }
    for path in &args.entries {
        peers.extend(Founder::read(path, &chain.genesis.chain_name)?.peers);
    }
    without_own(context, &peers)
}
