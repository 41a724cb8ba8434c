//! Tickets and claims, with lost workers and restarts.

use DeclineReason::{CpuLimit, InputMissing, ModelMissing, Unavailable};

use super::*;

#[test]
fn only_a_holder_reads_and_ends_a_seat_and_retries_change_nothing() {
    let mut pool = DispatchHarness::new(2, 1);
    assert!(pool.claim(0, 0) && pool.claim(0, 0));
    let read = Ask::Read { file: FileId::Input(job(0)), offset: 0, length: 1 };
    assert!(matches!(pool.ask(0, read.clone()), NodeReply::Chunk { .. }));
    for ask in [read.clone(), finish(0)] {
        assert_eq!(pool.ask(1, ask), NodeReply::Refused(WorkerRefusal::NotHolder));
    }
    pool.ask(1, Ask::Decline { job: job(0), reason: CpuLimit });
    for ask in [finish(0), finish(0), Ask::Claim(job(0))] {
        assert_eq!(pool.ask(0, ask), NodeReply::Closed);
    }
    assert_eq!(pool.ask(0, read), NodeReply::Closed);
    assert_eq!(pool.ends(), [(0, None)]);
    assert_eq!(pool.workflow.status().redeliveries, 0);
}

#[test]
fn three_lost_workers_end_a_seat() {
    let mut pool = DispatchHarness::new(4, 1);
    for worker in 0..3 {
        assert!(pool.claim(worker, 0));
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
        let mut pool = DispatchHarness::new(workers, 1);
        pool.claim(0, 0);
        pool.ask(0, Ask::Decline { job: job(0), reason });
        assert!(!pool.claim(0, 0));
        pool.claim(1, 0);
        pool.ask(1, finish(0));
        assert_eq!(pool.ends(), [(0, end)], "{reason:?}");
    }
}

#[test]
fn only_waiting_seats_are_published_again_and_a_claim_survives_an_outage_of_the_broker() {
    let mut pool = DispatchHarness::new(2, 3);
    pool.claim(0, 0);
    pool.wait(REPUBLISH_MS);
    assert_eq!(tickets(&pool.log), [0, 1, 2, 1, 2]);
    pool.workers.clear();
    pool.wait(2 * LEASE_MS);
    pool.ask(0, finish(0));
    assert_eq!(pool.ends(), [(0, None)]);
}

#[test]
fn a_restarted_node_adopts_the_runs_of_seats_that_are_still_open() {
    let mut pool = DispatchHarness::starting(1);
    pool.worker(0).seats = vec![job(0), job(1)];
    pool.run(order(0));
    assert_eq!(pool.ask(0, finish(0)), NodeReply::Busy);
    assert_eq!(pool.welcome(0).stop, [job(1)]);
    pool.ask(0, finish(0));
    assert_eq!(pool.ends(), [(0, None)]);
}

#[test]
fn a_seat_whose_model_no_worker_gets_blocks_no_other() {
    let mut pool = DispatchHarness::new(1, 0);
    let mut other = order(0);
    other.spec.model.file_bytes = 2;
    pool.run(other);
    pool.run(order(1));
    assert!(!pool.claim(0, 0) && pool.claim(0, 1));
    pool.wait(SILENCE_MS);
    assert_eq!((tickets(&pool.log), pool.ends()), (vec![1], vec![(0, Some(ModelMissing))]));
}

#[test]
fn a_waiting_long_job_gets_one_trial_and_other_clients_go_first_after_a_failed_one() {
    let mut pool = DispatchHarness::new(1, 0);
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
        assert_eq!(pool.ask(0, Ask::GiveBack(job(number))), NodeReply::HandBack);
    }
    assert_eq!(tickets(&pool.log), [0, 12, 1]);
}
