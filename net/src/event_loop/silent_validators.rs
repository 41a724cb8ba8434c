//! Replaces connections to validators on which gossip has stopped.
//!
//! Gossip can stop working on a connection that still answers pings: gossipsub disables itself on
//! a connection once it has had to open five streams there. [`super::ticks`] runs this check once
//! per `Config::silence_window`.

use libp2p::PeerId;

use super::EventLoop;

/// Number of consecutive silence windows without gossip after which a validator is redialled.
const SILENT_WINDOWS_MAX: u32 = 3;

impl EventLoop {
    /// Disconnects validators that send no gossip while other validators do. The normal redial
    /// logic then opens a new connection.
    pub(super) fn redial_silent_validators(&mut self) {
        let validators = self.peers.validators();
        let gossip_filter = &mut self.swarm.behaviour_mut().gossip_filter;
        let event_counts: Vec<(PeerId, u64)> = validators
            .into_iter()
            .map(|peer| (peer, gossip_filter.take_event_count(&peer)))
            .collect();
        // If no validator sends anything, the chain is idle and no single connection is suspect.
        let all_silent = event_counts.iter().all(|(_, count)| *count == 0);
        for (peer, count) in event_counts {
            let Some(entry) = self.peers.get_mut(&peer) else {
                continue;
            };
            // Every validator subscribes to topics, so an empty set means that its subscription
            // messages were lost.
            let is_subscribed = !entry.topics.is_empty();
            if is_subscribed && (count > 0 || all_silent) {
                entry.silent_windows = 0;
                continue;
            }
            entry.silent_windows += 1;
            if entry.silent_windows >= SILENT_WINDOWS_MAX {
                tracing::warn!(event = "gossip_died", %peer);
                self.metrics.gossip_redials.inc();
                self.disconnect(&peer);
            }
        }
    }
}
