//! `palisade node …`: runs a node ([`palisade_node::run`]), and has the commands that only its operator needs.

mod audit_log;
mod backup;
mod certs;
mod check;
mod config;
mod drain;
mod peers;
mod pool;
mod print;
mod restore;
mod sign_state;
mod signer;
mod upgrade;
mod worker;

use std::sync::Arc;

use anyhow::Result;
use clap::Subcommand;
use palisade_actors::byzantine::{NoProfiles, Profiles};
use palisade_api::Exit;
use palisade_home::ChainGenesis;
use palisade_node::run::{self, RunOptions};
use palisade_protocol::keys::PublicKey;

use crate::context::Context;
use crate::operator::sockets::inherited_sockets;
use crate::shared_options::SharedOption::{AdminApi, Config};
use crate::shared_options::{
    ADMIN, CONFIG, DeclareOptions as _, HOME, HTTPS, KEY, LOG, NODE, PASSWORD,
};

#[derive(Subcommand, Debug)]
pub(crate) enum NodeCommand {
    /// Run the node in the foreground until SIGTERM or SIGINT.
    #[command(uses = &[CONFIG, LOG, PASSWORD])]
    Run {
        /// Id of the parent process; the node exits when that process exits.
        #[arg(long, value_name = "PID", hide = true)]
        die_with: Option<u32>,
    },
    /// Check whether this host and its configuration are fit to run a node.
    ///
    /// Each check that fails says what is needed, and how to get there. The host can be checked before it
    /// has a home.
    #[command(uses = &[NODE, ADMIN])]
    Check(check::CheckArgs),
    /// Print the configuration, firewall rules or a seccomp profile.
    Print(print::PrintArgs),
    /// Take no new jobs, and wait until the node can be stopped.
    ///
    /// The node keeps voting meanwhile.
    #[command(uses = &[CONFIG, ADMIN, KEY])]
    Drain(drain::DrainArgs),
    /// List, add or remove the peers that the node stays connected to.
    ///
    /// They are net.persistent in node.toml. A running node follows a change within seconds. One peer is enough
    /// to find the others, and `palisade status --peers` shows the connections.
    Peers(peers::PeersArgs),
    /// Try the next release, and prepare this host to switch to it.
    ///
    /// Checks the binary against the upgrade that has passed, tries it on a copy of this node's data, and puts it
    /// beside the installed one. The node keeps running. Its systemd unit switches when the upgrade begins.
    ///
    /// In the trial, the release reads the configuration, loads a snapshot and executes the blocks after it. It
    /// then executes empty blocks by its own protocol. The copy is made in TMPDIR or /var/tmp, and deleted afterwards.
    #[command(uses = &[NODE])]
    Upgrade(upgrade::UpgradeArgs),
    /// Copy the node's data and configuration while it runs, or check such a copy.
    ///
    /// The backup has the genesis, configuration, blocks, snapshots, history, audit log and known peers, and a
    /// manifest with their checksums. It has neither keys nor the sign-state, so it cannot lead to double signing.
    Backup(backup::BackupArgs),
    /// Replace the data of a stopped node, from a backup or from its peers.
    ///
    /// A backup is checked before anything changes. State, blocks and snapshots are replaced. Keys and
    /// sign-state stay as they are. The former blocks are kept as a backup in data/former.
    #[command(uses = &[CONFIG, HTTPS])]
    Restore(restore::RestoreArgs),
    /// Check that the node's audit log was not changed.
    ///
    /// Checks every record, checkpoint and signature, and compares the log with the chain. Files are only
    /// read. The validator's anchor comes from the home's node, or from the node that --api names.
    #[command(uses = &[NODE])]
    Audit(audit_log::AuditLogArgs),
    /// List, add and revoke a validator's workers, or renew their credentials.
    ///
    /// Without options, lists the node, the broker and the workers, and when their certificates expire.
    #[command(uses = &[HOME], reads_unlisted = &[Config, AdminApi])]
    Pool(pool::PoolArgs),
    /// Run a validator's jobs on this host, as one of its workers.
    ///
    /// A worker needs no home directory and cannot sign transactions. After SIGTERM or SIGINT it finishes its jobs
    /// and exits. A second signal stops it at once, and other workers take over.
    #[command(uses = &[LOG])]
    Worker(worker::WorkerArgs),
    /// Issue a TLS certificate for the node's API or an administrator.
    ///
    /// The first use creates a certificate authority in the home's `tls` folder. A later one issues a new
    /// certificate and key from that authority, so clients need no change. You need that only to change the
    /// names or the key, because a running node renews its certificate by itself.
    Certs(certs::CertsArgs),
    /// Connect the node to a remote signer, which keeps its consensus key.
    ///
    /// Without an address, prints this node's identity, which the signer must list. It is created at the first
    /// use. With an address, checks that the signer accepts this node, and uses it from the node's next start
    /// on. `palisade keys new --node` and `palisade validator rotate` then take the consensus key from the signer.
    #[command(uses = &[HOME])]
    Signer(signer::SignerArgs),
    /// Show or create the record that prevents double signing.
    ///
    /// Shows the last height and round that were signed, and the number of recent attestations. The node must be
    /// stopped.
    #[command(uses = &[HOME])]
    SignState(sign_state::SignStateArgs),
}

pub(crate) fn run(context: &Context, command: NodeCommand) -> Result<Exit> {
    match command {
        NodeCommand::Run { die_with } => run_node(context, die_with),
        NodeCommand::Check(args) => check::run(context, &args),
        NodeCommand::Print(args) => print::run(context, &args),
        NodeCommand::Drain(args) => drain::run(context, &args),
        NodeCommand::Upgrade(args) => upgrade::run(context, &args),
        NodeCommand::Peers(args) => peers::run(context, &args),
        NodeCommand::Backup(args) => backup::run(context, &args),
        NodeCommand::Restore(args) => restore::run(context, &args),
        NodeCommand::Audit(args) => audit_log::run(context, &args),
        NodeCommand::Pool(args) => pool::run(context, &args),
        NodeCommand::Worker(args) => worker::run(context, args),
        NodeCommand::Certs(args) => certs::run(context, &args),
        NodeCommand::Signer(args) => signer::run(context, &args),
        NodeCommand::SignState(args) => sign_state::run(context, &args),
    }
}

fn run_node(context: &Context, die_with: Option<u32>) -> Result<Exit> {
    // Limit the freed memory that the allocator retains. A failure only costs memory.
    let _succeeded = palisade_heap::keep_small();
    let global = &context.global;
    let options = RunOptions {
        config_file: global.config.clone(),
        password_file: global.password_file.clone(),
        log_format: global.log_format,
        color: global.color,
        verbose: global.verbose,
        inherited_sockets: inherited_sockets(),
        die_with,
        profiles: byzantine_profiles,
    };
    run::run(&context.home, options)
}

/// Returns no profiles: without the feature `byzantine`, a node cannot simulate faulty behaviour.
#[cfg(not(feature = "byzantine"))]
fn byzantine_profiles(_: &ChainGenesis, _: Option<PublicKey>) -> Arc<dyn Profiles> {
    // Compilation fails if another crate has enabled the feature in `testnet`.
    const _: () = assert!(palisade_testnet::byzantine::PROFILE_NAMES.is_empty());
    Arc::new(NoProfiles)
}

/// Returns the byzantine profiles, which make a validator misbehave on purpose for tests. They are
/// available only on local chains, where the operator's key is a publicly known development key.
#[cfg(feature = "byzantine")]
fn byzantine_profiles(chain: &ChainGenesis, own_key: Option<PublicKey>) -> Arc<dyn Profiles> {
    if !chain.genesis.is_local() {
        return Arc::new(NoProfiles);
    }
    let validators = &chain.genesis.validators;
    let operator = validators
        .iter()
        .find(|validator| Some(validator.consensus_pk) == own_key)
        .and_then(|validator| palisade_keystore::dev::operator(&validator.operator));
    Arc::new(palisade_testnet::byzantine::ByzantineProfiles { operator: operator.map(Arc::new) })
}
