//! Writes the actors' records, such as payments, model runs and evidence, to the node's audit log.
//! If a record cannot be written, the node stops.
//!
//! Records are passed to the journal thread of `storage` in order, at most `PENDING_MAX` at a time.
//! The limit protects the journal's queue, which the writes for votes use as well: after a node has
//! lost its state, the actors process all stored heights again and write thousands of records.
//!
//! The last processed height of an actor is stored only after all earlier records are durable, so
//! that a crash repeats records instead of losing them.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use palisade_metrics::{IntCounter, IntCounterVec, Registry};
use protocol::digest::Digest;
use protocol::units::Height;
use storage::audit::record::AuditEntry;
use storage::handle::StorageHandle;
use storage::state::ActorId;

use crate::clock::wall;
use crate::feed::EVENTS_MAX;
use crate::supervisor::{Fatal, HaltReason, Supervisor};

/// Maximum number of records that were handed to the journal and are not durable yet.
const PENDING_MAX: usize = 128;
/// Maximum number of queued items. It is more than the replay of events at start can produce.
const WAITING_MAX: usize = 1 << 17;
const _: () = assert!(WAITING_MAX >= 2 * EVENTS_MAX);

#[derive(Debug, PartialEq, Eq)]
enum AuditItem {
    /// An entry and its action, which is the label in metrics.
    Record(AuditEntry, &'static str),
    /// The last height that an actor has processed. Stored when all earlier records are durable.
    ProcessedHeight(ActorId, Height),
}

#[derive(Debug, Default)]
struct WriteQueue {
    /// Number of records that the journal is writing.
    pending: usize,
    waiting: VecDeque<AuditItem>,
}

impl WriteQueue {
    /// The next item to write, if the limits allow it. A record counts as pending until
    /// [`WriteQueue::record_written`].
    fn next(&mut self) -> Option<AuditItem> {
        let may_start = match self.waiting.front()? {
            AuditItem::Record(..) => self.pending < PENDING_MAX,
            AuditItem::ProcessedHeight(..) => self.pending == 0,
        };
        let item = may_start.then(|| self.waiting.pop_front()).flatten()?;
        self.pending += usize::from(matches!(item, AuditItem::Record(..)));
        Some(item)
    }

    const fn record_written(&mut self) {
        self.pending = self.pending.saturating_sub(1);
    }
}

/// Appends audit records; cheap to clone. A record that cannot be written stops the node.
#[derive(Clone, Debug)]
pub struct AuditTrail {
    queue: Arc<Mutex<WriteQueue>>,
    storage: StorageHandle,
    supervisor: Supervisor,
    records: IntCounterVec,
    failures: IntCounter,
}

impl AuditTrail {
    /// Registers the audit metrics.
    ///
    /// # Errors
    /// If a metric of the same name is registered already.
    pub fn new(
        storage: StorageHandle,
        supervisor: Supervisor,
        registry: &Registry,
    ) -> Result<Self, palisade_metrics::Error> {
        let (records, failures) = Self::register_metrics(registry)?;
        Ok(Self { queue: Arc::default(), storage, supervisor, records, failures })
    }

    /// The counters of written records and of failed writes.
    pub(crate) fn register_metrics(
        registry: &Registry,
    ) -> Result<(IntCounterVec, IntCounter), palisade_metrics::Error> {
        let records = registry.counters(
            "palisade_audit_records_total",
            "Audit records written",
            &[("kind", &[])],
        )?;
        let failures = registry.counter(
            "palisade_audit_write_failures_total",
            "Audit records that could not be written",
        )?;
        Ok((records, failures))
    }

    /// Records that `actor` did `action` to `subject`; `actor` names a part of the node or a
    /// caller of the API. `body` is the hash of the details, or zero if there are none.
    pub fn record(&self, actor: &str, action: &'static str, subject: String, body: Digest) {
        let entry = AuditEntry {
            time: wall(),
            actor: actor.to_owned(),
            action: action.to_owned(),
            subject,
            body_hash: body,
        };
        self.enqueue(AuditItem::Record(entry, action));
    }

    /// Stores the last height that an actor has processed, once all earlier records are durable.
    pub(crate) fn save_processed_height(&self, actor: ActorId, height: Height) {
        self.enqueue(AuditItem::ProcessedHeight(actor, height));
    }

    fn enqueue(&self, item: AuditItem) {
        let mut queue = self.queue();
        if queue.waiting.len() >= WAITING_MAX {
            return self.failed(&"too many records are waiting for the journal");
        }
        queue.waiting.push_back(item);
        self.advance(&mut queue);
    }

    /// Writes as many waiting items as the limits allow.
    fn advance(&self, queue: &mut WriteQueue) {
        while let Some(item) = queue.next() {
            match item {
                AuditItem::Record(entry, action) => self.write_record(entry, action),
                AuditItem::ProcessedHeight(actor, height) => {
                    save_processed_height(&self.storage, actor, height)
                }
            }
        }
    }

    fn write_record(&self, entry: AuditEntry, action: &'static str) {
        let this = self.clone();
        let reply = Box::new(move |outcome: Result<u64, _>| {
            match outcome {
                Ok(_) => this.records.with_label_values(&[action]).inc(),
                Err(error) => this.failed(&error),
            }
            let mut queue = this.queue();
            queue.record_written();
            this.advance(&mut queue);
        });
        if let Err(error) = self.storage.append_audit(entry, reply) {
            self.failed(&error);
        }
    }

    fn queue(&self) -> MutexGuard<'_, WriteQueue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn failed(&self, error: &dyn std::fmt::Display) {
        self.failures.inc();
        let detail = format!("audit record: {error}");
        self.supervisor.raise(Fatal::new(HaltReason::Durability, detail));
    }
}

/// Stores the last height that an actor has processed, without waiting for audit records. The jobs
/// actor, which writes none, calls this directly. Errors are ignored: if the write is lost, the
/// actor processes the height again after a restart.
pub(crate) fn save_processed_height(storage: &StorageHandle, actor: ActorId, height: Height) {
    let _replayed_instead = storage.store_processed_height(actor, height, Box::new(|_| ()));
}

/// The keys under which storage keeps the last processed height of each actor.
pub(crate) mod actor_id {
    use storage::state::ActorId;

    pub(crate) const STAKING: ActorId = ActorId(1);
    pub(crate) const ESCROW: ActorId = ActorId(2);
    pub(crate) const JOBS: ActorId = ActorId(3);
    // 4 was used by execution, and may still be on disk.
    pub(crate) const EVIDENCE: ActorId = ActorId(5);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(number: u64) -> AuditItem {
        let entry = AuditEntry {
            time: protocol::units::TimeMs(number),
            actor: "escrow".to_owned(),
            action: "escrow_locked".to_owned(),
            subject: String::new(),
            body_hash: Digest::ZERO,
        };
        AuditItem::Record(entry, "escrow_locked")
    }

    /// Goal: a height is not stored as processed before its records are durable. After a crash, the
    /// records would be missing.
    #[test]
    fn a_processed_height_waits_for_earlier_records() {
        let mut queue = WriteQueue::default();
        let height = || AuditItem::ProcessedHeight(actor_id::ESCROW, Height(7));
        queue.waiting.extend([record(1), height(), record(2)]);
        assert_eq!(queue.next(), Some(record(1)));
        assert_eq!(queue.next(), None);
        queue.record_written();
        assert_eq!(queue.next(), Some(height()));
        assert_eq!(queue.next(), Some(record(2)));
    }

    #[test]
    fn the_number_of_pending_records_is_bounded() {
        let mut queue = WriteQueue::default();
        queue.waiting.extend((0..200).map(record));
        assert_eq!(std::iter::from_fn(|| queue.next()).count(), PENDING_MAX);
        queue.record_written();
        assert_eq!(std::iter::from_fn(|| queue.next()).count(), 1);
    }
}
