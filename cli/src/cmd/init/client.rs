//! The configuration of a new home, in a binary without the node.

use anyhow::Result;
use palisade_home::ChainGenesis;
use palisade_protocol::history::Checkpoint;

use crate::context::Context;

#[derive(clap::Args, Debug)]
pub(super) struct RoleArgs {
    /// The roles of a node need Linux.
    #[arg(long, value_parser = ["client"], default_value = "client")]
    role: String,
}

/// Returns the text of `node.toml`, and what to do next.
pub(super) fn configure(
    _: &Context,
    args: &RoleArgs,
    _: &ChainGenesis,
    checkpoint: Option<Checkpoint>,
    _peers: Vec<String>,
) -> Result<(String, &'static str)> {
    let mut text = format!("[node]\nrole = \"{}\"\n", args.role);
    text.extend(checkpoint.map(|checkpoint| format!("checkpoint = \"{checkpoint}\"\n")));
    Ok((text, "palisade keys new --role wallet"))
}
