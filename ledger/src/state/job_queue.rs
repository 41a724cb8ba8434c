//! Index of jobs by the height at which the ledger must next act on them.
//!
//! At the end of each block, the ledger takes from these queues the jobs that change phase, get a
//! candidate list, expire or are deleted. [`crate::jobs`] describes the phases.

use protocol::digest::{JobId, TxId};
use protocol::limits::UNSERVED_RECORD_BLOCKS;
use protocol::units::Height;
use rpds::RedBlackTreeSetSync;

use super::State;
use crate::context::Context;
use crate::jobs::{CandidateList, JobHead, JobRequest, Phase};
use crate::money::InvariantBroken;

/// Jobs sorted by a height, then by id.
type Queue = RedBlackTreeSetSync<(Height, JobId)>;

/// The queues of all jobs. Each job is in exactly one queue, except that a job in
/// [`Phase::Queued`], which waits for enough candidates, is additionally in `expiring`.
#[derive(Clone, Debug)]
pub(super) struct JobQueues {
    /// Jobs with a committee or a frozen candidate list, by deadline.
    due: Queue,
    /// Jobs in phase `Queued` before the first attempt to freeze a candidate list, by
    /// [`JobRequest::queue_rank`].
    fresh: Queue,
    /// Jobs in phase `Queued` after a failed attempt, by the height of the next attempt.
    retries: Queue,
    /// All jobs in phase `Queued`, by the height at which they expire.
    expiring: Queue,
    /// Jobs that wait for capacity to be escalated to the whole validator set, by deadline.
    disputed: Queue,
    /// Ended jobs, by the height at which their records are deleted.
    retiring: Queue,
    /// Bonds that the draws of all frozen lists may lock, in upal.
    reserved_bonds: u128,
}

impl Default for JobQueues {
    fn default() -> Self {
        Self {
            due: Queue::new_sync(),
            fresh: Queue::new_sync(),
            retries: Queue::new_sync(),
            expiring: Queue::new_sync(),
            disputed: Queue::new_sync(),
            retiring: Queue::new_sync(),
            reserved_bonds: 0,
        }
    }
}

/// The heights of a request that determine its position in the queues.
#[derive(Clone, Copy, Debug)]
struct QueueHeights {
    rank: Height,
    expiry: Height,
}

impl QueueHeights {
    /// The heights of a request. If it is missing, which is a bug, the job ranks last and never expires.
    fn of(request: Option<&JobRequest>) -> Self {
        request.map_or(Self { rank: Height::MAX, expiry: Height::MAX }, |request| Self {
            rank: request.queue_rank,
            expiry: request.spec.expiry,
        })
    }
}

/// At most `limit` jobs that are due at this height or before, the earliest first.
fn due_by(queue: &Queue, height: Height, limit: usize) -> Vec<JobId> {
    queue.iter().take_while(|(at, _)| *at <= height).take(limit).map(|(_, job)| *job).collect()
}

impl JobQueues {
    /// The queue that a job belongs in, and its entry there. The record of a job is kept for
    /// `kept_for` blocks after its end, or for at most `UNSERVED_RECORD_BLOCKS` if it never had a
    /// committee.
    fn entry(
        &mut self,
        job: JobId,
        head: &JobHead,
        heights: QueueHeights,
        kept_for: u64,
    ) -> (&mut Queue, (Height, JobId)) {
        let at_deadline = (head.deadline, job);
        match head.phase {
            phase if phase.is_end() => {
                let kept_for = if head.seats.is_empty() {
                    kept_for.min(UNSERVED_RECORD_BLOCKS)
                } else {
                    kept_for
                };
                (&mut self.retiring, (head.deadline.plus(kept_for), job))
            }
            Phase::Disputed => (&mut self.disputed, at_deadline),
            // There was no attempt to freeze its candidate list yet.
            Phase::Queued if head.deadline == head.submitted => {
                (&mut self.fresh, (heights.rank, job))
            }
            Phase::Queued => (&mut self.retries, at_deadline),
            _ => (&mut self.due, at_deadline),
        }
    }

    /// Adds a job that is in no queue.
    pub(super) fn insert(
        &mut self,
        job: JobId,
        head: &JobHead,
        request: Option<&JobRequest>,
        kept_for: u64,
    ) {
        let heights = QueueHeights::of(request);
        let (queue, entry) = self.entry(job, head, heights, kept_for);
        queue.insert_mut(entry);
        if head.phase == Phase::Queued {
            self.expiring.insert_mut((heights.expiry, job));
        }
        if head.phase == Phase::Frozen {
            let bonds = request.map_or(0, JobRequest::total_seat_bonds);
            self.reserved_bonds = self.reserved_bonds.saturating_add(bonds);
        }
    }

    fn remove(&mut self, job: JobId, head: &JobHead, request: Option<&JobRequest>, kept_for: u64) {
        let heights = QueueHeights::of(request);
        let (queue, entry) = self.entry(job, head, heights, kept_for);
        queue.remove_mut(&entry);
        if head.phase == Phase::Queued {
            self.expiring.remove_mut(&(heights.expiry, job));
        }
        if head.phase == Phase::Frozen {
            let bonds = request.map_or(0, JobRequest::total_seat_bonds);
            self.reserved_bonds = self.reserved_bonds.saturating_sub(bonds);
        }
    }
}

impl State {
    /// All jobs that have not ended, sorted by deadline. Before the first attempt to freeze a
    /// job's candidate list, its queue rank takes the place of the deadline.
    #[must_use]
    pub fn live_jobs(&self) -> Vec<JobId> {
        let jobs = &self.index.jobs;
        let queues = [&jobs.due, &jobs.fresh, &jobs.retries, &jobs.disputed];
        let mut live: Vec<_> = queues.into_iter().flatten().collect();
        live.sort();
        live.into_iter().map(|(_, job)| *job).collect()
    }

    /// Estimates the number of blocks until all live jobs are served, if each takes `job_blocks`.
    /// Clients use the estimate to choose the expiry of a new job.
    #[must_use]
    pub fn queue_blocks(&self, job_blocks: u64) -> u64 {
        let active = u64::try_from(self.active_validators().len()).unwrap_or(u64::MAX);
        let capacity = active.saturating_mul(self.params().committee_seats_max());
        let live = self.live_jobs();
        let heads = live.iter().filter_map(|job| self.jobs.get(job));
        let demand = heads.fold(0_u64, |seats, head| seats.saturating_add(head.k.into()));
        demand.div_ceil(capacity.max(1)).saturating_mul(job_blocks)
    }

    /// Whether any job has not ended.
    #[must_use]
    pub fn has_live_jobs(&self) -> bool {
        let jobs = &self.index.jobs;
        let queues = [&jobs.due, &jobs.fresh, &jobs.retries, &jobs.disputed];
        queues.into_iter().any(|queue| !queue.is_empty())
    }

    pub(crate) fn add_job(&mut self, job: JobId, head: JobHead, request: JobRequest) {
        let kept_for = self.config.params.job_record_blocks;
        self.index.jobs.insert(job, &head, Some(&request), kept_for);
        self.jobs.put(job, head);
        self.requests.put(job, request);
    }

    /// Deletes the records of an ended job and its seats.
    pub(crate) fn retire_job(&mut self, job: JobId, head: &JobHead) {
        let kept_for = self.config.params.job_record_blocks;
        let request = self.requests.get(&job);
        self.index.jobs.remove(job, head, request, kept_for);
        self.jobs.remove(&job);
        self.requests.remove(&job);
        for (seat, _) in (0_u16..).zip(&head.seats) {
            let attempt = head.attempt;
            self.seats.remove(&protocol::job::SeatRef { job, attempt, seat });
        }
    }

    /// Jobs whose phase ends at this height or should have ended before.
    pub(crate) fn due_jobs(&self, height: Height, limit: usize) -> Vec<JobId> {
        due_by(&self.index.jobs.due, height, limit)
    }

    /// Jobs whose committee is drawn at the end of this height, unless more are due than one block
    /// can process.
    #[must_use]
    pub fn jobs_drawn_at(&self, height: Height) -> Vec<JobId> {
        let due = self
            .index
            .jobs
            .due
            .range((height, JobId::ZERO)..)
            .take_while(|(at, _)| *at == height)
            .map(|(_, job)| *job);
        let frozen = |job: &JobId| {
            let head = self.jobs.get(job);
            head.is_some_and(|head| head.phase == Phase::Frozen)
        };
        due.filter(frozen).collect()
    }

    pub(crate) fn expired_jobs(&self, height: Height, limit: usize) -> Vec<JobId> {
        due_by(&self.index.jobs.expiring, height, limit)
    }

    /// At most `limit` jobs in phase `Queued` whose candidate list may be frozen now. Retries get a
    /// quarter of the limit and new jobs the rest, so that neither kind can starve the other. Each
    /// kind may also use the share that the other leaves unused.
    pub(crate) fn waiting_jobs(&self, height: Height, limit: usize) -> Vec<JobId> {
        let jobs = &self.index.jobs;
        // The rank only determines the order of new jobs; all of them may be tried.
        let mut fresh = self.waiting_in(&jobs.fresh, Height::MAX, height, limit);
        let for_retries = limit.div_ceil(4).max(limit.saturating_sub(fresh.len()));
        let mut waiting = self.waiting_in(&jobs.retries, height, height, for_retries);
        // Sort by rank: the queue orders retries of one height by id, which clients can influence.
        waiting.sort_by_key(|job| (QueueHeights::of(self.requests.get(job)).rank, *job));
        fresh.truncate(limit.saturating_sub(waiting.len()));
        waiting.append(&mut fresh);
        waiting
    }

    /// At most `limit` jobs of `queue` whose key is at most `last` and that expire after `height`.
    fn waiting_in(&self, queue: &Queue, last: Height, height: Height, limit: usize) -> Vec<JobId> {
        let expiry = |job: &JobId| QueueHeights::of(self.requests.get(job)).expiry;
        let due = queue.iter().take_while(|(at, _)| *at <= last);
        due.map(|(_, job)| *job).filter(|job| expiry(job) > height).take(limit).collect()
    }

    /// Bonds that the draws of all frozen candidate lists may lock, in upal.
    #[must_use]
    pub fn reserved_bonds(&self) -> u128 {
        self.index.jobs.reserved_bonds
    }

    /// Ended jobs whose records are due for deletion. No limit is needed: there are only two
    /// retention periods, so the jobs that are due at one height ended in at most two blocks.
    pub(crate) fn retiring_jobs(&self, height: Height) -> Vec<JobId> {
        due_by(&self.index.jobs.retiring, height, usize::MAX)
    }

    /// The deadline and id of the job that has waited longest to be escalated.
    pub(crate) fn first_dispute(&self) -> Option<(Height, JobId)> {
        self.index.jobs.disputed.first().copied()
    }

    /// Number of jobs whose deadline has passed because more were due than one block can process.
    #[must_use]
    pub fn jobs_past_deadline(&self) -> usize {
        let height = self.height();
        let due = self.index.jobs.due.iter();
        due.take_while(|(at, _)| *at <= height).count()
    }

    /// The transaction that submitted a job.
    #[must_use]
    pub fn submission_tx(&self, job: &JobId) -> Option<TxId> {
        self.requests.get(job).map(|request| request.tx)
    }
}

impl Context {
    /// Changes phase and deadline of a job, and updates the indexes.
    pub(crate) fn move_job(
        &mut self,
        job: JobId,
        phase: Phase,
        deadline: Height,
    ) -> Result<(), InvariantBroken> {
        let head = self.job(job)?;
        // Fails if the request is missing: without it, a job in phase `Queued` never expires.
        self.request(job)?;
        let kept_for = self.state.params().job_record_blocks;
        self.state.update_loads(&job, &head, phase);
        let request = self.state.requests.get(&job);
        let queues = &mut self.state.index.jobs;
        queues.remove(job, &head, request, kept_for);
        let moved = JobHead { phase, deadline, ..head };
        queues.insert(job, &moved, request, kept_for);
        self.state.jobs.put(job, moved);
        Ok(())
    }

    pub(crate) fn request(&self, job: JobId) -> Result<&JobRequest, InvariantBroken> {
        self.state
            .requests
            .get(&job)
            .ok_or_else(|| InvariantBroken(format!("request of job {job} is missing")))
    }

    pub(crate) fn candidate_list(&self, job: JobId) -> Result<CandidateList, InvariantBroken> {
        let list = self.state.candidate_lists.get(&job).cloned();
        list.ok_or_else(|| InvariantBroken(format!("candidate list of job {job} is missing")))
    }
}
