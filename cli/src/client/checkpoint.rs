//! The option `--checkpoint` of commands that pay, or that verify what a node says.
//!
//! It is not an option of every command: `verify` and `init` have their own, which never come from
//! the environment.

use clap::{Args, Subcommand};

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
