//! Tests that a node detects equivocation (two conflicting messages of one validator) and rejects
//! malleated signatures.

use palisade_consensus::{Input, OutgoingMessage, ReceivedMessage};
use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::evidence::Equivocation;
use palisade_protocol::keys::Signature;
use palisade_protocol::signed::Signed;
use palisade_protocol::signing::Step;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{
    BodyPlace, Certificate, CertificateSignature, PolkaCertificate, Vote, VoteKind,
};

use crate::messages;
use crate::world::{ConsensusWorld, InjectedFaults, blocks_response, chain, peer, secret};

/// A vote of node 3, whose machine does not run.
pub(crate) fn vote(
    height: Height,
    round: u32,
    kind: VoteKind,
    block: Option<&[u8]>,
) -> Signed<Vote> {
    let block = block.map(|b| BlockId(sha256(b)));
    messages::vote(3, kind, (height, round), block)
}

/// Starts nodes 0 to 2 of four validators. The test sends the messages of node 3.
pub(crate) fn three_honest(seed: u64) -> ConsensusWorld {
    let mut world = ConsensusWorld::new(4, seed, InjectedFaults::default());
    world.byzantine.insert(3);
    world.boot_all();
    world
}

fn send(world: &mut ConsensusWorld, to: usize, vote: &Signed<Vote>) {
    world.gossip(peer(3), to, OutgoingMessage::Vote(vote.clone()));
}

/// Goal: a conflicting vote is evidence even if it arrives after its height was decided.
#[test]
fn late_second_vote_is_evidence() {
    let mut world = three_honest(41);
    let second = vote(Height(2), 0, VoteKind::Prevote, None);
    assert!(world.run_until(20_000, |w| w.tip(0) == Height(1)));
    world.run_until(2_000, |w| w.machine(0).height() == Height(2));
    send(&mut world, 0, &vote(Height(2), 0, VoteKind::Prevote, Some(b"x")));
    assert!(world.run_until(20_000, |w| w.tip(0) == Height(6)));
    assert!(world.nodes[0].equivocations.is_empty());
    send(&mut world, 0, &second);
    send(&mut world, 0, &vote(Height(2), 0, VoteKind::Prevote, Some(b"third")));
    assert_eq!(
        world.nodes[0].equivocations.len(),
        1,
        "further conflicting votes are not reported again"
    );
    assert_eq!(world.nodes[0].equivocations[0].signer(), secret(3).public());
}

/// Goal: a conflicting vote is evidence even in a round before the one in which the node locked,
/// although Malachite's core has discarded the votes of that round.
#[test]
fn double_vote_in_a_round_before_the_lock_is_evidence() {
    let faults = InjectedFaults {
        is_invalid: |height, round| height == Height(2) && round == Round(0),
        lose: |_, _, _, wire| {
            matches!(wire, crate::world::NetworkMessage::Gossip(OutgoingMessage::Vote(v))
                if v.message.kind == VoteKind::Precommit && v.message.height == Height(2) && v.message.block.is_some())
        },
        ..InjectedFaults::default()
    };
    // Height 2 stays undecided: its first block is invalid, and precommits for a block are lost.
    let mut world = ConsensusWorld::new(4, 42, faults);
    world.byzantine.insert(3);
    world.boot_all();
    let at = |w: &ConsensusWorld, round| {
        let machine = w.machine(0);
        machine.height() == Height(2) && machine.round() >= Round(round)
    };
    assert!(world.run_until(20_000, |w| at(w, 0)));
    send(&mut world, 0, &vote(Height(2), 0, VoteKind::Prevote, Some(b"x")));
    let locked = |w: &ConsensusWorld| {
        w.nodes[0].log.iter().any(|r| matches!(r, palisade_consensus::ConsensusRecord::Own { mark, .. }
            if mark.point.height == Height(2) && mark.point.round >= Round(1) && mark.point.step == Step::Precommit))
    };
    assert!(world.run_until(20_000, |w| at(w, 1) && locked(w)), "locked in a later round");
    send(&mut world, 0, &vote(Height(2), 0, VoteKind::Prevote, None));
    assert_eq!(world.nodes[0].equivocations.len(), 1);
}

/// Goal: two different proposals for one round are evidence.
#[test]
fn double_proposal_is_evidence() {
    let mut world = three_honest(43);
    let window = world.machine(0).window();
    let height = window.height();
    let is_proposer = |r: &u32| window.proposer(height, Round(*r)) == Some(secret(3).public());
    let round = (0..4).find(is_proposer).unwrap();
    for text in [b"a", b"b"] {
        let block = BlockId(sha256(text));
        let signed = messages::proposal(3, (height, round), block, BodyPlace::Separate);
        world.gossip(peer(3), 0, OutgoingMessage::Proposal(signed, None));
    }
    assert!(matches!(world.nodes[0].equivocations[..], [Equivocation::Proposals(..)]));
}

/// Goal: a conflicting vote is detected even if the node sees it only inside a certificate.
#[test]
fn vote_inside_a_certificate_is_evidence() {
    let mut world = three_honest(44);
    let height = Height(1);
    send(&mut world, 0, &vote(height, 0, VoteKind::Prevote, None));
    let hidden = vote(height, 0, VoteKind::Prevote, Some(b"x"));
    let part = CertificateSignature { signer: hidden.message.signer, signature: hidden.signature };
    let polka = |signature| PolkaCertificate {
        height,
        round: Round(0),
        block: hidden.message.block.unwrap(),
        signatures: vec![CertificateSignature { signature, ..part }],
    };
    world.relay(peer(1), 0, Certificate::Polka(polka(Signature([5; 64]))));
    assert!(world.nodes[0].equivocations.is_empty(), "a forged signature is not evidence");
    world.relay(peer(1), 0, Certificate::Polka(polka(part.signature)));
    assert!(
        world.nodes[0].equivocations.is_empty(),
        "the relayer of an invalid certificate is ignored for the rest of the height"
    );
    world.relay(peer(2), 0, Certificate::Polka(polka(part.signature)));
    assert_eq!(world.nodes[0].equivocations.len(), 1);
}

/// Goal: if two of seven validators vote twice, the chain advances and every honest node detects
/// both.
#[test]
fn two_equivocators_of_seven_are_detected() {
    let faults = InjectedFaults { set: |_| crate::world::members(7), ..InjectedFaults::default() };
    let mut world = ConsensusWorld::new(7, 45, faults);
    world.byzantine.extend([5, 6]);
    world.boot_all();
    for height in 1..15 {
        assert!(world.run_until(30_000, |w| w.machine(0).height() >= Height(height)));
        for faulty in [5, 6] {
            for kind in [VoteKind::Prevote, VoteKind::Precommit] {
                let block = BlockId(sha256(&[faulty as u8]));
                let [nil, block] = [None, Some(block)].map(|block| {
                    let turn = (Height(height), 0);
                    OutgoingMessage::Vote(messages::vote(faulty, kind, turn, block))
                });
                for to in 0..5 {
                    let (first, second) = if to % 2 == 0 { (&nil, &block) } else { (&block, &nil) };
                    world.gossip(peer(faulty), to, first.clone());
                    world.send(faulty, to, crate::world::NetworkMessage::Gossip(second.clone()));
                }
            }
        }
    }
    assert!(world.run_until(30_000, |w| (0..5).all(|n| w.tip(n) >= Height(14))));
    for node in 0..5 {
        let found: std::collections::BTreeSet<_> =
            world.nodes[node].equivocations.iter().map(|p| p.signer()).collect();
        assert_eq!(found.len(), 2, "node {node} found {found:?}");
    }
}

/// Turns the signature `(r, s)` into `(r, n - s)`, where `n` is the order of secp256k1.
fn malleate(signature: &Signature) -> Signature {
    const ORDER: [u8; 32] = [
        0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
        0xfe, 0xba, 0xae, 0xdc, 0xe6, 0xaf, 0x48, 0xa0, 0x3b, 0xbf, 0xd2, 0x5e, 0x8c, 0xd0, 0x36,
        0x41, 0x41,
    ];
    let mut malleated = signature.0;
    let mut borrow = 0;
    for index in (0..32).rev() {
        let difference = i32::from(ORDER[index]) - i32::from(signature.0[32 + index]) - borrow;
        borrow = i32::from(difference < 0);
        malleated[32 + index] = difference.rem_euclid(256) as u8;
    }
    Signature(malleated)
}

/// Goal: the high-S form `(r, n - s)` of a valid signature is rejected in votes and certificates.
#[test]
fn high_s_signature_is_rejected() {
    let good = vote(Height(1), 0, VoteKind::Prevote, None);
    let malleated = Signed { signature: malleate(&good.signature), ..good.clone() };
    assert_ne!(malleated.signature, good.signature);
    assert_eq!(malleate(&malleated.signature), good.signature);
    assert!(malleated.verify(&chain()).is_err());

    let mut world = three_honest(46);
    world.nodes[2].crash(0);
    assert!(world.run_until(3_000, |w| w.tip(0) == Height(0)));
    let mut source = three_honest(46);
    assert!(source.run_until(9_000, |w| w.tip(0) == Height(1)));
    let (block, certificate) = source.nodes[0].blocks[&Height(1)].clone();
    let mut forged = certificate.clone();
    forged.signatures[0].signature = malleate(&forged.signatures[0].signature);
    world.step(0, blocks_response(peer(1), block.clone(), forged));
    world.run_for(100);
    assert_eq!(world.tip(0), Height(0), "the high-S certificate is rejected");
    world.step(0, blocks_response(peer(2), block, certificate));
    assert!(
        world.run_until(1_000, |w| w.tip(0) == Height(1)),
        "the original certificate is accepted"
    );
}

/// Goal: the machine does not verify a message again that the network has verified, neither for
/// duplicates nor when Malachite's core asks for it.
#[test]
fn verified_messages_are_not_verified_again() {
    let mut world = three_honest(48);
    let message = vote(Height(1), 0, VoteKind::Prevote, None).verify(&chain()).unwrap();
    for _ in 0..100 {
        world.step(0, Input::Message(peer(3), ReceivedMessage::Vote(message.clone())));
    }
    assert!(world.run_until(30_000, |w| (0..3).all(|n| w.tip(n) >= Height(10))));
    for node in 0..3 {
        assert_eq!(
            world.machine(node).verifications(),
            0,
            "every signature was verified on arrival or made by this node"
        );
    }
}
