//! Capacity by work, its three lanes, and the order of the queue.

use palisade_ledger::jobs::JobPhase;
use palisade_protocol::digest::JobId;
use palisade_protocol::job::JobSpec;
use palisade_protocol::limits::LONG_FUEL_MAX;
use palisade_protocol::params::{Lane, Params};
use palisade_protocol::units::{Amount, Fuel};

use crate::registry::{GIB, model};
use crate::seats::SeatBehaviour;
use crate::world::LedgerWorld;

pub(crate) fn small(world: &LedgerWorld) -> JobSpec {
    world.priced(JobSpec { fuel_limit: Fuel(1_000_000), ..world.spec("small") })
}

/// A job that takes a third of the capacity for long jobs.
pub(crate) fn long(world: &LedgerWorld) -> JobSpec {
    let params = world.state.params();
    let mut spec = JobSpec { fuel_limit: Fuel(LONG_FUEL_MAX), ..world.spec("long") };
    spec.input.file_bytes = params.input_bytes_max;
    world.priced(spec)
}

pub(crate) fn largest(world: &LedgerWorld) -> JobSpec {
    world.priced(JobSpec { fuel_limit: world.state.params().job_fuel_max, ..long(world) })
}

pub(crate) fn count(world: &LedgerWorld, jobs: &[JobId], phase: JobPhase) -> usize {
    jobs.iter().filter(|job| world.phase(**job) == phase).count()
}

#[test]
fn a_burst_of_a_thousand_jobs_of_one_client_settles_and_nobody_misses() {
    let mut world = LedgerWorld::new();
    let jobs = world.submit_many("client-0", &small(&world), 1_000);
    for name in world.names.clone() {
        let work = world.state.open_work(&world.validator(&name), Lane::Short);
        assert!(work <= world.state.params().short_capacity);
    }
    assert!((780..=800).contains(&count(&world, &jobs, JobPhase::Running)));
    assert!(world.step_until(|world| count(world, &jobs, JobPhase::Settled) == 1_000) <= 8);
    assert!(world.names.iter().all(|name| world.state.is_callable(&world.validator(name))));
}

#[test]
fn long_jobs_cannot_take_the_capacity_of_short_ones() {
    let mut world = LedgerWorld::new();
    let jobs = world.submit_many("client-1", &long(&world), 20);
    assert!((5..=6).contains(&count(&world, &jobs, JobPhase::Running)));
    let short = world.submit(small(&world));
    let seat = world.head(short).seats[0];
    assert_eq!(seat.deadline, seat.called.plus(4 + 6 + 50));
}

#[test]
fn deadlines_cover_the_limits_of_the_seat_and_of_the_other_open_work() {
    let mut world = LedgerWorld::with(Params::local(), &[("a", 100), ("b", 100)]);
    let jobs = world.submit_many("client-0", &long(&world), 2);
    let mut blocks: Vec<_> = jobs.iter().map(|job| world.seat(*job, "a").deadline.0 - 1).collect();
    blocks.sort_unstable();
    // The fuel takes 600 blocks, the input 51.2 and the load 0.5. All count six times.
    assert_eq!(blocks, [3_911 + 56, 7_818 + 56]);
}

#[test]
fn large_jobs_take_no_capacity_from_others_and_extend_no_deadline_of_theirs() {
    let mut world = LedgerWorld::new();
    let large_model = world.distribute(model("large", 8 * GIB));
    world.submit_many("client-1", &largest(&world), 8);
    let jobs = [large_model, long(&world), small(&world)].map(|spec| world.submit(spec));
    assert_eq!(
        jobs.map(|job| world.phase(job)),
        [JobPhase::Queued, JobPhase::Running, JobPhase::Running]
    );
    let seat = world.head(jobs[1]).seats[0];
    assert_eq!(seat.deadline, seat.called.plus(3_911 + 56));
}

#[test]
fn a_fee_passes_all_jobs_of_ten_minutes_that_neither_run_nor_start_next() {
    let mut world = LedgerWorld::new();
    let large = world.submit_many("client-1", &largest(&world), 8);
    assert_eq!(count(&world, &large, JobPhase::Running), 2);
    let work = world.state.params().work_of(&largest(&world));
    let priority_fee = world.state.suggested_priority_fee(Lane::Large, work);
    let job = world.submit(world.priced(JobSpec { priority_fee, ..largest(&world) }));
    world.step();
    assert_eq!((world.phase(job), count(&world, &large, JobPhase::Queued)), (JobPhase::Running, 5));
}

#[test]
fn a_later_seat_behind_a_job_of_ten_minutes_has_time_for_both() {
    let mut world = LedgerWorld::new();
    let jobs = world.submit_many("client-0", &largest(&world), 2);
    world.tell(world.names.clone(), SeatBehaviour::Silent);
    let decline = SeatBehaviour::Decline(palisade_protocol::job::DeclineReason::Unavailable);
    world.tell([world.holders(jobs[0]).remove(0)], decline);
    world.step();
    let seat = world.head(jobs[0]).seats[2];
    let head = world.head(jobs[0]);
    let both = world.state.params().deadline_blocks(Fuel(2 * head.work.0), 0);
    assert!(seat.deadline >= seat.called.plus(both));
}

#[test]
fn later_calls_may_exceed_capacity() {
    let mut world = LedgerWorld::new();
    let jobs = world.submit_many("client-0", &long(&world), 6);
    world.tell(
        ["mallory"],
        SeatBehaviour::Decline(palisade_protocol::job::DeclineReason::Unavailable),
    );
    world.tell(["alice", "bob", "carol"], SeatBehaviour::Silent);
    world.step();
    let running = jobs.iter().filter(|job| world.phase(**job) == JobPhase::Running);
    assert!(
        running.into_iter().all(|job| world
            .head(*job)
            .seats
            .iter()
            .filter(|seat| seat.is_open())
            .count()
            == 2)
    );
    let open = |name: &str| world.state.open_seats(&world.validator(name), Lane::Long).0;
    assert!(["alice", "bob", "carol"].into_iter().any(|name| open(name) > 3));
}

#[test]
fn a_client_with_little_work_overtakes_one_with_much() {
    let mut world = LedgerWorld::new();
    let many = world.submit_many("client-1", &long(&world), 30);
    let one = world.submit(long(&world));
    assert_eq!(world.phase(one), JobPhase::Queued);
    world.step();
    assert_eq!(world.phase(one), JobPhase::Running);
    assert!(count(&world, &many, JobPhase::Queued) > 15);
}

/// A sixth validator joins after the submission, so that a first call has three seats instead of two.
#[test]
fn a_job_whose_escrow_no_longer_covers_a_first_call_expires() {
    let mut world =
        LedgerWorld::with(Params::local(), &["a", "b", "c", "d", "e"].map(|name| (name, 100)));
    let spec = world.spec("m");
    world.names.push("f".to_owned());
    world.block(&[crate::staking::registration(&world, "f", "rich", 100)]);
    world.blocks(5);
    world.block(&[crate::staking::activate(&world, "f")]);
    let drained = Some(palisade_protocol::tx::HostStatus::Unavailable(
        palisade_protocol::tx::UnavailableReason::Drained,
    ));
    let mut txs = ["a", "b", "c", "d"].map(|name| world.report(name, drained, Vec::new())).to_vec();
    let (cheap, tx) = world.job_of("client-0", spec);
    txs.push(tx);
    world.block(&txs);
    let available = Some(palisade_protocol::tx::HostStatus::Available);
    world.block(&["a", "b"].map(|name| world.report(name, available, Vec::new())));
    let other = world.submit(world.spec("m"));
    assert_eq!((world.run(other), world.phase(cheap)), (JobPhase::Settled, JobPhase::Expired));
    assert_eq!(world.head(cheap).cost(), Amount::ZERO);
}

#[test]
fn a_large_set_shares_a_fixed_number_of_open_seats() {
    let names: Vec<_> = (0..64).map(|number| format!("v{number}")).collect();
    let stakes: Vec<_> = names.iter().map(|name| (name.as_str(), 10_000)).collect();
    let mut world = LedgerWorld::with(Params::network(), &stakes);
    world.submit_many("client-0", &small(&world), 400);
    let seats =
        names.iter().map(|name| world.state.open_seats(&world.validator(name), Lane::Short).0);
    assert_eq!(seats.max(), Some(128));
}
