//! Periodic tasks of the event loop, such as dialling peers and expiring bans.

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;

use super::EventLoop;
use super::handshake::HANDSHAKE_TIMEOUT;
use crate::connections::peers::{Direction, peer_transport_label};
use crate::gossip::topic::Topic;
use crate::identity::role::Role;
use crate::metrics::{INBOUND, OUTBOUND};

/// Interval at which bans expire, peers are discovered, metrics are updated and changes are stored.
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of `status` requests to all peers.
const STATUS_INTERVAL: Duration = Duration::from_secs(10);
/// Interval at which unused rate limit buckets and negligible peer scores are removed. The
/// proofs that peers belong to validators are checked at the same interval, so an expired one can
/// count for this much longer.
const PRUNE_INTERVAL: Duration = Duration::from_secs(60);

/// The time of the last run of each task that has a longer interval than the tick.
#[derive(Debug, Default)]
pub(super) struct PeriodicTasks {
    housekeeping: Duration,
    status: Duration,
    prune: Duration,
    silence: Duration,
}

/// Whether `interval` has passed since the last run of a task. If so, sets `last` to now.
fn take_due(last: &mut Duration, interval: Duration, now: Duration) -> bool {
    let is_due = now.saturating_sub(*last) >= interval;
    if is_due {
        *last = now;
    }
    is_due
}

impl EventLoop {
    /// Runs the tasks of every tick, and those with a longer interval that are due.
    pub(super) fn on_tick(&mut self) {
        let now = self.now();
        self.disconnect_without_handshake(now);
        if self.config.role == Role::Seed {
            self.disconnect_old_peers(now);
        }
        self.end_mutes_and_quarantines(now);
        for topic in [Topic::Evidence, Topic::ValidatorTx] {
            self.publish_queued(topic);
        }
        self.publish_bundles();
        self.history.rotate(now);
        self.request_missing_votes();
        self.send_queued_requests();
        self.dial_due_peers(now);
        if take_due(&mut self.periodic.housekeeping, HOUSEKEEPING_INTERVAL, now) {
            self.expire_bans();
            self.update_protected_peers();
            self.discover_peers(now);
            self.refresh_view();
            self.update_metrics();
            self.store_changes();
        }
        if take_due(&mut self.periodic.status, STATUS_INTERVAL, now) {
            for peer in self.peers.handshaked() {
                self.request_status(peer);
            }
        }
        if take_due(&mut self.periodic.silence, self.config.silence_window, now) {
            self.redial_silent_validators();
        }
        if take_due(&mut self.periodic.prune, PRUNE_INTERVAL, now) {
            self.prune(now);
        }
    }

    /// Disconnects peers that have not completed the handshake within [`HANDSHAKE_TIMEOUT`].
    fn disconnect_without_handshake(&mut self, now: Duration) {
        let timed_out: Vec<(PeerId, &'static str)> = self
            .peers
            .iter()
            .filter(|(_, peer)| {
                peer.handshake.is_none() && now.saturating_sub(peer.since) >= HANDSHAKE_TIMEOUT
            })
            .map(|(id, peer)| (*id, peer_transport_label(peer)))
            .collect();
        for (peer, transport) in timed_out {
            self.metrics.count_handshake_failure(transport, "hello_timeout");
            self.disconnect(&peer);
        }
    }

    /// Frees the rate limit buckets and scores that are no longer needed, and checks whether the
    /// proofs of peers have expired.
    fn prune(&mut self, now: Duration) {
        self.swarm.behaviour().gossip_filter.prune();
        self.swarm.behaviour().ip_guard.prune();
        self.signer_limits.iter_mut().for_each(|buckets| buckets.prune(now));
        for buckets in &self.request_limits {
            buckets.inbound.prune();
            buckets.outbound.prune();
            buckets.response_bytes.prune();
        }
        let peers = &self.peers;
        self.relayed_requests.prune(|peer| peers.is_connected(peer));
        self.scores.prune(now);
        self.recheck_proofs();
        // Addresses learned from peers change often, so they cause a write only at this interval.
        self.address_book_changed |= std::mem::take(&mut self.discovery.has_unsaved_addresses);
    }

    /// Stores the bans and known peers on a blocking thread if they have changed.
    fn store_changes(&mut self) {
        if std::mem::take(&mut self.bans_changed) {
            let (store, bans) = (Arc::clone(&self.node.peer_store), self.bans.all());
            drop(tokio::task::spawn_blocking(move || {
                if let Err(error) = store.store_bans(&bans) {
                    tracing::warn!(event = "bans_not_stored", %error);
                }
            }));
        }
        if std::mem::take(&mut self.address_book_changed) {
            let store = Arc::clone(&self.node.peer_store);
            let known = self.address_book.known_peers(&self.anchors());
            drop(tokio::task::spawn_blocking(move || {
                if let Err(error) = store.store_peers(&known) {
                    tracing::warn!(event = "peers_not_stored", %error);
                }
            }));
        }
    }

    fn update_metrics(&mut self) {
        self.events.update_depth_gauges();
        let bytes = self.swarm.behaviour_mut().gossip_filter.take_dropped_bytes();
        self.metrics.count_bytes(INBOUND, bytes);
        let behaviour = self.swarm.behaviour_mut();
        let evicted =
            behaviour.ip_guard.take_evicted() + behaviour.connection_limiter.take_evicted();
        // The label `gave_way` counts connections that were evicted in favour of other connections.
        let refused = &self.metrics.connections_refused;
        refused.with_label_values(&["gave_way"]).inc_by(evicted);
        for topic in Topic::ALL {
            let gossip = &self.swarm.behaviour().gossip_filter.gossip;
            let count = gossip.mesh_peers(self.topics.hash(topic)).count();
            let gauge = self.metrics.mesh_peers.with_label_values(&[topic.name()]);
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
        for (label, direction) in [(INBOUND, Direction::Inbound), (OUTBOUND, Direction::Outbound)] {
            let handshaked = self.peers.iter().map(|(_, peer)| peer);
            let handshaked = handshaked.filter(|peer| peer.handshake.is_some());
            let count = handshaked
                .filter_map(|peer| peer.connections.first())
                .filter(|connection| connection.direction == direction)
                .count();
            let gauge = self.metrics.peers.with_label_values(&[label]);
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }
}
