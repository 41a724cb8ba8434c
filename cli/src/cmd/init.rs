//! `palisade init`: creates the home directory of a client or a node.

#[cfg(not(node))]
mod client;
#[cfg(node)]
mod node;

use std::path::PathBuf;

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_home::ChainGenesis;
use palisade_keystore::file;
use palisade_membership::genesis::{check_hash, parse_genesis, read_genesis};
use palisade_protocol::digest::ChainId;
use palisade_protocol::history::Checkpoint;
use palisade_sdk::CheckpointSource;
use palisade_terminal::while_busy;
use serde::Serialize;

#[cfg(not(node))]
use self::client::{RoleArgs, configure};
#[cfg(node)]
use self::node::{RoleArgs, configure};
use crate::client::checkpoint::fetch_checkpoint;
use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::global_options::Global;

#[derive(clap::Args, Debug)]
pub(crate) struct InitArgs {
    /// Genesis file of the chain, or where to get it: a node's HOST:PORT for peers, the URL of its API, or a
    /// line from `palisade member invite`, which also has the hash, a checkpoint and peers.
    #[arg(long, value_name = "FILE|ADDRESS|INVITATION")]
    chain: PathBuf,
    /// Expected hash of the genesis file, from somebody you trust. The node that sends the file need not be
    /// trusted.
    #[arg(long, value_name = "HEX")]
    genesis_hash: Option<ChainId>,
    /// Recent checkpoint to start from, or the URL of a node that you trust to give one. By default,
    /// the node applies all blocks since genesis.
    #[arg(long, value_name = "SIZE:ROOT|URL")]
    checkpoint: Option<CheckpointSource>,
    #[command(flatten)]
    role: RoleArgs,
}

#[derive(Serialize)]
struct NewHome<'a> {
    schema: &'static str,
    home: String,
    chain_id: String,
    chain_name: &'a str,
}

/// What `--chain` leads to.
struct ChainSource {
    chain: ChainGenesis,
    checkpoint: Option<Checkpoint>,
    /// Multiaddresses with peer ids.
    peers: Vec<String>,
    /// The key of an invitation to a members' chain.
    #[cfg(node)]
    key: Option<palisade_net::PassKey>,
}

/// Checks the genesis hash and writes `genesis.toml` and `node.toml`. Fails if either file exists.
pub(crate) fn run(context: &Context, args: &InitArgs) -> Result<Exit> {
    let start = find_start(context, args)?;
    let ChainSource { chain, checkpoint, peers, .. } = start;
    let home = &context.home;
    if home.genesis_file().exists() || home.config_file().exists() {
        refuse!(ErrorCode::HomeExists, "{}", home.root().display());
    }
    let checkpoint =
        fetch_checkpoint(&context.global, home, args.checkpoint.as_ref())?.or(checkpoint);
    let (config, next) = configure(context, &args.role, &chain, checkpoint, peers)?;
    home.create(&chain.bytes)?;
    #[cfg(node)]
    palisade_operating::invitation::store_key(home, start.key.as_ref())?;
    file::write_private(&home.config_file(), config.as_bytes())?;
    let document = NewHome {
        schema: "palisade.init/1",
        home: home.root().display().to_string(),
        chain_id: chain.id.to_string(),
        chain_name: &chain.genesis.chain_name,
    };
    context.output.document(&document, || {
        let name = &chain.genesis.chain_name;
        format!("created the home {} for the chain {name}\nnext: {next}", home.root().display())
    });
    Ok(Exit::Ok)
}

fn find_start(context: &Context, args: &InitArgs) -> Result<ChainSource> {
    let address = args.chain.to_str().filter(|_| !args.chain.exists());
    #[cfg(node)]
    if let Some(text) = address
        && let Some(start) = node::start_from_peer(text, args.genesis_hash)?
    {
        return Ok(start);
    }
    let hash = required_hash(args.genesis_hash)?;
    let chain = match address.filter(|text| text.contains("://")) {
        Some(url) => {
            let global = Global { api: Some(url.to_owned()), ..context.global.clone() };
            let node = NodeClient::new(&global, &context.home)?;
            let download = || node.transport.get_bytes("/v1/genesis");
            let bytes = while_busy("downloading the genesis", download)?;
            check_hash(parse_genesis(bytes)?, &hash)?
        }
        None => read_genesis(&args.chain, &hash)?,
    };
    Ok(ChainSource {
        chain,
        checkpoint: None,
        peers: Vec::new(),
        #[cfg(node)]
        key: None,
    })
}

/// Anybody can run a node with a genesis of their own, so the hash never comes from a node.
fn required_hash(hash: Option<ChainId>) -> Result<ChainId, Problem> {
    hash.ok_or_else(|| {
        Problem::new(ErrorCode::Usage, "--genesis-hash is missing").hint(
            "Ask an operator that you trust for it: palisade chain show prints the chain's id.",
        )
    })
}
