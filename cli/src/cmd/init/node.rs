//! The configuration of a new home, for every role.

use std::path::PathBuf;

use anyhow::Result;
use palisade_api::Problem;
use palisade_home::ChainGenesis;
use palisade_membership::genesis::check_hash;
use palisade_node::config::check::parse_moniker;
use palisade_node::config::{Config, NodeRole};
use palisade_operating::address;
use palisade_operating::founding::entry::Founder;
use palisade_operating::invitation::{self, Invitation};
use palisade_operating::peers::{
    download_genesis, identify_peer, parse_peer_argument, with_peer_id, without_own,
};
use palisade_protocol::digest::ChainId;
use palisade_protocol::history::Checkpoint;

use super::{ChainSource, required_hash};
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
    config.net.allow_private = address::are_private(&known_peers)?;
    config.net.persistent = peers(context, args, chain, known_peers)?;
    if !args.listen.is_empty() {
        config.net.listen = address::to_listeners(&args.listen);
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

/// Gets the genesis from a node's port for peers. `None` if `text` is no invitation and no such address.
pub(super) fn start_from_peer(text: &str, hash: Option<ChainId>) -> Result<Option<ChainSource>> {
    if text.trim_start().starts_with(invitation::PREFIX) {
        let invitation: Invitation = text.parse()?;
        let chain = check_hash(invitation.fetch_chain()?, &hash.unwrap_or(invitation.chain))?;
        let Invitation { checkpoint, peers, key, .. } = invitation;
        return Ok(Some(ChainSource { chain, checkpoint: Some(checkpoint), peers, key }));
    }
    let Ok(address) = parse_peer_argument(text) else { return Ok(None) };
    let addresses = address::to_multiaddrs(&address);
    let (contact, chain) = download_genesis(required_hash(hash)?, &addresses, None)?;
    Ok(Some(ChainSource {
        chain,
        checkpoint: None,
        peers: with_peer_id(addresses, &contact),
        key: None,
    }))
}

/// Adds the peers from `--peer` and the entry files, except this home's own node.
fn peers(
    context: &Context,
    args: &RoleArgs,
    chain: &ChainGenesis,
    mut peers: Vec<String>,
) -> Result<Vec<String>> {
    for text in &args.peer {
        peers.extend(identify_peer(chain.id, text)?);
    }
    for path in &args.entries {
        peers.extend(Founder::read(path, &chain.genesis.chain_name)?.peers);
    }
    without_own(&context.home, &peers)
}
