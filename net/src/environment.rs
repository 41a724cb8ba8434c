//! The read-only context that all parts of the event loop share.

use std::time::Duration;

use libp2p::PeerId;

use crate::config::NetConfig;
use crate::identity::role::Role;
use crate::interface::event::ConsensusEvent;
use crate::interface::event_queues::EventSenders;
use crate::interface::node_interface::NodeInterface;
use crate::metrics::Metrics;
use crate::wire::topic::Topics;

/// The settings of the network, and the ways to reach the rest of the node.
pub(crate) struct Environment {
    pub(crate) config: NetConfig,
    /// The peer id of this node.
    pub(crate) local: PeerId,
    pub(crate) topics: Topics,
    pub(crate) node: NodeInterface,
    pub(crate) events: EventSenders,
    pub(crate) metrics: Metrics,
}

impl Environment {
    /// Monotonic time ([`crate::Clock::now`]).
    pub(crate) fn now(&self) -> Duration {
        self.config.clock.now()
    }

    /// Wall-clock time ([`crate::Clock::unix_ms`]).
    pub(crate) fn now_ms(&self) -> u64 {
        self.config.clock.unix_ms()
    }

    /// Sends an event about a peer to consensus, or drops it if the queue is full. The peer's next
    /// `PeerStatus` makes up for a lost event, with two exceptions: after a lost `PeerDown`,
    /// requests may still go to the disconnected peer, and fail; after a lost `PeerUp`, a joining
    /// node does not ask that peer for a snapshot.
    ///
    /// Seeds do not follow the chain, so they send no events.
    pub(crate) fn send_to_consensus(&self, event: ConsensusEvent) {
        if self.config.role != Role::Seed {
            self.events.consensus.send(event);
        }
    }
}
