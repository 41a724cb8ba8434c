//! The replicated state on disk, the events of recent heights, and the heights that actors have processed.
//!
//! They share one key-value database, which the state thread writes. A leaf is one key-value pair
//! of the ledger's state. The first byte of a key, called its module, selects the kind of row:
//!
//! ```text
//!  [module][kind][key]         leaves of the state, keyed by the ledger; module below 0xF0
//!  [0xF0][1]                   meta: schema, height, block id, state root
//!  [0xF1][1][height][chunk]    events of the last 1,024 heights
//!  [0xF2][1][actor]            last height that an actor has processed; not part of the state root
//!  [0xF3]...                   the chain index, of which only the header is read at start
//! ```
//! All changes of a block are written in one atomic batch. A database that cannot be read is set
//! aside (renamed), and the state is rebuilt from a snapshot or genesis and the block log.

mod events;
mod image;
mod set_aside;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::digest::{BlockId, Digest};
use protocol::snapshot::Leaf;
use protocol::units::Height;

use crate::chain_index::{ChainIndex, Coverage, IndexHeader, IndexProgress, IndexRows, IndexRuns};
use crate::kv::guard::guarded;
use crate::kv::mem::MemKv;
use crate::kv::shared_kv::SharedKv;
use crate::kv::sled::SledKv;
use crate::kv::{Batch, Kv, StoreError};
use events::{event_prefix, put_events};
use image::{encode_meta, read_image};
use set_aside::set_aside;

/// First module byte that is reserved for the store. The ledger uses the lower ones.
pub(crate) const MODULE_RESERVED: u8 = 0xF0;
/// Number of heights of which the events are kept.
pub const EVENT_HEIGHTS: u64 = 1_024;

const META: &[u8] = &[0xF0, 1];
const PROCESSED_HEIGHTS: [u8; 2] = [0xF2, 1];

/// Identifies the last block that was applied to the stored state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateMeta {
    /// Height of the block; 0 is genesis.
    pub height: Height,
    pub block: BlockId,
    /// The state root after the block.
    pub root: Digest,
}

/// A change of one leaf; `None` removes it.
pub type LeafChange = (Vec<u8>, Option<Vec<u8>>);

/// Changes of the state by one block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateCommit {
    pub meta: StateMeta,
    pub changes: Vec<LeafChange>,
    /// Encoded events of the block, opaque here.
    pub events: Vec<u8>,
    /// Rows of the block for the chain index.
    pub index: IndexRows,
}

/// Identifies an actor in the key under which its last processed height is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ActorId(pub u8);

/// The state as read at start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateImage {
    /// `None` if no state was committed yet.
    pub meta: Option<StateMeta>,
    /// All leaves in key order.
    pub leaves: Vec<Leaf>,
    /// The last height that each actor has processed.
    pub processed_heights: BTreeMap<ActorId, Height>,
}

/// Which database holds the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Backend {
    /// A sled database on disk. If sled panics at start, the state is rebuilt.
    #[default]
    Sled,
    /// In memory: lost when the process ends, so every start replays the block log.
    Memory,
}

/// Why the state's directory was set aside and the state has to be rebuilt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RebuildCause {
    /// The database panicked while it was opened or read.
    Panic,
    /// The database returned an error, or its content is invalid.
    Error,
}

/// The state, open for reading and writing.
pub struct StateStore {
    kv: SharedKv,
    dir: PathBuf,
    backend: Backend,
    /// The heights that the chain index covers, shared with its readers.
    progress: Arc<IndexProgress>,
    /// The sorted runs of rows of which the chain index consists (see [`crate::chain_index`]).
    runs: IndexRuns,
}

impl std::fmt::Debug for StateStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateStore").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl StateStore {
    /// Opens the state and reads all of it. If that fails, sets the directory aside, starts empty
    /// and returns the cause.
    ///
    /// # Errors
    /// When the disk is full, or an empty database cannot be created either.
    pub fn open(
        dir: &Path,
        backend: Backend,
    ) -> Result<(Self, StateImage, Option<RebuildCause>), StoreError> {
        match Self::open_and_scan(dir, backend) {
            Ok((store, image)) => Ok((store, image, None)),
            Err(error) if error.is_full() => Err(error),
            Err(error) => {
                let cause = match error {
                    StoreError::Panicked(_) => RebuildCause::Panic,
                    _ => RebuildCause::Error,
                };
                tracing::warn!(%error, ?cause, "storage.state_rebuild");
                set_aside(dir)?;
                let (store, image) = Self::open_and_scan(dir, backend)?;
                Ok((store, image, Some(cause)))
            }
        }
    }

    fn open_and_scan(dir: &Path, backend: Backend) -> Result<(Self, StateImage), StoreError> {
        let kv = open_kv(dir, backend)?;
        let (image, IndexHeader { coverage, runs }) = guarded(|| read_image(kv.as_ref()))??;
        let store = Self {
            kv: SharedKv::new(kv),
            dir: dir.to_path_buf(),
            backend,
            progress: Arc::default(),
            runs,
        };
        // The index ends at a different height if the last blocks were committed by a release that
        // had no index. All heights then count as missing, and are indexed again.
        let height = image.meta.map_or(Height::ZERO, |meta| meta.height);
        let is_current = coverage.last == height;
        store.progress.set(if is_current {
            coverage
        } else {
            Coverage { last: height, missing_through: height }
        });
        Ok((store, image))
    }

    /// Commits the changes of consecutive blocks, and processed heights, atomically in one batch.
    ///
    /// # Errors
    /// When the database fails, or a leaf has a reserved key or is too long.
    pub fn commit(
        &mut self,
        commits: Vec<StateCommit>,
        processed_heights: &BTreeMap<ActorId, Height>,
    ) -> Result<(), StoreError> {
        let (mut batch, mut rows) = (Batch::new(), IndexRows::default());
        let mut coverage = self.progress.get();
        for mut commit in commits {
            coverage = coverage.after_block(commit.meta.height);
            rows.append(std::mem::take(&mut commit.index));
            self.put_block(&mut batch, commit)?;
        }
        put_processed_heights(&mut batch, processed_heights)?;
        self.commit_indexed(batch, rows, coverage)
    }

    /// Adds a batch of snapshot leaves to a state that started empty. The caller passes `meta` with
    /// the last batch; if the node stops before that, the next start sets the partial state aside.
    /// After loading, the chain index lacks all heights up to the height of the snapshot.
    ///
    /// # Errors
    /// When the database fails, or a leaf has a reserved key or is too long.
    pub fn load(&mut self, leaves: Vec<Leaf>, meta: Option<StateMeta>) -> Result<(), StoreError> {
        let mut batch = Batch::new();
        for (key, value) in leaves {
            check_leaf_key(&key)?;
            batch.put(key, value)?;
        }
        let Some(meta) = meta else {
            return self.kv.with(|kv| kv.commit(&batch));
        };
        batch.put(META.to_vec(), encode_meta(&meta))?;
        let coverage = Coverage { last: meta.height, missing_through: meta.height };
        self.commit_indexed(batch, IndexRows::default(), coverage)
    }

    /// Adds rows to the chain index for blocks that were committed without them. Heights up to
    /// `missing_through` are still missing afterwards.
    ///
    /// # Errors
    /// When the database fails.
    pub fn backfill_index(
        &mut self,
        rows: IndexRows,
        missing_through: Height,
    ) -> Result<(), StoreError> {
        let coverage = Coverage { missing_through, ..self.progress.get() };
        self.commit_indexed(Batch::new(), rows, coverage)
    }

    fn commit_indexed(
        &mut self,
        mut batch: Batch,
        rows: IndexRows,
        coverage: Coverage,
    ) -> Result<(), StoreError> {
        let mut runs = self.runs.clone();
        self.kv.with(|kv| {
            rows.put_into(&mut batch, kv, &mut runs)?;
            let header = IndexHeader { coverage, runs };
            header.put_into(&mut batch)?;
            kv.commit(&batch)?;
            self.runs = header.runs;
            Ok(())
        })?;
        self.progress.set(coverage);
        Ok(())
    }

    /// A reader of the chain index.
    #[must_use]
    pub fn index(&self) -> ChainIndex {
        ChainIndex::new(self.kv.clone(), Arc::clone(&self.progress))
    }

    fn put_block(&self, batch: &mut Batch, commit: StateCommit) -> Result<(), StoreError> {
        for (key, value) in commit.changes {
            check_leaf_key(&key)?;
            match value {
                Some(value) => batch.put(key, value)?,
                None => batch.delete(key)?,
            }
        }
        batch.put(META.to_vec(), encode_meta(&commit.meta))?;
        put_events(batch, commit.meta.height, &commit.events)?;
        self.delete_old_events(batch, commit.meta.height)
    }

    /// Reads the events of a height, if they are still stored.
    ///
    /// # Errors
    /// When the database fails.
    pub fn events(&self, height: Height) -> Result<Option<Vec<u8>>, StoreError> {
        let mut events = None;
        let mut append = |_: &[u8], chunk: &[u8]| {
            events.get_or_insert_with(Vec::new).extend_from_slice(chunk);
            ControlFlow::Continue(())
        };
        self.kv.with(|kv| kv.scan(&event_prefix(height), &mut append))?;
        Ok(events)
    }

    /// Sets the directory aside and starts with an empty state.
    ///
    /// # Errors
    /// When the directory cannot be renamed, or an empty database cannot be created.
    pub fn reset(&mut self) -> Result<(), StoreError> {
        // The database must be closed before its directory is renamed.
        self.kv.close();
        set_aside(&self.dir)?;
        self.kv.reopen(open_kv(&self.dir, self.backend)?);
        self.progress.set(Coverage::default());
        self.runs = IndexRuns::default();
        Ok(())
    }

    /// Deletes the events of the height that is [`EVENT_HEIGHTS`] below this one. Each block deletes one height.
    fn delete_old_events(&self, batch: &mut Batch, height: Height) -> Result<(), StoreError> {
        let Some(old) = height.0.checked_sub(EVENT_HEIGHTS) else {
            return Ok(());
        };
        let mut keys = Vec::new();
        let mut collect = |key: &[u8], _: &[u8]| {
            keys.push(key.to_vec());
            ControlFlow::Continue(())
        };
        self.kv.with(|kv| kv.scan(&event_prefix(Height(old)), &mut collect))?;
        keys.into_iter().try_for_each(|key| batch.delete(key))
    }
}

impl Drop for StateStore {
    /// Closes the database even if readers outlive the store, so that the next owner of the directory can
    /// open it.
    fn drop(&mut self) {
        self.kv.close();
    }
}

fn open_kv(dir: &Path, backend: Backend) -> Result<Box<dyn Kv>, StoreError> {
    Ok(match backend {
        Backend::Sled => Box::new(SledKv::open(dir)?),
        Backend::Memory => Box::new(MemKv::new()),
    })
}

fn check_leaf_key(key: &[u8]) -> Result<(), StoreError> {
    if key.first().is_none_or(|&module| module >= MODULE_RESERVED) {
        return Err(StoreError::Content("leaf key is empty or reserved"));
    }
    Ok(())
}

fn put_processed_heights(
    batch: &mut Batch,
    processed_heights: &BTreeMap<ActorId, Height>,
) -> Result<(), StoreError> {
    for (actor, height) in processed_heights {
        let mut key = PROCESSED_HEIGHTS.to_vec();
        key.push(actor.0);
        batch.put(key, height.0.to_be_bytes().to_vec())?;
    }
    Ok(())
}
