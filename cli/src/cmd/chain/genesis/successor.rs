//! `palisade chain genesis export` and `adopt`; the work is in [`palisade_node::successor`].

use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_membership::genesis::read_genesis;
use palisade_node::successor::{Adoption, StoppedChain};
use palisade_operating::backup::progress;
use palisade_protocol::digest::ChainId;
use serde::Serialize;

use super::summary::print_summary;
use crate::context::Context;
use crate::output::write_new;

#[derive(clap::Args, Debug)]
pub(crate) struct ExportArgs {
    /// Name of the successor chain: a-z, 0-9 and -.
    #[arg(long)]
    name: String,
    /// Members, monikers or ids of the validators to leave out. Their stake returns to their operators, and their
    /// members lose the right to validate.
    #[arg(long, value_name = "VALIDATOR", value_delimiter = ',')]
    without: Vec<String>,
    /// File to write the genesis to.
    #[arg(long, value_name = "FILE", default_value = "successor.toml")]
    to: PathBuf,
    /// Export even if this node is known to lack the last blocks.
    #[arg(long)]
    force: bool,
}

pub(super) fn export(context: &Context, args: &ExportArgs) -> Result<Exit> {
    let stopped = StoppedChain::open(&context.home, &context.checked_config()?.config)?;
    if !args.force {
        stopped.check_is_newest()?;
    }
    let without = args.without.iter().map(|name| stopped.find_validator(name));
    let successor = stopped.successor(&args.name, &without.collect::<Result<_>>()?)?;
    write_new(&args.to, &successor.bytes)?;
    let next = format!(
        "this is the state after height {}; if the other operators have the same hash, each runs\n  \
         palisade chain genesis adopt {} --genesis-hash HASH",
        stopped.state.height(),
        args.to.display()
    );
    print_summary(context, &successor.genesis, &args.to, &next)
}

#[derive(Serialize)]
struct Adopted<'a> {
    schema: &'static str,
    chain_id: String,
    chain_name: &'a str,
    old_data: String,
    missing_tiles: u64,
}

pub(super) fn adopt(context: &Context, file: &Path, hash: &ChainId) -> Result<Exit> {
    let successor = read_genesis(file, hash)?;
    let loaded = context.checked_config()?;
    let chain_name = &successor.genesis.chain_name;
    if context.home.chain()?.id == successor.id {
        let problem =
            Problem::new(ErrorCode::HomeExists, format!("it has the genesis of {chain_name}"));
        return Err(problem.hint("If you have copied that there, put the old one back first. Otherwise: palisade node run.").into());
    }
    let Adoption { old_data, missing_tiles } = StoppedChain::open(&context.home, &loaded.config)?
        .adopt(&successor, &loaded, &mut progress())?;
    if missing_tiles > 0 {
        context.output.progress(&format!(
            "warning: {missing_tiles} tiles of the history are missing; the node will ask its peers"
        ));
    }
    let chain_id = successor.id.to_string();
    let old_data = old_data.display().to_string();
    let text = format!(
        "the home is on {chain_name}; the old chain's data is in {old_data}\nnext: palisade node run"
    );
    let document = Adopted {
        schema: "palisade.genesis-adopt/1",
        chain_id,
        chain_name,
        old_data,
        missing_tiles,
    };
    context.output.document(&document, || text);
    Ok(Exit::Ok)
}
