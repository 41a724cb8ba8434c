//! Jail for missed turns to propose, and its cap.

use palisade_ledger::TxError;
use palisade_protocol::tx::TxBody;
use palisade_protocol::units::{Amount, Round, TimeMs};

use crate::staking::{activate, heartbeat};
use crate::world::World;

/// Applies blocks of two seconds for this long, in which the rounds of these validators fail.
fn without(world: &mut World, down: &[&str], minutes: u64) {
    world.block_ms = 2_000;
    for _ in 0..minutes * 30 {
        let roster = world.state.roster(world.height().next()).unwrap();
        let is_up =
            |round: &Round| !down.contains(&&*world.name_of(&roster.proposer(*round).unwrap().id));
        let header = world.header_of_round((0..12).map(Round).find(is_up).unwrap(), &[]);
        world.state = world.state.apply(&header, &[]).unwrap().state;
    }
}

fn of_equals(count: usize) -> World {
    World::of_equals(count).founded(|genesis| genesis.params.unbonding_ms = TimeMs(30 * 60_000))
}

fn jailed(world: &World) -> usize {
    world.state.validators.iter().filter(|(_, row)| row.jail.is_some()).count()
}

#[test]
fn a_stopped_validator_is_jailed_and_released_by_its_node() {
    let mut world =
        World::of_equals(10).founded(|genesis| genesis.params.jail_absence_blocks = 300);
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
    let mut world = World::of_equals(10);
    for _ in 0..2 {
        without(&mut world, &["a"], 8);
        assert!(world.row("a").turns.missed.count_ones() >= 10);
        without(&mut world, &[], 8);
    }
    assert_eq!(jailed(&world), 0);
}

#[test]
fn an_attacker_that_fails_honest_rounds_cannot_exceed_the_limit() {
    for (size, most) in [(12, 1), (4, 0)] {
        let mut world = of_equals(size);
        without(&mut world, &["b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"], 25);
        assert_eq!(jailed(&world), most, "of {size}");
    }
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
