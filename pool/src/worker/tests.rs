//! Tests of the worker's workflow.

use std::collections::BTreeSet;

use palisade_executor::{RunAttempt, RunOrder, SeatResult};
use palisade_protocol::job::DeclineReason;
use palisade_protocol::manifest::CHUNK_BYTES;
use palisade_protocol::params::Lane::{self, Large, Long, Short};
use proptest::prelude::*;

use super::workflow::Intent::{Acknowledge, Claim, Deliver, Forget, GiveBack, HandBack, Pull, Run};
use super::workflow::{
    BUSY_DELAY_MS, EXTRA_CLAIMS, Input, Intake, Intent, PULL_EXPIRY_MS, REFUSED_DELAY_MS, TicketFit,
};
use crate::fixtures::{self, job, order};
use crate::messages::{Ticket, TicketPurpose};

fn ticket(number: u8, lane: Lane) -> Ticket {
    Ticket { order: Box::new(RunOrder { lane, ..order(number) }), purpose: TicketPurpose::Seat }
}

fn busy(number: u8) -> Intent {
    HandBack { job: job(number), delay_ms: BUSY_DELAY_MS }
}

fn refused(number: u8) -> Intent {
    HandBack { job: job(number), delay_ms: REFUSED_DELAY_MS }
}

fn delivery(ticket: Ticket, fit: TicketFit) -> Input {
    Input::Ticket { ticket, deliveries: 1, fit }
}

fn result(output_bytes: usize) -> Result<Box<SeatResult>, DeclineReason> {
    Ok(Box::new(SeatResult { output: vec![0; output_bytes], ..fixtures::result(1) }))
}

/// A worker with two slots that has pulled in every lane.
fn idle() -> Intake {
    let mut worker = Intake::new(2, 1 << 30);
    worker.is_open = true;
    assert_eq!(worker.step(0, Input::Wake), [Short, Long, Large].map(Pull));
    worker
}

fn offer(worker: &mut Intake, ticket: Ticket) -> Vec<Intent> {
    worker.step(0, delivery(ticket, TicketFit::Fits))
}

#[test]
fn a_decline_is_acknowledged_only_when_the_node_has_closed_its_seat() {
    let mut worker = idle();
    let order = ticket(1, Long).order;
    assert_eq!(offer(&mut worker, ticket(1, Long)), [Claim(job(1))]);
    assert_eq!(worker.step(0, Input::Granted(order.clone())), [Run(order, RunAttempt::Full)]);
    for purpose in [TicketPurpose::Seat, TicketPurpose::Backup(1)] {
        assert_eq!(offer(&mut worker, Ticket { purpose, ..ticket(1, Long) }), []);
    }
    let job = job(1);
    let end = Err(DeclineReason::CpuLimit);
    assert_eq!(worker.step(0, Input::RunEnded { job, end: end.clone() }), [Deliver { job, end }]);
    let closed = worker.step(0, Input::Closed(job));
    assert_eq!(closed, [Forget(job), Acknowledge(job), Pull(Long)]);
}

#[test]
fn a_small_result_frees_its_slot_at_once_and_keeps_its_claim() {
    for (last, release) in
        [(Input::Closed(job(1)), Acknowledge(job(1))), (Input::Lost(job(1)), refused(1))]
    {
        let mut worker = idle();
        let job = job(1);
        let end = result(CHUNK_BYTES);
        offer(&mut worker, ticket(1, Long));
        assert_eq!(
            worker.step(0, Input::RunEnded { job, end: end.clone() }),
            [Deliver { job, end }, Pull(Long)]
        );
        assert_eq!(offer(&mut worker, ticket(1, Long)), [Pull(Long)]);
        assert_eq!(Vec::from_iter(worker.claims()), [job]);
        assert_eq!(worker.step(0, last), [Forget(job), release]);
        assert_eq!(worker.claims().count(), 0);
    }
}

#[test]
fn a_longer_result_keeps_its_slot_while_it_is_sent() {
    let mut worker = idle();
    let job = job(1);
    let end = result(CHUNK_BYTES + 1);
    offer(&mut worker, ticket(1, Long));
    let ended = worker.step(0, Input::RunEnded { job, end: end.clone() });
    assert_eq!(ended, [Deliver { job, end }]);
}

#[test]
fn long_and_large_jobs_leave_a_slot_to_short_ones_and_a_full_worker_pulls_nothing() {
    let mut worker = idle();
    offer(&mut worker, ticket(1, Long));
    offer(&mut worker, ticket(2, Large));
    assert_eq!(worker.step(PULL_EXPIRY_MS, Input::Wake), [Pull(Short)]);
    assert_eq!(offer(&mut worker, ticket(3, Short)), [Claim(job(3))]);
    assert_eq!(worker.wake_ms(), None);
    assert_eq!(offer(&mut worker, ticket(4, Long)), [busy(4)]);
}

#[test]
fn short_jobs_do_not_starve_long_ones() {
    let mut worker = idle();
    assert_eq!(offer(&mut worker, ticket(1, Short)), [Claim(job(1)), Pull(Short)]);
    offer(&mut worker, ticket(2, Short));
    assert_eq!(worker.step(PULL_EXPIRY_MS, Input::Wake), [Long, Large].map(Pull));
    assert_eq!(offer(&mut worker, ticket(3, Long)), [Claim(job(3))]);
}

#[test]
fn a_worker_without_the_model_pauses_before_it_pulls_again() {
    let mut worker = idle();
    assert_eq!(
        worker.step(0, delivery(ticket(1, Short), TicketFit::ModelMissing)),
        [Claim(job(1))]
    );
    assert_eq!(worker.step(0, Input::Lost(job(1))), [Forget(job(1)), refused(1)]);
    let wake_ms = worker.wake_ms().unwrap();
    assert!(wake_ms < REFUSED_DELAY_MS, "it would see only this ticket");
    assert_eq!(worker.step(wake_ms, Input::Wake), [Pull(Short)]);
}

#[test]
fn affinity_is_bounded() {
    let mut worker = idle();
    let mut deliver = |deliveries| {
        worker.step(
            0,
            Input::Ticket { ticket: ticket(1, Long), deliveries, fit: TicketFit::EvictsModel },
        )
    };
    assert_eq!(deliver(8), [busy(1), Pull(Long)]);
    assert_eq!(deliver(9), [Claim(job(1))]);
}

#[test]
fn a_trial_that_is_out_of_time_blames_nobody_and_leaves_the_jobs_own_ticket() {
    let mut worker = idle();
    let order = ticket(1, Long).order;
    offer(&mut worker, Ticket { purpose: TicketPurpose::Trial, ..ticket(1, Long) });
    assert_eq!(worker.step(0, Input::Granted(order.clone())), [Run(order, RunAttempt::Trial)]);
    assert_eq!(offer(&mut worker, ticket(1, Long)), [busy(1)]);
    let job = job(1);
    let end = Err(DeclineReason::CpuLimit);
    assert_eq!(worker.step(0, Input::RunEnded { job, end }), [GiveBack(job)]);
}

#[test]
fn a_draining_worker_finishes_its_seats_and_takes_no_others() {
    let mut worker = idle();
    let order = ticket(1, Long).order;
    offer(&mut worker, ticket(1, Long));
    worker.is_open = false;
    let mut step = |input| worker.step(PULL_EXPIRY_MS, input);
    assert_eq!(step(delivery(ticket(2, Short), TicketFit::Fits)), [busy(2)]);
    assert_eq!(step(Input::Granted(order.clone())), [Run(order, RunAttempt::Full)]);
    assert_eq!(step(Input::Closed(job(1))), [Forget(job(1)), Acknowledge(job(1))]);
}

#[test]
fn inputs_must_fit_the_memory_together_but_an_idle_worker_takes_any() {
    let mut worker = Intake::new(2, 400);
    worker.is_open = true;
    assert_eq!(offer(&mut worker, ticket(1, Long))[0], Claim(job(1)));
    assert_eq!(offer(&mut worker, ticket(2, Large)), [busy(2)]);
}

proptest! {
    #[test]
    fn every_ticket_is_held_or_answered_and_claims_are_bounded(
        slots in 2..5_usize,
        events in prop::collection::vec((0..6_usize, 0..60_u8), 0..60),
    ) {
        let mut worker = Intake::new(slots, 1 << 30);
        let mut unanswered = BTreeSet::new();
        worker.is_open = true;
        for (number, (kind, other)) in (0..).zip(events) {
            let input = match kind {
                3 => Input::Closed(job(other % (number + 1))),
                4 => Input::Lost(job(other % (number + 1))),
                5 => Input::RunEnded { job: job(other % (number + 1)), end: result(1) },
                lane => {
                    unanswered.insert(job(number));
                    delivery(ticket(number, Lane::ALL[lane]), TicketFit::Fits)
                }
            };
            for intent in worker.step(0, input) {
                if let Acknowledge(job) | HandBack { job, .. } = intent {
                    prop_assert!(unanswered.remove(&job));
                }
            }
            let held = BTreeSet::from_iter(worker.claims());
            prop_assert_eq!(&held, &unanswered);
            prop_assert!(worker.claims().count() <= slots + EXTRA_CLAIMS);
        }
    }
}
