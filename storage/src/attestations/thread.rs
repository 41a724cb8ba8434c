//! The thread that owns the [`AttestationStore`]. It is separate from the journal thread, so that
//! votes never wait for an output. The requests that are queued together share one sync.

use std::fmt;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender};
use std::time::Duration;

use palisade_protocol::digest::JobId;
use palisade_protocol::units::{ByteLen, Height, TimeMs};

use super::store::SEGMENTS_PER_RETENTION;
use super::{AttestationStore, StoredAttestation};
use crate::audit::record::AuditEntry;
use crate::journal::{JournalReply, JournalRequest, PendingReplies};
use crate::record::log::LogError;
use crate::request::{Observer, StorePart};
use crate::shared_status::StorageStatus;

/// Capacity of the thread's queue.
pub(crate) const ATTESTATION_QUEUE: usize = 4_096;
/// Maximum number of requests that share a sync.
const GROUP_REQUESTS_MAX: usize = 256;
/// Outputs leave this part of the reserve free in addition, for the next blocks, because a node with
/// less than the reserve takes no jobs.
const MARGIN_DIVISOR: u64 = 8;
/// Bounds of the time between two searches for expired segments.
const EXPIRY_INTERVAL_MIN: Duration = Duration::from_secs(1);
const EXPIRY_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The methods of `StorageHandle` that send these requests document them.
pub(crate) enum AttestationRequest {
    Insert { attestation: Box<StoredAttestation>, output: Vec<u8>, reply: AttestationReply },
    Get { job: JobId, started: Height, reply: AttestationReply },
    Stop,
}

type AttestationReply = JournalReply<Option<StoredAttestation>>;

impl fmt::Debug for AttestationRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Insert { .. } => "Insert",
            Self::Get { .. } => "Get",
            Self::Stop => "Stop",
        })
    }
}

pub(crate) struct AttestationThread {
    pub(crate) store: AttestationStore,
    /// Disk space that outputs leave free.
    pub(crate) reserve: ByteLen,
    /// For the audit records of deletions.
    pub(crate) journal: SyncSender<JournalRequest>,
    pub(crate) status: Arc<StorageStatus>,
    pub(crate) observer: Arc<dyn Observer>,
}

impl AttestationThread {
    /// Serves requests until `Stop` arrives or all senders are dropped.
    pub(crate) fn run(mut self, requests: &Receiver<AttestationRequest>) {
        let interval = self.store.reader().retention() / SEGMENTS_PER_RETENTION;
        let interval = interval.clamp(EXPIRY_INTERVAL_MIN, EXPIRY_INTERVAL_MAX);
        let mut expiry_due = palisade_clock::now() + interval;
        loop {
            match requests.recv_timeout(expiry_due.saturating_duration_since(palisade_clock::now()))
            {
                Ok(first) => {
                    let group = [first].into_iter().chain(requests.try_iter());
                    if !self.handle_group(group.take(GROUP_REQUESTS_MAX).collect()) {
                        return;
                    }
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if expiry_due <= palisade_clock::now() {
                self.delete_expired();
                self.reclaim_space(0);
                expiry_due = palisade_clock::now() + interval;
            }
        }
    }

    /// Returns false if the group contains `Stop`.
    fn handle_group(&mut self, group: Vec<AttestationRequest>) -> bool {
        let mut replies = PendingReplies::new();
        let mut goes_on = true;
        let output_bytes = group.iter().map(|request| match request {
            AttestationRequest::Insert { output, .. } => output.len() as u64,
            _ => 0,
        });
        self.reclaim_space(output_bytes.sum());
        for request in group {
            let (outcome, reply) = match request {
                AttestationRequest::Insert { attestation, output, reply }
                    if !self.store.has_space(&output, self.reserve_with(MARGIN_DIVISOR)) =>
                {
                    tracing::warn!(job = %attestation.job, "storage.no_space_for_output");
                    // An earlier attestation still holds. Without one the reply is `None` and the
                    // seat is declined, because a validator must not attest an output that it
                    // cannot serve.
                    (self.store.get(&attestation.job, attestation.started), reply)
                }
                AttestationRequest::Insert { attestation, output, reply } => (
                    self.store
                        .insert(*attestation, &output, palisade_clock::steady_wall())
                        .map(Some),
                    reply,
                ),
                AttestationRequest::Get { job, started, reply } => {
                    (self.store.get(&job, started), reply)
                }
                AttestationRequest::Stop => {
                    goes_on = false;
                    continue;
                }
            };
            match outcome.inspect_err(|error| self.report_fatal(error)) {
                // A read waits for the sync as well, because it may have found an attestation of
                // this group.
                Ok(attestation) => replies.push(reply, attestation),
                Err(error) => reply(Err(error.into())),
            }
        }
        if !replies.is_empty() {
            let started = palisade_clock::now();
            let outcome = self.store.sync().inspect_err(|error| self.report_fatal(error));
            self.observer.flushed(StorePart::Attestations, palisade_clock::now() - started);
            replies.send(outcome.map_err(Into::into));
        }
        goes_on
    }

    fn delete_expired(&mut self) {
        let time = palisade_clock::steady_wall();
        let deleted = self.store.delete_expired(time, self.status.oldest_open_job());
        self.audit(time, deleted);
    }

    /// Frees twice the margin, so that other writes do not take the space before the outputs do.
    fn reclaim_space(&mut self, output_bytes: u64) {
        let time = palisade_clock::steady_wall();
        let free = self.reserve_with(MARGIN_DIVISOR / 2).saturating_add(ByteLen(output_bytes));
        let deleted = self.store.reclaim_space(free, time, self.status.oldest_open_job());
        if deleted.as_ref().is_ok_and(|deleted| !deleted.is_empty()) {
            tracing::warn!("storage.outputs_deleted_early");
        }
        self.audit(time, deleted);
    }

    fn reserve_with(&self, margin_divisor: u64) -> ByteLen {
        self.reserve.saturating_add(ByteLen(self.reserve.0 / margin_divisor))
    }

    fn audit(&self, time: TimeMs, deleted: Result<Vec<u32>, LogError>) {
        let deleted = deleted.inspect_err(|error| self.report_fatal(error)).unwrap_or_default();
        if !deleted.is_empty() {
            let names = deleted.iter().map(u32::to_string).collect();
            let entry = AuditEntry::deletion(time, "outputs_deleted", names);
            // The journal reports its own failures, and a send fails only after one.
            drop(self.journal.send(JournalRequest::Audit { entry, reply: Box::new(drop) }));
        }
    }

    fn report_fatal(&self, error: &LogError) {
        if let Some(exit) = error.exit() {
            self.observer.fatal(exit, &error.to_string());
        }
    }
}
