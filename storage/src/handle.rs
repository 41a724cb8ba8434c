//! The open store, and the handle through which the rest of the node uses it.
//!
//! The store has five threads for requests (see the crate doc), each with a bounded queue. A request is queued
//! without blocking, or fails if the queue is full. Its reply callback is called on the thread that
//! handled it. This file has the requests to all threads but the state thread.

mod state_requests;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread::{Builder, JoinHandle};

use palisade_protocol::audit::Anchor;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::{ByteLen, Height};

use crate::attestations::thread::{ATTESTATION_QUEUE, AttestationRequest, AttestationThread};
use crate::attestations::{AttestationReader, AttestationStore, StoredAttestation};
use crate::audit::record::AuditEntry;
use crate::blob_thread::{self, BlobThreadRequest};
use crate::blobs::BlobStore;
use crate::blocks::{BlockReader, BlockRetention, CommittedBlock};
use crate::chain_index::ChainIndex;
use crate::history::HistoryStore;
use crate::home::HomeLock;
use crate::journal::{Durability, Journal, JournalRequest};
use crate::request::{JournalError, QueueError, ReplyCallback, StorageThread};
use crate::shared_status::StorageStatus;
use crate::snapshot_thread::{SnapshotThread, SnapshotThreadRequest};
use crate::snapshots::{LeafSource, SnapshotStore};
use crate::state::{StateCommit, StateMeta, StateStore};
use crate::state_thread::{StateRequest, StateThread};
use crate::wal::WalEntry;

/// Capacity of the journal thread's queue.
pub(crate) const JOURNAL_QUEUE: usize = 1_024;
/// Capacity of the blob thread's queue. Each request may carry a whole chunk.
pub const BLOB_QUEUE: usize = 64;
/// Capacity of the snapshot thread's queue. Each request keeps a whole state in memory.
const SNAPSHOT_QUEUE: usize = 1;

/// Sends requests to the threads of the store, and reads blocks and the chain index. Cheap to clone. A request
/// fails with [`QueueError`] if it cannot be queued.
#[derive(Clone, Debug)]
pub struct StorageHandle {
    journal: SyncSender<JournalRequest>,
    state: SyncSender<StateRequest>,
    blob_requests: SyncSender<BlobThreadRequest>,
    blobs: BlobStore,
    snapshot_requests: SyncSender<SnapshotThreadRequest>,
    attestation_requests: SyncSender<AttestationRequest>,
    attestations: AttestationReader,
    snapshots: SnapshotStore,
    history: HistoryStore,
    reader: BlockReader,
    index: ChainIndex,
    status: Arc<StorageStatus>,
}

/// The open store. [`Storage::close`] or a drop stops it. The lock is released only after all threads
/// have ended.
#[derive(Debug)]
pub struct Storage {
    handle: StorageHandle,
    /// Threads for blobs, journal, state and snapshots; `None` once stopped.
    threads: Option<[JoinHandle<()>; 4]>,
    /// `None` once stopped, and on a node that has never been a validator.
    attestation_thread: Option<JoinHandle<()>>,
    /// Dropping the sender stops the thread.
    history_thread: Option<(SyncSender<()>, JoinHandle<()>)>,
    /// Set when the store is closed, so that the snapshot thread does not finish its snapshot.
    is_stopping: Arc<AtomicBool>,
    _lock: HomeLock,
}

fn enqueue<T>(queue: &SyncSender<T>, thread: StorageThread, request: T) -> Result<(), QueueError> {
    queue.try_send(request).map_err(|error| match error {
        TrySendError::Full(_) => QueueError::Full(thread),
        TrySendError::Disconnected(_) => QueueError::Ended(thread),
    })
}

impl Storage {
    /// Spawns the threads on the parts of the store that `crate::open` has recovered.
    pub(crate) fn start(
        journal: Journal,
        (store, state_requests): (StateStore, Receiver<StateRequest>),
        (snapshots, history, retention): (SnapshotStore, HistoryStore, Option<BlockRetention>),
        blobs: BlobStore,
        (attestations, reserve): (Option<AttestationStore>, ByteLen),
        reader: BlockReader,
        lock: HomeLock,
    ) -> io::Result<Self> {
        let (journal_sender, journal_requests) = sync_channel(JOURNAL_QUEUE);
        let (blob_sender, blob_requests) = sync_channel(BLOB_QUEUE);
        let (snapshot_sender, snapshot_requests) = sync_channel(SNAPSHOT_QUEUE);
        let (attestation_sender, attestation_requests) = sync_channel(ATTESTATION_QUEUE);
        let is_stopping = Arc::new(AtomicBool::new(false));
        let index = store.index();
        let blocks = reader.clone();
        let mut state = StateThread {
            store,
            first_height: Box::new(move || blocks.first()),
            state_lag: Arc::clone(&journal.state_lag),
            journal: journal_sender.clone(),
            observer: Arc::clone(&journal.observer),
        };
        let snapshot_thread = SnapshotThread {
            store: snapshots.clone(),
            history: history.clone(),
            blocks: reader.clone(),
            index: index.clone(),
            retention,
            is_stopping: Arc::clone(&is_stopping),
            observer: Arc::clone(&journal.observer),
        };
        let attestations = attestations.map(|store| AttestationThread {
            store,
            reserve,
            journal: journal_sender.clone(),
            status: Arc::clone(&journal.status),
            observer: Arc::clone(&journal.observer),
        });
        let handle = StorageHandle {
            attestation_requests: attestation_sender,
            attestations: attestations
                .as_ref()
                .map_or_else(AttestationReader::empty, |thread| thread.store.reader()),
            journal: journal_sender,
            state: journal.state.clone(),
            blob_requests: blob_sender,
            blobs: blobs.clone(),
            snapshot_requests: snapshot_sender,
            snapshots,
            history: history.clone(),
            reader,
            index,
            status: Arc::clone(&journal.status),
        };
        let builder = |thread: StorageThread| Builder::new().name(thread.to_string());
        let last_flush = history.clone();
        let threads = [
            builder(StorageThread::Blobs)
                .spawn(move || blob_thread::run(&blobs, &blob_requests))?,
            builder(StorageThread::Journal).spawn(move || journal.run(&journal_requests))?,
            builder(StorageThread::State).spawn(move || {
                state.run(&state_requests);
                // The chain index has all blocks now, and closes when `state` is dropped.
                last_flush.finish();
            })?,
            builder(StorageThread::Snapshots)
                .spawn(move || snapshot_thread.run(&snapshot_requests))?,
        ];
        let attestation_thread = attestations.map(|thread| {
            builder(StorageThread::Attestations).spawn(move || thread.run(&attestation_requests))
        });
        let attestation_thread = attestation_thread.transpose()?;
        let (stop, stopped) = sync_channel(0);
        let history_thread =
            Some((stop, builder(StorageThread::History).spawn(move || history.run(&stopped))?));
        Ok(Self {
            handle,
            threads: Some(threads),
            attestation_thread,
            history_thread,
            is_stopping,
            _lock: lock,
        })
    }

    /// A handle for sending requests.
    #[must_use]
    pub fn handle(&self) -> StorageHandle {
        self.handle.clone()
    }

    /// Stops the threads. Queued requests are finished first, except that a snapshot in progress is
    /// abandoned.
    ///
    /// # Errors
    /// When a thread panicked.
    pub fn close(mut self) -> io::Result<()> {
        if self.stop() { Ok(()) } else { Err(io::Error::other("a store thread panicked")) }
    }

    /// Stops all threads; false if one of them panicked.
    fn stop(&mut self) -> bool {
        let Some([blobs, journal, state, snapshots]) = self.threads.take() else {
            return true;
        };
        self.is_stopping.store(true, Ordering::Relaxed);
        let history_ok = self.history_thread.take().is_none_or(|(stop, thread)| {
            drop(stop);
            thread.join().is_ok()
        });
        // A send fails only if the thread has ended already, so the errors are ignored.
        drop(self.handle.snapshot_requests.send(SnapshotThreadRequest::Stop));
        drop(self.handle.blob_requests.send(BlobThreadRequest::Stop));
        drop(self.handle.attestation_requests.send(AttestationRequest::Stop));
        // That thread writes audit records, so it ends before the journal.
        let attestations_ok = self.attestation_thread.take().is_none_or(|it| it.join().is_ok());
        drop(self.handle.journal.send(JournalRequest::Stop));
        let journal_ok = journal.join().is_ok();
        // The journal has queued its last blocks for the state thread by now.
        drop(self.handle.state.send(StateRequest::Stop));
        let state_ok = state.join().is_ok();
        let snapshots_ok = snapshots.join().is_ok();
        blobs.join().is_ok()
            && history_ok
            && journal_ok
            && state_ok
            && snapshots_ok
            && attestations_ok
    }
}

impl Drop for Storage {
    fn drop(&mut self) {
        if !self.stop() {
            tracing::error!("storage.thread_panicked");
        }
    }
}

impl StorageHandle {
    /// The models and large inputs, for threads that may block.
    #[must_use]
    pub const fn blobs(&self) -> &BlobStore {
        &self.blobs
    }

    /// Runs `work` on the blob thread, after all that was requested before.
    pub fn with_blobs(
        &self,
        work: impl FnOnce(&BlobStore) + Send + 'static,
    ) -> Result<(), QueueError> {
        enqueue(&self.blob_requests, StorageThread::Blobs, BlobThreadRequest::Run(Box::new(work)))
    }

    /// Runs `work` on a thread of its own, after what [`Self::with_blobs`] was given before. It is
    /// for work on a whole file, which can take seconds.
    pub fn spawn_with_blobs(
        &self,
        work: impl FnOnce(&BlobStore) + Send + 'static,
    ) -> Result<(), QueueError> {
        enqueue(&self.blob_requests, StorageThread::Blobs, BlobThreadRequest::Spawn(Box::new(work)))
    }

    fn enqueue_journal(&self, request: JournalRequest) -> Result<(), QueueError> {
        enqueue(&self.journal, StorageThread::Journal, request)
    }

    /// Appends to the write-ahead log. Messages signed by this node are checked against the
    /// sign-state first, and are recorded in it before the reply. The caller must not broadcast
    /// them before the reply, which carries the sequence number of the last entry. If the
    /// sign-state refuses a message, nothing is written and the process must exit.
    pub fn append_wal(
        &self,
        entries: Vec<WalEntry>,
        durability: Durability,
        reply: ReplyCallback<u64, JournalError>,
    ) -> Result<(), QueueError> {
        let request = JournalRequest::Wal { entries, durability, reply };
        self.enqueue_journal(request)
    }

    /// Notes that the node has passed the doppelganger check, or had no need of it. From now on the
    /// store keeps the record of [`crate::sign::presence`].
    pub fn set_sole_signer(&self) {
        if !self.status.set_sole_signer() {
            // If the queue is full, the record is written within seconds anyway.
            let _full = self.enqueue_journal(JournalRequest::SoleSigner);
        }
    }

    /// Commits a block with its certificate and its state changes. The reply comes once the block
    /// is durable in the block log and the state thread is at most `STATE_LAG_MAX` blocks behind.
    /// A read of the chain index may therefore not see the block yet.
    pub fn commit_block(
        &self,
        block: CommittedBlock,
        state: StateCommit,
        reply: ReplyCallback<(), JournalError>,
    ) -> Result<(), QueueError> {
        let block = Box::new(block);
        let state = Box::new(state);
        self.enqueue_journal(JournalRequest::Commit { block, state, reply })
    }

    /// Appends a block to the block log without changing the state. This fills a gap in the log
    /// with an old block that was fetched from a peer, for example after a segment was damaged.
    pub fn restore_block(
        &self,
        block: CommittedBlock,
        reply: ReplyCallback<(), JournalError>,
    ) -> Result<(), QueueError> {
        let request = JournalRequest::RestoreBlock { block: Box::new(block), reply };
        self.enqueue_journal(request)
    }

    /// Stores an attestation with its output, unless the job has one already. The reply carries the
    /// job's attestation, which is durable then. No other may be sent. It has none if the output would
    /// take the disk reserve.
    pub fn store_attestation(
        &self,
        attestation: StoredAttestation,
        output: Vec<u8>,
        reply: ReplyCallback<Option<StoredAttestation>, JournalError>,
    ) -> Result<(), QueueError> {
        let attestation = Box::new(attestation);
        let request = AttestationRequest::Insert { attestation, output, reply };
        enqueue(&self.attestation_requests, StorageThread::Attestations, request)
    }

    /// Reads the attestation for a job that started at the height `started`.
    pub fn load_attestation(
        &self,
        job: JobId,
        started: Height,
        reply: ReplyCallback<Option<StoredAttestation>, JournalError>,
    ) -> Result<(), QueueError> {
        let request = AttestationRequest::Get { job, started, reply };
        enqueue(&self.attestation_requests, StorageThread::Attestations, request)
    }

    /// Keeps the attestations for jobs that started at this height or later beyond the retention of
    /// their outputs, because these jobs may still be open. All are kept until the first call.
    pub fn keep_attestations_from(&self, started: Height) {
        self.status.set_oldest_open_job(started);
    }

    /// Reader of the outputs that this node has attested.
    #[must_use]
    pub const fn attestations(&self) -> &AttestationReader {
        &self.attestations
    }

    /// Assigns the sign-state to this node's new consensus key after a key rotation.
    pub fn change_key(
        &self,
        public_key: PublicKey,
        reply: ReplyCallback<(), JournalError>,
    ) -> Result<(), QueueError> {
        self.enqueue_journal(JournalRequest::ChangeKey { public_key, reply })
    }

    /// Stores evidence of equivocation until [`StorageHandle::close_evidence`].
    pub fn store_evidence(
        &self,
        id: Digest,
        bytes: Vec<u8>,
        reply: ReplyCallback<(), JournalError>,
    ) -> Result<(), QueueError> {
        self.enqueue_journal(JournalRequest::StoreEvidence { id, bytes, reply })
    }

    /// Removes evidence that was included in a block, has expired or is redundant.
    pub fn close_evidence(
        &self,
        id: Digest,
        reply: ReplyCallback<(), JournalError>,
    ) -> Result<(), QueueError> {
        self.enqueue_journal(JournalRequest::CloseEvidence { id, reply })
    }

    /// Appends to the audit log. The reply carries the record's index.
    pub fn append_audit(
        &self,
        entry: AuditEntry,
        reply: ReplyCallback<u64, JournalError>,
    ) -> Result<(), QueueError> {
        self.enqueue_journal(JournalRequest::Audit { entry, reply })
    }

    /// Asks the snapshot thread to write a snapshot of a state. The thread skips requests that
    /// arrive while it writes an earlier snapshot, or in the pause afterwards (`PAUSE_FACTOR`).
    pub fn write_snapshot(
        &self,
        meta: StateMeta,
        source: Box<dyn LeafSource>,
    ) -> Result<(), QueueError> {
        let request = SnapshotThreadRequest::Write { meta, source };
        enqueue(&self.snapshot_requests, StorageThread::Snapshots, request)
    }

    /// The stored snapshots of the state.
    #[must_use]
    pub const fn snapshots(&self) -> &SnapshotStore {
        &self.snapshots
    }

    /// The hashes of all blocks, including pruned ones.
    #[must_use]
    pub const fn history(&self) -> &HistoryStore {
        &self.history
    }

    /// Size and root of the durable part of the audit log.
    #[must_use]
    pub fn audit_anchor(&self) -> Anchor {
        self.status.audit_anchor()
    }

    /// Number of records in the audit log, which is the index of the next one.
    #[must_use]
    pub fn audit_size(&self) -> u64 {
        self.audit_anchor().size
    }

    /// Reader of committed blocks, which does not wait for the journal thread.
    #[must_use]
    pub const fn blocks(&self) -> &BlockReader {
        &self.reader
    }

    /// Reader of the chain index, which does not wait for the state thread.
    #[must_use]
    pub const fn index(&self) -> &ChainIndex {
        &self.index
    }
}
