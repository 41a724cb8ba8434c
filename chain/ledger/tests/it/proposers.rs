//! Whose turn it is to propose, and who may build a block.

use palisade_ledger::BlockInvalid;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::params::Params;
use palisade_protocol::roster::Priorities;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::Tx;
use palisade_protocol::units::{Amount, Height, Round};

use crate::founders::short_hold;
use crate::rotation::{ALL, rotation};
use crate::staking::{activate, registration};
use crate::world::LedgerWorld;

fn turn(world: &LedgerWorld, height: u64) -> ValidatorId {
    world.state.roster(Height(height)).unwrap().proposer(Round::ZERO).unwrap().id
}

fn all_turns(world: &LedgerWorld) -> Vec<ValidatorId> {
    (1..=world.height().0 + 2).map(|height| turn(world, height)).collect()
}

#[test]
fn priorities_advance_once_for_each_height_with_its_set() {
    let mut world = LedgerWorld::new();
    world.block(&[registration(&world, "late", "rich", 1_500)]);
    world.blocks(5);
    world.block(&[activate(&world, "late")]);
    world.block(&[world.unbond_own("bob/operator", Amount::pal(600))]);
    world.block(&[world.unbond_own("carol/operator", Amount::pal(1_000))]);
    world.blocks(20);
    let mut priorities = Priorities::default();
    for (height, id) in (1..).map(Height).zip(all_turns(&world)) {
        assert_eq!(id, priorities.advance(&world.state.set_at(height).unwrap()), "{height}");
    }
    assert!(all_turns(&world).contains(&world.validator("late")));
    assert_eq!(world.state.roster(world.height().plus(3)), None);
}

#[test]
fn new_keys_and_snapshots_change_no_turn() {
    let mut world = LedgerWorld::with(Params::local(), &[("a", 700), ("b", 1_100), ("c", 1_300)]);
    let mut undisturbed = world.fork();
    undisturbed.blocks(32);
    world.block(&[rotation(&world, "a", ALL)]);
    world.block(&[world.replacement("b/operator", "heir")]);
    for _ in 0..30 {
        world.block(&[]);
        world.state = world.reloaded();
    }
    assert_eq!(all_turns(&world), all_turns(&undisturbed));
}

/// Among four equals, a validator's turns are four heights apart. This one has lost its whole bond.
#[test]
fn a_validator_that_returns_waits_longer_than_one_that_stayed() {
    for phase in 0..4 {
        let params = Params { wrong_slash_min: Amount::pal(100), ..short_hold() };
        let mut world =
            LedgerWorld::with(params, &["a", "b", "c", "mallory"].map(|name| (name, 100)));
        world.blocks(phase);
        world.slash_for_wrong_result("mallory");
        world.block(&[world.bond_own("mallory/operator", Amount::pal(100))]);
        world.block(&[activate(&world, "mallory")]);
        let entry = world.height().0 + 2;
        let id = world.validator("mallory");
        world.blocks(8);
        let waited = (entry..=entry + 8).position(|height| turn(&world, height) == id);
        assert!(waited >= Some(4), "{waited:?}");
    }
}

#[test]
fn a_newcomer_votes_after_about_a_minute_of_an_idle_network() {
    let params = Params { self_bond_min: Amount::pal(1_000), ..Params::network() };
    let mut world = LedgerWorld {
        block_ms: params.idle_block_interval_ms.0,
        ..LedgerWorld::with_params(params)
    };
    world.block(&[registration(&world, "late", "rich", 1_000)]);
    world.blocks(60_000 / world.block_ms);
    world.block(&[activate(&world, "late")]);
    assert!(world.is_member("late", world.height().plus(2)));
}

/// Changes the header of an empty block without signing it again, and returns the resulting error.
fn header_error(
    world: &LedgerWorld,
    change: impl FnOnce(&mut palisade_protocol::block::Header),
) -> BlockInvalid {
    let no_txs: [Verified<Tx>; 0] = [];
    let mut header = world.header(&no_txs);
    change(&mut header);
    world.state.apply(&header, &no_txs).unwrap_err()
}

/// Goal: nobody can take the turn of another validator, or build a block in its name.
/// Method: the test changes the body hash and the time of a signed
/// header, then lets validators build for a round in which they are not the proposer.
#[test]
fn only_the_proposer_of_the_build_round_can_build() {
    let mut world = LedgerWorld::new();
    world.blocks(2);
    let body = palisade_protocol::block::Body(vec![vec![1]]).hash();
    let refused = header_error(&world, |header| header.body_hash = body);
    assert_eq!(refused, BlockInvalid::BuilderSignature);
    let refused = header_error(&world, |header| header.time_ms.0 += 1);
    assert_eq!(refused, BlockInvalid::BuilderSignature);

    let next = world.height().next();
    let roster = world.state.roster(next).unwrap();
    let proposer = |round| roster.proposer(Round(round)).unwrap().id;
    for round in 1..4 {
        let mut header = world.header_of_round(Round(round), &[]);
        assert!(world.state.apply(&header, &[]).is_ok());
        header.build_round = Round::ZERO;
        let expected = BlockInvalid::BuildRound { builder: proposer(round), round: Round::ZERO };
        let refused = world.state.apply(&world.signed(header), &[]);
        assert_eq!(refused.unwrap_err(), expected);
    }
}
