//! Decides which seats are offered, which worker may run one, and when to give up. Pure.
//!
//! ```text
//!  in the backlog ──▶ offered ──▶ claimed ──▶ ended with the first result
//!                        ▲           │
//!                        └───────────┤ the worker is silent, too slow, or has failed
//!                                    └──▶ declined after three claims
//! ```
//! The broker delivers tickets in the order of their arrival. So only a few seats for each slot are
//! offered at a time, and the others wait in the `backlog`, where deadlines and priority fees count.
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
mod backlog;
mod models;
mod requests;
mod results;
mod roster;
mod seat;
#[cfg(test)]
mod tests;
mod trials;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use palisade_executor::{Offer, Requirements, RunOrder, SeatResult};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::params::Lane;
use palisade_protocol::tx::HostStatus;

use self::attribution::Attribution;
use self::backlog::Backlog;
use self::models::Models;
use self::results::Uploads;
use self::roster::{Roster, SILENCE_MS};
use self::seat::Seat;
use self::trials::Trials;
use crate::messages::{Ask, FileId, Refusal, Reply, Ticket};
use crate::status::{PoolStatus, RefusedWorker};

/// Time between two [`Input::Tick`]s.
pub(super) const TICK_MS: u64 = 500;
/// Each lane offers one ticket for each slot, and this many more.
const EXTRA_TICKETS: usize = 8;
/// The tickets of all lanes fit into the connection's queue at once.
const TICKETS_MAX: usize = 128;
/// The stream is replaced when a ticket has waited this long beside an idle worker.
const STALL_MS: u64 = 6_000;
/// For this long after its first connection, the node takes over runs from before its restart.
const ADOPTION_MS: u64 = 5_000;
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
    Require(Requirements),
    Asked(WorkerId, Box<Ask>),
    /// The worker of this name has sent something that is not a valid request.
    Invalid(String, Refusal),
    /// The node has a new connection to the broker.
    Connected,
    /// The stream exists, but may have lost tickets.
    StreamReady,
    Tick,
    ShutDown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Intent {
    Publish(Lane, Box<Ticket>),
    /// Answer the request of this step. The shell adds a small input to a grant.
    Reply(Reply),
    /// Answer the request of this step with [`Reply::Closed`], which may wait: the worker has freed its slot.
    Confirm,
    /// Answer the request of this step from the disk.
    Read(Read),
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
        refusal: Refusal,
    },
    ReplaceStream,
}

/// A chunk that a worker may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) file: FileId,
    pub(super) root: Digest,
    pub(super) offset: u64,
}

/// The seats and workers of a pool. None of it is durable.
#[derive(Debug, Default)]
pub(super) struct Dispatch {
    /// Milliseconds since the start, like all times here.
    now: u64,
    connected_at: Option<u64>,
    conformance: Option<Digest>,
    seats: BTreeMap<JobId, Seat>,
    backlog: Backlog,
    /// The seats whose tickets wait in the stream.
    offered: BTreeMap<Lane, BTreeSet<JobId>>,
    /// The seats that have ended during the adoption period, and so will not be ordered again.
    closed: BTreeSet<JobId>,
    trials: Trials,
    roster: Roster,
    models: Models,
    uploads: Uploads,
    attribution: Attribution,
    /// The newest refusal of each worker name, and when one was logged.
    refused: BTreeMap<String, (Refusal, u64)>,
    redeliveries: u64,
    /// The intents of the current step.
    intents: Vec<Intent>,
}

impl Dispatch {
    pub(super) fn new(hosts_max: u16) -> Self {
        Self { roster: Roster::new(hosts_max), ..Self::default() }
    }

    /// Processes an input and returns the intents to perform, in order.
    pub(super) fn step(&mut self, now_ms: u64, input: Input) -> Vec<Intent> {
        self.now = now_ms;
        match input {
            Input::Run(order) => self.open(order),
            Input::Stop(job) => self.close(job),
            Input::Require(Requirements { conformance, models }) => {
                if self.conformance.replace(conformance).is_some_and(|old| old != conformance) {
                    self.roster.workers.clear();
                    self.seats.values_mut().for_each(|seat| seat.claims.clear());
                }
                self.models.set_stored(models);
            }
            Input::Asked(worker, ask) => match self.answer(&worker, *ask) {
                Ok(intent) => self.intents.push(intent),
                Err(refusal) => self.refuse(worker.name, refusal),
            },
            Input::Invalid(name, refusal) => self.refuse(name, refusal),
            Input::Connected => {
                self.connected_at.get_or_insert(now_ms);
                // The workers could not renew their claims without the broker.
                let claims = self.seats.values_mut().flat_map(|seat| seat.claims.values_mut());
                claims.for_each(|claim| claim.renewed_at = now_ms);
            }
            Input::StreamReady => self.publish_again(),
            Input::Tick => self.tick(),
            Input::ShutDown => self.intents.extend(self.attribution.take_due(u64::MAX)),
        }
        self.offer_seats();
        mem::take(&mut self.intents)
    }

    fn open(&mut self, order: Box<RunOrder>) {
        let seat = Seat::new(order, self.now);
        self.trials.consider(&seat.order);
        self.models.note_use(seat.model);
        let offered = self.offered.get(&seat.order.lane).into_iter().flatten();
        let work = offered.filter_map(|job| self.seats.get(job)).map(|it| it.order.work.0);
        self.backlog.insert(&seat.order, seat.model, work.fold(0, u64::saturating_add));
        self.seats.insert(seat.order.job, seat);
    }

    fn close(&mut self, job: JobId) {
        self.withdraw(job);
        self.trials.ended(job);
        if let Some(seat) = self.seats.remove(&job) {
            self.backlog.remove(&seat.order);
            seat.claims.keys().for_each(|worker| self.roster.release(worker, job));
        }
        if self.connected_at.is_some() && self.is_adopting() {
            self.closed.insert(job);
        }
    }

    fn end(&mut self, job: JobId, end: Result<Box<SeatResult>, DeclineReason>) {
        self.close(job);
        self.intents.push(Intent::Ended { job, end });
    }

    /// Stops publishing a seat's ticket.
    fn withdraw(&mut self, job: JobId) {
        if let Some(seat) = self.seats.get_mut(&job) {
            seat.stalled_ms = 0;
            self.offered.entry(seat.order.lane).or_default().remove(&job);
        }
    }

    fn is_adopting(&self) -> bool {
        self.connected_at.is_none_or(|at| self.now.saturating_sub(at) < ADOPTION_MS)
    }

    fn offer_seats(&mut self) {
        for &lane in Lane::ALL {
            let window = self.roster.slots().saturating_add(EXTRA_TICKETS).min(TICKETS_MAX);
            let offered = self.offered.entry(lane).or_default();
            while offered.len() < window
                && let Some(job) = self.backlog.take_next(lane, self.roster.models())
            {
                offered.insert(job);
                self.intents.extend(self.seats.get(&job).map(Seat::ticket));
            }
        }
        let limit = usize::from(self.roster.hosts()).min(EXTRA_TICKETS);
        while let Some(seat) = self.trials.take_next(&self.seats, limit, self.now) {
            self.intents.push(seat.ticket_in(Lane::Short));
        }
    }

    fn publish_again(&mut self) {
        let offered = self.offered.values().flatten().filter_map(|job| self.seats.get(job));
        let mut seats = Vec::from_iter(offered.filter(|seat| !seat.is_held(self.now)));
        seats.sort_by_key(|seat| seat.order.deadline);
        self.intents.extend(seats.into_iter().map(Seat::ticket));
    }

    fn tick(&mut self) {
        let now = self.now;
        self.models.tick(now);
        self.roster.tick(now, &self.models);
        self.trials.tick(&self.seats);
        self.uploads.expire(now);
        self.intents.extend(self.attribution.take_due(now));
        self.refused.retain(|_, (_, at)| now.saturating_sub(*at) < REFUSAL_MS);
        for job in Vec::from_iter(self.seats.keys().copied()) {
            self.review(job);
        }
        self.detect_stall();
    }

    /// Offers a seat again if its worker is lost, and declines it if no worker is left to try.
    fn review(&mut self, job: JobId) {
        let Some(seat) = self.seats.get_mut(&job) else { return };
        let now = self.now;
        for (worker, _) in seat.claims.iter().filter(|(_, claim)| !claim.is_alive(now)) {
            self.roster.release(worker, job);
        }
        let is_running = seat.claims.values().any(|claim| claim.is_alive(now));
        let has_candidate = self.roster.candidates(seat).next().is_some();
        if is_running || has_candidate {
            seat.servable_at = now;
        }
        let have_all_failed =
            !seat.claims.is_empty() && seat.claims.values().all(|it| it.has_failed);
        let is_hopeless = !seat.has_claims_left()
            || have_all_failed && !has_candidate
            || self.roster.is_deserted(now);
        if !is_running && is_hopeless {
            self.end(job, Err(DeclineReason::Unavailable));
        } else if now.saturating_sub(seat.servable_at) >= SILENCE_MS {
            let reason = if seat.claims.is_empty() {
                DeclineReason::ModelMissing
            } else {
                DeclineReason::Unavailable
            };
            self.end(job, Err(reason));
        } else if seat.is_held(now) || !seat.has_claims_left() {
            self.withdraw(job);
        } else if !self.backlog.contains(&seat.order) {
            self.offered.entry(seat.order.lane).or_default().insert(job);
        }
    }

    /// Notices a broken stream, and tickets that a worker keeps without running them.
    fn detect_stall(&mut self) {
        let mut is_stalled = false;
        for job in self.offered.values().flatten() {
            if let Some(seat) = self.seats.get_mut(job)
                && self.roster.candidates(seat).any(|worker| worker.is_idle(self.now))
            {
                seat.stalled_ms = seat.stalled_ms.saturating_add(TICK_MS);
                is_stalled |= seat.stalled_ms >= STALL_MS;
            }
        }
        if is_stalled {
            self.seats.values_mut().for_each(|seat| seat.stalled_ms = 0);
            self.intents.push(Intent::ReplaceStream);
        }
    }

    fn refuse(&mut self, worker: String, refusal: Refusal) {
        if let Some((newest, _)) = self.refused.get_mut(&worker) {
            *newest = refusal;
        } else if self.refused.len() < roster::WORKERS_MAX {
            self.refused.insert(worker.clone(), (refusal, self.now));
            self.intents.push(Intent::LogRefusal { worker, refusal });
        }
        self.intents.push(Intent::Reply(Reply::Refused(refusal)));
    }

    pub(super) fn host_status(&self) -> Option<HostStatus> {
        self.roster.host_status(self.now)
    }

    pub(super) fn offer(&self) -> Option<Offer> {
        self.roster.offer()
    }

    /// The status without the state of the broker.
    pub(super) fn status(&self) -> PoolStatus {
        let (running, waiting): (Vec<&Seat>, Vec<&Seat>) =
            self.seats.values().partition(|seat| seat.is_held(self.now));
        let waiting_in =
            |lane| count(waiting.iter().filter(|seat| seat.order.lane == lane).count());
        let oldest = waiting.iter().map(|seat| seat.opened_at).min().unwrap_or(self.now);
        let refused = self.refused.iter().map(|(name, (refusal, _))| RefusedWorker {
            name: name.clone(),
            message: refusal.to_string(),
        });
        PoolStatus {
            workers: self.roster.statuses(),
            refused: refused.collect(),
            hosts: self.roster.hosts(),
            tickets_waiting: [Lane::Short, Lane::Long, Lane::Large].map(waiting_in),
            seats_running: count(running.len()),
            oldest_ticket_ms: self.now.saturating_sub(oldest),
            redeliveries: self.redeliveries,
            ..PoolStatus::default()
        }
    }
}

fn count(length: usize) -> u64 {
    u64::try_from(length).unwrap_or(u64::MAX)
}
