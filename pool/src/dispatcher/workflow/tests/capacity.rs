//! What the node declares to the chain, and tells its workers about models.

use palisade_protocol::tx::UnavailableReason;

use super::*;

const NO_WORKERS: Option<HostStatus> = Some(HostStatus::Unavailable(UnavailableReason::NoWorkers));

#[test]
fn a_node_without_workers_is_unavailable_and_declines_its_seats() {
    let starting = DispatchHarness::starting(1).workflow;
    assert_eq!((starting.host_status(), starting.offer()), (None, None));
    let mut pool = DispatchHarness::new(1, 2);
    pool.claim(0, 0);
    pool.workers.clear();
    pool.wait(SILENCE_MS - TICK_MS);
    assert_eq!((pool.workflow.host_status(), pool.ends()), (Some(HostStatus::Available), vec![]));
    pool.wait(TICK_MS);
    assert_eq!((pool.workflow.host_status(), pool.workflow.offer()), (NO_WORKERS, None));
    assert_eq!(pool.ends(), [0, 1].map(|number| (number, Some(DeclineReason::Unavailable))));
}

#[test]
fn the_last_worker_finishes_its_run_while_it_drains() {
    let mut pool = DispatchHarness::new(1, 1);
    pool.claim(0, 0);
    pool.worker(0).slots = 0;
    pool.wait(3 * SILENCE_MS);
    pool.ask(0, finish(0));
    assert_eq!((pool.workflow.host_status(), pool.ends()), (NO_WORKERS, vec![(0, None)]));
}

#[test]
fn a_worker_with_another_digest_gets_nothing_and_is_logged_once() {
    let mut pool = DispatchHarness::new(1, 2);
    let required = Digest([8; 32]);
    pool.claim(0, 0);
    pool.require(required, &[(model(), 1)]);
    pool.ask(0, finish(0));
    assert!(!pool.claim(0, 1) && pool.ends().is_empty());
    let refused = NodeReply::Refused(WorkerRefusal::NotConforming { required });
    assert_eq!(pool.ask(0, Ask::Heartbeat(heartbeat())), refused);
    pool.wait(SILENCE_MS);
    assert_eq!(pool.workflow.host_status(), NO_WORKERS);
    assert_eq!(pool.log.iter().filter(|it| matches!(it, Intent::LogRefusal { .. })).count(), 1);
}

#[test]
fn hosts_follow_the_slots_of_warm_workers_that_have_a_model() {
    let mut pool = DispatchHarness::new(1, 1);
    pool.worker(2).models = Some(Vec::new());
    for (slots, is_warm, ms, hosts) in [
        (4, false, 5_000, 1),
        (4, true, 2_000, 3),
        (0, true, 1_000, 3),
        (4, true, 500, 3),
        (500, true, 2_000, HOSTS_MAX),
        (0, true, 2_000, 1),
    ] {
        *pool.worker(1) = WorkerHeartbeat { slots, is_warm, ..heartbeat() };
        pool.wait(ms);
        assert_eq!(pool.workflow.offer().unwrap().hosts, hosts, "{slots} slots for {ms} ms");
    }
}

#[test]
fn the_catalog_lists_the_most_used_model_first_and_is_sent_once() {
    let mut pool = DispatchHarness::new(1, 1);
    let [long, short] = [1, 2].map(|byte| Digest([byte; 32]));
    pool.require(CONFORMANCE, &[(long, 5), (short, 1), (model(), 9)]);
    let catalog = pool.welcome(0).catalog.unwrap();
    assert_eq!(Vec::from_iter(catalog.models.iter().map(|it| it.root)), [model(), short, long]);
    assert_eq!(catalog.in_use, [palisade_executor::ModelUse::of(&order(0))]);
    pool.worker(0).catalog = catalog.version;
    assert_eq!(pool.welcome(0).catalog, None);
    assert_eq!(pool.workflow.offer().unwrap().models, BTreeSet::from([model()]));
}
