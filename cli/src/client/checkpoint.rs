//! The option `--checkpoint` of commands that pay, or that verify what a node says.
//!
//! It is not an option of every command: `verify` and `init` have their own, which never come from
//! the environment.

use anyhow::Result;
use clap::{Args, Subcommand};
use palisade_home::Home;
use palisade_protocol::history::Checkpoint;
use palisade_sdk::CheckpointSource;

use super::node_client::tls;
use crate::global_options::Global;

#[derive(Args, Debug)]
pub(crate) struct CheckpointArg {
    /// A recent checkpoint from somebody you trust, or the URL of a site or node that you trust. You need
    /// one if this machine has not used the chain for a long time. The default is $PALISADE_CHECKPOINT.
    #[arg(long, global = true, value_name = "SIZE:ROOT|URL")]
    checkpoint: Option<String>,
}

impl CheckpointArg {
    pub(crate) fn or_from_environment(&self) -> Option<String> {
        let variable = || std::env::var("PALISADE_CHECKPOINT").ok().filter(|text| !text.is_empty());
        self.checkpoint.clone().or_else(variable)
    }
}

#[derive(Args, Debug)]
pub(crate) struct WithCheckpoint<C: Subcommand> {
    #[command(flatten)]
    pub(crate) checkpoint: CheckpointArg,
    #[command(subcommand)]
    pub(crate) command: C,
}

/// A URL is asked only once, and the configuration gets its answer.
pub(crate) fn fetch_checkpoint(
    global: &Global,
    home: &Home,
    source: Option<&CheckpointSource>,
) -> Result<Option<Checkpoint>> {
    let tls = tls(global, home);
    source.map(|source| Ok(source.clone().with_tls(tls).fetch()?)).transpose()
}
