//! Serves the committee seats of this validator, from the draw to the reveal. Performs no I/O.
//!
//! A *seat* is a validator's place in the committee that is drawn to run a job. It is *open* while
//! it still has to commit to its result or to reveal it. The jobs actor passes each [`Input`] to
//! [`Jobs::step`] and performs the returned [`Intent`]s.
//!
//! Each open seat has an `Assignment` with one of these stages:
//! ```text
//!  Fetching --------> Ready --------> Running --------> SavingCommit --------> Submitting
//!     |  files stored   |  slot free     |  run succeeded     |  commit durable   CommitResult, then
//!     |                 |                |                    |                   RevealResult
//!     | no peer has     | too late       | too late, or       | another commit
//!     | them, too late  |                | the host failed    | exists
//!     v                 v                v                    v
//!  GivenUp <-----------------------------+               Conflicting
//! ```
//! An assignment ends when the chain's state does not contain the open seat any more, or its window has
//! closed. In `GivenUp`, a seat submits `InputUnavailable` or `Decline`. But if its commit is on
//! the chain (for example from before a restart), it must reveal, so it returns to `Fetching`.
//!
//! The state after each height shows which seats are open and which commits are included. Transactions
//! are submitted at each height until a block includes them. After a restart, a seat runs again: the
//! model is deterministic and the salt is derived from the session key, so the result matches the
//! old commit. An output that is too long for the reveal is stored first; the reveal waits for that
//! until shortly before its window closes.
//!
//! Files of jobs that may draw this validator are prefetched ([`super::prefetch`]).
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

use protocol::digest::JobId;
use protocol::events::Event;
use protocol::job::{DeclineReason, SeatRef};
use protocol::units::Height;

use super::assignment::{Assignment, Stage, files};
pub use super::interface::{Artifact, Capacity, Input, Intent};
use super::prefetch::{Prefetches, UpcomingJob};
use crate::execution::workflow::RunOrder;

/// The open seats of this validator and its prefetches. Seats are derived from the chain's state.
#[derive(Clone, Debug)]
pub struct Jobs {
    assignments: BTreeMap<SeatRef, Assignment>,
    prefetches: Prefetches,
    /// Number of models that the sandbox runs at once; zero if it is unavailable.
    slots: usize,
    capacity: Capacity,
    height: Height,
}

impl Jobs {
    /// Creates the state without assignments. `height` is the last height that was processed.
    #[must_use]
    pub const fn new(slots: usize, height: Height) -> Self {
        Self {
            assignments: BTreeMap::new(),
            prefetches: Prefetches::new(),
            slots,
            capacity: Capacity::Open,
            height,
        }
    }

    /// Returns the seats that wait for files or for a slot.
    pub fn waiting(&self) -> impl Iterator<Item = SeatRef> {
        self.assignments
            .values()
            .filter(|assignment| matches!(assignment.stage, Stage::Fetching | Stage::Ready))
            .map(|assignment| assignment.order.seat)
    }

    /// Returns the order of a seat whose model is running.
    #[must_use]
    pub fn running(&self, seat: &SeatRef) -> Option<&RunOrder> {
        let assignment = self.assignments.get(seat)?;
        (assignment.stage == Stage::Running).then_some(&assignment.order)
    }

    /// Processes an input and returns the intents to perform, in order.
    pub fn step(&mut self, input: Input) -> Vec<Intent> {
        let height = self.height;
        match input {
            Input::Started(open) => self.started(open),
            Input::UpcomingJob(job) => self.prefetch(&job),
            Input::Fetched { artifact, held } => {
                self.prefetches.fetched(&artifact);
                let intents = self
                    .assignments
                    .values_mut()
                    .flat_map(|assignment| assignment.fetched(artifact, held, height))
                    .collect();
                self.start_runs(intents)
            }
            Input::RunEnded { seat, end } => {
                let running = self.assignments.get_mut(&seat);
                match running.filter(|assignment| assignment.stage == Stage::Running) {
                    Some(assignment) => {
                        let intents = assignment.run_ended(end, height);
                        self.start_runs(intents)
                    }
                    None => Vec::new(),
                }
            }
            Input::CommitSaved { seat, allowed } => {
                let Some(assignment) = self.assignments.get_mut(&seat) else {
                    return Vec::new();
                };
                assignment.commit_saved(allowed, height)
            }
            Input::OutputStored(seat) => {
                let Some(assignment) = self.assignments.get_mut(&seat) else {
                    return Vec::new();
                };
                assignment.output_stored(height)
            }
            Input::Capacity(capacity) => {
                self.capacity = capacity;
                Vec::new()
            }
            Input::Committed { height, events, open } => self.committed(height, &events, open),
        }
    }

    fn started(&mut self, open: Vec<RunOrder>) -> Vec<Intent> {
        let (mut intents, _) = self.update_assignments(open);
        let assignments = self.assignments.values();
        intents.extend(assignments.flat_map(|assignment| assignment.pending_intents(self.height)));
        intents
    }

    /// Starts to prefetch the files of a job, unless this host would decline the seat.
    fn prefetch(&mut self, job: &UpcomingJob) -> Vec<Intent> {
        let seated = self.assignments.keys().any(|seat| seat.job == job.id);
        if seated || !self.accepts_seats() {
            return Vec::new();
        }
        let artifacts = self.prefetches.add(job).into_iter();
        artifacts.map(Intent::Prefetch).collect()
    }

    fn committed(&mut self, height: Height, events: &[Event], open: Vec<RunOrder>) -> Vec<Intent> {
        if height <= self.height {
            return Vec::new();
        }
        self.height = height;
        let (mut intents, ended) = self.update_assignments(open);
        for event in events {
            if let (true, Some(job)) = (ends_prefetch(event), event.job()) {
                intents.extend(self.cancel_fetches(job, &ended));
            }
        }
        for assignment in self.assignments.values_mut() {
            intents.extend(assignment.tick(height));
        }
        let mut intents = self.start_runs(intents);
        intents.push(Intent::SaveHeight(height));
        intents
    }

    /// Creates, updates and removes assignments to match the `open` seats. Returns the intents that
    /// fetch files for new seats and stop obsolete runs, and the removed assignments.
    fn update_assignments(&mut self, open: Vec<RunOrder>) -> (Vec<Intent>, Vec<Assignment>) {
        let mut previous = std::mem::take(&mut self.assignments);
        let mut intents = Vec::new();
        for order in open {
            if has_expired(&order, self.height) {
                continue;
            }
            let seat = order.seat;
            let assignment = match previous.remove(&seat) {
                Some(mut assignment) => {
                    assignment.order = order;
                    assignment
                }
                None => {
                    let (assignment, fetches) = self.assign(order);
                    intents.extend(fetches);
                    assignment
                }
            };
            self.assignments.insert(seat, assignment);
        }
        let ended: Vec<Assignment> = previous.into_values().collect();
        let running = ended.iter().filter(|assignment| assignment.stage == Stage::Running);
        intents.extend(running.map(|assignment| Intent::Stop(assignment.order.seat)));
        (intents, ended)
    }

    fn accepts_seats(&self) -> bool {
        self.slots > 0 && self.capacity == Capacity::Open
    }

    /// Creates the assignment of a new seat, and the intents that fetch its files. If this host
    /// accepts no seats, it is declined, unless its commit is on the chain and must be revealed.
    fn assign(&self, order: RunOrder) -> (Assignment, Vec<Intent>) {
        let prefetching = self.prefetches.pending(&files(&order));
        let is_declined = !self.accepts_seats() && order.committed.is_none();
        let mut assignment = Assignment::new(order, prefetching);
        if is_declined {
            assignment.stage = Stage::GivenUp(Some(DeclineReason::Unavailable));
            return (assignment, Vec::new());
        }
        let fetches = assignment.fetch_files();
        (assignment, fetches)
    }

    /// Called after the draw or the end of a job. Stops fetching its files, unless another seat or job
    /// needs them. `ended` are the assignments that were removed at this height.
    fn cancel_fetches(&mut self, job: JobId, ended: &[Assignment]) -> Vec<Intent> {
        let mut unneeded: BTreeSet<Artifact> = ended
            .iter()
            .filter(|assignment| assignment.order.seat.job == job)
            .flat_map(|assignment| &assignment.missing)
            .copied()
            .collect();
        unneeded.extend(self.prefetches.remove(job));
        for needed in self.prefetches.pending(&unneeded) {
            unneeded.remove(&needed);
        }
        for assignment in self.assignments.values() {
            unneeded.retain(|artifact| !assignment.missing.contains(artifact));
        }
        unneeded.into_iter().map(Intent::CancelFetch).collect()
    }

    /// Appends intents to run ready seats while sandbox slots are free, earliest deadline first.
    fn start_runs(&mut self, mut intents: Vec<Intent>) -> Vec<Intent> {
        let at = |stage| move |assignment: &&mut Assignment| assignment.stage == stage;
        let running = self.assignments.values_mut().filter(at(Stage::Running));
        let free = self.slots.saturating_sub(running.count());
        let ready = self.assignments.values_mut().filter(at(Stage::Ready));
        let mut ready: Vec<&mut Assignment> = ready.collect();
        ready.sort_by_key(|assignment| assignment.order.commit_closes);
        for assignment in ready.into_iter().take(free) {
            assignment.stage = Stage::Running;
            intents.push(Intent::Run(Box::new(assignment.order.clone())));
        }
        intents
    }
}

/// Whether no block after this height can include the next transaction of the seat.
fn has_expired(order: &RunOrder, height: Height) -> bool {
    let closes = match order.committed {
        None => Some(order.commit_closes),
        Some(_) => order.reveal_closes,
    };
    closes.is_some_and(|closes| height >= closes)
}

/// Whether an event makes the prefetch for its job obsolete: the committee is drawn, or the job has
/// ended.
const fn ends_prefetch(event: &Event) -> bool {
    matches!(
        event,
        Event::Assigned { .. }
            | Event::Settled { .. }
            | Event::Resolved { .. }
            | Event::Ambiguous { .. }
            | Event::Cancelled { .. }
            | Event::Expired { .. }
            | Event::Failed { .. }
    )
}
