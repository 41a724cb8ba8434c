//! [`FairLocks`]: lets the threads of a process wait for each other without a connection each.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use crate::postgres::no_answer;
use crate::{Result, lock};

/// If the database hangs, each thread in the queue would otherwise wait for the timeouts of all before it.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(45);

/// A lock for each number. Threads get it in the order of their arrival, so that none times out under load.
#[derive(Default)]
pub(crate) struct FairLocks {
    /// The first ticket for a number holds its lock, and the others wait.
    line: Mutex<Vec<LockTicket>>,
    next_serial: AtomicU64,
    released: Condvar,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct LockTicket {
    number: i64,
    serial: u64,
}

/// Holds one of the [`FairLocks`] until it is dropped.
pub(crate) struct FairLockGuard<'a> {
    locks: &'a FairLocks,
    ticket: LockTicket,
}

impl FairLocks {
    pub(crate) fn acquire(&self, number: i64) -> Result<FairLockGuard<'_>> {
        let ticket = LockTicket { number, serial: self.next_serial.fetch_add(1, Relaxed) };
        lock(&self.line).push(ticket);
        // Dropping it leaves the line, also after a timeout.
        let guard = FairLockGuard { locks: self, ticket };
        let is_behind = |line: &mut Vec<LockTicket>| {
            line.iter().find(|it| it.number == number) != Some(&ticket)
        };
        let waited = self.released.wait_timeout_while(lock(&self.line), WAIT_MAX, is_behind);
        let (line, wait) = waited.unwrap_or_else(PoisonError::into_inner);
        drop(line);
        if wait.timed_out() { Err(no_answer(WAIT_MAX)) } else { Ok(guard) }
    }
}

impl Drop for FairLockGuard<'_> {
    fn drop(&mut self) {
        lock(&self.locks.line).retain(|ticket| *ticket != self.ticket);
        self.locks.released.notify_all();
    }
}
