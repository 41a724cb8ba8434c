//! Tests of which proposed blocks the consensus machine fetches and validates. Each test drives one
//! machine by hand and signs the messages of the other three validators.

use palisade_consensus::{BlockValidity, Input};
use palisade_protocol::vote::{BodyPlace, VoteKind};

use crate::manual_driver::{HEIGHT, ManualDriver, OWN};
use crate::messages::block;
use crate::node::ConsensusNode;
use crate::world::peer;

/// Starts a machine whose requests to validate a block stay pending until the test answers them.
fn driver() -> ManualDriver {
    ManualDriver::boot(ConsensusNode::validator(OWN), None)
}

/// Goal: the block of a proposal for a later round or the next height is neither fetched nor
/// validated, even if it is inlined. It is validated when its round begins.
#[test]
fn blocks_of_later_rounds_wait_for_their_round() {
    for body in [BodyPlace::Separate, BodyPlace::Inline] {
        let mut driver = driver();
        for (round, _) in driver.turns(HEIGHT, 1..11) {
            driver.propose((HEIGHT, round), body);
        }
        for (round, _) in driver.turns(HEIGHT.next(), 1..8) {
            driver.propose((HEIGHT.next(), round), body);
        }
        assert_eq!((&driver.fetched, &driver.checked), (&vec![], &vec![]), "{body:?}");
        for (round, _) in driver.turns(HEIGHT, 1..11) {
            driver.enter(round);
            let (id, bytes) = block((HEIGHT, round));
            if !driver.checked.contains(&id) {
                assert_eq!(driver.fetched.last(), Some(&id));
                driver.step(Input::Block(peer(0), id, bytes));
            }
            assert_eq!(driver.checked.last(), Some(&id), "{body:?} in round {round}");
        }
    }
}

/// Goal: after a proposer's block was invalid, its other blocks at that height are not fetched for
/// its proposals, but only once other validators precommit to them. Other proposers are not
/// affected.
#[test]
fn further_blocks_of_a_refused_proposer_are_ignored() {
    let mut driver = driver();
    let turns = driver.turns(HEIGHT, 0..10);
    let (first, signer) = turns[0];
    if first > 0 {
        driver.enter(first);
    }
    let id = driver.propose((HEIGHT, first), BodyPlace::Inline);
    assert_eq!(driver.checked, [id]);
    let verdict = BlockValidity::Invalid;
    driver.step(Input::Verdict { height: HEIGHT, id, verdict });
    let mut last_of_signer = None;
    for (round, node) in turns.into_iter().skip(1) {
        driver.enter(round);
        let id = driver.propose((HEIGHT, round), BodyPlace::Separate);
        let is_fetched = driver.fetched.contains(&id);
        assert_eq!(is_fetched, node != signer, "round {round} of {node}");
        last_of_signer = (node == signer).then_some((round, id)).or(last_of_signer);
    }
    let (round, id) = last_of_signer.expect("the signer has a second turn in ten rounds");
    (0..2).for_each(|node| driver.vote(node, VoteKind::Precommit, round, Some(id)));
    assert!(driver.fetched.contains(&id), "of two precommits, at least one is honest");
}

/// Goal: if the received bytes are not the proposed block, the machine requests the block again.
/// Only the first few retries are immediate.
#[test]
fn proposed_block_is_requested_again_after_wrong_bytes() {
    let mut driver = driver();
    let (round, node) = driver.turns(HEIGHT, 0..3)[0];
    if round > 0 {
        driver.enter(round);
    }
    let (id, bytes) = block((HEIGHT, round));
    driver.propose((HEIGHT, round), BodyPlace::Separate);
    driver.fetched.clear();
    let (_, other) = block((HEIGHT, round + 1));
    driver.step(Input::Block(peer(node), id, other.clone()));
    assert_eq!(driver.fetched, [id]);
    for _ in 0..20 {
        driver.step(Input::Block(peer(node), id, other.clone()));
    }
    assert!(driver.fetched.len() < 5, "wrong answers cause no flood of requests");
    driver.step(Input::Block(peer(node), id, bytes));
    assert_eq!(driver.checked, [id]);
}
