//! Tests of the state's leaves, the key-value pairs of its Merkle tree: a state that is loaded from
//! its stored leaves equals the original, and an account can be proved against the state root.

use palisade_ledger::state_proof::{ProvenRecord, verify_account};
use palisade_ledger::{LoadError, State};
use std::collections::BTreeMap;

use crate::seats::SeatBehaviour;
use crate::world::{LedgerWorld, address};

/// A chain with four ended jobs, one live job and a validator with a held slash.
fn busy_world() -> LedgerWorld {
    let mut world = LedgerWorld::new();
    for name in ["alice", "bob", "carol", "mallory"] {
        if name == "mallory" {
            world.tell([name], SeatBehaviour::Wrong(9));
        }
        let job = world.submit_to(&[name]);
        world.run(job);
    }
    world.submit(world.spec("still running"));
    world
}

#[test]
fn a_state_loaded_from_leaves_has_the_same_root_now_and_later() {
    let mut world = busy_world();
    let loaded = State::from_leaves(&world.genesis, world.state.leaves()).unwrap();
    assert_eq!(loaded.root(), world.state.root());
    assert!(loaded.leaves().eq(world.state.leaves()));
    let mut backwards: Vec<_> = world.state.leaves().collect();
    let mut pairs = backwards.windows(2);
    assert!(pairs.all(|pair| pair[0].0 < pair[1].0), "leaves are sorted by key, as in snapshots");
    backwards.reverse();
    assert_eq!(State::from_leaves(&world.genesis, backwards).unwrap().root(), world.state.root());
    let mut other = LedgerWorld { state: loaded, ..busy_world() };
    for _ in 0..60 {
        assert!(world.state.live_jobs().eq(other.state.live_jobs()));
        let messages = world.reports();
        world.select_block(&messages);
        other.select_block(&messages);
        assert_eq!(world.state.root(), other.state.root());
    }
}

#[test]
fn changes_of_each_block_replay_to_the_same_leaves() {
    let mut world = LedgerWorld::new();
    let mut stored: BTreeMap<Vec<u8>, Vec<u8>> = world.state.leaves().collect();
    let job = world.submit(world.spec("m"));
    let mut apply_changes = |world: &LedgerWorld| {
        for change in &world.last.as_ref().unwrap().changes {
            match &change.value {
                Some(value) => stored.insert(change.key.clone(), value.clone()),
                None => stored.remove(&change.key),
            };
        }
        assert_eq!(stored.clone().into_iter().collect::<Vec<_>>(), {
            let mut leaves: Vec<_> = world.state.leaves().collect();
            leaves.sort();
            leaves
        });
    };
    apply_changes(&world);
    while !world.phase(job).is_end() {
        world.step();
        apply_changes(&world);
    }
}

#[test]
fn invalid_leaves_are_refused() {
    let world = LedgerWorld::new();
    let load = |extra: (Vec<u8>, Vec<u8>)| {
        let leaves = world.state.leaves().chain([extra]);
        State::from_leaves(&world.genesis, leaves).unwrap_err()
    };
    assert_eq!(load((vec![9, 0], vec![])), LoadError::UnknownLeaf(vec![9, 0]));
    assert_eq!(load((vec![1, 0], vec![])), LoadError::Malformed(vec![1, 0]));
    assert_eq!(load((vec![1, 0], vec![0; 70_000])), LoadError::TooLong { len: 70_000 });
    let no_leaves: [(Vec<u8>, Vec<u8>); 0] = [];
    assert_eq!(State::from_leaves(&world.genesis, no_leaves).unwrap_err(), LoadError::Incomplete);
}

#[test]
fn an_account_or_its_absence_verifies_against_the_state_root() {
    let mut world = LedgerWorld::new();
    let prove = |world: &LedgerWorld, name| world.state.prove_account(&address(name));
    let stale = prove(&world, "client-0");
    world.submit(world.spec("m"));
    let root = world.header(&[]).state_root;
    let nonce = |name, proven: &ProvenRecord| {
        let account =
            verify_account(&root, &address(name), proven.record.as_deref(), &proven.proof);
        account.ok().map(|account| account.nonce)
    };
    let present = prove(&world, "client-0");
    let absent = prove(&world, "nobody");
    assert_eq!((nonce("client-0", &present), nonce("nobody", &absent)), (Some(1), Some(0)));
    for index in 0..present.record.as_ref().unwrap().len() {
        let mut forged = present.clone();
        forged.record.as_mut().unwrap()[index] ^= 1;
        assert_eq!(nonce("client-0", &forged), None, "byte {index}");
    }
    for forged in [stale, absent, prove(&world, "rich"), ProvenRecord { record: None, ..present }] {
        assert_eq!(nonce("client-0", &forged), None, "{forged:?}");
    }
}
