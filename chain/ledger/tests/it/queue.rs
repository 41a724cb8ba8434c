//! The bounded queue, and the priority fee.

use palisade_ledger::jobs::JobPhase;
use palisade_ledger::money::{Compartment, MoveReason};
use palisade_ledger::{BlockInvalid, TxError};
use palisade_protocol::governance::Action;
use palisade_protocol::job::{DeclineReason, JobSpec};
use palisade_protocol::params::{Lane, Params};
use palisade_protocol::tx::{CancelJob, TxBody};
use palisade_protocol::units::{Amount, Fuel};

use crate::capacity::small;
use crate::registry::{COMMON_MODEL, GIB, model};
use crate::seats::SeatBehaviour;
use crate::world::LedgerWorld;

const QUEUE: u64 = 8;

/// A short job of which eight fill the capacity of a validator.
fn heavy(world: &LedgerWorld, priority_fee: u64) -> JobSpec {
    let fuel_limit = Fuel(249_900_000);
    let priority_fee = Amount(priority_fee);
    world.priced(JobSpec { fuel_limit, priority_fee, ..world.spec("heavy") })
}

/// Two validators whose short lane is full, and an empty queue.
fn busy() -> LedgerWorld {
    let params = Params { queue_jobs_max: QUEUE, ..Params::local() };
    let mut world = LedgerWorld::with(params, &[("a", 100), ("b", 100)]);
    world.submit_many("client-1", &heavy(&world, 0), 8);
    world
}

fn with_suggested_fee(world: &LedgerWorld, spec: JobSpec) -> JobSpec {
    let work = world.state.params().work_of(&spec);
    world.priced(JobSpec {
        priority_fee: world.state.suggested_priority_fee(Lane::Short, work),
        ..spec
    })
}

#[test]
fn the_suggested_fee_starts_a_job_as_soon_as_running_work_allows() {
    let mut world = busy();
    assert_eq!(with_suggested_fee(&world, small(&world)).priority_fee, Amount::ZERO);
    world.submit_many("client-1", &heavy(&world, 750), QUEUE);
    let last = world.state.queued_jobs(Lane::Short).last().unwrap();
    let spec = with_suggested_fee(&world, small(&world));
    assert_eq!(spec.priority_fee, Amount(4 * 5));
    let job = world.submit(spec);
    assert_eq!((world.phase(last), world.head(last).cost()), (JobPhase::Displaced, Amount::ZERO));
    assert_eq!(world.statements()[0].outcome, "displaced");
    assert_eq!(world.state.queued_jobs(Lane::Short).nth(1), Some(job));
    world.step();
    assert_eq!(world.phase(job), JobPhase::Running);
    let moves = &world.last.as_ref().unwrap().moves;
    let paid = moves.iter().find(|moved| moved.from == Compartment::Escrow(job)).unwrap();
    assert_eq!(
        (paid.to.clone(), paid.amount, paid.reason),
        (Compartment::RewardPool, Amount(20), MoveReason::PriorityFee)
    );
}

#[test]
fn no_block_can_charge_for_a_job_that_finds_the_queue_full() {
    let mut world = busy();
    world.submit_many("client-1", &heavy(&world, 250), QUEUE);
    let (_, tx) = world.job_of("client-0", small(&world));
    let error = TxError::QueueFull { lane: "short", fee: Amount(10) };
    assert_eq!(world.state.admit(&tx), Err(error.clone()));
    assert_eq!(world.try_block(&[tx]), Err(BlockInvalid::Tx { index: 0, error }));
    let long = world.submit(world.spec("long"));
    assert_eq!(world.phase(long), JobPhase::Running);
}

#[test]
fn a_token_fee_does_not_put_a_flood_ahead_of_other_clients() {
    let mut world = busy();
    world.submit_many("client-1", &heavy(&world, 249), QUEUE);
    let job = world.submit(small(&world));
    assert_eq!(world.state.queued_jobs(Lane::Short).nth(1), Some(job));
}

#[test]
fn the_priority_fee_is_kept_on_cancellation_and_on_expiry() {
    let mut world = busy();
    world.submit(heavy(&world, 0));
    let cancelled = world.submit(heavy(&world, 900));
    let expired = world.submit(JobSpec { expiry: world.height().plus(2), ..heavy(&world, 900) });
    world.block(&[world.wallet("client-0", TxBody::CancelJob(CancelJob { job: cancelled }))]);
    for (job, phase) in [(cancelled, JobPhase::Cancelled), (expired, JobPhase::Expired)] {
        assert_eq!((world.phase(job), world.head(job).cost()), (phase, Amount(900)));
    }
}

#[test]
fn a_flood_that_displaces_itself_leaves_a_bounded_state() {
    let mut world = busy();
    world.submit(heavy(&world, 0));
    for priority in 1..=60 {
        world.submit_many("client-1", &heavy(&world, 250 * priority), QUEUE - 1);
        assert_eq!(world.state.queue_len(Lane::Short), QUEUE);
    }
    let displaced = (QUEUE - 1) * world.state.params().reveal_blocks;
    assert_eq!(world.state.jobs.len() as u64, 8 + QUEUE + displaced);
}

#[test]
fn a_job_without_enough_holders_ranks_last_until_they_return() {
    let mut world = busy();
    let rare = world.distribute(model("rare", 100));
    let rare = world.priced(JobSpec { priority_fee: Amount::pal(1), ..rare });
    let stuck = world.submit(rare.clone());
    world.block(&[world.loses("b", rare.model)]);
    assert_eq!(with_suggested_fee(&world, small(&world)).priority_fee, Amount::ZERO);

    let mut crowded = world.fork();
    crowded.submit_many("client-1", &heavy(&crowded, 0), QUEUE);
    assert_eq!(crowded.phase(stuck), JobPhase::Displaced);

    let other = world.submit(small(&world));
    assert_eq!((world.run(other), world.phase(stuck)), (JobPhase::Settled, JobPhase::Queued));
    world.block(&[world.holds("b", rare.model)]);
    assert_eq!(world.phase(stuck), JobPhase::Running);
}

#[test]
fn a_tiny_job_with_a_large_load_is_outbid_by_all_that_it_occupies() {
    let mut world = busy();
    let cold = world.distribute(model("large", GIB));
    world.submit(world.priced(JobSpec { priority_fee: Amount(50_000), ..cold }));
    assert_eq!(with_suggested_fee(&world, small(&world)).priority_fee, Amount(5 * 5));
}

#[test]
fn jobs_without_inputs_do_not_keep_the_capacity_for_their_later_calls() {
    let mut world = LedgerWorld::new();
    let flood = world.submit_many("client-1", &heavy(&world, 0), 48);
    let job = world.submit(heavy(&world, 0));
    assert_eq!(world.phase(job), JobPhase::Queued);
    world.tell(world.names.clone(), SeatBehaviour::Decline(DeclineReason::InputMissing));
    world.step();
    assert_eq!(world.phase(job), JobPhase::Running);
    assert!(flood.iter().all(|job| !world.phase(*job).is_decided()));
}

#[test]
fn tiny_jobs_with_a_high_priority_cannot_keep_a_model_out_of_memory() {
    let mut world = LedgerWorld::with(Params::local(), &[("a", 100), ("b", 100)]);
    let tiny = ["a", "b"].map(|name| world.distribute(model(name, GIB)));
    let tiny = tiny.map(|spec| world.priced(JobSpec { priority_fee: Amount::pal(1), ..spec }));
    let attack = |world: &mut LedgerWorld, mut txs: Vec<_>| {
        txs.extend(world.reports());
        txs.push(world.job_of("client-1", tiny[0].clone()).1);
        txs.push(world.job_of("rich", tiny[1].clone()).1);
        world.select_block(&txs);
    };
    attack(&mut world, Vec::new());
    let (job, tx) = world.job_of("client-0", with_suggested_fee(&world, small(&world)));
    attack(&mut world, vec![tx]);
    assert_eq!((world.phase(job), world.head(job).priority_fee), (JobPhase::Queued, Amount::ZERO));
    attack(&mut world, Vec::new());
    assert_eq!(world.phase(job), JobPhase::Running);
}

#[test]
fn the_next_job_keeps_its_place_for_as_long_as_it_lacks_only_capacity() {
    let mut world = busy();
    let job = world.submit(JobSpec { expiry: world.height().next(), ..heavy(&world, 0) });
    for fee in [250, 500] {
        world.submit_many("client-1", &heavy(&world, fee), QUEUE - 1);
    }
    let cancel = world.wallet("client-0", TxBody::CancelJob(CancelJob { job }));
    assert_eq!(world.refused(cancel), TxError::NotQueued);
    assert_eq!(world.state.queued_jobs(Lane::Short).next(), Some(job));
    assert_eq!(with_suggested_fee(&world, small(&world)).priority_fee, Amount(3 * 5));

    let mut without_holders = world.fork();
    without_holders.block(&[world.loses("b", COMMON_MODEL)]);
    assert_eq!(without_holders.phase(job), JobPhase::Expired);
    let mut paused = world.fork();
    let proposal = paused.propose("a", Action::SetPause { blocks: 50 });
    paused.vote(&["a", "b"], proposal, true);
    assert_eq!(paused.phase(job), JobPhase::Expired);
    assert_eq!(world.run(job), JobPhase::Settled);
}
