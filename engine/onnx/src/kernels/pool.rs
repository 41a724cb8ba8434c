//! Helper threads that outlive an operator. A decoder computes hundreds of products for each token,
//! and many of them take less time than starting a thread.
//!
//! Unlike in a scope of `std` or `rayon`, the caller never waits for a helper that has not begun. If
//! the host has no core to spare, the caller does all the work, about as fast as on one thread.
#![expect(unsafe_code, reason = "lends a borrowed closure to threads that outlive it")]

use std::any::Any;
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Builder, Thread};

/// How often a waiting thread offers its core to others before it sleeps. On an idle core, that takes
/// about as long as waking it would; on a busy one, other threads run meanwhile.
const YIELDS_MAX: usize = 64;

/// The states of a [`Mailbox`]. The helper goes from `OFFERED` to `WORKING` and then to `IDLE`; the
/// caller makes all other changes.
const IDLE: u8 = 0;
const OFFERED: u8 = 1;
const WORKING: u8 = 2;
const CLOSED: u8 = 3;

type Task<'a> = &'a (dyn Fn() + Sync);

thread_local! {
    /// The helpers of this thread. They exit when it does.
    static HELPERS: RefCell<Vec<Helper>> = const { RefCell::new(Vec::new()) };
}

/// Calls `task` on this thread, and on up to `threads − 1` others that can begin before that call
/// returns. Returns when all calls have. A panic of any call continues on this thread.
///
/// A host can refuse a thread. The others then do its work: a panic would be blamed on the job.
pub(super) fn run_on_threads(threads: usize, new_thread: fn() -> Builder, task: Task<'_>) {
    let mut helpers = HELPERS.take();
    helpers.extend((helpers.len() + 1..threads).map_while(|_| Helper::start(new_thread())));
    let asked = &helpers[..helpers.len().min(threads.saturating_sub(1))];
    let panic = Mutex::new(None::<Box<dyn Any + Send>>);
    let caught = || {
        if let Err(payload) = catch_unwind(AssertUnwindSafe(task)) {
            *lock(&panic) = Some(payload);
        }
    };
    // SAFETY: only the lifetime changes. A helper holds the task only in the state `WORKING`, and after
    // `withdraw` it has left that state and cannot enter it. Nothing unwinds before that.
    let lent = unsafe { std::mem::transmute::<Task<'_>, Task<'static>>(&caught) };
    asked.iter().for_each(|helper| helper.offer(lent));
    caught();
    asked.iter().for_each(Helper::withdraw);
    HELPERS.set(helpers);
    if let Some(payload) = lock(&panic).take() {
        resume_unwind(payload);
    }
}

#[derive(Default)]
struct Mailbox {
    state: AtomicU8,
    task: Mutex<Option<Task<'static>>>,
}

impl Mailbox {
    /// Whether the state was `from`, and so has become `to`.
    fn change(&self, from: u8, to: u8) -> bool {
        self.state.compare_exchange(from, to, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Returns the first state that differs from `state`.
    fn wait_while(&self, state: u8) -> u8 {
        let mut yields = 0..YIELDS_MAX;
        loop {
            match self.state.load(Ordering::Acquire) {
                found if found != state => return found,
                _ if yields.next().is_some() => thread::yield_now(),
                _ => thread::park(),
            }
        }
    }

    /// The life of a helper.
    fn serve(&self, caller: &Thread) {
        while self.wait_while(IDLE) != CLOSED {
            if self.change(OFFERED, WORKING) {
                if let Some(task) = *lock(&self.task) {
                    task();
                }
                self.state.store(IDLE, Ordering::Release);
                caller.unpark();
            }
        }
    }
}

struct Helper {
    mailbox: Arc<Mailbox>,
    thread: Thread,
}

impl Helper {
    fn start(builder: Builder) -> Option<Self> {
        let mailbox = Arc::<Mailbox>::default();
        let shared = Arc::clone(&mailbox);
        let caller = thread::current();
        let thread = builder.spawn(move || shared.serve(&caller)).ok()?.thread().clone();
        Some(Self { mailbox, thread })
    }

    fn offer(&self, task: Task<'static>) {
        *lock(&self.mailbox.task) = Some(task);
        self.mailbox.state.store(OFFERED, Ordering::Release);
        self.thread.unpark();
    }

    /// Takes the task back, or waits for its end if the helper has begun.
    fn withdraw(&self) {
        if !self.mailbox.change(OFFERED, IDLE) {
            self.mailbox.wait_while(WORKING);
        }
        *lock(&self.mailbox.task) = None;
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        self.mailbox.state.store(CLOSED, Ordering::Release);
        self.thread.unpark();
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn the_same_helpers_serve_every_call_and_finish_before_it_returns() {
        let mut all = HashSet::new();
        for threads in [3, 2, 1, 3] {
            let begun = Barrier::new(threads);
            let finished = Mutex::new(Vec::new());
            run_on_threads(threads, Builder::new, &|| {
                begun.wait();
                lock(&finished).push(thread::current().id());
            });
            assert_eq!(lock(&finished).len(), threads);
            all.extend(finished.into_inner().unwrap());
        }
        assert_eq!(all.len(), 3);
    }

    #[test]
    fn a_panic_of_a_helper_reaches_the_caller() {
        let begun = Barrier::new(2);
        let caller = thread::current().id();
        let task = || {
            begun.wait();
            assert!(thread::current().id() == caller, "in the helper");
        };
        let panic = catch_unwind(AssertUnwindSafe(|| run_on_threads(2, Builder::new, &task)));
        assert_eq!(panic.unwrap_err().downcast_ref(), Some(&"in the helper"));
    }
}
