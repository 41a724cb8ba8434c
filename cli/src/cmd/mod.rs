//! The subcommands of `palisade`. Each module implements one command or a few related ones, and
//! [`run`] dispatches to them. A command prints through its [`Context`] and returns the exit code.

pub(crate) mod account;
pub(crate) mod audit;
pub(crate) mod certs;
pub(crate) mod chain;
pub(crate) mod completions;
pub(crate) mod config;
pub(crate) mod doctor;
pub(crate) mod evidence;
pub(crate) mod explain;
pub(crate) mod genesis;
pub(crate) mod gov;
pub(crate) mod init;
pub(crate) mod job;
pub(crate) mod keys;
pub(crate) mod man;
pub(crate) mod model;
pub(crate) mod net;
pub(crate) mod node;
pub(crate) mod pool;
pub(crate) mod proof;
mod quorum;
mod registration;
pub(crate) mod sandbox;
mod sender;
pub(crate) mod sign_state;
pub(crate) mod signer;
pub(crate) mod stake;
mod stake_preview;
pub(crate) mod status;
pub(crate) mod testnet;
pub(crate) mod tx;
mod unsigned;
pub(crate) mod upgrade;
pub(crate) mod validator;
pub(crate) mod verify;
pub(crate) mod worker;

use std::io::IsTerminal as _;

use anyhow::Result;
use palisade_api::txs::Heights;
use palisade_api::{ErrorCode, Exit, refuse};
use palisade_node::config::load::LoadedConfig;
use palisade_node::home::Home;
use palisade_sdk::CheckpointSource;

use crate::cli::Command;
use crate::client::checkpoint::{CheckpointArg, WithCheckpoint};
use crate::client::node_client::NodeClient;
use crate::global_options::Global;
use crate::output::Output;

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

    /// Loads the configuration and checks it, also against the home's chain if there is one.
    pub(crate) fn checked_config(&self) -> Result<LoadedConfig> {
        let loaded = self.home.load_config(self.global.config.as_deref())?;
        let has_chain = self.home.genesis_file().exists();
        let chain = has_chain.then(|| self.home.chain()).transpose()?;
        loaded.check(chain.as_ref().map(|chain| &*chain.genesis.chain_name))?;
        Ok(loaded)
    }

    /// Asks for confirmation on the terminal, unless `yes` is set.
    pub(crate) fn confirm(&self, yes: bool) -> Result<()> {
        if yes {
            return Ok(());
        }
        if !std::io::stdin().is_terminal() {
            refuse!(ErrorCode::ApiBadRequest, "not a terminal: confirm with --yes");
        }
        self.output.notice("type yes to continue:");
        let mut line = String::new();
        std::io::stdin().read_line(&mut line)?;
        if line.trim() != "yes" {
            refuse!(ErrorCode::ApiBadRequest, "not confirmed; nothing was done");
        }
        Ok(())
    }

    /// Warns that a list from a node's index lacks the first heights of the chain.
    pub(crate) fn note_pruning(&self, covers: Heights) {
        if covers.from.0 > 1 {
            self.output.progress(&format!("note: this node covers only {covers}"));
        }
    }

    /// Creates a client for the node that the options or the home select.
    pub(crate) fn node_client(&self) -> Result<NodeClient> {
        Ok(NodeClient::new(&self.global, &self.home)?.with_checkpoint(self.checkpoint.clone()))
    }
}

/// Runs a command and returns its exit code.
pub(crate) fn run(command: Command, context: &Context) -> Result<Exit> {
    match command {
        Command::Init(args) => init::run(context, &args),
        Command::Genesis(command) => genesis::run(context, &command),
        Command::Node(command) => node::run(context, &command),
        Command::Worker(args) => worker::run(context, args),
        Command::Status(args) => status::run(context, &args),
        Command::Health(args) => status::health(context, &args),
        Command::Doctor(args) => doctor::run(context, &args),
        Command::Config(command) => config::run(context, &command),
        Command::Keys(command) => keys::run(context, &command),
        Command::SignState(command) => sign_state::run(context, &command),
        Command::Signer(command) => signer::run(context, &command),
        Command::Validator(group) => run_group(context, &group, validator::run),
        Command::Stake(group) => run_group(context, &group, stake::run),
        Command::Gov(group) => run_group(context, &group, gov::run),
        Command::Upgrade(command) => upgrade::run(context, &command),
        Command::Job(group) => run_group(context, &group, job::run),
        Command::Model(group) => run_group(context, &group, model::run),
        Command::Account(group) => run_group(context, &group, account::run),
        Command::Faucet(args) => account::faucet(context, &args),
        Command::Tx(group) => run_group(context, &group, tx::run),
        Command::Evidence(group) => run_group(context, &group, evidence::run),
        Command::Slash(command) => evidence::slashes(context, &command),
        Command::Proof(command) => proof::run(context, &command),
        Command::Verify(args) => verify::run(context, &args),
        Command::Audit(command) => audit::run(context, &command),
        Command::Chain(group) => run_group(context, &group, chain::run),
        Command::Net(command) => net::run(context, &command),
        Command::Pool(args) => pool::run(context, &args),
        Command::Certs(command) => certs::run(context, &command),
        Command::Sandbox(command) => sandbox::run(context, &command),
        Command::Drain(args) => net::drain(context, &args),
        Command::Explain(args) => explain::run(context, &args),
        Command::Completions(args) => completions::run(context, &args),
        Command::Man(args) => man::run(context, &args),
        Command::Testnet(command) => testnet::run(context, command),
        Command::Demo(command) => testnet::demo(context, command),
    }
}

fn run_group<C: clap::Subcommand>(
    context: &Context,
    group: &WithCheckpoint<C>,
    run: fn(&Context, &C) -> Result<Exit>,
) -> Result<Exit> {
    run(&context.with_checkpoint(&group.checkpoint)?, &group.command)
}
