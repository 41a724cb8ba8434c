//! [`InFlight`]: makes many threads share a few connections to a node, which refuses a client's further ones.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::IDLE_CONNECTIONS;

/// The requests that one node has not answered yet.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    counts: Mutex<Counts>,
    ended: Condvar,
}

#[derive(Debug, Default)]
struct Counts {
    open: usize,
    answered: u64,
}

/// Counts as a request until it is dropped.
pub(super) struct Permit<'a>(&'a InFlight);

impl InFlight {
    /// Waits until a connection is free, or until the node has answered nothing for `patience`. Otherwise
    /// the timeouts of all requests to a node that hangs would add up.
    pub(super) fn admit(&self, patience: Duration) -> Permit<'_> {
        let is_full = |counts: &mut Counts| counts.open >= IDLE_CONNECTIONS;
        let mut counts = self.counts.lock();
        loop {
            let before = counts.answered;
            self.ended.wait_while_for(&mut counts, is_full, patience);
            if !is_full(&mut counts) || counts.answered == before {
                counts.open += 1;
                return Permit(self);
            }
        }
    }
}

impl Permit<'_> {
    pub(super) fn answered(self) {
        self.0.counts.lock().answered += 1;
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.counts.lock().open -= 1;
        self.0.ended.notify_one();
    }
}
