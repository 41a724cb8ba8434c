//! Backup, restore and reset of a data directory. None of them touches the sign-state.
//!
//! | part | backup | reset |
//! |---|---|---|
//! | blocks, snapshots | copied, and restored | moved away, because no peer may have them |
//! | history | copied, and restored | kept, because the node checks each tile anyway |
//! | statements | copied, and added to those that are there | kept, because peers may lack them |
//! | state | rebuilt from those | deleted |
//! | audit log | copied, for the record | kept |
//! | sign-state, write-ahead log, attestations | never: an old copy would forget signatures | kept |
//! | models, inputs, evidence | peers have them | kept |

mod check;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use palisade_fs::Access;
use palisade_protocol::digest::ChainId;
use palisade_protocol::units::{ByteLen, Height};

pub use self::check::{CopiedBlocks, check_records, file_hashes, finish_copy};
use crate::blocks::{BlockLog, BlockReader};
use crate::file_system::OsFileSystem;
use crate::home::{HomeError, HomeLock, STORE, io_error};
use crate::paths::{AUDIT, BLOCKS, HISTORY, SNAPSHOTS, STATE, STATEMENTS, SegmentSizes, WAL};
use crate::set_aside::set_aside;
use crate::snapshots::SnapshotStore;
use crate::{archive, history};

/// What a state is rebuilt from. A running node's snapshots are copied before its blocks, so that the
/// copied blocks reach them.
const CHAIN_DATA: [&str; 2] = [SNAPSHOTS, BLOCKS];
/// How often a copy looks for new files of statements. A node needs far longer to write one than a pass.
const STATEMENT_PASSES_MAX: usize = 8;
/// An empty file, which says that the state has differed from the chain's.
const DIVERGED: &str = "DIVERGED";

/// Copies what is safe to restore into the directory `to`, and returns the number of bytes. The node
/// may be running. `progress` gets the number of bytes copied so far.
///
/// # Errors
/// When a file cannot be read or written.
pub fn back_up(data: &Path, to: &Path, progress: &mut dyn FnMut(u64)) -> Result<u64, HomeError> {
    let mut copy = BackupCopier { bytes: 0, progress };
    // The history comes after the blocks, so that it has all that were pruned meanwhile.
    for name in CHAIN_DATA.into_iter().chain([HISTORY, AUDIT]) {
        copy.tree(&data.join(name), &to.join(name))?;
    }
    copy.statements(data, to)?;
    let tiles = to.join(HISTORY);
    if let Some(copied) = history::checkpoint_in(&tiles) {
        history::copy_newest(&data.join(HISTORY), &tiles, copied.size)
            .map_err(io_error("copy to", &tiles))?;
    }
    Ok(copy.bytes)
}

/// Copies what a state is rebuilt from, as [`back_up`] does, if `reserve` stays free on the volume of `to`.
///
/// # Errors
/// When too little space is free, or a file cannot be read or written.
pub fn copy_chain(
    data: &Path,
    to: &Path,
    reserve: ByteLen,
    progress: &mut dyn FnMut(u64),
) -> Result<(), HomeError> {
    let bytes = CHAIN_DATA.iter().map(|name| tree_bytes(&data.join(name))).sum();
    if !crate::disk::leaves_reserve(to, bytes, reserve) {
        let text = format!("{} MiB would not leave storage.reserve free", bytes >> 20);
        return Err(io_error("copy to", to)(io::Error::new(io::ErrorKind::StorageFull, text)));
    }
    let mut copy = BackupCopier { bytes: 0, progress };
    CHAIN_DATA.into_iter().try_for_each(|name| copy.tree(&data.join(name), &to.join(name)))
}

fn tree_bytes(dir: &Path) -> u64 {
    let bytes = |entry: fs::DirEntry| match entry.metadata() {
        Ok(file) if file.is_dir() => tree_bytes(&entry.path()),
        file => file.map_or(0, |file| file.len()),
    };
    fs::read_dir(dir).into_iter().flatten().flatten().map(bytes).sum()
}

/// The data directory of a stopped node.
#[derive(Debug)]
pub struct StoppedData<'a> {
    pub dir: PathBuf,
    pub chain: ChainId,
    pub segments: SegmentSizes,
    pub lock: &'a HomeLock,
}

impl StoppedData<'_> {
    /// Removes state, blocks and snapshots, so that the node gets them from its peers. Blocks and
    /// snapshots move to `kept`, unless that has later ones. Returns the last height in `kept`.
    ///
    /// # Errors
    /// When a file cannot be moved or deleted.
    pub fn reset(&self, kept: &Path) -> Result<Option<Height>, HomeError> {
        let data = &self.dir;
        let tip = self.tip_in(data);
        let kept_tip = self.tip_in(kept);
        if kept_tip.is_none() || tip > kept_tip {
            for name in CHAIN_DATA.into_iter().filter(|name| data.join(name).exists()) {
                let to = kept.join(name);
                fs::create_dir_all(&to)
                    .and_then(|()| fs::remove_dir_all(&to))
                    .and_then(|()| fs::rename(data.join(name), &to))
                    .and_then(|()| palisade_fs::sync_dir(kept))
                    .map_err(io_error("move to", &to))?;
            }
        }
        fs::create_dir_all(data).map_err(io_error("create", data))?;
        for entry in fs::read_dir(data).map_err(io_error("list", data))? {
            let path = entry.map_err(io_error("list", data))?.path();
            // The stem includes the copies that were set aside.
            let is_named = |name: &&str| path.file_stem().is_some_and(|stem| stem == *name);
            if CHAIN_DATA.iter().chain(&[STATE, STORE]).any(is_named) {
                let remove = if path.is_dir() { fs::remove_dir_all } else { fs::remove_file };
                remove(&path).map_err(io_error("delete", &path))?;
            }
        }
        palisade_fs::sync_dir(data).map_err(io_error("sync", data))?;
        Ok(tip.max(kept_tip))
    }

    /// After [`Self::reset`], copies blocks, snapshots, tiles and statements of a backup, as [`back_up`] does. Returns
    /// the height of the last intact block.
    ///
    /// # Errors
    /// When a file cannot be read or written.
    pub fn restore(
        &self,
        backup: &Path,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Option<Height>, HomeError> {
        let mut copy = BackupCopier { bytes: 0, progress };
        for name in CHAIN_DATA.into_iter().chain([HISTORY]) {
            copy.tree(&backup.join(name), &self.dir.join(name))?;
        }
        copy.statements(backup, &self.dir)?;
        Ok(self.tip_in(&self.dir))
    }

    /// `None` if the directory has no block that can be read.
    fn tip_in(&self, data: &Path) -> Option<Height> {
        let dir = Some(data.join(BLOCKS)).filter(|dir| dir.exists())?;
        let (log, _) =
            BlockLog::open(Arc::new(OsFileSystem), &dir, self.chain, self.segments.blocks).ok()?;
        Some(log.reader().tip()?.height)
    }
}

/// Makes the next start rebuild the state, after a quorum has certified another one.
///
/// # Errors
/// When the mark cannot be written.
pub fn mark_diverged(data: &Path) -> io::Result<()> {
    palisade_fs::replace(&data.join(DIVERGED), &[], Access::Private)
}

/// After [`mark_diverged`], discards all that the faulty rules have computed and that no certified
/// header confirms: the state, a snapshot of the last block, and the verdicts in the write-ahead log.
pub(crate) fn discard_diverged(
    data: &Path,
    blocks: &BlockReader,
    snapshots: &SnapshotStore,
) -> Result<(), HomeError> {
    let mark = data.join(DIVERGED);
    if !mark.exists() {
        return Ok(());
    }
    tracing::warn!("storage.diverged_state_discarded");
    for dir in [STATE, WAL].map(|name| data.join(name)) {
        set_aside(&dir).map_err(io_error("set aside", &dir))?;
    }
    // The snapshot at the first block came from peers, with a certified root.
    if let Some(tip) = blocks.tip().filter(|tip| tip.height > blocks.first()) {
        snapshots.remove(tip.height);
    }
    fs::remove_file(&mark).map_err(io_error("delete", &mark))
}

struct BackupCopier<'a> {
    bytes: u64,
    progress: &'a mut dyn FnMut(u64),
}

impl BackupCopier<'_> {
    /// Copies a directory durably. Files that a running node deletes meanwhile are left out.
    fn tree(&mut self, from: &Path, to: &Path) -> Result<(), HomeError> {
        let entries = match fs::read_dir(from) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>),
        };
        let mut entries = entries.map_err(io_error("list", from))?;
        // The segments of a log are copied oldest first, so that the copy has no gap.
        entries.sort_by_key(fs::DirEntry::file_name);
        fs::create_dir_all(to).map_err(io_error("create", to))?;
        for entry in entries {
            let from = entry.path();
            let to = to.join(entry.file_name());
            if from.is_dir() {
                self.tree(&from, &to)?;
            } else if from.extension().is_none_or(|kind| kind != "tmp" && kind != "bad")
                && palisade_fs::destination_of(&from).is_none()
            {
                self.file(&from, &to)?;
            }
        }
        to.ancestors().take(2).try_for_each(palisade_fs::sync_dir).map_err(io_error("sync", to))
    }

    /// Copies the statements that the data directory `to` lacks, and leaves its others as they are.
    fn statements(&mut self, from: &Path, to: &Path) -> Result<(), HomeError> {
        let from = from.join(STATEMENTS);
        let to = to.join(STATEMENTS);
        fs::create_dir_all(&to).map_err(io_error("create", &to))?;
        // A running node may replace its last file by a longer one, which has another name.
        for _ in 0..STATEMENT_PASSES_MAX {
            let names = archive::files_to_copy(&from, &to).map_err(io_error("list", &from))?;
            if names.is_empty() {
                break;
            }
            for name in &names {
                self.file(&from.join(name), &to.join(name))?;
            }
        }
        to.ancestors().take(2).try_for_each(palisade_fs::sync_dir).map_err(io_error("sync", &to))
    }

    fn file(&mut self, from: &Path, to: &Path) -> Result<(), HomeError> {
        // A restore replaces tiles that no peer may have, so a full disk or a crash must leave them whole.
        let unfinished = to.with_added_extension("tmp");
        let copied = fs::copy(from, &unfinished).and_then(|bytes| {
            fs::File::open(&unfinished)?.sync_all()?;
            fs::rename(&unfinished, to).map(|()| bytes)
        });
        self.bytes += match copied.inspect_err(|_| drop(fs::remove_file(&unfinished))) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            copied => copied.map_err(io_error("copy to", to))?,
        };
        (self.progress)(self.bytes);
        Ok(())
    }
}
