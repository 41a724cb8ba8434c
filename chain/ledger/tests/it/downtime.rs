//! Missed turns to propose: who is passed over, what jobs do, and the jail with its cap.

use palisade_ledger::TxError;
use palisade_ledger::jobs::{JobPhase, SeatState};
use palisade_protocol::events::Availability;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{HostStatus, Tx, TxBody, UnavailableReason};
use palisade_protocol::units::{Amount, Round, TimeMs};

use crate::seats::SeatBehaviour;
use crate::staking::{activate, heartbeat};
use crate::world::LedgerWorld;

const MINUTE_MS: u64 = 60_000;
const BLOCK_MS: u64 = 2_000;

fn proposer(world: &LedgerWorld, round: Round) -> String {
    let roster = world.state.roster(world.height().next()).unwrap();
    world.name_of(&roster.proposer(round).unwrap().id)
}

/// Applies a block of the first round whose proposer is not down, and returns that round.
fn block_without(world: &mut LedgerWorld, down: &[&str], txs: &[Verified<Tx>]) -> Round {
    let is_up = |round: &Round| !down.contains(&&*proposer(world, *round));
    let round = (0..12).map(Round).find(is_up).unwrap();
    let header = world.header_of_round(round, txs);
    world.state = world.state.apply(&header, txs).unwrap().state;
    round
}

/// Applies blocks of two seconds for this long, in which the rounds of these validators fail. Returns the number
/// of blocks that have needed more than one round.
fn without(world: &mut LedgerWorld, down: &[&str], minutes: u64) -> usize {
    world.block_ms = BLOCK_MS;
    let blocks = 0..minutes * MINUTE_MS / BLOCK_MS;
    blocks.filter(|_| block_without(world, down, &[]) > Round::ZERO).count()
}

/// Applies blocks until this validator has missed a turn in round 0.
fn miss_a_turn(world: &mut LedgerWorld, name: &str) {
    let has_missed = (0..1_000).any(|_| block_without(world, &[name], &[]) > Round::ZERO);
    assert!(has_missed, "{name} gets no turn");
}

fn wait_ms(world: &LedgerWorld, name: &str) -> u64 {
    world.row(name).absence.map_or(0, |absence| absence.wait_ms.0)
}

fn passed_over(world: &LedgerWorld) -> Vec<String> {
    let ids = world.state.passed_over(world.state.head().time_ms);
    ids.iter().map(|id| world.name_of(id)).collect()
}

/// Equal validators with the waits of the network preset.
fn with_real_waits(count: usize) -> LedgerWorld {
    let first_wait = Params::network().pass_over_ms;
    LedgerWorld::of_equals(count).founded(|genesis| genesis.params.pass_over_ms = first_wait)
}

/// With the waits of the local preset, a validator is jailed after about a quarter of an hour.
fn of_equals(count: usize) -> LedgerWorld {
    LedgerWorld::of_equals(count)
        .founded(|genesis| genesis.params.unbonding_ms = TimeMs(30 * MINUTE_MS))
}

fn jailed(world: &LedgerWorld) -> usize {
    world.state.validators.iter().filter(|(_, row)| row.jail.is_some()).count()
}

#[test]
fn an_absent_validator_costs_three_slow_blocks_in_five_minutes() {
    assert_eq!(without(&mut with_real_waits(4), &["d"], 5), 3);
}

#[test]
fn misses_double_the_wait_and_blocks_halve_it() {
    let mut world = with_real_waits(4);
    world.block_ms = 10_000;
    for minutes in [1, 2, 4, 8, 16, 32, 60, 60] {
        miss_a_turn(&mut world, "d");
        assert_eq!(wait_ms(&world, "d"), minutes * MINUTE_MS);
    }
    world.blocks(60 * MINUTE_MS / world.block_ms);
    let mut waits = Vec::new();
    let mut turns = Vec::new();
    for _ in 0..32 {
        let is_its_turn = proposer(&world, Round::ZERO) == "d";
        world.block(&[]);
        if is_its_turn {
            waits.push(wait_ms(&world, "d"));
            turns.push(world.height().0);
        }
    }
    assert_eq!(waits[..6], [1_800_000, 900_000, 450_000, 225_000, 112_500, 0]);
    assert!(turns.windows(2).all(|pair| pair[1] - pair[0] == 4), "turns were saved up: {turns:?}");
}

#[test]
fn misses_within_a_wait_do_not_lengthen_it() {
    let mut world = with_real_waits(4);
    assert!(without(&mut world, &["b", "c", "d"], 1) > 10);
    assert_eq!(["b", "c", "d"].map(|name| wait_ms(&world, name)), [MINUTE_MS; 3]);
}

#[test]
fn less_than_a_third_is_passed_over() {
    for (size, most) in [(3, 0), (4, 1), (6, 1), (7, 2), (10, 3)] {
        let mut world = with_real_waits(size);
        without(&mut world, &["b", "c", "d", "e", "f"], 1);
        assert_eq!(passed_over(&world).len(), most, "of {size}");
    }
}

#[test]
fn a_validator_that_is_too_large_to_be_passed_over_does_not_keep_others_from_it() {
    let params = Params { pass_over_ms: TimeMs(MINUTE_MS), ..Params::local() };
    let mut world = LedgerWorld::with(params, &[("large", 400), ("small", 100), ("other", 500)]);
    without(&mut world, &["large", "small"], 1);
    assert_eq!(passed_over(&world), ["small"]);
}

/// As in a rolling upgrade. Only one of four can be passed over.
#[test]
fn a_validator_that_is_back_makes_room_for_the_next_that_is_away() {
    let mut world = with_real_waits(4);
    without(&mut world, &["d"], 20);
    assert_eq!(wait_ms(&world, "d"), 16 * MINUTE_MS);
    assert_eq!(without(&mut world, &["c"], 1), 1);
    assert_eq!(passed_over(&world), ["c"]);
    assert_eq!(world.row("d").absence, None);
}

#[test]
fn no_report_ends_a_wait_and_a_snapshot_keeps_it() {
    let mut world = with_real_waits(4);
    miss_a_turn(&mut world, "d");
    world.block(&[world.report("d", None, Vec::new())]);
    world.state = world.reloaded();
    assert_eq!(world.row("d").availability, Availability::Available);
    assert_eq!(passed_over(&world), ["d"]);
}

/// Nobody has attested, so no seat can be late.
#[test]
fn jobs_do_not_wait_for_a_validator_that_has_missed_its_turn() {
    let mut world = LedgerWorld::new();
    world.tell(["mallory"], SeatBehaviour::Silent);
    let running = world.submit_to(&["mallory"]);
    assert_eq!(world.holders(running).len(), 2);
    miss_a_turn(&mut world, "mallory");
    assert_eq!(world.holders(running).len(), 3);
    assert_eq!(world.seat(running, "mallory").state, SeatState::Open, "it may still attest");
    world.step();
    assert_eq!(world.phase(running), JobPhase::Final);

    let later = world.submit_many("client-0", &world.spec("m"), 20);
    assert!(later.iter().all(|job| !world.holders(*job).contains(&"mallory".to_owned())));
}

#[test]
fn a_members_chain_has_no_jail() {
    let mut world = of_equals(12).closed();
    without(&mut world, &["a"], 25);
    assert_eq!(wait_ms(&world, "a"), 5 * MINUTE_MS);
    assert_eq!(jailed(&world), 0);
}

#[test]
fn a_running_validator_whose_turns_are_disturbed_is_not_jailed() {
    let mut world = of_equals(12);
    world.block_ms = BLOCK_MS;
    for _ in 0..10 {
        miss_a_turn(&mut world, "a");
        let report = world.report("a", None, Vec::new());
        block_without(&mut world, &["a"], &[report]);
    }
    assert_eq!(wait_ms(&world, "a"), 5 * MINUTE_MS);
    assert_eq!(jailed(&world), 0);
}

/// A miss does not make it silent, so its reports have no news.
#[test]
fn a_drained_validator_shows_once_in_each_wait_that_it_runs() {
    let mut world = of_equals(12);
    world.block_ms = BLOCK_MS;
    let drained = HostStatus::Unavailable(UnavailableReason::Drained);
    world.block(&[world.report("a", Some(drained), Vec::new())]);
    for _ in 0..10 {
        miss_a_turn(&mut world, "a");
        assert!(world.state.awaits_report(&world.row("a")));
        let report = world.report("a", None, Vec::new());
        block_without(&mut world, &["a"], &[report]);
        assert_eq!(world.refused(world.report("a", None, Vec::new())), TxError::StaleReport);
    }
    assert_eq!(wait_ms(&world, "a"), 5 * MINUTE_MS);
    assert_eq!(jailed(&world), 0);
}

#[test]
fn a_stopped_validator_is_jailed_and_released_by_its_node() {
    let mut world =
        LedgerWorld::of_equals(10).founded(|genesis| genesis.params.jail_absence_blocks = 300);
    without(&mut world, &["a"], 18);
    let jail = world.row("a").jail.unwrap();
    assert_eq!(world.row("a").bond, Amount::pal(1_000));
    assert!(!world.is_member("a", world.height()));
    assert_eq!(world.refused(activate(&world, "a")), TxError::Jailed { until: jail.until });
    world.step_until(|world| world.state.awaits_heartbeat(&world.validator("a")));
    assert_eq!(world.height(), jail.until);
    let from_the_term = TxBody::Activate(heartbeat(&world, "a", jail.until.minus(1)));
    let error = world.refused(world.session("a", from_the_term));
    assert_eq!(error, TxError::Jailed { until: jail.until });
    world.block(&[activate(&world, "a")]);
    assert!(world.is_member("a", world.height().plus(2)));
}

#[test]
fn reboots_are_not_enough() {
    let mut world = LedgerWorld::of_equals(10);
    for _ in 0..2 {
        without(&mut world, &["a"], 8);
        assert!(wait_ms(&world, "a") > MINUTE_MS);
        without(&mut world, &[], 8);
    }
    assert_eq!(jailed(&world), 0);
}

#[test]
fn at_most_a_tenth_is_jailed() {
    for (size, down, most) in [(12, &["b", "c", "d"][..], 1), (4, &["b"], 0)] {
        let mut world = of_equals(size);
        without(&mut world, down, 25);
        assert_eq!(jailed(&world), most, "of {size}");
    }
}

/// It builds every block, so it decides which reports the chain sees.
#[test]
fn an_attacker_that_fails_all_honest_rounds_gets_nobody_jailed() {
    let mut world = of_equals(12);
    without(&mut world, &["b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"], 25);
    assert_eq!(wait_ms(&world, "b"), 5 * MINUTE_MS);
    assert_eq!(jailed(&world), 0);
}

/// The budget allows one of twelve. The unbonding period is half an hour.
#[test]
fn abandoned_stake_leaves_the_budget_after_an_unbonding_period() {
    let mut world = of_equals(12);
    without(&mut world, &["a", "b"], 35);
    assert_eq!(jailed(&world), 1);
    without(&mut world, &["a", "b"], 15);
    assert_eq!(jailed(&world), 2);
}
