//! A filter in front of gossipsub. It checks the topic and size of each received message, and the
//! sender's rate limits and [`PeerStanding`].
//!
//! Gossipsub adds the id of a message to its duplicate cache before we can validate it. If the message
//! is ignored later, gossipsub also drops the copies that other peers send. So messages that a peer may
//! not send are removed before gossipsub sees them.
//!
//! The filter also counts the gossip events of each peer, to detect connections on which gossip has
//! stopped although pings are still answered.

use std::collections::{HashMap, VecDeque};
use std::task::{Context, Poll};

use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::gossipsub::{self, IdentityTransform, RawMessage};
use libp2p::swarm::{
    ConnectionDenied, ConnectionHandler, ConnectionId, FromSwarm, NetworkBehaviour, THandler,
    THandlerInEvent, THandlerOutEvent, ToSwarm,
};
use libp2p::{Multiaddr, PeerId};
use palisade_metrics::IntCounter;

use crate::peers::PeerStanding;
use crate::rate_limits::per_peer::PeerBuckets;
use crate::swarm::gossip_settings::{SCORE_SILENCED, SubscriptionFilter};
use crate::wire::topic::{PAYLOAD_BYTES_MAX, Topic, Topics};
use crate::wire::tx_bundle::message_count;

/// Gossipsub without compression, restricted to our topics.
pub(crate) type Gossip = gossipsub::Behaviour<IdentityTransform, SubscriptionFilter>;
type HandlerEvent =
    <<Gossip as NetworkBehaviour>::ConnectionHandler as ConnectionHandler>::ToBehaviour;

/// Builds the event with which a connection passes one message to gossipsub.
type EventBuilder = Box<dyn Fn(RawMessage) -> HandlerEvent + Send>;

/// Why messages were dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DropReason {
    /// Sent before the handshake was complete.
    NoHandshake,
    /// Above a rate limit, or sent while muted.
    Overflow,
    /// Within the normal limits, but not allowed in quarantine. This does not extend the
    /// quarantine.
    Quarantined,
    /// Too long, on an unknown topic, or invalid for gossipsub (for example with a libp2p
    /// signature).
    Malformed,
}

#[derive(Debug)]
pub(crate) enum FilterEvent {
    Gossip(gossipsub::Event),
    /// Messages that the filter, or gossipsub's decoder, has refused.
    Dropped {
        peer: PeerId,
        /// `None` for unknown topics.
        topic: Option<Topic>,
        reason: DropReason,
        count: u32,
    },
}

/// State of a connected peer.
#[derive(Debug)]
struct FilteredPeer {
    standing: PeerStanding,
    /// Events since the last [`GossipFilter::take_event_count`].
    event_count: u64,
}

/// A swarm behaviour that wraps gossipsub and filters the messages that reach it.
pub(crate) struct GossipFilter {
    pub(crate) gossip: Gossip,
    topics: Topics,
    buckets: PeerBuckets,
    peers: HashMap<PeerId, FilteredPeer>,
    drop_events: VecDeque<FilterEvent>,
    dropped_bytes: u64,
    copies: IntCounter,
    /// Gossipsub does not export the type of an RPC, so this holds an emptied copy of the first one.
    /// A peer's subscriptions set it, before there is any message to inject.
    event_builder: Option<EventBuilder>,
}

/// Maximal number of waiting events about dropped messages. Events with the same peer, topic and
/// reason are merged. Beyond the limit, other drops are not reported, and so not penalised.
const DROP_EVENTS_MAX: usize = 1_024;

impl GossipFilter {
    pub(crate) fn new(
        gossip: Gossip,
        topics: Topics,
        buckets: PeerBuckets,
        copies: IntCounter,
    ) -> Self {
        Self {
            gossip,
            topics,
            buckets,
            peers: HashMap::new(),
            drop_events: VecDeque::new(),
            dropped_bytes: 0,
            copies,
            event_builder: None,
        }
    }

    /// Sets the standing of a connected peer, and its application score in gossipsub. A peer that
    /// may send nothing gets [`SCORE_SILENCED`] instead of `score`.
    pub(crate) fn set_standing(&mut self, peer: &PeerId, standing: PeerStanding, score: f64) {
        if let Some(entry) = self.peers.get_mut(peer) {
            entry.standing = standing;
            let score = match standing {
                PeerStanding::NoHandshake | PeerStanding::Muted => SCORE_SILENCED,
                PeerStanding::Open | PeerStanding::Quarantined => score,
            };
            self.gossip.set_application_score(peer, score);
        }
    }

    /// The peers to which gossipsub forwards the messages of a topic, besides explicit peers.
    pub(crate) fn mesh(&self, topic: Topic) -> Vec<PeerId> {
        self.gossip.mesh_peers(self.topics.hash(topic)).copied().collect()
    }

    /// Passes a message to gossipsub as if `peer` had sent it, without this filter's checks.
    pub(crate) fn inject(&mut self, peer: PeerId, topic: Topic, data: Vec<u8>) {
        let Some(build) = &self.event_builder else { return };
        let event = build(RawMessage {
            data,
            topic: self.topics.hash(topic).clone(),
            source: None,
            sequence_number: None,
            signature: None,
            key: None,
            validated: false,
        });
        // Gossipsub does not use the id of the connection.
        self.gossip.on_connection_handler_event(peer, ConnectionId::new_unchecked(0), event);
    }

    /// Number of events from a peer's connections since the last call. Every RPC counts, even if it
    /// has only control messages or duplicates.
    pub(crate) fn take_event_count(&mut self, peer: &PeerId) -> u64 {
        self.peers.get_mut(peer).map_or(0, |entry| std::mem::take(&mut entry.event_count))
    }

    /// Payload bytes dropped since the last call.
    pub(crate) fn take_dropped_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.dropped_bytes)
    }

    /// Frees the rate-limit buckets of inactive peers.
    pub(crate) fn prune(&self) {
        self.buckets.prune();
    }

    /// Checks whether a peer may send a message, and counts it against the rate limits. The error
    /// has the topic of the message, if known, and the reason to drop it.
    fn check(
        &mut self,
        peer: &PeerId,
        message: &RawMessage,
    ) -> Result<(), (Option<Topic>, DropReason)> {
        let standing =
            self.peers.get(peer).map_or(PeerStanding::NoHandshake, |entry| entry.standing);
        let topic = self.topics.find(&message.topic).ok_or((None, DropReason::Malformed))?;
        let refuse = |reason| Err((Some(topic), reason));
        match standing {
            PeerStanding::NoHandshake => return refuse(DropReason::NoHandshake),
            PeerStanding::Muted => return refuse(DropReason::Overflow),
            PeerStanding::Open | PeerStanding::Quarantined => {}
        }
        if message.data.len() > PAYLOAD_BYTES_MAX {
            return refuse(DropReason::Malformed);
        }
        let (count, bytes) = (message_count(topic, &message.data), message.data.len());
        if !self.buckets.take(peer, topic, count, bytes) {
            return refuse(DropReason::Overflow);
        }
        if standing == PeerStanding::Quarantined
            && !self.buckets.take_quarantined(peer, topic, count, bytes)
        {
            return refuse(DropReason::Quarantined);
        }
        Ok(())
    }

    /// Queues an event about dropped messages, or adds them to a waiting one.
    fn queue_drop_event(
        &mut self,
        peer: PeerId,
        topic: Option<Topic>,
        reason: DropReason,
        count: u32,
    ) {
        for event in self.drop_events.iter_mut().rev() {
            if let FilterEvent::Dropped {
                peer: queued_peer,
                topic: queued_topic,
                reason: queued_reason,
                count: queued_count,
            } = event
                && (*queued_peer, *queued_topic, *queued_reason) == (peer, topic, reason)
            {
                *queued_count = queued_count.saturating_add(count);
                return;
            }
        }
        if self.drop_events.len() < DROP_EVENTS_MAX {
            self.drop_events.push_back(FilterEvent::Dropped { peer, topic, reason, count });
        }
    }
}

impl std::fmt::Debug for GossipFilter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GossipFilter").field("peers", &self.peers.len()).finish_non_exhaustive()
    }
}

impl NetworkBehaviour for GossipFilter {
    type ConnectionHandler = <Gossip as NetworkBehaviour>::ConnectionHandler;
    type ToSwarm = FilterEvent;

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.gossip.handle_established_inbound_connection(connection, peer, local, remote)
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.gossip.handle_established_outbound_connection(connection, peer, address, role, port)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        self.gossip.on_swarm_event(event);
        match event {
            FromSwarm::ConnectionEstablished(established) => {
                let peer = established.peer_id;
                let entry = self.peers.entry(peer).or_insert(FilteredPeer {
                    standing: PeerStanding::NoHandshake,
                    event_count: 0,
                });
                if entry.standing == PeerStanding::NoHandshake {
                    self.gossip.set_application_score(&peer, SCORE_SILENCED);
                }
            }
            FromSwarm::ConnectionClosed(closed) if closed.remaining_established == 0 => {
                self.peers.remove(&closed.peer_id);
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        if let Some(entry) = self.peers.get_mut(&peer) {
            entry.event_count = entry.event_count.saturating_add(1);
        }
        let event = match event {
            HandlerEvent::Message { mut rpc, invalid_messages } => {
                for (message, _) in &invalid_messages {
                    let topic = self.topics.find(&message.topic);
                    self.queue_drop_event(peer, topic, DropReason::Malformed, 1);
                }
                let messages = std::mem::take(&mut rpc.messages);
                self.copies.inc_by(messages.len() as u64);
                self.event_builder.get_or_insert_with(|| {
                    let mut empty = rpc.clone();
                    empty.subscriptions.clear();
                    empty.control_msgs.clear();
                    Box::new(move |message| {
                        let mut rpc = empty.clone();
                        rpc.messages.push(message);
                        HandlerEvent::Message { rpc, invalid_messages: Vec::new() }
                    })
                });
                for message in messages {
                    match self.check(&peer, &message) {
                        Ok(()) => rpc.messages.push(message),
                        Err((topic, reason)) => {
                            let bytes = message.data.len() as u64;
                            self.dropped_bytes = self.dropped_bytes.saturating_add(bytes);
                            let count =
                                topic.map_or(1, |topic| message_count(topic, &message.data));
                            self.queue_drop_event(peer, topic, reason, count);
                        }
                    }
                }
                HandlerEvent::Message { rpc, invalid_messages }
            }
            other => other,
        };
        self.gossip.on_connection_handler_event(peer, connection, event);
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        if let Some(event) = self.drop_events.pop_front() {
            return Poll::Ready(ToSwarm::GenerateEvent(event));
        }
        self.gossip.poll(cx).map(|event| event.map_out(FilterEvent::Gossip))
    }
}
