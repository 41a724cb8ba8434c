//! Tests that a flood of jobs cannot delay the refund of a queued job that expires.
//!
//! A block performs at most `TRANSITIONS_PER_BLOCK` phase changes of jobs and reserves
//! `EXPIRIES_PER_BLOCK` of them for expiries. The tests submit oversized jobs, which ask for more
//! seats than there are validators and so must expire, together with more ordinary jobs than one
//! block can advance.

use std::collections::BTreeMap;

use ledger::jobs::Phase;
use proptest::prelude::*;
use protocol::digest::JobId;
use protocol::limits::{EXPIRIES_PER_BLOCK, TRANSITIONS_PER_BLOCK};
use protocol::units::{Amount, Height};

use crate::capacity::high_capacity_params;
use crate::world::World;

/// Number of ordinary jobs: a few more than `TRANSITIONS_PER_BLOCK`.
const FLOOD: u64 = 300;
/// Number of blocks within which every oversized job has expired.
const BLOCKS: u64 = 24;

/// Three validators whose stake covers any number of seats.
fn world() -> World {
    let mut params = high_capacity_params();
    (params.seat_bond_min, params.seat_bond_multiple) = (Amount(1), 0);
    World::with(params, &[("a", 1_000), ("b", 1_000), ("c", 1_000)])
}

fn phases_and_deadlines(world: &World) -> BTreeMap<JobId, (Phase, Height)> {
    let rows = world.state.jobs.iter();
    rows.map(|(job, head)| (*job, (head.phase, head.deadline))).collect()
}

/// Submits one oversized job for each of `lifetimes` (blocks until its expiry), and the flood in
/// the next block. Returns the oversized jobs.
fn submit_with_flood(world: &mut World, lifetimes: &[u64]) -> Vec<JobId> {
    let (jobs, oversized): (Vec<_>, Vec<_>) = (0_u64..)
        .zip(lifetimes)
        .map(|(nonce, lifetime)| {
            let mut spec = world.spec(&format!("too large {nonce}"));
            spec.k = 5;
            spec.max_price = world.state.params().price_min(5, spec.fuel_limit);
            spec.expiry = world.height().plus(1 + lifetime);
            world.submission("client-0", nonce, spec)
        })
        .unzip();
    world.block(&oversized);
    let flooders = ["client-1", "rich", "sponsor"];
    let txs: Vec<_> = (0..FLOOD)
        .map(|n| {
            let client = flooders[usize::try_from(n % 3).unwrap()];
            let spec = world.spec(&format!("flood {n}"));
            world.submission(client, n / 3, spec).1
        })
        .collect();
    world.block(&txs);
    jobs
}

/// Applies `BLOCKS` empty blocks. Checks that none exceeds `TRANSITIONS_PER_BLOCK`, and that none
/// freezes a job's candidate list while deadlines are overdue.
fn run_blocks(world: &mut World) {
    for _ in 0..BLOCKS {
        let before = phases_and_deadlines(world);
        world.block(&[]);
        let after = phases_and_deadlines(world);
        let height = world.height();
        let moved: Vec<_> =
            after.iter().filter(|(job, now)| before.get(*job) != Some(now)).collect();
        assert!(moved.len() <= TRANSITIONS_PER_BLOCK, "{}", moved.len());
        let froze = moved.iter().any(|(_, (phase, _))| *phase == Phase::Frozen);
        let overdue = world.state.jobs_past_deadline();
        assert!(!froze || overdue == 0, "{overdue} overdue at {height}");
    }
}

/// Checks that the job expired with a full refund, and returns the height at which it ended.
fn expired_at(world: &World, job: &JobId) -> Height {
    let head = world.head(*job);
    assert_eq!(head.phase, Phase::Expired);
    assert_eq!(head.amounts.refunded, head.amounts.locked);
    head.deadline
}

#[test]
fn a_refund_is_on_time_in_the_block_of_a_flood_of_deadlines() {
    let mut world = world();
    let submitted_at = world.height().next();
    // The jobs expire in the block in which the first 256 committees of the flood are due.
    let jobs = submit_with_flood(&mut world, &[3; EXPIRIES_PER_BLOCK]);
    world.blocks(2);
    for job in &jobs {
        assert_eq!(expired_at(&world, job), submitted_at.plus(3));
    }
    assert!(world.state.jobs_past_deadline() > 0, "the expiries postponed some deadlines");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(6))]

    /// Jobs expire in the order of their expiry heights, and at least `EXPIRIES_PER_BLOCK` of those
    /// that are due expire in each block.
    #[test]
    fn expiries_wait_only_for_earlier_expiries(
        lifetimes in prop::collection::vec(3_u64..12, 0..100),
    ) {
        let mut world = world();
        let submitted_at = world.height().next();
        let jobs = submit_with_flood(&mut world, &lifetimes);
        run_blocks(&mut world);
        for (job, lifetime) in jobs.iter().zip(&lifetimes) {
            let not_later = lifetimes.iter().filter(|other| *other <= lifetime).count();
            let blocks = u64::try_from(not_later.div_ceil(EXPIRIES_PER_BLOCK)).unwrap();
            let ended = expired_at(&world, job);
            prop_assert!(ended >= submitted_at.plus(*lifetime), "{ended}");
            prop_assert!(ended < submitted_at.plus(lifetime + blocks), "{ended}, due in {lifetime}");
        }
    }
}
