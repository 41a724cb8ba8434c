//! Validators that declare several hosts, truthfully or not, and the later calls that then wait for capacity.

use palisade_ledger::TxError;
use palisade_ledger::jobs::{JobPhase, Seat};
use palisade_protocol::digest::JobId;
use palisade_protocol::job::{DeclineReason, JobSpec};
use palisade_protocol::limits::{HOSTS_MAX, JOB_EXPIRY_BLOCKS_MAX, OPEN_SEATS_MAX};
use palisade_protocol::params::{Lane, Params};
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{Report, Tx, TxBody};
use palisade_protocol::units::Amount;

use crate::capacity::{count, largest, long, small};
use crate::registry::{GIB, model};
use crate::seats::SeatBehaviour;
use crate::world::LedgerWorld;

const DECLINE: SeatBehaviour = SeatBehaviour::Decline(DeclineReason::Unavailable);

pub(crate) fn declaration(world: &LedgerWorld, name: &str, hosts: u16) -> Verified<Tx> {
    let report = Report { seen: world.height(), hosts: Some(hosts), ..Report::default() };
    world.session(name, TxBody::Report(report))
}

/// Equal validators named a, b, c and so on, which have declared these hosts.
fn with_hosts(hosts: &[u16]) -> LedgerWorld {
    let stakes = ["a", "b", "c", "d"].map(|name| (name, 100));
    let mut world = LedgerWorld::with(Params::local(), &stakes[..hosts.len()]);
    let changes = stakes.iter().zip(hosts).filter(|(_, hosts)| **hosts > 1);
    let txs: Vec<_> = changes.map(|((name, _), hosts)| declaration(&world, name, *hosts)).collect();
    world.block(&txs);
    world
}

fn open_seats(world: &LedgerWorld, name: &str) -> u32 {
    world.state.open_seats(&world.validator(name), Lane::Long).0
}

fn waiting(world: &LedgerWorld, jobs: &[JobId]) -> Vec<JobId> {
    jobs.iter().copied().filter(|job| world.head(*job).waits_for_capacity).collect()
}

/// Validator a has 16 hosts, and d claims as many. Both have just answered 48 seats, which d has declined. The
/// small validators b and c are still working.
fn after_false_declaration() -> (LedgerWorld, Vec<JobId>) {
    let mut world = with_hosts(&[16, 1, 1, 16]);
    let jobs = world.submit_many("client-1", &long(&world), 120);
    world.tell(["b", "c"], SeatBehaviour::Silent);
    world.tell(["d"], DECLINE);
    world.step();
    (world, jobs)
}

#[test]
fn a_declaration_must_be_in_range_and_change_something() {
    let mut world = with_hosts(&[HOSTS_MAX, 1]);
    for (hosts, error) in [
        (0, TxError::BadReport),
        (HOSTS_MAX + 1, TxError::BadReport),
        (HOSTS_MAX, TxError::StaleReport),
    ] {
        assert_eq!(world.refused(declaration(&world, "a", hosts)), error);
    }
}

#[test]
fn hosts_count_up_to_what_more_than_a_third_declares() {
    let cases: [(&[u16], &[u16]); 4] = [
        (&[256, 1, 1], &[1, 1, 1]),
        (&[256, 1, 1, 1], &[1, 1, 1, 1]),
        (&[256, 8, 3, 1], &[8, 8, 3, 1]),
        (&[4, 4, 4, 1], &[4, 4, 4, 1]),
    ];
    for (declared, expected) in cases {
        let world = with_hosts(declared);
        let hosts = world.state.counted_hosts();
        let counted: Vec<_> = world.names.iter().map(|it| hosts.of(&world.validator(it))).collect();
        assert_eq!(counted, expected);
    }
}

#[test]
fn four_hosts_each_start_four_times_the_jobs_in_every_lane_and_one_pool_alone_no_more() {
    let short: fn(&LedgerWorld) -> JobSpec = |world| {
        let fuel_limit = world.state.params().short_fuel_max(1).unwrap();
        world.priced(JobSpec { fuel_limit, ..small(world) })
    };
    for (spec, seats_of_host) in [(short, 8), (long, 3), (largest, 1)] {
        let [one, four, alone] = [[1; 4], [4; 4], [4, 1, 1, 1]].map(|hosts| {
            let mut world = with_hosts(&hosts);
            let jobs = world.submit_many("client-0", &spec(&world), 9 * seats_of_host);
            let lane = world.head(jobs[0]).lane;
            let mut seats = ["a", "b", "c", "d"]
                .map(|name| u64::from(world.state.open_seats(&world.validator(name), lane).0));
            // A job needs two validators, so one of them may be left with free capacity.
            seats.sort_unstable();
            seats[1..].to_vec()
        });
        assert_eq!([one, four, alone], [1, 4, 1].map(|factor| vec![factor * seats_of_host; 3]));
    }
}

#[test]
fn hosts_divide_the_other_work_in_a_deadline_but_not_that_of_the_seat() {
    let mut world = with_hosts(&[4, 4]);
    let jobs = world.submit_many("client-0", &long(&world), 5);
    let blocks = |job| world.seat(job, "a").deadline.0 - world.height().0;
    // The deadlines of the first and the second seat on a single host.
    assert_eq!([blocks(jobs[0]), blocks(jobs[4])], [3_911 + 56, 7_818 + 56]);
}

#[test]
fn hosts_do_not_multiply_the_memory_for_models() {
    let mut world = with_hosts(&[8; 2]);
    let specs = ["x", "y", "z"].map(|name| world.distribute(model(name, GIB)));
    let jobs = specs.map(|spec| world.submit(spec));
    assert_eq!(
        jobs.map(|job| world.phase(job)),
        [JobPhase::Running, JobPhase::Running, JobPhase::Queued]
    );
}

#[test]
fn hosts_do_not_multiply_the_seats_that_a_node_has_to_report() {
    let mut world = with_hosts(&[HOSTS_MAX; 2]);
    let jobs = world.submit_many("client-0", &small(&world), 401);
    // As many as one host takes of the smallest jobs.
    assert_eq!(count(&world, &jobs, JobPhase::Running), 400);
    for client in ["client-0", "client-1"] {
        world.submit_many(client, &world.spec("long"), u64::from(OPEN_SEATS_MAX / 2 + 1));
    }
    assert_eq!((open_seats(&world, "a"), world.state.queue_len(Lane::Long)), (OPEN_SEATS_MAX, 2));
    let last = jobs
        .iter()
        .flat_map(|job| &world.head(*job).seats)
        .map(|seat| seat.deadline.0 - seat.called.0);
    // The 400 seats take 20 blocks and the load 0.5. All count six times.
    assert_eq!(last.max(), Some(124 + 56));
}

#[test]
fn lowering_hosts_keeps_open_seats_and_their_deadlines() {
    let mut world = with_hosts(&[8, 8]);
    let jobs = world.submit_many("client-0", &long(&world), 20);
    let heads =
        |world: &LedgerWorld| Vec::from_iter(jobs.iter().map(|job| world.head(*job).clone()));
    let before = heads(&world);
    world.block(&[declaration(&world, "b", 1)]);
    let next = world.submit(long(&world));
    assert_eq!((heads(&world), world.phase(next)), (before, JobPhase::Queued));
    assert_eq!((world.run(next), count(&world, &jobs, JobPhase::Settled)), (JobPhase::Settled, 20));
}

#[test]
fn a_validator_that_declares_much_and_declines_drowns_nobody_and_earns_nothing() {
    let (mut world, jobs) = after_false_declaration();
    let queued = count(&world, &jobs, JobPhase::Queued);
    for _ in 0..4 {
        world.step();
        // Twice their capacity of three, and the seat that exceeds it.
        assert_eq!([open_seats(&world, "b"), open_seats(&world, "c")], [7, 7]);
        assert!(world.state.is_job_index_consistent());
    }
    assert!(queued > 1);
    assert_eq!(count(&world, &jobs, JobPhase::Queued), queued - 1, "only the next job has started");
    world.tell(["b", "c"], SeatBehaviour::Honest);
    world.step_until(|world| jobs.iter().all(|job| world.phase(*job).is_end()));
    assert_eq!(count(&world, &jobs, JobPhase::Settled), jobs.len());
    assert_eq!(world.row("d").earnings.seats, Amount::ZERO);
    assert!(waiting(&world, &jobs).is_empty());
}

#[test]
fn the_suggested_fee_passes_the_jobs_that_wait_for_capacity() {
    let mut world = with_hosts(&[16, 1, 1, 16]);
    let bid = world.priced(JobSpec { priority_fee: Amount(200_000), ..long(&world) });
    let jobs = world.submit_many("client-1", &bid, 48);
    world.tell(["b", "c"], SeatBehaviour::Silent);
    world.tell(["d"], DECLINE);
    world.step();
    assert_eq!(world.state.queue_len(Lane::Long), 0);
    let work = world.head(jobs[0]).work.saturating_add(world.head(jobs[0]).load);
    let priority_fee = world.state.suggested_priority_fee(Lane::Long, work);
    let urgent = world.submit(world.priced(JobSpec { priority_fee, ..bid }));
    world.step();
    world.tell(["b", "c"], SeatBehaviour::Honest);
    world.step();
    assert!(world.head(urgent).seats.iter().any(Seat::is_open));
    assert!(!waiting(&world, &jobs).is_empty());
}

#[test]
fn a_job_that_waits_for_capacity_outlasts_its_expiry() {
    let (mut world, jobs) = after_false_declaration();
    let job = *waiting(&world, &jobs).last().unwrap();
    world.blocks(201);
    let head = world.head(job);
    let wait_blocks = world.state.params().scaled_blocks(JOB_EXPIRY_BLOCKS_MAX);
    assert_eq!(head.due, head.start_height().unwrap().plus(wait_blocks));
    world.tell(["b", "c"], SeatBehaviour::Honest);
    assert_eq!(world.run(job), JobPhase::Settled);
}

#[test]
fn jobs_that_fail_on_the_large_validators_do_not_hold_up_the_queue() {
    let mut world = with_hosts(&[16, 1, 1, 16]);
    world.submit_many("client-1", &long(&world), 48);
    world.tell(["b", "c"], SeatBehaviour::Silent);
    world.tell(["a", "d"], SeatBehaviour::Decline(DeclineReason::OutOfTime));
    world.step();
    world.step();
    world.tell(["a", "d"], SeatBehaviour::Honest);
    let job = world.submit_many("client-1", &long(&world), 1)[0];
    assert!(open_seats(&world, "b") > 7);
    assert_eq!(world.phase(job), JobPhase::Running);
}

/// Validator b declines, c has no memory for the model, and d sits on its seats.
#[test]
fn no_job_waits_for_a_minority() {
    let mut world = with_hosts(&[16, 16, 1, 1]);
    let report = Report { seen: world.height(), model_bytes_max: Some(0), ..Report::default() };
    world.block(&[world.session("c", TxBody::Report(report))]);
    let jobs = world.submit_many("client-1", &long(&world), 20);
    world.tell(["b"], DECLINE);
    world.tell(["d"], SeatBehaviour::Silent);
    world.step();
    assert_eq!((open_seats(&world, "d"), waiting(&world, &jobs)), (20, vec![]));
}

#[test]
fn the_estimated_wait_counts_only_hosts_that_a_minority_cannot_invent() {
    let [honest, doubtful] = [[4, 4, 4, 4], [4, 1, 1, 4]].map(|hosts| {
        let mut world = with_hosts(&hosts);
        world.submit_many("client-0", &long(&world), 40);
        // The busiest validator has 12 seats, and each job takes 651.2 blocks.
        world.state.queue_blocks(Lane::Long) / (12 + world.state.queue_len(Lane::Long))
    });
    assert_eq!([honest, doubtful], [651 / 4, 651]);
}
