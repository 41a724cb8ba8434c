//! Slashing and jailing for wrong results and for absence, with exact amounts. `Amount(n)` counts
//! upal, millionths of a PAL.
//!
//! A job has a committee of three *seats*, and each seat locks a *seat bond* of its validator. If
//! their results differ, the remaining validators run the job as *whole-set members*, and the
//! majority decides. `Conduct::Bad` makes a validator reveal a wrong result.

use ledger::jobs::Phase;
use protocol::digest::ValidatorId;
use protocol::events::{Event, JailCause, Offence};
use protocol::params::Params;
use protocol::units::Amount;

use crate::staking::unbond;
use crate::world::{Conduct, World};

/// Reward of one seat for a test job: 10,000 upal for taking part, and 5,000 for the fuel.
const SEAT_REWARD: u64 = 15_000;

/// All slashes so far, as `(validator, offence, slashed amount, burned part)`.
fn slashed(world: &World) -> Vec<(ValidatorId, Offence, Amount, Amount)> {
    let slashes = world.events.iter().filter_map(|event| match event {
        Event::Slashed { validator, offence, amount, burned, .. } => {
            Some((*validator, *offence, *amount, *burned))
        }
        _ => None,
    });
    slashes.collect()
}

/// The faulty validator loses 5 % of its 1,000 PAL, which is more than the seat bond of 5 PAL. The
/// slash pays the whole-set member and the client's cost of the job, and the rest is burned.
#[test]
fn a_wrong_result_costs_five_percent_and_the_client_is_compensated() {
    let mut world = World::new();
    let job = world.run_with_seat("mallory", Conduct::Bad(9));
    assert_eq!(world.phase(job), Phase::Resolved);
    let mallory = world.validator("mallory");
    // The client pays the two correct seats and a protocol fee of 2 %.
    let cost = 2 * SEAT_REWARD + 600;
    let burned = 50_000_000 - SEAT_REWARD - cost;
    assert_eq!(
        slashed(&world),
        [(mallory, Offence::WrongResult, Amount(50_000_000), Amount(burned))]
    );
    assert_eq!(world.row("mallory").bonded, Amount::pal(950));
    let amounts = world.head(job).amounts;
    assert_eq!((amounts.paid, amounts.fee), (Amount(2 * SEAT_REWARD), Amount(600)));
    assert_eq!(amounts.compensated, Amount(cost));
    assert_eq!(
        amounts.refunded.0 + amounts.compensated.0,
        amounts.locked.0,
        "the client gets its whole escrow back"
    );
    let jail = world.row("mallory").jail.unwrap();
    assert_eq!(jail.cause, JailCause::WrongResult);
    assert_eq!(jail.until, world.height().plus(40));
    assert_eq!(world.row("mallory").seat_locked, Amount::ZERO);
    for honest in ["alice", "bob", "carol"] {
        assert_eq!(world.row(honest).bonded, Amount::pal(1_000));
    }
}

/// The seat bond is 60 PAL here, and 5 % of the stake is 50 PAL.
#[test]
fn the_seat_bond_is_slashed_if_it_exceeds_five_percent() {
    let mut params = Params::local();
    params.seat_bond_min = Amount::pal(60);
    params.self_bond_min = Amount::pal(120);
    let mut world = World::with_params(params);
    world.run_with_seat("mallory", Conduct::Bad(9));
    assert_eq!(world.row("mallory").bonded, Amount::pal(940));
}

/// The client gets a quarter of the slash at most, even if the job cost it more.
#[test]
fn the_client_gets_a_quarter_at_most() {
    let mut params = Params::local();
    params.seat_base = Amount::pal(40);
    params.seat_bond_multiple = 0;
    let mut world = World::with_params(params);
    let job = world.run_with_seat("mallory", Conduct::Bad(9));
    let amounts = world.head(job).amounts;
    assert_eq!(amounts.compensated, Amount(12_500_000));
    let voter_from_slash = 37_500_000;
    let seat_reward = 40_005_000;
    assert_eq!(
        amounts.paid.0,
        2 * seat_reward + (seat_reward - voter_from_slash),
        "escrow pays the rest of the whole-set member's reward"
    );
    let (_, _, _, burned) = slashed(&world)[0];
    assert_eq!(burned, Amount::ZERO, "nothing is left to burn");
}

#[test]
fn wrong_whole_set_members_lose_half_a_percent_and_are_not_jailed() {
    let mut world = World::of_equals(8);
    let (job, names) = world.draw("m");
    let voter = world.unseated(&names);
    world.tell([&names[0], &voter], Conduct::Bad(9));
    assert_eq!(world.run(job), Phase::Resolved);
    assert_eq!(world.row(&names[0]).bonded, Amount::pal(950));
    assert_eq!(world.row(&voter).bonded, Amount::pal(995));
    assert_eq!(world.row(&voter).jail, None);
    let slashes: Vec<_> =
        slashed(&world).iter().map(|(_, offence, amount, _)| (*offence, *amount)).collect();
    assert_eq!(
        slashes,
        [(Offence::WrongResult, Amount::pal(50)), (Offence::WrongEscalationVote, Amount::pal(5))]
    );
}

/// After the third wrong result, the remaining stake starts to unbond. Each slash takes 5 % of the
/// stake that the previous one has left.
#[test]
fn the_second_wrong_result_doubles_the_jail_term_and_the_third_expels() {
    let mut world = World::new();
    for (term, wrong_results) in [(40_u64, 1), (80, 2)] {
        world.run_with_seat("mallory", Conduct::Bad(9));
        let row = world.row("mallory");
        assert_eq!(row.wrong_results.len(), wrong_results);
        assert_eq!(row.jail.unwrap().until, world.height().plus(term));
        world.conduct.clear();
        world.blocks(term);
        let unjail = crate::staking::unjail(&world, "mallory", world.height());
        world.block(&[unjail]);
        assert_eq!(world.row("mallory").jail, None);
    }
    world.run_with_seat("mallory", Conduct::Bad(9));
    let row = world.row("mallory");
    assert_eq!(row.exit, Some(ledger::staking::Exit::Gone));
    assert_eq!(row.bonded, Amount::ZERO);
    let entries = world.unbonding("mallory");
    let rest = entries.iter().fold(0, |sum, amount| sum + amount.0);
    assert_eq!(rest, 1_000_000_000 - 50_000_000 - 47_500_000 - 45_125_000);
    assert_eq!(rest, 857_375_000);
}

/// Goal: a validator cannot avoid a slash by unbonding. Method: it unbonds most of its stake after
/// the draw and reveals a wrong result. It loses 5 % of the stake that it was drawn with, taken in
/// proportion from bonded and unbonding stake.
#[test]
fn unbonding_stake_is_slashed_too() {
    let mut world = World::new();
    for _ in 0..40 {
        let (job, committee) = world.draw("m");
        if !committee.contains(&"mallory".to_owned()) {
            world.run(job);
            continue;
        }
        world.block(&[unbond(&world, "mallory/operator", 800)]);
        world.tell(["mallory"], Conduct::Bad(9));
        assert_eq!(world.run(job), Phase::Resolved);
        let (_, _, amount, _) = slashed(&world)[0];
        assert_eq!(amount, Amount::pal(50));
        assert_eq!(world.row("mallory").bonded, Amount::pal(190));
        assert_eq!(world.unbonding("mallory"), [Amount::pal(760)]);
        return;
    }
    panic!("mallory was never drawn");
}

/// A validator that misses three of its last twenty seats is jailed, unless less than two thirds of
/// the stake would remain active.
#[test]
fn absence_jails_but_never_below_two_thirds() {
    let mut world = World::new();
    world.tell(["carol", "mallory"], Conduct::Silent);
    for round in 0..30 {
        let job = world.submit(world.spec(&format!("m{round}")));
        world.run(job);
    }
    let jailed = |name: &str| {
        world.events.iter().any(|event| {
            matches!(event, Event::Jailed { validator, cause: JailCause::Absence, .. }
                if *validator == world.validator(name))
        })
    };
    assert!(
        jailed("carol") != jailed("mallory"),
        "exactly one of the two absent validators is jailed"
    );
    assert!(!jailed("alice") && !jailed("bob"));
    assert!(world.state.validator_set(world.height().plus(2)).unwrap().len() >= 3);
    assert_eq!(world.row("carol").bonded, Amount::pal(1_000), "absence costs no stake");
}

#[test]
fn jail_takes_effect_two_blocks_later() {
    let mut world = World::new();
    world.run_with_seat("mallory", Conduct::Bad(9));
    let at = world.height();
    let is_member = |height| world.is_member("mallory", height);
    assert!(is_member(at) && is_member(at.plus(1)) && !is_member(at.plus(2)));
    assert_eq!(world.state.validator_set(at.plus(3)), None, "this set is not decided yet");
}
