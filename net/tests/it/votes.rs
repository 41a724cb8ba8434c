//! Goal: connected nodes identify each other and exchange votes and proposals, over each transport.
//! Method: two or four nodes on loopback.

use palisade_net::ConsensusEvent;
use palisade_net_fixtures::support::{
    TestPeer, TestTransport, block, cluster, config, proposal, vote,
};

/// Publishes a vote from each node, and checks that each node receives the votes of all others.
fn assert_votes_are_exchanged(nodes: &mut [TestPeer]) {
    for (index, node) in nodes.iter().enumerate() {
        let seed = u8::try_from(index + 1).unwrap();
        node.broadcast_vote(&vote(seed, 5, 0, b"block"));
    }
    let others = nodes.len() - 1;
    for node in nodes {
        let mut signers: Vec<_> = (0..others).map(|_| node.next_vote().signer).collect();
        signers.sort();
        signers.dedup();
        assert_eq!(signers.len(), others, "one vote from each other node");
    }
}

#[test]
fn two_nodes_exchange_votes_over_quic() {
    assert_votes_are_exchanged(&mut cluster(2, TestTransport::Quic));
}

#[test]
fn two_nodes_exchange_votes_over_noise() {
    assert_votes_are_exchanged(&mut cluster(2, TestTransport::Noise));
}

#[test]
fn two_nodes_exchange_votes_over_tls() {
    assert_votes_are_exchanged(&mut cluster(2, TestTransport::Tls));
}

#[test]
fn four_nodes_exchange_votes_over_quic() {
    assert_votes_are_exchanged(&mut cluster(4, TestTransport::Quic));
}

#[test]
fn four_nodes_exchange_votes_over_noise() {
    assert_votes_are_exchanged(&mut cluster(4, TestTransport::Noise));
}

#[test]
fn proposal_is_delivered_with_its_block() {
    let mut nodes = cluster(2, TestTransport::Quic);
    let (id, block) = block(&[7; 40_000]);
    let proposal = proposal(1, 0, id);
    nodes[0].handle.broadcast_proposal(&proposal, &block).unwrap();
    let (peer, received) = nodes[1].next("the proposal", |event| match event {
        ConsensusEvent::Proposal { peer, block, .. } => Some((peer, block)),
        _ => None,
    });
    assert_eq!(peer, nodes[0].handle.peer_id());
    assert_eq!(received, Some(block));
}

#[test]
fn peer_table_names_role_and_validator() {
    let nodes = cluster(2, TestTransport::Quic);
    let view = nodes[0].handle.view();
    let row = &view.peers[0];
    assert_eq!(row.peer, nodes[1].handle.peer_id());
    assert_eq!(row.validator, Some(palisade_net_fixtures::support::validator(2)));
    assert_eq!(row.role, palisade_net::Role::Validator);
    assert_eq!(row.standing, "open");
    nodes[0].wait_count("p2p_peers", &[], 1.0);
}

#[test]
fn quic_dials_from_the_listen_address() {
    let mut host = config(1, TestTransport::Quic);
    host.listen = vec!["/ip4/127.91.1.1/udp/0/quic-v1".parse().unwrap()];
    let host = TestPeer::start(host);
    let mut dialer = config(2, TestTransport::Quic);
    dialer.listen = vec!["/ip4/127.91.2.1/udp/0/quic-v1".parse().unwrap()];
    let dialer = TestPeer::join(dialer, &host);
    let view = host.wait("the handshake", |view| view.peers.len() == 1);
    let address = view.peers[0].address.to_string();
    assert!(
        address.starts_with("/ip4/127.91.2.1/"),
        "per-address limits need the source address: {address}"
    );
    drop(dialer);
}
