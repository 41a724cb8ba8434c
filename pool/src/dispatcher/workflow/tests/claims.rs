//! Tickets and claims, with lost workers and restarts.

use DeclineReason::{CpuLimit, InputMissing, ModelMissing, Unavailable};

use super::*;

#[test]
fn a_seat_has_one_holder_and_retries_change_nothing() {
    let mut pool = Pool::new(2, 1);
    assert!(pool.claim(0, 0) && pool.claim(0, 0) && !pool.claim(1, 0));
    let read = Ask::Read { file: FileId::Input(job(0)), offset: 0 };
    assert!(matches!(pool.ask(0, read.clone()), Reply::Chunk { .. }));
    for ask in [read.clone(), finish(0)] {
        assert_eq!(pool.ask(1, ask), Reply::Refused(Refusal::NotHolder));
    }
    pool.ask(1, Ask::Decline { job: job(0), reason: CpuLimit });
    for ask in [finish(0), finish(0), Ask::Claim(job(0))] {
        assert_eq!(pool.ask(0, ask), Reply::Closed);
    }
    assert_eq!(pool.ask(0, read), Reply::Missing);
    assert_eq!(pool.ends(), [(0, None)]);
    assert_eq!(pool.workflow.status().redeliveries, 0);
}

#[test]
fn three_lost_workers_end_a_seat() {
    let mut pool = Pool::new(4, 1);
    for worker in 0..3 {
        assert_eq!(tickets(&pool.step(Input::StreamReady)), [0]);
        assert!(pool.claim(worker, 0));
        assert!(pool.step(Input::StreamReady).is_empty());
        pool.workers.remove(&worker);
        pool.wait(LEASE_MS);
    }
    assert_eq!(pool.ends(), [(0, Some(Unavailable))]);
    assert_eq!(pool.workflow.status().redeliveries, 2);
}

#[test]
fn only_a_measurement_of_the_sandbox_blames_the_job() {
    for (reason, workers, end) in [
        (CpuLimit, 2, Some(CpuLimit)),
        (ModelMissing, 2, None),
        (InputMissing, 2, None),
        (InputMissing, 1, Some(Unavailable)),
    ] {
        let mut pool = Pool::new(workers, 1);
        pool.claim(0, 0);
        pool.ask(0, Ask::Decline { job: job(0), reason });
        assert!(!pool.claim(0, 0));
        pool.claim(1, 0);
        pool.ask(1, finish(0));
        assert_eq!(pool.ends(), [(0, end)], "{reason:?}");
    }
}

#[test]
fn a_hoarder_is_limited_by_its_slots_and_by_time_and_the_first_result_wins() {
    let mut pool = Pool::new(2, 10);
    let held = (0..10).filter(|number| pool.claim(0, *number)).count();
    assert_eq!(held, usize::from(2 + crate::messages::EXTRA_CLAIMS));
    pool.wait(9_000);
    assert!(!pool.claim(1, 0));
    pool.wait(2_000);
    assert!(pool.claim(1, 0));
    pool.ask(0, finish(0));
    assert_eq!(pool.welcome(1).stop, [job(0)]);
    pool.ask(1, finish(0));
    assert_eq!(pool.ends(), [(0, None)]);
}

#[test]
fn the_stream_is_replaced_only_if_a_ticket_waits_beside_an_idle_worker() {
    for (workers, is_replaced) in [(1, false), (2, true)] {
        let mut pool = Pool::new(workers, 2);
        pool.claim(0, 0);
        pool.wait(STALL_MS);
        assert_eq!(pool.log.contains(&Intent::ReplaceStream), is_replaced);
    }
}

#[test]
fn a_claim_survives_a_restart_of_the_broker() {
    let mut pool = Pool::new(2, 2);
    pool.claim(0, 0);
    pool.workers.clear();
    pool.wait(2 * LEASE_MS);
    pool.step(Input::Connected);
    assert_eq!(tickets(&pool.step(Input::StreamReady)), [1]);
    pool.ask(0, finish(0));
    assert_eq!(pool.ends(), [(0, None)]);
}

#[test]
fn a_restarted_node_adopts_the_runs_of_seats_that_are_still_open() {
    let mut pool = Pool::starting(2);
    pool.worker(0).seats = vec![job(0), job(1)];
    assert_eq!(pool.welcome(0).stop, []);
    assert_eq!(pool.ask(0, finish(0)), Reply::Busy);
    pool.run(order(0));
    pool.wait(ADOPTION_MS);
    assert!(!pool.claim(1, 0));
    assert_eq!(pool.welcome(0).stop, [job(1)]);
    pool.ask(0, finish(0));
    assert_eq!(pool.ends(), [(0, None)]);
}

#[test]
fn few_tickets_are_out_and_a_priority_fee_passes_what_has_time_to_spare() {
    let mut pool = Pool::new(1, 12);
    (12..16).for_each(|number| pool.run(RunOrder { priority: 1, ..order(number) }));
    assert_eq!(tickets(&pool.step(Input::StreamReady)), Vec::from_iter(0..10));
    let later = (0..6).flat_map(|number| tickets(&pool.step(Input::Stop(job(number)))));
    assert_eq!(Vec::from_iter(later), [12, 13, 10, 11, 14, 15]);
}

#[test]
fn a_seat_whose_model_no_worker_gets_blocks_no_other() {
    let (mut pool, mut other) = (Pool::new(1, 0), order(0));
    other.spec.model.file_bytes = 2;
    pool.run(other);
    pool.run(order(1));
    assert!(!pool.claim(0, 0));
    pool.wait(SILENCE_MS);
    assert_eq!((tickets(&pool.log), pool.ends()), (vec![1], vec![(0, Some(ModelMissing))]));
}

#[test]
fn a_waiting_long_job_gets_one_trial_and_keeps_its_place() {
    let mut pool = Pool::new(1, 0);
    for number in 0..13 {
        let client = Address([number / 12; 20]);
        pool.run(RunOrder { lane: Lane::Long, client, ..order(number) });
    }
    pool.log.clear();
    // A heartbeat before the tick would get a trial of its own.
    pool.now += TICK_MS;
    pool.step(Input::Tick);
    for number in [0, 12] {
        assert!(pool.claim(0, number));
        assert_eq!(pool.ask(0, Ask::GiveBack(job(number))), Reply::HandBack);
    }
    pool.log.retain(|intent| matches!(intent, Intent::Publish(Lane::Short, _)));
    assert_eq!(tickets(&pool.log), [0, 12, 1]);
    assert_eq!(tickets(&pool.step(Input::StreamReady)), Vec::from_iter(0..11));
}
