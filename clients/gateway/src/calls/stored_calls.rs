//! [`StoredCalls`]: looks calls up in the database, and writes how they have ended.
//!
//! Every call needs both, so one task does each for all that are waiting, with one statement or transaction.

use std::collections::BTreeMap;
use std::time::Duration;

use palisade_api::ErrorCode;
use palisade_protocol::units::TimeMs;
use palisade_records::{CallEnd, Database, EndedCall, Persistence, StoredCall};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::origin::CallOrigin;
use super::{task_ended, unstored};
use crate::shared::blocking;
use crate::shared::error::Result;
use crate::shared::timing::in_ms;

/// The least time for which an ended call is kept, for the retries that are waiting for their turn.
const ENDED_AGE_MIN: Duration = Duration::from_secs(30);
/// The pause after writing ends, in which further ones collect. No caller waits for them.
const WRITE_PAUSE: Duration = Duration::from_millis(100);
/// The pause after a lookup, in which further ones collect. A statement costs as much as dozens of its keys.
pub(super) const LOOKUP_PAUSE: Duration = Duration::from_millis(3);
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(5);

type CallKey = [u8; 32];
type Lookup = (CallKey, oneshot::Sender<Result<Option<StoredCall>>>);
/// The key of a call, and its salt.
type CallId = (CallKey, [u8; 32]);

pub(super) struct StoredCalls {
    database: Database,
    retry_window: Duration,
    lookups: Mutex<Vec<Lookup>>,
    has_lookups: Notify,
    /// If a crash loses one, the next equal request is taken for a retry, which costs nothing.
    unwritten_ends: Mutex<BTreeMap<CallId, EndedCall>>,
    has_ends: Notify,
}

impl StoredCalls {
    pub(super) fn new(database: Database, retry_window: Duration) -> Self {
        Self {
            database,
            retry_window,
            lookups: Mutex::default(),
            has_lookups: Notify::new(),
            unwritten_ends: Mutex::default(),
            has_ends: Notify::new(),
        }
    }

    /// The call with this key, including an end that is not written yet.
    pub(super) async fn find(&self, key: CallKey) -> Result<Option<StoredCall>> {
        // These are read first, because an end leaves the map only after the database has it.
        let of_key = (key, [0; 32])..=(key, [u8::MAX; 32]);
        let ends: Vec<_> =
            self.unwritten_ends.lock().range(of_key).map(|(id, it)| (id.1, it.end)).collect();
        let (reply, found) = oneshot::channel();
        self.lookups.lock().push((key, reply));
        self.has_lookups.notify_one();
        let mut stored = found.await.map_err(task_ended)??;
        if let Some(StoredCall::Known { call, end: end @ None, .. }) = &mut stored {
            // Calls without an idempotency key can share a key, and only the salt tells them apart.
            *end = ends.into_iter().find(|(salt, _)| *salt == call.salt).map(|(_, end)| end);
        }
        Ok(stored)
    }

    /// Only the first end of a call counts, so retries do not renew its window. This does not block.
    pub(super) fn end(&self, origin: &CallOrigin, end: CallEnd) {
        let (CallEnd::Delivered(at) | CallEnd::Failed(at)) = end;
        // Salt and fingerprint would confirm a guess at the text, so they go when no retry needs them.
        let needed_for = match (origin.call.is_idempotent, origin.storage) {
            (true, Persistence::Stored) => None,
            (true, Persistence::Unstored) => Some(self.retry_window.max(unstored::AGE_MAX)),
            (false, _) => Some(self.retry_window.max(ENDED_AGE_MIN)),
        };
        let wipe_at = needed_for.map(|time| at.saturating_add(TimeMs(in_ms(time))));
        let ended = EndedCall { call: origin.call, end, wipe_at };
        self.unwritten_ends.lock().entry((origin.call.key, origin.call.salt)).or_insert(ended);
        self.has_ends.notify_one();
    }

    pub(super) async fn look_up_for_ever(&self) {
        loop {
            self.has_lookups.notified().await;
            let lookups = std::mem::take(&mut *self.lookups.lock());
            let (keys, replies): (Vec<_>, Vec<_>) = lookups.into_iter().unzip();
            if keys.is_empty() {
                continue;
            }
            match self.look_up(keys).await {
                Ok(calls) => {
                    for (reply, call) in replies.into_iter().zip(calls) {
                        drop(reply.send(call));
                    }
                }
                Err(refusal) => {
                    for reply in replies {
                        drop(reply.send(Err(refusal.clone())));
                    }
                }
            }
            tokio::time::sleep(LOOKUP_PAUSE).await;
        }
    }

    async fn look_up(&self, keys: Vec<CallKey>) -> Result<Vec<Result<Option<StoredCall>>>> {
        let database = self.database.clone();
        blocking::on_database(move || match database.calls(&keys) {
            Ok(calls) => Ok(calls.into_iter().map(Ok).collect()),
            // One damaged row must not fail the calls that were looked up with it.
            Err(problem) if problem.code == ErrorCode::RecordsDamaged => {
                let alone = |key: &CallKey| Ok(database.calls(&[*key])?.pop().flatten());
                Ok(keys.iter().map(alone).collect())
            }
            Err(problem) => Err(problem.into()),
        })
        .await?
    }

    pub(super) async fn write_ends_for_ever(&self) {
        loop {
            self.has_ends.notified().await;
            // The ends stay in memory meanwhile, where `find` sees them.
            while let Err(refusal) = self.write_ends().await {
                tracing::warn!("cannot record that calls have ended: {}", refusal.message);
                tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            }
            tokio::time::sleep(WRITE_PAUSE).await;
        }
    }

    pub(super) async fn write_ends(&self) -> Result<()> {
        let (ids, ends): (Vec<_>, Vec<_>) = self.unwritten_ends.lock().clone().into_iter().unzip();
        if ends.is_empty() {
            return Ok(());
        }
        let database = self.database.clone();
        blocking::on_database(move || database.end_calls(&ends)).await??;
        let mut unwritten = self.unwritten_ends.lock();
        // Only those that were written are removed, because others may have been added meanwhile.
        for id in &ids {
            unwritten.remove(id);
        }
        Ok(())
    }
}
