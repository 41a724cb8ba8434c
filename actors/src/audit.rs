//! Writes the actors' records, such as killed runs, deletions and evidence, to the node's audit log.
//! If a record cannot be written, the node stops. The log is never pruned, so an ordinary job must
//! not cause a record of its own.
//!
//! Records are passed to the journal thread of `storage` in order, at most `PENDING_MAX` at a time.
//! The limit protects the journal's queue, which the writes for votes use as well: after a node has
//! lost its state, the actors process all stored heights again and may write many records.
//!
//! The last processed height of an actor is stored only after all earlier records are durable, so
//! that a crash repeats records instead of losing them.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use palisade_clock::wall;
use palisade_metrics::{IntCounter, IntCounterVec, Registry};
use palisade_protocol::digest::Digest;
use palisade_protocol::units::Height;
use palisade_storage::audit::record::AuditEntry;
use palisade_storage::handle::StorageHandle;
use palisade_storage::journal::Durability;
use palisade_storage::state::ActorId;
use parking_lot::Mutex;

use crate::feed::EVENTS_MAX;
use crate::supervisor::{Fatal, HaltReason, Supervisor};

/// Maximum number of records that were handed to the journal and are not durable yet.
const PENDING_MAX: usize = 128;
/// Maximum number of queued items. It is more than the replay of events at start can produce.
const WAITING_MAX: usize = 1 << 17;
const _: () = assert!(WAITING_MAX >= 2 * EVENTS_MAX);
/// Shortest time between two records of deleted inputs.
const DELETIONS_INTERVAL: Duration = Duration::from_secs(60);

/// The deleted inputs that no record covers yet.
#[derive(Debug, Default)]
struct Deletions {
    names: Vec<String>,
    recorded_at: Option<Instant>,
}

impl Deletions {
    /// Returns the names for the next record, or none if the last record is too recent.
    fn take_due(&mut self, now: Instant) -> Vec<String> {
        let is_early = self.recorded_at.is_some_and(|at| now < at + DELETIONS_INTERVAL);
        if is_early || self.names.is_empty() {
            return Vec::new();
        }
        self.recorded_at = Some(now);
        std::mem::take(&mut self.names)
    }
}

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
    /// The actors that have stored their height since the last record. That of any other must become
    /// durable at once, or a crash would make it repeat its records.
    stored_since_record: BTreeSet<ActorId>,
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
    deletions: Arc<Mutex<Deletions>>,
    storage: StorageHandle,
    supervisor: Supervisor,
    records: IntCounterVec,
    deleted: IntCounter,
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
        let (records, deleted) = Self::register_metrics(registry)?;
        let queue = Arc::default();
        let deletions = Arc::default();
        Ok(Self { queue, deletions, storage, supervisor, records, deleted })
    }

    /// The counters of written records, failed writes and deleted inputs.
    pub(crate) fn register_metrics(
        registry: &Registry,
    ) -> Result<(IntCounterVec, IntCounter), palisade_metrics::Error> {
        let records = registry.counters(
            "palisade_audit_records_total",
            "Audit records written",
            &[("kind", &[])],
        )?;
        let deleted = registry.counter(
            "palisade_audit_deleted_inputs_total",
            "Inputs and files of disputed inputs that were deleted from the disk",
        )?;
        Ok((records, deleted))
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

    /// Notes deleted inputs for the next record of deletions.
    pub(crate) fn inputs_deleted(&self, names: Vec<String>) {
        self.deleted.inc_by(names.len() as u64);
        self.deletions.lock().names.extend(names);
    }

    /// Writes one record for the noted deletions, unless the last such record is too recent.
    pub(crate) fn record_due_deletions(&self) {
        let names = self.deletions.lock().take_due(palisade_clock::now());
        self.record_deletions(names);
    }

    /// Writes one record for the noted deletions, because the node stops.
    pub(crate) fn record_last_deletions(&self) {
        let names = std::mem::take(&mut self.deletions.lock().names);
        self.record_deletions(names);
    }

    fn record_deletions(&self, names: Vec<String>) {
        if !names.is_empty() {
            let action = "inputs_deleted";
            self.enqueue(AuditItem::Record(AuditEntry::deletion(wall(), action, names), action));
        }
    }

    /// Stores the last height that an actor has processed, once all earlier records are durable.
    pub(crate) fn save_processed_height(&self, actor: ActorId, height: Height) {
        self.enqueue(AuditItem::ProcessedHeight(actor, height));
    }

    fn enqueue(&self, item: AuditItem) {
        let mut queue = self.queue.lock();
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
                AuditItem::Record(entry, action) => {
                    queue.stored_since_record.clear();
                    self.write_record(entry, action);
                }
                AuditItem::ProcessedHeight(actor, height) => {
                    let durability = match queue.stored_since_record.insert(actor) {
                        true => Durability::Now,
                        false => Durability::Later,
                    };
                    // If the write is lost, the actor processes the height again after a restart.
                    let reply = Box::new(|_| ());
                    let _lost =
                        self.storage.store_processed_height(actor, height, durability, reply);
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
            let mut queue = this.queue.lock();
            queue.record_written();
            this.advance(&mut queue);
        });
        if let Err(error) = self.storage.append_audit(entry, reply) {
            self.failed(&error);
        }
    }

    fn failed(&self, error: &dyn std::fmt::Display) {
        let detail = format!("audit record: {error}");
        self.supervisor.raise(Fatal::new(HaltReason::Durability, detail));
    }
}

/// The keys under which storage keeps the last processed height of each actor.
pub(crate) mod actor_id {
    use palisade_storage::state::ActorId;

    pub(crate) const STAKING: ActorId = ActorId(1);
    pub(crate) const EVIDENCE: ActorId = ActorId(2);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(number: u64) -> AuditItem {
        let entry = AuditEntry {
            time: palisade_protocol::units::TimeMs(number),
            actor: "staking".to_owned(),
            action: "validator_jailed".to_owned(),
            subject: String::new(),
            body_hash: Digest::ZERO,
        };
        AuditItem::Record(entry, "validator_jailed")
    }

    /// Goal: a height is not stored as processed before its records are durable. After a crash, the
    /// records would be missing.
    #[test]
    fn a_processed_height_waits_for_earlier_records() {
        let mut queue = WriteQueue::default();
        let height = || AuditItem::ProcessedHeight(actor_id::STAKING, Height(7));
        queue.waiting.extend([record(1), height(), record(2)]);
        assert_eq!(queue.next(), Some(record(1)));
        assert_eq!(queue.next(), None);
        queue.record_written();
        assert_eq!(queue.next(), Some(height()));
        assert_eq!(queue.next(), Some(record(2)));
    }

    #[test]
    fn the_deletions_of_an_interval_share_one_record() {
        let mut deletions = Deletions::default();
        let start = palisade_clock::now();
        assert!(deletions.take_due(start).is_empty());
        deletions.names.push("first".to_owned());
        assert_eq!(deletions.take_due(start), ["first"]);
        for name in ["c", "a", "b"] {
            deletions.names.push(name.to_owned());
            assert!(deletions.take_due(start + DELETIONS_INTERVAL / 2).is_empty());
        }
        let names = deletions.take_due(start + DELETIONS_INTERVAL);
        let entry = AuditEntry::deletion(wall(), "inputs_deleted", names);
        assert_eq!(entry.subject, "3 deleted");
        assert_eq!(entry.body_hash, palisade_protocol::digest::sha256(b"a\nb\nc"));
        assert!(deletions.take_due(start + DELETIONS_INTERVAL * 2).is_empty());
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
