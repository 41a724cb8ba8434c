//! [`FairLocks`]: lets the threads of a process wait for each other without a connection each.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::Result;
use crate::postgres::no_answer;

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
        self.line.lock().push(ticket);
        // Dropping it leaves the line, also after a timeout.
        let guard = FairLockGuard { locks: self, ticket };
        let is_behind = |line: &mut Vec<LockTicket>| {
            line.iter().find(|it| it.number == number) != Some(&ticket)
        };
        let mut line = self.line.lock();
        self.released.wait_while_for(&mut line, is_behind, WAIT_MAX);
        let is_late = is_behind(&mut line);
        drop(line);
        if is_late { Err(no_answer(WAIT_MAX)) } else { Ok(guard) }
    }
}

impl Drop for FairLockGuard<'_> {
    fn drop(&mut self) {
        self.locks.line.lock().retain(|ticket| *ticket != self.ticket);
        self.locks.released.notify_all();
    }
}
