//! Validator sets: who is a member, how much state a change adds, and how long past sets can be
//! looked up. The state stores one row in `powers` for each change of a voting power, and rebuilds
//! the sets from these rows.

use palisade_ledger::{State, TxError};
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::Tx;
use palisade_protocol::units::{Amount, Height};
use palisade_protocol::validators::ValidatorSet;

use crate::founders::genesis_of;
use crate::staking::{self, activate, registration};
use crate::world::LedgerWorld;

const NAMES: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];

fn world() -> LedgerWorld {
    let stakes: Vec<_> = NAMES.iter().map(|name| (*name, 1_000)).collect();
    LedgerWorld::with(Params::local(), &stakes)
}

fn bond(world: &LedgerWorld, name: &str, amount: Amount) -> Verified<Tx> {
    world.bond_own(&format!("{name}/operator"), amount)
}

fn unbond(world: &LedgerWorld, name: &str, amount: Amount) -> Verified<Tx> {
    world.unbond_own(&format!("{name}/operator"), amount)
}

/// The size of the state in bytes, without the records that every block writes (module 0).
fn state_bytes(world: &LedgerWorld) -> usize {
    let leaves = world.state.leaves();
    leaves
        .filter(|(key, _)| !key.starts_with(&[0]))
        .fold(0, |sum, (key, value)| sum + key.len() + value.len())
}

/// Goal: a validator that changes its stake repeatedly adds no more state than its fees pay for.
/// Method: one of twelve validators bonds forty times. Each change must add fewer bytes than its
/// transaction has.
#[test]
fn a_changed_bond_does_not_store_a_whole_set() {
    let mut world = world();
    world.blocks(3);
    let mut before = state_bytes(&world);
    for round in 0..40 {
        let tx = bond(&world, "a", Amount::pal(1));
        let tx_bytes = tx.byte_len();
        // Added stake counts only after a heartbeat. This one activates the previous round's bond.
        let heartbeat = (round > 0).then(|| crate::staking::activate(&world, "a"));
        world.block(&heartbeat.into_iter().chain([tx]).collect::<Vec<_>>());
        let grown = state_bytes(&world) - before;
        assert!(grown < tx_bytes, "{grown} bytes of state for a transaction of {tx_bytes}");
        before = state_bytes(&world);
    }
    // Twelve rows come from genesis. The last of the forty bonds has not been activated.
    assert_eq!(world.state.powers.len(), 12 + 39);
    assert_eq!(world.state.recent_sets().count(), 3);
}

#[test]
fn changes_below_a_hundredth_of_the_minimum_bond_are_refused() {
    let mut world = world();
    let min_change = Amount::pal(1);
    for amount in [Amount(1), Amount(999_999)] {
        let error = TxError::BondChangeTooSmall { amount, min: min_change };
        let tx = bond(&world, "a", amount);
        assert_eq!(world.refused(tx), error);
        let tx = unbond(&world, "a", amount);
        assert_eq!(world.refused(tx), error);
    }
    world.block(&[bond(&world, "a", min_change), unbond(&world, "b", min_change)]);
}

/// Goal: the set of each recent height is rebuilt correctly, both by a running state and by one
/// that is loaded from its Merkle leaves. Rows that no rule needs any more are deleted.
#[test]
fn old_sets_are_rebuilt_from_powers_and_then_forgotten() {
    let mut world = world();
    let mut expected_sets: Vec<(Height, ValidatorSet)> = Vec::new();
    let mut record_set = |world: &LedgerWorld| {
        let height = world.height();
        let set = world.state.validator_set(height).unwrap().clone();
        expected_sets.push((height, set));
    };
    for round in 0..30 {
        let name = NAMES[round % 5];
        let txs = match round % 3 {
            0 => vec![bond(&world, name, Amount::pal(3))],
            1 => vec![unbond(&world, name, Amount::pal(2))],
            _ if round == 20 => vec![unbond(&world, "k", Amount::pal(1_000))],
            _ if round == 23 => {
                let height = world.height();
                vec![crate::evidence::double_vote(&world, "l", height)]
            }
            _ => Vec::new(),
        };
        world.block(&txs);
        record_set(&world);
    }
    let loaded = State::from_leaves(&world.genesis, world.state.leaves()).unwrap();
    for state in [&world.state, &loaded] {
        for (height, set) in &expected_sets {
            assert_eq!(state.set_at(*height).as_ref(), Some(set), "height {height}");
            for member in set.members() {
                let found = state.member_at(*height, &member.consensus_key);
                assert_eq!(found, Some(*member));
            }
        }
        let history = state.set_history();
        for (height, set) in &expected_sets {
            let at = history.iter().rev().find(|(from, _)| from <= height);
            assert_eq!(at.map(|(_, set)| set), Some(set), "height {height}");
        }
        for ahead in 0..3 {
            let height = world.height().plus(ahead);
            assert_eq!(state.validator_set(height), world.state.validator_set(height));
            assert!(state.validator_set(height).is_some());
        }
        assert_eq!(state.validator_set(world.height().plus(3)), None);
        assert_eq!(state.set_at(world.height().plus(3)), None);
    }
    let session = crate::world::key("a/session").public();
    assert_eq!(
        world.state.member_at(Height(3), &session),
        None,
        "a session key is not a consensus key"
    );
    let exited_key = crate::world::key("k/consensus").public();
    assert!(world.state.member_at(Height(3), &exited_key).is_some());
    // Once the old rows have expired, one row remains for each validator except `k` and `l`.
    world.blocks(1_060 + world.state.params().scaled_blocks(64));
    assert_eq!(world.state.powers.len(), 10);
    assert_eq!(world.state.set_at(Height(3)), None, "the set is too old to be rebuilt");
    assert_eq!(world.state.member_at(Height(3), &exited_key), None);
}

/// The genesis state has the validator sets of heights 1 and 2, and no others.
#[test]
fn genesis_fixes_the_first_two_sets() {
    let genesis = genesis_of(Params::local(), &[("a", 1_000)]);
    let state = State::genesis(&genesis).unwrap();
    assert_eq!(state.validator_set(Height(0)), None);
    assert_eq!(state.set_at(Height(0)), None);
    assert_eq!(state.validator_set(Height(1)).unwrap().len(), 1);
    assert_eq!(state.set_at(Height(2)), state.validator_set(Height(2)).cloned());
    assert_eq!(state.validator_set(Height(3)), None);
}

#[test]
fn the_set_has_the_largest_stakes_and_the_lower_id_wins_a_tie() {
    let mut params = Params::local();
    params.validators_max = 3;
    let mut world = LedgerWorld::with(params, &[("a", 500), ("b", 500)]);
    world.names.extend(["x", "y", "z"].map(str::to_owned));
    for (name, operator, pal) in
        [("x", "rich", 300), ("y", "client-0", 300), ("z", "client-1", 200)]
    {
        world.block(&[registration(&world, name, operator, pal)]);
    }
    world.blocks(5);
    let heartbeats = ["x", "y", "z"].map(|name| activate(&world, name));
    world.block(&heartbeats);
    world.blocks(3);
    let set = world.state.validator_set(world.height()).unwrap().clone();
    let third = world.validator("x").min(world.validator("y"));
    assert_eq!(set.len(), 3);
    assert!(set.get(&third).is_some() && set.get(&world.validator("z")).is_none());
    let tx = staking::bond(&world, "client-1", 101);
    world.block(&[tx]);
    world.block(&[activate(&world, "z")]);
    let later = world.state.validator_set(world.height().plus(2)).unwrap();
    assert!(later.get(&world.validator("z")).is_some() && later.get(&third).is_none());
}

#[test]
fn the_last_set_stays_in_force_when_no_validator_is_active() {
    let mut world = LedgerWorld::with(Params::local(), &[("a", 100), ("b", 100)]);
    let txs =
        [staking::unbond(&world, "a/operator", 100), staking::unbond(&world, "b/operator", 100)];
    world.block(&txs);
    world.blocks(5);
    assert_eq!(world.state.validator_set(world.height()).unwrap().len(), 2);
}
