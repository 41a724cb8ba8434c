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
//! **Small results.** A result of at most one chunk frees its slot at once, so that the next pull does
//! not wait for the node's reply.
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
use palisade_executor::{RunAttempt, RunOrder, SeatResult};
use palisade_protocol::digest::JobId;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::manifest::CHUNK_BYTES;
use palisade_protocol::params::Lane;

use crate::messages::{Ticket, TicketPurpose};

pub(super) const PULL_EXPIRY_MS: u64 = 2_000;
/// A worker that cannot take a ticket pauses its pulls in that lane, so that it does not keep all
/// tickets from the workers that can.
const PULL_PAUSE_MS: u64 = 50;
/// The broker delivers a ticket again this long after a worker had no capacity for it.
pub(super) const BUSY_DELAY_MS: u64 = 20;
/// The same after the node has refused it, for example because the worker lacks the model. The longer delay
/// lets this worker reach the tickets behind it.
pub(super) const REFUSED_DELAY_MS: u64 = 250;
/// A ticket is left to a worker that has loaded its model for this many deliveries.
const AFFINITY_DELIVERIES_MAX: i64 = 8;
/// Seats that a worker may hold besides one for each slot: a large job, or results on their way.
pub(super) const EXTRA_CLAIMS: usize = 2;
/// The inputs of all seats may take this part of the memory, unless there is only one seat.
const INPUT_MEMORY_DIVISOR: u64 = 8;

/// What the worker's cache and executor say about a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TicketFit {
    Fits,
    /// The node will refuse the claim. It is asked all the same, because the seat may be closed.
    ModelMissing,
    EvictsModel,
    /// A stopped run of the same job has not ended yet.
    StillRunning,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Input {
    /// Time has passed, or [`Intake::is_open`] has changed.
    Wake,
    /// `deliveries` includes this one.
    Ticket {
        ticket: Ticket,
        deliveries: i64,
        fit: TicketFit,
    },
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
    Run(Box<RunOrder>, RunAttempt),
    Deliver {
        job: JobId,
        end: Result<Box<SeatResult>, DeclineReason>,
    },
    /// Tell the node that a trial has given no result.
    GiveBack(JobId),
    /// Stop the run and the requests of a seat.
    Forget(JobId),
    Acknowledge(JobId),
    HandBack {
        job: JobId,
        delay_ms: u64,
    },
}

/// The seats and pulls of one worker. Times are milliseconds of a monotonic clock.
#[derive(Debug)]
pub(super) struct Intake {
    /// Whether the worker takes new tickets.
    pub(super) is_open: bool,
    slots: usize,
    input_bytes_max: u64,
    /// The seats that occupy a slot.
    seats: BTreeMap<JobId, Ticket>,
    /// The seats whose small results are on their way to the node.
    finished: BTreeSet<JobId>,
    /// When the pull or the pause of each lane ends.
    next_pull_ms: BTreeMap<Lane, u64>,
    intents: Vec<Intent>,
}

impl Intake {
    pub(super) const fn new(slots: usize, memory_bytes: u64) -> Self {
        Self {
            is_open: false,
            slots,
            input_bytes_max: memory_bytes.div_ceil(INPUT_MEMORY_DIVISOR),
            seats: BTreeMap::new(),
            finished: BTreeSet::new(),
            next_pull_ms: BTreeMap::new(),
            intents: Vec::new(),
        }
    }

    pub(super) const fn seats(&self) -> &BTreeMap<JobId, Ticket> {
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

    /// Processes an input and returns the intents to perform, in order.
    pub(super) fn step(&mut self, now_ms: u64, input: Input) -> Vec<Intent> {
        match input {
            Input::Wake => {}
            Input::Ticket { ticket, deliveries, fit } => {
                self.offered(now_ms, ticket, deliveries, fit)
            }
            Input::Granted(order) => {
                let attempt = self.seats.get(&order.job).map(attempt_of);
                self.intents.extend(attempt.map(|attempt| Intent::Run(order, attempt)));
            }
            Input::RunEnded { job, end } => self.run_ended(job, end),
            Input::Closed(job) => self.forget(job, Intent::Acknowledge(job)),
            Input::Lost(job) => {
                if let Some(ticket) = self.seats.get(&job) {
                    self.pause(now_ms, ticket.lane());
                }
                self.forget(job, Intent::HandBack { job, delay_ms: REFUSED_DELAY_MS });
            }
        }
        self.next_pull_ms.retain(|_, due_ms| now_ms < *due_ms);
        for &lane in Lane::ALL {
            if self.is_open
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
        let Some(attempt) = self.seats.get(&job).map(attempt_of) else { return };
        // A trial has not had the job's time, so it must not blame the client.
        if attempt == RunAttempt::Trial && end.is_err() {
            return self.intents.push(Intent::GiveBack(job));
        }
        let is_small = end.as_ref().is_ok_and(|result| result.output.len() <= CHUNK_BYTES);
        self.intents.push(Intent::Deliver { job, end });
        if is_small {
            self.seats.remove(&job);
            self.finished.insert(job);
        }
    }

    fn forget(&mut self, job: JobId, release: Intent) {
        if self.seats.remove(&job).is_some() || self.finished.remove(&job) {
            self.intents.extend([Intent::Forget(job), release]);
        }
    }

    fn offered(&mut self, now_ms: u64, ticket: Ticket, deliveries: i64, fit: TicketFit) {
        let job = ticket.order.job;
        self.next_pull_ms.remove(&ticket.lane());
        // The lease has run out, the broker has restarted, or this is a backup. The run continues.
        if self.finished.contains(&job)
            || self.seats.get(&job).map(attempt_of) == Some(RunAttempt::Full)
        {
            return;
        }
        let may_evict = match ticket.purpose {
            TicketPurpose::Seat => deliveries > AFFINITY_DELIVERIES_MAX,
            TicketPurpose::Trial => false,
            TicketPurpose::Backup(_) => true,
        };
        let can_start =
            self.is_open && fit != TicketFit::StillRunning && self.has_capacity(&ticket);
        if can_start && (fit != TicketFit::EvictsModel || may_evict) {
            if fit == TicketFit::ModelMissing {
                self.pause(now_ms, ticket.lane());
            }
            self.seats.insert(job, ticket);
            self.intents.push(Intent::Claim(job));
        } else if ticket.purpose == TicketPurpose::Seat {
            if !can_start {
                self.pause(now_ms, ticket.lane());
            }
            self.intents.push(Intent::HandBack { job, delay_ms: BUSY_DELAY_MS });
        }
    }

    fn has_capacity(&self, ticket: &Ticket) -> bool {
        let inputs = self.seats.values().chain([ticket]).map(|it| it.order.spec.input.file_bytes);
        let has_memory =
            self.seats.is_empty() || inputs.fold(0, u64::saturating_add) <= self.input_bytes_max;
        let is_small = ticket.order.spec.file_bytes() <= SMALL_BYTES_MAX;
        // The pulls of two lanes can count on the same slot. One job then waits, but only for short ones.
        has_memory
            && self.held(ticket.lane()) < self.slots_of(ticket.lane())
            && self.may_claim()
            && !self.seats.contains_key(&ticket.order.job)
            && (ticket.purpose != TicketPurpose::Trial || is_small)
    }

    fn pause(&mut self, now_ms: u64, lane: Lane) {
        self.next_pull_ms.entry(lane).or_insert(now_ms.saturating_add(PULL_PAUSE_MS));
    }

    fn may_claim(&self) -> bool {
        self.claims().count() < self.slots.saturating_add(EXTRA_CLAIMS)
    }

    fn held(&self, lane: Lane) -> usize {
        self.seats.values().filter(|seat| seat.lane() == lane).count()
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

fn attempt_of(ticket: &Ticket) -> RunAttempt {
    if ticket.purpose == TicketPurpose::Trial { RunAttempt::Trial } else { RunAttempt::Full }
}
