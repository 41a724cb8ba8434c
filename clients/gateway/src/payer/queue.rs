//! [`Queues`]: puts concurrent calls for the same model into one job.
//!
//! Each model has a task that sends whatever has queued, as soon as fewer than [`JOBS_IN_FLIGHT_MAX`] of its jobs
//! are running, and a node has the previous one. So a lone call starts at once, and under load a few large jobs
//! replace many small ones.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use palisade_protocol::digest::Digest;
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, Fuel};
use palisade_requests::{Card, Request, Task};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::order::{Order, OrderOutcome, Paid, Remedy, Setback, Share, Terms};
use super::{run_order, task_ended};
use crate::catalog::Served;
use crate::error::Refusal;
use crate::receipt::Finished;
use crate::request_id::RequestId;
use crate::{Gateway, lock};

/// How many jobs of a model run before its calls wait for each other. A full job does not count, because waiting
/// could not make it larger.
const JOBS_IN_FLIGHT_MAX: usize = 4;
/// The most requests in a shared job. Each doubling of this number adds a hash to every proof.
const REQUESTS_MAX: usize = 1_024;
const INPUT_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Queues(Mutex<BTreeMap<Digest, mpsc::UnboundedSender<(QueuedCall, Size)>>>);

struct QueuedCall {
    served: Arc<Served>,
    share: Share,
    reply: oneshot::Sender<OrderOutcome>,
}

/// The right to start a job of a model.
struct Slot {
    /// Held until the job has ended.
    running: OwnedSemaphorePermit,
    /// Held until a node has the job. The next job would only wait for the wallet's lock meanwhile, so it waits
    /// in the queue, where it still grows. Otherwise the first calls of a burst would each take a slot.
    submitting: OwnedSemaphorePermit,
}

/// What requests take of a job.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    requests: usize,
    input_bytes: usize,
    fuel: Fuel,
    /// The fuel that all requests of the job may have.
    fuel_max: Fuel,
}

impl Size {
    /// `None` unless these requests may share a job, and two such calls would fit into one.
    pub(super) fn if_small(card: &Card, requests: &[Request], params: &Params) -> Option<Self> {
        // The fuel of tensors is not known beforehand, and the others would wait for a generated text.
        if requests.iter().any(|one| matches!(one.body.task(), Task::Tensors | Task::Generation)) {
            return None;
        }
        let fuel = requests.iter().map(|one| one.fuel(card, &one.estimate_tokens(card)));
        let bytes = |one: &Request| {
            one.to_bytes().len().max(one.padded_bytes(card).try_into().unwrap_or(usize::MAX))
        };
        let size = Self {
            requests: requests.len(),
            input_bytes: requests.iter().map(bytes).fold(0, usize::saturating_add),
            fuel: fuel.fold(Fuel::ZERO, Fuel::saturating_add),
            // A shared job is a short job. An eighth of its work is left for fetching the input.
            fuel_max: Fuel((params.short_work_max.0 / 8 * 7).saturating_sub(card.fuel.setup)),
        };
        size.plus(size).map(|_| size)
    }

    /// `None` if the two do not fit into one job.
    fn plus(self, other: Self) -> Option<Self> {
        let sum = Self {
            requests: self.requests + other.requests,
            input_bytes: self.input_bytes.saturating_add(other.input_bytes),
            fuel: self.fuel.saturating_add(other.fuel),
            fuel_max: other.fuel_max,
        };
        let fits = sum.requests <= REQUESTS_MAX
            && sum.input_bytes <= INPUT_BYTES_MAX
            && sum.fuel <= sum.fuel_max;
        fits.then_some(sum)
    }
}

impl Queues {
    /// Waits until a job with these requests has ended. The job goes on if the future is dropped.
    pub(super) async fn run(
        &self,
        gateway: &Arc<Gateway>,
        served: &Arc<Served>,
        share: Share,
        size: Size,
    ) -> OrderOutcome {
        let (reply, outcome) = oneshot::channel();
        let start_task = || {
            let (sender, receiver) = mpsc::unbounded_channel();
            let gateway = gateway.clone();
            tokio::spawn(form_jobs(receiver, move |calls, slot| {
                tokio::spawn(run_job(gateway.clone(), calls, slot));
            }));
            sender
        };
        let call = QueuedCall { served: served.clone(), share, reply };
        gateway.metrics.calls_queued.inc();
        // The server admits a fixed number of requests, which bounds the queue.
        drop(lock(&self.0).entry(served.key).or_insert_with(start_task).send((call, size)));
        outcome.await.unwrap_or_else(|error| task_ended(error).into())
    }
}

/// The task of one model. `send` starts a job, which has no slot if it is full.
async fn form_jobs<T>(
    mut queue: mpsc::UnboundedReceiver<(T, Size)>,
    mut send: impl FnMut(Vec<T>, Option<Slot>),
) {
    let running = Arc::new(Semaphore::new(JOBS_IN_FLIGHT_MAX));
    let submitting = Arc::new(Semaphore::new(1));
    let free_slot = || async {
        Some(Slot {
            running: running.clone().acquire_owned().await.ok()?,
            submitting: submitting.clone().acquire_owned().await.ok()?,
        })
    };
    let mut calls = Vec::new();
    let mut total = Size::default();
    loop {
        tokio::select! {
            // All that have queued are taken before a job is sent.
            biased;
            next = queue.recv() => {
                let Some((call, size)) = next else { return };
                total = total.plus(size).unwrap_or_else(|| {
                    send(std::mem::take(&mut calls), None);
                    size
                });
                calls.push(call);
            }
            slot = free_slot(), if !calls.is_empty() => {
                send(std::mem::take(&mut calls), slot);
                total = Size::default();
            }
        }
    }
}

async fn run_job(gateway: Arc<Gateway>, calls: Vec<QueuedCall>, slot: Option<Slot>) {
    let Some(served) = calls.first().map(|call| call.served.clone()) else { return };
    gateway.metrics.calls_queued.sub(calls.len().try_into().unwrap_or(i64::MAX));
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
    let (running, submitting) = slot.map(|slot| (slot.running, slot.submitting)).unzip();
    let let_next_submit = async move {
        drop(submitted.await);
        drop(submitting);
    };
    let (outcome, ()) = tokio::join!(run_order(&gateway, order), let_next_submit);
    drop(running);
    if replies.len() == 1 {
        drop(replies.remove(0).0.send(outcome));
        return;
    }
    let mut finished = outcome.result.map(|paid| paid.finished.into_iter());
    let mut first = 0;
    for (reply, count) in replies {
        let result = match &mut finished {
            Ok(finished) => {
                gateway.metrics.gathered.inc();
                share_of_answers(finished.take(count).collect())
            }
            Err(setback) => Err(share_of_setback(setback, first)),
        };
        drop(reply.send(OrderOutcome { result, timing: outcome.timing.clone() }));
        first += count;
    }
}

/// A request that has exceeded its part of the job's limits may fit a job of its own.
fn share_of_answers(finished: Vec<Finished>) -> Result<Paid, Setback> {
    if finished.iter().all(|one| one.exceeded_limit().is_none()) {
        return Ok(Paid { finished, cost: Amount::ZERO });
    }
    let refusal = Refusal::busy("this request needs more than its part of a shared job");
    Err(Setback { refusal, remedy: Remedy::RunAlone })
}

/// The setback of a shared job, for the call whose requests begin at this index.
fn share_of_setback(setback: &Setback, first: usize) -> Setback {
    let index = u32::try_from(first).unwrap_or(u32::MAX);
    let mut own = setback.clone();
    own.refusal.id = own.refusal.id.map(|id| RequestId { index, ..id });
    // Any call may have spoilt the job, and a limit that is too low for all may be enough for some.
    if own.remedy == Remedy::None && !own.refusal.is_temporary() {
        own.remedy = Remedy::RunAlone;
    }
    own
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use futures::FutureExt as _;

    use super::*;

    /// Three such calls fill a job.
    const SIZE: Size = Size { requests: 1, input_bytes: 1, fuel: Fuel(1), fuel_max: Fuel(3) };

    #[test]
    fn calls_wait_for_each_other_only_while_no_slot_is_free_and_their_job_has_room() {
        let (sender, receiver) = mpsc::unbounded_channel();
        let jobs = RefCell::new(Vec::new());
        let slots = RefCell::new(Vec::new());
        let mut task = Box::pin(form_jobs(receiver, |calls: Vec<char>, slot| {
            jobs.borrow_mut().push(String::from_iter(calls));
            slots.borrow_mut().extend(slot);
        }));
        let mut jobs_after = |calls: &str| {
            for call in calls.chars() {
                sender.send((call, SIZE)).unwrap();
                assert!((&mut task).now_or_never().is_none());
            }
            jobs.take().join(" ")
        };
        let submit = || slots.borrow_mut().pop().unwrap().running;

        assert_eq!(jobs_after("ab"), "a");
        let mut running = vec![submit()];
        assert_eq!(jobs_after("c"), "bc");
        running.push(submit());
        while running.len() < JOBS_IN_FLIGHT_MAX {
            assert_eq!(jobs_after("d"), "d");
            running.push(submit());
        }
        assert_eq!(jobs_after("efg"), "");
        assert_eq!(jobs_after("h"), "efg");
        running.pop();
        assert_eq!(jobs_after("i"), "hi");
    }
}
