//! `palisade node backup` and `palisade node restore`: copy a node's data, and replace it by such a copy or
//! by what its peers have ([`palisade_storage::maintenance`]).

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::ArgGroup;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::file;
use palisade_node::home::NodeHome as _;
use palisade_node::run;
use palisade_protocol::history::Checkpoint;
use palisade_sdk::CheckpointSource;
use palisade_storage::HomeLock;
use palisade_storage::maintenance::{self, StoppedData};
use palisade_storage::paths::SIGN_STATE;
use serde::Serialize;

use super::{edit_config, progress};
use crate::cmd::Context;
use crate::cmd::init::fetch_checkpoint;

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("source").required(true))]
pub(crate) struct RestoreArgs {
    /// Directory that `palisade node backup` has written. If there is no home, one is created from it.
    #[arg(value_name = "DIR", group = "source")]
    backup: Option<PathBuf>,
    /// Use no backup. The node gets the chain from its peers when it starts.
    #[arg(long, group = "source")]
    from_peers: bool,
    /// With --from-peers: a recent checkpoint, or the URL of a node that you trust to give one, to start from
    /// a snapshot. It is needed if the peers have pruned the first blocks, and is written to the configuration.
    #[arg(long, value_name = "SIZE:ROOT|URL", conflicts_with = "backup")]
    checkpoint: Option<CheckpointSource>,
}

pub(super) fn restore(context: &Context, args: &RestoreArgs) -> Result<Exit> {
    match &args.backup {
        Some(backup) => restore_from_backup(context, &Home::at(backup)),
        None => {
            let checkpoint = fetch_checkpoint(context, args.checkpoint.as_ref())?;
            restore_from_peers(context, checkpoint.as_ref())
        }
    }
}

#[derive(Serialize)]
struct Copied {
    schema: &'static str,
    dir: String,
    bytes: u64,
}

/// A backup is laid out like a home. Its genesis is written last, and shows that it is complete.
pub(super) fn back_up(context: &Context, backup: &Home) -> Result<Exit> {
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

fn restore_from_backup(context: &Context, backup: &Home) -> Result<Exit> {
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
        (None, _) => {
            "palisade keys new --node for new keys, or import those of a validator that moves"
        }
        (Some(_), true) => "palisade node run",
        (Some(_), false) => "palisade node check",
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
    run::HaltFile::remove(&context.home);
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

#[derive(Serialize)]
struct Reset {
    schema: &'static str,
    checkpoint: Option<String>,
    kept: Option<BlockBackup>,
}

fn restore_from_peers(context: &Context, checkpoint: Option<&Checkpoint>) -> Result<Exit> {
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
