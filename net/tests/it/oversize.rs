//! Goal: a node does not serve requests that are too long, are malformed or come before the
//! handshake. The first two kinds lower the score of their sender.

use palisade_net::RequestProtocol;
use palisade_net_fixtures::raw::{RawPeer, RawReply, frame};
use palisade_net_fixtures::support::{TestPeer, TestTransport, block_on, config};

#[test]
fn oversize_length_prefix_closes_the_stream() {
    for protocol in [
        RequestProtocol::Status,
        RequestProtocol::Voteset,
        RequestProtocol::Repair,
        RequestProtocol::Block,
        RequestProtocol::Sync,
        RequestProtocol::Blob,
        RequestProtocol::Peers,
        RequestProtocol::Snapshot,
        RequestProtocol::Statements,
        RequestProtocol::Input,
        RequestProtocol::Output,
    ] {
        let host = TestPeer::start(config(1, TestTransport::Noise));
        // The runtime keeps the connection open until the end, because the score is read from the
        // host's list of connected peers.
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
        let mut raw = runtime.block_on(RawPeer::handshaked(host.address(), protocol));
        let too_long = u32::try_from(protocol.request_bytes_max() + 1).unwrap();
        for prefix in [too_long, 1 << 31] {
            let reply = runtime.block_on(raw.request(prefix.to_be_bytes().to_vec()));
            assert_eq!(reply, RawReply::Failed);
        }
        let labels = [("protocol", protocol.name()), ("outcome", "broken")];
        host.wait_count("p2p_requests_total", &labels, 2.0);
        // Each malformed request costs five points, and the score recovers slowly.
        let view =
            host.wait("the score is lowered", |view| view.peers.iter().any(|row| row.score < -9.0));
        assert!(view.bans.is_empty(), "two malformed requests do not lead to a ban");
    }
}

#[test]
fn repeated_malformed_requests_lead_to_a_ban_of_one_minute() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    let peer = block_on(async {
        let mut raw = RawPeer::handshaked(host.address(), RequestProtocol::Block).await;
        let mut failed = 0;
        while raw.request(frame(b"short")).await == RawReply::Failed {
            failed += 1;
        }
        assert!(failed >= 3, "disconnected after {failed}");
        raw.peer_id()
    });
    let view = host.wait("the peer is banned", |view| view.bans.len() == 1);
    assert_eq!((view.bans[0].peer, view.bans[0].reason.as_str()), (peer, "broken_request"));
    assert_eq!(view.bans[0].until_ms - view.bans[0].since_ms, 60_000);
}

#[test]
fn requests_before_hello_are_not_served() {
    let host = TestPeer::start(config(1, TestTransport::Quic));
    block_on(async {
        let mut raw = RawPeer::connect(host.address(), RequestProtocol::Block).await;
        assert_eq!(raw.request(frame(&[0; 32])).await, RawReply::Failed);
    });
    let labels = [("protocol", "body"), ("outcome", "not_greeted")];
    host.wait_count("p2p_requests_total", &labels, 1.0);
}
