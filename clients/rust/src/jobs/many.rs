//! Keeps many jobs of one account in flight.
//!
//! The calling thread sends the orders in batches, as places become free. A few workers fetch and
//! verify the statements of the jobs that the event stream announces, and check the others in turn.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use palisade_clock::Deadline;
use palisade_protocol::digest::JobId;
use palisade_protocol::limits::NONCE_AHEAD_MAX;

use super::JobOrder;
use super::pending::{JobEnd, PendingJob};
use crate::payments::is_retryable;
use crate::{Client, ProvenJob, Result, Wallet, lock};

/// The most jobs that [`Client::run_many`] keeps in flight. Nodes accept only so many transactions of
/// one account ahead of the chain.
pub const IN_FLIGHT_MAX: usize = 960;
/// The most jobs that are signed, recorded with one sync, and sent together.
const BATCH_MAX: usize = 64;
const _: () = assert!((IN_FLIGHT_MAX + BATCH_MAX) as u64 <= NONCE_AHEAD_MAX);
/// Number of threads, and so of connections, that fetch statements.
const WORKERS: usize = 4;
/// Least time between two checks that find nothing, so that their number does not grow with the
/// number of jobs in flight.
const CHECK_PAUSE: Duration = Duration::from_millis(100);

/// An order with its position among all orders.
type Numbered<'a> = (usize, JobOrder<'a>);

/// What a worker tells the sending thread.
enum Freed<'a> {
    Ended,
    /// The order is to be signed again.
    Replaced(Numbered<'a>),
    Stopped,
}

/// What the sending thread and the workers share.
struct Run<'a, F> {
    client: &'a Client,
    wallet: &'a Wallet,
    on_end: F,
    /// The jobs in flight that no worker has in hand.
    waiting: Mutex<BTreeMap<JobId, (Numbered<'a>, PendingJob<'a>)>>,
    /// Wakes a worker for a job, or with `None` to look at `is_over` and for a job to check.
    wake: Sender<Option<JobId>>,
    woken: Mutex<Receiver<Option<JobId>>>,
    next_check: Mutex<Deadline>,
    is_over: AtomicBool,
}

/// Calls a function when it is dropped, even by a panic.
struct OnDrop<F: FnMut()>(F);

impl<F: FnMut()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}

impl Client {
    /// Runs many jobs of one account, up to `in_flight` at a time ([`IN_FLIGHT_MAX`] at most).
    ///
    /// An order is taken from `orders` just before it is sent. `on_end` gets its position there and
    /// its proven end, or an error as from [`Self::run`]. It is called on several threads, in
    /// the order in which jobs end, and may fetch the outputs with [`Self::result`].
    ///
    /// A rejected job leaves its nonce to the next order. If none follows, the jobs that were sent
    /// together with it may expire, at no cost.
    ///
    /// # Errors
    /// If no more jobs can be sent, for example because no node answers. The jobs in flight are
    /// still awaited, and `on_end` is called for every order that was taken.
    pub fn run_many<'a>(
        &'a self,
        wallet: &'a Wallet,
        orders: impl IntoIterator<Item = JobOrder<'a>>,
        in_flight: usize,
        on_end: impl Fn(usize, Result<ProvenJob>) + Sync,
    ) -> Result<()> {
        let ((wake, woken), (free, freed)) = (channel(), channel());
        let run = &Run {
            client: self,
            wallet,
            on_end,
            waiting: Mutex::default(),
            wake,
            woken: Mutex::new(woken),
            next_check: Mutex::new(Deadline::after(Duration::ZERO)),
            is_over: AtomicBool::new(false),
        };
        std::thread::scope(|scope| {
            let _stop_workers = OnDrop(|| {
                run.is_over.store(true, Ordering::Release);
                (0..WORKERS).for_each(|_| run.wake(None));
            });
            for _ in 0..WORKERS {
                scope.spawn(|| run.work(&free));
            }
            run.send_all(orders.into_iter(), in_flight.clamp(1, IN_FLIGHT_MAX), &freed)
        })
    }
}

impl<'a, F: Fn(usize, Result<ProvenJob>) + Sync> Run<'a, F> {
    fn wake(&self, job: Option<JobId>) {
        let _is_open = self.wake.send(job).is_ok();
    }

    fn send_all(
        &self,
        orders: impl Iterator<Item = JobOrder<'a>>,
        limit: usize,
        freed: &Receiver<Freed<'a>>,
    ) -> Result<()> {
        let mut orders = orders.enumerate().fuse();
        let (mut in_flight, mut batch, mut result) = (0, Vec::new(), Ok(()));
        loop {
            if result.is_ok() {
                let room = (limit - in_flight).min(BATCH_MAX).saturating_sub(batch.len());
                batch.extend(orders.by_ref().take(room));
            }
            let is_idle = batch.is_empty();
            if is_idle && in_flight == 0 {
                return result;
            }
            if !is_idle {
                let orders = batch.drain(..batch.len().min(BATCH_MAX)).collect();
                result = result.and(self.send(orders, &mut in_flight));
            }
            let first = is_idle.then(|| freed.recv().unwrap_or(Freed::Stopped));
            for message in first.into_iter().chain(freed.try_iter()) {
                match message {
                    Freed::Ended => {}
                    Freed::Replaced(order) => batch.push(order),
                    // The scope passes the worker's panic on.
                    Freed::Stopped => return result,
                }
                in_flight -= 1;
            }
        }
    }

    /// Sends one batch. An error means that later ones would fail too.
    fn send(&self, orders: Vec<Numbered<'a>>, in_flight: &mut usize) -> Result<()> {
        let Self { client, wallet, on_end, .. } = self;
        let (mut prepared, mut result) = (Vec::new(), Ok(()));
        for (index, order) in orders {
            match result.clone().and_then(|()| client.prepare(wallet, &order)) {
                Ok(job) => prepared.push(((index, order), job)),
                Err(problem) => {
                    if is_retryable(&problem, true) {
                        result = Err(problem.clone());
                    }
                    on_end(index, Err(problem));
                }
            }
        }
        if prepared.is_empty() {
            return result;
        }
        let mut pending = Vec::new();
        let sent = client.send_batch(wallet, prepared.len(), |position, slot| {
            let (id, payment) = prepared[position].1.sign(client, slot);
            pending.push(PendingJob::new(client, id, Some(payment.clone()), &self.wake));
            Ok(payment)
        });
        let sent = sent.inspect_err(|problem| {
            prepared.iter().for_each(|((index, _), _)| on_end(*index, Err(problem.clone())));
        })?;
        for (((order, _), mut job), sent) in prepared.into_iter().zip(pending).zip(sent) {
            match sent {
                Ok(sent) => {
                    if !sent.is_accepted {
                        job.check_at_once();
                    }
                    *in_flight += 1;
                    self.put_back(order, job);
                }
                Err(problem) => {
                    client.forget_prices();
                    on_end(order.0, Err(problem));
                }
            }
        }
        result
    }

    fn put_back(&self, order: Numbered<'a>, job: PendingJob<'a>) {
        let mut waiting = lock(&self.waiting);
        // The worker that the notice has woken did not find the job.
        if job.has_notice() {
            self.wake(Some(job.id));
        }
        waiting.insert(job.id, (order, job));
    }

    fn work(&self, free: &Sender<Freed<'a>>) {
        let _report_panic = OnDrop(|| drop(free.send(Freed::Stopped)));
        while !self.is_over.load(Ordering::Acquire) {
            let noticed = lock(&self.woken).recv_timeout(CHECK_PAUSE).ok().flatten();
            if let Some((order, job)) = noticed.and_then(|id| lock(&self.waiting).remove(&id)) {
                self.advance(order, job, free);
            }
            // A check that ends a job suggests that the stream misses others too.
            if let Some((order, job)) = self.take_due()
                && self.advance(order, job, free)
            {
                *lock(&self.next_check) = Deadline::after(Duration::ZERO);
                self.wake(None);
            }
        }
    }

    /// The job whose check is most overdue, unless the last check was just now.
    fn take_due(&self) -> Option<(Numbered<'a>, PendingJob<'a>)> {
        let mut next_check = lock(&self.next_check);
        if !next_check.passed() {
            return None;
        }
        *next_check = Deadline::after(CHECK_PAUSE);
        let mut waiting = lock(&self.waiting);
        let due = waiting.values().filter_map(|(_, job)| Some((job.check_at.overdue()?, job.id)));
        let (_, id) = due.max()?;
        waiting.remove(&id)
    }

    /// Returns whether the job has left the flight.
    fn advance(
        &self,
        order: Numbered<'a>,
        mut job: PendingJob<'a>,
        free: &Sender<Freed<'a>>,
    ) -> bool {
        let end = match job.advance(self.client, |_| {}) {
            Ok(None) => {
                self.put_back(order, job);
                return false;
            }
            Ok(Some(JobEnd::Replaced)) => return free.send(Freed::Replaced(order)).is_ok(),
            Ok(Some(JobEnd::Proven(proven))) => Ok(*proven),
            Ok(Some(JobEnd::Expired(problem))) => Err(problem),
            Err(problem) => Err(job.explain(problem)),
        };
        (self.on_end)(order.0, end);
        free.send(Freed::Ended).is_ok()
    }
}
