//! Staking transactions: registration, bonding and unbonding, and their effect on the validator
//! set. Other test files use the builders of these transactions too.

use palisade_ledger::TxError;
use palisade_ledger::staking::ExitReason;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Event;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{
    ChangePeer, Heartbeat, HostKeys, RegisterValidator, Registrant, Tx, TxBody,
};
use palisade_protocol::units::{Amount, Height};

use crate::rotation::key_name;
use crate::world::{LedgerWorld, address, key};

pub(crate) fn registration_body(
    world: &LedgerWorld,
    name: &str,
    operator: &str,
    pal: u64,
) -> RegisterValidator {
    let registrant = Registrant {
        chain: world.chain(),
        operator: address(operator),
        nonce: world.state.account(&address(operator)).nonce,
    };
    let keys = HostKeys {
        consensus: &key(&format!("{name}/consensus")),
        session: &key(&format!("{name}/session")),
    };
    registrant.register(name.to_owned(), "16Uiu2HAm".to_owned(), Amount::pal(pal), keys)
}

pub(crate) fn registration(
    world: &LedgerWorld,
    name: &str,
    operator: &str,
    pal: u64,
) -> Verified<Tx> {
    let body = registration_body(world, name, operator, pal);
    world.wallet(operator, TxBody::RegisterValidator(body))
}

/// A validator's proof that its node is running: signatures of the block at `height` with all its
/// keys.
pub(crate) fn heartbeat(world: &LedgerWorld, name: &str, height: Height) -> Heartbeat {
    let block = world.state.blocks.get(&height).unwrap().block;
    let row = world.row(name);
    Heartbeat::sign(
        &world.chain(),
        &world.validator(name),
        (height, block),
        &key(&key_name(name, "consensus", row.consensus_pk)),
        &key(&key_name(name, "session", row.session_pk)),
    )
}

/// The heartbeat with which a node activates its validator's stake after the activation delay.
pub(crate) fn activate(world: &LedgerWorld, name: &str) -> Verified<Tx> {
    world.session(name, TxBody::Activate(heartbeat(world, name, world.height())))
}

pub(crate) fn bond(world: &LedgerWorld, operator: &str, pal: u64) -> Verified<Tx> {
    world.bond_own(operator, Amount::pal(pal))
}

pub(crate) fn unbond(world: &LedgerWorld, operator: &str, pal: u64) -> Verified<Tx> {
    world.unbond_own(operator, Amount::pal(pal))
}

#[test]
fn a_new_validator_joins_the_set_two_blocks_after_its_activation() {
    let mut world = LedgerWorld::new();
    world.names.push("late".to_owned());
    let tx = registration(&world, "late", "rich", 300);
    let expected = ValidatorId::derive(&world.chain(), &address("rich"), 0);
    world.block(&[tx]);
    let id = world.validator("late");
    assert_eq!(id, expected);
    assert_eq!(world.row("late").active_from, Height(6));
    world.blocks(5);
    world.block(&[activate(&world, "late")]);
    let power_at = |world: &LedgerWorld, height: u64| {
        world.state.validator_set(Height(height)).unwrap().get(&id).map(|entry| entry.power)
    };
    assert_eq!(power_at(&world, 8), None);
    assert_eq!(power_at(&world, 9), Some(300_000_000), "activated at 7, in force from 9");
}

#[test]
fn registrations_are_refused_for_each_reason() {
    let mut world = LedgerWorld::new();
    let own = registration(&world, "other", "alice/operator", 200);
    assert_eq!(world.refused(own).to_string(), "this account already operates the validator alice");
    let low = registration(&world, "late", "rich", 99);
    assert!(matches!(world.refused(low), TxError::BelowMinBond { .. }));
    let overdraft = registration(&world, "late", "rich", 9_000);
    assert_eq!(world.refused(overdraft).code(), "tx.insufficient_balance");
    let taken = registration(&world, "alice", "rich", 200);
    assert_eq!(world.refused(taken), TxError::KeyTaken);
    type RegistrationChange = fn(&mut RegisterValidator);
    let cases: [(&str, RegistrationChange); 6] = [
        ("staking.key_taken", |b| b.session_pk = b.consensus_pk),
        ("staking.bad_possession", |b| b.consensus_proof = b.session_proof),
        ("staking.bad_possession", |b| b.session_pk = key("outsider").public()),
        ("staking.bad_moniker", |b| b.moniker = "m".repeat(33)),
        ("staking.bad_moniker", |b| b.moniker = "\u{7}".to_owned()),
        ("staking.bad_peer_id", |b| b.peer_id = "not base58!".to_owned()),
    ];
    for (code, change) in cases {
        let mut body = registration_body(&world, "late", "rich", 200);
        change(&mut body);
        let tx = world.wallet("rich", TxBody::RegisterValidator(body));
        assert_eq!(world.refused(tx).code(), code);
    }
    let mut old = registration_body(&world, "late", "rich", 200);
    world.block(&[world.transfer("rich", "x", Amount(1))]);
    old.moniker = "replay".to_owned();
    let replay = world.wallet("rich", TxBody::RegisterValidator(old));
    assert_eq!(
        world.refused(replay),
        TxError::BadPossession,
        "a proof of possession is valid for one nonce only"
    );
}

/// A validator that builds none of the next three blocks, so that its operator receives no fees.
fn non_proposer(world: &LedgerWorld) -> String {
    let set = world.state.validator_set(world.height().next()).unwrap();
    let mut ahead = world.fork();
    let builders = [1, 2, 3].map(|_| {
        let builder = ahead.header(&[]).builder;
        ahead.blocks(1);
        builder
    });
    let mut members = set.members().iter();
    world.name_of(&members.find(|member| !builders.contains(&member.id)).unwrap().id)
}

#[test]
fn bond_changes_need_a_valid_amount() {
    let mut world = LedgerWorld::new();
    let name = non_proposer(&world);
    let operator = format!("{name}/operator");
    world.block(&[bond(&world, &operator, 50)]);
    assert_eq!(world.row(&name).bond, Amount::pal(1_050));
    let overdraft = bond(&world, &operator, 50_000);
    assert_eq!(world.refused(overdraft).code(), "tx.insufficient_balance");
    let zero = bond(&world, &operator, 0);
    assert_eq!(world.refused(zero), TxError::ZeroAmount);
    let too_much = unbond(&world, &operator, 2_000);
    assert!(matches!(world.refused(too_much), TxError::NotBonded { .. }));
    let zero = unbond(&world, &operator, 0);
    assert_eq!(world.refused(zero), TxError::ZeroAmount);
}

/// Blocks are 500 ms apart. With the local limits of 800 blocks and 60 s, the block limit is
/// reached last. With a time limit of 450 s, unbonding takes 900 blocks.
#[test]
fn unbonding_waits_for_both_the_block_limit_and_the_time_limit() {
    let mut world = LedgerWorld::with_params(Params { unbonding_blocks: 200, ..Params::local() });
    let tx = unbond(&world, "alice/operator", 100);
    world.block(&[tx]);
    let balance = world.balance("alice/operator");
    world.blocks(199);
    assert_eq!(world.balance("alice/operator"), balance);
    world.blocks(1);
    assert_eq!(world.balance("alice/operator").0, balance.0 + 100_000_000);
    assert_eq!(world.unbonding("alice").len(), 0);

    let mut params = Params::local();
    params.unbonding_ms.0 = 150_000;
    let mut world = LedgerWorld::with(params, &[("alice", 1_000), ("bob", 1_000)]);
    world.block(&[unbond(&world, "alice/operator", 100)]);
    world.blocks(299);
    assert_eq!(world.unbonding("alice").len(), 1, "the time limit has not been reached");
    world.blocks(1);
    assert_eq!(world.unbonding("alice").len(), 0);
}

#[test]
fn an_operator_that_unbonds_everything_exits_and_can_register_again() {
    let mut world = LedgerWorld::new();
    world.block(&[unbond(&world, "alice/operator", 1_000)]);
    assert_eq!(world.row("alice").exit, Some(ExitReason::Gone));
    let again = bond(&world, "alice/operator", 1);
    assert_eq!(world.refused(again), TxError::Exited);
    let old_keys = registration(&world, "alice", "alice/operator", 200);
    assert_eq!(
        world.refused(old_keys),
        TxError::KeyTaken,
        "the keys of an exited validator cannot be registered again"
    );
    world.names.push("second".to_owned());
    let fresh = registration(&world, "second", "alice/operator", 200);
    world.block(&[fresh]);
    world.block(&[bond(&world, "alice/operator", 5)]);
    assert_eq!(world.row("second").bond, Amount::pal(205));
    let loaded = palisade_ledger::State::from_leaves(&world.genesis, world.state.leaves()).unwrap();
    assert_eq!(
        loaded.validator_of_operator(&address("alice/operator")).unwrap().0,
        world.validator("second")
    );
}

#[test]
fn at_most_eight_amounts_unbond_at_once_which_does_not_prevent_an_exit() {
    let mut world = LedgerWorld::new();
    for _ in 0..8 {
        world.block(&[unbond(&world, "alice/operator", 1)]);
    }
    let ninth = unbond(&world, "alice/operator", 1);
    assert_eq!(world.refused(ninth), TxError::TooManyUnbonding { entries: 8 });
    world.block(&[unbond(&world, "alice/operator", 992)]);
    assert_eq!(world.row("alice").exit, Some(ExitReason::Gone));
}

#[test]
fn only_its_operator_moves_the_stake_of_a_validator() {
    let mut world = LedgerWorld::new();
    assert_eq!(world.refused(bond(&world, "rich", 100)), TxError::NotOperator);
    assert_eq!(world.refused(unbond(&world, "rich", 100)), TxError::NotOperator);
    let withdrawal = unbond(&world, "alice/operator", 100).message().body.clone();
    let by_node = world.session("alice", withdrawal);
    assert_eq!(world.refused(by_node), TxError::WrongKey { kind: "unbond" });
}

#[test]
fn a_withdrawal_leaves_the_minimum_bond_or_nothing() {
    for mut world in [LedgerWorld::new(), LedgerWorld::new().closed()] {
        let error = TxError::BelowMinBond { bonded: Amount::pal(99), needed: Amount::pal(100) };
        assert_eq!(world.refused(unbond(&world, "alice/operator", 901)), error);
        world.block(&[unbond(&world, "alice/operator", 900)]);
        assert!(world.is_member("alice", world.height().plus(2)));
        world.block(&[unbond(&world, "alice/operator", 100)]);
        assert!(!world.is_member("alice", world.height().plus(2)));
        assert_eq!(world.row("alice").active_stake, Amount::ZERO);
    }
}

#[test]
fn only_the_operator_changes_the_peer_id() {
    let mut world = LedgerWorld::new();
    let change = |peer_id: &str| TxBody::ChangePeer(ChangePeer { peer_id: peer_id.to_owned() });
    assert_eq!(world.refused(world.wallet("rich", change("new"))), TxError::NotOperator);
    let by_host = world.refused(world.session("alice", change("new")));
    assert_eq!(by_host, TxError::WrongKey { kind: "change_peer" });
    let malformed = world.wallet("alice/operator", change("not base58!"));
    assert_eq!(world.refused(malformed), TxError::BadPeerId);
    world.block(&[world.wallet("alice/operator", change("new"))]);
    assert_eq!(world.row("alice").peer_id, "new");
    let validator = world.validator("alice");
    let peer_id = "new".to_owned();
    assert!(world.events.contains(&Event::PeerChanged { validator, peer_id }));
}
