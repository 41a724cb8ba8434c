//! [`Queues`]: puts concurrent calls for the same model into one job.
//!
//! Each model has a task that sends whatever has queued, as soon as that is [worth a job](QueueLoad::is_worth_a_job)
//! or [a burst has ended](BURST_GAP), fewer than [`JOBS_IN_FLIGHT_MAX`] of its jobs are running, and a node has the
//! previous one. So a lone call starts at once, and under load a few jobs of similar size replace many small ones.

use std::collections::{BTreeMap, HashSet};
use std::iter::once;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use palisade_protocol::digest::Digest;
use palisade_protocol::job_files::{RESPONSE_BYTES_MIN, input_len, output_len};
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, Fuel};
use palisade_records::RecordId;
use palisade_requests::{Card, Request, Task};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};

use super::order::{CallShare, Order, OrderFailure, OrderOutcome, PaidResponses, Remedy, Terms};
use super::{Payer, run_order, task_ended};
use crate::calls::finished::FinishedRequest;
use crate::models::catalog::ServedModel;
use crate::shared::error::HttpRefusal;

/// How many jobs of a model run before its calls wait for each other. A full job starts regardless, because
/// waiting could not make it larger.
const JOBS_IN_FLIGHT_MAX: usize = 6;
/// How large a job should be, in percent of the requests that are running. That keeps about four jobs in flight.
const JOB_SHARE_PERCENT: usize = 40;
/// How long a call waits for others to make its job that large.
const GATHERING_TIME_MAX: Duration = Duration::from_millis(150);
/// A burst of calls has ended when none has come for this time. Callers that wait for their answers return in one
/// burst for each block, so waiting for more would make the whole burst miss a block.
const BURST_GAP: Duration = Duration::from_millis(8);
/// Fewer requests are no burst. Calls that trickle in would otherwise each pay for a job of their own.
const BURST_REQUESTS_MIN: usize = 32;
/// The most that a job of [long lists](CallKind::ManyRows) may take, which is about a second. More work is better
/// divided among the validators.
const MANY_ROWS_FUEL_MAX: Fuel = Fuel(1_000_000_000);
/// The eighths of a short job's work that the requests of a shared job may take. The rest is left for fetching
/// the input.
const FUEL_EIGHTHS: u64 = 7;

#[derive(Default)]
pub(super) struct Queues(Mutex<BTreeMap<(Digest, CallKind), QueueSender>>);

type QueueSender = mpsc::UnboundedSender<(QueuedCall, BatchSize)>;

/// Only calls of one kind share a job, because all of its callers wait until the last of its records is written.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum CallKind {
    #[default]
    Small,
    /// A row costs so little that even a thousand take no longer than their job itself.
    ManyRows,
}

impl CallKind {
    /// The fixed cost of a job is small beside so many.
    const fn requests_max(self) -> usize {
        match self {
            Self::Small => 256,
            Self::ManyRows => 4_096,
        }
    }

    const fn input_bytes_max(self) -> usize {
        match self {
            Self::Small => 1 << 20,
            Self::ManyRows => 2 << 20,
        }
    }
}

struct QueuedCall {
    served: Arc<ServedModel>,
    share: CallShare,
    reply: oneshot::Sender<OrderOutcome>,
}

/// The right to start a job of a model.
struct JobPermit {
    /// Held until the job has ended.
    running: RunningJob,
    /// Held until a node has the job. The next job would only wait for the wallet's lock meanwhile, so it waits
    /// in the queue, where it still grows. Otherwise the first calls of a burst would each take a permit. A full job
    /// does not wait for it.
    submitting: Option<OwnedSemaphorePermit>,
}

/// What is running for one model.
#[derive(Clone, Copy, Default)]
struct QueueLoad {
    jobs: usize,
    requests: usize,
}

/// Is part of a model's [`QueueLoad`] until it is dropped.
struct RunningJob {
    load: watch::Sender<QueueLoad>,
    requests: usize,
}

impl QueueLoad {
    /// The callers of a job return in a burst. If its first took a job of its own, the others would have to wait
    /// and join the next burst, until one job had them all. Validators and gateway would then take turns, instead
    /// of working at the same time.
    fn is_worth_a_job(self, queued: BatchSize) -> bool {
        queued.requests * 100 >= self.requests * JOB_SHARE_PERCENT
    }
}

impl RunningJob {
    fn new(load: &watch::Sender<QueueLoad>, size: BatchSize) -> Self {
        load.send_modify(|load| {
            load.jobs += 1;
            load.requests += size.requests;
        });
        Self { load: load.clone(), requests: size.requests }
    }
}

impl Drop for RunningJob {
    fn drop(&mut self) {
        self.load.send_modify(|load| {
            load.jobs -= 1;
            load.requests -= self.requests;
        });
    }
}

/// What requests take of a job.
#[derive(Clone, Copy, Default)]
pub(super) struct BatchSize {
    kind: CallKind,
    requests: usize,
    input_bytes: usize,
    fuel: Fuel,
    /// The fuel that all requests of the job may have.
    fuel_max: Fuel,
}

impl BatchSize {
    /// `None` unless these requests may share a job, and two such calls would fit into one.
    pub(super) fn if_shared(card: &Card, requests: &[Request], params: &Params) -> Option<Self> {
        // The fuel of tensors is not known beforehand, and the others would wait for a generated text.
        if requests.iter().any(|one| matches!(one.body.task(), Task::Tensors | Task::Generation)) {
            return None;
        }
        let fuel = requests.chunk_by(Request::has_limits_of).map(|alike| {
            let each = alike[0].fuel(card, &alike[0].estimate_tokens(card));
            Fuel(each.0.saturating_mul(alike.len() as u64))
        });
        let bytes = |one: &Request| {
            one.encoded_len().max(one.padded_bytes(card).try_into().unwrap_or(usize::MAX))
        };
        let small = Self {
            kind: CallKind::Small,
            requests: requests.len(),
            input_bytes: requests.iter().map(bytes).fold(0, usize::saturating_add),
            fuel: fuel.fold(Fuel::ZERO, Fuel::saturating_add),
            // Small calls share a short job.
            fuel_max: Fuel(
                (params.short_work_max.0 / 8 * FUEL_EIGHTHS).saturating_sub(card.fuel.setup),
            ),
        };
        let many_rows = Self { kind: CallKind::ManyRows, fuel_max: MANY_ROWS_FUEL_MAX, ..small };
        let many_rows = takes_many_rows(card, requests.first()?, params).then_some(many_rows);
        once(small).chain(many_rows).find(|size| size.plus(*size).is_some())
    }

    /// When these requests stop waiting for further ones, given when the first and the last have queued.
    fn gathering_end(self, first: Instant, last: Instant) -> Instant {
        let latest = first + GATHERING_TIME_MAX;
        if self.requests >= BURST_REQUESTS_MIN { latest.min(last + BURST_GAP) } else { latest }
    }

    /// `None` if the two do not fit into one job.
    fn plus(self, other: Self) -> Option<Self> {
        let sum = Self {
            kind: other.kind,
            requests: self.requests + other.requests,
            input_bytes: self.input_bytes.saturating_add(other.input_bytes),
            fuel: self.fuel.saturating_add(other.fuel),
            fuel_max: other.fuel_max,
        };
        let fits = sum.requests <= sum.kind.requests_max()
            && sum.input_bytes <= sum.kind.input_bytes_max()
            && sum.fuel <= sum.fuel_max;
        fits.then_some(sum)
    }
}

/// Whether the chain allows the largest job of [`CallKind::ManyRows`] for this model, of which `row` is a request.
fn takes_many_rows(card: &Card, row: &Request, params: &Params) -> bool {
    let kind = CallKind::ManyRows;
    let count = kind.requests_max();
    let response_bytes = row.response_bytes(card, &[]).max(RESPONSE_BYTES_MIN);
    let input_bytes =
        input_len(count.try_into().unwrap_or(u32::MAX), kind.input_bytes_max() as u64);
    card.task == Task::Table
        && input_bytes <= params.input_bytes_max
        && output_len(count, response_bytes * count as u64) <= params.output_bytes_max
        // A limit is rounded up.
        && MANY_ROWS_FUEL_MAX.0.saturating_add(card.fuel.setup) <= params.job_fuel_max.0 / 2
}

impl Queues {
    /// Waits until a job with these requests has ended. The job goes on if the future is dropped.
    pub(super) async fn run(
        &self,
        payer: &Arc<Payer>,
        served: &Arc<ServedModel>,
        share: CallShare,
        size: BatchSize,
    ) -> OrderOutcome {
        let (reply, outcome) = oneshot::channel();
        let start_task = || {
            let (sender, receiver) = mpsc::unbounded_channel();
            let payer = payer.clone();
            tokio::spawn(batch_calls(receiver, move |calls, permit| {
                tokio::spawn(run_job(payer.clone(), calls, permit));
            }));
            sender
        };
        let call = QueuedCall { served: served.clone(), share, reply };
        payer.metrics.calls_queued.inc();
        // The server admits a fixed number of requests, which bounds the queue.
        drop(
            self.0
                .lock()
                .entry((served.key, size.kind))
                .or_insert_with(start_task)
                .send((call, size)),
        );
        outcome.await.unwrap_or_else(|error| task_ended(error).into())
    }
}

/// The task of one model. `send` starts a job.
async fn batch_calls<T>(
    mut queue: mpsc::UnboundedReceiver<(T, BatchSize)>,
    mut send: impl FnMut(Vec<T>, JobPermit),
) {
    let load = watch::Sender::new(QueueLoad::default());
    let submitting = Arc::new(Semaphore::new(1));
    let mut calls = Vec::new();
    let mut total = BatchSize::default();
    let mut first_queued = Instant::now();
    let mut gathering_end = pin!(sleep_until(first_queued));
    loop {
        let may_start = async {
            let mut changes = load.subscribe();
            tokio::select! {
                _ = changes.wait_for(|load| load.is_worth_a_job(total)) => {}
                () = &mut gathering_end => {}
            }
            drop(changes.wait_for(|load| load.jobs < JOBS_IN_FLIGHT_MAX).await);
            submitting.clone().acquire_owned().await.ok()
        };
        tokio::select! {
            // All that have queued are taken before a job is sent.
            biased;
            next = queue.recv() => {
                let Some((call, size)) = next else { return };
                if let Some(sum) = total.plus(size) {
                    total = sum;
                } else {
                    // The job is full, so it starts at once, and this call begins the next.
                    let running = RunningJob::new(&load, total);
                    send(std::mem::take(&mut calls), JobPermit { running, submitting: None });
                    total = size;
                }
                let now = Instant::now();
                if calls.is_empty() {
                    first_queued = now;
                }
                gathering_end.as_mut().reset(total.gathering_end(first_queued, now));
                calls.push(call);
            }
            submitting = may_start, if !calls.is_empty() => {
                let permit = JobPermit { running: RunningJob::new(&load, total), submitting };
                send(std::mem::take(&mut calls), permit);
                total = BatchSize::default();
            }
        }
    }
}

/// A call that has a case of an earlier one stays out of the job, and afterwards finds its answer.
async fn run_job(payer: Arc<Payer>, calls: Vec<QueuedCall>, permit: JobPermit) {
    payer.metrics.calls_queued.sub(calls.len().try_into().unwrap_or(i64::MAX));
    let mut taken = HashSet::new();
    let (distinct, repeating): (Vec<_>, Vec<_>) = calls.into_iter().partition(|call| {
        let cases = || call.share.selected_cases().flatten();
        let is_distinct = !cases().any(|case| taken.contains(case));
        if is_distinct {
            taken.extend(cases().cloned());
        }
        is_distinct
    });
    run_distinct(&payer, distinct, permit).await;
    for call in repeating {
        let refusal = HttpRefusal::busy("another call has the same case");
        let result = Err(OrderFailure { refusal, remedy: Remedy::Reread });
        drop(call.reply.send(OrderOutcome { result, timing: None }));
    }
}

async fn run_distinct(payer: &Arc<Payer>, calls: Vec<QueuedCall>, permit: JobPermit) {
    let Some(served) = calls.first().map(|call| call.served.clone()) else { return };
    let (shares, mut replies): (Vec<_>, Vec<_>) = calls
        .into_iter()
        .map(|QueuedCall { share, reply, .. }| {
            let count = share.positions.len();
            (share, (reply, count))
        })
        .unzip();
    let (sender, submitted) = oneshot::channel();
    let on_submitted = Some(sender);
    let order = Order { served, shares, terms: Terms::default(), memory: None, on_submitted };
    let JobPermit { running, submitting } = permit;
    let let_next_submit = async move {
        // This also resolves if the order fails before a node has its job.
        drop(submitted.await);
        drop(submitting);
    };
    let (outcome, ()) = tokio::join!(run_order(payer, order), let_next_submit);
    drop(running);
    // A call that had the job to itself was run as an order of its own, so running it alone again would not
    // help.
    if replies.len() == 1 {
        drop(replies.remove(0).0.send(outcome));
        return;
    }
    let mut finished = outcome.result.map(|paid| paid.finished.into_iter());
    let mut first = 0;
    for (reply, count) in replies {
        let result = match &mut finished {
            Ok(finished) => {
                payer.metrics.gathered.inc();
                share_of_answers(finished.take(count).collect())
            }
            Err(failure) => Err(share_of_failure(failure, first)),
        };
        // A call that is gone loses nothing: its responses are in the database.
        drop(reply.send(OrderOutcome { result, timing: outcome.timing.clone() }));
        first += count;
    }
}

/// A request that has exceeded its part of the job's limits may fit a job of its own.
fn share_of_answers(finished: Vec<FinishedRequest>) -> Result<PaidResponses, OrderFailure> {
    if finished.iter().all(|one| one.exceeded_limit().is_none()) {
        return Ok(PaidResponses { finished, cost: Amount::ZERO });
    }
    let refusal = HttpRefusal::busy("this request needs more than its part of a shared job");
    Err(OrderFailure { refusal, remedy: Remedy::RunAlone })
}

/// The failure of a shared job, for the call whose requests begin at this index.
fn share_of_failure(failure: &OrderFailure, first: usize) -> OrderFailure {
    let index = u32::try_from(first).unwrap_or(u32::MAX);
    let mut own = failure.clone();
    own.refusal.id = own.refusal.id.map(|id| RecordId { index, ..id });
    // Any call may have spoilt the job, and a limit that is too low for all may be enough for some.
    if own.remedy == Remedy::None && !own.refusal.is_temporary() {
        own.remedy = Remedy::RunAlone;
    }
    own
}

#[cfg(test)]
mod tests {
    use tokio::task::JoinHandle;
    use tokio::time::timeout;

    use super::*;

    /// Twenty such calls fill a job.
    const SIZE: BatchSize = BatchSize {
        kind: CallKind::Small,
        requests: 1,
        input_bytes: 1,
        fuel: Fuel(1),
        fuel_max: Fuel(20),
    };
    /// How long a test watches a queue that must not send anything.
    const QUIET_TIME: Duration = GATHERING_TIME_MAX.saturating_mul(3);

    struct TestQueue {
        calls: mpsc::UnboundedSender<((), BatchSize)>,
        jobs: mpsc::UnboundedReceiver<(usize, JobPermit)>,
        _task: JoinHandle<()>,
    }

    impl TestQueue {
        fn new() -> Self {
            let (calls, queued) = mpsc::unbounded_channel();
            let (started, jobs) = mpsc::unbounded_channel();
            let send = move |calls: Vec<()>, permit| drop(started.send((calls.len(), permit)));
            Self { calls, jobs, _task: tokio::spawn(batch_calls(queued, send)) }
        }

        fn add(&self, count: usize) {
            for _ in 0..count {
                self.calls.send(((), SIZE)).unwrap();
            }
        }

        /// Waits for the next job, which must have this many calls.
        async fn expect(&mut self, count: usize) -> JobPermit {
            let (calls, permit) = self.jobs.recv().await.unwrap();
            assert_eq!(calls, count);
            permit
        }

        async fn expect_none(&mut self) {
            assert!(timeout(QUIET_TIME, self.jobs.recv()).await.is_err());
        }
    }

    #[test]
    fn a_job_is_worth_starting_at_once_unless_it_is_small_beside_those_that_run() {
        for (running, queued, is_worth) in
            [(0, 1, true), (2, 1, true), (3, 1, false), (700, 279, false), (700, 280, true)]
        {
            let load = QueueLoad { jobs: 0, requests: running };
            let size = BatchSize { requests: queued, ..SIZE };
            assert_eq!(load.is_worth_a_job(size), is_worth, "{queued} beside {running}");
        }
    }

    #[test]
    fn gathering_ends_with_a_burst_but_not_with_a_trickle() {
        let first = Instant::now();
        let early = BURST_GAP * 2;
        for (requests, last, end) in [
            (BURST_REQUESTS_MIN - 1, early, GATHERING_TIME_MAX),
            (BURST_REQUESTS_MIN, early, early + BURST_GAP),
            (BURST_REQUESTS_MIN, GATHERING_TIME_MAX, GATHERING_TIME_MAX),
        ] {
            let queued = BatchSize { requests, ..SIZE };
            assert_eq!(queued.gathering_end(first, first + last), first + end, "{requests}");
        }
    }

    #[tokio::test]
    async fn a_lone_call_does_not_wait_for_the_end_of_a_large_job() {
        let mut queue = TestQueue::new();
        queue.add(19);
        let _large = queue.expect(19).await.running;
        queue.add(1);
        queue.expect(1).await;
    }

    #[tokio::test]
    async fn calls_wait_until_a_node_has_the_previous_job() {
        let mut queue = TestQueue::new();
        queue.add(1);
        let first = queue.expect(1).await;
        queue.add(1);
        queue.expect_none().await;
        queue.add(1);
        drop(first.submitting);
        queue.expect(2).await;
    }

    #[tokio::test]
    async fn only_a_full_job_starts_while_all_slots_are_taken() {
        let mut queue = TestQueue::new();
        let mut running = Vec::new();
        while running.len() < JOBS_IN_FLIGHT_MAX {
            queue.add(1);
            running.push(queue.expect(1).await.running);
        }
        queue.add(20);
        queue.expect_none().await;
        queue.add(2);
        drop(queue.expect(20).await);
        queue.expect_none().await;
        running.pop();
        queue.expect(2).await;
    }
}
