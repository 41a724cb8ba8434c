//! Property test of the jobs workflow. In any order of blocks, fetches, runs, disk writes and
//! restarts, a committee seat sends no conflicting transactions and responds before its deadline.
//!
//! Method: a host with one run slot serves three seats on a model of the chain (`chain.rs`). A
//! random list of actions is applied first. After that all I/O succeeds, and every seat that still
//! has enough time must reveal its result or give up on the chain.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use protocol::digest::Digest;
use protocol::events::Event;
use protocol::job::{DeclineReason, SeatRef};
use protocol::tx::{RevealedOutput, TxBody};
use protocol::units::Height;

use super::Host;
use super::answering::opening;
use super::chain::{OnChain, START_HEIGHT, Seat};
use crate::jobs::prefetch::UpcomingJob;
use crate::jobs::workflow::{Artifact, Capacity, Input, Intent, Jobs};

/// Number of blocks that a healthy host needs to start a seat and get its transaction included.
const ENOUGH_BLOCKS: u64 = 3;

/// The host under test, with a simulated chain, disk, network and sandbox.
struct World {
    host: Host,
    height: u64,
    seats: Vec<Seat>,
    /// Commits on disk, which survive a restart.
    saved_commits: BTreeMap<SeatRef, Digest>,
    fetching: Vec<Artifact>,
    running: Vec<SeatRef>,
    /// `SaveCommit` intents that the disk has not completed yet.
    writing: Vec<Intent>,
}

impl World {
    fn new() -> Self {
        Self {
            host: Host::new(1),
            height: START_HEIGHT,
            seats: (0..3).map(Seat::new).collect(),
            saved_commits: BTreeMap::new(),
            fetching: Vec::new(),
            running: Vec::new(),
            writing: Vec::new(),
        }
    }

    /// Applies one random action. `kind` selects it, and `pick` supplies its random arguments.
    fn apply(&mut self, kind: u8, pick: u8) {
        match kind {
            // Two bits of `pick` select the transaction of each seat.
            0..=3 => self.next_height(|seat| usize::from(pick >> (2 * seat)) % 4),
            4..=7 => self.complete_fetch(pick.into(), !pick.is_multiple_of(8)),
            8..=10 => self.end_run(pick.into(), pick % 8),
            11..=13 => self.complete_write(pick.into()),
            14 => self.restart(pick.into()),
            _ => {
                let capacity =
                    if pick.is_multiple_of(2) { Capacity::Closed } else { Capacity::Open };
                self.step(Input::Capacity(capacity));
            }
        }
    }

    fn step(&mut self, input: Input) {
        let intents = self.host.jobs.step(input);
        self.perform(intents);
    }

    /// Copies the open seats from the chain to the host.
    fn update_open_seats(&mut self) {
        let open = self.seats.iter().filter_map(|seat| seat.open_order(self.height));
        self.host.open = open.collect();
    }

    /// Commits a block with at most one transaction of each seat. `tx_index` maps a seat's index to
    /// a position in its `pool`; a position past the end includes nothing.
    fn next_height(&mut self, tx_index: impl Fn(usize) -> usize) {
        self.height += 1;
        let mut events = Vec::new();
        for index in 0..self.seats.len() {
            let seat = &mut self.seats[index];
            seat.include(tx_index(index), self.height);
            let SeatRef { job, attempt, .. } = seat.order.seat;
            if seat.drawn == self.height {
                events.push(Event::Assigned { job, attempt, seats: Vec::new() });
            } else if seat.drawn == self.height + 1 {
                let (model, input) = (seat.order.spec.model_root(), seat.order.spec.input_root());
                self.step(Input::UpcomingJob(UpcomingJob { id: job, model, input }));
            }
        }
        self.update_open_seats();
        let intents = self.host.new_block(self.height, events);
        self.perform(intents);
        self.seats.iter().for_each(|seat| self.check_deadline(seat));
    }

    /// Checks that, in the last two blocks of its commit window, an open seat has sent a
    /// transaction or is saving its commit.
    fn check_deadline(&self, seat: &Seat) {
        let seat_ref = seat.order.seat;
        let is_its_commit = |intent: &Intent| match intent {
            Intent::SaveCommit { seat, .. } => *seat == seat_ref,
            _ => false,
        };
        let is_late = (seat.commit_closes() - 2..seat.commit_closes()).contains(&self.height);
        // Storage may refuse the commit of a seat whose runs differ, which then sends nothing.
        let has_responded =
            !seat.sent.is_empty() || self.writing.iter().any(is_its_commit) || seat.is_flaky;
        assert!(
            !is_late || seat.state != OnChain::Open || has_responded,
            "{seat_ref:?} has sent nothing"
        );
    }

    fn complete_fetch(&mut self, pick: usize, held: bool) {
        if !self.fetching.is_empty() {
            let artifact = self.fetching.remove(pick % self.fetching.len());
            self.step(Input::Fetched { artifact, held });
        }
    }

    /// Ends a run. Outcome 0 is a wrong result, 1 and 2 are failures, and the rest the right
    /// result.
    fn end_run(&mut self, pick: usize, outcome: u8) {
        if self.running.is_empty() {
            return;
        }
        let seat_ref = self.running.remove(pick % self.running.len());
        let seat = self.seats.iter_mut().find(|seat| seat.order.seat == seat_ref);
        let seat = seat.unwrap();
        seat.is_flaky |= outcome == 0;
        let end = match outcome {
            0 => Ok(opening(&seat.order, &[2])),
            1 | 2 => Err(DeclineReason::OutOfMemory),
            _ => Ok(opening(&seat.order, &[1])),
        };
        self.step(Input::RunEnded { seat: seat_ref, end });
    }

    fn complete_write(&mut self, pick: usize) {
        if self.writing.is_empty() {
            return;
        }
        if let Intent::SaveCommit { seat, commit } = self.writing.remove(pick % self.writing.len())
        {
            let allowed = *self.saved_commits.entry(seat).or_insert(commit) == commit;
            self.step(Input::CommitSaved { seat, allowed });
        }
    }

    /// Restarts the host. Pending I/O is lost, and up to two heights are replayed because they were
    /// not saved as processed.
    fn restart(&mut self, pick: usize) {
        self.fetching.clear();
        self.running.clear();
        self.writing.clear();
        self.seats.iter_mut().for_each(|seat| seat.sent.clear());
        let missed = u64::try_from(pick % 3).unwrap().min(self.height - START_HEIGHT);
        let saved = self.height - missed;
        self.host.jobs = Jobs::new(1, Height(saved));
        for height in saved + 1..=self.height {
            self.step(Input::Committed {
                height: Height(height),
                events: Vec::new(),
                open: Vec::new(),
            });
        }
        self.update_open_seats();
        self.step(Input::Started(self.host.open.clone()));
    }

    fn perform(&mut self, intents: Vec<Intent>) {
        for intent in intents {
            match intent {
                Intent::Fetch(artifact) | Intent::Prefetch(artifact) => {
                    self.fetching.retain(|other| *other != artifact);
                    self.fetching.push(artifact);
                }
                Intent::CancelFetch(artifact) => self.fetching.retain(|other| *other != artifact),
                Intent::Run(order) => {
                    self.running.push(order.seat);
                    assert_eq!(self.running.len(), 1, "there is one slot");
                }
                Intent::Stop(seat) => assert_eq!(self.running.pop(), Some(seat)),
                Intent::SaveCommit { .. } => self.writing.push(intent),
                Intent::Submit { body, valid_until } => self.submit(*body, valid_until),
                Intent::StoreOutput { .. } | Intent::SaveHeight(_) => {}
            }
        }
    }

    /// Checks a submitted transaction against the rules for seats, and adds it to the mempool.
    fn submit(&mut self, body: TxBody, valid_until: Height) {
        let seat_ref = body.seat().unwrap();
        let mut seats = self.seats.iter_mut();
        let seat = seats.find(|seat| seat.order.seat == seat_ref).unwrap();
        assert!(self.height < valid_until.0, "{body:?} has expired");
        match &body {
            TxBody::RevealResult(sent) => {
                let RevealedOutput::Inline(output) = &sent.output else { panic!("{sent:?}") };
                let commit = opening(&seat.order, output).commit();
                assert_eq!(seat.state, OnChain::Committed(commit));
                assert!(self.height >= seat.commit_closes(), "revealed too early");
            }
            TxBody::CommitResult(sent) => {
                assert_eq!(seat.state, OnChain::Open);
                assert_eq!(self.saved_commits.get(&seat_ref), Some(&sent.commit), "not durable");
            }
            _ => assert_eq!(seat.state, OnChain::Open),
        }
        if !seat.sent.contains(&body) {
            seat.sent.push(body.clone());
        }
        let reveals = |body: &&TxBody| matches!(body, TxBody::RevealResult(_));
        let revealed = seat.sent.iter().filter(reveals).count();
        assert!(revealed <= 1 && seat.sent.len() - revealed <= 1, "{:?}", seat.sent);
        if !seat.pool.contains(&body) {
            seat.pool.push(body);
        }
    }

    /// Completes all pending fetches, runs and writes successfully.
    fn complete_io(&mut self) {
        while !(self.fetching.is_empty() && self.running.is_empty() && self.writing.is_empty()) {
            self.complete_fetch(0, true);
            self.end_run(0, 7);
            self.complete_write(0);
        }
    }
}

proptest! {
    #[test]
    fn every_seat_sends_consistent_messages_in_time(
        actions in vec((0..16_u8, any::<u8>()), 0..160),
    ) {
        let mut world = World::new();
        for (kind, pick) in actions {
            world.apply(kind, pick);
        }
        world.step(Input::Capacity(Capacity::Open));
        let must_finish = |seat: &Seat| {
            let closes = match seat.state {
                OnChain::Open => seat.commit_closes(),
                _ => seat.reveal_closes(),
            };
            !seat.is_flaky && world.height + ENOUGH_BLOCKS <= closes
        };
        let required: Vec<bool> = world.seats.iter().map(must_finish).collect();
        let last = world.seats.iter().map(Seat::reveal_closes).max().unwrap();
        while world.height < last {
            world.complete_io();
            // Each block includes the newest transaction of each seat.
            let pool_lengths: Vec<usize> = world.seats.iter().map(|seat| seat.pool.len()).collect();
            world.next_height(|seat| pool_lengths[seat].saturating_sub(1));
        }
        for (seat, must_finish) in world.seats.iter().zip(required) {
            let is_finished = matches!(seat.state, OnChain::Revealed | OnChain::GivenUp);
            prop_assert!(is_finished || !must_finish, "{:?}: {:?}", seat.order.seat, seat.state);
        }
        prop_assert_eq!(world.running.len(), 0);
        prop_assert_eq!(world.host.jobs.waiting().count(), 0);
    }
}
