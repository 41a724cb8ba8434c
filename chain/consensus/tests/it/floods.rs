//! Tests that floods of votes and blocks from a faulty validator, and stale timers, do not disturb
//! consensus.

use std::sync::Arc;

use palisade_consensus::{Effect, Input, OutgoingMessage};
use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::keys::Signature;
use palisade_protocol::signed::Signed;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{BodyPlace, VoteKind};

use crate::equivocation::{three_honest, vote};
use crate::messages::proposal;
use crate::world::{chain, peer, secret};

/// Goal: a validator that floods forged and signed votes for later heights displaces no honest
/// vote. All honest nodes decide every height, in round 1 at the latest.
#[test]
fn flood_of_future_votes_displaces_no_honest_vote() {
    let mut world = three_honest(51);
    for target in 1..12 {
        for to in 0..3 {
            let current = world.machine(to).height();
            for n in 0..60 {
                let signed = vote(
                    current.plus(1 + n % 3),
                    (n % 14) as u32,
                    VoteKind::Prevote,
                    Some(&[n as u8]),
                );
                let forged = Signed { signature: Signature([n as u8; 64]), ..signed.clone() };
                world.gossip(peer(3), to, OutgoingMessage::Vote(forged));
                world.gossip(peer(3), to, OutgoingMessage::Vote(signed));
            }
        }
        assert!(
            world.run_until(20_000, |w| (0..3).all(|n| w.tip(n) >= Height(target))),
            "height {target}"
        );
    }
    let late = world.nodes[0].blocks.values().filter(|(_, c)| c.round > Round(1)).count();
    assert_eq!(late, 0, "at most the flooder's own round is lost");
}

/// Goal: duplicates of a vote for the next height do not count against its signer's quota of early
/// messages.
#[test]
fn copies_do_not_use_up_the_quota() {
    let mut world = three_honest(55);
    let next = Height(2);
    for _ in 0..50 {
        let early = vote(next, 0, VoteKind::Prevote, None);
        world.gossip(peer(1), 0, OutgoingMessage::Vote(early));
    }
    let later = vote(next, 0, VoteKind::Precommit, None);
    world.gossip(peer(1), 0, OutgoingMessage::Vote(later));
    let held = world.machine(0).window().messages(next, Round(0));
    assert_eq!(held.len(), 2, "the precommit is accepted too");
}

/// Goal: a vote of a non-validator is rejected by its header, before its signature is checked.
#[test]
fn votes_of_non_validators_are_rejected_by_header() {
    let mut world = three_honest(52);
    let non_validator = secret(77);
    let mut message = vote(Height(1), 0, VoteKind::Prevote, None).message;
    message.signer = non_validator.public();
    let signed = Signed::sign(message, &non_validator, &chain());
    world.gossip(peer(3), 0, OutgoingMessage::Vote(signed));
    assert_eq!(world.not_allowed, 1);
    // A proposal of a validator that is not the round's proposer is rejected in the same way.
    let window = world.machine(0).window();
    let is_other = |r: &u32| window.proposer(Height(1), Round(*r)) != Some(secret(3).public());
    let turn = (Height(1), (0..4).find(is_other).unwrap());
    let signed = proposal(3, turn, BlockId::ZERO, BodyPlace::Separate);
    world.gossip(peer(3), 0, OutgoingMessage::Proposal(signed, None));
    assert_eq!(world.not_allowed, 2);
}

/// Goal: the node drops blocks that no proposal names, and bytes that do not match their block id.
/// Malachite's core holds two values per round, so two such blocks could displace the proposed one.
#[test]
fn invalid_blocks_do_not_displace_the_proposed_one() {
    let mut world = three_honest(53);
    for target in 1..8 {
        for to in 0..3 {
            let height = world.machine(to).height();
            for n in 0..20 {
                let mut block = world.make_block(to, height, Round(0));
                block.body.0.push(vec![n]);
                block.header.body_hash = block.body.hash();
                let id = block.id();
                let bytes = Arc::from(block.to_bytes());
                world.step(to, Input::Block(peer(3), id, bytes));
                let claimed = BlockId(sha256(&[n]));
                world.step(to, Input::Block(peer(3), claimed, Arc::from(vec![n; 300])));
                let window = world.machine(to).window();
                assert!(window.block(&id).is_none() && window.block(&claimed).is_none());
            }
        }
        assert!(
            world.run_until(20_000, |w| (0..3).all(|n| w.tip(n) >= Height(target))),
            "height {target}"
        );
    }
}

/// Goal: a timer with an outdated epoch, as from an earlier height or before a restart, has no
/// effect.
#[test]
fn stale_timers_are_ignored() {
    let mut world = three_honest(54);
    assert!(world.run_until(10_000, |w| w.tip(0) >= Height(3)));
    let machine = world.nodes[0].machine.as_mut().unwrap();
    for kind in [
        palisade_consensus::TimerKind::Propose,
        palisade_consensus::TimerKind::Precommit,
        palisade_consensus::TimerKind::BlockInterval,
    ] {
        let id = palisade_consensus::TimerId { epoch: 1, kind, round: Round(0) };
        let effects: Vec<Effect> = machine.step(Input::Timeout(id));
        assert_eq!(effects, vec![]);
    }
}
