//! Tests of the worker's workflow.

use std::collections::BTreeSet;

use palisade_executor::{Attempt, RunOrder, SeatResult};
use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::digest::{Address, Digest, JobId};
use palisade_protocol::job::{DeclineReason, JobParams, JobSpec, Outcome};
use palisade_protocol::manifest::{CHUNK_BYTES, ManifestRef};
use palisade_protocol::params::Lane::{self, Large, Long, Short};
use palisade_protocol::units::{Amount, Fuel, Height};
use proptest::prelude::*;

use super::workflow::Intent::{Acknowledge, Claim, Deliver, Forget, GiveBack, HandBack, Pull, Run};
use super::workflow::{Delivery, Fit, Input, Intake, Intent, Lease, PULL_EXPIRY_MS, Return};
use crate::messages::EXTRA_CLAIMS;

impl From<&str> for Lease {
    fn from(subject: &str) -> Self {
        Self { subject: subject.to_owned(), connection: 1 }
    }
}

fn job(number: u8) -> JobId {
    JobId(Digest([number; 32]))
}

fn ticket(number: u8, lane: Lane) -> Delivery {
    let file = ManifestRef::new(100, Digest::ZERO);
    let spec = JobSpec {
        model: file,
        engine: 1,
        input: file,
        input_proof: Digest::ZERO,
        params: JobParams::default(),
        fuel_limit: Fuel(1),
        max_price: Amount(1),
        priority_fee: Amount::ZERO,
        expiry: Height(9),
        listing: None,
    };
    let order = RunOrder {
        job: job(number),
        client: Address([1; 20]),
        spec,
        lane,
        work: Fuel(1),
        priority: 0,
        model_memory: 1,
        deadline: Height(9),
    };
    Delivery { lane, order: Box::new(order), lease: number.to_string().as_str().into(), count: 1 }
}

fn result(output_bytes: usize) -> Result<Box<SeatResult>, DeclineReason> {
    let answer = Answer {
        outcome: Outcome::Ok,
        result_root: Digest::ZERO,
        output_bytes: u32::try_from(output_bytes).unwrap(),
        fuel: Fuel(1),
        trace_hash: Digest::ZERO,
    };
    Ok(Box::new(SeatResult { answer, trace: Trace(Digest::ZERO), output: vec![0; output_bytes] }))
}

/// A worker with two slots that has pulled in every lane.
fn idle() -> Intake {
    let mut worker = Intake::new(2, 1 << 30);
    assert_eq!(worker.step(0, None, Input::Wake), [Short, Long, Large].map(Pull));
    worker
}

fn offer(worker: &mut Intake, ticket: Delivery) -> Vec<Intent> {
    worker.step(0, None, Input::Ticket(ticket, Fit::Fits))
}

#[test]
fn a_decline_is_acknowledged_only_when_the_node_has_closed_its_seat() {
    let (mut worker, order) = (idle(), ticket(1, Long).order);
    assert_eq!(offer(&mut worker, ticket(1, Long)), [Claim(job(1))]);
    assert_eq!(worker.step(0, None, Input::Granted(order.clone())), [Run(order, Attempt::Full)]);
    let redelivered = Delivery { lease: "new".into(), ..ticket(1, Long) };
    assert_eq!(offer(&mut worker, redelivered), []);
    let (job, end) = (job(1), Err(DeclineReason::CpuLimit));
    assert_eq!(
        worker.step(0, None, Input::RunEnded { job, end: end.clone() }),
        [Deliver { job, end }]
    );
    let closed = worker.step(0, None, Input::Closed(job));
    assert_eq!(closed, [Forget(job), Acknowledge("new".into()), Pull(Long)]);
}

#[test]
fn a_small_result_frees_its_slot_at_once_and_keeps_its_claim() {
    for last in [Input::Closed(job(1)), Input::Lost(job(1))] {
        let (mut worker, job, end) = (idle(), job(1), result(CHUNK_BYTES));
        offer(&mut worker, ticket(1, Long));
        assert_eq!(
            worker.step(0, None, Input::RunEnded { job, end: end.clone() }),
            [Deliver { job, end }, Acknowledge("1".into()), Pull(Long)]
        );
        let republished = Delivery { lease: "new".into(), ..ticket(1, Long) };
        assert_eq!(offer(&mut worker, republished), [Acknowledge("new".into()), Pull(Long)]);
        assert_eq!(Vec::from_iter(worker.claims()), [job]);
        assert_eq!(worker.step(0, None, last), [Forget(job)]);
        assert_eq!(worker.claims().count(), 0);
    }
}

#[test]
fn a_longer_result_keeps_its_ticket_while_it_is_sent() {
    let (mut worker, job, end) = (idle(), job(1), result(CHUNK_BYTES + 1));
    offer(&mut worker, ticket(1, Long));
    let ended = worker.step(0, None, Input::RunEnded { job, end: end.clone() });
    assert_eq!(ended, [Deliver { job, end }]);
}

#[test]
fn long_and_large_jobs_leave_a_slot_to_short_ones_and_a_full_worker_pulls_nothing() {
    let mut worker = idle();
    offer(&mut worker, ticket(1, Long));
    offer(&mut worker, ticket(2, Large));
    assert_eq!(worker.step(PULL_EXPIRY_MS, None, Input::Wake), [Pull(Short)]);
    assert_eq!(offer(&mut worker, ticket(3, Short)), [Claim(job(3))]);
    assert_eq!(worker.wake_ms(), None);
    assert_eq!(offer(&mut worker, ticket(4, Long)), [HandBack("4".into(), Return::Busy)]);
}

#[test]
fn short_jobs_do_not_starve_long_ones() {
    let mut worker = idle();
    assert_eq!(offer(&mut worker, ticket(1, Short)), [Claim(job(1)), Pull(Short)]);
    offer(&mut worker, ticket(2, Short));
    assert_eq!(worker.step(PULL_EXPIRY_MS, None, Input::Wake), [Long, Large].map(Pull));
    assert_eq!(offer(&mut worker, ticket(3, Long)), [Claim(job(3))]);
}

#[test]
fn a_worker_without_the_model_pauses_before_it_pulls_again() {
    let mut worker = idle();
    let returned = worker.step(0, None, Input::Ticket(ticket(1, Short), Fit::ModelMissing));
    assert_eq!(returned, [HandBack("1".into(), Return::ModelMissing)]);
    let wake_ms = worker.wake_ms().unwrap();
    assert!(wake_ms < Return::ModelMissing.delay_ms(), "it would see only this ticket");
    assert_eq!(worker.step(wake_ms, None, Input::Wake), [Pull(Short)]);
}

#[test]
fn affinity_is_bounded() {
    let mut worker = idle();
    let mut deliver = |count| {
        worker.step(0, None, Input::Ticket(Delivery { count, ..ticket(1, Long) }, Fit::EvictsModel))
    };
    assert_eq!(deliver(8), [HandBack("1".into(), Return::Affinity), Pull(Long)]);
    assert_eq!(deliver(9), [Claim(job(1))]);
}

#[test]
fn a_trial_that_is_out_of_time_blames_nobody_and_leaves_the_jobs_own_ticket() {
    let (mut worker, order) = (idle(), ticket(1, Long).order);
    offer(&mut worker, Delivery { lane: Short, lease: "trial".into(), ..ticket(1, Long) });
    assert_eq!(worker.step(0, None, Input::Granted(order.clone())), [Run(order, Attempt::Trial)]);
    assert_eq!(offer(&mut worker, ticket(1, Long)), [HandBack("1".into(), Return::Busy)]);
    let (job, end) = (job(1), Err(DeclineReason::CpuLimit));
    assert_eq!(worker.step(0, None, Input::RunEnded { job, end }), [GiveBack(job)]);
    assert_eq!(worker.step(0, None, Input::Lost(job)), [Forget(job), Acknowledge("trial".into())]);
}

#[test]
fn a_draining_worker_finishes_its_seats_and_takes_no_others() {
    let (mut worker, order) = (idle(), ticket(1, Long).order);
    offer(&mut worker, ticket(1, Long));
    let mut step = |input| worker.step(PULL_EXPIRY_MS, Some(Return::NotReady), input);
    assert_eq!(
        step(Input::Ticket(ticket(2, Short), Fit::Fits)),
        [HandBack("2".into(), Return::NotReady)]
    );
    assert_eq!(step(Input::Granted(order.clone())), [Run(order, Attempt::Full)]);
    assert_eq!(step(Input::Closed(job(1))), [Forget(job(1)), Acknowledge("1".into())]);
}

#[test]
fn inputs_must_fit_the_memory_together_but_an_idle_worker_takes_any() {
    let mut worker = Intake::new(2, 400);
    assert_eq!(offer(&mut worker, ticket(1, Long))[0], Claim(job(1)));
    assert_eq!(offer(&mut worker, ticket(2, Large)), [HandBack("2".into(), Return::Busy)]);
}

proptest! {
    #[test]
    fn every_ticket_is_held_or_answered_and_claims_stay_within_the_nodes_limit(
        slots in 2..5_usize,
        events in prop::collection::vec((0..6_usize, 0..60_u8), 0..60),
    ) {
        let (mut worker, mut unanswered) = (Intake::new(slots, 1 << 30), BTreeSet::new());
        for (number, (kind, other)) in (0..).zip(events) {
            let input = match kind {
                3 => Input::Closed(job(other % (number + 1))),
                4 => Input::Lost(job(other % (number + 1))),
                5 => Input::RunEnded { job: job(other % (number + 1)), end: result(1) },
                lane => {
                    unanswered.insert(u8::to_string(&number));
                    Input::Ticket(ticket(number, Lane::ALL[lane]), Fit::Fits)
                }
            };
            for intent in worker.step(0, None, input) {
                if let Acknowledge(lease) | HandBack(lease, _) = intent {
                    prop_assert!(unanswered.remove(&lease.subject));
                }
            }
            let held = BTreeSet::from_iter(worker.seats().values().map(|it| it.lease.subject.clone()));
            prop_assert_eq!(&held, &unanswered);
            prop_assert!(worker.claims().count() <= slots + usize::from(EXTRA_CLAIMS));
        }
    }
}
