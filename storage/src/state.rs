//! The replicated state on disk, the chain index, and the heights that actors have processed.
//!
//! They share one key-value database, which the state thread writes. A leaf is one key-value pair
//! of the ledger's state. The first byte of a key, called its module, selects the kind of row:
//!
//! ```text
//!  [module][kind][key]         leaves of the state, keyed by the ledger; module below 0xF0
//!  [0xF0][1]                   meta: schema, height, block id, state root
//!  [0xF0][2]                   extent of the log that holds the leaves of jobs (module `job_leaves`)
//!  [0xF2][1][actor]            last height that an actor has processed; not part of the state root
//!  [0xF3]...                   the chain index, of which only the header is read at start
//! ```
//! All changes of a block are written in one atomic batch. A database that cannot be read is set
//! aside (renamed), and the state is rebuilt from a snapshot or genesis and the block log.

mod image;
mod job_leaves;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use palisade_protocol::digest::{BlockId, Digest};
use palisade_protocol::snapshot::Leaf;
use palisade_protocol::units::Height;

use crate::chain_index::{ChainIndex, Coverage, HistoryLog, IndexHeader, IndexProgress, IndexRows};
use crate::kv::buffered::BufferedKv;
use crate::kv::guard::guarded;
use crate::kv::mem::MemKv;
use crate::kv::shared_kv::SharedKv;
use crate::kv::sled::SledKv;
use crate::kv::{Kv, StoreError, WriteBatch};
use image::{encode_meta, read_image};
use job_leaves::JobLeaves;

/// First module byte that is reserved for the store. The ledger uses the lower ones.
pub(crate) const MODULE_RESERVED: u8 = 0xF0;
/// Number of recent heights whose events a node keeps in memory, and restores with a lost state.
pub const EVENT_HEIGHTS: u64 = 1_024;

/// Most blocks that are staged in memory, which a start after a crash executes again.
pub const STAGED_BLOCKS_MAX: u64 = 32;
/// Large blocks are flushed sooner, because they take longer to execute.
const STAGED_BYTES_MAX: usize = 128 << 10;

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
pub enum StateBackend {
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
    backend: StateBackend,
    /// The heights that the chain index covers, shared with its readers.
    progress: Arc<IndexProgress>,
    /// The header of the chain index with all staged blocks.
    header: IndexHeader,
    log: Arc<HistoryLog>,
    job_leaves: JobLeaves,
    staged_blocks: u64,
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
        backend: StateBackend,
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

    fn open_and_scan(dir: &Path, backend: StateBackend) -> Result<(Self, StateImage), StoreError> {
        let kv = open_kv(dir, backend)?;
        let (job_leaves, leaves) = guarded(|| JobLeaves::open(dir, kv.as_ref()))??;
        let (image, header) = guarded(|| read_image(kv.as_ref(), leaves))??;
        let coverage = header.coverage;
        let log = HistoryLog::open(dir, &header)?;
        let store = Self {
            kv: SharedKv::new(kv),
            dir: dir.to_path_buf(),
            backend,
            progress: Arc::default(),
            header,
            log: Arc::new(log),
            job_leaves,
            staged_blocks: 0,
        };
        // If the index is lost, all heights count as missing, and are indexed again.
        let height = image.meta.map_or(Height::ZERO, |meta| meta.height);
        let is_current = coverage.last == height;
        store.progress.set(if is_current {
            coverage
        } else {
            Coverage { last: height, missing_through: height }
        });
        Ok((store, image))
    }

    /// Commits the changes of consecutive blocks, and processed heights, atomically and durably.
    ///
    /// # Errors
    /// When the database fails, or a leaf has a reserved key or is too long.
    pub fn commit(
        &mut self,
        commits: Vec<StateCommit>,
        processed_heights: &BTreeMap<ActorId, Height>,
    ) -> Result<(), StoreError> {
        self.stage(commits, processed_heights)?;
        self.flush()
    }

    /// As [`Self::commit`], but the changes become durable only with a later [`Self::flush`].
    pub(crate) fn stage(
        &mut self,
        commits: Vec<StateCommit>,
        processed_heights: &BTreeMap<ActorId, Height>,
    ) -> Result<(), StoreError> {
        self.staged_blocks += commits.len() as u64;
        let mut batch = WriteBatch::new();
        let mut rows = IndexRows::default();
        let mut coverage = self.progress.get();
        let mut changes = Vec::new();
        for commit in commits {
            coverage = coverage.after_block(commit.meta.height);
            rows.append(commit.index);
            changes.extend(commit.changes);
            batch.put(META.to_vec(), encode_meta(&commit.meta))?;
        }
        self.put_leaves(&mut batch, changes)?;
        put_processed_heights(&mut batch, processed_heights)?;
        self.stage_indexed(batch, rows, coverage)
    }

    pub(crate) fn is_flush_due(&self) -> Result<bool, StoreError> {
        let bytes = self.kv.with(|kv| Ok(kv.staged_bytes()))?;
        Ok(self.staged_blocks >= STAGED_BLOCKS_MAX || bytes >= STAGED_BYTES_MAX)
    }

    pub(crate) fn flush(&mut self) -> Result<(), StoreError> {
        self.kv.with(BufferedKv::flush)?;
        self.staged_blocks = 0;
        self.job_leaves.remove_obsolete()
    }

    /// Adds a batch of snapshot leaves to a state that started empty. The caller passes `meta` with
    /// the last batch; if the node stops before that, the next start sets the partial state aside.
    /// After loading, the chain index lacks all heights up to the height of the snapshot.
    ///
    /// # Errors
    /// When the database fails, or a leaf has a reserved key or is too long.
    pub fn load(&mut self, leaves: Vec<Leaf>, meta: Option<StateMeta>) -> Result<(), StoreError> {
        let mut batch = WriteBatch::new();
        self.put_leaves(&mut batch, leaves.into_iter().map(|(key, value)| (key, Some(value))))?;
        let Some(meta) = meta else {
            return self.kv.with(|kv| kv.commit(&batch));
        };
        batch.put(META.to_vec(), encode_meta(&meta))?;
        let coverage = Coverage { last: meta.height, missing_through: meta.height };
        self.stage_indexed(batch, IndexRows::default(), coverage)?;
        self.flush()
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
        self.stage_indexed(WriteBatch::new(), rows, coverage)?;
        self.flush()
    }

    fn put_leaves(
        &mut self,
        batch: &mut WriteBatch,
        changes: impl IntoIterator<Item = LeafChange>,
    ) -> Result<(), StoreError> {
        let mut of_jobs = Vec::new();
        for (key, value) in changes {
            check_leaf_key(&key)?;
            match value {
                _ if key.first() == Some(&job_leaves::MODULE) => of_jobs.push((key, value)),
                Some(value) => batch.put(key, value)?,
                None => batch.delete(key)?,
            }
        }
        self.job_leaves.append(of_jobs, batch)
    }

    fn stage_indexed(
        &mut self,
        mut batch: WriteBatch,
        rows: IndexRows,
        coverage: Coverage,
    ) -> Result<(), StoreError> {
        let mut header = self.header.clone();
        header.coverage = coverage;
        self.kv.with(|kv| {
            rows.put_into(&mut batch, kv, &self.log, &mut header)?;
            header.put_into(&mut batch)?;
            kv.stage(batch);
            Ok(())
        })?;
        self.header = header;
        self.progress.set(coverage);
        Ok(())
    }

    /// Removes a bounded part of what the chain index knows about heights below `first`. Returns
    /// whether there was anything to remove.
    ///
    /// # Errors
    /// When the database fails.
    pub fn prune_index(&mut self, first: Height) -> Result<bool, StoreError> {
        let mut header = self.header.clone();
        let mut batch = WriteBatch::new();
        self.kv.with(|kv| header.prune(first, kv, &self.log, &mut batch))?;
        if batch.is_empty() {
            return Ok(false);
        }
        header.put_into(&mut batch)?;
        self.kv.with(|kv| kv.commit(&batch))?;
        self.header = header;
        Ok(true)
    }

    /// Makes the next start rebuild the state. Damage to rows of the chain index is not found at a
    /// start, which does not read them.
    pub(crate) fn mark_damaged(&self) {
        self.log.mark_damaged();
    }

    /// A reader of the chain index.
    #[must_use]
    pub fn index(&self) -> ChainIndex {
        ChainIndex::new(self.kv.clone(), Arc::clone(&self.log), Arc::clone(&self.progress))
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
        self.header = IndexHeader::default();
        self.job_leaves = JobLeaves::new(&self.dir);
        self.staged_blocks = 0;
        Ok(())
    }
}

impl Drop for StateStore {
    /// Closes the database even if readers outlive the store, so that the next owner of the directory can
    /// open it.
    fn drop(&mut self) {
        self.kv.close();
    }
}

fn set_aside(dir: &Path) -> Result<(), StoreError> {
    let failed = |source| StoreError::Io { action: "set aside", path: dir.to_path_buf(), source };
    crate::set_aside::set_aside(dir).map_err(failed)
}

fn open_kv(dir: &Path, backend: StateBackend) -> Result<Box<dyn Kv>, StoreError> {
    Ok(match backend {
        StateBackend::Sled => Box::new(SledKv::open(dir)?),
        StateBackend::Memory => Box::new(MemKv::new()),
    })
}

fn check_leaf_key(key: &[u8]) -> Result<(), StoreError> {
    if key.first().is_none_or(|&module| module >= MODULE_RESERVED) {
        return Err(StoreError::Content("leaf key is empty or reserved"));
    }
    Ok(())
}

fn put_processed_heights(
    batch: &mut WriteBatch,
    processed_heights: &BTreeMap<ActorId, Height>,
) -> Result<(), StoreError> {
    for (actor, height) in processed_heights {
        let mut key = PROCESSED_HEIGHTS.to_vec();
        key.push(actor.0);
        batch.put(key, height.0.to_be_bytes().to_vec())?;
    }
    Ok(())
}
