//! Handles the events of the swarm: tracks connections as they open, close or fail, and dispatches
//! the events of the behaviours to the other modules of the event loop.

use std::time::Duration;

use libp2p::core::ConnectedPoint;
use libp2p::swarm::{ConnectionId, DialError, ListenError, SwarmEvent};
use libp2p::{Multiaddr, PeerId, gossipsub, identify, memory_connection_limits};

use super::EventLoop;
use crate::connections::behaviour::BehaviourEvent;
use crate::connections::connection_limits::TooManyConnections;
use crate::connections::ip_guard::{IpRefused, ip_address};
use crate::connections::peers::{Connection, Direction, transport_label};
use crate::gossip::filter::FilterEvent;
use crate::interface::event::ConsensusEvent;
use crate::requests::request_protocol::RequestProtocol;

/// Two connections to one peer that open within this time are treated as simultaneous dials by both
/// sides. A peer that restarts within this time is recognised by its
/// [`InstanceId`](crate::requests::messages::InstanceId) instead.
const SIMULTANEOUS_DIAL_WINDOW: Duration = Duration::from_secs(1);

impl EventLoop {
    pub(super) fn on_swarm_event(&mut self, event: SwarmEvent<BehaviourEvent>) {
        match event {
            SwarmEvent::Behaviour(event) => self.on_behaviour_event(event),
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, .. } => {
                self.on_connected(peer_id, connection_id, &endpoint);
            }
            SwarmEvent::ConnectionClosed { peer_id, connection_id, cause, .. } => {
                tracing::debug!(event = "connection_closed", peer = %peer_id, ?cause);
                self.on_closed(peer_id, connection_id);
            }
            SwarmEvent::IncomingConnectionError { send_back_addr, error, .. } => {
                self.on_inbound_error(transport_label(&send_back_addr), error);
            }
            SwarmEvent::OutgoingConnectionError { peer_id, error, .. } => {
                self.on_dial_error(peer_id, &error);
            }
            SwarmEvent::NewListenAddr { address, .. } => {
                tracing::info!(event = "listening", %address);
                self.listening.push(address);
                self.refresh_view();
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => {
                self.listening.retain(|known| *known != address);
                self.disconnect_from_lost_ip(&address);
            }
            SwarmEvent::ListenerClosed { addresses, reason, .. } => {
                tracing::error!(event = "listener_closed", ?addresses, ?reason);
            }
            _ => {}
        }
    }

    fn on_behaviour_event(&mut self, event: BehaviourEvent) {
        match event {
            BehaviourEvent::GossipFilter(FilterEvent::Gossip(event)) => self.on_gossip_event(event),
            BehaviourEvent::GossipFilter(FilterEvent::Dropped { peer, topic, reason, count }) => {
                self.on_filter_drop(peer, topic, reason, count);
            }
            BehaviourEvent::Hello(event) => self.on_request_event(RequestProtocol::Hello, event),
            BehaviourEvent::Status(event) => self.on_request_event(RequestProtocol::Status, event),
            BehaviourEvent::Voteset(event) => {
                self.on_request_event(RequestProtocol::Voteset, event)
            }
            BehaviourEvent::Block(event) => self.on_request_event(RequestProtocol::Block, event),
            BehaviourEvent::Sync(event) => self.on_request_event(RequestProtocol::Sync, event),
            BehaviourEvent::Blob(event) => self.on_request_event(RequestProtocol::Blob, event),
            BehaviourEvent::Peers(event) => self.on_request_event(RequestProtocol::Peers, event),
            BehaviourEvent::Snapshot(event) => {
                self.on_request_event(RequestProtocol::Snapshot, event)
            }
            BehaviourEvent::Identify(identify::Event::Received { peer_id, info, .. }) => {
                if let Some(entry) = self.peers.get_mut(&peer_id) {
                    entry.observed_ip = ip_address(&info.observed_addr);
                }
            }
            // Events of the other behaviours are not needed.
            _ => {}
        }
    }

    fn on_gossip_event(&mut self, event: gossipsub::Event) {
        match event {
            gossipsub::Event::Message { propagation_source, message_id, message } => {
                self.on_message(propagation_source, message_id, message)
            }
            gossipsub::Event::Subscribed { peer_id, topic } => {
                if let (Some(topic), Some(entry)) =
                    (self.topics.find(&topic), self.peers.get_mut(&peer_id))
                {
                    entry.topics.insert(topic);
                    self.refresh_view();
                }
            }
            gossipsub::Event::Unsubscribed { peer_id, topic } => {
                if let (Some(topic), Some(entry)) =
                    (self.topics.find(&topic), self.peers.get_mut(&peer_id))
                {
                    // The view shows this after the next periodic refresh.
                    entry.topics.remove(&topic);
                }
            }
            gossipsub::Event::GossipsubNotSupported { .. } | gossipsub::Event::SlowPeer { .. } => {}
        }
    }

    fn on_connected(&mut self, peer: PeerId, id: ConnectionId, endpoint: &ConnectedPoint) {
        let direction = match endpoint {
            ConnectedPoint::Dialer { .. } => Direction::Outbound,
            ConnectedPoint::Listener { .. } => Direction::Inbound,
        };
        let address = endpoint.get_remote_address().clone();
        let now = self.now();
        self.peers.add_connection(peer, Connection { id, address, direction, since: now }, now);
        self.close_stale_connections(peer);
        let hello_sent = self.peers.get(&peer).is_none_or(|peer| peer.hello_sent);
        if direction == Direction::Outbound && !hello_sent {
            self.send_hello(peer);
        }
    }

    /// Disconnects a peer that has reconnected. Nodes do not dial connected peers, so a second
    /// connection means that the peer has lost the first, for example by a restart. The new
    /// connection is closed too, because gossipsub sends its subscriptions only on the first one.
    ///
    /// Simultaneous dials are the exception: they produce one inbound and one outbound connection
    /// within [`SIMULTANEOUS_DIAL_WINDOW`], and both stay open.
    fn close_stale_connections(&mut self, peer: PeerId) {
        let Some(entry) = self.peers.get(&peer) else {
            return;
        };
        let now = self.now();
        let connections = &entry.connections;
        let is_old = |open: &Connection| now.saturating_sub(open.since) > SIMULTANEOUS_DIAL_WINDOW;
        let inbound = connections.iter().filter(|open| open.direction == Direction::Inbound);
        let reconnected = inbound.count() > 1 || connections.iter().any(is_old);
        if connections.len() > 1 && reconnected {
            tracing::info!(event = "peer_came_back", %peer);
            self.disconnect(&peer);
        }
    }

    /// Disconnects the peers that see this node at an IP address that the host has lost. Nothing
    /// arrives on these connections any more, but QUIC's idle timeout would take 30 s to end them.
    fn disconnect_from_lost_ip(&mut self, lost: &Multiaddr) {
        let Some(lost) = ip_address(lost) else {
            return;
        };
        let peers = self.peers.iter();
        let peers = peers.filter(|(_, peer)| peer.observed_ip == Some(lost));
        let peers: Vec<PeerId> = peers.map(|(id, _)| *id).collect();
        for peer in peers {
            self.disconnect(&peer);
        }
    }

    fn on_closed(&mut self, peer: PeerId, id: ConnectionId) {
        let Some(removed) = self.peers.remove_connection(&peer, id) else {
            return;
        };
        let now = self.now();
        let Some(handshake) = removed.handshake else {
            return self.dial_targets.on_closed_before_handshake(peer, now);
        };
        let book = &mut self.address_book;
        self.dial_targets.on_disconnected(peer, handshake.role(), now, book);
        self.discovery.request_soon(now);
        tracing::info!(event = "peer_down", %peer);
        self.send_to_consensus(ConsensusEvent::PeerDown { peer });
        self.refresh_view();
    }

    /// Counts a failed or denied inbound connection in the metrics.
    fn on_inbound_error(&mut self, transport: &str, error: ListenError) {
        let failure = match error {
            ListenError::Denied { cause } => {
                let reason = if cause.downcast_ref::<IpRefused>().is_some() {
                    "ip_guard"
                } else if cause.downcast_ref::<TooManyConnections>().is_some() {
                    "limit"
                } else if cause
                    .downcast_ref::<memory_connection_limits::MemoryUsageLimitExceeded>()
                    .is_some()
                {
                    "memory"
                } else if cause.downcast_ref::<libp2p::allow_block_list::Blocked>().is_some() {
                    "banned"
                } else if cause.downcast_ref::<libp2p::allow_block_list::NotAllowed>().is_some() {
                    "no_sentry"
                } else {
                    "other"
                };
                self.metrics.connections_refused.with_label_values(&[reason]).inc();
                "denied"
            }
            ListenError::WrongPeerId { .. } => "wrong_peer",
            ListenError::Transport(_) => "transport",
            _ => "other",
        };
        self.metrics.count_handshake_failure(transport, failure);
    }

    fn on_dial_error(&mut self, peer: Option<PeerId>, error: &DialError) {
        tracing::debug!(event = "dial_failed", ?peer, %error);
        if let (
            Some(peer),
            DialError::WrongPeerId { address, .. } | DialError::LocalPeerId { address },
        ) = (peer, error)
        {
            self.dial_targets.on_wrong_peer(peer, address);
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
        self.metrics.count_handshake_failure(transport, reason);
    }

    pub(super) fn disconnect(&mut self, peer: &PeerId) {
        if self.swarm.disconnect_peer_id(*peer).is_err() {
            tracing::debug!(event = "already_disconnected", %peer);
        }
    }
}
