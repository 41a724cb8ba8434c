//! [`Context`]: what every command gets from the options that all of them accept.

#[cfg(node)]
mod node;

use std::io::IsTerminal as _;
use std::path::Path;

use anyhow::Result;
use palisade_api::txs::Heights;
use palisade_api::{ErrorCode, Problem};
use palisade_home::Home;
use palisade_records::Database;
use palisade_sdk::CheckpointSource;

use crate::client::checkpoint::CheckpointArg;
use crate::client::discovery::genesis_file;
use crate::client::node_client::NodeClient;
use crate::client::records;
use crate::global_options::Global;
use crate::output::Output;
use crate::shared_options::SharedOption;

/// Global options, home directory and output format of a command.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub(crate) global: Global,
    pub(crate) home: Home,
    pub(crate) output: Output,
    /// Whom a client asks when it cannot follow the validators.
    pub(crate) checkpoint: Option<CheckpointSource>,
}

impl Context {
    pub(crate) fn new(global: Global) -> Self {
        let output = Output { format: global.output, quiet: global.quiet };
        Self { home: Home::find(global.home.as_deref()), output, global, checkpoint: None }
    }

    pub(crate) fn with_checkpoint(&self, arg: &CheckpointArg) -> Result<Self> {
        let checkpoint = arg.or_from_environment().map(|text| text.parse()).transpose()?;
        Ok(Self { checkpoint, ..self.clone() })
    }

    /// Asks for confirmation on the terminal, unless `yes` is set.
    pub(crate) fn confirm(&self, yes: bool) -> Result<()> {
        if yes {
            return Ok(());
        }
        if !std::io::stdin().is_terminal() {
            let problem = Problem::new(ErrorCode::Usage, "there is no terminal to ask on");
            return Err(problem.hint("Repeat the command, and confirm with --yes.").into());
        }
        self.output.notice("type yes to continue:");
        let mut line = String::new();
        std::io::stdin().read_line(&mut line)?;
        if line.trim() != "yes" {
            let problem = Problem::new(ErrorCode::Usage, "not confirmed; nothing was done");
            return Err(problem.hint("Repeat the command, and type the whole word yes.").into());
        }
        Ok(())
    }

    /// Warns that a list from a node's index lacks the first heights of the chain.
    pub(crate) fn note_pruning(&self, covers: Heights) {
        if covers.from.0 > 1 {
            self.output.progress(&format!("note: this node covers only {covers}"));
        }
    }

    /// The database of the chain that the options or the home select. It needs no node, and connects when
    /// it is first used.
    pub(crate) fn database(&self) -> Result<Database> {
        records::open(&self.global, genesis_file(&self.global, &self.home).ok().as_deref())
    }

    /// As [`Self::database`], for the chain of this genesis file.
    pub(crate) fn database_of(&self, genesis_file: &Path) -> Result<Database> {
        records::open(&self.global, Some(genesis_file))
    }

    /// Creates a client for the node that the options or the home select.
    pub(crate) fn node_client(&self) -> Result<NodeClient> {
        self.global.check_help_lists(SharedOption::Api);
        Ok(NodeClient::new(&self.global, &self.home)?.with_checkpoint(self.checkpoint.clone()))
    }
}
