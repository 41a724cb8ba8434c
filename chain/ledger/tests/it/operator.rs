//! Replacement of the operator key: all rights and liabilities move, and both keys must agree.

use palisade_ledger::State;
use palisade_protocol::governance::Action;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{Registrant, ReplaceOperator, SetPayout, Tx, TxBody, Vote};
use palisade_protocol::units::Amount;

use crate::founders::short_hold;
use crate::rotation::rotation;
use crate::world::{LedgerWorld, address, key};

const OLD: &str = "mallory/operator";
const NEW: &str = "heir";

impl LedgerWorld {
    fn registrant(&self, account: &str) -> Registrant {
        let operator = address(account);
        Registrant { chain: self.chain(), operator, nonce: self.state.account(&operator).nonce }
    }

    pub(crate) fn replacement(&self, old: &str, new: &str) -> Verified<Tx> {
        let operator = self.registrant(old).prove(&key(new));
        self.wallet(old, TxBody::ReplaceOperator(ReplaceOperator { operator }))
    }

    fn replace_and_fund(&mut self) {
        let funding = self.transfer("rich", NEW, Amount::pal(1));
        self.block(&[self.replacement(OLD, NEW), funding]);
    }
}

#[test]
fn the_new_key_gets_the_stake_and_the_votes_and_the_old_one_nothing() {
    let mut world = LedgerWorld::new().rewarding();
    let id = world.validator("mallory");
    world.block(&[world.unbond_own(OLD, Amount::pal(10))]);
    let proposal = world.propose("alice", Action::SetPause { blocks: 1 });
    let before = world.row("mallory");
    world.replace_and_fund();

    let after = world.row("mallory");
    assert_eq!((world.validator("mallory"), after.operator), (id, address(NEW)));
    assert_eq!((after.active_stake, after.bond), (before.active_stake, before.bond));
    assert_eq!(
        world.refused(world.unbond_own(OLD, Amount::pal(10))).code(),
        "staking.not_operator"
    );
    let vote = TxBody::Vote(Vote { proposal, yes: true });
    world.block(&[world.wallet(NEW, vote.clone())]);
    assert_eq!(world.refused(world.wallet(OLD, vote)).code(), "gov.not_voter");
    assert_eq!(world.refused(world.replacement(OLD, "thief")).code(), "staking.not_operator");

    let loaded = State::from_leaves(&world.genesis, world.state.leaves()).unwrap();
    for state in [&world.state, &loaded] {
        let operated = |name| state.validator_of_operator(&address(name)).map(|(id, _)| id);
        assert_eq!((operated(OLD), operated(NEW)), (None, Some(id)));
    }
    let old = world.balance(OLD);
    let new = world.balance(NEW);
    world.step_until(|world| world.unbonding("mallory").is_empty());
    assert_eq!(world.balance(OLD), old);
    assert!(world.balance(NEW) >= new.saturating_add(Amount::pal(10)));
}

#[test]
fn a_held_slash_follows_the_stake() {
    let mut world = LedgerWorld { block_ms: 100, ..LedgerWorld::with_params(short_hold()) };
    world.contradict("mallory");
    world.block(&[world.unbond_own(OLD, Amount::pal(800))]);
    world.replace_and_fund();
    assert!(!world.state.held_slashes.is_empty());
    world.end_holds();
    assert_eq!(world.row("mallory").bond, Amount::pal(150));
    assert_eq!(world.unbonding("mallory"), [Amount::pal(800)]);
}

#[test]
fn a_payout_address_stays_unless_it_is_the_old_key() {
    for (payout, expected) in [("payout", "payout"), (OLD, NEW)] {
        let mut world = LedgerWorld::new();
        world.block(&[world.wallet(OLD, TxBody::SetPayout(SetPayout { to: address(payout) }))]);
        world.replace_and_fund();
        assert_eq!(world.state.payout_of(&world.validator("mallory")), Some(address(expected)));
    }
}

#[test]
fn the_new_key_must_be_free_and_consent_to_this_transaction() {
    let mut world = LedgerWorld::new();
    for (new, code) in [
        (OLD, "staking.operator_taken"),
        ("alice/operator", "staking.operator_taken"),
        ("mallory/session", "staking.key_taken"),
    ] {
        assert_eq!(world.refused(world.replacement(OLD, new)).code(), code, "{new}");
    }
    let consents: [fn(Registrant) -> Registrant; 2] = [
        |own| Registrant { nonce: own.nonce + 1, ..own },
        |own| Registrant { operator: address("alice/operator"), ..own },
    ];
    for other in consents {
        let operator = other(world.registrant(OLD)).prove(&key(NEW));
        let tx = world.wallet(OLD, TxBody::ReplaceOperator(ReplaceOperator { operator }));
        assert_eq!(world.refused(tx).code(), "staking.bad_possession");
    }
    assert_eq!(world.row("mallory").operator, address(OLD));
}

#[test]
fn a_replacement_drops_the_keys_that_no_validator_set_contains_yet() {
    // The keys are valid seven blocks after their rotation, and sets are fixed two blocks ahead.
    for (blocks_between, is_dropped) in [(0, true), (4, true), (5, false)] {
        let mut world = LedgerWorld::new();
        let id = world.validator("mallory");
        let old = world.row("mallory");
        world.block(&[rotation(&world, "mallory", &["consensus"])]);
        world.blocks(blocks_between);
        world.replace_and_fund();
        world.blocks(8);
        assert_eq!(world.row("mallory").consensus_pk == old.consensus_pk, is_dropped);
        let loaded = State::from_leaves(&world.genesis, world.state.leaves()).unwrap();
        for state in [&world.state, &loaded] {
            assert_eq!(state.member_at(world.height(), &old.consensus_pk).is_some(), is_dropped);
            assert_eq!(
                state.key_holder(&key("mallory/consensus 1").public()).is_none(),
                is_dropped
            );
            assert_eq!(state.session_holder(&old.session_pk), Some(id));
        }
    }
}
