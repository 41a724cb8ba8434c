//! An *envelope* is a signed gossip message. Goal: a node detects each fault of an envelope, and
//! penalizes only the peer that is responsible. Method: a peer publishes hand-made bytes to a host,
//! whose admission policy accepts all messages unless a test sets another result for a height.

use std::time::Duration;

use palisade_net::{ConsensusEvent, GossipAdmission, NetConfig, Rate, Topic};
use palisade_net_fixtures::support::{TestPeer, TestTransport, config, poll, unstaked, vote};
use palisade_protocol::envelope::seal_vote;
use palisade_protocol::units::Height;

/// Starts a host and a connected peer that does not belong to a validator.
pub(crate) fn host_and_unstaked() -> (TestPeer, TestPeer) {
    host_and_unstaked_with(config(1, TestTransport::Quic))
}

fn host_and_unstaked_with(config: NetConfig) -> (TestPeer, TestPeer) {
    let host = TestPeer::start(config);
    let guest = connect_unstaked(&host, 50);
    (host, guest)
}

/// Starts a peer that does not belong to a validator, and connects it only to the host.
pub(crate) fn connect_unstaked(host: &TestPeer, seed: u8) -> TestPeer {
    TestPeer::connect(unstaked(seed, TestTransport::Quic), host)
}

/// The number of received gossip messages with this outcome, from the node's metrics.
fn message_count(node: &TestPeer, outcome: &str) -> f64 {
    node.metric("p2p_messages_total", &[("direction", "in"), ("outcome", outcome)])
}

fn wait_message_count(node: &TestPeer, outcome: &str, count: f64) {
    let labels = [("direction", "in"), ("outcome", outcome)];
    node.wait_count("p2p_messages_total", &labels, count);
}

#[test]
fn a_forged_copy_does_not_suppress_the_valid_vote() {
    let (mut host, guest) = host_and_unstaked();
    let good = seal_vote(&vote(2, 5, 0, b"block"));
    let mut bad = good.clone();
    let last = bad.len() - 1;
    bad[last] ^= 1;
    guest.publish(Topic::Consensus, bad);
    wait_message_count(&host, "rejected", 1.0);
    let honest = connect_unstaked(&host, 51);
    honest.publish(Topic::Consensus, good);
    assert_eq!(host.next_vote().height, Height(5));
}

/// The configuration of a host that accepts one consensus message an hour from each signer.
fn with_low_limit() -> NetConfig {
    let mut config = config(1, TestTransport::Quic);
    config.limits.consensus.signer_messages =
        Rate { count: 1, per: Duration::from_secs(3_600), burst: 1 };
    config
}

#[test]
fn forged_messages_do_not_spend_the_quota_of_the_signer_they_name() {
    let (mut host, guest) = host_and_unstaked_with(with_low_limit());
    let mut forged = seal_vote(&vote(2, 5, 0, b"block"));
    let last = forged.len() - 1;
    forged[last] ^= 1;
    guest.publish(Topic::Consensus, forged);
    wait_message_count(&host, "rejected", 1.0);
    let guest = connect_unstaked(&host, 51);
    let honest = seal_vote(&vote(2, 6, 0, b"block"));
    guest.publish(Topic::Consensus, honest);
    assert_eq!(host.next_vote().height, Height(6));
    // The valid vote has used up the signer's limit, so its next votes are refused.
    for (height, refused) in [(7, 1.0), (8, 2.0)] {
        let more = seal_vote(&vote(2, height, 0, b"block"));
        guest.publish(Topic::Consensus, more);
        host.wait_count("p2p_rate_limited_total", &[("scope", "signer")], refused);
    }
    assert_eq!(message_count(&host, "accepted"), 1.0);
    let other = seal_vote(&vote(3, 7, 0, b"block"));
    guest.publish(Topic::Consensus, other);
    assert_eq!(host.next_vote().height, Height(7), "another signer has its own limit");
}

#[test]
fn a_vote_on_the_transaction_topic_is_malformed() {
    let (host, guest) = host_and_unstaked();
    guest.publish(Topic::Tx, seal_vote(&vote(2, 5, 0, b"block")));
    wait_message_count(&host, "rejected", 1.0);
    host.wait("the peer is banned", |view| !view.bans.is_empty());
}

#[test]
fn trailing_byte_and_garbage_are_malformed() {
    let mut trailing = seal_vote(&vote(2, 5, 0, b"block"));
    trailing.push(0);
    for bytes in [trailing, b"garbage".to_vec()] {
        let (host, guest) = host_and_unstaked();
        guest.publish(Topic::Consensus, bytes);
        wait_message_count(&host, "rejected", 1.0);
        assert_eq!(message_count(&host, "accepted"), 0.0);
    }
}

/// One validator signs twenty prevotes for different blocks in the same height and round.
#[test]
fn two_conflicting_votes_are_delivered_and_further_ones_ignored() {
    let (mut host, guest) = host_and_unstaked();
    for block in 0..20u8 {
        guest.publish(Topic::Consensus, seal_vote(&vote(2, 5, 0, &[block])));
    }
    wait_message_count(&host, "accepted", 2.0);
    wait_message_count(&host, "ignored", 18.0);
    assert_ne!(
        host.next_vote().block,
        host.next_vote().block,
        "both conflicting votes are delivered as evidence"
    );
    assert!(!host.has(|event| matches!(event, ConsensusEvent::Vote { .. })));
    assert_eq!(host.handle.view().peers[0].score, 0.0, "the relayer is not penalized");
}

#[test]
fn a_late_vote_reaches_a_node_without_a_link_to_its_signer() {
    let (host, guest) = host_and_unstaked();
    let mut observer = connect_unstaked(&host, 51);
    let mut height = 0;
    // Nothing is forwarded until the observer is in the host's mesh.
    poll("a forwarded vote", || {
        height += 1;
        host.world.admissions.lock().insert(height, GossipAdmission::Late);
        guest.broadcast_vote(&vote(2, height, 0, b"block"));
        let relay = host.handle.peer_id();
        observer.has(|event| matches!(event, ConsensusEvent::Vote { peer, .. } if peer == relay))
    });
}

#[test]
fn the_admission_policy_is_applied_before_signature_checks() {
    let (mut host, guest) = host_and_unstaked();
    let admissions = [
        GossipAdmission::Late,
        GossipAdmission::FutureHeight,
        GossipAdmission::Ignore,
        GossipAdmission::Duplicate,
    ];
    for (height, admission) in (1..).zip(admissions) {
        host.world.admissions.lock().insert(height, admission);
        guest.publish(Topic::Consensus, seal_vote(&vote(2, height, 0, b"x")));
    }
    wait_message_count(&host, "late", 1.0);
    wait_message_count(&host, "ignored", 2.0);
    wait_message_count(&host, "duplicate", 1.0);
    let mut late = None;
    let mut peer_ahead = None;
    while late.is_none() || peer_ahead.is_none() {
        host.next("the late vote and `PeerAhead`", |event| match event {
            ConsensusEvent::Vote { vote, .. } => {
                late = Some(vote.message().height);
                Some(())
            }
            ConsensusEvent::PeerAhead { height, .. } => {
                peer_ahead = Some(height);
                Some(())
            }
            _ => None,
        });
    }
    assert_eq!(late, Some(Height(1)), "late votes may be evidence");
    assert_eq!(peer_ahead, Some(Height(2)));
}

#[test]
fn only_verified_messages_spend_time_in_the_verify_pool() {
    let (host, guest) = host_and_unstaked();
    host.world.admissions.lock().insert(6, GossipAdmission::Ignore);
    for height in [5, 6] {
        let vote = seal_vote(&vote(2, height, 0, b"block"));
        guest.publish(Topic::Consensus, vote);
    }
    let topic = [("topic", "cons")];
    host.wait_count("p2p_message_validation_seconds", &topic, 2.0);
    let verified = host.metric("p2p_verify_wait_seconds", &[("lane", "cons")]);
    assert_eq!(verified, 1.0);
}

/// One validator signs a thousand conflicting votes. The host accepts only two, which are enough to
/// prove the equivocation.
#[test]
fn only_two_conflicting_votes_are_accepted() {
    let (host, guest) = host_and_unstaked();
    for block in 0..1_000_u32 {
        let vote = seal_vote(&vote(8, 5, 0, &block.to_be_bytes()));
        while guest.handle.publish(Topic::Consensus, vote.clone()).is_err() {
            std::thread::yield_now();
        }
    }
    poll("most are ignored", || message_count(&host, "ignored") > 100.0);
    assert_eq!(message_count(&host, "accepted"), 2.0);
}
