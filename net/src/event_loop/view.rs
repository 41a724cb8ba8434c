//! Updates the snapshot of the network state for the rest of the node ([`NetworkView`]).

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;

use super::EventLoop;
use crate::connections::peers::{Peer, PeerInfo};
use crate::gossip::filter::PeerStanding;
use crate::interface::handle::NetworkView;
use crate::metrics::FLOODING_STANDINGS;

impl EventLoop {
    /// Publishes a new [`NetworkView`], and updates the gauges of muted and quarantined peers.
    pub(super) fn refresh_view(&mut self) {
        let (now, now_ms) = (self.now(), self.now_ms());
        let mut peers: Vec<PeerInfo> =
            self.peers.iter().filter_map(|(id, peer)| self.peer_info(*id, peer, now)).collect();
        peers.sort_by_key(|info| info.peer);
        for standing in FLOODING_STANDINGS {
            let count = peers.iter().filter(|info| info.standing == standing).count();
            let gauge = self.metrics.flooding_peers.with_label_values(&[standing]);
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
        let view = NetworkView {
            peers,
            bans: self.bans.active(now_ms).cloned().collect(),
            listening: self.listening.clone(),
        };
        self.channels.view.send_replace(Arc::new(view));
    }

    /// Describes a peer; `None` before its handshake.
    fn peer_info(&self, id: PeerId, peer: &Peer, now: Duration) -> Option<PeerInfo> {
        let handshake = peer.handshake.as_ref()?;
        let connection = peer.connections.first()?;
        Some(PeerInfo {
            peer: id,
            address: connection.address.clone(),
            direction: connection.direction,
            role: handshake.role(),
            validator: handshake.validator,
            agent: handshake.agent.clone(),
            tip: handshake.tip,
            connected_seconds: now.saturating_sub(peer.since).as_secs(),
            score: self.scores.score(&id, now),
            rate_limited: peer.rate_limited,
            topics: peer.topics.len(),
            standing: match peer.standing() {
                // Unreachable: this function has returned early for a peer without a handshake.
                PeerStanding::NoHandshake => "stranger",
                PeerStanding::Open => "open",
                PeerStanding::Muted => "muted",
                PeerStanding::Quarantined => "quarantined",
            },
        })
    }
}
