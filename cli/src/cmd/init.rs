//! `palisade init`: creates the home directory of one node.

use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_keystore::file;
use palisade_node::config::check::{parse_moniker, parse_peer};
use palisade_node::config::{Config, NodeRole};
use palisade_node::home::Chain;
use palisade_protocol::digest::ChainId;
use palisade_sdk::CheckpointSource;
use serde::Serialize;

use super::Context;
use super::genesis::Founder;

#[derive(clap::Args, Debug)]
pub(crate) struct InitArgs {
    /// Genesis file of the chain.
    #[arg(long, value_name = "GENESIS")]
    chain: PathBuf,
    /// Expected hash of the genesis file, from somebody you trust.
    #[arg(long, value_name = "HEX")]
    genesis_hash: ChainId,
    /// Role of the node in the network.
    #[arg(long, value_enum)]
    role: NodeRole,
    /// Display name of the node in logs and status.
    #[arg(long, default_value = "palisade", value_parser = parse_moniker)]
    moniker: String,
    /// Recent checkpoint to start from, or the URL of a node that you trust to give one. By default,
    /// the node applies all blocks since genesis.
    #[arg(long, value_name = "SIZE:ROOT|URL")]
    checkpoint: Option<CheckpointSource>,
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

#[derive(Serialize)]
struct NewHome<'a> {
    schema: &'static str,
    home: String,
    chain_id: String,
    chain_name: &'a str,
}

/// Checks the genesis hash and writes `genesis.toml` and `node.toml`. Fails if either file exists.
pub(crate) fn run(context: &Context, args: &InitArgs) -> Result<Exit> {
    let chain = read_genesis(&args.chain, &args.genesis_hash)?;
    let home = &context.home;
    if home.genesis_file().exists() || home.config_file().exists() {
        refuse!(ErrorCode::HomeExists, "{}", home.root().display());
    }
    let mut config = Config::default();
    config.node.moniker.clone_from(&args.moniker);
    config.node.role = args.role;
    let checkpoint = super::node::fetch_checkpoint(context, args.checkpoint.as_ref())?;
    config.node.checkpoint = checkpoint.map(|checkpoint| checkpoint.to_string());
    config.net.persistent = peers(context, args, &chain.genesis.chain_name)?;
    if !args.listen.is_empty() {
        config.net.listen.clone_from(&args.listen);
    }
    config.check(Some(&chain.genesis.chain_name)).map_err(Problem::from)?;
    for warning in config.warnings(Some(&chain.genesis)) {
        context.output.progress(&format!("warning: {warning}"));
    }
    home.create(&chain.bytes)?;
    file::write_private(&home.config_file(), toml::to_string(&config)?.as_bytes())?;
    // A founder of the chain has created the node's keys earlier, for `palisade genesis entry`.
    let has_peer_key = context.home.peer_id()?.is_some();
    let document = NewHome {
        schema: "palisade.init/1",
        home: home.root().display().to_string(),
        chain_id: chain.id.to_string(),
        chain_name: &chain.genesis.chain_name,
    };
    context.output.document(&document, || {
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
        format!(
            "home {} for {}\nnext: {next}",
            home.root().display(),
            chain.genesis.chain_name
        )
    });
    Ok(Exit::Ok)
}

/// Reads a genesis file, which must have this hash.
pub(super) fn read_genesis(file: &Path, hash: &ChainId) -> Result<Chain> {
    let chain = Chain::from_user_file(file)?;
    if chain.id != *hash {
        let text = format!("--genesis-hash {hash} but the file has {}", chain.id);
        let hint =
            "Get the file and its hash again; palisade genesis check FILE shows its content.";
        return Err(Problem::new(ErrorCode::ConfigChain, text).hint(hint).into());
    }
    Ok(chain)
}

/// All peers from `--peer` and the entry files, except this home's own node.
fn peers(context: &Context, args: &InitArgs, chain_name: &str) -> Result<Vec<String>> {
    let mut peers = args.peer.clone();
    for path in &args.entries {
        peers.extend(Founder::read(path, chain_name)?.peers);
    }
    if let Some(own_id) = context.home.peer_id()? {
        peers.retain(|peer| !peer.ends_with(&format!("/p2p/{own_id}")));
    }
    Ok(peers)
}
