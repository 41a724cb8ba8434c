//! [`Attempt`]: one HTTP request for a call. A call may have many, because stock clients retry on their own.
//!
//! Attempts with the same name take turns. The first pays, and keeps its turn until its jobs end, even if its
//! client hangs up. The others wait without a thread, and then find those jobs in the database. Turns only save
//! work within one process: it is the database that refuses a second payment.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use palisade_clock::steady_wall;
use palisade_protocol::digest::Digest;
use palisade_protocol::units::TimeMs;
use palisade_records::CallEnd;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

use super::delivery::Delivery;
use super::identity::RetryIdentity;
use super::origin::CallOrigin;
use super::stored_calls::StoredCalls;
use crate::shared::error::HttpRefusal;
use crate::shared::timing::OrderTiming;

/// The locks of the attempts that wait or run, by their name.
#[derive(Default)]
pub(super) struct CallLocks(Mutex<BTreeMap<Digest, Weak<CallLock>>>);

struct CallLock {
    call_locks: Arc<CallLocks>,
    name: Digest,
    mutex: Arc<tokio::sync::Mutex<()>>,
}

/// Keeps other attempts with the same name waiting, until it is dropped.
pub(super) struct CallGuard {
    _guard: OwnedMutexGuard<()>,
    _lock: Arc<CallLock>,
}

/// An HTTP request whose turn it is.
pub(crate) struct Attempt {
    pub(super) identity: RetryIdentity,
    pub(super) arrived: TimeMs,
    pub(super) guard: Arc<CallGuard>,
    calls: Arc<StoredCalls>,
    /// Set once the handler has begun a call.
    origin: Mutex<Option<CallOrigin>>,
    stays_open: AtomicBool,
    earlier_answers: AtomicUsize,
    timing: Mutex<Option<OrderTiming>>,
}

impl CallLocks {
    async fn wait(self: &Arc<Self>, name: Digest) -> CallGuard {
        let call_lock = self.lock_for(name);
        CallGuard { _guard: call_lock.mutex.clone().lock_owned().await, _lock: call_lock }
    }

    fn lock_for(self: &Arc<Self>, name: Digest) -> Arc<CallLock> {
        let mut by_name = self.0.lock();
        by_name.get(&name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let call_lock =
                Arc::new(CallLock { call_locks: self.clone(), name, mutex: Arc::default() });
            by_name.insert(name, Arc::downgrade(&call_lock));
            call_lock
        })
    }
}

impl Drop for CallLock {
    fn drop(&mut self) {
        let mut by_name = self.call_locks.0.lock();
        // A new attempt may have taken the name already.
        if by_name.get(&self.name).is_some_and(|call_lock| call_lock.strong_count() == 0) {
            by_name.remove(&self.name);
        }
    }
}

impl Attempt {
    pub(super) async fn wait(
        call_locks: &Arc<CallLocks>,
        calls: Arc<StoredCalls>,
        identity: RetryIdentity,
    ) -> Self {
        // Read before the wait: an attempt that arrived before the answer was delivered is a retry, even if
        // its turn comes afterwards. A step of the clock must not end the window for retries.
        let arrived = steady_wall();
        Self {
            guard: Arc::new(call_locks.wait(identity.name).await),
            identity,
            arrived,
            calls,
            origin: Mutex::default(),
            stays_open: AtomicBool::new(false),
            earlier_answers: AtomicUsize::new(0),
            timing: Mutex::default(),
        }
    }

    /// Says which call ends with this attempt.
    pub(super) fn set_origin(&self, origin: CallOrigin) {
        *self.origin.lock() = Some(origin);
    }

    /// Keeps the call from ending with this attempt, whose answer does not have the outputs yet.
    pub(super) fn leave_open(&self) {
        self.stays_open.store(true, Ordering::Relaxed);
    }

    /// The orders of a call run at once, so the caller has waited for the one that ends last.
    pub(super) fn set_timing(&self, timing: Option<OrderTiming>) {
        *self.timing.lock() = timing;
    }

    pub(crate) fn timing(&self) -> Option<OrderTiming> {
        self.timing.lock().clone()
    }

    pub(super) fn set_earlier_answers(&self, count: usize) {
        self.earlier_answers.store(count, Ordering::Relaxed);
    }

    /// How many of its answers another call has recorded.
    pub(crate) fn earlier_answers(&self) -> usize {
        self.earlier_answers.load(Ordering::Relaxed)
    }

    /// Ends the turn. `refusal` is the handler's error, which may be about the outputs of a paid job.
    pub(crate) fn finish(self, refusal: Option<&HttpRefusal>) -> Delivery {
        let origin = self.origin.lock().filter(|_| !self.stays_open.load(Ordering::Relaxed));
        let Some(origin) = origin else { return Delivery::default() };
        let calls = self.calls;
        let Some(refusal) = refusal else {
            // The call ends only when its answer is written. A client that hangs up before then gets the
            // same answer with its retry.
            return Delivery::new(move || calls.end(&origin, CallEnd::Delivered(steady_wall())));
        };
        // A retry would pay for the same failure, so the error is replayed. After any other refusal the
        // call stays open, and a retry continues it.
        if refusal.is_paid_failure() {
            calls.end(&origin, CallEnd::Failed(steady_wall()));
        }
        Delivery::default()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn equal_names_take_turns_and_one_that_gives_up_leaves_nothing() {
        let call_locks = Arc::new(CallLocks::default());
        let try_turn = |name| call_locks.wait(Digest([name; 32])).now_or_never();
        let first = try_turn(1).unwrap();
        assert!(try_turn(1).is_none());
        assert!(try_turn(2).is_some());
        drop(first);
        assert!(try_turn(1).is_some());
        assert!(call_locks.0.lock().is_empty());
    }
}
