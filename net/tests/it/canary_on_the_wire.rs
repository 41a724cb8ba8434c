//! Goal: traffic between nodes is encrypted, and shows neither messages nor topic names. Method:
//! two nodes communicate through a relay that records every byte. The test searches the recording
//! for a canary, a known string that was sent as gossip and as a blob.

use palisade_net::{BlobRequest, ConsensusEvent, Multiaddr};
use palisade_net_fixtures::support::{TestPeer, TestTransport, block, config, next, proposal};
use palisade_protocol::digest::sha256;

use crate::relay::{RecordingRelay, socket_address};

const CANARY: &[u8; 32] = b"canary-7f3a-4411-9d07-b2c85e0f61";

/// Sends the canary as gossip and as a blob through a relay, and returns the relay.
fn send_canary(transport: TestTransport) -> RecordingRelay {
    let relay = RecordingRelay::new();
    let host = TestPeer::start(config(1, transport));
    let target = socket_address(&host.address());
    let relay_address = match transport {
        TestTransport::Quic => format!("/ip4/127.0.0.1/udp/{}/quic-v1", relay.udp(target).port()),
        _ => format!("/ip4/127.0.0.1/tcp/{}", relay.tcp(target).port()),
    };
    let mut guest = config(2, transport);
    guest.static_peers =
        vec![relay_address.parse::<Multiaddr>().unwrap().with_p2p(host.handle.peer_id()).unwrap()];
    let mut guest = TestPeer::start(guest);
    host.wait_for_peers(1);
    guest.wait_for_peers(1);

    let (id, block) = block(CANARY);
    let proposal = proposal(1, 0, id);
    host.handle.broadcast_proposal(&proposal, &block).unwrap();
    let arrived = guest.next("the proposal", |event| match event {
        ConsensusEvent::Proposal { block, .. } => block,
        _ => None,
    });
    assert!(arrived.ends_with(CANARY), "the canary arrived by gossip");
    *host.world.blob.lock() = CANARY.to_vec();
    let request = BlobRequest { key: sha256(CANARY), offset: 0 };
    guest.fetch_chunk(&host, request);
    let chunk = next(&mut guest.events.bulk, "the chunk", |event| event.outcome.ok());
    assert_eq!(chunk.bytes, CANARY, "the canary arrived as a blob");
    relay
}

#[test]
fn wire_shows_no_plaintext() {
    for (transport, security_protocol) in [
        (TestTransport::Noise, Some("/noise")),
        (TestTransport::Tls, Some("/tls/1.0.0")),
        (TestTransport::Quic, None),
    ] {
        let relay = send_canary(transport);
        assert!(
            relay.recording.lock().len() > 1_000,
            "{transport:?}: the traffic went through the relay"
        );
        // TCP negotiates its encryption in plaintext. Finding that text shows that the search
        // works.
        if let Some(security) = security_protocol {
            assert!(
                relay.has_recorded(b"/multistream/1.0.0"),
                "{transport:?}: the recording can be read"
            );
            assert!(
                relay.has_recorded(security.as_bytes()),
                "{transport:?}: {security} was negotiated"
            );
        }
        assert!(!relay.has_recorded(CANARY), "{transport:?}: canary in the clear");
        for secret in ["/palisade/", "/meshsub/", "PLS1", "palisade/0"] {
            assert!(!relay.has_recorded(secret.as_bytes()), "{transport:?}: {secret} in the clear");
        }
    }
}
