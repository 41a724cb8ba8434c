//! Decides which seats are offered, which worker may run one, and when to give up. Pure.
//!
//! Each open seat has a ticket in the broker, which queues it, leases it to a worker, and delivers it again
//! if that worker dies. A worker that is only slow keeps renewing its lease, so the node handles that case:
//!
//! - A seat is *urgent* when it has used half of its time. If another worker is idle, the seat then gets a
//!   *backup* run there, and the first result wins. The idea is from Dean and Barroso, "The Tail at Scale"
//!   (CACM 2013).
//! - Each worker has a `record` of its last seats. One that keeps losing to backups is paused.
//!
//! A seat is blamed on its job only if a worker's sandbox has measured that. Whatever happens to
//! workers or broker makes the node decline for a reason that costs the client nothing.
#![cfg_attr(
    not(test),
    deny(
        clippy::arithmetic_side_effects,
        clippy::indexing_slicing,
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::float_arithmetic,
        clippy::as_conversions
    )
)]

mod attribution;
mod models;
mod record;
mod requests;
mod results;
mod roster;
mod seat;
#[cfg(test)]
mod tests;
mod trials;

use std::collections::BTreeMap;
use std::mem;

use palisade_api::pool::{RecentSeats, RefusedWorker, WorkerPool};
use palisade_executor::{Offer, Requirements, RunOrder, SeatOutcome, SeatResult};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::tx::HostStatus;

use self::attribution::Attribution;
use self::models::CatalogModels;
use self::record::RecentOutcomes;
use self::results::ResultUploads;
use self::roster::{SILENCE_MS, WorkerRoster};
use self::seat::{OfferedSeat, SeatClaim};
use self::trials::WorkerTrials;
use crate::messages::{Ask, FileId, NodeReply, Ticket, TicketPurpose, WorkerRefusal};

/// Time between two [`Input::Tick`]s.
pub(super) const TICK_MS: u64 = 500;
/// The ticket of a waiting seat is published this often, because the broker may have lost it.
const REPUBLISH_MS: u64 = 2_000;
/// Runs of one seat at once: the first, and a backup.
const RUNS_MAX: usize = 2;
/// Backup tickets of one seat that the broker can hold at once.
const BACKUP_TICKETS_MAX: u8 = 4;
const TRIALS_MAX: usize = 8;
/// How long a closed seat waits for [`Input::Recorded`].
const OUTCOME_MS: u64 = 60_000;
/// How long a refusal is shown, and not logged again.
const REFUSAL_MS: u64 = 60_000;

/// One worker process.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WorkerId {
    /// The name in its certificate, which the broker has checked.
    pub(super) name: String,
    pub(super) instance: u64,
}

#[derive(Clone, Debug)]
pub(super) enum Input {
    Run(Box<RunOrder>),
    Stop(JobId),
    /// The chain has recorded the outcome of a seat.
    Recorded(JobId, SeatOutcome),
    Require(Requirements),
    Asked(WorkerId, Box<Ask>),
    /// The worker of this name has sent something that is not a valid request.
    Invalid(String, WorkerRefusal),
    Tick,
    ShutDown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Intent {
    Publish(Ticket),
    /// Answer the request of this step. The shell adds a small input to a grant.
    Reply(NodeReply),
    /// Answer the request of this step from the disk.
    Read(PermittedRead),
    Started(JobId),
    Ended {
        job: JobId,
        end: Result<Box<SeatResult>, DeclineReason>,
    },
    Audit {
        worker: String,
        action: &'static str,
        subject: String,
    },
    LogRefusal {
        worker: String,
        refusal: WorkerRefusal,
    },
    /// With the name of the worker that had the seat, if any.
    LogMiss(JobId, Option<String>),
    LogPause(WorkerId, RecentSeats),
}

/// A chunk that a worker may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PermittedRead {
    pub(super) file: FileId,
    pub(super) root: Digest,
    pub(super) offset: u64,
    pub(super) length: u32,
}

/// A seat that needs no more work, and whose outcome the chain has yet to record.
#[derive(Debug)]
struct ClosedSeat {
    /// The claim that has given the result, or else the first that has not failed.
    claim: Option<SeatClaim>,
    at: u64,
}

/// The seats and workers of a pool. None of it is durable.
#[derive(Debug, Default)]
pub(super) struct Dispatch {
    /// Milliseconds since the start, like all times here.
    now: u64,
    conformance: Option<Digest>,
    seats: BTreeMap<JobId, OfferedSeat>,
    closed: BTreeMap<JobId, ClosedSeat>,
    /// The last seats of the whole pool, including those that no worker has claimed.
    record: RecentOutcomes,
    trials: WorkerTrials,
    roster: WorkerRoster,
    models: CatalogModels,
    uploads: ResultUploads,
    attribution: Attribution,
    /// The newest refusal of each worker name, and when one was logged.
    refused: BTreeMap<String, (WorkerRefusal, u64)>,
    redeliveries: u64,
    /// The intents of the current step.
    intents: Vec<Intent>,
}

impl Dispatch {
    pub(super) fn new(hosts_max: u16) -> Self {
        Self { roster: WorkerRoster::new(hosts_max), ..Self::default() }
    }

    /// Processes an input and returns the intents to perform, in order.
    pub(super) fn step(&mut self, now_ms: u64, input: Input) -> Vec<Intent> {
        self.now = now_ms;
        match input {
            Input::Run(order) => self.open(order),
            Input::Stop(job) => self.close(job),
            Input::Recorded(job, outcome) => self.recorded(job, outcome),
            Input::Require(requirements) => self.require(requirements),
            Input::Asked(worker, ask) => match self.answer(&worker, *ask) {
                Ok(intent) => self.intents.push(intent),
                Err(refusal) => self.refuse(worker.name, refusal),
            },
            Input::Invalid(name, refusal) => self.refuse(name, refusal),
            Input::Tick => self.tick(),
            Input::ShutDown => self.intents.extend(self.attribution.take_due(u64::MAX)),
        }
        let limit = usize::from(self.roster.hosts()).min(TRIALS_MAX);
        while let Some(seat) = self.trials.take_next(&self.seats, limit, self.now) {
            self.intents.push(seat.ticket(TicketPurpose::Trial));
        }
        mem::take(&mut self.intents)
    }

    fn open(&mut self, order: Box<RunOrder>) {
        let job = order.job;
        self.trials.consider(&order);
        self.models.note_use(&order);
        self.seats.insert(job, OfferedSeat::new(order, self.now));
        self.offer_or_decline(job);
    }

    fn close(&mut self, job: JobId) {
        self.trials.ended(job);
        if let Some(seat) = self.seats.remove(&job) {
            seat.claims.iter().for_each(|claim| self.roster.release(&claim.worker, job));
            let claim = seat.claims.into_iter().find(|claim| !claim.has_failed);
            self.closed.insert(job, ClosedSeat { claim, at: self.now });
        }
    }

    fn end(&mut self, job: JobId, end: Result<Box<SeatResult>, DeclineReason>) {
        self.close(job);
        self.intents.push(Intent::Ended { job, end });
    }

    /// A seat that never came here lacked its files, which says nothing about the pool.
    fn recorded(&mut self, job: JobId, outcome: SeatOutcome) {
        self.close(job);
        let Some(ClosedSeat { claim, .. }) = self.closed.remove(&job) else { return };
        self.record.add(outcome, self.now);
        if outcome == SeatOutcome::Missed {
            self.intents.push(Intent::LogMiss(job, claim.clone().map(|it| it.worker.name)));
        }
        // A worker that got the seat only when it was urgent is not blamed for missing it.
        let claim = claim.filter(|claim| claim.had_time || outcome == SeatOutcome::Attested);
        if let Some(worker) = claim.and_then(|claim| self.roster.workers.get_mut(&claim.worker)) {
            worker.record.add(outcome, self.now);
        }
    }

    fn require(&mut self, Requirements { conformance, models, urgent }: Requirements) {
        // The workers were admitted for another digest, so their runs must not be attested. Each is
        // checked again at its next heartbeat.
        if self.conformance.replace(conformance).is_some_and(|old| old != conformance) {
            self.roster.workers.clear();
            self.seats.values_mut().for_each(|seat| seat.claims.clear());
        }
        self.models.set_stored(models);
        self.offer_backups(&urgent);
    }

    /// Only idle workers count, so that backups add no work to a pool that is late because it is full.
    fn offer_backups(&mut self, urgent: &[JobId]) {
        let mut idle = Vec::from_iter(self.roster.idle_slots(self.now));
        for job in urgent {
            let Some(seat) = self.seats.get_mut(job) else { continue };
            seat.is_urgent = true;
            if seat.has_claims_left()
                && self.roster.runs_of(seat, self.now) < RUNS_MAX
                && let Some(slot) = idle.iter().position(|id| self.roster.can_run(id, seat))
            {
                idle.swap_remove(slot);
                seat.backups = seat.backups.wrapping_add(1) % BACKUP_TICKETS_MAX;
                self.intents.push(seat.ticket(TicketPurpose::Backup(seat.backups)));
            }
        }
    }

    fn tick(&mut self) {
        let now = self.now;
        self.models.tick(now);
        self.intents.extend(self.roster.pause_slow_workers(now));
        self.roster.tick(now);
        self.trials.tick(&self.seats);
        self.uploads.expire(now);
        self.intents.extend(self.attribution.take_due(now));
        self.refused.retain(|_, (_, at)| now.saturating_sub(*at) < REFUSAL_MS);
        self.closed.retain(|_, closed| now.saturating_sub(closed.at) < OUTCOME_MS);
        let mut jobs = Vec::from_iter(self.seats.iter().map(|(job, it)| (it.order.deadline, *job)));
        jobs.sort_unstable();
        jobs.into_iter().for_each(|(_, job)| self.offer_or_decline(job));
    }

    /// Offers a seat that nobody runs, or declines it if no worker is left to try.
    fn offer_or_decline(&mut self, job: JobId) {
        let Some(seat) = self.seats.get_mut(&job) else { return };
        let now = self.now;
        if self.roster.runs_of(seat, now) > 0 {
            seat.servable_at = now;
            return;
        }
        let has_candidate = self.roster.workers.keys().any(|id| self.roster.can_run(id, seat));
        let have_all_failed = !seat.claims.is_empty() && seat.claims.iter().all(|it| it.has_failed);
        if !seat.has_claims_left()
            || have_all_failed && !has_candidate
            || self.roster.lacks_workers(now)
        {
            self.end(job, Err(DeclineReason::Unavailable));
        } else if has_candidate {
            seat.servable_at = now;
            if now >= seat.publish_at {
                seat.publish_at = now.saturating_add(REPUBLISH_MS);
                self.intents.push(seat.ticket(TicketPurpose::Seat));
            }
        } else if now.saturating_sub(seat.servable_at) >= SILENCE_MS {
            self.end(job, Err(DeclineReason::ModelMissing));
        }
    }

    fn refuse(&mut self, worker: String, refusal: WorkerRefusal) {
        if let Some((newest, _)) = self.refused.get_mut(&worker) {
            *newest = refusal;
        } else if self.refused.len() < roster::WORKERS_MAX {
            self.refused.insert(worker.clone(), (refusal, self.now));
            self.intents.push(Intent::LogRefusal { worker, refusal });
        }
        self.intents.push(Intent::Reply(NodeReply::Refused(refusal)));
    }

    pub(super) fn host_status(&self) -> Option<HostStatus> {
        self.roster.host_status(self.now)
    }

    pub(super) fn offer(&self) -> Option<Offer> {
        self.roster.offer()
    }

    /// The status without the state of the broker.
    pub(super) fn status(&self) -> WorkerPool {
        let (running, waiting): (Vec<&OfferedSeat>, Vec<&OfferedSeat>) =
            self.seats.values().partition(|seat| self.roster.runs_of(seat, self.now) > 0);
        let oldest = waiting.iter().map(|seat| seat.opened_at).min().unwrap_or(self.now);
        let refused = self.refused.iter().map(|(name, (refusal, _))| RefusedWorker {
            name: name.clone(),
            message: refusal.to_string(),
        });
        WorkerPool {
            workers: self.roster.statuses(self.now),
            refused: refused.collect(),
            hosts: self.roster.hosts(),
            memory_bytes: self.offer().map(|offer| offer.memory_bytes),
            recent_seats: self.record.summary(self.now),
            seats_waiting: count(waiting.len()),
            seats_running: count(running.len()),
            longest_wait_ms: self.now.saturating_sub(oldest),
            redeliveries: self.redeliveries,
            ..WorkerPool::default()
        }
    }
}

fn count(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}
