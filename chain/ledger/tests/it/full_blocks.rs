//! The processor time of the busiest blocks, with the largest validator set of the network preset. It does
//! not include the signatures of transactions, which a node verifies when they arrive.

use palisade_protocol::digest::JobId;
use palisade_protocol::job::{DeclineReason, JobSpec};
use palisade_protocol::limits::BLOCK_BYTES_MAX;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{HostStatus, Tx, UnavailableReason};
use palisade_protocol::units::Amount;

use crate::registry::{GIB, model};
use crate::seats::{JOB_FUEL, SeatBehaviour};
use crate::world::LedgerWorld;

fn thread_cpu_ms() -> u64 {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    text.split(' ').next().unwrap().parse::<u64>().unwrap() / 1_000_000
}

/// Applies blocks with as many of the offered transactions as fit. Returns the time of the slowest.
fn slowest_ms(
    world: &mut LedgerWorld,
    blocks: u64,
    offer: impl Fn(&LedgerWorld) -> Vec<Verified<Tx>>,
) -> u64 {
    let times = (0..blocks).map(|_| {
        let mut txs = offer(world);
        let mut bytes = 0;
        txs.retain(|tx| {
            bytes += tx.byte_len() + 8;
            bytes <= BLOCK_BYTES_MAX
        });
        let header = world.header(&txs);
        let start = thread_cpu_ms();
        let applied = world.state.apply(&header, &txs).unwrap();
        let time = thread_cpu_ms() - start;
        assert!(applied.outcomes.iter().all(|outcome| outcome.refused.is_none()));
        world.state = applied.state;
        time
    });
    times.max().unwrap()
}

/// The reports of validators that behave in each job as `conduct` says, those that have waited longest first.
fn reports(
    world: &LedgerWorld,
    conduct: impl Fn(&str, JobId) -> SeatBehaviour,
) -> Vec<Verified<Tx>> {
    let mut names = world.names.clone();
    names.sort_by_cached_key(|name| world.row(name).last_report.map(|last| last.included));
    names.iter().filter_map(|name| world.report_of(name, |job| conduct(name, job))).collect()
}

#[test]
#[ignore = "measures a time"]
fn speed_every_block_of_jobs_fits_the_block_interval() {
    let params = Params::network();
    let names: Vec<_> = (0..params.validators_max).map(|number| format!("v{number}")).collect();
    let stakes: Vec<_> = names.iter().map(|name| (name.as_str(), 10_000)).collect();
    let mut world = LedgerWorld::with(params.clone(), &stakes).founded(|genesis| {
        genesis.accounts.iter_mut().for_each(|account| account.balance = Amount::pal(1_000_000))
    });
    // Jobs of all three lanes in turn, with many models.
    let large = world.distribute(model("large", GIB + 1));
    let mut specs = Vec::new();
    for number in 0..32 {
        let short = world.distribute(model(&number.to_string(), 100));
        let long = world.priced(JobSpec { fuel_limit: JOB_FUEL, ..short.clone() });
        specs.extend([short, long, large.clone()]);
    }
    let expiry = world.height().plus(20);
    let jobs = |world: &LedgerWorld| {
        let nonces = world.state.jobs.len() as u64..3 * params.queue_jobs_max;
        let spec = |nonce| JobSpec {
            expiry,
            ..specs[usize::try_from(nonce).unwrap() % specs.len()].clone()
        };
        nonces.take(3_000).map(|nonce| world.submission("client-0", nonce, spec(nonce)).1).collect()
    };
    let all_report = |world: &LedgerWorld, status| {
        names.iter().map(|name| world.report(name, Some(status), Vec::new())).collect::<Vec<_>>()
    };
    // One seat acts in each job, so that a block touches as many jobs as possible.
    let first_seats = |world: &LedgerWorld, conduct| {
        reports(world, |name, job| match world.state.jobs.get(&job) {
            Some(head) if world.name_of(&head.seats[0].validator) == name => conduct,
            _ => SeatBehaviour::Silent,
        })
    };
    let nothing = |_: &LedgerWorld| Vec::new();
    let decline = SeatBehaviour::Decline(DeclineReason::Unavailable);

    let submission = slowest_ms(&mut world.fork(), 2, jobs);
    world.block(&all_report(&world, HostStatus::Unavailable(UnavailableReason::Drained)));
    let times = [
        ("submission and start", submission),
        ("filling all queues", slowest_ms(&mut world, 3, jobs)),
        ("expiry and deletion", slowest_ms(&mut world.fork(), 30, nothing)),
        ("start", slowest_ms(&mut world, 1, |it| all_report(it, HostStatus::Available))),
        ("declines", slowest_ms(&mut world.fork(), 1, |it| first_seats(it, decline))),
        ("missed deadlines", slowest_ms(&mut world.fork(), 160, nothing)),
        // An honest attester waits at most three blocks for others to reveal the trace.
        (
            "attestations",
            slowest_ms(&mut world, 4, |it| reports(it, |_, _| SeatBehaviour::Withhold)),
        ),
        ("settlement", slowest_ms(&mut world, 1, |it| first_seats(it, SeatBehaviour::Honest))),
    ];
    println!("milliseconds of the slowest block: {times:?}");
    assert!(times.iter().all(|(_, ms)| *ms < params.block_interval_ms.0));
}
