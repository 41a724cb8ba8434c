//! Tests that the genesis of a successor chain has all money that belongs to somebody, and keeps the
//! shares of power.

use std::collections::BTreeSet;

use palisade_ledger::State;
use palisade_protocol::digest::Digest;
use palisade_protocol::genesis::{Genesis, GenesisLease};
use palisade_protocol::light_client::TrustedHeader;
use palisade_protocol::manifest::ManifestRef;
use palisade_protocol::params::Params;
use palisade_protocol::tx::{SetCommission, SetPayout, TxBody};
use palisade_protocol::units::{Amount, Height, TimeMs};

use crate::world::{World, address};

const STAKES: [(&str, u64); 4] =
    [("alice", 1_000), ("bob", 1_000), ("carol", 1_000), ("mallory", 1_000)];

pub(crate) fn successor(world: &World, without: &[&str]) -> (Genesis, State) {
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
    let mut world = World::with(Params::local(), &STAKES);
    let unbond = world.unbond_own("alice/operator", Amount::pal(10));
    // This stake is never activated.
    let bond = world.bond_own("bob/operator", Amount::pal(20));
    world.block(&[unbond, bond]);
    let job = world.submit(world.spec("open"));
    let (client, held) = (world.head(job).client, world.head(job).amounts.held);
    assert!(held > Amount::ZERO);

    let (genesis, state) = successor(&world, &["carol", "mallory"]);
    let mut bonds: Vec<_> =
        genesis.validators.iter().map(|v| (v.moniker.as_str(), v.power(&genesis.params))).collect();
    bonds.sort_unstable();
    assert_eq!(bonds, [("alice", Amount::pal(990)), ("bob", Amount::pal(1_000))]);
    let gain = |account| state.balance(&account).saturating_sub(world.state.balance(&account));
    let rewards = |name: &str| world.rewards(&format!("{name}/operator"), name);
    assert_eq!(gain(client), held);
    assert_eq!(gain(address("alice/operator")), Amount::pal(10).saturating_add(rewards("alice")));
    assert_eq!(
        gain(address("carol/operator")),
        Amount::pal(1_000).saturating_add(rewards("carol"))
    );
    let pools = world.state.pools();
    let owned = pools.supply.saturating_sub(pools.burned);
    assert!(owned.0 - state.pools().supply.0 <= 4, "more than rounding is lost");

    // A transaction of the old chain does not verify on the new one.
    let transfer = world.transfer("alice/operator", "bob/operator", Amount(1));
    assert!(transfer.into_signed().verify(&genesis.chain_id).is_err());
}

#[test]
fn a_successor_is_no_way_out_of_a_held_slash() {
    let mut world = World::with(Params::local(), &STAKES);
    world.back("rich", "mallory", 100);
    world.contradict("mallory");
    let (genesis, _) = successor(&world, &[]);
    let row = genesis.validators.iter().find(|row| row.moniker == "mallory").unwrap();
    let stakes = [(row.operator, Amount::pal(950)), (address("rich"), Amount::pal(100))];
    assert_eq!(
        (row.stakes().collect::<Vec<_>>(), row.power(&genesis.params)),
        (stakes.to_vec(), Amount::pal(1_050))
    );
}

/// Goal: a validator with 70 % of the operators' own stake, but 10 % of the power, keeps its 10 %.
#[test]
fn a_successor_keeps_delegations_and_so_the_shares_of_power() {
    let stakes = [("alice", 200), ("bob", 200), ("carol", 200), ("mallory", 1_400)];
    let mut world = World::with(Params { delegation_ratio_max: 21, ..Params::local() }, &stakes)
        .founded(|genesis| {
            for account in &mut genesis.accounts {
                account.balance = Amount::pal(20_000);
            }
        });
    for name in ["alice", "bob", "carol"] {
        world.back("rich", name, 4_000);
    }
    let (genesis, state) = successor(&world, &[]);
    assert_eq!(state.validator_set(Height(1)).unwrap().total_power(), Amount::pal(14_000).0);
    for row in &genesis.validators {
        let (old, new) = (world.validator(&row.moniker), row.id(&genesis.chain_id));
        assert_eq!(state.scheduled_power(&new), world.state.scheduled_power(&old));
        assert_eq!(
            state.delegation(new, address("rich")).shares.0,
            world.stake("rich", &row.moniker).0
        );
    }
}

#[test]
fn a_successor_keeps_settings_leases_and_parameters() {
    let model = ManifestRef::new(9, Digest([1; 32]));
    let mut world = World::new().rewarding().founded(|genesis| {
        let until = genesis.time_ms.saturating_add(TimeMs(86_400_000));
        genesis.leases.push(GenesisLease { model, until });
    });
    for name in ["alice", "carol"] {
        world.back("rich", name, 500);
    }
    let (to, limit) = (address("treasury"), Some(Amount::pal(7)));
    for body in [
        TxBody::SetCommission(SetCommission { rate_bps: 250 }),
        TxBody::SetPayout(SetPayout { to }),
    ] {
        world.block(&[world.wallet("alice/operator", body)]);
    }
    // Bob's limit does not fit an integer of TOML.
    world.block(&[
        world.limit("alice/operator", limit),
        world.limit("bob/operator", Some(Amount(u64::MAX))),
    ]);
    world.enact(crate::governance::set("seat_base", 15_000));
    let rewards = world.rewards("rich", "alice").0 + world.rewards("rich", "carol").0;
    assert!(rewards > 0);

    let (_, state) = successor(&world, &["carol"]);
    let (id, row) = state.validator_of_operator(&address("alice/operator")).unwrap();
    assert_eq!(
        (row.commission.rate_bps, row.delegation_limit, state.payout_of(&id)),
        (250, limit, Some(to))
    );
    assert_eq!(
        state.balance(&address("rich")).0,
        world.balance("rich").0 + Amount::pal(500).0 + rewards
    );
    let [old, new] =
        [&world.state, &state].map(|state| state.leases.get(&model.model_root()).unwrap());
    assert_eq!(old, new);
    assert_eq!(
        (state.pools().reward_pool, state.params()),
        (world.state.pools().reward_pool, world.state.params())
    );
}

/// The limit of a genesis file is twice that of a snapshot, so no row may grow by more.
#[test]
fn a_row_of_a_successor_is_shorter_than_twice_its_leaf() {
    let lengths = |world: &World| {
        let genesis = world.state.successor_genesis(&world.genesis, "next", &BTreeSet::new());
        let snapshot = world.state.leaves().map(|(key, value)| 16 + key.len() + value.len());
        (genesis.unwrap().len(), snapshot.fold(0, usize::saturating_add))
    };
    let mut world = World::new();
    let digits_max = palisade_protocol::limits::SUPPLY_MAX.to_string().len();
    for tx in
        [(|world| world.transfer("rich", "new", Amount::pal(9))) as fn(&World) -> _, |world| {
            world.delegate("new", "alice", Amount::pal(1))
        }]
    {
        let mut idle = world.fork();
        idle.block(&[]);
        world.block(&[tx(&world)]);
        let ((genesis_before, snapshot_before), (genesis, snapshot)) =
            (lengths(&idle), lengths(&world));
        // The amount in this row has seven digits, and the longest has more.
        let row = genesis - genesis_before + digits_max - 7;
        assert!(row < 2 * (snapshot - snapshot_before), "{row}, {}", snapshot - snapshot_before);
    }
}
