//! Keeps many jobs of one account in flight.
//!
//! The calling thread sends the orders in batches, as places become free. A few workers fetch and
//! verify the statements of the jobs that the event stream announces, and check the others in turn.
//! No further order is taken while the queue is full, or while a job with a guessed fuel limit runs.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use palisade_api::ErrorCode;
use palisade_clock::Deadline;
use palisade_protocol::digest::JobId;
use palisade_protocol::limits::NONCE_AHEAD_MAX;

use super::JobOrder;
use super::attempts::{OpenOrder, is_underpriced};
use super::pending::{JobEnd, PendingJob};
use super::prepare::PreparedJob;
use crate::payments::{is_not_admitted, is_retryable};
use crate::{Client, OrderResult, Problem, Result, Wallet, lock};

/// The most jobs that [`Client::run_many`] keeps in flight. Nodes accept only so many transactions of
/// one account ahead of the chain.
pub const IN_FLIGHT_MAX: usize = 960;
/// The most jobs that are signed, recorded with one sync, and sent together.
const BATCH_MAX: usize = 64;
const _: () = assert!((IN_FLIGHT_MAX + BATCH_MAX) as u64 <= NONCE_AHEAD_MAX);
/// Number of threads, and so of connections, that fetch statements and outputs.
const WORKERS: usize = 4;
/// Least time between two checks that find nothing, so that their number does not grow with the
/// number of jobs in flight.
const CHECK_PAUSE: Duration = Duration::from_millis(100);
/// The most jobs with a guessed fuel limit that a call waits for. Jobs that fail teach nothing, and
/// would otherwise all run one at a time.
pub(super) const GUESSES_AWAITED_MAX: usize = 32;
/// Time between two offers of a job to a full queue.
const QUEUE_PAUSE: Duration = Duration::from_millis(500);

/// An order with its position among all orders.
type Numbered<'a> = (usize, OpenOrder<'a>);

/// What a worker tells the sending thread.
enum Freed<'a> {
    /// The order at this position has ended.
    Ended(usize),
    /// The order needs another job.
    Again(Box<Numbered<'a>>),
    /// Nodes have dropped the job, which is to be sent again.
    Refused(Box<(Numbered<'a>, PendingJob<'a>)>),
    Stopped,
}

/// The state of the sending thread.
#[derive(Default)]
struct Flight<'a> {
    /// Number of orders that were taken and have not ended.
    open: usize,
    again: VecDeque<Numbered<'a>>,
    /// The position of the order from which the next ones will learn their fuel.
    awaited_guess: Option<usize>,
    guesses: usize,
    /// Why no more jobs can be sent.
    failure: Option<Problem>,
}

impl Flight<'_> {
    fn close(&mut self, index: usize) {
        self.open -= 1;
        self.awaited_guess.take_if(|awaited| *awaited == index);
    }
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
    /// Whether a job had to wait for its admission, during which transactions can expire.
    was_held_back: AtomicBool,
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
    /// what [`Self::run`] would return. It is called on several threads, as orders end.
    ///
    /// While the queue is full, the call waits, without a time limit. If nothing is known about the
    /// fuel of an order, its job runs before the next order is taken.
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
        on_end: impl Fn(usize, Result<OrderResult>) + Sync,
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
            was_held_back: AtomicBool::new(false),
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

impl<'a, F: Fn(usize, Result<OrderResult>) + Sync> Run<'a, F> {
    fn wake(&self, job: Option<JobId>) {
        let _is_open = self.wake.send(job).is_ok();
    }

    fn send_all(
        &self,
        orders: impl Iterator<Item = JobOrder<'a>>,
        limit: usize,
        freed: &Receiver<Freed<'a>>,
    ) -> Result<()> {
        let open = |(index, order)| {
            let order = OpenOrder::new(self.client, self.wallet, order);
            Some((index, order.map_err(|problem| (self.on_end)(index, Err(problem))).ok()?))
        };
        let (mut orders, mut flight) =
            (orders.enumerate().filter_map(open).fuse(), Flight::default());
        loop {
            let batch = self.next_batch(&mut orders, limit, &mut flight);
            let is_idle = batch.is_empty();
            if is_idle && flight.open == 0 {
                return flight.failure.map_or(Ok(()), Err);
            }
            if !is_idle {
                self.send(batch, &mut flight);
            }
            let first = is_idle.then(|| freed.recv().unwrap_or(Freed::Stopped));
            for message in first.into_iter().chain(freed.try_iter()) {
                match message {
                    Freed::Ended(index) => flight.close(index),
                    Freed::Again(order) => flight.again.push_back(*order),
                    Freed::Refused(job) => self.readmit(job.0, job.1, &mut flight),
                    // The scope passes the worker's panic on.
                    Freed::Stopped => return Ok(()),
                }
            }
        }
    }

    fn next_batch(
        &self,
        orders: &mut impl Iterator<Item = Numbered<'a>>,
        limit: usize,
        flight: &mut Flight<'a>,
    ) -> Vec<(Numbered<'a>, PreparedJob<'a>)> {
        let mut batch = Vec::new();
        while batch.len() < BATCH_MAX {
            let may_take =
                flight.open < limit && flight.awaited_guess.is_none() && flight.failure.is_none();
            let take = || may_take.then(|| orders.next()).flatten().inspect(|_| flight.open += 1);
            let Some((index, mut order)) = flight.again.pop_front().or_else(take) else {
                break;
            };
            match flight.failure.clone().map_or_else(|| order.prepare(&mut |_| Ok(())), Err) {
                Ok(job) => {
                    if job.quote.is_fuel_guessed && flight.guesses < GUESSES_AWAITED_MAX {
                        (flight.awaited_guess, flight.guesses) = (Some(index), flight.guesses + 1);
                    }
                    batch.push(((index, order), job));
                }
                Err(problem) => {
                    let is_stuck =
                        [ErrorCode::ModelNotReady, ErrorCode::TxInDoubt].contains(&problem.code);
                    if is_stuck || is_retryable(&problem, true) {
                        flight.failure = Some(problem.clone());
                    }
                    self.fail((index, order), problem, flight);
                }
            }
        }
        batch
    }

    fn send(&self, batch: Vec<(Numbered<'a>, PreparedJob<'a>)>, flight: &mut Flight<'a>) {
        let Self { client, wallet, .. } = self;
        let (mut pending, mut refused) = (Vec::new(), Vec::new());
        let sent = client.send_batch(wallet, batch.len(), |position, slot| {
            let (id, payment) = batch[position].1.sign(client, slot);
            let job = PendingJob::new(client, id, Some(payment.clone()), &self.wake);
            let is_nonce_taken = payment.tx.nonce < slot.nonce;
            pending.push((job, is_nonce_taken));
            Ok(payment)
        });
        let sent = match sent {
            Ok(sent) => sent,
            Err(problem) => {
                batch.into_iter().for_each(|(order, _)| self.fail(order, problem.clone(), flight));
                flight.failure = Some(problem);
                return;
            }
        };
        for (((order, _), (mut job, is_nonce_taken)), sent) in
            batch.into_iter().zip(pending).zip(sent)
        {
            match sent {
                Ok(sent) => {
                    if !sent.is_accepted {
                        job.check_at_once();
                    }
                    self.put_back(order, job);
                }
                Err(problem) if is_not_admitted(&problem) => refused.push((order, job)),
                Err(problem) if is_underpriced(&problem) && is_nonce_taken => {
                    if let Some(payment) = &job.payment {
                        client.expect_replacement(payment);
                    }
                    job.check_at_once();
                    self.put_back(order, job);
                }
                Err(problem) => self.reprice_or_fail(order, problem, flight),
            }
        }
        refused.into_iter().for_each(|(order, job)| self.readmit(order, job, flight));
    }

    /// Offers a job until a node takes it, or says that its transaction is outdated.
    fn readmit(
        &self,
        (index, mut order): Numbered<'a>,
        job: PendingJob<'a>,
        flight: &mut Flight<'a>,
    ) {
        if !self.was_held_back.swap(true, Ordering::AcqRel) {
            self.client.transport.progress("waiting until the network admits more jobs");
        }
        while let Some(Err(problem)) =
            job.payment.as_ref().map(|it| order.readmit(it, &mut |_| Ok(())))
        {
            if problem.code != ErrorCode::JobQueueFull {
                return self.reprice_or_fail((index, order), problem, flight);
            }
            std::thread::sleep(QUEUE_PAUSE);
        }
        self.put_back((index, order), job);
    }

    /// Ends the order of a rejected job, unless this is the first rejection of its price. The order is
    /// then prepared again, after `explain_refusal` has cleared the cached prices.
    fn reprice_or_fail(
        &self,
        (index, mut order): Numbered<'a>,
        problem: Problem,
        flight: &mut Flight<'a>,
    ) {
        let problem = order.explain_refusal(problem);
        if is_underpriced(&problem) && !order.is_repriced {
            order.is_repriced = true;
            flight.again.push_back((index, order));
        } else {
            self.fail((index, order), problem, flight);
        }
    }

    fn fail(&self, (index, order): Numbered<'a>, problem: Problem, flight: &mut Flight<'a>) {
        flight.close(index);
        (self.on_end)(index, order.abandon(problem));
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
        mut order: Numbered<'a>,
        mut job: PendingJob<'a>,
        free: &Sender<Freed<'a>>,
    ) -> bool {
        let again = |order| free.send(Freed::Again(Box::new(order))).is_ok();
        let end = match job.advance(self.client, |_| {}) {
            Ok(None) => {
                self.put_back(order, job);
                return false;
            }
            Ok(Some(JobEnd::Replaced)) => return again(order),
            Ok(Some(JobEnd::Proven(proven))) => {
                let files =
                    job.payment.and_then(|it| it.files).expect("this call has sent the job");
                match order.1.collect(&proven, files.input).and_then(|()| order.1.conclude()) {
                    Ok(Some(result)) => result.require_outputs().map(|()| result),
                    Ok(None) => return again(order),
                    Err(problem) => Err(problem),
                }
            }
            Ok(Some(JobEnd::Expired(_))) if self.was_held_back.load(Ordering::Acquire) => {
                return again(order);
            }
            Ok(Some(JobEnd::Expired(problem))) => Err(problem),
            Err(_) if job.take_refusal() => {
                return free.send(Freed::Refused(Box::new((order, job)))).is_ok();
            }
            Err(problem) => Err(job.explain(problem)),
        };
        (self.on_end)(order.0, end.or_else(|problem| order.1.abandon(problem)));
        free.send(Freed::Ended(order.0)).is_ok()
    }
}
