//! Stub for `palisade demo` in builds without the Cargo feature `byzantine`. The demo needs that
//! feature to make a validator misbehave.

use anyhow::Result;
use clap::Args;

use crate::cli::Context;
use crate::error;

/// Arguments of `palisade demo`, which returns an error in this build.
#[derive(Debug, Clone, Args)]
pub struct DemoCommand {
    /// The arguments that the demo has in other builds. They are ignored.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    pub arguments: Vec<String>,
}

impl DemoCommand {
    /// Returns an error that explains why there is no demo.
    ///
    /// # Errors
    /// Always, because this build has no byzantine profiles.
    pub fn run(self, _: &Context) -> Result<()> {
        Err(error::needs_byzantine_feature("the demo").into())
    }
}
