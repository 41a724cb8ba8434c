//! Makes, checks and restores the backup of a node. [`maintenance`] says which parts of its data that has.
//!
//! ```text
//! data/           blocks, snapshots, history, statements, audit log and known peers
//! node.toml
//! manifest.json   the height, and the hash of each other file
//! genesis.toml    written last, so it shows that the backup is complete
//! ```
//! Backups of 0.3 and the folder `data/former` have no manifest. They are checked by their records.

mod manifest;

use std::fs;
use std::path::PathBuf;

use palisade_api::{ErrorCode, Problem, refuse};
use palisade_home::{ChainGenesis, Home};
use palisade_keystore::file;
use palisade_protocol::units::{Height, TimeMs};
use palisade_storage::maintenance::{self, CopiedBlocks, StoppedData};
use palisade_storage::record::Damage;

use self::manifest::Manifest;
use crate::config::load::LoadedConfig;
use crate::known_peers;
use crate::run::segment_sizes;

/// How often the data is copied before a flaw counts as the node's own. A running node can spoil a copy by
/// starting a segment or deleting a snapshot at the wrong moment.
const COPY_ATTEMPTS: usize = 3;

/// A backup that was checked, or that the operator wants in spite of its damage.
#[derive(Debug)]
pub struct Backup {
    pub files: Home,
    pub chain: ChainGenesis,
    /// The height that a restore must reach.
    pub height: Height,
    /// When it was made; `None` without a manifest.
    pub created: Option<TimeMs>,
}

/// The result of [`create`].
#[derive(Debug)]
pub struct NewBackup {
    pub bytes: u64,
    pub blocks: CopiedBlocks,
    pub created: TimeMs,
}

/// Writes a backup of `home`, whose node may be running, into the empty directory of `to`. `progress` gets a
/// number of bytes.
pub fn create(
    home: &Home,
    loaded: &LoadedConfig,
    to: &Home,
    progress: &mut dyn FnMut(u64),
) -> Result<NewBackup, Problem> {
    let chain = home.chain()?;
    if to.root().read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        refuse!(ErrorCode::FileExists, "{} is not empty", to.root().display());
    }
    file::private_dir(to.root())?;
    let created = palisade_clock::wall();
    let segments = segment_sizes(&loaded.config, &chain.genesis);
    let mut attempt = 1;
    let (bytes, blocks) = loop {
        let bytes = maintenance::back_up(&home.data_dir(), &to.data_dir(), progress)
            .map_err(|error| Problem::from_storage_error(&error))?;
        match maintenance::finish_copy(&to.data_dir(), chain.id, segments) {
            Ok(blocks) if blocks.gaps.is_empty() || attempt == COPY_ATTEMPTS => {
                break (bytes, blocks);
            }
            Err(Damage::Unreadable(error)) => return Err(Problem::from_storage_error(&error)),
            Err(damage) if attempt == COPY_ATTEMPTS => {
                let text = format!("the node's own data is damaged: in each copy of it, {damage}");
                return Err(Problem::new(ErrorCode::StorageFailed, text));
            }
            _ => {
                fs::remove_dir_all(to.data_dir()).map_err(|it| Problem::from_storage_error(&it))?
            }
        }
        attempt += 1;
    };
    known_peers::add(&to.data_dir(), known_peers::load(&home.data_dir())?)?;
    if let Some(config) = &loaded.file {
        let text = fs::read(config).map_err(|error| Problem::from_storage_error(&error))?;
        file::write_private(&to.config_file(), &text)?;
    }
    Manifest::describe(to, chain.id, blocks.height, created, progress)?.write(to)?;
    file::write_private(&to.genesis_file(), &chain.bytes)?;
    Ok(NewBackup { bytes, blocks, created })
}

impl Backup {
    /// Reads all of a backup, and changes nothing. Files that are beside its own are ignored, such as the keys
    /// of a validator that moves.
    ///
    /// # Errors
    /// `backup.damaged`, or `file.unreadable` if the directory is no backup or only the start of one.
    pub fn check(files: Home, progress: &mut dyn FnMut(u64)) -> Result<Self, Problem> {
        let backup = Self::unchecked(files)?;
        let files = &backup.files;
        if let Some(manifest) = Manifest::read(files)? {
            manifest.verify(files, backup.chain.id, progress)?;
            let created = Some(manifest.created());
            return Ok(Self { height: manifest.height(), created, ..backup });
        }
        // Only backups with a manifest have known peers.
        if files.data_dir().join(palisade_net::PEERS_FILE).exists() {
            return Err(problem(Damage::Missing(Manifest::path(files))));
        }
        if !files.data_dir().exists() {
            return Err(problem(Damage::Missing(files.data_dir())));
        }
        let height = maintenance::check_records(&files.data_dir(), backup.chain.id);
        Ok(Self { height: height.map_err(problem)?, ..backup })
    }

    /// Reads only the genesis.
    pub fn unchecked(files: Home) -> Result<Self, Problem> {
        if !files.genesis_file().exists() || files.keys_dir().exists() {
            let text = format!("{} is not a complete backup", files.root().display());
            return Err(Problem::new(ErrorCode::FileUnreadable, text).hint(
                "Name a directory that palisade node backup has written. One without genesis.toml was \
                 interrupted, or was not copied whole.",
            ));
        }
        let chain = files.chain().map_err(|error| match error.code {
            ErrorCode::ConfigInvalid => Problem::new(ErrorCode::BackupDamaged, error.detail),
            _ => error,
        })?;
        Ok(Self { files, chain, height: Height::ZERO, created: None })
    }

    /// Copies the backup into `data` of `home`, after a [reset](StoppedData::reset). Returns the height of the
    /// last block.
    pub fn restore(
        &self,
        home: &Home,
        data: &StoppedData<'_>,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Height, Problem> {
        let from = self.files.data_dir();
        let restored = data.restore(&from, progress);
        let height = restored.map_err(|it| Problem::from_storage_error(&it))?.unwrap_or_default();
        // A failing drive can give other bytes each time.
        if height < self.height {
            return Err(problem(Damage::Blocks { first: height.next(), last: self.height }));
        }
        // The backup may be that of another member, who knows this node.
        let own_id = home.peer_id()?;
        let peers = known_peers::load(&from)?.into_iter();
        known_peers::add(&data.dir, peers.filter(|it| Some(it.peer.to_string()) != own_id))?;
        // A new host is then reminded if nobody has set up its backups.
        if let Some(created) = self.created.filter(|_| last_backup(home).is_none()) {
            record(home, created)?;
        }
        Ok(height)
    }
}

fn problem(damage: Damage) -> Problem {
    match damage {
        Damage::Unreadable(error) => Problem::new(ErrorCode::FileUnreadable, error),
        damage => Problem::new(ErrorCode::BackupDamaged, damage),
    }
}

/// It is in the data directory, because a backup of the predecessor is of no use to a successor chain.
fn last_backup_file(home: &Home) -> PathBuf {
    home.data_dir().join("last-backup")
}

/// Notes the time of a complete backup, for the node's metrics.
pub fn record(home: &Home, created: TimeMs) -> Result<(), Problem> {
    file::write_private(&last_backup_file(home), format!("{}\n", created.0).as_bytes())
}

/// The time that [`record`] has noted.
pub(crate) fn last_backup(home: &Home) -> Option<TimeMs> {
    fs::read_to_string(last_backup_file(home)).ok()?.trim().parse().ok().map(TimeMs)
}
