//! Tests of activation: bonded stake gives voting power only after the validator's node has sent a
//! heartbeat, which proves that the node runs and holds the validator's keys.

use palisade_ledger::TxError;
use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::events::Event;
use palisade_protocol::keys::Signature;
use palisade_protocol::tx::{Heartbeat, TxBody};
use palisade_protocol::units::Amount;

use crate::staking::{activate, heartbeat, registration};
use crate::world::LedgerWorld;

fn power(world: &LedgerWorld, name: &str) -> Amount {
    let id = world.validator(name);
    let active = world.state.active_validators();
    let found = active.iter().find(|(other, _)| *other == id);
    found.map_or(Amount::ZERO, |(_, stake)| *stake)
}

fn bond(world: &mut LedgerWorld, operator: &str, pal: u64) {
    let amount = Amount::pal(pal);
    let tx = world.bond_own(operator, amount);
    world.block(&[tx]);
}

/// A chain on which the validator `late` has registered with 3,000 PAL and its activation delay has
/// passed. The four other validators hold 4,000 PAL together.
fn with_newcomer() -> LedgerWorld {
    let mut world = LedgerWorld::new();
    world.names.push("late".to_owned());
    let tx = registration(&world, "late", "rich", 3_000);
    world.block(&[tx]);
    world.blocks(5);
    world
}

#[test]
fn a_newcomer_whose_node_never_ran_has_no_power() {
    let mut world = with_newcomer();
    world.blocks(30);
    assert_eq!(power(&world, "late"), Amount::ZERO);
    assert_eq!(world.state.validator_set(world.height()).unwrap().len(), 4);
    world.block(&[activate(&world, "late")]);
    assert_eq!(power(&world, "late"), Amount::pal(3_000));
    let validator = world.validator("late");
    let stake = Amount::pal(3_000);
    assert!(world.events.contains(&Event::Activated { validator, stake }));
    assert_eq!(world.refused(activate(&world, "late")), TxError::AlreadyActive);
}

#[test]
fn heartbeats_must_be_recent_complete_and_of_the_same_validator() {
    let mut world = LedgerWorld::new();
    world.names.push("late".to_owned());
    let tx = registration(&world, "late", "rich", 3_000);
    world.block(&[tx]);
    world.blocks(4);
    let early = world.refused(activate(&world, "late"));
    assert!(matches!(early, TxError::StaleHeartbeat { .. }), "{early}");
    world.blocks(110);
    let good = heartbeat(&world, "late", world.height());
    let activation_tx = |world: &LedgerWorld, name: &str, body: Heartbeat| {
        world.session(name, TxBody::Activate(body))
    };
    let old = heartbeat(&world, "late", world.height().minus(100));
    let unknown = Heartbeat { block: BlockId(sha256(b"fork")), ..good };
    for body in [old, unknown] {
        let error = world.refused(activation_tx(&world, "late", body));
        assert!(matches!(error, TxError::StaleHeartbeat { .. }), "{error}");
    }
    let mut bad_consensus = good;
    let mut bad_session = good;
    bad_consensus.consensus = Signature([3; 64]);
    bad_session.session = good.consensus;
    let other = heartbeat(&world, "alice", world.height());
    for body in [bad_consensus, bad_session, other] {
        assert_eq!(world.refused(activation_tx(&world, "late", body)), TxError::BadHeartbeat);
    }
    // The transaction applies to its sender, and all of bob's stake is already active.
    assert_eq!(world.refused(activation_tx(&world, "bob", good)), TxError::AlreadyActive);
    let wallet = world.wallet("rich", TxBody::Activate(good));
    assert_eq!(world.refused(wallet).code(), "tx.wrong_key");
}

/// Goal: added stake, however small, gives no power until a new heartbeat. Method: the operator
/// bonds 1 PAL five times and replays the old heartbeat after each bond.
#[test]
fn every_bond_waits_for_a_later_heartbeat() {
    let mut world = with_newcomer();
    let first_activation = activate(&world, "late");
    world.block(std::slice::from_ref(&first_activation));
    for round in 1..6 {
        bond(&mut world, "rich", 1);
        assert_eq!(power(&world, "late"), Amount::pal(3_000));
        assert_eq!(world.row("late").bond, Amount::pal(3_000 + round));
        let error = world.refused(first_activation.clone());
        assert!(matches!(error, TxError::StaleHeartbeat { .. }), "{error}");
    }
    world.block(&[activate(&world, "late")]);
    assert_eq!(power(&world, "late"), Amount::pal(3_005));
}

/// Validators that register in the same block each need their own heartbeat.
#[test]
fn newcomers_of_one_height_are_activated_one_by_one() {
    let mut world = LedgerWorld::new();
    world.names.extend(["x", "y"].map(str::to_owned));
    let txs =
        [registration(&world, "x", "rich", 2_000), registration(&world, "y", "client-1", 2_000)];
    world.block(&txs);
    world.blocks(5);
    world.block(&[activate(&world, "x")]);
    assert_eq!(power(&world, "x"), Amount::pal(2_000));
    assert_eq!(power(&world, "y"), Amount::ZERO);
}

/// Unbonding takes inactive stake first.
#[test]
fn inactive_stake_is_taken_first() {
    let mut world = LedgerWorld::new();
    bond(&mut world, "alice/operator", 500);
    let amount = Amount::pal(600);
    let tx = world.unbond_own("alice/operator", amount);
    world.block(&[tx]);
    assert_eq!(power(&world, "alice"), Amount::pal(900));
    let error = world.refused(activate(&world, "alice"));
    assert_eq!(error, TxError::AlreadyActive);
}
