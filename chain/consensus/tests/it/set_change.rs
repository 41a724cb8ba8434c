//! Tests that consensus continues when the validator set or a validator's key changes.

use std::collections::BTreeSet;

use palisade_protocol::keys::PublicKey;
use palisade_protocol::units::Height;
use palisade_protocol::validators::{ValidatorEntry, ValidatorSet};

use crate::world::{ConsensusWorld, InjectedFaults, member, members, secret};

/// Four validators. From height 6 on, node 4 replaces node 0.
fn set_with_replaced_member(height: Height) -> ValidatorSet {
    if height < Height(6) {
        return members(4);
    }
    ValidatorSet::new((1..5).map(|index| member(index, 10)).collect())
}

/// Goal: a new validator signs only from the height at which it joins, and a removed one follows
/// the chain without signing. The driver announces the set of height h+2 when it commits height h.
#[test]
fn set_change_at_h_plus_two() {
    let mut world = ConsensusWorld::new(
        5,
        31,
        InjectedFaults { set: set_with_replaced_member, ..InjectedFaults::default() },
    );
    world.boot_all();
    assert!(world.run_until(60_000, |w| (0..5).all(|n| w.tip(n) >= Height(12))));
    let signers = |height: u64| {
        let (_, certificate) = &world.nodes[1].blocks[&Height(height)];
        certificate.signatures.iter().map(|part| part.signer).collect::<Vec<_>>()
    };
    let key = |index| crate::world::secret(index).public();
    assert!((1..6).all(|h| !signers(h).contains(&key(4))));
    assert!((6..=12).all(|h| !signers(h).contains(&key(0))));
    assert!((6..=12).any(|h| signers(h).contains(&key(4))), "the newcomer signs");
}

/// The index of the secret key that node 0 uses from `ROTATED_AT` on.
const NEW_KEY: usize = 9;
const ROTATED_AT: Height = Height(8);

/// Four validators. Node 0 has a new consensus key from `ROTATED_AT` on.
fn set_with_rotated_key(height: Height) -> ValidatorSet {
    let rotated = member(0, 10).id;
    let members = members(4).members().to_vec();
    let entry = |mut entry: ValidatorEntry| {
        if entry.id == rotated && height >= ROTATED_AT {
            entry.consensus_key = secret(NEW_KEY).public();
        }
        entry
    };
    ValidatorSet::new(members.into_iter().map(entry).collect())
}

/// Goal: a validator changes its key without missing a height. Method: the test gives the machine
/// the new key after the last height of the old key is committed.
#[test]
fn a_key_is_replaced_between_two_heights() {
    let faults = InjectedFaults { set: set_with_rotated_key, ..InjectedFaults::default() };
    let mut world = ConsensusWorld::new(4, 33, faults);
    world.boot_all();
    assert!(world.run_until(60_000, |w| w.tip(0) == ROTATED_AT.previous()));
    let machine = world.nodes[0].machine.as_mut().unwrap();
    assert_eq!(machine.height(), ROTATED_AT.previous());
    machine.replace_key(secret(NEW_KEY).public());
    assert_eq!(machine.next_key(), Some(secret(NEW_KEY).public()));
    assert!(world.run_until(60_000, |w| (0..4).all(|n| w.tip(n) >= Height(20))));
    let heights = |key: PublicKey| -> BTreeSet<Height> {
        let signed = world.signed_by(key).into_iter();
        signed.map(|point| point.height).collect()
    };
    let old = heights(secret(0).public());
    let new = heights(secret(NEW_KEY).public());
    assert_eq!(old.last(), Some(&ROTATED_AT.previous()));
    assert_eq!(new.first(), Some(&ROTATED_AT));
    assert!(world.nodes.iter().all(|node| node.equivocations.is_empty()));
}

/// Goal: the chain advances although members and voting power change at every height.
#[test]
fn set_changes_each_height() {
    let set = |height: Height| {
        let excluded = height.0 % 5;
        ValidatorSet::new(
            (0..5).filter(|i| *i as u64 != excluded).map(|i| member(i, 5 + height.0)).collect(),
        )
    };
    let mut world = ConsensusWorld::new(5, 32, InjectedFaults { set, ..InjectedFaults::default() });
    world.boot_all();
    assert!(world.run_until(60_000, |w| (0..5).all(|n| w.tip(n) >= Height(25))));
}
