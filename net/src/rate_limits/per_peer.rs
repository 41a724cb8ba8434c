//! Rate limits of gossip for each peer, by messages and by bytes.
//!
//! The gossip filter (`crate::swarm::gossip_filter`) checks them before gossipsub sees a message. A
//! validator that has sent excessive or invalid gossip is quarantined instead of banned
//! (`crate::penalties`), and must then also stay within a much lower limit.

use libp2p::PeerId;

use crate::clock::Clock;
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};
use crate::rate_limits::{Rate, RateLimits};
use crate::wire::topic::Topic;

/// The quarantine limit is the limit of [`Topic::Consensus`] divided by this number.
const QUARANTINE_DIVISOR: u32 = 10;

/// Two token buckets for each peer: one counts messages, the other bytes.
#[derive(Debug)]
struct GossipBuckets {
    messages: TokenBuckets<PeerId>,
    bytes: TokenBuckets<PeerId>,
}

impl GossipBuckets {
    fn new(messages: Rate, bytes: Rate, clock: &Clock) -> Self {
        Self {
            messages: TokenBuckets::new(messages, clock),
            bytes: TokenBuckets::new(bytes, clock),
        }
    }

    fn take(&self, peer: &PeerId, messages: u32, bytes: usize) -> bool {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.messages.take(peer, messages) == Taken::Yes
            && self.bytes.take(peer, bytes) == Taken::Yes
    }

    fn prune(&self) {
        self.messages.prune();
        self.bytes.prune();
    }
}

/// The buckets of all peers: one set for each topic, and one for quarantined validators.
#[derive(Debug)]
pub(crate) struct PeerBuckets {
    topics: [GossipBuckets; 4],
    quarantine: GossipBuckets,
}

impl PeerBuckets {
    pub(crate) fn new(limits: &RateLimits, clock: &Clock) -> Self {
        let topics = Topic::ALL.map(|topic| {
            let limits = limits.topic(topic);
            GossipBuckets::new(limits.peer_messages, limits.peer_bytes, clock)
        });
        let consensus = limits.topic(Topic::Consensus);
        let quarantine = GossipBuckets::new(
            consensus.peer_messages.part(QUARANTINE_DIVISOR),
            consensus.peer_bytes.part(QUARANTINE_DIVISOR),
            clock,
        );
        Self { topics, quarantine }
    }

    /// Counts messages and their bytes against the limits of a peer; `false` if it exceeds them.
    pub(crate) fn take(&self, peer: &PeerId, topic: Topic, messages: u32, bytes: usize) -> bool {
        self.topics[topic.index()].take(peer, messages, bytes)
    }

    /// As [`Self::take`] for quarantined validators, which may send a tenth of the limit on
    /// [`Topic::Consensus`] only.
    pub(crate) fn take_quarantined(
        &self,
        peer: &PeerId,
        topic: Topic,
        messages: u32,
        bytes: usize,
    ) -> bool {
        topic == Topic::Consensus && self.quarantine.take(peer, messages, bytes)
    }

    /// Frees the buckets of inactive peers.
    pub(crate) fn prune(&self) {
        self.topics.iter().for_each(GossipBuckets::prune);
        self.quarantine.prune();
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::limits::VOTE_ENVELOPE_BYTES;

    use super::*;

    /// Number of messages that `take` accepts when a new peer floods it.
    fn passed(take: impl Fn(&PeerId) -> bool) -> usize {
        let peer = PeerId::random();
        (0..10_000).filter(|_| take(&peer)).count()
    }

    #[test]
    fn both_messages_and_bytes_are_limited() {
        let buckets = PeerBuckets::new(&RateLimits::default(), &Clock::manual());
        let small = passed(|peer| buckets.take(peer, Topic::Tx, 1, 100));
        assert_eq!(small, 5_000, "by messages");
        let large = passed(|peer| buckets.take(peer, Topic::Tx, 1, 32 << 10));
        assert_eq!(large, 192, "by bytes");
    }

    #[test]
    fn quarantined_validators_may_send_a_tenth_of_consensus_messages() {
        let buckets = PeerBuckets::new(&RateLimits::default(), &Clock::manual());
        let bytes = VOTE_ENVELOPE_BYTES;
        let normal = passed(|peer| buckets.take(peer, Topic::Consensus, 1, bytes));
        let quarantined = |topic| passed(|peer| buckets.take_quarantined(peer, topic, 1, bytes));
        assert_eq!((normal, quarantined(Topic::Consensus)), (3_072, 307));
        assert_eq!(quarantined(Topic::Tx), 0);
    }
}
