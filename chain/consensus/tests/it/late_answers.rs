//! Tests of block sync with answers that are forged or late, or that concern a height which is
//! already decided.

use palisade_consensus::{Effect, Input, Machine, Peer, TimerId};
use palisade_protocol::digest::BlockId;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::CommitCertificate;

use crate::messages::block;
use crate::node::ConsensusNode;
use crate::world::{ConsensusWorld, blocks_response, members, peer};

/// The peer to which these effects send a block sync request.
fn requested_peer(effects: &[Effect]) -> Option<Peer> {
    effects.iter().find_map(|effect| match effect {
        Effect::RequestBlocks { peer, .. } => Some(peer.clone()),
        _ => None,
    })
}

/// The timer that these effects set after a block sync request.
fn request_timer(effects: &[Effect]) -> Option<TimerId> {
    let from_request =
        effects.iter().skip_while(|effect| !matches!(effect, Effect::RequestBlocks { .. }));
    from_request.into_iter().find_map(|effect| match effect {
        Effect::SetTimer(id, _) => Some(*id),
        _ => None,
    })
}

/// An answer of peer 1 whose certificate has no signatures.
fn forged_response() -> Input {
    let (id, bytes) = block((Height(1), 0));
    let certificate =
        CommitCertificate { height: Height(1), round: Round(0), block: id, signatures: Vec::new() };
    blocks_response(peer(1), bytes, certificate)
}

/// Fires the sync timer twice, after which a request is late. Returns the second tick's effects.
fn tick_until_late(machine: &mut Machine, timer: TimerId) -> Vec<Effect> {
    let next = machine.step(Input::Timeout(timer));
    assert_eq!(requested_peer(&next), None, "not late yet");
    let [Effect::SetTimer(timer, _)] = next[..] else { panic!("{next:?}") };
    machine.step(Input::Timeout(timer))
}

/// Goal: a forged answer does not stop the sync timer while requests to other peers are unanswered.
#[test]
fn late_forged_answer_keeps_the_timer_of_another_request() {
    let boot = ConsensusNode::validator(0).start_values(|_| members(4));
    let (mut machine, _) = Machine::boot(boot).unwrap();
    let status = |index| Input::Status { peer: peer(index), tip: Height(9) };
    let first = machine.step(status(1));
    assert_eq!(requested_peer(&first), Some(peer(1)), "a peer far ahead is asked");
    for index in [2, 3] {
        let next = machine.step(status(index));
        assert_eq!(requested_peer(&next), Some(peer(index)), "three peers are asked at once");
    }
    assert_eq!(requested_peer(&machine.step(status(4))), None, "a fourth peer is not asked");
    let instead = machine.step(forged_response());
    assert_eq!(requested_peer(&instead), Some(peer(4)), "another peer replaces the faulty one");
    machine.step(status(5));
    let late = tick_until_late(&mut machine, request_timer(&first).unwrap());
    assert_eq!(requested_peer(&late), Some(peer(5)), "late answers cause a further request");
}

/// Goal: for a decided height, only the decided block counts as delivered by a peer. Method: the
/// node shows that a block counted by requesting the next height from a peer that claims it.
#[test]
fn forged_block_of_a_decided_height_does_not_count() {
    let mut world = ConsensusWorld::started(97);
    assert!(world.run_until(20_000, |world| world.tip(0) == Height(2)));
    let (block, certificate) = world.nodes[0].blocks[&Height(2)].clone();
    let machine = world.nodes[0].machine.as_mut().unwrap();
    assert!(machine.decided(Height(2)).is_some() && machine.height() == Height(2));
    let peer_ahead = peer(1);
    let tip = Height(3);
    let claimed = machine.step(Input::Status { peer: peer_ahead.clone(), tip });
    assert_eq!(requested_peer(&claimed), None, "a claim of one height ahead causes no request");

    let other = CommitCertificate { block: BlockId::ZERO, ..certificate.clone() };
    let noise = vec![7_u8; 1 << 20].into();
    for (block, certificate) in [(noise, certificate.clone()), (block.clone(), other)] {
        let forged = machine.step(blocks_response(peer(2), block, certificate));
        assert_eq!(requested_peer(&forged), None, "a forged block does not count");
    }
    let late = machine.step(blocks_response(peer_ahead.clone(), block, certificate));
    assert_eq!(
        requested_peer(&late),
        Some(peer_ahead),
        "the correct block counts although it is late"
    );
}
