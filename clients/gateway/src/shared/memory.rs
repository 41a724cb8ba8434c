//! [`Memory`]: the budget that all requests share. A request reserves memory before it allocates it, and
//! waits if there is none. Large requests leave a part of the budget to small ones.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::shared::error::{HttpRefusal, RefusalCode, Result};

const BYTES_MAX: usize = 448 << 20;
/// A request is small while it holds no more than this.
const SMALL_BYTES_MAX: usize = 4 << 20;
/// How far large requests may fill the budget.
const LARGE_LEVEL: usize = 384 << 20;
/// Handling a body takes several times its size, so bodies stop being read sooner.
const SMALL_BODY_BYTES_MAX: usize = 256 << 10;
const LARGE_BODY_LEVEL: usize = 128 << 20;
/// What a request up to this size frees is kept while others follow, because they will need as much.
const REUSED_BYTES_MAX: usize = 64 << 20;
/// How many handlers may wait for memory. The number of open requests is limited, and small ones
/// must still be admitted.
const WAITING_MAX: usize = 128;
const WAIT_MAX: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone, Default)]
pub(crate) struct Memory(Arc<Mutex<MemoryUsage>>);

#[derive(Default)]
struct MemoryUsage {
    reserved: usize,
    /// The handlers that wait for more, and what they hold meanwhile.
    waiting: usize,
    waiting_bytes: usize,
    last_shortage: Option<Instant>,
    /// Whether the allocator may still have what a large request has freed.
    is_untrimmed: bool,
}

/// The memory of one request, which is returned when this is dropped.
pub(crate) struct Reservation {
    memory: Memory,
    /// Changes only under the budget's lock.
    bytes: AtomicUsize,
}

impl Memory {
    pub(crate) fn reservation(&self) -> Reservation {
        Reservation { memory: self.clone(), bytes: AtomicUsize::new(0) }
    }

    pub(crate) fn reserved(&self) -> usize {
        self.0.lock().reserved
    }

    /// Returns freed memory to the system, unless a large request is running.
    pub(crate) fn trim_if_idle(&self) {
        let mut budget = self.0.lock();
        let is_due = budget.reserved <= SMALL_BYTES_MAX && std::mem::take(&mut budget.is_untrimmed);
        drop(budget);
        if is_due {
            palisade_heap::trim();
        }
    }

    /// Whether a request has lacked memory within this time.
    pub(crate) fn was_short_within(&self, time: Duration) -> bool {
        self.0.lock().last_shortage.is_some_and(|at| at.elapsed() < time)
    }
}

impl Reservation {
    /// An empty reservation from the same budget, for what outlives a handler.
    pub(crate) fn sibling(&self) -> Self {
        self.memory.reservation()
    }

    /// The first reservation of a request, for its body.
    pub(crate) async fn add_body(&self, bytes: usize) -> Result<()> {
        let level = if bytes <= SMALL_BODY_BYTES_MAX { BYTES_MAX } else { LARGE_BODY_LEVEL };
        let started = palisade_clock::now();
        while !self.try_add(bytes, level) {
            if started.elapsed() > WAIT_MAX {
                return Err(exhausted());
            }
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Reserves more, and waits until that is possible.
    pub(crate) async fn add(&self, bytes: usize) -> Result<()> {
        let Some(waiter) = self.add_or_queue(bytes)? else { return Ok(()) };
        while !waiter.try_again()? {
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    /// As [`Self::add`], on a thread that may block.
    pub(crate) fn add_blocking(&self, bytes: usize) -> Result<()> {
        let Some(waiter) = self.add_or_queue(bytes)? else { return Ok(()) };
        while !waiter.try_again()? {
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }

    /// `None` if the bytes were added at once.
    fn add_or_queue(&self, bytes: usize) -> Result<Option<MemoryWaiter<'_>>> {
        let held = self.bytes.load(Relaxed);
        let level = match held.saturating_add(bytes) {
            total if total <= SMALL_BYTES_MAX => BYTES_MAX,
            total if total <= LARGE_LEVEL => LARGE_LEVEL,
            // No amount of waiting would make room for it.
            total => return Err(too_large(total)),
        };
        if self.try_add(bytes, level) {
            return Ok(None);
        }
        let mut budget = self.memory.0.lock();
        // A handler never waits for what the earlier waiters hold, so they cannot deadlock.
        if budget.waiting >= WAITING_MAX || budget.waiting_bytes + held + bytes > level {
            return Err(exhausted());
        }
        budget.waiting += 1;
        budget.waiting_bytes += held;
        Ok(Some(MemoryWaiter {
            reservation: self,
            held,
            bytes,
            level,
            since: palisade_clock::now(),
        }))
    }

    fn try_add(&self, bytes: usize, level: usize) -> bool {
        let mut budget = self.memory.0.lock();
        let fits = budget.reserved + bytes <= level;
        if fits {
            budget.reserved += bytes;
            self.bytes.fetch_add(bytes, Relaxed);
        } else {
            budget.last_shortage = Some(palisade_clock::now());
        }
        fits
    }

    /// Replaces the estimates by what the request really holds.
    pub(crate) fn set(&self, bytes: usize) {
        // The allocator keeps freed memory. If that is much, or scarce, it is returned to the system before
        // the budget offers it to another request.
        let freed = self.bytes.load(Relaxed).saturating_sub(bytes);
        let is_needed = || freed > REUSED_BYTES_MAX || self.memory.was_short_within(WAIT_MAX);
        if freed > SMALL_BYTES_MAX && is_needed() {
            palisade_heap::trim();
        }
        let mut budget = self.memory.0.lock();
        budget.is_untrimmed |= freed > SMALL_BYTES_MAX;
        budget.reserved = budget.reserved + bytes - self.bytes.swap(bytes, Relaxed);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// A request that counts as waiting for memory, until this is dropped.
struct MemoryWaiter<'a> {
    reservation: &'a Reservation,
    held: usize,
    bytes: usize,
    level: usize,
    since: Instant,
}

impl MemoryWaiter<'_> {
    fn try_again(&self) -> Result<bool> {
        if self.since.elapsed() > WAIT_MAX {
            return Err(exhausted());
        }
        Ok(self.reservation.try_add(self.bytes, self.level))
    }
}

impl Drop for MemoryWaiter<'_> {
    fn drop(&mut self) {
        let mut budget = self.reservation.memory.0.lock();
        budget.waiting -= 1;
        budget.waiting_bytes -= self.held;
    }
}

fn exhausted() -> HttpRefusal {
    HttpRefusal::busy("other requests are using the gateway's memory")
}

fn too_large(bytes: usize) -> HttpRefusal {
    let needed = bytes.div_ceil(1 << 20);
    let max = LARGE_LEVEL >> 20;
    let text = format!(
        "this request needs {needed} MiB of memory, and may have {max}; split it into several requests"
    );
    HttpRefusal::new(RefusalCode::RequestTooLarge, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_requests_leave_memory_to_small_ones() {
        let memory = Memory::default();
        let large = memory.reservation();
        large.add_blocking(LARGE_LEVEL).unwrap();
        assert_eq!(large.add_blocking(1).unwrap_err().code, RefusalCode::RequestTooLarge);
        memory.reservation().add_blocking(SMALL_BYTES_MAX).unwrap();
        large.set(7);
        assert_eq!(memory.reserved(), 7);
    }

    #[test]
    fn of_two_requests_that_need_each_others_memory_one_is_served() {
        let memory = Memory::default();
        let both = [memory.reservation(), memory.reservation()];
        both.iter().for_each(|one| one.add_blocking(LARGE_LEVEL / 2).unwrap());
        let threads = both.map(|one| std::thread::spawn(move || one.add_blocking(1)));
        let refusals = threads.into_iter().filter_map(|thread| thread.join().unwrap().err());
        assert_eq!(
            refusals.map(|it| it.code).collect::<Vec<_>>(),
            [RefusalCode::RateLimitExceeded]
        );
        assert_eq!(memory.reserved(), 0);
    }
}
