//! Tests of the job queue and the draw of committees, with clients and validators that abuse them.
//! Two blocks before a job's draw, the ledger freezes its candidate list: the validators and stakes
//! from which the committee is drawn.

use ledger::TxError;
use ledger::execution::SeatState;
use ledger::jobs::Phase;
use protocol::digest::{JobId, ValidatorId};
use protocol::events::{Event, FailCode, Level};
use protocol::job::JobSpec;
use protocol::signed::Verified;
use protocol::tx::{CancelJob, Tx, TxBody, Unbond};
use protocol::units::{Amount, Height};

use crate::capacity::high_capacity_params;
use crate::world::{Conduct, World, address};

fn eight_validators() -> World {
    World::of_equals(8)
}

/// Submits `count` jobs of client-1 in one block.
fn flood(world: &mut World, count: u64) -> Vec<JobId> {
    let first = world.state.account(&address("client-1")).nonce;
    let (jobs, txs): (Vec<_>, Vec<_>) = (0..count)
        .map(|n| world.submission("client-1", first + n, world.spec(&format!("flood {n}"))))
        .unzip();
    world.block(&txs);
    jobs
}

/// Goal: a client that submits and cancels jobs locks no validator's stake, and pays for each
/// cancelled draw.
#[test]
fn frozen_lists_lock_no_stake() {
    let stakes = [("a", 1_000), ("b", 1_000), ("c", 1_000), ("d", 1_000)];
    let mut world = World::with(high_capacity_params(), &stakes);
    let jobs = flood(&mut world, 40);
    for name in world.names.clone() {
        assert_eq!(world.row(&name).seat_locked, Amount::ZERO);
    }
    let first = world.state.account(&address("client-1")).nonce;
    let cancels: Vec<_> = (first..)
        .zip(&jobs)
        .map(|(nonce, job)| {
            let body = TxBody::CancelJob(CancelJob { job: *job });
            world.wallet_at("client-1", nonce, body)
        })
        .collect();
    let burned = world.state.pools().burned;
    world.block(&cancels);
    let add_half_fee = |sum: u64, tx: &Verified<Tx>| sum + tx.message().fee.0 / 2;
    let burned_fees = cancels.iter().fold(0, add_half_fee);
    let cost = world.state.pools().burned.0 - burned.0 - burned_fees;
    assert_eq!(cost, 40 * 3 * 10_000, "`seat_base` for each of the three seats of 40 jobs");
    assert_eq!(world.state.reserved_bonds(), 0);
}

/// Goal: a stream of jobs cannot keep an operator's stake locked for longer than the longest job.
/// Method: the operator first unbonds all stake that its seats do not need, and later the rest.
#[test]
fn operators_can_unbond_while_jobs_are_submitted() {
    let mut world = eight_validators();
    let longest = world.state.params().longest_job_blocks();
    let mut unbonded_at = None;
    for round in 0..60 + longest {
        let _jobs = flood(&mut world, 3);
        let messages: Vec<_> =
            world.state.live_jobs().into_iter().flat_map(|job| world.seat_messages(job)).collect();
        world.block(&messages);
        let locked = world.row("a").seat_locked;
        match unbonded_at {
            None if round >= 10 && locked > Amount::ZERO => {
                let amount = Amount(Amount::pal(1_000).0 - 2 * locked.0);
                let body = TxBody::Unbond(Unbond { amount });
                world.block(&[world.wallet("a/operator", body)]);
                unbonded_at = Some(round);
            }
            Some(_) if locked == Amount::ZERO => break,
            Some(at) => assert!(round < at + longest, "seats still lock its stake"),
            None => assert!(round < 50, "the validator never got a seat"),
        }
    }
    let amount = world.row("a").bonded;
    let body = TxBody::Unbond(Unbond { amount });
    world.block(&[world.wallet("a/operator", body)]);
    assert!(world.row("a").exit.is_some());
}

/// Goal: if a burst needs more seat bonds than the stake covers, its jobs wait in order and no
/// validator misses a seat. Each block checks that seats lock at most half of a stake (I7 in
/// `ledger/src/invariants.rs`).
#[test]
fn a_burst_beyond_all_stake_waits_its_turn() {
    let mut params = high_capacity_params();
    params.seat_bond_min = Amount::pal(50);
    let stakes = [("a", 1_000), ("b", 1_000), ("c", 1_000), ("d", 1_000)];
    let mut world = World::with(params, &stakes);
    let jobs = flood(&mut world, 60);
    let frozen = jobs.iter().filter(|job| world.phase(**job) == Phase::Frozen).count();
    // 2,000 PAL are free for bonds, and a committee needs 150. With m lists frozen, another one
    // needs 150 + 2 * 150 * m PAL, which fits up to m = 6.
    assert_eq!(frozen, 7);
    assert_eq!(world.state.reserved_bonds(), 7 * 150_000_000);
    let mut drawn = Vec::new();
    for _ in 0..200 {
        for (turn, job) in jobs.iter().enumerate() {
            if world.phase(*job) != Phase::Queued && !drawn.contains(&turn) {
                drawn.push(turn);
            }
        }
        let live = world.state.live_jobs();
        if live.is_empty() {
            break;
        }
        let messages: Vec<_> = live.iter().flat_map(|job| world.seat_messages(*job)).collect();
        world.block(&messages);
    }
    let settled = jobs.iter().filter(|job| world.phase(**job) == Phase::Settled);
    assert_eq!(settled.count(), 60);
    assert!(drawn.is_sorted(), "jobs leave the queue in order of submission: {drawn:?}");
    for name in ["a", "b", "c", "d"] {
        assert_eq!(world.row(name).misses, 0);
    }
}

/// Goal: a frozen list does not change. A drawn validator that no longer has the stake for the
/// seat's bond is a no-show, which is not a miss. Method: two operators unbond nearly all stake
/// between the freeze and the draw.
#[test]
fn drawn_validators_without_free_stake_are_no_shows() {
    let mut world = World::new();
    let job = world.submit(world.spec("m"));
    let members = world.state.candidate_lists.get(&job).unwrap().members.clone();
    for name in ["alice", "bob"] {
        let amount = Amount::pal(995);
        let body = TxBody::Unbond(Unbond { amount });
        world.block(&[world.wallet(&format!("{name}/operator"), body)]);
    }
    let head = world.head(job).clone();
    assert_eq!(head.seats.len(), 3);
    assert_eq!(world.state.candidate_lists.get(&job).unwrap().members, members);
    for (_, seat) in world.seats(job) {
        let name = world.name_of(&seat.validator);
        let unbonded = name == "alice" || name == "bob";
        assert_eq!(seat.state == SeatState::NoShow, unbonded, "{name}");
        assert_eq!(seat.bond, if unbonded { Amount::ZERO } else { Amount::pal(5) });
        assert_eq!(world.row(&name).seat_locked, seat.bond);
    }
    world.run(job);
    assert_eq!(world.row("alice").misses, 0);
    assert_eq!(world.row("alice").seat_locked, Amount::ZERO);
}

/// Goal: queued jobs delay no deadline. Method: the ledger keeps retrying 600 jobs that ask for
/// more seats than there are validators, and other jobs must still change phase exactly on time.
#[test]
fn waiting_jobs_delay_no_deadline() {
    let mut world = World::of_equals(4);
    let mut names = Vec::new();
    for account in 0..6 {
        let name = format!("crowd-{account}");
        let funding = world.transfer("rich", &name, Amount::pal(300));
        world.block(&[funding]);
        names.push(name);
    }
    let mut oversized_jobs = Vec::new();
    for name in &names {
        let txs = (0..100).map(|nonce| {
            let mut spec = world.spec("never");
            spec.k = 16;
            spec.max_price = Amount::pal(1);
            world.submission(name, nonce, spec)
        });
        let (jobs, txs): (Vec<_>, Vec<_>) = txs.unzip();
        world.block(&txs);
        oversized_jobs.extend(jobs);
    }
    world.tell(["b", "c", "d"], Conduct::Silent);
    for round in 0..4 {
        let submitted = world.height().next();
        let job = world.submit(world.spec(&format!("m{round}")));
        assert_eq!(world.phase(job), Phase::Frozen, "a fresh job is not crowded out");
        world.blocks(2);
        assert_eq!(world.phase(job), Phase::Commit(Level::Committee));
        let closes = world.head(job).deadline;
        assert_eq!(closes, submitted.plus(2 + 6));
        assert_eq!(world.run(job), Phase::Expired);
        assert_eq!(world.height(), closes, "not one block late");
        assert_eq!(world.state.jobs_past_deadline(), 0);
    }
    for job in oversized_jobs {
        assert_eq!(world.phase(job), Phase::Queued);
    }
}

/// Goal: deadlines that exceed a block's limit of 256 transitions come first in the next block, and
/// no list is frozen while any is overdue. Method: the commit window of one job closes in the block
/// that draws 256 committees.
#[test]
fn deadlines_come_before_lists() {
    let mut params = high_capacity_params();
    (params.seat_bond_min, params.seat_bond_multiple) = (Amount(1), 0);
    let stakes = [("a", 1_000), ("b", 1_000), ("c", 1_000), ("d", 1_000)];
    let mut world = World::with(params, &stakes);
    let first = world.submit(world.spec("first"));
    let closes = world.height().plus(2 + 6);
    world.blocks(5);
    let mut jobs = vec![first];
    let mut txs = Vec::new();
    for (name, count) in [("client-1", 100), ("rich", 100), ("sponsor", 56)] {
        for nonce in 0..count {
            let (job, tx) = world.submission(name, nonce, world.spec("m"));
            jobs.push(job);
            txs.push(tx);
        }
    }
    world.block(&txs);
    world.block(&[]);
    for job in &jobs {
        assert_eq!(world.head(*job).deadline, closes);
    }
    let (fresh, tx) = world.submission("client-0", 1, world.spec("fresh"));
    world.block(&[tx]);
    assert_eq!(world.height(), closes);
    assert_eq!(world.state.jobs_past_deadline(), 1);
    assert_eq!(world.phase(fresh), Phase::Queued, "no budget was left for it");
    world.block(&[]);
    assert_eq!(world.state.jobs_past_deadline(), 0);
    assert_eq!(world.phase(fresh), Phase::Frozen);
}

/// Goal: a validator whose result for a model was refuted (outvoted by all validators) gets no more
/// seats for that model, even in a running job. Method: of two jobs for one model, the first
/// refutes two validators, and then the second escalates.
#[test]
fn refuted_validators_get_no_seats() {
    let mut suitable_draws = 0;
    // Tries start heights until the two faulty validators are not in the second job's committee.
    for offset in 0..40 {
        let mut world = eight_validators();
        world.blocks(offset);
        let first = world.submit(world.spec("m"));
        let second = world.submit(world.spec("m"));
        world.blocks(2);
        let seats = |world: &World, job| {
            let seats = &world.head(job).seats;
            seats.iter().map(|seat| seat.validator).collect::<Vec<ValidatorId>>()
        };
        let (first_seats, second_seats) = (seats(&world, first), seats(&world, second));
        let faulty = [first_seats[0], first_seats[1]];
        if faulty.iter().any(|id| second_seats.contains(id)) {
            continue;
        }
        suitable_draws += 1;
        for id in faulty {
            world.tell([world.name_of(&id)], Conduct::Bad(7));
        }
        assert_eq!(world.run(first), Phase::Failed(FailCode::CohortFrozen));
        world.conduct.clear();
        world.tell([world.name_of(&second_seats[0])], Conduct::Bad(8));
        assert_eq!(world.run(second), Phase::Resolved, "the rest is enough");
        let all_seats = seats(&world, second);
        assert_eq!(all_seats.len(), 6, "eight less the two refuted");
        assert!(faulty.iter().all(|id| !all_seats.contains(id)));
        let escalated = world.events.iter().any(|event| {
            matches!(event, Event::Escalated { job, voters, .. }
                if *job == second && voters.len() == 3)
        });
        assert!(escalated);
        assert_eq!(world.row(&world.name_of(&second_seats[0])).bonded, Amount::pal(950));
        let spec = world.spec("m");
        let cohort = (spec.model_root(), spec.engine);
        let cohort = world.state.cohorts.get(&cohort).unwrap();
        assert_eq!(cohort.refuted.len(), 2);
        break;
    }
    assert_eq!(suitable_draws, 1, "no start height gave suitable committees");
}

/// Goal: a client cannot get a validator jailed by withholding the input from it. Method: one
/// validator never gets the input in thirty jobs.
#[test]
fn an_unavailable_input_is_not_a_miss() {
    let mut world = World::new();
    world.tell(["mallory"], Conduct::Unavailable);
    let mut times_unavailable = 0;
    for round in 0..30 {
        let job = world.submit(world.spec(&format!("m{round}")));
        assert_eq!(world.run(job), Phase::Settled, "two of three are enough");
        let amounts = world.head(job).amounts;
        let was_unavailable =
            world.seats(job).iter().any(|(_, s)| s.state == SeatState::Unavailable);
        times_unavailable += u32::from(was_unavailable);
        let served = if was_unavailable { 2 } else { 3 };
        assert_eq!(amounts.paid, Amount(served * 15_000), "no pay without work");
    }
    assert!(times_unavailable >= 3, "mallory had only {times_unavailable} seats");
    assert_eq!((world.row("mallory").misses, world.row("mallory").jail), (0, None));
    // If a quorum lacks the input, `seat_base` is burned for each such seat, and none is a miss.
    world.tell(["alice", "bob", "carol"], Conduct::Unavailable);
    let job = world.submit(world.spec("hidden"));
    assert_eq!(world.run(job), Phase::Failed(FailCode::InputUnavailable));
    let amounts = world.head(job).amounts;
    assert_eq!((amounts.burned, amounts.refunded), (Amount(30_000), Amount(15_900)));
    for name in ["alice", "bob", "carol", "mallory"] {
        assert_eq!(world.row(name).misses, 0, "{name}");
    }
}

/// A job with three seats, for a chain whose default committee is smaller.
pub(crate) fn spec_for_three(world: &World) -> JobSpec {
    let spec = world.spec("m");
    let max_price = world.state.params().price_min(3, spec.fuel_limit);
    JobSpec { k: 3, max_price, ..spec }
}

#[test]
fn cancelling_a_queued_job_is_free() {
    let mut world = World::of_equals(2);
    let job = world.submit(spec_for_three(&world));
    assert_eq!(world.phase(job), Phase::Queued);
    let body = TxBody::CancelJob(CancelJob { job });
    world.block(&[world.wallet("client-0", body.clone())]);
    let amounts = world.head(job).amounts;
    assert_eq!(amounts.refunded, amounts.locked);
    let again = world.wallet("client-0", body);
    assert_eq!(world.refused(again), TxError::NotQueued);
    assert_eq!(world.height(), Height(3));
}
