//! Replaces the data of a stopped node by a backup, or by what its peers have. Keys and sign-state stay as they are.

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, refuse};
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::file;
use palisade_node::backup::Backup;
use palisade_node::config::edit::edit;
use palisade_node::config::{Config, NetSection};
use palisade_node::home::NodeHome as _;
use palisade_node::run;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::Height;
use palisade_storage::HomeLock;
use palisade_storage::maintenance::StoppedData;
use palisade_terminal::notice;
use serde::Serialize;

use crate::address::{self, PublicAddress};
use crate::backup::progress;
use crate::host::Host;

/// What [`from_backup`] has done.
#[derive(Debug)]
pub struct Restored {
    /// That of the last block from the backup.
    pub height: Height,
    pub kept: Option<BlockBackup>,
}

/// Creates the home if there is none. The node then announces `address`, instead of the one in the backup.
pub fn from_backup(
    host: Host<'_>,
    backup: &Backup,
    address: Option<&PublicAddress>,
) -> Result<Restored> {
    let home = host.home;
    let dir = backup.files.root().display();
    let chain = &backup.chain;
    if !home.genesis_file().exists() {
        home.create(&chain.bytes)?;
    } else if home.chain()?.id != chain.id {
        refuse!(ErrorCode::ConfigChain, "{dir} is of another chain: {}", chain.genesis.chain_name);
    }
    let lock = home.lock()?;
    restore_config(host, &backup.files, address)?;
    let (data, kept) = remove_chain_data(host, chain, &lock)?;
    let height = backup.restore(home, &data, &mut progress())?;
    Ok(Restored { height, kept })
}

/// The blocks that a node had before, as a backup.
#[derive(Debug, Serialize)]
pub struct BlockBackup {
    pub dir: String,
    pub height: u64,
}

fn remove_chain_data<'a>(
    host: Host<'_>,
    chain: &ChainGenesis,
    lock: &'a HomeLock,
) -> Result<(StoppedData<'a>, Option<BlockBackup>)> {
    run::HaltFile::remove(host.home);
    let segments = run::segment_sizes(&host.config()?.config, &chain.genesis);
    let data = StoppedData { dir: host.home.data_dir(), chain: chain.id, segments, lock };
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
fn restore_config(host: Host<'_>, backup: &Home, address: Option<&PublicAddress>) -> Result<()> {
    let loaded = host.config()?;
    let announce = |config: &mut Config, address: &PublicAddress| {
        config.net.announce = Some(address.multiaddrs());
    };
    if loaded.file.is_some() || !backup.config_file().exists() {
        let edited = address.map(|it| host.edit_config(&loaded, |config| announce(config, it)));
        return Ok(edited.unwrap_or(Ok(()))?);
    }
    let text = std::fs::read_to_string(backup.config_file())
        .map_err(|error| Problem::from_storage_error(&error))?;
    let text = edit(&text, |config| {
        match address {
            Some(address) => announce(config, address),
            None => drop_foreign_addresses(&mut config.net),
        }
        if let Some(foreign) = config.net.listen.iter().find(|it| address::is_foreign(it)) {
            notice(&format!(
                "warning: this host cannot listen on {foreign}; correct net.listen in {}",
                host.home.config_file().display()
            ));
        }
    })?;
    Ok(file::write_private(&host.home.config_file(), text.as_bytes())?)
}

/// A node that announced the address of its old host would lead all peers there.
fn drop_foreign_addresses(net: &mut NetSection) {
    let announced = net.announce.iter().flatten().cloned();
    let (foreign, kept): (Vec<_>, Vec<_>) = announced.partition(|it| address::is_foreign(it));
    if let Some(first) = foreign.first() {
        notice(&format!(
            "{first} is no address of this host, so the node will not announce it. It finds its address by \
             itself; to name one, repeat this command with --address HOST:PORT"
        ));
        net.announce = Some(kept).filter(|kept| !kept.is_empty());
    }
}

/// Lets the node start from a snapshot that `checkpoint` verifies, or else from the genesis.
pub fn from_peers(host: Host<'_>, checkpoint: Option<&Checkpoint>) -> Result<Option<BlockBackup>> {
    let home = host.home;
    let loaded = host.config()?;
    let chain = home.chain()?;
    let lock = home.lock()?;
    let checkpoint = checkpoint.map(Checkpoint::to_string);
    if checkpoint.is_some() || loaded.config.node.checkpoint.is_some() {
        host.edit_config(&loaded, |config| config.node.checkpoint.clone_from(&checkpoint))?;
    }
    let (_, kept) = remove_chain_data(host, &chain, &lock)?;
    Ok(kept)
}
