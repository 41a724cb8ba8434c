//! Replaces connections to validators on which gossip has stopped.

use libp2p::PeerId;

use super::EventLoop;

/// Number of consecutive periods (`Config::silence_window`) without gossip after which a validator is redialled.
const SILENT_WINDOWS_MAX: u32 = 3;

impl EventLoop {
    /// Disconnects validators that send no gossip while others do, and so dials them again. Gossip can stop
    /// working on a connection that still answers pings.
    pub(super) fn redial_silent_validators(&mut self) {
        let validators = self.peers.validators();
        let gossip_filter = &mut self.swarm.behaviour_mut().gossip_filter;
        let event_counts: Vec<(PeerId, u64)> = validators
            .into_iter()
            .map(|peer| (peer, gossip_filter.take_event_count(&peer)))
            .collect();
        let all_silent = event_counts.iter().all(|(_, count)| *count == 0);
        for (peer, count) in event_counts {
            let Some(entry) = self.peers.get_mut(&peer) else {
                continue;
            };
            // Every validator subscribes; if we know of no topic, its subscriptions were lost.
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
