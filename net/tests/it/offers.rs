//! A `voteset` request asks for the missing messages of a round, and may *offer* messages that the
//! receiver lacks. Goal: known offered messages are not verified again, and an offered proposal
//! without its block does not make the complete proposal count as a duplicate.

use palisade_net::{ConsensusEvent, RequestProtocol};
use palisade_net_fixtures::raw::{RawPeer, RawReply, frame};
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, block, block_on, config, proposal, vote,
};
use palisade_protocol::codec::encode;
use palisade_protocol::envelope::{seal_certificate, seal_proposal, seal_vote};

use crate::certificates::certificate;
use crate::forged_envelopes::connect_unstaked;

/// A request for round 0 of height 5 that lists no known messages and contains this envelope.
fn offer(envelope: &[u8]) -> Vec<u8> {
    let height = 5_u64;
    let round = 0_u32;
    let known_count = 0_u64;
    frame(&encode(&(height, round, known_count, vec![envelope])))
}

/// Sends one request for each envelope from a new peer, and returns the replies.
fn send_offers(host: &TestPeer, envelopes: &[Vec<u8>]) -> Vec<RawReply> {
    block_on(async {
        let mut raw = RawPeer::handshaked(host.address(), RequestProtocol::Voteset).await;
        let mut replies = Vec::new();
        for envelope in envelopes {
            replies.push(raw.request(offer(envelope)).await);
        }
        replies
    })
}

fn next_block(node: &mut TestPeer) -> Option<Vec<u8>> {
    node.next("a proposal", |event| match event {
        ConsensusEvent::Proposal { block, .. } => Some(block),
        _ => None,
    })
}

/// The host stores proposals without their blocks. A stored proposal is a duplicate even if it is
/// offered with its block.
#[test]
fn known_proposals_are_not_verified_again() {
    let mut host = TestPeer::start(config(1, TestTransport::Quic));
    let (id, block) = block(b"body");
    let proposal = proposal(2, 0, id);
    host.world.rounds.lock().insert((5, 0), vec![seal_proposal(&proposal, &[])]);
    let whole = seal_proposal(&proposal, &block);
    let new_vote = seal_vote(&vote(3, 5, 0, b"block"));
    let replies = send_offers(&host, &[whole.clone(), whole.clone(), whole, new_vote]);
    assert!(replies.iter().all(|reply| matches!(reply, RawReply::Answered(_))));
    let is_vote = host.next("the first delivered message", |event| match event {
        ConsensusEvent::Proposal { .. } => Some(false),
        ConsensusEvent::Vote { .. } => Some(true),
        _ => None,
    });
    assert!(is_vote, "the known proposal is not delivered again");
}

/// Honest nodes offer only the votes and proposals of a round.
#[test]
fn a_request_that_offers_a_certificate_is_malformed() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let replies = send_offers(&host, &[seal_certificate(&certificate(2, 5))]);
    assert_eq!(replies, [RawReply::Failed]);
    let labels = [("protocol", "voteset"), ("outcome", "broken")];
    host.wait_count("p2p_requests_total", &labels, 1.0);
}

/// A peer sends the proposal without its block before it arrives by gossip.
#[test]
fn a_proposal_without_its_block_does_not_hide_the_whole_one() {
    let mut host = TestPeer::start(config(1, TestTransport::Quic));
    let mut neighbour = TestPeer::join(config(2, TestTransport::Quic), &host);
    host.wait_count("p2p_gossip_mesh_peers", &[("topic", "cons")], 1.0);
    let honest = connect_unstaked(&host, 50);
    let (id, block) = block(b"body");
    let proposal = proposal(3, 0, id);
    send_offers(&host, &[seal_proposal(&proposal, &[])]);
    assert_eq!(next_block(&mut host), None);
    honest.handle.broadcast_proposal(&proposal, &block).unwrap();
    assert_eq!(next_block(&mut host), Some(block.clone()));
    assert_eq!(next_block(&mut neighbour), Some(block), "the complete proposal is forwarded");
}
