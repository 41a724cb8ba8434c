//! Compares the state root with that of the crate `jmt`, an independent Jellyfish Merkle Tree, and
//! checks the example leaves in `docs/protocol/state.md`.

use std::collections::BTreeMap;

use jmt::mock::MockTreeStore;
use jmt::{KeyHash, Sha256Jmt};
use palisade_ledger::State;
use palisade_ledger::root::position;
use palisade_protocol::digest::{ChainId, Digest};
use palisade_protocol::genesis::{Genesis, GenesisAccount, GenesisValidator};
use palisade_protocol::keys::SecretKey;
use palisade_protocol::merkle::Frontier;
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, TimeMs};

use crate::fuzz;

/// A tree of the crate `jmt`, whose hash format the ledger uses.
struct ReferenceTree {
    store: MockTreeStore,
    version: u64,
}

impl ReferenceTree {
    fn new() -> Self {
        let store = MockTreeStore::default();
        Self { store, version: 0 }
    }

    /// Applies a batch of changes as the next version and returns the new root.
    fn update<'a>(
        &mut self,
        changes: impl Iterator<Item = (&'a Vec<u8>, Option<&'a Vec<u8>>)>,
    ) -> Digest {
        let changes = changes.map(|(key, value)| (KeyHash(position(key).0), value.cloned()));
        let (root, batch) =
            Sha256Jmt::new(&self.store).put_value_set(changes, self.version).unwrap();
        self.store.write_tree_update_batch(batch).unwrap();
        self.version += 1;
        Digest(root.0)
    }
}

/// Goal: another implementation computes the same root from the same leaves. Method: after each of
/// 120 random blocks, the changed leaves are applied to the reference tree.
#[test]
fn state_roots_equal_those_of_the_reference_tree() {
    let mut run = fuzz::FuzzedChain::new(11);
    let mut reference = ReferenceTree::new();
    let leaves: Vec<_> = run.world.state.leaves().collect();
    let first = reference.update(leaves.iter().map(|(key, value)| (key, Some(value))));
    assert_eq!(first, run.world.state.root());
    let mut added = 0;
    let mut removed = 0;
    for _ in 0..120 {
        run.block();
        let changes = &run.world.last.as_ref().unwrap().changes;
        added += changes.iter().filter(|change| change.value.is_some()).count();
        removed += changes.iter().filter(|change| change.value.is_none()).count();
        let root = reference.update(changes.iter().map(|c| (&c.key, c.value.as_ref())));
        let height = run.world.height();
        assert_eq!(root, run.world.state.root(), "height {height}");
    }
    assert!(added > 3_000 && removed > 100, "{added} put, {removed} removed");
}

fn public(byte: u8) -> palisade_protocol::keys::PublicKey {
    SecretKey::from_bytes(&[byte; 32]).unwrap().public()
}

/// The genesis state that `docs/protocol/state.md` uses as its example.
fn documented_state() -> State {
    let genesis = Genesis {
        chain_id: ChainId::of_genesis(b"palisade-local"),
        chain_name: "palisade-local".to_owned(),
        time_ms: TimeMs(1_790_000_000_000),
        conformance: palisade_protocol::digest::Digest::ZERO,
        history: Frontier::new(),
        models: Vec::new(),
        members: Vec::new(),
        listings: Vec::new(),
        protocol: 1,
        reward_pool: Amount::ZERO,
        treasury: Amount::ZERO,
        guardian: None,
        params: Params::local(),
        accounts: vec![GenesisAccount {
            address: public(1).address(),
            balance: Amount::pal(5_000),
        }],
        validators: vec![GenesisValidator {
            moniker: "alice".to_owned(),
            operator: public(1).address(),
            consensus_pk: public(2),
            session_pk: public(3),
            peer_id: "16Uiu2HAm".to_owned(),
            self_bond: Amount::pal(1_000),
            payout: None,
        }],
    };
    State::genesis(&genesis).unwrap()
}

/// Goal: `docs/protocol/state.md` lists the real leaves and root of its example chain, and the
/// reference tree computes the same root from them.
#[test]
fn the_published_leaves_are_the_real_ones() {
    let page = include_str!("../../../../docs/protocol/state.md");
    let state = documented_state();
    let mut expected = String::new();
    for (key, value) in state.leaves() {
        let key = hex::encode(key);
        let value = hex::encode(value);
        expected.push_str(&format!("{key} {value}\n"));
    }
    expected.push_str(&format!("root {}\n", state.root()));
    assert!(page.contains(&expected), "docs/protocol/state.md must hold\n{expected}");
    let listed: BTreeMap<Vec<u8>, Vec<u8>> = expected
        .lines()
        .filter_map(|line| line.split_once(' '))
        .filter_map(|(key, value)| Some((hex::decode(key).ok()?, hex::decode(value).ok()?)))
        .collect();
    assert_eq!(listed.len(), 10);
    let leaves = listed.iter().map(|(key, value)| (key, Some(value)));
    assert_eq!(ReferenceTree::new().update(leaves), state.root());
}
