//! Tests that the genesis of a successor chain has all money that belongs to somebody, and keeps the
//! shares of power.

use std::collections::BTreeSet;

use palisade_ledger::State;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::light_client::TrustedHeader;
use palisade_protocol::params::Params;
use palisade_protocol::tx::{SetPayout, TxBody};
use palisade_protocol::units::{Amount, Height};

use crate::registry::COMMON_MODEL;
use crate::world::{LedgerWorld, address};

const STAKES: [(&str, u64); 4] =
    [("alice", 1_000), ("bob", 1_000), ("carol", 1_000), ("mallory", 1_000)];

pub(crate) fn successor(world: &LedgerWorld, without: &[&str]) -> (Genesis, State) {
    let without: BTreeSet<_> = without.iter().map(|name| world.validator(name)).collect();
    let text = world.state.successor_genesis(&world.genesis, "next", &without).unwrap();
    let genesis = Genesis::parse(text.as_bytes()).unwrap();
    let state = State::genesis(&genesis).unwrap();
    state.check_invariants().unwrap();
    assert_eq!(Some(TrustedHeader::of_genesis(&genesis).set()), state.validator_set(Height(1)));
    (genesis, state)
}

#[test]
fn escrow_is_refunded_and_the_stake_of_lost_validators_is_released() {
    let mut world = LedgerWorld::with(Params::local(), &STAKES);
    let unbond = world.unbond_own("alice/operator", Amount::pal(10));
    // This stake is never activated.
    let bond = world.bond_own("bob/operator", Amount::pal(20));
    world.block(&[unbond, bond]);
    let job = world.submit(world.spec("open"));
    let client = world.head(job).client;
    let held = world.head(job).amounts.held;
    assert!(held > Amount::ZERO);

    let (genesis, state) = successor(&world, &["carol", "mallory"]);
    let mut bonds: Vec<_> =
        genesis.validators.iter().map(|v| (v.moniker.as_str(), v.power(&genesis.params))).collect();
    bonds.sort_unstable();
    assert_eq!(bonds, [("alice", Amount::pal(990)), ("bob", Amount::pal(1_000))]);
    let gain = |account| state.balance(&account).saturating_sub(world.state.balance(&account));
    assert_eq!(gain(client), held);
    assert_eq!(gain(address("alice/operator")), Amount::pal(10));
    assert_eq!(gain(address("bob/operator")), Amount::pal(20));
    assert_eq!(gain(address("carol/operator")), Amount::pal(1_000));
    let pools = world.state.pools();
    assert_eq!(state.pools().supply, pools.supply.saturating_sub(pools.burned));

    // A transaction of the old chain does not verify on the new one.
    let transfer = world.transfer("alice/operator", "bob/operator", Amount(1));
    assert!(transfer.into_signed().verify(&genesis.chain_id).is_err());
}

#[test]
fn a_successor_is_no_way_out_of_a_held_slash() {
    let mut world = LedgerWorld::with(Params::local(), &STAKES);
    world.contradict("mallory");
    let (genesis, _) = successor(&world, &[]);
    let row = genesis.validators.iter().find(|row| row.moniker == "mallory").unwrap();
    assert_eq!(row.self_bond, Amount::pal(950));
}

/// Goal: stake that no node has activated gets no power by a restart of the chain.
#[test]
fn a_successor_keeps_the_shares_of_power() {
    let mut world = LedgerWorld::with(Params::local(), &STAKES);
    world.raise_bond("alice", 500);
    world.block(&[world.bond_own("mallory/operator", Amount::pal(4_000))]);
    let (genesis, state) = successor(&world, &[]);
    assert_eq!(state.validator_set(Height(1)).unwrap().total_power(), Amount::pal(4_500).0);
    for row in &genesis.validators {
        let before = world.state.scheduled_power(&world.validator(&row.moniker));
        assert_eq!(state.scheduled_power(&row.id(&genesis.chain_id)), before);
    }
}

#[test]
fn a_successor_keeps_payout_addresses_parameters_and_the_reward_pool() {
    let mut world = LedgerWorld::new().rewarding();
    let to = address("payout");
    world.block(&[world.wallet("alice/operator", TxBody::SetPayout(SetPayout { to }))]);
    world.enact(crate::governance::set("seat_base", 15_000));

    let (_, state) = successor(&world, &["carol"]);
    let (id, _) = state.validator_of_operator(&address("alice/operator")).unwrap();
    assert_eq!(state.payout_of(&id), Some(to));
    assert_eq!(state.pools().reward_pool, world.state.pools().reward_pool);
    assert_eq!(state.params(), world.state.params());
}

/// The limit of a genesis file is twice that of a snapshot, so no row may grow by more.
#[test]
fn a_row_of_a_successor_is_shorter_than_twice_its_leaf() {
    let lengths = |world: &LedgerWorld| {
        let genesis = world.state.successor_genesis(&world.genesis, "next", &BTreeSet::new());
        let snapshot = world.state.leaves().map(|(key, value)| 16 + key.len() + value.len());
        (genesis.unwrap().len(), snapshot.fold(0, usize::saturating_add))
    };
    let mut world = LedgerWorld::new();
    let digits_max = palisade_protocol::limits::SUPPLY_MAX.to_string().len();
    for tx in [
        (|world| world.transfer("rich", "new", Amount::pal(9))) as fn(&LedgerWorld) -> _,
        |world| world.push("new", COMMON_MODEL),
    ] {
        let mut idle = world.fork();
        idle.block(&[]);
        world.block(&[tx(&world)]);
        let (genesis_before, snapshot_before) = lengths(&idle);
        let (genesis, snapshot) = lengths(&world);
        // The amount in this row has at least six digits, and the longest has more.
        let row = genesis - genesis_before + digits_max - 6;
        assert!(row < 2 * (snapshot - snapshot_before), "{row}, {}", snapshot - snapshot_before);
    }
}
