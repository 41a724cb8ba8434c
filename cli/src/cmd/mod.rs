//! The subcommands of `palisade`. Each module implements one command or a few related ones, and
//! [`run()`] dispatches to them. A command prints through its [`Context`] and returns the exit code.

pub(crate) mod account;
pub(crate) mod audit;
pub(crate) mod chain;
pub(crate) mod completions;
pub(crate) mod database;
pub(crate) mod decisions;
mod entry_file;
pub(crate) mod explain;
mod export_lines;
#[cfg(node)]
pub(crate) mod found;
pub(crate) mod gateway;
pub(crate) mod gov;
pub(crate) mod init;
pub(crate) mod job;
#[cfg(node)]
pub(crate) mod join;
pub(crate) mod keys;
pub(crate) mod man;
pub(crate) mod member;
pub(crate) mod model;
#[cfg(node)]
mod net_address;
#[cfg(node)]
pub(crate) mod node;
#[cfg(node)]
pub(crate) mod operator;
pub(crate) mod proof;
mod quorum;
#[cfg(node)]
mod registration;
pub(crate) mod run;
mod sender;
#[cfg(node)]
mod setup;
mod stake_preview;
#[cfg(node)]
pub(crate) mod status;
#[cfg(node)]
pub(crate) mod testnet;
mod unsigned;
#[cfg(node)]
pub(crate) mod validator;
pub(crate) mod verify;

use std::fs::OpenOptions;
use std::io::{ErrorKind, IsTerminal as _, Write as _};
use std::path::Path;

use anyhow::Result;
use palisade_api::txs::Heights;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_home::Home;
use palisade_records::Database;
use palisade_sdk::CheckpointSource;

use crate::cli::Command;
use crate::client::checkpoint::{CheckpointArg, WithCheckpoint};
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
    checkpoint: Option<CheckpointSource>,
}

impl Context {
    pub(crate) fn new(global: Global) -> Self {
        let output = Output { format: global.output, quiet: global.quiet };
        Self { home: Home::find(global.home.as_deref()), output, global, checkpoint: None }
    }

    fn with_checkpoint(&self, arg: &CheckpointArg) -> Result<Self> {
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

/// Runs a command and returns its exit code.
pub(crate) fn run(command: Command, context: &Context) -> Result<Exit> {
    match command {
        Command::Run(args) => run::run(context, &args),
        Command::Init(args) => init::run(context, &args),
        Command::Keys(command) => keys::run(context, &command),
        Command::Gov(group) => run_group(context, &group, gov::run),
        Command::Member(group) => run_group(context, &group, member::run),
        Command::Job(group) => run_group(context, &group, job::run),
        Command::Model(group) => run_group(context, &group, model::run),
        Command::Gateway(args) => gateway::run(context, &args),
        Command::Account(group) => run_group(context, &group, account::run),
        Command::Decisions(command) => decisions::run(context, &command),
        Command::Database(command) => database::run(context, &command),
        Command::Proof(command) => proof::run(context, &command),
        Command::Verify(args) => verify::run(context, &args),
        Command::Audit(args) => audit::run(context, &args),
        Command::Chain(group) => run_group(context, &group, chain::run),
        #[cfg(node)]
        Command::Operator(command) => operator::run(command, context),
        Command::Explain(args) => explain::run(context, &args),
        Command::Completions(args) => completions::run(context, &args),
        Command::Man(args) => man::run(context, &args),
    }
}

fn run_group<C: clap::Subcommand>(
    context: &Context,
    group: &WithCheckpoint<C>,
    run: fn(&Context, &C) -> Result<Exit>,
) -> Result<Exit> {
    run(&context.with_checkpoint(&group.checkpoint)?, &group.command)
}

/// Creates a file with default permissions. Fails if the file exists.
fn write_new(path: &Path, bytes: &[u8]) -> Result<()> {
    let file = OpenOptions::new().write(true).create_new(true).open(path);
    match file.and_then(|mut file| file.write_all(bytes)) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            refuse!(ErrorCode::FileExists, "{}", path.display())
        }
        Err(error) => {
            refuse!(ErrorCode::FileUnreadable, "cannot write {}: {error}", path.display())
        }
    }
}
