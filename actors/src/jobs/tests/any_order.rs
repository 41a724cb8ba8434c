//! Goal: whatever the order of blocks, fetches, runs, disk writes and restarts, a seat never contradicts
//! itself and never lets its deadline pass in silence.
//!
//! Method: a host with three seats and one slot beside a chain of as many rules as these seats need. Each
//! byte pair of a random list is one thing that happens. Then everything works, and every seat that still
//! has time must end well.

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
use super::chain::{FIRST, OnChain, Seat};
use crate::jobs::prefetch::UpcomingJob;
use crate::jobs::workflow::{Artifact, Capacity, Input, Intent, Jobs};

/// Blocks in which a host that works serves a seat: take up, speak, be included.
const ENOUGH_BLOCKS: u64 = 3;

struct World {
    host: Host,
    height: u64,
    seats: Vec<Seat>,
    /// Durable commits: they outlive the process.
    marks: BTreeMap<SeatRef, Digest>,
    fetching: Vec<Artifact>,
    running: Vec<SeatRef>,
    writing: Vec<Intent>,
}

impl World {
    fn new() -> Self {
        Self {
            host: Host::new(1),
            height: FIRST,
            seats: (0..3).map(Seat::new).collect(),
            marks: BTreeMap::new(),
            fetching: Vec::new(),
            running: Vec::new(),
            writing: Vec::new(),
        }
    }

    fn happen(&mut self, what: u8, pick: u8) {
        match what {
            0..=3 => self.next_height(|seat| usize::from(pick >> (2 * seat)) % 4),
            4..=7 => self.answer_fetch(pick.into(), !pick.is_multiple_of(8)),
            8..=10 => self.end_run(pick.into(), pick % 8),
            11..=13 => self.write(pick.into()),
            14 => self.restart(pick.into()),
            _ => {
                let capacity = if pick.is_multiple_of(2) {
                    Capacity::Closed
                } else {
                    Capacity::Open
                };
                self.step(Input::Capacity(capacity));
            }
        }
    }

    fn step(&mut self, input: Input) {
        let intents = self.host.jobs.step(input);
        self.perform(intents);
    }

    fn show(&mut self) {
        let shown = self.seats.iter().filter_map(|seat| seat.shown(self.height));
        self.host.open = shown.collect();
    }

    /// A block with one message of each seat; there is none at a place past the end.
    fn next_height(&mut self, message: impl Fn(usize) -> usize) {
        self.height += 1;
        let mut events = Vec::new();
        for index in 0..self.seats.len() {
            let seat = &mut self.seats[index];
            seat.include(message(index), self.height);
            let SeatRef { job, attempt, .. } = seat.order.seat;
            if seat.drawn == self.height {
                events.push(Event::Assigned {
                    job,
                    attempt,
                    seats: Vec::new(),
                });
            } else if seat.drawn == self.height + 1 {
                let (model, input) = (seat.order.spec.model_root(), seat.order.spec.input_root());
                self.step(Input::UpcomingJob(UpcomingJob {
                    id: job,
                    model,
                    input,
                }));
            }
        }
        self.show();
        let intents = self.host.height(self.height, events);
        self.perform(intents);
        self.seats.iter().for_each(|seat| self.check_deadline(seat));
    }

    /// A seat that may still speak has spoken, or its commit is on its way to the disk.
    fn check_deadline(&self, seat: &Seat) {
        let place = seat.order.seat;
        let marks =
            |intent: &Intent| matches!(intent, Intent::SaveCommit { seat, .. } if *seat == place);
        let is_late = (seat.commit_closes() - 2..seat.commit_closes()).contains(&self.height);
        let is_heard = !seat.sent.is_empty() || self.writing.iter().any(marks) || seat.is_flaky;
        assert!(
            !is_late || seat.state != OnChain::Open || is_heard,
            "{place:?} is silent"
        );
    }

    fn answer_fetch(&mut self, pick: usize, held: bool) {
        if !self.fetching.is_empty() {
            let artifact = self.fetching.remove(pick % self.fetching.len());
            self.step(Input::Fetched { artifact, held });
        }
    }

    fn end_run(&mut self, pick: usize, how: u8) {
        if self.running.is_empty() {
            return;
        }
        let place = self.running.remove(pick % self.running.len());
        let seat = self.seats.iter_mut().find(|seat| seat.order.seat == place);
        let seat = seat.unwrap();
        seat.is_flaky |= how == 0;
        let end = match how {
            0 => Ok(opening(&seat.order, &[2])),
            1 | 2 => Err(DeclineReason::OutOfMemory),
            _ => Ok(opening(&seat.order, &[1])),
        };
        self.step(Input::RunEnded { seat: place, end });
    }

    fn write(&mut self, pick: usize) {
        if self.writing.is_empty() {
            return;
        }
        if let Intent::SaveCommit { seat, commit } = self.writing.remove(pick % self.writing.len())
        {
            let allowed = *self.marks.entry(seat).or_insert(commit) == commit;
            self.step(Input::CommitSaved { seat, allowed });
        }
    }

    /// What was under way is lost, and up to two heights were not noted.
    fn restart(&mut self, pick: usize) {
        self.fetching.clear();
        self.running.clear();
        self.writing.clear();
        self.seats.iter_mut().for_each(|seat| seat.sent.clear());
        let missed = u64::try_from(pick % 3).unwrap().min(self.height - FIRST);
        let noted = self.height - missed;
        self.host.jobs = Jobs::new(1, Height(noted));
        for height in noted + 1..=self.height {
            self.step(Input::Committed {
                height: Height(height),
                events: Vec::new(),
                open: Vec::new(),
            });
        }
        self.show();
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
                Intent::Submit { body, valid_until } => self.sent(*body, valid_until),
                Intent::StoreOutput { .. } | Intent::SaveHeight(_) => {}
            }
        }
    }

    /// Everything a seat may be blamed for.
    fn sent(&mut self, body: TxBody, valid_until: Height) {
        let place = body.seat().unwrap();
        let mut seats = self.seats.iter_mut();
        let seat = seats.find(|seat| seat.order.seat == place).unwrap();
        assert!(self.height < valid_until.0, "no block can take {body:?}");
        match &body {
            TxBody::RevealResult(sent) => {
                let RevealedOutput::Inline(output) = &sent.output else {
                    panic!("{sent:?}")
                };
                let commit = opening(&seat.order, output).commit();
                assert_eq!(seat.state, OnChain::Committed(commit));
                assert!(self.height >= seat.commit_closes(), "revealed too early");
            }
            TxBody::CommitResult(sent) => {
                assert_eq!(seat.state, OnChain::Open);
                assert_eq!(self.marks.get(&place), Some(&sent.commit), "not durable");
            }
            _ => assert_eq!(seat.state, OnChain::Open),
        }
        if !seat.sent.contains(&body) {
            seat.sent.push(body.clone());
        }
        let reveals = |body: &&TxBody| matches!(body, TxBody::RevealResult(_));
        let revealed = seat.sent.iter().filter(reveals).count();
        assert!(
            revealed <= 1 && seat.sent.len() - revealed <= 1,
            "{:?}",
            seat.sent
        );
        if !seat.pool.contains(&body) {
            seat.pool.push(body);
        }
    }

    /// Peers have every file, runs end well, the disk writes.
    fn work(&mut self) {
        while !(self.fetching.is_empty() && self.running.is_empty() && self.writing.is_empty()) {
            self.answer_fetch(0, true);
            self.end_run(0, 7);
            self.write(0);
        }
    }
}

proptest! {
    #[test]
    fn every_seat_sends_consistent_messages_in_time(
        happens in vec((0..16_u8, any::<u8>()), 0..160),
    ) {
        let mut world = World::new();
        for (what, pick) in happens {
            world.happen(what, pick);
        }
        world.step(Input::Capacity(Capacity::Open));
        let is_due = |seat: &Seat| {
            let closes = match seat.state {
                OnChain::Open => seat.commit_closes(),
                _ => seat.reveal_closes(),
            };
            !seat.is_flaky && world.height + ENOUGH_BLOCKS <= closes
        };
        let due: Vec<bool> = world.seats.iter().map(is_due).collect();
        let last = world.seats.iter().map(Seat::reveal_closes).max().unwrap();
        while world.height < last {
            world.work();
            let newest: Vec<usize> = world.seats.iter().map(|seat| seat.pool.len()).collect();
            world.next_height(|seat| newest[seat].saturating_sub(1));
        }
        for (seat, is_due) in world.seats.iter().zip(due) {
            let is_served = matches!(seat.state, OnChain::Revealed | OnChain::GivenUp);
            prop_assert!(is_served || !is_due, "{:?}: {:?}", seat.order.seat, seat.state);
        }
        prop_assert_eq!(world.running.len(), 0);
        prop_assert_eq!(world.host.jobs.waiting().count(), 0);
    }
}
