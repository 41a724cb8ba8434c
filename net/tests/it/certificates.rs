//! Goal: a node that forwards commit certificates does not use up the rate limit that its peers
//! apply to it, so its own votes still arrive.

use std::time::Duration;

use palisade_net::{NetConfig, Rate};
use palisade_net_fixtures::support::{TestPeer, TestTransport, chain, config, session_key, vote};
use palisade_protocol::digest::{BlockId, sha256};
use palisade_protocol::signed::Signed;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{Certificate, CommitCertificate, RelayedCertificate};

use crate::forged_envelopes::connect_unstaked;

/// A certificate relayed by validator `seed`. The network does not check the votes inside.
pub(crate) fn certificate(seed: u8, height: u64) -> Signed<RelayedCertificate> {
    let key = session_key(seed);
    let certificate = Certificate::Commit(CommitCertificate {
        height: Height(height),
        round: Round(0),
        block: BlockId(sha256(b"block")),
        signatures: Vec::new(),
    });
    let signer = key.public();
    Signed::sign(RelayedCertificate { certificate, signer }, &key, &chain())
}

/// The configuration of a node that accepts ten consensus messages from each peer, and then one an
/// hour.
fn with_low_limit(seed: u8) -> NetConfig {
    let mut config = config(seed, TestTransport::Quic);
    config.limits.consensus.peer_messages =
        Rate { count: 1, per: Duration::from_secs(3_600), burst: 10 };
    config
}

/// Three peers, each within its limit, together send more certificates than the neighbour accepts
/// from the host.
#[test]
fn forwarded_certificates_leave_capacity_for_votes() {
    let host = TestPeer::start(with_low_limit(1));
    let mut neighbour = TestPeer::join(with_low_limit(2), &host);
    host.wait_count("p2p_gossip_mesh_peers", &[("topic", "cons")], 1.0);
    for seed in 3..6 {
        let guest = connect_unstaked(&host, 50 + seed);
        for height in 1..=5 {
            let certificate = certificate(seed, height);
            guest.handle.broadcast_certificate(&certificate).unwrap();
        }
        let labels = [("topic", "cons"), ("outcome", "accepted")];
        let sent = f64::from(seed - 2) * 5.0;
        host.wait_count("p2p_messages_total", &labels, sent);
    }
    // Messages of a connection stay in order, so all forwarded ones arrive before this vote.
    let last = vote(1, 9, 0, b"last");
    host.broadcast_vote(&last);
    assert_eq!(neighbour.next_vote(), last.message);
    let refused = neighbour.metric("p2p_rate_limited_total", &[("scope", "relayer")]);
    assert_eq!(refused, 0.0);
}
