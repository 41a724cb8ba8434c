//! Connections to peers. [`Connections`] owns the libp2p swarm and the table of connected peers. It
//! tracks connections as they open, close or fail, and closes those that are of no use.
//!
//! [`crate::swarm`] decides which inbound connections are accepted, and
//! [`dialer`] which peers are dialled.

pub(crate) mod access_control;
mod dialer;
pub(crate) mod dns;
pub(crate) mod validator_peers;

use std::collections::HashSet;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt;
use libp2p::core::ConnectedPoint;
use libp2p::gossipsub::TopicHash;
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::swarm::{ConnectionId, DialError, ListenError, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm};

use self::dialer::Dialer;
use crate::environment::Environment;
use crate::identity::node_address::{host_prefix, ip_address};
use crate::identity::pass::PassRefusal;
use crate::identity::role::Role;
use crate::interface::event::ConsensusEvent;
use crate::metrics::{INBOUND, OUTBOUND};
use crate::peers::address_book::KnownPeer;
use crate::peers::dial_targets::Dial;
use crate::peers::eviction::{EvictionCandidate, least_useful};
use crate::peers::{
    ConnectedPeer, Direction, Handshake, PeerConnection, Peers, peer_transport_label,
    transport_label,
};
use crate::rate_limits::unstaked_budget::PeerOrigin;
use crate::swarm::behaviour::{Behaviour, BehaviourEvent};
use crate::swarm::gossip_settings::application_score;
use crate::swarm::ip_guard::IpRefused;
use crate::wire::messages::PeerTip;
use crate::wire::topic::Topic;

/// Both sides may dial at once, and a peer that restarts needs one more connection to say so.
const CONNECTIONS_PER_PEER_MAX: usize = 4;
/// A connection to a validator that ends sooner than this counts as unstable.
const STABLE_AFTER: Duration = Duration::from_secs(60);
/// A peer that is this many blocks behind is catching up, and has nothing to gossip.
const CATCHING_UP_BLOCKS: u64 = 100;
/// Time after which a connected peer without a handshake is disconnected.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time after which a seed disconnects a peer, to have capacity for others.
const SEED_CONNECTION_TIME: Duration = Duration::from_secs(60);
/// Number of consecutive silence windows without gossip after which a validator is redialled.
const SILENT_WINDOWS_MAX: u32 = 3;

/// The swarm, the connected peers, and the peers to dial.
pub(crate) struct Connections {
    env: Arc<Environment>,
    swarm: Swarm<Behaviour>,
    peers: Peers,
    dialer: Dialer,
    /// The peers that the limits on connections do not apply to.
    pub(crate) protected: HashSet<PeerId>,
    listening: Vec<Multiaddr>,
}

impl Connections {
    pub(crate) fn new(
        env: Arc<Environment>,
        swarm: Swarm<Behaviour>,
        known: Vec<KnownPeer>,
    ) -> Self {
        let dialer = Dialer::new(Arc::clone(&env), known);
        Self {
            env,
            swarm,
            peers: Peers::default(),
            dialer,
            protected: HashSet::new(),
            listening: Vec::new(),
        }
    }

    pub(crate) const fn peers(&self) -> &Peers {
        &self.peers
    }

    pub(crate) const fn peers_mut(&mut self) -> &mut Peers {
        &mut self.peers
    }

    /// Whether a peer has neither proved to belong to an admitted validator, nor been configured by
    /// the operator. A peer that this node does not recognise is unstaked in any case.
    pub(crate) fn is_unstaked(&self, peer: &PeerId) -> bool {
        let config = &self.env.config;
        if !self.peers.is_recognised(peer) {
            return true;
        }
        !(self.peers.is_validator(peer)
            || config.sentries.contains(peer)
            || config.private_peers.contains(peer)
            || self.dialer.targets().is_static(peer))
    }

    pub(crate) const fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    pub(crate) const fn dialer_mut(&mut self) -> &mut Dialer {
        &mut self.dialer
    }

    pub(crate) fn behaviour(&self) -> &Behaviour {
        self.swarm.behaviour()
    }

    pub(crate) fn behaviour_mut(&mut self) -> &mut Behaviour {
        self.swarm.behaviour_mut()
    }

    /// The addresses that this node listens on, with the actual ports.
    pub(crate) fn listening(&self) -> &[Multiaddr] {
        &self.listening
    }

    pub(crate) fn poll_swarm(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<SwarmEvent<BehaviourEvent>>> {
        self.swarm.poll_next_unpin(cx)
    }

    pub(crate) fn on_new_listen_address(&mut self, address: Multiaddr) {
        tracing::info!(event = "listening", %address);
        self.listening.push(address);
    }

    pub(crate) fn on_expired_listen_address(&mut self, address: &Multiaddr) {
        self.listening.retain(|known| known != address);
        self.disconnect_from_lost_ip(address);
    }

    /// Disconnects the peers that see this node at an IP address that the host has lost. Nothing
    /// arrives on these connections any more, but QUIC's idle timeout would take 30 s to end them.
    fn disconnect_from_lost_ip(&mut self, lost: &Multiaddr) {
        let Some(lost) = ip_address(lost) else {
            return;
        };
        let peers: Vec<PeerId> = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.observed_ip == Some(lost))
            .map(|(id, _)| *id)
            .collect();
        for peer in peers {
            self.disconnect(&peer);
        }
    }

    /// Adds a connection. The peer's other connections are not affected until it sends a `Hello`.
    pub(crate) fn on_connected(
        &mut self,
        peer: PeerId,
        id: ConnectionId,
        endpoint: &ConnectedPoint,
    ) {
        let direction = match endpoint {
            ConnectedPoint::Dialer { .. } => Direction::Outbound,
            ConnectedPoint::Listener { .. } => Direction::Inbound,
        };
        let address = endpoint.get_remote_address().clone();
        let now = self.env.now();
        self.peers.add_connection(peer, PeerConnection { id, address, direction }, now);
        let is_surplus = |entry: &ConnectedPeer| {
            entry.is_closing || entry.connections.len() > CONNECTIONS_PER_PEER_MAX
        };
        if self.peers.get(&peer).is_some_and(is_surplus) {
            self.env.metrics.connections_refused.with_label_values(&["limit"]).inc();
            self.swarm.close_connection(id);
        } else {
            self.evict_for(peer);
        }
    }

    /// Evicts other peers while there are too many inbound connections. Before its `Hello`, a newcomer
    /// competes only with other peers that have sent none, and after a refusal only with refused ones.
    pub(crate) fn evict_for(&mut self, newcomer: PeerId) {
        let is_handshaked = self.peers.is_handshaked(&newcomer);
        let is_recognised = self.peers.is_recognised(&newcomer);
        let limits = self.env.config.connections;
        let limit = if is_recognised { limits.established_in } else { limits.pending_in };
        let mut candidates = Vec::new();
        for (id, peer) in self.peers.iter().filter(|(id, _)| !self.protected.contains(id)) {
            if peer.handshake.is_some() == is_handshaked
                && peer.our_refusal.is_none() == is_recognised
                && !peer.is_closing
            {
                candidates.extend(peer.opened(Direction::Inbound).map(|connection| {
                    EvictionCandidate {
                        peer: *id,
                        host: ip_address(&connection.address).map(host_prefix),
                        useful_at: peer.useful_at,
                        discarded: self.behaviour().gossip_filter.discarded(id),
                        since: peer.since,
                    }
                }));
            }
        }
        let is_full = candidates.len() > limit as usize;
        candidates.retain(|candidate| candidate.peer != newcomer);
        if is_full && let Some(evicted) = least_useful(&candidates) {
            self.env.metrics.connections_refused.with_label_values(&["gave_way"]).inc();
            self.disconnect(&evicted);
            self.evict_for(newcomer);
        }
    }

    /// Removes a connection. Returns whether it was the last one of a peer with a handshake.
    #[must_use]
    pub(crate) fn on_closed(&mut self, peer: PeerId, id: ConnectionId) -> bool {
        let Some(removed) = self.peers.remove_connection(&peer, id) else {
            return false;
        };
        let Some(handshake) = removed.handshake else {
            self.dialer.on_closed_before_handshake(peer);
            return false;
        };
        if handshake.validator.is_some() && self.env.config.role != Role::Seed {
            let reason = if removed.silent_windows >= SILENT_WINDOWS_MAX {
                "silent"
            } else if self.env.now() < removed.since + STABLE_AFTER {
                "unstable"
            } else {
                "closed"
            };
            tracing::info!(event = "validator_disconnected", %peer, reason);
            self.env.metrics.validator_disconnects.with_label_values(&[reason]).inc();
        }
        self.dialer.on_disconnected(peer, handshake.role());
        tracing::info!(event = "peer_down", %peer);
        self.env.send_to_consensus(ConsensusEvent::PeerDown { peer });
        true
    }

    /// Counts a failed or denied inbound connection in the metrics.
    pub(crate) fn on_inbound_error(&self, remote: &Multiaddr, error: ListenError) {
        let failure = match error {
            ListenError::Denied { cause } => {
                let reason = if cause.downcast_ref::<IpRefused>().is_some() {
                    "ip_guard"
                } else if cause.downcast_ref::<libp2p::allow_block_list::Blocked>().is_some() {
                    "banned"
                } else if cause.downcast_ref::<libp2p::allow_block_list::NotAllowed>().is_some() {
                    "no_sentry"
                } else {
                    "other"
                };
                self.env.metrics.connections_refused.with_label_values(&[reason]).inc();
                "denied"
            }
            ListenError::WrongPeerId { .. } => "wrong_peer",
            ListenError::Transport(_) => "transport",
            _ => "other",
        };
        self.env.metrics.count_handshake_failure(transport_label(remote), failure);
    }

    pub(crate) fn on_dial_error(&mut self, peer: Option<PeerId>, error: &DialError) {
        tracing::debug!(event = "dial_failed", ?peer, %error);
        if let (
            Some(peer),
            DialError::WrongPeerId { address, .. } | DialError::LocalPeerId { address },
        ) = (peer, error)
        {
            self.dialer.on_wrong_peer(peer, address);
        }
        // An error that names no address is counted under the label `tcp`.
        let (transport, reason) = match error {
            DialError::WrongPeerId { address, .. } => (transport_label(address), "wrong_peer"),
            DialError::Transport(errors) => {
                let transport =
                    errors.first().map_or("tcp", |(address, _)| transport_label(address));
                (transport, "transport")
            }
            DialError::Denied { .. } => ("tcp", "denied"),
            _ => return,
        };
        self.env.metrics.count_handshake_failure(transport, reason);
    }

    pub(crate) fn on_subscribed(&mut self, peer: &PeerId, topic: &TopicHash) {
        if let Some(entry) = self.peers.get_mut(peer) {
            entry.topics.extend(self.env.topics.find(topic));
        }
    }

    /// Records the last block that a peer claims to have, and reports it to consensus.
    pub(crate) fn update_tip(&mut self, peer: PeerId, tip: PeerTip) {
        if let Some(handshake) = self.peers.get_mut(&peer).and_then(|peer| peer.handshake.as_mut())
        {
            handshake.tip = tip;
            self.env.send_to_consensus(ConsensusEvent::PeerStatus { peer, tip });
        }
    }

    /// Records whether a peer refuses this node. Returns whether that is news.
    pub(crate) fn update_refusal(&mut self, peer: PeerId, refusal: Option<PassRefusal>) -> bool {
        let Some(entry) = self.peers.get_mut(&peer) else { return false };
        if !self.env.config.requires_passes() || entry.their_refusal == refusal {
            return false;
        }
        entry.their_refusal = refusal;
        if let Some(reason) = entry.credible_refusal() {
            // No warning: every peer that is behind refuses the members that it does not know yet.
            tracing::info!(event = "refused_by_peer", %peer, %reason);
        }
        true
    }

    /// Tells the gossip filter what a peer may send, and whether it shares the budget of unstaked peers.
    pub(crate) fn update_standing(&mut self, peer: PeerId) {
        let Some(entry) = self.peers.get(&peer) else {
            return;
        };
        let standing = entry.standing();
        let is_static = self.dialer.targets().is_static(&peer);
        let role = entry.handshake.as_ref().map(Handshake::role);
        let score = role.map_or(0.0, |role| application_score(role, is_static));
        let origin = self.is_unstaked(&peer).then(|| PeerOrigin {
            is_dialled: entry.opened(Direction::Outbound).count() > 0,
            host: entry.ip().map(host_prefix),
        });
        self.behaviour_mut().gossip_filter.set_standing(peer, standing, score, origin);
    }

    /// Applies the operator's newest list of static peers. Returns whether there was one.
    pub(crate) fn update_static_peers(&mut self) -> bool {
        let has_changed = self.dialer.update_static_peers();
        if has_changed {
            for peer in self.peers.handshaked() {
                self.update_standing(peer);
            }
        }
        has_changed
    }

    /// Dials the peers that are due, except banned ones.
    pub(crate) fn dial_due_peers(&mut self, now: Duration, is_banned: impl Fn(&PeerId) -> bool) {
        if self.dialer.take_has_stalled(now) {
            for peer in self.peers.handshaked() {
                if !self.peers.is_validator(&peer) {
                    self.replace(peer);
                }
            }
        }
        for dial in self.dialer.take_due_dials(&self.peers, now, is_banned) {
            self.dial_peer(&dial);
        }
    }

    /// See [`crate::NetHandle::replace`].
    pub(crate) fn replace(&mut self, peer: PeerId) {
        if self.peers.is_connected(&peer)
            && let Some(surplus) = self.dialer.replace(peer)
        {
            self.disconnect(&surplus);
        }
    }

    pub(crate) fn dial_peer(&mut self, dial: &Dial) {
        for options in self.dialer.options(dial) {
            self.dial(options);
        }
    }

    pub(crate) fn dial(&mut self, options: DialOpts) {
        if let Err(error) = self.swarm.dial(options) {
            tracing::debug!(event = "dial_refused", %error);
        }
    }

    pub(crate) fn disconnect(&mut self, peer: &PeerId) {
        if let Some(entry) = self.peers.get_mut(peer) {
            entry.is_closing = self.swarm.disconnect_peer_id(*peer).is_ok();
        }
    }

    /// Disconnects peers that have not completed the handshake within [`HANDSHAKE_TIMEOUT`].
    pub(crate) fn disconnect_without_handshake(&mut self, now: Duration) {
        let timed_out: Vec<(PeerId, &'static str)> = self
            .peers
            .iter()
            .filter(|(_, peer)| {
                peer.handshake.is_none() && now.saturating_sub(peer.since) >= HANDSHAKE_TIMEOUT
            })
            .map(|(id, peer)| (*id, peer_transport_label(peer)))
            .collect();
        for (peer, transport) in timed_out {
            self.env.metrics.count_handshake_failure(transport, "hello_timeout");
            self.disconnect(&peer);
        }
    }

    /// Disconnects unstaked peers while too much gossip waits for them.
    pub(crate) fn disconnect_slow_subscribers(&mut self) {
        let slow = self.behaviour().gossip_filter.throttle.lock().on_tick();
        for peer in slow {
            tracing::info!(event = "slow_reader_disconnected", %peer);
            self.disconnect(&peer);
        }
    }

    /// For seeds: disconnects the peers that have been connected for `SEED_CONNECTION_TIME`.
    pub(crate) fn disconnect_old_peers(&mut self, now: Duration) {
        let is_old = |since: Duration| now.saturating_sub(since) >= SEED_CONNECTION_TIME;
        let old_peers: Vec<PeerId> =
            self.peers.iter().filter(|(_, peer)| is_old(peer.since)).map(|(id, _)| *id).collect();
        for peer in old_peers {
            self.disconnect(&peer);
        }
    }

    /// Disconnects validators that send no gossip while other validators do. The normal redial
    /// logic then opens a new connection. This check runs once per `NetConfig::silence_window`.
    ///
    /// Gossip can stop working on a connection that still answers requests: gossipsub disables itself
    /// on a connection once it has had to open five streams there.
    pub(crate) fn redial_silent_validators(&mut self) {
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
            let height = entry.handshake.as_ref().map(|it| it.tip.height.plus(CATCHING_UP_BLOCKS));
            let is_catching_up = height < Some(self.env.node.chain.tip().height);
            if !entry.is_mutual() || is_subscribed && (count > 0 || all_silent || is_catching_up) {
                entry.silent_windows = 0;
                continue;
            }
            entry.silent_windows += 1;
            if entry.silent_windows >= SILENT_WINDOWS_MAX {
                tracing::warn!(event = "gossip_died", %peer);
                self.disconnect(&peer);
            }
        }
    }

    /// Frees the rate limit buckets that are no longer needed.
    pub(crate) fn prune(&self) {
        self.dialer.on_demand.prune();
        self.swarm.behaviour().gossip_filter.prune();
        self.swarm.behaviour().ip_guard.prune();
    }

    /// Stores the known peers on a blocking thread if they have changed.
    pub(crate) fn store_changes(&mut self) {
        self.dialer.store_changes(&self.peers);
    }

    /// Stores the known peers. Blocks the thread.
    pub(crate) fn store(&mut self) {
        self.dialer.store(&self.peers);
    }

    pub(crate) fn update_metrics(&mut self) {
        let evicted = self.behaviour_mut().ip_guard.take_evicted();
        // The label `gave_way` counts connections that were evicted in favour of other connections.
        let refused = &self.env.metrics.connections_refused;
        refused.with_label_values(&["gave_way"]).inc_by(evicted);
        for topic in Topic::ALL {
            let gossip = &self.swarm.behaviour().gossip_filter.gossip;
            let count = gossip.mesh_peers(self.env.topics.hash(topic)).count();
            let gauge = self.env.metrics.mesh_peers.with_label_values(&[topic.name()]);
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
        for (label, direction) in [(INBOUND, Direction::Inbound), (OUTBOUND, Direction::Outbound)] {
            let count = self
                .peers
                .iter()
                .filter(|(_, peer)| peer.is_mutual())
                .filter_map(|(_, peer)| peer.connections.first())
                .filter(|connection| connection.direction == direction)
                .count();
            let gauge = self.env.metrics.peers.with_label_values(&[label]);
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }
}
