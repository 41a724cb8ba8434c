//! The journal thread: writes the record files (`crate::record`) and the sign-state
//! (`crate::sign`). It handles queued requests in groups, which share their syncs:
//!
//! ```text
//!  1. drain the queue, append all
//!  2. sync the WAL -> sync the sign-state -> reply
//!  3. sync the block log -> pass the state change on -> reply
//!  4. sync evidence and audit log, with replies after each
//! ```
//! The state changes of committed blocks go to the state thread in order. While [`STATE_LAG_MAX`]
//! of them are uncommitted there, the reply to a further `Commit` is delayed. Other replies are
//! not.

mod pending_replies;
mod requests;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError};
use std::time::Duration;

use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::Height;

use crate::audit::log::AuditLog;
use crate::blocks::BlockLog;
use crate::evidence::EvidenceLog;
use crate::request::{JournalError, Observer, StorePart};
use crate::shared_status::StorageStatus;
use crate::sign::presence::PresenceRecord;
use crate::sign::state::SignState;
use crate::state::StateCommit;
use crate::state_thread::StateRequest;
use crate::wal::{Wal, WalEntry};

pub(crate) use pending_replies::PendingReplies;
pub use requests::Durability;
pub(crate) use requests::{JournalReply, JournalRequest};

/// Maximum number of acknowledged blocks whose state changes the state thread has not staged yet.
pub const STATE_LAG_MAX: u64 = 8;
/// Maximum number of requests in a group.
const GROUP_REQUESTS_MAX: usize = 256;
/// Longest time from an audit record to the checkpoint that covers it.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(10);

/// The files and channels that the journal thread owns.
pub(crate) struct Journal {
    pub(crate) wal: Wal,
    /// `None` on a node without a consensus key.
    pub(crate) sign_state: Option<SignState>,
    pub(crate) presence: Option<PresenceRecord>,
    pub(crate) blocks: BlockLog,
    pub(crate) evidence: EvidenceLog,
    pub(crate) audit: AuditLog,
    /// The request queue of the state thread.
    pub(crate) state: SyncSender<StateRequest>,
    /// Number of blocks that were passed to the state thread and are not committed there yet.
    pub(crate) state_lag: Arc<AtomicU64>,
    pub(crate) status: Arc<StorageStatus>,
    pub(crate) observer: Arc<dyn Observer>,
    /// State changes that the state thread has no capacity for yet, oldest first.
    pub(crate) queued_commits: VecDeque<QueuedCommit>,
}

/// The state change of a durable block, which waits until the state thread can take it.
pub(crate) struct QueuedCommit {
    state: Box<StateCommit>,
    reply: JournalReply<()>,
}

/// The replies of one group of requests, by the file whose sync they wait for.
struct WriteGroup {
    /// Replies that need only a write to the WAL (`Durability::Later`).
    wal_written: PendingReplies<u64>,
    /// Replies that need a sync of the WAL.
    wal_durable: PendingReplies<u64>,
    /// Whether the group holds a message signed by this node.
    signed: bool,
    /// Replies to `Commit` with their state changes, which need a sync of the block log.
    blocks: Vec<(Height, QueuedCommit)>,
    /// Replies to `RestoreBlock`, which need a sync of the block log.
    restored: PendingReplies<()>,
    evidence: PendingReplies<()>,
    audit: PendingReplies<u64>,
}

impl Journal {
    pub(crate) fn run(mut self, requests: &Receiver<JournalRequest>) {
        let mut checkpoint_due = palisade_clock::now() + CHECKPOINT_INTERVAL;
        loop {
            let timeout = checkpoint_due.saturating_duration_since(palisade_clock::now());
            let first = match requests.recv_timeout(timeout) {
                Ok(first) => Some(first),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => break,
            };
            if checkpoint_due <= palisade_clock::now() {
                self.checkpoint_audit_log();
                self.record_presence();
                checkpoint_due = palisade_clock::now() + CHECKPOINT_INTERVAL;
            }
            let drained = first.into_iter().chain(requests.try_iter().take(GROUP_REQUESTS_MAX - 1));
            if self.handle_group(drained.collect()).is_break() {
                break;
            }
            self.forward_commits();
        }
        self.stop();
    }

    fn handle_group(&mut self, requests: Vec<JournalRequest>) -> std::ops::ControlFlow<()> {
        let mut group = WriteGroup {
            wal_written: PendingReplies::new(),
            wal_durable: PendingReplies::new(),
            signed: false,
            blocks: Vec::new(),
            restored: PendingReplies::new(),
            evidence: PendingReplies::new(),
            audit: PendingReplies::new(),
        };
        let mut flow = std::ops::ControlFlow::Continue(());
        for request in requests {
            if matches!(request, JournalRequest::Stop) {
                // The other requests of the group are still written and answered.
                flow = std::ops::ControlFlow::Break(());
            } else {
                self.append(request, &mut group);
            }
        }
        self.sync_group(group);
        flow
    }

    /// Buffers the data of a request and adds its reply to `group`. A request that fails is
    /// answered at once, and so is `ChangeKey`, which syncs by itself.
    fn append(&mut self, request: JournalRequest, group: &mut WriteGroup) {
        match request {
            JournalRequest::Wal { entries, durability, reply } => {
                self.append_wal(&entries, durability, reply, group);
            }
            JournalRequest::Commit { block, state, reply } => match self.blocks.append(&block) {
                Ok(()) => group.blocks.push((block.height, QueuedCommit { state, reply })),
                Err(error) => self.reject(reply, error.into()),
            },
            JournalRequest::RestoreBlock { block, reply } => match self.blocks.append(&block) {
                Ok(()) => group.restored.push(reply, ()),
                Err(error) => self.reject(reply, error.into()),
            },
            JournalRequest::ChangeKey { public_key, reply } => {
                match self.change_key(public_key, group) {
                    Ok(()) => reply(Ok(())),
                    Err(error) => self.reject(reply, error),
                }
            }
            JournalRequest::StoreEvidence { id, bytes, reply } => {
                match self.evidence.store(id, bytes) {
                    Ok(()) => group.evidence.push(reply, ()),
                    Err(error) => self.reject(reply, error.into()),
                }
            }
            JournalRequest::CloseEvidence { id, reply } => match self.evidence.close(&id) {
                Ok(()) => group.evidence.push(reply, ()),
                Err(error) => self.reject(reply, error.into()),
            },
            JournalRequest::Audit { entry, reply } => match self.audit.append(entry) {
                Ok(index) => group.audit.push(reply, index),
                Err(error) => self.reject(reply, error.into()),
            },
            JournalRequest::SoleSigner => self.record_presence(),
            // `StateAdvanced` only wakes the thread, and `handle_group` handles `Stop`.
            JournalRequest::StateAdvanced | JournalRequest::Stop => {}
        }
    }

    /// Assigns the sign-state to a new key. This also stores the watermark, which may cover messages
    /// of `group` that are only buffered, so the WAL is synced first.
    fn change_key(&mut self, key: PublicKey, group: &WriteGroup) -> Result<(), JournalError> {
        self.sync_wal(group.signed)?;
        let sign_state = self.sign_state.as_mut().ok_or(JournalError::NoSigner)?;
        Ok(sign_state.change_key(key)?)
    }

    /// Appends a batch to the WAL. The whole batch is first checked against the last-signed
    /// watermark (the height, round and step that this node signed last), so no part of a refused
    /// batch is written.
    fn append_wal(
        &mut self,
        entries: &[WalEntry],
        durability: Durability,
        reply: JournalReply<u64>,
        group: &mut WriteGroup,
    ) {
        let mut durable = durability == Durability::Now;
        let outcome = self.advance_last_signed(entries).and_then(|signed| {
            group.signed |= signed;
            // The reply lets the message be signed, so it waits for a sync whatever was asked for.
            durable |= signed;
            let mut last = self.wal.durable_seq();
            for entry in entries {
                last = self.wal.append(entry)?;
            }
            Ok(last)
        });
        match outcome {
            Ok(last) if durable => group.wal_durable.push(reply, last),
            Ok(last) => group.wal_written.push(reply, last),
            Err(error) => self.reject(reply, error),
        }
    }

    /// Checks the lengths of the entries, and advances the watermark in memory past the messages
    /// signed by this node. Returns whether there are such messages.
    fn advance_last_signed(&mut self, entries: &[WalEntry]) -> Result<bool, JournalError> {
        entries.iter().try_for_each(WalEntry::check)?;
        let marks: Vec<_> = entries.iter().filter_map(WalEntry::mark).collect();
        if marks.is_empty() {
            return Ok(false);
        }
        let sign_state = self.sign_state.as_mut().ok_or(JournalError::NoSigner)?;
        sign_state.advance_all(&marks)?;
        Ok(true)
    }

    fn sync_group(&mut self, group: WriteGroup) {
        let WriteGroup { wal_written, wal_durable, signed, blocks, restored, evidence, audit } =
            group;
        // The WAL comes first, so that votes do not wait for the syncs of the other files.
        let written = self.wal.write().map_err(JournalError::from);
        self.report_fatal(written.as_ref().err());
        match (written, wal_durable.is_empty()) {
            (Ok(()), true) => wal_written.send(Ok(())),
            (Ok(()), false) => {
                wal_written.send(Ok(()));
                let outcome = self.sync_wal(signed);
                self.report_fatal(outcome.as_ref().err());
                wal_durable.send(outcome);
            }
            (Err(error), _) => {
                let text = error.to_string();
                wal_written.send(Err(error));
                wal_durable.send(Err(JournalError::Group(text)));
            }
        }
        self.sync_blocks(blocks);
        if !restored.is_empty() {
            let outcome = self.sync_part(StorePart::Blocks, |journal| Ok(journal.blocks.sync()?));
            restored.send(outcome);
        }
        if !evidence.is_empty() {
            let outcome =
                self.sync_part(StorePart::Evidence, |journal| Ok(journal.evidence.sync()?));
            evidence.send(outcome);
        }
        if !audit.is_empty() {
            let outcome = self.sync_part(StorePart::Audit, |journal| Ok(journal.audit.sync()?));
            self.status.set_audit(&self.audit);
            audit.send(outcome);
        }
    }

    /// Syncs the WAL and then, if `signed`, the sign-state. The sign-state stores the last sequence
    /// number of the WAL, so that the next start can detect lost WAL records.
    fn sync_wal(&mut self, signed: bool) -> Result<(), JournalError> {
        let started = palisade_clock::now();
        let end = self.wal.sync()?;
        self.observer.flushed(StorePart::Wal, palisade_clock::now() - started);
        if !signed {
            return Ok(());
        }
        let started = palisade_clock::now();
        let sign_state = self.sign_state.as_mut().ok_or(JournalError::NoSigner)?;
        sign_state.store(end)?;
        self.observer.flushed(StorePart::SignState, palisade_clock::now() - started);
        Ok(())
    }

    fn sync_blocks(&mut self, blocks: Vec<(Height, QueuedCommit)>) {
        let Some(committed) = blocks.iter().map(|(height, _)| *height).max() else {
            return;
        };
        let outcome = self.sync_part(StorePart::Blocks, |journal| Ok(journal.blocks.sync()?));
        if let Err(error) = outcome {
            let mut replies = PendingReplies::new();
            blocks.into_iter().for_each(|(_, queued)| replies.push(queued.reply, ()));
            replies.send(Err(error));
            return;
        }
        // Only the changes of durable blocks reach the database, so that a crash cannot leave it
        // ahead of the block log.
        let queued = blocks.into_iter().map(|(_, queued)| queued);
        self.queued_commits.extend(queued);
        self.forward_commits();
        // The WAL no longer needs the committed heights. They are deleted last, so that the replies
        // do not wait for the deletion.
        let deleted = self.wal.delete_through(committed).map_err(JournalError::from);
        self.report_fatal(deleted.err().as_ref());
    }

    /// Passes state changes of durable blocks to the state thread while it has capacity, and sends
    /// the replies.
    fn forward_commits(&mut self) {
        while let Some(QueuedCommit { state, reply }) = self.queued_commits.pop_front() {
            if self.state_lag.load(Ordering::Acquire) >= STATE_LAG_MAX {
                self.queued_commits.push_front(QueuedCommit { state, reply });
                return;
            }
            // Counted before the send, because the state thread may commit the block and subtract
            // at once.
            self.state_lag.fetch_add(1, Ordering::AcqRel);
            // A blocking send would make votes wait for the database.
            match self.state.try_send(StateRequest::Commit { commit: state, reply: None }) {
                Ok(()) => reply(Ok(())),
                Err(TrySendError::Full(StateRequest::Commit { commit, .. })) => {
                    self.state_lag.fetch_sub(1, Ordering::AcqRel);
                    self.queued_commits.push_front(QueuedCommit { state: commit, reply });
                    return;
                }
                Err(_) => {
                    let error = JournalError::StateEnded;
                    self.report_fatal(Some(&error));
                    reply(Err(error));
                }
            }
        }
    }

    fn record_presence(&self) {
        if let Some(presence) = &self.presence
            && let Some(sign_state) = &self.sign_state
            && self.status.is_sole_signer()
            && let Err(error) = presence.record(sign_state)
        {
            // Not fatal: at worst the next start runs the doppelganger check.
            tracing::warn!(%error, "storage.presence_not_recorded");
        }
    }

    fn checkpoint_audit_log(&mut self) {
        let outcome = self.audit.checkpoint().and_then(|()| self.audit.sync());
        self.report_fatal(outcome.map_err(JournalError::from).err().as_ref());
        self.status.set_audit(&self.audit);
    }

    /// Runs `sync`, and reports its duration and any fatal error to the observer.
    fn sync_part(
        &mut self,
        part: StorePart,
        sync: impl FnOnce(&mut Self) -> Result<(), JournalError>,
    ) -> Result<(), JournalError> {
        let started = palisade_clock::now();
        let outcome = sync(self);
        self.observer.flushed(part, palisade_clock::now() - started);
        self.report_fatal(outcome.as_ref().err());
        outcome
    }

    fn reject<T>(&self, reply: JournalReply<T>, error: JournalError) {
        self.report_fatal(Some(&error));
        reply(Err(error));
    }

    /// Notifies the observer if the error requires the process to exit.
    fn report_fatal(&self, error: Option<&JournalError>) {
        if let Some((error, exit)) = error.and_then(|error| Some((error, error.exit()?))) {
            self.observer.fatal(exit, &error.to_string());
        }
    }

    /// Writes a last audit checkpoint, and waits until the state thread has taken all queued state
    /// changes.
    fn stop(mut self) {
        self.checkpoint_audit_log();
        self.record_presence();
        for QueuedCommit { state, reply } in self.queued_commits.drain(..) {
            self.state_lag.fetch_add(1, Ordering::AcqRel);
            let sent = self.state.send(StateRequest::Commit { commit: state, reply: None });
            reply(sent.map_err(|_| JournalError::StateEnded));
        }
    }
}
