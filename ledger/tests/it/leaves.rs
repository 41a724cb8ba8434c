//! Tests of the state's leaves, the key-value pairs of its Merkle tree: a state that is loaded from
//! its stored leaves equals the original, and a job's leaf can be proved against the state root.

use ledger::{LoadError, State};
use std::collections::BTreeMap;

use crate::world::{Conduct, World};

/// A chain with four ended jobs, one live job and a validator that reveals wrong results.
fn busy_world() -> World {
    let mut world = World::new();
    world.tell(["mallory"], Conduct::Bad(9));
    for round in 0..4 {
        let job = world.submit(world.spec(&format!("model {round}")));
        world.run(job);
    }
    world.submit(world.spec("still queued"));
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
    let mut other = World { state: loaded, ..busy_world() };
    for _ in 0..60 {
        let live = world.state.live_jobs();
        assert_eq!(live, other.state.live_jobs());
        let messages: Vec<_> = live.iter().flat_map(|job| world.seat_messages(*job)).collect();
        world.block(&messages);
        other.block(&messages);
        assert_eq!(world.state.root(), other.state.root());
    }
}

#[test]
fn changes_of_each_block_replay_to_the_same_leaves() {
    let mut world = World::new();
    let mut stored: BTreeMap<Vec<u8>, Vec<u8>> = world.state.leaves().collect();
    let job = world.submit(world.spec("m"));
    let mut apply_changes = |world: &World| {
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
        let messages = world.seat_messages(job);
        world.block(&messages);
        apply_changes(&world);
    }
}

#[test]
fn invalid_leaves_are_refused() {
    let world = World::new();
    let load = |extra: (Vec<u8>, Vec<u8>)| {
        let leaves = world.state.leaves().chain([extra]);
        State::from_leaves(&world.genesis, leaves).unwrap_err()
    };
    assert_eq!(load((vec![9, 0], vec![])), LoadError::UnknownLeaf(vec![9, 0]));
    assert_eq!(load((vec![1, 0], vec![])), LoadError::Malformed(vec![1, 0]));
    assert_eq!(load((vec![1, 0], vec![0; 40_000])), LoadError::TooLong { len: 40_000 });
    let no_leaves: [(Vec<u8>, Vec<u8>); 0] = [];
    assert_eq!(State::from_leaves(&world.genesis, no_leaves).unwrap_err(), LoadError::Incomplete);
}

#[test]
fn job_records_verify_against_the_state_root() {
    let mut world = World::new();
    let job = world.submit(world.spec("m"));
    world.run(job);
    let proven = world.state.prove_job(&job).unwrap();
    let root = world.header(&[]).state_root;
    let verify =
        |job, record: &[u8]| ledger::receipt::verify_job_record(&root, job, record, &proven.proof);
    let head = verify(&job, &proven.record).unwrap();
    assert_eq!(head.seats.len(), 3);
    for index in 0..proven.record.len() {
        let mut forged = proven.record.clone();
        forged[index] ^= 1;
        assert!(verify(&job, &forged).is_err(), "byte {index}");
    }
    assert!(verify(&protocol::digest::JobId::ZERO, &proven.record).is_err());
}
