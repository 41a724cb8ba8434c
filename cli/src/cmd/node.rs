//! `palisade node …`: runs a node ([`palisade_node::run`]), and backs up, restores or resets its data
//! ([`palisade_storage::maintenance`]). [`audit_log`] checks its audit log.

mod audit_log;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anyhow::Result;
use clap::Subcommand;
use palisade_actors::byzantine::{NoProfiles, Profiles};
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::file;
use palisade_node::config::edit::edit;
use palisade_node::config::load::LoadedConfig;
use palisade_node::home::NodeHome as _;
use palisade_node::run::{self, InheritedSockets, RunOptions};
use palisade_protocol::history::Checkpoint;
use palisade_protocol::keys::PublicKey;
use palisade_sdk::CheckpointSource;
use palisade_storage::maintenance::{self, StoppedData};
use palisade_storage::paths::{HISTORY, SIGN_STATE};
use palisade_storage::{HomeLock, history};
use palisade_terminal::Task;
use serde::Serialize;

use super::Context;
use super::init::fetch_checkpoint;

#[derive(Subcommand, Debug)]
pub(crate) enum NodeCommand {
    /// Run the node in the foreground until SIGTERM or SIGINT.
    Run {
        /// Id of the parent process; the node exits when that process exits.
        #[arg(long, value_name = "PID", hide = true)]
        die_with: Option<u32>,
    },
    /// Copy what is safe to restore: genesis, configuration, blocks, snapshots, history and audit log. The node may be running.
    ///
    /// The backup has neither keys nor the sign-state, so it cannot lead to double signing.
    Backup {
        /// Directory to create for the backup.
        #[arg(long, value_name = "DIR")]
        to: PathBuf,
    },
    /// Replace the blocks and snapshots of a stopped node by those of a backup, or create a home from it.
    ///
    /// Keys and sign-state stay as they are. The former blocks are kept as a backup in data/former.
    Restore {
        /// Directory that `palisade node backup` has written.
        #[arg(value_name = "DIR")]
        backup: PathBuf,
    },
    /// Print the newest checkpoint in this home, from which another node can start, as SIZE:ROOT.
    Checkpoint,
    /// Remove the state, blocks and snapshots of a stopped node, so that it gets them from its peers again.
    ///
    /// Keys and sign-state stay as they are. The former blocks are kept as a backup in data/former.
    Reset {
        /// Recent checkpoint, or the URL of a node that you trust to give one, to start from a snapshot.
        /// It is needed if the peers have pruned the first blocks, and is written to the configuration.
        #[arg(long, value_name = "SIZE:ROOT|URL")]
        checkpoint: Option<CheckpointSource>,
    },
    /// Check that the node's audit log was not changed.
    ///
    /// Checks every record, checkpoint and signature, and compares the log with the chain. Files are only
    /// read. The validator's anchor comes from the home's node, or from the node that --api names.
    Audit(audit_log::AuditLogArgs),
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

/// What [`take_sockets`] has found. A second call returns no sockets.
pub(super) fn inherited_sockets() -> InheritedSockets {
    INHERITED_SOCKETS.lock().ok().and_then(|mut sockets| sockets.take()).unwrap_or_default()
}

pub(crate) fn run(context: &Context, command: &NodeCommand) -> Result<Exit> {
    match command {
        NodeCommand::Run { die_with } => run_node(context, *die_with),
        NodeCommand::Backup { to } => back_up(context, &Home::at(to)),
        NodeCommand::Restore { backup } => restore(context, &Home::at(backup)),
        NodeCommand::Audit(args) => audit_log::run(context, args),
        NodeCommand::Checkpoint => print_checkpoint(context),
        NodeCommand::Reset { checkpoint } => {
            reset(context, fetch_checkpoint(context, checkpoint.as_ref())?.as_ref())
        }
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

#[derive(Serialize)]
struct Copied {
    schema: &'static str,
    dir: String,
    bytes: u64,
}

/// A backup is laid out like a home. Its genesis is written last, and shows that it is complete.
fn back_up(context: &Context, backup: &Home) -> Result<Exit> {
    let chain = context.home.chain()?;
    let loaded = context.checked_config()?;
    let dir = backup.root().display().to_string();
    if backup.root().read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        refuse!(ErrorCode::FileExists, "{dir} is not empty");
    }
    file::private_dir(backup.root())?;
    let copied =
        maintenance::back_up(&context.home.data_dir(), &backup.data_dir(), &mut progress());
    let bytes = copied.map_err(|error| Problem::from_storage_error(&error))?;
    if let Some(config) = &loaded.file {
        copy_config(config, backup)?;
    }
    file::write_private(&backup.genesis_file(), &chain.bytes)?;
    let text = format!("{} MiB written to {dir}, without keys and sign-state", bytes >> 20);
    context.output.document(&Copied { schema: "palisade.backup/1", dir, bytes }, || text);
    Ok(Exit::Ok)
}

fn restore(context: &Context, backup: &Home) -> Result<Exit> {
    let home = &context.home;
    let dir = backup.root().display().to_string();
    if !backup.genesis_file().exists() || backup.keys_dir().exists() {
        let problem =
            Problem::new(ErrorCode::FileUnreadable, format!("{dir} is not a complete backup"));
        return Err(problem.hint("Name a directory that palisade node backup has written.").into());
    }
    let chain = backup.chain()?;
    if !home.genesis_file().exists() {
        home.create(&chain.bytes)?;
    } else if home.chain()?.id != chain.id {
        refuse!(ErrorCode::ConfigChain, "{dir} is of another chain: {}", chain.genesis.chain_name);
    }
    let lock = home.lock()?;
    if context.checked_config()?.file.is_none() && backup.config_file().exists() {
        copy_config(&backup.config_file(), home)?;
    }
    let (data, kept) = remove_chain_data(context, &chain, &lock)?;
    let restored = data.restore(&backup.data_dir(), &mut progress());
    let height =
        restored.map_err(|error| Problem::from_storage_error(&error))?.unwrap_or_default().0;
    let next = match (home.peer_id()?, data.dir.join(SIGN_STATE).exists()) {
        (None, _) => "palisade keys init for new keys, or import those of a validator that moves",
        (Some(_), true) => "palisade node run",
        (Some(_), false) => "palisade doctor",
    };
    let text = format!(
        "blocks up to height {height} restored from {dir}{}\nnext: {next}",
        describe(&kept)
    );
    context
        .output
        .document(&RestoreDocument { schema: "palisade.restore/1", height, kept }, || text);
    Ok(Exit::Ok)
}

#[derive(Serialize)]
struct RestoreDocument {
    schema: &'static str,
    height: u64,
    kept: Option<BlockBackup>,
}

/// The blocks that a node had before, as a backup.
#[derive(Serialize)]
struct BlockBackup {
    dir: String,
    height: u64,
}

fn describe(kept: &Option<BlockBackup>) -> String {
    kept.as_ref().map_or_else(String::new, |BlockBackup { dir, height }| {
        format!("\n{dir} is a backup of the former blocks: delete it once the node has passed height {height}")
    })
}

fn remove_chain_data<'a>(
    context: &Context,
    chain: &ChainGenesis,
    lock: &'a HomeLock,
) -> Result<(StoppedData<'a>, Option<BlockBackup>)> {
    palisade_node::run::HaltFile::remove(&context.home);
    let segments = run::segment_sizes(&context.checked_config()?.config, &chain.genesis);
    let data = StoppedData { dir: context.home.data_dir(), chain: chain.id, segments, lock };
    // It is within the data directory, which may be a volume of its own.
    let kept = Home::at(data.dir.join("former"));
    let height =
        data.reset(&kept.data_dir()).map_err(|error| Problem::from_storage_error(&error))?;
    if height.is_some() {
        file::write_private(&kept.genesis_file(), &chain.bytes)?;
    }
    let dir = kept.root().display().to_string();
    Ok((data, height.map(|height| BlockBackup { dir, height: height.0 })))
}

fn copy_config(from: &Path, to: &Home) -> Result<()> {
    let text = std::fs::read(from).map_err(|error| Problem::from_storage_error(&error))?;
    Ok(file::write_private(&to.config_file(), &text)?)
}

/// Shows how many bytes have been copied, until the function is dropped.
pub(super) fn progress() -> impl FnMut(u64) {
    let task = Task::new("working on the chain's data");
    move |bytes| task.detail(format!("{} MiB copied", bytes >> 20))
}

fn print_checkpoint(context: &Context) -> Result<Exit> {
    // This fails for a directory that is no home.
    context.home.chain()?;
    let tiles = context.home.data_dir().join(HISTORY);
    let checkpoint = history::checkpoint_in(&tiles).ok_or_else(|| {
        Problem::new(ErrorCode::HistoryMissing, "this home has no tiles, or they have gaps")
            .hint("Ask the running node: palisade status.")
    })?;
    super::chain::print_checkpoint(context, &checkpoint);
    Ok(Exit::Ok)
}

#[derive(Serialize)]
struct Reset {
    schema: &'static str,
    checkpoint: Option<String>,
    kept: Option<BlockBackup>,
}

fn reset(context: &Context, checkpoint: Option<&Checkpoint>) -> Result<Exit> {
    let home = &context.home;
    let loaded = context.checked_config()?;
    let chain = home.chain()?;
    let lock = home.lock()?;
    if checkpoint.is_some() || loaded.config.node.checkpoint.is_some() {
        let (path, text) = edit_config(&loaded, checkpoint)?;
        std::fs::write(path, text).map_err(|error| Problem::from_storage_error(&error))?;
    }
    let (_, kept) = remove_chain_data(context, &chain, &lock)?;
    let checkpoint = checkpoint.map(Checkpoint::to_string);
    let start = checkpoint
        .as_ref()
        .map_or("genesis".to_owned(), |at| format!("a snapshot that is verified by {at}"));
    let text = format!(
        "keys and sign-state are kept; the node starts from {start}{}\nnext: palisade node run",
        describe(&kept)
    );
    context.output.document(&Reset { schema: "palisade.reset/1", checkpoint, kept }, || text);
    Ok(Exit::Ok)
}

/// The path of the configuration file, and its text with this checkpoint.
pub(super) fn edit_config<'a>(
    loaded: &'a LoadedConfig,
    checkpoint: Option<&Checkpoint>,
) -> Result<(&'a Path, String)> {
    let edited = loaded.file.as_deref().and_then(|path| {
        let text = std::fs::read_to_string(path).ok()?;
        let checkpoint = checkpoint.map(Checkpoint::to_string);
        Some((path, edit(&text, |config| config.node.checkpoint = checkpoint).ok()?))
    });
    let problem =
        Problem::new(ErrorCode::ConfigInvalid, "node.checkpoint cannot be changed in the file");
    Ok(edited.ok_or(problem.hint("Change it by hand, in the section [node] of node.toml."))?)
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
