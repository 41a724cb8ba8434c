//! The configuration of a new home, for every role.

use std::path::PathBuf;

use anyhow::Result;
use palisade_api::Problem;
use palisade_home::Chain;
use palisade_node::config::check::{parse_moniker, parse_peer};
use palisade_node::config::{Config, NodeRole};
use palisade_protocol::history::Checkpoint;

use crate::cmd::Context;
use crate::cmd::genesis::Founder;

#[derive(clap::Args, Debug)]
pub(super) struct RoleArgs {
    /// Role of the node in the network.
    #[arg(long, value_enum)]
    role: NodeRole,
    /// Display name of the node in logs and status.
    #[arg(long, default_value = "palisade", value_parser = parse_moniker)]
    moniker: String,
    /// Address to listen on for peers, such as /ip4/0.0.0.0/udp/8640/quic-v1; loopback by default.
    #[arg(long, value_name = "MULTIADDR")]
    listen: Vec<String>,
    /// Peers to stay connected to, each ending in /p2p/<peer id>.
    #[arg(long, value_name = "MULTIADDR", value_parser = parse_peer)]
    peer: Vec<String>,
    /// Entry files from `palisade genesis entry`; their addresses are added as with --peer.
    #[arg(long, value_name = "ENTRY", num_args = 1..)]
    entries: Vec<PathBuf>,
}

/// Returns the text of `node.toml`, and what to do next.
pub(super) fn configure(
    context: &Context,
    args: &RoleArgs,
    chain: &Chain,
    checkpoint: Option<Checkpoint>,
) -> Result<(String, &'static str)> {
    let mut config = Config::default();
    config.node.moniker.clone_from(&args.moniker);
    config.node.role = args.role;
    config.node.checkpoint = checkpoint.map(|checkpoint| checkpoint.to_string());
    config.net.persistent = peers(context, args, &chain.genesis.chain_name)?;
    if !args.listen.is_empty() {
        config.net.listen.clone_from(&args.listen);
    }
    config.check(Some(&chain.genesis.chain_name)).map_err(Problem::from)?;
    for warning in config.warnings(Some(&chain.genesis)) {
        context.output.progress(&format!("warning: {warning}"));
    }
    // A founder of the chain has created the node's keys earlier, for `palisade genesis entry`.
    let has_peer_key = context.home.peer_id()?.is_some();
    let next = match args.role {
        NodeRole::Validator if has_peer_key => {
            "palisade sign-state init --floor 0, then palisade node run"
        }
        NodeRole::Validator => "palisade keys init, then palisade node run",
        NodeRole::Sentry => {
            "palisade keys new --role peer; name its validators in net.private_peer_ids of node.toml, then \
                 palisade net check"
        }
        NodeRole::Client => "palisade keys new --role wallet, or --role peer to run a node",
        _ => "palisade keys new --role peer, then palisade node run",
    };
    Ok((toml::to_string(&config)?, next))
}

/// All peers from `--peer` and the entry files, except this home's own node.
fn peers(context: &Context, args: &RoleArgs, chain_name: &str) -> Result<Vec<String>> {
    let mut peers = args.peer.clone();
    for path in &args.entries {
        peers.extend(Founder::read(path, chain_name)?.peers);
    }
    if let Some(own_id) = context.home.peer_id()? {
        peers.retain(|peer| !peer.ends_with(&format!("/p2p/{own_id}")));
    }
    Ok(peers)
}
