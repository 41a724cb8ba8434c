//! [`Attempt`]: one HTTP request for a call. A call may have many, because stock clients retry on their own.
//!
//! Attempts with the same name take turns. The first pays, and keeps its turn until its jobs end, even if its
//! client hangs up. The others wait without a thread, and then find those jobs in the database. Turns only save
//! work within one process: it is the database that refuses a second payment.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use palisade_clock::wall;
use palisade_protocol::digest::Digest;
use palisade_protocol::units::TimeMs;
use palisade_records::CallEnd;
use tokio::sync::OwnedMutexGuard;

use super::delivery::Delivery;
use super::identity::Identity;
use super::origin::Origin;
use super::stored_calls::StoredCalls;
use crate::error::Refusal;
use crate::lock;
use crate::timing::Timing;

/// The lines of attempts that wait or run, by their name.
#[derive(Default)]
pub(super) struct Turns(Mutex<BTreeMap<Digest, Weak<Line>>>);

struct Line {
    turns: Arc<Turns>,
    name: Digest,
    mutex: Arc<tokio::sync::Mutex<()>>,
}

/// Keeps other attempts with the same name waiting, until it is dropped.
pub(super) struct Turn {
    _guard: OwnedMutexGuard<()>,
    _line: Arc<Line>,
}

/// An HTTP request whose turn it is.
pub(crate) struct Attempt {
    pub(super) identity: Identity,
    pub(super) arrived: TimeMs,
    pub(super) turn: Arc<Turn>,
    calls: Arc<StoredCalls>,
    /// Set once the handler has begun a call.
    origin: Mutex<Option<Origin>>,
    stays_open: AtomicBool,
    timing: Mutex<Option<Timing>>,
}

impl Turns {
    async fn wait(self: &Arc<Self>, name: Digest) -> Turn {
        let line = self.line(name);
        Turn { _guard: line.mutex.clone().lock_owned().await, _line: line }
    }

    fn line(self: &Arc<Self>, name: Digest) -> Arc<Line> {
        let mut lines = lock(&self.0);
        lines.get(&name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let line = Arc::new(Line { turns: self.clone(), name, mutex: Arc::default() });
            lines.insert(name, Arc::downgrade(&line));
            line
        })
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        let mut lines = lock(&self.turns.0);
        // A new attempt may have taken the name already.
        if lines.get(&self.name).is_some_and(|line| line.strong_count() == 0) {
            lines.remove(&self.name);
        }
    }
}

impl Attempt {
    pub(super) async fn wait(
        turns: &Arc<Turns>,
        calls: Arc<StoredCalls>,
        identity: Identity,
    ) -> Self {
        let arrived = wall();
        Self {
            turn: Arc::new(turns.wait(identity.name).await),
            identity,
            arrived,
            calls,
            origin: Mutex::default(),
            stays_open: AtomicBool::new(false),
            timing: Mutex::default(),
        }
    }

    /// Says which call ends with this attempt.
    pub(super) fn set_origin(&self, origin: Origin) {
        *lock(&self.origin) = Some(origin);
    }

    /// Keeps the call from ending with this attempt, whose answer does not have the outputs yet.
    pub(super) fn leave_open(&self) {
        self.stays_open.store(true, Ordering::Relaxed);
    }

    /// The orders of a call run at once, so the caller has waited for the one that ends last.
    pub(super) fn set_timing(&self, timing: Option<Timing>) {
        *lock(&self.timing) = timing;
    }

    pub(crate) fn timing(&self) -> Option<Timing> {
        lock(&self.timing).clone()
    }

    /// Ends the turn. `refusal` is the handler's error, which may be about the outputs of a paid job.
    pub(crate) fn finish(self, refusal: Option<&Refusal>) -> Delivery {
        let origin = lock(&self.origin).filter(|_| !self.stays_open.load(Ordering::Relaxed));
        let Some(origin) = origin else { return Delivery::default() };
        let calls = self.calls;
        let Some(refusal) = refusal else {
            return Delivery::new(move || calls.end(&origin, CallEnd::Delivered(wall())));
        };
        if refusal.is_paid_failure() {
            calls.end(&origin, CallEnd::Failed(wall()));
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
        let turns = Arc::new(Turns::default());
        let try_turn = |name| turns.wait(Digest([name; 32])).now_or_never();
        let first = try_turn(1).unwrap();
        assert!(try_turn(1).is_none());
        assert!(try_turn(2).is_some());
        drop(first);
        assert!(try_turn(1).is_some());
        assert!(lock(&turns.0).is_empty());
    }
}
