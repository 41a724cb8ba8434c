//! Tests that load from other jobs never makes an honest validator miss a seat (its place in a
//! job's committee).
//!
//! The simulated hosts finish one run per block, the most urgent first, under bursts of jobs,
//! silent validators and conflicting results. The ledger itself checks in every block that no
//! validator holds more than `seats_max` seats.

use std::collections::BTreeSet;

use ledger::execution::SeatState;
use ledger::jobs::Phase;
use protocol::digest::JobId;
use protocol::events::Event;
use protocol::job::JobSpec;
use protocol::params::Params;
use protocol::signed::Verified;
use protocol::tx::{Tx, TxBody};
use protocol::units::{Amount, Fuel};

use crate::staking::{activate, registration};
use crate::world::{Conduct, World, address};

/// Local parameters with up to 1,000 seats per validator, for tests that need many jobs at once.
pub(crate) fn high_capacity_params() -> Params {
    Params {
        seats_max: 1_000,
        reveal_blocks: 250,
        unbonding_blocks: 10_000,
        cohort_freeze_blocks: 10_000,
        ..Params::local()
    }
}

/// The seat transactions of the next block if each host commits to at most one result per block.
/// Reveals are not limited, because they need no run.
fn slow_host_messages(world: &World) -> Vec<Verified<Tx>> {
    let mut busy = BTreeSet::new();
    let live = world.state.live_jobs().into_iter();
    let messages = live.flat_map(|job| world.seat_messages(job));
    messages
        .filter(|tx| {
            let host = tx.message().signer.address();
            !matches!(tx.message().body, TxBody::CommitResult(_)) || busy.insert(host)
        })
        .collect()
}

/// Applies blocks with the transactions of slow hosts until all jobs have ended.
fn run_until_jobs_end(world: &mut World) {
    for _ in 0..1_500 {
        if world.state.live_jobs().is_empty() {
            return;
        }
        let messages = slow_host_messages(world);
        world.block(&messages);
    }
    panic!("jobs are left");
}

/// Signs the submission of a job with little fuel and a late expiry, after applying `change`.
fn small_job(
    world: &World,
    name: &str,
    nonce: u64,
    change: impl Fn(&mut JobSpec),
) -> (JobId, Verified<Tx>) {
    let mut spec = world.spec(&format!("{name} {nonce}"));
    spec.fuel_limit = Fuel(6_000_000);
    spec.expiry = world.height().plus(1_000);
    change(&mut spec);
    world.submission(name, nonce, spec)
}

/// Funds `clients` new accounts and submits `jobs` small jobs for each, all in one block.
fn burst(world: &mut World, clients: u64, jobs: u64) -> Vec<JobId> {
    let names: Vec<String> = (0..clients).map(|n| format!("burst {n}")).collect();
    for name in &names {
        let funding = world.transfer("rich", name, Amount::pal(20));
        world.block(&[funding]);
    }
    let (ids, txs): (Vec<_>, Vec<_>) = names
        .iter()
        .flat_map(|name| (0..jobs).map(move |nonce| (name, nonce)))
        .map(|(name, nonce)| small_job(world, name, nonce, |_| {}))
        .unzip();
    world.block(&txs);
    ids
}

fn assert_no_misses(world: &World, names: &[&str]) {
    for name in names {
        let row = world.row(name);
        assert_eq!((row.misses, row.jail), (0, None), "{name}");
    }
}

#[test]
fn a_burst_of_five_hundred_jobs_settles_and_nobody_misses() {
    let mut world = World::new();
    let jobs = burst(&mut world, 10, 50);
    run_until_jobs_end(&mut world);
    for job in jobs {
        assert_eq!(world.phase(job), Phase::Settled);
    }
    assert_no_misses(&world, &["alice", "bob", "carol", "mallory"]);
}

/// A job that awaits its draw reserves a fraction of a seat at each candidate, so few validators
/// are drawn beyond their limit and become no-shows.
#[test]
fn a_burst_on_sixteen_validators_causes_few_no_shows() {
    let names: Vec<String> = (0..16).map(|n| format!("v{n}")).collect();
    let stakes: Vec<_> = (500..).zip(&names).map(|(pal, name)| (name.as_str(), pal)).collect();
    let mut world = World::with(Params::local(), &stakes);
    let jobs = burst(&mut world, 4, 100);
    run_until_jobs_end(&mut world);
    let settled = jobs.iter().filter(|job| world.phase(**job) == Phase::Settled);
    assert_eq!(settled.count(), 400);
    let no_shows = jobs
        .iter()
        .flat_map(|job| world.seats(*job))
        .filter(|(_, seat)| seat.state == SeatState::NoShow);
    assert!(no_shows.count() < 12, "no-shows must stay below 1 % of the seats");
    assert_no_misses(&world, &names.iter().map(String::as_str).collect::<Vec<_>>());
}

/// A silent validator occupies its seats until each commit window closes. It is jailed, and no
/// other validator misses a seat.
#[test]
fn a_silent_validator_in_a_burst_harms_only_itself() {
    let mut world = World::new();
    world.tell(["mallory"], Conduct::Silent);
    let jobs = burst(&mut world, 4, 17);
    run_until_jobs_end(&mut world);
    for job in jobs {
        assert_eq!(world.phase(job), Phase::Settled, "two of three are enough");
    }
    assert_no_misses(&world, &["alice", "bob", "carol"]);
    assert!(world.row("mallory").jail.is_some());
}

/// Conflicting results escalate a job to all validators. With many conflicts, the escalations queue
/// up, the faulty validators are slashed, and no honest validator misses a seat.
#[test]
fn many_conflicts_cost_only_faulty_validators() {
    let mut world = World::of_equals(8);
    let honest = ["c", "d", "e", "f", "g", "h"];
    for (faulty, code) in [("a", 7), ("b", 8)] {
        world.tell([faulty], Conduct::Bad(code));
    }
    let jobs = burst(&mut world, 2, 20);
    let mut waiting_max = 0;
    while !world.state.live_jobs().is_empty() {
        let messages = slow_host_messages(&world);
        world.block(&messages);
        let waits = |job: &&JobId| world.phase(**job) == Phase::Disputed;
        waiting_max = waiting_max.max(jobs.iter().filter(waits).count());
        let is_escalated = |job: &&JobId| world.phase(**job).name().starts_with("whole_set");
        assert!(
            jobs.iter().filter(is_escalated).count() <= 2,
            "at most two jobs are escalated at once"
        );
    }
    assert!(waiting_max > 0, "no escalation had to wait");
    let resolved = world.events.iter().filter(|event| matches!(event, Event::Resolved { .. }));
    assert!(resolved.count() > 2);
    assert_no_misses(&world, &honest);
    for faulty in ["a", "b"] {
        assert!(world.row(faulty).bonded < Amount::pal(1_000), "{faulty}");
    }
}

/// Goal: small jobs cannot starve a large one. Method: a burst of small jobs fills every seat, and
/// a job with the maximum fuel limit must still settle.
#[test]
fn small_jobs_do_not_exclude_the_largest() {
    let mut world = World::new();
    let _stream = burst(&mut world, 3, 60);
    world.blocks(1);
    let max = world.state.params().job_fuel_max;
    let nonce = world.state.account(&address("client-0")).nonce;
    let (large, tx) = small_job(&world, "client-0", nonce, |spec| {
        spec.fuel_limit = max;
        spec.max_price = Amount::pal(1);
    });
    world.block(&[tx]);
    run_until_jobs_end(&mut world);
    assert_eq!(world.phase(large), Phase::Settled);
    assert_no_misses(&world, &["alice", "bob", "carol", "mallory"]);
}

/// Goal: a client with many jobs does not delay other clients. Method: one client submits a hundred
/// jobs, and another submits a single job a few blocks later.
#[test]
fn clients_with_few_jobs_overtake_a_client_with_many() {
    let mut world = World::new();
    let bulk_jobs = burst(&mut world, 1, 100);
    world.blocks(3);
    let (single_job, tx) = small_job(&world, "client-1", 0, |_| {});
    world.block(&[tx]);
    while !world.phase(single_job).is_end() {
        let messages = slow_host_messages(&world);
        world.block(&messages);
    }
    let served = bulk_jobs.iter().filter(|job| world.phase(**job).is_end());
    assert_eq!(world.phase(single_job), Phase::Settled);
    assert!(served.count() < 20, "the single job waited behind the bulk jobs");
}

/// Jobs stay queued while the validators with a free seat hold less than two thirds of the stake.
/// Otherwise faulty validators could dominate committees by keeping their own seats free.
#[test]
fn committees_wait_for_two_thirds_of_the_stake() {
    let stakes = [("a", 1_500), ("b", 1_000), ("c", 1_000), ("d", 1_000)];
    let mut world = World::with(Params::local(), &stakes);
    let jobs = burst(&mut world, 2, 10);
    let dequeued = |world: &World| {
        let is_dequeued = |job: &&JobId| world.phase(**job) != Phase::Queued;
        jobs.iter().filter(is_dequeued).count()
    };
    let max = world.state.params().committee_seats_max();
    assert_eq!(u64::try_from(dequeued(&world)).unwrap(), max);
    world.blocks(4);
    assert!(
        dequeued(&world) <= 8,
        "no seat was released, and four validators with six seats each fit eight jobs"
    );
    for name in ["a", "b", "c", "d"] {
        let id = world.validator(name);
        assert!(world.state.seats_held(&id) <= max);
    }
}

/// The commit window grows by one and a half times the expected time to fetch the job's files.
#[test]
fn windows_follow_the_length_of_files() {
    let window = |bytes| {
        let mut world = World::new();
        let mut spec = world.spec("m");
        spec.model.file_bytes = bytes;
        let job = world.submit(spec);
        while !matches!(world.phase(job), Phase::Commit(_)) {
            world.blocks(1);
        }
        world.head(job).deadline.0 - world.height().0
    };
    let fetched = Params::local().fetched_per_block;
    assert_eq!(window(16 * fetched) - window(1), 24);
}

#[test]
fn queue_blocks_estimates_the_wait_for_live_jobs() {
    let params = Params { validators_max: 4, ..Params::local() };
    let stakes = ["a", "b", "c", "d"].map(|name| (name, 1_000));
    let mut world = World::with(params, &stakes);
    // The fifth validator has the smallest stake: it is active, but never drawn.
    world.block(&[registration(&world, "e", "rich", 500)]);
    world.blocks(5);
    world.block(&[activate(&world, "e")]);
    assert_eq!(world.state.queue_blocks(10), 0);
    let submissions = (0..9).map(|nonce| {
        let spec = world.spec(&format!("job {nonce}"));
        world.submission("client-0", nonce, spec)
    });
    let (jobs, txs): (Vec<_>, Vec<_>) = submissions.unzip();
    world.block(&txs);
    // Nine jobs need 27 seats, and the four others have six each for committees.
    assert_eq!(world.state.queue_blocks(10), 20);
    for job in jobs {
        world.run(job);
    }
    assert_eq!(world.state.queue_blocks(10), 0);
}
