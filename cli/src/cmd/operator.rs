//! The commands that run or administer a node, and therefore need Linux.

use anyhow::Result;
use clap::Subcommand;
use palisade_api::Exit;
use palisade_node::config::load::LoadedConfig;
use palisade_node::home::NodeHome as _;

use super::{
    Context, certs, config, doctor, found, genesis, invite, join, net, node, pool, run_group,
    sandbox, sign_state, signer, status, testnet, upgrade, validator, worker,
};
use crate::client::checkpoint::WithCheckpoint;

#[derive(Subcommand, Debug)]
pub(crate) enum OperatorCommand {
    /// Start a new chain, with this host as its first validator.
    ///
    /// Creates the keys and the genesis, starts the node, and prints an invitation. It can be interrupted and
    /// repeated.
    Found(found::FoundArgs),
    /// Print an invitation with which others can join this chain.
    Invite(invite::InviteArgs),
    /// Make this host a validator of the chain to which you are invited.
    ///
    /// Creates the keys, starts the node, and prints your application. It bonds the stake once the members
    /// have voted and the money is there, which on a members' chain comes with the vote. The node then fetches the
    /// models, and gets voting power. The command can be interrupted and repeated.
    Join(join::JoinArgs),
    /// Create the genesis file of a new or a restarted chain.
    #[command(subcommand)]
    Genesis(genesis::GenesisCommand),
    /// Run a node, and back up, restore, reset or check its data.
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Run a validator's jobs on this host, as one of its workers.
    ///
    /// A worker needs no home directory and cannot sign transactions. After SIGTERM or SIGINT it finishes its jobs
    /// and exits. A second signal stops it at once, and other workers take over.
    Worker(worker::WorkerArgs),
    /// Show whether the node is in sync and able to earn.
    Status(status::StatusArgs),
    /// Check liveness or readiness and report it as an exit code.
    Health(status::HealthArgs),
    /// Check whether this host can run a validator.
    Doctor(doctor::DoctorArgs),
    /// Print or check a node's configuration.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Inspect or create the record that prevents double signing.
    #[command(subcommand)]
    SignState(sign_state::SignStateCommand),
    /// Keep the consensus key in a remote signer.
    #[command(subcommand)]
    Signer(signer::SignerCommand),
    /// Register a validator, and manage its stake and keys.
    Validator(WithCheckpoint<validator::ValidatorCommand>),
    /// Try the next release, and prepare this host to switch to it.
    #[command(subcommand)]
    Upgrade(upgrade::UpgradeCommand),
    /// List peers and bans, or generate firewall rules.
    #[command(subcommand)]
    Net(net::NetCommand),
    /// Issue TLS certificates for the node's API and its administrators.
    #[command(subcommand)]
    Certs(certs::CertsCommand),
    /// Add and remove a validator's workers.
    Pool(pool::PoolArgs),
    /// Try out the sandbox that runs jobs, or print its rules.
    #[command(subcommand)]
    Sandbox(sandbox::SandboxCommand),
    /// Take no new jobs, and wait until the node can be stopped.
    ///
    /// The node keeps voting meanwhile.
    Drain(net::DrainArgs),
    /// Start and manage a test network on this machine.
    #[command(subcommand)]
    Testnet(palisade_testnet::cli::TestnetCommand),
    /// Watch a testnet handle jobs, faults and cheating validators.
    Demo(palisade_testnet::cli::DemoCommand),
}

pub(super) fn run(command: OperatorCommand, context: &Context) -> Result<Exit> {
    match command {
        OperatorCommand::Found(args) => found::run(context, &args),
        OperatorCommand::Invite(args) => invite::run(context, &args),
        OperatorCommand::Join(args) => join::run(context, &args),
        OperatorCommand::Genesis(command) => genesis::run(context, &command),
        OperatorCommand::Node(command) => node::run(context, &command),
        OperatorCommand::Worker(args) => worker::run(context, args),
        OperatorCommand::Status(args) => status::run(context, &args),
        OperatorCommand::Health(args) => status::health(context, &args),
        OperatorCommand::Doctor(args) => doctor::run(context, &args),
        OperatorCommand::Config(command) => config::run(context, &command),
        OperatorCommand::SignState(command) => sign_state::run(context, &command),
        OperatorCommand::Signer(command) => signer::run(context, &command),
        OperatorCommand::Validator(group) => run_group(context, &group, validator::run),
        OperatorCommand::Upgrade(command) => upgrade::run(context, &command),
        OperatorCommand::Net(command) => net::run(context, &command),
        OperatorCommand::Certs(command) => certs::run(context, &command),
        OperatorCommand::Pool(args) => pool::run(context, &args),
        OperatorCommand::Sandbox(command) => sandbox::run(context, &command),
        OperatorCommand::Drain(args) => net::drain(context, &args),
        OperatorCommand::Testnet(command) => testnet::run(context, command),
        OperatorCommand::Demo(command) => testnet::demo(context, command),
    }
}

impl Context {
    /// Loads the configuration and checks it, also against the home's chain if there is one.
    pub(crate) fn checked_config(&self) -> Result<LoadedConfig> {
        self.global.check_help_lists("config");
        let loaded = self.home.load_config(self.global.config.as_deref())?;
        let has_chain = self.home.genesis_file().exists();
        let chain = has_chain.then(|| self.home.chain()).transpose()?;
        loaded.check(chain.as_ref().map(|chain| &*chain.genesis.chain_name))?;
        Ok(loaded)
    }
}
