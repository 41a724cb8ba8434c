//! `palisade node run`: runs a node in the foreground until a signal or a fatal error stops it.
//! The node itself is in `node::run`.

use std::sync::{Arc, Mutex};

use actors::byzantine::{NoProfiles, Profiles};
use anyhow::Result;
use api::Exit;
use clap::Subcommand;
use node::home::Chain;
use node::run::{self, InheritedSockets, RunOptions};
use protocol::keys::PublicKey;

use super::Context;

#[derive(Subcommand, Debug)]
pub(crate) enum NodeCommand {
    /// Run the node in the foreground until SIGTERM or SIGINT.
    Run {
        /// Id of the parent process; the node exits when that process exits.
        #[arg(long, value_name = "PID", hide = true)]
        die_with: Option<u32>,
    },
}

/// Sockets inherited from the service manager, taken before any other file is opened.
static INHERITED_SOCKETS: Mutex<Option<InheritedSockets>> = Mutex::new(None);

/// Takes ownership of the inherited sockets (systemd socket activation). They are identified by
/// descriptor number, so `main` calls this before the process opens any file.
pub(crate) fn take_sockets() {
    if let Ok(mut sockets) = INHERITED_SOCKETS.lock() {
        *sockets = Some(run::inherited_sockets());
    }
}

pub(crate) fn run(context: &Context, command: &NodeCommand) -> Result<Exit> {
    let NodeCommand::Run { die_with } = command;
    // Limit the freed memory that the allocator retains. A failure only costs memory.
    let _succeeded = node::heap::keep_small();
    let sockets =
        INHERITED_SOCKETS.lock().ok().and_then(|mut sockets| sockets.take()).unwrap_or_default();
    let global = &context.global;
    let options = RunOptions {
        config_file: global.config.clone(),
        password_file: global.password_file.clone(),
        log_format: global.log_format,
        color: global.color,
        verbose: global.verbose,
        inherited_sockets: sockets,
        die_with: *die_with,
        profiles: byzantine_profiles,
    };
    run::run(&context.home, options)
}

/// Returns no profiles: without the feature `byzantine`, a node cannot simulate faulty behaviour.
#[cfg(not(feature = "byzantine"))]
fn byzantine_profiles(_: &Chain, _: Option<PublicKey>) -> Arc<dyn Profiles> {
    // Compilation fails if another crate has enabled the feature in `testnet`.
    const _: () = assert!(testnet::byzantine::PROFILE_NAMES.is_empty());
    Arc::new(NoProfiles)
}

/// Returns the byzantine profiles, which make a validator misbehave on purpose for tests. They are
/// available only on local chains, where the operator's key is a publicly known development key.
#[cfg(feature = "byzantine")]
fn byzantine_profiles(chain: &Chain, own_key: Option<PublicKey>) -> Arc<dyn Profiles> {
    if !chain.genesis.is_local() {
        return Arc::new(NoProfiles);
    }
    let validators = &chain.genesis.validators;
    let operator = validators
        .iter()
        .find(|validator| Some(validator.consensus_pk) == own_key)
        .and_then(|validator| keystore::dev::operator(&validator.operator));
    Arc::new(testnet::byzantine::ByzantineProfiles { operator: operator.map(Arc::new) })
}
