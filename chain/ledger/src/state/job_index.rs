//! Indexes over the records of jobs, so that the work of a block does not grow with their number. All
//! follow from the rows of [`JobHead`], and [`State::put_job`] keeps them up to date.

use std::borrow::Cow;

use palisade_protocol::digest::{Address, Digest, JobId, ValidatorId};
use palisade_protocol::engine::load_work;
use palisade_protocol::job::JobSpec;
use palisade_protocol::params::{Lane, Params, counted_bytes};
use palisade_protocol::units::{Fuel, Height};
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use super::State;
use crate::jobs::{JobHead, JobPhase, JobRequest, QueuePlace, Seat, SeatState};
use crate::money::InvariantBroken;

/// Jobs sorted by a height, then by id.
type ByHeight = RedBlackTreeSetSync<(Height, JobId)>;

/// A number of jobs or seats, and their work.
type CountAndWork = (u32, Fuel);

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct JobIndex {
    short_queue: RedBlackTreeSetSync<(QueuePlace, JobId)>,
    long_queue: RedBlackTreeSetSync<(QueuePlace, JobId)>,
    large_queue: RedBlackTreeSetSync<(QueuePlace, JobId)>,
    /// Running jobs, by their start.
    running: ByHeight,
    /// Jobs with [`JobHead::waits_for_capacity`], by the place that they had in their queue.
    waiting: RedBlackTreeSetSync<(Lane, QueuePlace, JobId)>,
    /// Running and final jobs, by [`JobHead::due`].
    due: ByHeight,
    /// Queued and ended jobs, by [`JobHead::due`].
    to_clear: ByHeight,
    /// Decided jobs, by [`JobHead::decided`].
    decided: ByHeight,
    /// Jobs that have [pending seats](State::pending_seats).
    pending: RedBlackTreeSetSync<JobId>,
    workloads: RedBlackTreeMapSync<(ValidatorId, Lane), SeatWorkload>,
    /// Jobs that are not decided, by client.
    undecided: RedBlackTreeMapSync<Address, CountAndWork>,
    /// The same jobs, by the root of their model.
    undecided_of_model: RedBlackTreeMapSync<Digest, CountAndWork>,
}

/// The seats of one validator in one lane.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct SeatWorkload {
    pending_seats: usize,
    pub(crate) open_seats: u32,
    pub(crate) open_work: Fuel,
    /// The number of open seats for each model.
    models: RedBlackTreeMapSync<Digest, u32>,
    /// The [`counted_bytes`] of these models, and the work of loading them.
    model_bytes: u64,
    loads: Fuel,
}

impl SeatWorkload {
    /// The total size and loading work of this validator's distinct models, if it also gets this
    /// job.
    pub(crate) fn models_with(&self, head: &JobHead) -> (u64, Fuel) {
        if self.models.contains_key(&head.model_root) {
            return (self.model_bytes, self.loads);
        }
        let bytes = counted_bytes(head.model_bytes);
        let load = load_work(head.model_bytes);
        (self.model_bytes.saturating_add(bytes), self.loads.saturating_add(load))
    }

    fn open(&mut self, head: &JobHead) {
        self.open_seats = self.open_seats.saturating_add(1);
        self.open_work = self.open_work.saturating_add(head.work);
        if let Some(seats) = self.models.get_mut(&head.model_root) {
            *seats = seats.saturating_add(1);
        } else {
            (self.model_bytes, self.loads) = self.models_with(head);
            self.models.insert_mut(head.model_root, 1);
        }
    }

    fn close(&mut self, head: &JobHead) {
        self.open_seats = self.open_seats.saturating_sub(1);
        self.open_work = self.open_work.saturating_sub(head.work);
        if let Some(seats @ 2..) = self.models.get_mut(&head.model_root) {
            *seats = seats.saturating_sub(1);
        } else {
            self.model_bytes = self.model_bytes.saturating_sub(counted_bytes(head.model_bytes));
            self.loads = self.loads.saturating_sub(load_work(head.model_bytes));
            self.models.remove_mut(&head.model_root);
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum IndexUpdate {
    Add,
    Remove,
}

impl IndexUpdate {
    fn in_set<T: Ord + Clone>(self, set: &mut RedBlackTreeSetSync<T>, item: T) {
        match self {
            Self::Add => set.insert_mut(item),
            Self::Remove => _ = set.remove_mut(&item),
        }
    }

    fn in_totals<K: Ord + Clone>(
        self,
        totals: &mut RedBlackTreeMapSync<K, CountAndWork>,
        key: K,
        work: Fuel,
    ) {
        let (count, sum) = totals.get(&key).copied().unwrap_or_default();
        match self {
            Self::Add => {
                totals.insert_mut(key, (count.saturating_add(1), sum.saturating_add(work)))
            }
            Self::Remove if count <= 1 => _ = totals.remove_mut(&key),
            Self::Remove => {
                totals.insert_mut(key, (count.saturating_sub(1), sum.saturating_sub(work)));
            }
        }
    }
}

/// Whether the seat at this place of a job is open, and whether it is pending.
fn seat_status(head: Option<&JobHead>, place: usize) -> (bool, bool) {
    let seat = head.and_then(|head| Some((head, head.seats.get(place)?)));
    seat.map_or((false, false), |(head, seat)| (seat.is_open(), is_pending(head, seat)))
}

const fn is_pending(head: &JobHead, seat: &Seat) -> bool {
    match seat.state {
        SeatState::Open | SeatState::Overdue => true,
        SeatState::Attested(_) => !head.phase.is_end(),
        _ => false,
    }
}

impl JobIndex {
    /// Replaces the entries of one record of a job by those of the next.
    pub(super) fn replace(&mut self, job: JobId, old: Option<&JobHead>, new: Option<&JobHead>) {
        let position = |head: &JobHead| (head.phase, head.place, head.waits_for_capacity);
        let has_moved = old.map(position) != new.map(position);
        if has_moved || old.map(|head| head.due) != new.map(|head| head.due) {
            for (head, change) in [(old, IndexUpdate::Remove), (new, IndexUpdate::Add)] {
                let Some(head) = head else { continue };
                match head.phase {
                    JobPhase::Running | JobPhase::Final => {
                        change.in_set(&mut self.due, (head.due, job))
                    }
                    _ => change.in_set(&mut self.to_clear, (head.due, job)),
                }
                if has_moved {
                    self.change_job(job, head, change);
                }
            }
        }
        let has_pending = |head: &JobHead| head.seats.iter().any(|seat| is_pending(head, seat));
        match (old.is_some_and(has_pending), new.is_some_and(has_pending)) {
            (false, true) => self.pending.insert_mut(job),
            (true, false) => _ = self.pending.remove_mut(&job),
            _ => {}
        }
        // A job only gains seats, until its record is removed.
        let Some(head) = new.or(old) else { return };
        for (place, seat) in head.seats.iter().enumerate() {
            let before = seat_status(old, place);
            let after = seat_status(new, place);
            if before != after {
                self.change_seat(seat.validator, head, before, after);
            }
        }
    }

    fn change_seat(
        &mut self,
        validator: ValidatorId,
        head: &JobHead,
        (was_open, was_pending): (bool, bool),
        (is_open, is_pending): (bool, bool),
    ) {
        let key = (validator, head.lane);
        let mut first = None;
        let workload =
            self.workloads.get_mut(&key).unwrap_or_else(|| first.insert(SeatWorkload::default()));
        match (was_open, is_open) {
            (false, true) => workload.open(head),
            (true, false) => workload.close(head),
            _ => {}
        }
        let others = workload.pending_seats.saturating_sub(was_pending.into());
        workload.pending_seats = others.saturating_add(is_pending.into());
        if workload.pending_seats == 0 {
            self.workloads.remove_mut(&key);
        } else if let Some(first) = first {
            self.workloads.insert_mut(key, first);
        }
    }

    fn change_job(&mut self, job: JobId, head: &JobHead, change: IndexUpdate) {
        match (head.phase, head.start_height()) {
            (JobPhase::Queued, _) => {
                let queue = match head.lane {
                    Lane::Short => &mut self.short_queue,
                    Lane::Long => &mut self.long_queue,
                    Lane::Large => &mut self.large_queue,
                };
                change.in_set(queue, (head.place, job));
            }
            (JobPhase::Running, Some(started)) => change.in_set(&mut self.running, (started, job)),
            _ => {}
        }
        if head.waits_for_capacity {
            change.in_set(&mut self.waiting, (head.lane, head.place, job));
        }
        match head.decided {
            Some(decided) => change.in_set(&mut self.decided, (decided, job)),
            None => {
                change.in_totals(&mut self.undecided, head.client, head.work);
                change.in_totals(&mut self.undecided_of_model, head.model_root, head.work);
            }
        }
    }

    const fn queue(&self, lane: Lane) -> &RedBlackTreeSetSync<(QueuePlace, JobId)> {
        match lane {
            Lane::Short => &self.short_queue,
            Lane::Long => &self.long_queue,
            Lane::Large => &self.large_queue,
        }
    }
}

fn up_to(jobs: &ByHeight, height: Height) -> impl Iterator<Item = JobId> {
    jobs.iter().take_while(move |(at, _)| *at <= height).map(|(_, job)| *job)
}

impl State {
    /// Whether blocks should follow each other at the short interval: a job has not ended, the time lags,
    /// or the last block has a transaction or a statement, for which a client may need the next header.
    #[must_use]
    pub fn has_work(&self) -> bool {
        let jobs = &self.index.jobs;
        !jobs.undecided.is_empty()
            || !jobs.due.is_empty()
            || self.head().has_txs
            || self.last_decided_jobs().next().is_some()
            || self.is_time_lagging()
    }

    /// The jobs that the last block has decided, by id. Their records stay for at least one more block.
    pub(crate) fn last_decided_jobs(&self) -> impl Iterator<Item = JobId> {
        self.index.jobs.decided.range((self.height(), JobId::ZERO)..).map(|(_, job)| *job)
    }

    /// The seats about which a validator may still have something to report, by job id: those that are
    /// open or overdue, and those that have attested in a job that has not ended.
    pub fn pending_seats(
        &self,
        validator: &ValidatorId,
    ) -> impl Iterator<Item = (JobId, &JobHead, &Seat)> + use<'_> {
        let validator = *validator;
        let counts = Lane::ALL.iter().map(|lane| self.workload(&validator, *lane).pending_seats);
        let seats = self.index.jobs.pending.iter().filter_map(move |job| {
            let head = self.jobs.get(job)?;
            Some((*job, head, head.seat(&validator).filter(|seat| is_pending(head, seat))?))
        });
        // No job is read for a validator without seats.
        seats.take(counts.fold(0, usize::saturating_add))
    }

    pub(crate) fn workload(&self, validator: &ValidatorId, lane: Lane) -> Cow<'_, SeatWorkload> {
        self.index.jobs.workloads.get(&(*validator, lane)).map(Cow::Borrowed).unwrap_or_default()
    }

    /// The number of a validator's open seats in a lane, and their work.
    #[must_use]
    pub fn open_seats(&self, validator: &ValidatorId, lane: Lane) -> (u32, Fuel) {
        let workload = self.workload(validator, lane);
        (workload.open_seats, workload.open_work)
    }

    /// The work of a validator's open seats in a lane.
    #[must_use]
    pub fn open_work(&self, validator: &ValidatorId, lane: Lane) -> Fuel {
        let (_, work) = self.open_seats(validator, lane);
        work
    }

    /// The number of a client's queued and running jobs, and their work.
    #[must_use]
    pub fn unfinished_of(&self, client: &Address) -> (u32, Fuel) {
        self.index.jobs.undecided.get(client).copied().unwrap_or_default()
    }

    pub(crate) fn has_undecided_jobs(&self, model: &Digest) -> bool {
        self.index.jobs.undecided_of_model.contains_key(model)
    }

    pub(crate) fn queue(&self, lane: Lane) -> impl DoubleEndedIterator<Item = (QueuePlace, JobId)> {
        self.index.jobs.queue(lane).iter().copied()
    }

    /// The running jobs of a lane that wait for capacity, in the order in which they get it.
    pub(crate) fn waiting_jobs(&self, lane: Lane) -> impl Iterator<Item = (QueuePlace, JobId)> {
        let waiting = self.index.jobs.waiting.iter().filter(move |(own, ..)| *own == lane);
        waiting.map(|(_, place, job)| (*place, *job))
    }

    /// The number of queued jobs in a lane.
    #[must_use]
    pub fn queue_len(&self, lane: Lane) -> u64 {
        u64::try_from(self.index.jobs.queue(lane).size()).unwrap_or(u64::MAX)
    }

    /// The queued jobs of a lane, in the order in which they start.
    pub fn queued_jobs(&self, lane: Lane) -> impl Iterator<Item = JobId> {
        self.queue(lane).map(|(_, job)| job)
    }

    /// The jobs that have not ended: queued, running and final ones.
    pub fn live_jobs(&self) -> impl Iterator<Item = JobId> {
        let queued = Lane::ALL.iter().flat_map(|lane| self.queued_jobs(*lane));
        queued.chain(up_to(&self.index.jobs.due, Height::MAX))
    }

    pub(crate) fn running_jobs(&self) -> Vec<JobId> {
        up_to(&self.index.jobs.running, Height::MAX).collect()
    }

    /// The height at which the oldest running job started.
    pub(crate) fn oldest_running(&self) -> Option<Height> {
        self.index.jobs.running.first().map(|(started, _)| *started)
    }

    /// The running and final jobs that are due at this height.
    pub(crate) fn due_jobs(&self, height: Height) -> Vec<JobId> {
        up_to(&self.index.jobs.due, height).collect()
    }

    /// At most `limit` queued and ended jobs that are due at this height.
    pub(crate) fn jobs_to_clear(&self, height: Height, limit: usize) -> Vec<JobId> {
        up_to(&self.index.jobs.to_clear, height).take(limit).collect()
    }

    fn request(&self, job: JobId) -> Result<&JobRequest, InvariantBroken> {
        let request = self.requests.get(&job);
        request.ok_or_else(|| InvariantBroken(format!("the request of job {job} is missing")))
    }

    pub(crate) fn spec(&self, job: JobId) -> Result<&JobSpec, InvariantBroken> {
        Ok(&self.request(job)?.spec)
    }

    /// The parameters, with the prices at which this job was submitted.
    pub(crate) fn params_of(&self, job: JobId) -> Result<Params, InvariantBroken> {
        Ok(self.params.with_prices(self.request(job)?.prices))
    }

    pub(crate) fn put_job(&mut self, job: JobId, head: JobHead) {
        self.index.jobs.replace(job, self.jobs.get(&job), Some(&head));
        self.jobs.put(job, head);
    }

    pub(crate) fn remove_job(&mut self, job: JobId) {
        self.index.jobs.replace(job, self.jobs.get(&job), None);
        self.jobs.remove(&job);
        self.requests.remove(&job);
    }

    /// Builds the index from the rows.
    pub(super) fn index_jobs(&self) -> JobIndex {
        let mut index = JobIndex::default();
        for (job, head) in self.jobs.iter() {
            index.replace(*job, None, Some(head));
        }
        index
    }

    /// Whether the index is the one that a node would build after a restart. This takes as long as
    /// building it, and is meant for tests.
    #[must_use]
    pub fn is_job_index_consistent(&self) -> bool {
        self.index.jobs == self.index_jobs()
    }
}
