//! [`InFlight`]: makes many threads share a few connections to a node, which refuses a client's further ones.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use super::IDLE_CONNECTIONS;
use crate::lock;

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
        let mut counts = lock(&self.counts);
        loop {
            let before = counts.answered;
            let waited = self.ended.wait_timeout_while(counts, patience, is_full);
            counts = waited.unwrap_or_else(PoisonError::into_inner).0;
            if !is_full(&mut counts) || counts.answered == before {
                counts.open += 1;
                return Permit(self);
            }
        }
    }
}

impl Permit<'_> {
    pub(super) fn answered(self) {
        lock(&self.0.counts).answered += 1;
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        lock(&self.0.counts).open -= 1;
        self.0.ended.notify_one();
    }
}
