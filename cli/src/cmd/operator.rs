//! The commands that run or administer a node, and therefore need Linux.

use anyhow::Result;
use clap::Subcommand;
use palisade_api::Exit;
use palisade_node::config::load::LoadedConfig;
use palisade_node::home::NodeHome as _;

use super::{
    Context, audit, certs, config, doctor, genesis, net, node, pool, run_group, sandbox,
    sign_state, signer, status, testnet, upgrade, validator, worker,
};
use crate::client::checkpoint::WithCheckpoint;

#[derive(Subcommand, Debug)]
pub(crate) enum OperatorCommand {
    /// Create the genesis of a new chain: new, entry, build, check, hash; or of a successor: export, adopt.
    #[command(subcommand)]
    Genesis(genesis::GenesisCommand),
    /// A node and its data: run, backup, restore, checkpoint, reset.
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Run the models of a validator's jobs, as a member of its pool.
    ///
    /// A worker needs no home directory and has no key of the chain. After SIGTERM or SIGINT it finishes its jobs
    /// and exits. A second signal stops it at once, and other workers take over.
    Worker(worker::WorkerArgs),
    /// Show sync, validator and sandbox status.
    Status(status::StatusArgs),
    /// Check liveness or readiness and report it as an exit code.
    Health(status::HealthArgs),
    /// Check whether this host can run a validator.
    Doctor(doctor::DoctorArgs),
    /// Configuration: default, check, show.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Double-signing protection of the consensus key: show, init.
    #[command(subcommand)]
    SignState(sign_state::SignStateCommand),
    /// The remote signer that holds this node's consensus key: identity, connect, status.
    #[command(subcommand)]
    Signer(signer::SignerCommand),
    /// This node's validator: join, status, bond, unbond, claim, commission, unjail, rotate, takeover, payout.
    Validator(WithCheckpoint<validator::ValidatorCommand>),
    /// This host's next release: describe, prepare, switch.
    #[command(subcommand)]
    Upgrade(upgrade::UpgradeCommand),
    /// Check that the audit log was not changed.
    #[command(subcommand)]
    Audit(audit::AuditCommand),
    /// Peer-to-peer network: peers, bans, check, firewall.
    #[command(subcommand)]
    Net(net::NetCommand),
    /// TLS certificates of the node's API and its administrators: init, rotate, client.
    #[command(subcommand)]
    Certs(certs::CertsCommand),
    /// Credentials of a validator's broker and workers: init, add, revoke, renew, list.
    Pool(pool::PoolArgs),
    /// Sandbox: run, attack, profile, container-profile.
    #[command(subcommand)]
    Sandbox(sandbox::SandboxCommand),
    /// Take no new jobs, and wait until the node can be stopped. It keeps voting meanwhile.
    #[command(alias = "quiesce")]
    Drain(net::DrainArgs),
    /// Run local clusters of real node processes.
    #[command(subcommand)]
    Testnet(palisade_testnet::cli::TestnetCommand),
    /// Start a testnet and check eight properties of it, in about a minute.
    Demo(palisade_testnet::cli::DemoCommand),
}

pub(super) fn run(command: OperatorCommand, context: &Context) -> Result<Exit> {
    match command {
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
        OperatorCommand::Audit(command) => audit::run(context, &command),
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
        let loaded = self.home.load_config(self.global.config.as_deref())?;
        let has_chain = self.home.genesis_file().exists();
        let chain = has_chain.then(|| self.home.chain()).transpose()?;
        loaded.check(chain.as_ref().map(|chain| &*chain.genesis.chain_name))?;
        Ok(loaded)
    }
}
