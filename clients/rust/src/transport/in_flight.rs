//! [`InFlight`]: makes many threads share a few connections to a node, which refuses a client's further ones.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use super::IDLE_CONNECTIONS;
use crate::lock;

/// The number of requests that one node has not answered yet.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    count: Mutex<usize>,
    answered: Condvar,
}

/// Counts as a request until it is dropped.
pub(super) struct Permit<'a>(&'a InFlight);

impl InFlight {
    /// Waits until a connection is free, but for at most `patience`. Otherwise the timeouts of all
    /// requests to a node that hangs would add up.
    pub(super) fn admit(&self, patience: Duration) -> Permit<'_> {
        let is_full = |count: &mut usize| *count >= IDLE_CONNECTIONS;
        let waited = self.answered.wait_timeout_while(lock(&self.count), patience, is_full);
        *waited.unwrap_or_else(PoisonError::into_inner).0 += 1;
        Permit(self)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        *lock(&self.0.count) -= 1;
        self.0.answered.notify_one();
    }
}
