//! `palisade node restore`: replaces a node's data by a backup, or by what its peers have.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::ArgGroup;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::file;
use palisade_node::backup::Backup;
use palisade_node::config::edit::edit;
use palisade_node::config::{Config, NetSection};
use palisade_node::home::NodeHome as _;
use palisade_node::run;
use palisade_protocol::history::Checkpoint;
use palisade_sdk::CheckpointSource;
use palisade_storage::HomeLock;
use palisade_storage::maintenance::StoppedData;
use palisade_storage::paths::SIGN_STATE;
use serde::Serialize;

use super::{edit_config, progress};
use crate::cmd::init::fetch_checkpoint;
use crate::cmd::net_address::{self, PublicAddress};
use crate::context::Context;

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
    /// Address at which other nodes reach this host, to announce instead of the one in the backup. By default a
    /// new home keeps a host name, and drops an IP address that this host does not have.
    #[arg(long, value_name = "HOST[:PORT]", conflicts_with = "from_peers")]
    address: Option<PublicAddress>,
    /// Do not check the backup, and restore those of its blocks that are intact.
    #[arg(long, conflicts_with = "from_peers")]
    force: bool,
}

pub(super) fn run(context: &Context, args: &RestoreArgs) -> Result<Exit> {
    match &args.backup {
        Some(dir) => restore_from_backup(context, dir, args),
        None => {
            let checkpoint = fetch_checkpoint(context, args.checkpoint.as_ref())?;
            restore_from_peers(context, checkpoint.as_ref())
        }
    }
}

fn restore_from_backup(context: &Context, dir: &Path, args: &RestoreArgs) -> Result<Exit> {
    let home = &context.home;
    let backup = match args.force {
        true => Backup::unchecked(Home::at(dir))?,
        false => Backup::check(Home::at(dir), &mut progress())?,
    };
    let dir = dir.display();
    let chain = &backup.chain;
    if !home.genesis_file().exists() {
        home.create(&chain.bytes)?;
    } else if home.chain()?.id != chain.id {
        refuse!(ErrorCode::ConfigChain, "{dir} is of another chain: {}", chain.genesis.chain_name);
    }
    let lock = home.lock()?;
    restore_config(context, &backup.files, args.address.as_ref())?;
    let (data, kept) = remove_chain_data(context, chain, &lock)?;
    let height = backup.restore(home, &data, &mut progress())?.0;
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

/// Gives the configuration of a backup to a home that has none, and makes the node announce `address`.
fn restore_config(context: &Context, backup: &Home, address: Option<&PublicAddress>) -> Result<()> {
    let loaded = context.checked_config()?;
    let announce = |config: &mut Config, address: &PublicAddress| {
        config.net.announce = Some(address.multiaddrs());
    };
    if loaded.file.is_some() || !backup.config_file().exists() {
        let edited = address.map(|it| edit_config(context, &loaded, |config| announce(config, it)));
        return Ok(edited.unwrap_or(Ok(()))?);
    }
    let text = std::fs::read_to_string(backup.config_file())
        .map_err(|error| Problem::from_storage_error(&error))?;
    let text = edit(&text, |config| {
        match address {
            Some(address) => announce(config, address),
            None => drop_foreign_addresses(context, &mut config.net),
        }
        if let Some(foreign) = config.net.listen.iter().find(|it| net_address::is_foreign(it)) {
            context.output.notice(&format!(
                "warning: this host cannot listen on {foreign}; correct net.listen in {}",
                context.home.config_file().display()
            ));
        }
    })?;
    Ok(file::write_private(&context.home.config_file(), text.as_bytes())?)
}

/// A node that announced the address of its old host would lead all peers there.
fn drop_foreign_addresses(context: &Context, net: &mut NetSection) {
    let announced = net.announce.iter().flatten().cloned();
    let (foreign, kept): (Vec<_>, Vec<_>) = announced.partition(|it| net_address::is_foreign(it));
    if let Some(first) = foreign.first() {
        context.output.notice(&format!(
            "{first} is no address of this host, so the node will not announce it. It finds its address by \
             itself; to name one, repeat this command with --address HOST:PORT"
        ));
        net.announce = Some(kept).filter(|kept| !kept.is_empty());
    }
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
    let checkpoint = checkpoint.map(Checkpoint::to_string);
    if checkpoint.is_some() || loaded.config.node.checkpoint.is_some() {
        edit_config(context, &loaded, |config| config.node.checkpoint.clone_from(&checkpoint))?;
    }
    let (_, kept) = remove_chain_data(context, &chain, &lock)?;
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
