//! The snapshot thread: writes snapshots of the state and prunes old blocks in the background.
//!
//! Requests come from `StorageHandle::write_snapshot` and have no reply. For each request, the
//! thread writes the snapshot, and then deletes the blocks that are no longer needed. It deletes them
//! even if the snapshot cannot be written, so that pruning continues on a nearly full disk.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::Receiver;

use palisade_protocol::block::Header;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::units::{Height, TimeMs};

use crate::blocks::{BlockReader, BlockRetention};
use crate::chain_index::ChainIndex;
use crate::history::HistoryStore;
use crate::light_blocks::INDEX_WAIT_MAX;
use crate::request::{Observer, SnapshotOutcome};
use crate::snapshots::{LeafSource, SnapshotStore, SnapshotStoreError};
use crate::state::StateMeta;

/// After a snapshot, the thread drops requests for this many times the duration of the write, so it
/// is busy at most a tenth of the time. Otherwise a node that is catching up, and passes snapshot
/// heights in quick succession, would spend its disk and CPU time on snapshots.
const PAUSE_FACTOR: u32 = 9;

pub(crate) enum SnapshotThreadRequest {
    Write { meta: StateMeta, source: Box<dyn LeafSource> },
    Stop,
}

pub(crate) struct SnapshotThread {
    pub(crate) store: SnapshotStore,
    pub(crate) history: HistoryStore,
    pub(crate) blocks: BlockReader,
    pub(crate) index: ChainIndex,
    /// `None` keeps all blocks.
    pub(crate) retention: Option<BlockRetention>,
    /// Becomes true when the store is closed. The thread then ends without finishing its snapshot.
    pub(crate) is_stopping: Arc<AtomicBool>,
    pub(crate) observer: Arc<dyn Observer>,
}

impl SnapshotThread {
    pub(crate) fn run(self, requests: &Receiver<SnapshotThreadRequest>) {
        let mut paused_until = palisade_clock::now();
        while let Ok(SnapshotThreadRequest::Write { meta, source }) = requests.recv() {
            let started = palisade_clock::now();
            if started < paused_until {
                continue;
            }
            let written = self.write(&meta, source.as_ref());
            let took = palisade_clock::now() - started;
            paused_until = palisade_clock::now() + took * PAUSE_FACTOR;
            let height = meta.height;
            let outcome = match written {
                Ok(()) => {
                    tracing::info!(%height, ?took, "storage.snapshot_written");
                    SnapshotOutcome::Written
                }
                Err(SnapshotStoreError::Stopping) => continue,
                Err(error) => {
                    tracing::warn!(%height, %error, "storage.snapshot_not_written");
                    match error {
                        SnapshotStoreError::DiskFull { .. }
                        | SnapshotStoreError::IndexBehind { .. } => SnapshotOutcome::Skipped,
                        _ => SnapshotOutcome::Failed,
                    }
                }
            };
            self.observer.snapshot_ended(outcome);
        }
    }

    fn write(&self, meta: &StateMeta, source: &dyn LeafSource) -> Result<(), SnapshotStoreError> {
        self.forget_expired_gap(meta.height);
        // Nothing is pruned if this fails: an index that is being rebuilt needs the old blocks.
        if self.index.missing_through() > Height::ZERO
            || !self.index.wait_for(meta.height, INDEX_WAIT_MAX)
        {
            return Err(SnapshotStoreError::IndexBehind { height: meta.height });
        }
        // A state that is rebuilt from this snapshot has no index of the earlier blocks.
        if let Err(error) = self.history.preserve(meta.height..meta.height) {
            tracing::warn!(%error, "storage.history_not_written");
        }
        let written = self.store.write(meta, source.leaves(), &self.is_stopping);
        if !matches!(written, Err(SnapshotStoreError::Stopping)) {
            self.delete_blocks(meta.height);
            self.delete_statements(meta.height);
        }
        written
    }

    /// Stops expecting the blocks below the lowest stored one, if even that is beyond the retention.
    ///
    /// A pruned node that has lost the record of its first height takes all earlier blocks for missing. Its
    /// peers have pruned them too, so a rebuild of the index would wait for ever, and with it all pruning.
    fn forget_expired_gap(&self, snapshot_height: Height) {
        let lowest = self.blocks.lowest().filter(|lowest| *lowest > self.blocks.first());
        let Some((kept, lowest)) = self.retention.zip(lowest) else {
            return;
        };
        if kept.first_kept(lowest..snapshot_height, |height| self.time_of(height)) > lowest
            && let Err(error) = self.blocks.keep_from(lowest)
        {
            tracing::warn!(%lowest, %error, "storage.first_height_not_written");
        }
    }

    fn time_of(&self, height: Height) -> Option<TimeMs> {
        let stored = self.blocks.header(height).ok()??;
        Some(decode_canonical::<Header>(&stored.header).ok()?.time_ms)
    }

    /// Deletes the blocks that are beyond the retention at `snapshot_height`. All blocks from
    /// the oldest snapshot on stay, because a node that loads that snapshot must replay them.
    fn delete_blocks(&self, snapshot_height: Height) {
        let oldest = self.store.manifests().last().map(|oldest| oldest.height);
        let Some((kept, oldest)) = self.retention.zip(oldest) else {
            return;
        };
        let stored = self.blocks.first()..snapshot_height;
        let below = kept.first_kept(stored, |height| self.time_of(height)).min(oldest);
        let preserved = self.history.preserve(self.blocks.first()..below);
        if let Err(error) = preserved.and_then(|()| Ok(self.blocks.prune(below)?)) {
            tracing::warn!(%below, %error, "storage.blocks_not_deleted");
        }
    }

    /// Deletes the statements of pruned blocks that are beyond their own retention at `snapshot_height`.
    fn delete_statements(&self, snapshot_height: Height) {
        let Some(now) = self.time_of(snapshot_height) else {
            return;
        };
        let expired = self.history.expire_statements(now, self.blocks.first());
        if let Err(error) = expired {
            tracing::warn!(%error, "storage.statements_not_deleted");
        }
    }
}
