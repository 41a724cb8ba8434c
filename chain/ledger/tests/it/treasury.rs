//! The treasury of a members' chain, from which only votes can pay.

use palisade_protocol::events::Event;
use palisade_protocol::governance::ProposalState::{Executed, Failed, Voting};
use palisade_protocol::governance::{Action, ActionFailure};
use palisade_protocol::units::Amount;

use crate::members::{BANK, MAJORITY, admit_with, name};
use crate::registry::COMMON_MODEL;
use crate::staking::activate;
use crate::successor::successor;
use crate::world::{LedgerWorld, address};

const TREASURY: Amount = Amount::pal(1_000);

fn with_treasury(world: LedgerWorld) -> LedgerWorld {
    world.closed().founded(|genesis| genesis.treasury = TREASURY)
}

fn grant(short: &str, pal: u64) -> Action {
    Action::Grant { name: name(short), amount: Amount::pal(pal) }
}

/// Alice, the founder, neither votes nor pays.
#[test]
fn three_of_four_admit_a_member_that_joins_with_its_grant_alone() {
    let mut world = with_treasury(LedgerWorld::new());
    let amount = Amount::pal(150);
    let proposal = world.propose("bob", admit_with("new", "new/operator", amount));
    assert_eq!(world.vote(&["bob", "carol", "mallory"], proposal, true), Executed);
    let to = address("new/operator");
    assert!(world.events.contains(&Event::Granted { member: name("new"), to, amount }));
    assert_eq!(world.balance("new/operator"), amount);
    assert_eq!(world.state.pools().treasury, Amount::pal(850));

    world.register("new");
    world.upload(COMMON_MODEL);
    world.blocks(4);
    world.block(&[activate(&world, "new")]);
    assert!(world.is_member("new", world.height().plus(2)));
}

#[test]
fn an_admission_gets_what_is_left_and_never_fails_for_lack_of_money() {
    let mut world = with_treasury(LedgerWorld::new());
    for (short, paid) in [("first", 600), ("second", 400), ("third", 0)] {
        world.enact(admit_with(short, short, Amount::pal(600)));
        assert_eq!(world.state.name_of(&address(short)), Some(&name(short)));
        assert_eq!(world.balance(short), Amount::pal(paid));
    }
    assert_eq!(world.events.iter().filter(|event| event.name() == "Granted").count(), 2);
}

#[test]
fn a_grant_needs_more_than_two_thirds_and_is_paid_at_once() {
    let mut world = with_treasury(LedgerWorld::of_equals(6));
    let before = world.balance(BANK);
    let proposal = world.propose("a", grant("bank", 1_000));
    assert_eq!(world.vote(&["a", "b", "c", "d"], proposal, true), Voting);
    assert_eq!(world.balance(BANK), before);
    assert_eq!(world.vote(&["e"], proposal, true), Executed);
    assert_eq!(world.balance(BANK), before.saturating_add(TREASURY));
    assert_eq!(world.state.pools().treasury, Amount::ZERO);
}

#[test]
fn a_grant_needs_a_member_and_an_amount_that_the_treasury_has() {
    let mut world = with_treasury(LedgerWorld::new());
    for (action, reason) in [
        (grant("stranger", 1), "is not a member"),
        (grant("bank", 0), "must not be zero"),
        (grant("bank", 1_001), "the treasury has 1000000000 upal"),
    ] {
        let error = world.refused(world.proposal("alice", action));
        assert!(error.code() == "gov.bad_action" && error.to_string().contains(reason), "{error}");
    }
    let proposals = ["bank", "bob"].map(|short| world.propose("alice", grant(short, 600)));
    assert_eq!(proposals.map(|proposal| world.vote(MAJORITY, proposal, true)), [Executed, Failed]);
    let failure = world.state.proposals.get(&proposals[1]).unwrap().failure;
    assert_eq!(failure, Some(ActionFailure::TreasuryShort));
}

#[test]
fn no_vote_of_an_open_chain_pays_anybody() {
    let mut world = LedgerWorld::new().named().rewarding();
    assert_eq!(world.refused(world.proposal("alice", grant("bank", 1))).code(), "gov.bad_action");
    world.enact(admit_with("new", "new", Amount::pal(1)));
    assert_eq!(world.balance("new"), Amount::ZERO);
}

#[test]
fn snapshots_and_successors_keep_what_is_left_of_the_treasury() {
    let mut world = with_treasury(LedgerWorld::new());
    world.enact(grant("bank", 1));
    let (_, next) = successor(&world, &["alice"]);
    for state in [world.reloaded(), next] {
        assert_eq!(state.pools().treasury, Amount::pal(999));
    }
}
