//! `palisade init`: creates the home directory of a client or a node.

#[cfg(not(node))]
mod client;
#[cfg(node)]
mod node;

use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_home::Chain;
use palisade_keystore::file;
use palisade_protocol::digest::ChainId;
use palisade_protocol::history::Checkpoint;
use palisade_sdk::CheckpointSource;
use serde::Serialize;

#[cfg(not(node))]
use self::client::{RoleArgs, configure};
#[cfg(node)]
use self::node::{RoleArgs, configure};
use super::Context;

#[derive(clap::Args, Debug)]
pub(crate) struct InitArgs {
    /// Genesis file of the chain.
    #[arg(long, value_name = "GENESIS")]
    chain: PathBuf,
    /// Expected hash of the genesis file, from somebody you trust.
    #[arg(long, value_name = "HEX")]
    genesis_hash: ChainId,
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

/// Checks the genesis hash and writes `genesis.toml` and `node.toml`. Fails if either file exists.
pub(crate) fn run(context: &Context, args: &InitArgs) -> Result<Exit> {
    let chain = read_genesis(&args.chain, &args.genesis_hash)?;
    let home = &context.home;
    if home.genesis_file().exists() || home.config_file().exists() {
        refuse!(ErrorCode::HomeExists, "{}", home.root().display());
    }
    let checkpoint = fetch_checkpoint(context, args.checkpoint.as_ref())?;
    let (config, next) = configure(context, &args.role, &chain, checkpoint)?;
    home.create(&chain.bytes)?;
    file::write_private(&home.config_file(), config.as_bytes())?;
    let document = NewHome {
        schema: "palisade.init/1",
        home: home.root().display().to_string(),
        chain_id: chain.id.to_string(),
        chain_name: &chain.genesis.chain_name,
    };
    context.output.document(&document, || {
        format!("home {} for {}\nnext: {next}", home.root().display(), chain.genesis.chain_name)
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

/// A URL is asked only once, and the configuration gets its answer.
pub(super) fn fetch_checkpoint(
    context: &Context,
    source: Option<&CheckpointSource>,
) -> Result<Option<Checkpoint>> {
    let tls = crate::client::node_client::tls(&context.global, &context.home);
    source.map(|source| Ok(source.clone().with_tls(tls).fetch()?)).transpose()
}
