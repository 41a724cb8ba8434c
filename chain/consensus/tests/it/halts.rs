//! Tests of the faults that halt a machine: its key in use on another host, a certified invalid
//! block, conflicting commit certificates, and incomplete start values.

use palisade_consensus::{Halt, Input, Machine, OutgoingMessage};
use palisade_protocol::signed::Signed;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::validators::ValidatorSet;
use palisade_protocol::vote::{CertificateSignature, CommitCertificate, VoteKind};

use crate::equivocation::three_honest;
use crate::messages::vote;
use crate::node::ConsensusNode;
use crate::world::{ConsensusWorld, InjectedFaults, blocks_response, chain, peer, secret};

/// A commit certificate of round 0, signed by all four validators.
fn certificate(height: Height, block: palisade_protocol::digest::BlockId) -> CommitCertificate {
    let mut certificate = CommitCertificate { height, round: Round(0), block, signatures: vec![] };
    for index in 0..4 {
        let signer = secret(index).public();
        let vote = certificate.vote(signer);
        let signature = Signed::sign(vote, &secret(index), &chain()).signature;
        certificate.signatures.push(CertificateSignature { signer, signature });
    }
    certificate.signatures.sort_by_key(|part| part.signer);
    certificate
}

/// Goal: a node halts when it receives a message that another host signed with its key.
#[test]
fn own_key_elsewhere_halts() {
    let mut world = three_honest(61);
    let own = vote(0, VoteKind::Precommit, (Height(1), 7), None);
    world.gossip(peer(1), 0, OutgoingMessage::Vote(own));
    assert!(matches!(world.nodes[0].halted, Some(Halt::OwnKeyElsewhere { .. })));
    let input = Input::Status { peer: peer(1), tip: Height(9) };
    let machine: &mut Machine = world.nodes[0].machine.as_mut().unwrap();
    assert_eq!(machine.step(input), vec![], "a halted machine has no effects");
}

/// Goal: if a quorum commits a block that this node finds invalid, the node halts with exit code
/// 73.
#[test]
fn certified_invalid_block_halts() {
    let faults =
        InjectedFaults { is_invalid: |_, round| round == Round(9), ..InjectedFaults::default() };
    let mut world = ConsensusWorld::new(4, 62, faults);
    world.boot(0);
    let block = world.make_block(1, Height(1), Round(9));
    let certificate = certificate(Height(1), block.id());
    let block = block.to_bytes().into();
    world.step(0, blocks_response(peer(1), block, certificate));
    world.run_for(100);
    let halted = world.nodes[0].halted.clone();
    assert!(matches!(halted, Some(Halt::CertifiedInvalid { .. })), "{halted:?}");
    assert_eq!(halted.map(|h| h.exit_code()), Some(73));
}

/// Goal: a node commits no further block after it has seen valid commit certificates for two blocks
/// of one height. A certificate without a quorum is not reported as a fork.
#[test]
fn a_fork_halts() {
    let mut world = ConsensusWorld::started(63);
    assert!(world.run_until(20_000, |w| w.tip(0) >= Height(3)));
    let block = world.make_block(1, Height(2), Round(0));
    let conflicting = certificate(Height(2), block.id());
    let mut below_quorum = conflicting.clone();
    below_quorum.signatures.truncate(2);
    for (certificate, is_fork) in [(below_quorum, false), (conflicting, true)] {
        let block = block.to_bytes().into();
        world.step(0, blocks_response(peer(1), block, certificate));
        assert_eq!(world.nodes[0].fork.is_some(), is_fork);
    }
    let tip = world.tip(0);
    world.run_for(5_000);
    assert_eq!(world.tip(0), tip);
}

/// Goal: a machine refuses to start if a validator set that it needs is missing or empty.
#[test]
fn boot_without_sets_is_refused() {
    let node = ConsensusNode::validator(0);
    let mut boot = node.start_values(|_| crate::world::members(4));
    boot.rosters.retain(|(height, _)| *height == Height(1));
    assert!(matches!(Machine::boot(boot), Err(Halt::Boot(_))));
    let boot = node.start_values(|_| ValidatorSet::default());
    assert!(matches!(Machine::boot(boot), Err(Halt::Boot(_))));
}
