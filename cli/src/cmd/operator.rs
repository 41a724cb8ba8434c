//! The commands that run or administer a node, and therefore need Linux.

use anyhow::Result;
use clap::Subcommand;
use palisade_api::Exit;
use palisade_node::config::load::LoadedConfig;
use palisade_node::home::NodeHome as _;

use super::{Context, found, join, node, run_group, status, testnet, validator};
use crate::client::checkpoint::WithCheckpoint;
use crate::shared_options::SharedOption;

#[derive(Subcommand, Debug)]
pub(crate) enum OperatorCommand {
    /// Start a new chain, with this host as its first validator.
    ///
    /// Creates the keys and the genesis, starts the node, and prints an invitation. It can be interrupted and
    /// repeated.
    Found(found::FoundArgs),
    /// Make this host a validator of the chain to which you are invited.
    ///
    /// Creates the keys, starts the node, and prints your application. It bonds the stake once the members
    /// have voted and the money is there, which on a members' chain comes with the vote. The node then fetches the
    /// models, and gets voting power. The command can be interrupted and repeated.
    ///
    /// Without an invitation, it only registers a node that you have set up by hand, which also works with an
    /// operator key that is offline. If this home lacks the node's keys, it registers the node that it reaches
    /// through the admin socket or --admin-api.
    Join(join::JoinArgs),
    /// Run, check and maintain a node and its workers.
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Show whether the node is in sync and able to earn.
    ///
    /// The options also show a validator as the chain has it, the node's peers, and its remote signer.
    Status(status::StatusArgs),
    /// Manage a validator's stake, keys and earnings.
    Validator(WithCheckpoint<validator::ValidatorCommand>),
    /// Start and manage a test network on this machine.
    #[command(subcommand)]
    Testnet(palisade_testnet::cli::TestnetCommand),
    /// Watch a testnet handle jobs, faults and cheating validators.
    #[command(hide = !cfg!(feature = "byzantine"))]
    Demo(palisade_testnet::cli::DemoCommand),
}

pub(super) fn run(command: OperatorCommand, context: &Context) -> Result<Exit> {
    match command {
        OperatorCommand::Found(args) => found::run(context, &args),
        OperatorCommand::Join(args) => join::run(context, &args),
        OperatorCommand::Node(command) => node::run(context, command),
        OperatorCommand::Status(args) => status::run(context, &args),
        OperatorCommand::Validator(group) => run_group(context, &group, validator::run),
        OperatorCommand::Testnet(command) => testnet::run(context, command),
        OperatorCommand::Demo(command) => testnet::demo(context, command),
    }
}

impl Context {
    /// Loads the configuration and checks it, also against the home's chain if there is one.
    pub(crate) fn checked_config(&self) -> Result<LoadedConfig> {
        self.global.check_help_lists(SharedOption::Config);
        let loaded = self.home.load_config(self.global.config.as_deref())?;
        let has_chain = self.home.genesis_file().exists();
        let chain = has_chain.then(|| self.home.chain()).transpose()?;
        loaded.check(chain.as_ref().map(|chain| &*chain.genesis.chain_name))?;
        Ok(loaded)
    }
}
