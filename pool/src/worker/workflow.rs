//! Decides when a worker pulls a ticket, and what becomes of it. Pure.
//!
//! ```text
//!  pulled ──▶ claimed ──▶ runs ──▶ delivered ──▶ acknowledged
//!     └──────────┴─────────────────────┴───────▶ handed back
//! ```
//! **Pulls.** A worker has at most one pull in each lane, and only while it could start a job of that
//! lane. The broker serves pulls in turn, so tickets spread over the idle workers, and wait in the
//! broker and not behind a busy one. As in a node, long jobs leave one slot to short ones, and a large
//! job has a slot of its own.
//!
//! A pull expires after two seconds and is then made again. That also recovers from a restart of the
//! broker and from the loss of its stream.
//!
//! **Small results.** A result that fits into one message is sent together with the acknowledgement of its
//! ticket and the next pull. That saves a round trip. The worker keeps the claim and retries until the node
//! has the result. If it gives up or dies, the node publishes the ticket again.
//!
//! **Trials.** A ticket in the short lane for a job of another lane asks for a trial. It is never handed
//! back, because the job also has a ticket in its own lane.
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

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use palisade_executor::workflow::SMALL_BYTES_MAX;
use palisade_executor::{Attempt, RunOrder, SeatResult};
use palisade_protocol::digest::JobId;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::manifest::CHUNK_BYTES;
use palisade_protocol::params::Lane;

use crate::messages::EXTRA_CLAIMS;

pub(super) const PULL_EXPIRY_MS: u64 = 2_000;
/// A worker that cannot take a ticket pauses its pulls in that lane, so that it does not keep all
/// tickets from the workers that can.
const PULL_PAUSE_MS: u64 = 50;
/// A ticket is left to a worker that has loaded its model for this many deliveries.
const AFFINITY_DELIVERIES_MAX: u64 = 8;
/// The inputs of all seats may take this part of the memory, unless there is only one seat.
const INPUT_MEMORY_DIVISOR: u64 = 8;

/// Why a ticket is handed back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Return {
    ModelMissing,
    /// Its model would push another one out of memory.
    Affinity,
    /// The slot or the memory was taken after the pull.
    Busy,
    /// The worker drains, or the node does not welcome it.
    NotReady,
    /// The node has not granted the seat, or has not taken the end of its run as final.
    Node,
}

impl Return {
    pub(super) const ALL: [Self; 5] =
        [Self::ModelMissing, Self::Affinity, Self::Busy, Self::NotReady, Self::Node];

    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::ModelMissing => "model_missing",
            Self::Affinity => "affinity",
            Self::Busy => "busy",
            Self::NotReady => "not_ready",
            Self::Node => "node",
        }
    }

    /// Time until the broker delivers the ticket again. A long one lets this worker reach the tickets
    /// behind it.
    pub(super) const fn delay_ms(self) -> u64 {
        match self {
            Self::Affinity | Self::Busy | Self::NotReady => 20,
            Self::ModelMissing | Self::Node => 250,
        }
    }
}

/// What the worker's cache and executor say about a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fit {
    Fits,
    ModelMissing,
    EvictsModel,
    /// A stopped run of the same job has not ended yet.
    StillRunning,
}

/// Names a delivery when it is renewed, acknowledged or handed back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lease {
    pub(super) subject: String,
    /// The number of the connection on which it has arrived.
    pub(super) connection: u64,
}

/// A ticket as the broker has delivered it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Delivery {
    /// The lane from which it was pulled.
    pub(super) lane: Lane,
    pub(super) order: Box<RunOrder>,
    pub(super) lease: Lease,
    /// How often it has been delivered, including this time.
    pub(super) count: u64,
}

impl Delivery {
    fn attempt(&self) -> Attempt {
        if self.lane == self.order.lane { Attempt::Full } else { Attempt::Trial }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Input {
    /// Time has passed, or the obstacle has changed.
    Wake,
    Ticket(Delivery, Fit),
    /// A pull has given something that is not a ticket of this release.
    Unreadable(Lane),
    /// The node has granted a seat, and its input is here.
    Granted(Box<RunOrder>),
    RunEnded {
        job: JobId,
        end: Result<Box<SeatResult>, DeclineReason>,
    },
    /// The seat needs no more work.
    Closed(JobId),
    /// The seat is still open, but not for this worker.
    Lost(JobId),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Intent {
    Pull(Lane),
    Claim(JobId),
    Run(Box<RunOrder>, Attempt),
    Deliver {
        job: JobId,
        end: Result<Box<SeatResult>, DeclineReason>,
    },
    /// Tell the node that a trial has given no result.
    GiveBack(JobId),
    /// Stop the run and the requests of a seat.
    Forget(JobId),
    Acknowledge(Lease),
    HandBack(Lease, Return),
}

/// The seats and pulls of one worker. Times are milliseconds of a monotonic clock.
#[derive(Debug)]
pub(super) struct Intake {
    slots: usize,
    input_bytes_max: u64,
    /// The seats that occupy a slot, and whose tickets are leased.
    seats: BTreeMap<JobId, Delivery>,
    /// The seats whose small results are on their way to the node.
    finished: BTreeSet<JobId>,
    /// When the pull or the pause of each lane ends.
    next_pull_ms: BTreeMap<Lane, u64>,
    intents: Vec<Intent>,
}

impl Intake {
    pub(super) const fn new(slots: usize, memory_bytes: u64) -> Self {
        Self {
            slots,
            input_bytes_max: memory_bytes.div_ceil(INPUT_MEMORY_DIVISOR),
            seats: BTreeMap::new(),
            finished: BTreeSet::new(),
            next_pull_ms: BTreeMap::new(),
            intents: Vec::new(),
        }
    }

    pub(super) const fn seats(&self) -> &BTreeMap<JobId, Delivery> {
        &self.seats
    }

    /// The seats that the node has yet to close.
    pub(super) fn claims(&self) -> impl Iterator<Item = JobId> {
        self.seats.keys().chain(&self.finished).copied()
    }

    /// The time at which [`Input::Wake`] is due.
    pub(super) fn wake_ms(&self) -> Option<u64> {
        self.next_pull_ms.values().min().copied()
    }

    /// Processes an input and returns the intents to perform, in order. `obstacle` is the reason why the
    /// worker can take no ticket at all.
    pub(super) fn step(
        &mut self,
        now_ms: u64,
        obstacle: Option<Return>,
        input: Input,
    ) -> Vec<Intent> {
        match input {
            Input::Wake => {}
            Input::Ticket(ticket, fit) => self.offered(now_ms, obstacle, ticket, fit),
            Input::Unreadable(lane) => self.pause(now_ms, lane),
            Input::Granted(order) => {
                let attempt = self.seats.get(&order.job).map(Delivery::attempt);
                self.intents.extend(attempt.map(|attempt| Intent::Run(order, attempt)));
            }
            Input::RunEnded { job, end } => self.run_ended(job, end),
            Input::Closed(job) | Input::Lost(job) if self.finished.contains(&job) => {
                self.finished.remove(&job);
                self.intents.push(Intent::Forget(job));
            }
            Input::Closed(job) => {
                if let Some(ticket) = self.seats.remove(&job) {
                    self.intents.extend([Intent::Forget(job), Intent::Acknowledge(ticket.lease)]);
                }
            }
            Input::Lost(job) => {
                if let Some(ticket) = self.seats.remove(&job) {
                    self.intents.push(Intent::Forget(job));
                    self.hand_back(now_ms, ticket, Return::Node);
                }
            }
        }
        self.next_pull_ms.retain(|_, due_ms| now_ms < *due_ms);
        for &lane in Lane::ALL {
            if obstacle.is_none()
                && self.has_free_slot(lane)
                && self.may_claim()
                && !self.next_pull_ms.contains_key(&lane)
            {
                self.next_pull_ms.insert(lane, now_ms.saturating_add(PULL_EXPIRY_MS));
                self.intents.push(Intent::Pull(lane));
            }
        }
        mem::take(&mut self.intents)
    }

    fn run_ended(&mut self, job: JobId, end: Result<Box<SeatResult>, DeclineReason>) {
        let Some(attempt) = self.seats.get(&job).map(Delivery::attempt) else { return };
        // A trial has not had the job's time, so it must not blame the client.
        if attempt == Attempt::Trial && end.is_err() {
            return self.intents.push(Intent::GiveBack(job));
        }
        let is_small = end.as_ref().is_ok_and(|result| result.output.len() <= CHUNK_BYTES);
        self.intents.push(Intent::Deliver { job, end });
        if is_small && let Some(ticket) = self.seats.remove(&job) {
            self.finished.insert(job);
            self.intents.push(Intent::Acknowledge(ticket.lease));
        }
    }

    fn offered(&mut self, now_ms: u64, obstacle: Option<Return>, ticket: Delivery, fit: Fit) {
        let job = ticket.order.job;
        self.next_pull_ms.remove(&ticket.lane);
        if let Some(seat) = self.seats.get_mut(&job).filter(|seat| seat.lane == ticket.lane) {
            // The lease has run out, or the broker has restarted. The run continues.
            *seat = ticket;
        } else if self.finished.contains(&job) {
            self.intents.push(Intent::Acknowledge(ticket.lease));
        } else if let Some(reason) = obstacle.or_else(|| self.objection(&ticket, fit)) {
            self.hand_back(now_ms, ticket, reason);
        } else {
            self.seats.insert(job, ticket);
            self.intents.push(Intent::Claim(job));
        }
    }

    fn objection(&self, ticket: &Delivery, fit: Fit) -> Option<Return> {
        let is_trial = ticket.attempt() == Attempt::Trial;
        let inputs = self.seats.values().chain([ticket]).map(|it| it.order.spec.input.file_bytes);
        let has_memory =
            self.seats.is_empty() || inputs.fold(0, u64::saturating_add) <= self.input_bytes_max;
        // The pulls of two lanes can count on the same slot. One job then waits, but only for short ones.
        let has_place = self.held(ticket.lane) < self.slots_of(ticket.lane)
            && self.may_claim()
            && !self.seats.contains_key(&ticket.order.job);
        let may_run = !is_trial || ticket.order.spec.file_bytes() <= SMALL_BYTES_MAX;
        match fit {
            Fit::ModelMissing => Some(Return::ModelMissing),
            Fit::EvictsModel if is_trial || ticket.count <= AFFINITY_DELIVERIES_MAX => {
                Some(Return::Affinity)
            }
            Fit::Fits | Fit::EvictsModel if has_memory && has_place && may_run => None,
            _ => Some(Return::Busy),
        }
    }

    fn hand_back(&mut self, now_ms: u64, ticket: Delivery, reason: Return) {
        if ticket.attempt() == Attempt::Trial {
            return self.intents.push(Intent::Acknowledge(ticket.lease));
        }
        // The next ticket may be for a loaded model, and affinity is bounded for each ticket.
        if reason != Return::Affinity && !self.next_pull_ms.contains_key(&ticket.lane) {
            self.pause(now_ms, ticket.lane);
        }
        self.intents.push(Intent::HandBack(ticket.lease, reason));
    }

    fn pause(&mut self, now_ms: u64, lane: Lane) {
        self.next_pull_ms.insert(lane, now_ms.saturating_add(PULL_PAUSE_MS));
    }

    fn may_claim(&self) -> bool {
        self.claims().count() < self.slots.saturating_add(EXTRA_CLAIMS.into())
    }

    fn held(&self, lane: Lane) -> usize {
        self.seats.values().filter(|seat| seat.lane == lane).count()
    }

    const fn slots_of(&self, lane: Lane) -> usize {
        match lane {
            Lane::Short => self.slots,
            Lane::Long => self.slots.saturating_sub(1),
            Lane::Large => 1,
        }
    }

    /// A lane without a seat always counts as free, so that the others cannot starve it.
    fn has_free_slot(&self, lane: Lane) -> bool {
        let busy = self.held(Lane::Short).saturating_add(self.held(Lane::Long));
        self.held(lane) == 0 || self.held(lane) < self.slots_of(lane) && busy < self.slots
    }
}
