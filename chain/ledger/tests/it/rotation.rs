//! Key rotation: which key signs before and after it, and that double signing with the old key can
//! still be slashed.
//!
//! Test keys are derived from names. Alice's first session key is `alice/session`, and that of her
//! rotation with serial number 1 is `alice/session 1`.

use std::collections::BTreeMap;

use palisade_ledger::money::MoveReason;
use palisade_ledger::{State, TxError};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Event;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::params::Params;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{Registrant, RotateKey, Tx, TxBody};
use palisade_protocol::units::{Amount, Height};

use crate::evidence::double_vote_with;
use crate::staking::{registration_body, unbond};
use crate::world::{LedgerWorld, address, key};

/// Number of blocks from a rotation to the first height of its keys: the activation delay of five
/// blocks, and two heights whose validator sets are already fixed.
const DELAY: u64 = 7;
/// The roles of all keys that a validator can rotate.
pub(crate) const ALL: &[&str] = &["consensus", "session"];

/// Finds the name of a validator's key from its role and public key.
pub(crate) fn key_name(validator: &str, role: &str, public: PublicKey) -> String {
    let first = format!("{validator}/{role}");
    let later = (1..100).map(|serial| format!("{first} {serial}"));
    let mut names = std::iter::once(first.clone()).chain(later);
    names.find(|name| key(name).public() == public).unwrap()
}

/// The name of a validator's consensus key at a height, or of its current key if the validator is
/// not in the set of that height.
pub(crate) fn voting_key(world: &LedgerWorld, name: &str, height: Height) -> String {
    let set = world.state.set_at(height);
    let id = world.validator(name);
    let member = set.and_then(|set| set.get(&id).copied());
    let public = member.map_or(world.row(name).consensus_pk, |member| member.consensus_key);
    key_name(name, "consensus", public)
}

/// The serial number of a validator's current keys; 0 before its first rotation.
fn current_serial(world: &LedgerWorld, name: &str) -> u32 {
    let keys = world.state.keys_at(&world.validator(name), world.height());
    keys.map_or(0, |keys| keys.serial)
}

fn rotation_body(world: &LedgerWorld, name: &str, serial: u32, roles: &[&str]) -> RotateKey {
    let operator = address(&format!("{name}/operator"));
    let registrant =
        Registrant { chain: world.chain(), operator, nonce: world.state.account(&operator).nonce };
    let new_key = |role: &str| {
        let is_rotated = roles.contains(&role);
        is_rotated.then(|| registrant.prove(&key(&format!("{name}/{role} {serial}"))))
    };
    RotateKey { serial, consensus: new_key("consensus"), session: new_key("session") }
}

/// A rotation of these roles to the keys with the next serial number.
pub(crate) fn rotation(world: &LedgerWorld, name: &str, roles: &[&str]) -> Verified<Tx> {
    let body = rotation_body(world, name, current_serial(world, name) + 1, roles);
    world.wallet(&format!("{name}/operator"), TxBody::RotateKey(body))
}

/// Asserts that each current or past signing key has one validator and one role, and that
/// `State::key_holder` finds this validator.
pub(crate) fn check_keys_are_unique(state: &State) {
    let mut owners: BTreeMap<PublicKey, (ValidatorId, &str)> = BTreeMap::new();
    let validators = state.validators.iter();
    let current = validators.map(|(id, row)| (*id, row.consensus_pk, row.session_pk));
    let rows = state.signing_keys.iter();
    let stored = rows.map(|((id, _), row)| (*id, row.consensus_pk, row.session_pk));
    for (id, consensus, session) in current.chain(stored) {
        for (public, role) in [(consensus, "consensus"), (session, "session")] {
            let first = *owners.entry(public).or_insert((id, role));
            assert_eq!(first, (id, role), "{public} has two uses");
            assert_eq!(state.key_holder(&public), Some(id));
        }
    }
}

/// Goal: the consensus key and the session key change at the same height, also on a node that has
/// just loaded its state. Method: the state is reloaded from its Merkle leaves before every block.
#[test]
fn new_keys_are_valid_from_one_height_on() {
    let mut world = LedgerWorld::new();
    let alice = world.validator("alice");
    let old = world.row("alice");
    world.block(&[rotation(&world, "alice", ALL)]);
    let from = world.height().plus(DELAY);
    for _ in 0..2 * DELAY {
        let next = world.height().next();
        let names = if next < from {
            ["alice/consensus", "alice/session"]
        } else {
            ["alice/consensus 1", "alice/session 1"]
        };
        let [consensus, session] = names.map(|name| key(name).public());
        let member = *world.state.validator_set(next).unwrap().get(&alice).unwrap();
        assert_eq!(member.consensus_key, consensus, "height {next}");
        let row = world.row("alice");
        assert_eq!((row.consensus_pk, row.session_pk), (consensus, session));
        assert_eq!(world.state.session_holder(&session), Some(alice));
        let is_retired = next >= from;
        assert_eq!(world.state.is_retired_key(&old.consensus_pk), is_retired);
        assert!(world.state.is_recent_session_key(&old.session_pk));
        let loaded = State::from_leaves(&world.genesis, world.state.leaves()).unwrap();
        for ahead in 0..3 {
            let height = world.height().plus(ahead);
            let set = world.state.validator_set(height);
            assert_eq!(loaded.validator_set(height), set, "height {height}");
        }
        world.state = loaded;
        world.blocks(1);
        let rotated = Event::KeysRotated { validator: alice, serial: 1 };
        let events = &world.last.as_ref().unwrap().events;
        assert_eq!(events.contains(&rotated), next.next() == from);
    }
    check_keys_are_unique(&world.state);
}

#[test]
fn a_rotation_replaces_only_the_keys_that_it_contains() {
    let mut world = LedgerWorld::new();
    world
        .block(&[rotation(&world, "alice", &["consensus"]), rotation(&world, "bob", &["session"])]);
    world.blocks(DELAY);
    let [alice, bob] = ["alice", "bob"].map(|name| world.row(name));
    assert_eq!(alice.consensus_pk, key("alice/consensus 1").public());
    assert_eq!(alice.session_pk, key("alice/session").public());
    assert_eq!(bob.consensus_pk, key("bob/consensus").public());
    assert_eq!(bob.session_pk, key("bob/session 1").public());
}

#[test]
fn rotations_are_refused_for_each_reason() {
    type RotationChange = fn(&mut RotateKey);
    let mut world = LedgerWorld::new();
    let cases: [(&str, RotationChange); 8] = [
        ("staking.key_serial", |b| b.serial = 0),
        ("staking.key_serial", |b| b.serial = 2),
        ("staking.no_new_key", |b| {
            b.consensus = None;
            b.session = None;
        }),
        ("staking.key_taken", |b| b.session = b.consensus),
        ("staking.key_taken", |b| {
            b.session.as_mut().unwrap().key = key("alice/session").public();
        }),
        ("staking.key_taken", |b| {
            b.consensus.as_mut().unwrap().key = key("bob/session").public();
        }),
        ("staking.bad_possession", |b| {
            b.consensus.as_mut().unwrap().key = key("outsider").public();
        }),
        ("staking.bad_possession", |b| {
            b.session.as_mut().unwrap().proof = b.consensus.unwrap().proof;
        }),
    ];
    for (code, change) in cases {
        let mut body = rotation_body(&world, "alice", 1, ALL);
        change(&mut body);
        let tx = world.wallet("alice/operator", TxBody::RotateKey(body));
        assert_eq!(world.refused(tx).code(), code);
    }
    let foreign = rotation_body(&world, "alice", 1, ALL);
    let tx = world.wallet("rich", TxBody::RotateKey(foreign));
    assert_eq!(world.refused(tx), TxError::NotOperator);
    let replayed = rotation_body(&world, "alice", 1, ALL);
    world.block(&[world.transfer("alice/operator", "x", Amount(1))]);
    let tx = world.wallet("alice/operator", TxBody::RotateKey(replayed));
    assert_eq!(world.refused(tx), TxError::BadPossession);
    let tx = world.session("alice", TxBody::RotateKey(rotation_body(&world, "alice", 1, ALL)));
    assert!(matches!(world.refused(tx), TxError::WrongKey { .. }));
    world.block(&[unbond(&world, "alice/operator", 1_000)]);
    let tx = rotation(&world, "alice", ALL);
    assert_eq!(world.refused(tx), TxError::Exited);
}

/// Also shows that no other validator can register the keys of a pending rotation, and that a
/// serial number cannot be used twice.
#[test]
fn one_rotation_may_be_pending_and_four_fit_in_an_unbonding_period() {
    let mut world = LedgerWorld::new();
    let first = world.height().next();
    for serial in 1..=4 {
        world.block(&[rotation(&world, "alice", ALL)]);
        let from = world.height().plus(DELAY);
        let again = rotation(&world, "alice", &["session"]);
        assert_eq!(world.refused(again), TxError::RotationPending { from });
        let mut taken = registration_body(&world, "new", "rich", 200);
        taken.session_pk = key(&format!("alice/session {serial}")).public();
        let taken = world.wallet("rich", TxBody::RegisterValidator(taken));
        assert_eq!(world.refused(taken), TxError::KeyTaken);
        world.blocks(DELAY);
        let repeated = TxBody::RotateKey(rotation_body(&world, "alice", serial, ALL));
        let repeated = world.wallet("alice/operator", repeated);
        if serial < 4 {
            let expected = serial + 1;
            let found = serial;
            assert_eq!(world.refused(repeated), TxError::KeySerial { found, expected });
        }
    }
    let until = first.plus(DELAY).plus(world.state.params().unbonding_blocks);
    let fifth = rotation(&world, "alice", ALL);
    assert_eq!(world.refused(fifth), TxError::TooManyRotations { until });
    world.blocks(until.0 - world.height().0 - 1);
    world.block(&[rotation(&world, "alice", ALL)]);
    check_keys_are_unique(&world.state);
}

/// Goal: a double vote with the old key can be slashed until the evidence expires. Each key counts
/// only for the heights at which it was valid.
#[test]
fn double_votes_with_the_old_key_are_slashed_after_the_rotation() {
    let mut world = LedgerWorld::new();
    world.block(&[rotation(&world, "mallory", ALL)]);
    let from = world.height().plus(DELAY);
    world.blocks(DELAY + 5);
    let old = "mallory/consensus";
    let new = "mallory/consensus 1";
    for (signer, height) in [(old, from), (new, from.previous())] {
        let tx = double_vote_with(&world, signer, height);
        assert_eq!(world.refused(tx), TxError::NotMember, "{signer} at {height}");
    }
    for (signer, height) in [(old, from.previous()), (new, from)] {
        let mut trial = world.fork();
        let tx = double_vote_with(&trial, signer, height);
        trial.block(&[tx]);
        trial.end_holds();
        let mut moves = trial.last.as_ref().unwrap().moves.iter();
        assert!(moves.any(|moved| moved.reason == MoveReason::SlashBurn), "{signer} at {height}");
        assert_eq!(trial.state_name("mallory"), "tombstoned");
    }
    let age = world.state.params().evidence_age_blocks;
    world.blocks(from.0 + age - world.height().0);
    let late = double_vote_with(&world, old, from.previous());
    assert_eq!(world.refused(late), TxError::EvidenceExpired);
}

/// The keys change between a job's attestations and its trace.
#[test]
fn seats_survive_a_rotation() {
    let mut world = LedgerWorld::new();
    world.block(&["alice", "bob"].map(|name| rotation(&world, name, ALL)));
    let old_key = world.row("alice").session_pk;
    let job = world.submit_to(&["alice", "bob"]);
    world.step();
    while world.row("alice").session_pk == old_key {
        world.block(&[]);
    }
    assert!(world.state.is_retired_key(&old_key));
    world.step();
    assert_eq!(world.seat(job, "alice").paid, crate::seats::REWARD);
}

/// The last validator set stays in force after all validators have unbonded. Goal: its keys still
/// rotate, and a node that reloads its state computes the same set.
#[test]
fn rotations_take_effect_when_no_validator_is_active() {
    let mut world = LedgerWorld::with(Params::local(), &[("a", 100), ("b", 100)]);
    world.block(&[rotation(&world, "a", ALL)]);
    let txs = [unbond(&world, "a/operator", 100), unbond(&world, "b/operator", 100)];
    world.block(&txs);
    for _ in 0..2 * DELAY {
        let loaded = State::from_leaves(&world.genesis, world.state.leaves()).unwrap();
        let last = world.height().plus(2);
        assert_eq!(loaded.validator_set(last), world.state.validator_set(last));
        world.blocks(1);
    }
    let a = world.validator("a");
    let set = world.state.validator_set(world.height()).unwrap();
    let consensus = set.get(&a).unwrap().consensus_key;
    assert_eq!(consensus, key("a/consensus 1").public());
}
