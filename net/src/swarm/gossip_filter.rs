//! A filter in front of gossipsub. It checks the topic and size of each received message, the sender's
//! [`PeerStanding`] and rate limits, and the [`UnstakedBudget`].
//!
//! Gossipsub caches the id of a message for two minutes before we can validate it. That takes memory,
//! and suppresses the copies that other peers send. So what a peer may not send is removed before
//! gossipsub sees it.
//!
//! The filter also counts the gossip events of each peer, to detect connections on which gossip has
//! stopped.

use std::collections::{HashMap, HashSet, VecDeque};
use std::fmt::Debug;
use std::io::Write as _;
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::gossipsub::{self, IdentityTransform, MessageId, RawMessage};
use libp2p::swarm::{
    ConnectionDenied, ConnectionHandler, ConnectionId, FromSwarm, NetworkBehaviour, THandler,
    THandlerInEvent, THandlerOutEvent, ToSwarm,
};
use libp2p::{Multiaddr, PeerId};
use palisade_protocol::digest::sha256;

use crate::clock::Clock;
use crate::config::NetConfig;
use crate::metrics::{INBOUND, Metrics};
use crate::peers::PeerStanding;
use crate::peers::peer_score::{Offence, Violation};
use crate::rate_limits::Rate;
use crate::rate_limits::per_signer::FailedChecks;
use crate::rate_limits::seen_cache::SeenCache;
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};
use crate::rate_limits::unstaked_budget::{PeerOrigin, UnstakedBudget};
use crate::swarm::gossip_settings::{
    PRUNE_BACKOFF_SECONDS, SCORE_SILENCED, SubscriptionFilter, message_id,
};
use crate::swarm::throttle::{Throttle, time_of};
use crate::wire::topic::{PAYLOAD_BYTES_MAX, Topic, Topics};
use crate::wire::tx_bundle::message_count;

/// Gossipsub without compression, restricted to our topics.
pub(crate) type Gossipsub = gossipsub::Behaviour<IdentityTransform, SubscriptionFilter>;
type HandlerEvent =
    <<Gossipsub as NetworkBehaviour>::ConnectionHandler as ConnectionHandler>::ToBehaviour;

/// Builds the event with which a connection passes one message to gossipsub.
type EventBuilder = Box<dyn Fn(RawMessage) -> HandlerEvent + Send>;

/// Control messages and empty RPCs of one peer. An honest one sends a few in each heartbeat.
const CONTROL_RATE: Rate = Rate::per_second(50, 500);
/// What the [`Throttle`] is charged for a discarded RPC and message, besides their bytes. One peer alone
/// is still read fast enough to exceed its own rate limits.
const RPC_TIME: Duration = Duration::from_micros(100);
const MESSAGE_TIME: Duration = Duration::from_micros(10);
/// Maximal number of events that wait for the event loop. Further ones are dropped.
const EVENTS_MAX: usize = 1_024;

/// Why a message is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DropReason {
    NoHandshake,
    /// Above a rate limit of its peer, or sent while muted.
    Overflow,
    Invalid {
        offence: Offence,
        bytes: usize,
    },
    /// The budget with this label in the metrics is used up. That is no offence.
    Budget(&'static str),
    /// An unstaked peer's first copy of a known message. Honest peers send many, so it costs nothing of
    /// the budget. Gossipsub would record the sender of each.
    FirstCopy,
    /// It becomes a [`FilterEvent::Transactions`].
    Uncached,
}

#[derive(Debug)]
pub(crate) enum FilterEvent {
    Gossip(gossipsub::Event),

    /// A bundle of an unstaked peer. It bypasses gossipsub and the budget: anybody can create valid
    /// transactions to fill the cache, or have an honest peer spend its share on relaying useless ones.
    Transactions {
        peer: PeerId,
        bundle: Vec<u8>,
    },
    Invalid(PeerId, Violation),
    Overflow {
        peer: PeerId,
        count: u32,
    },
}

/// State of a connected peer.
#[derive(Debug, Default)]
struct FilteredPeer {
    standing: PeerStanding,
    has_subscribed: bool,
    /// Events since the last [`GossipFilter::take_event_count`].
    event_count: u64,
    /// Number of RPCs of which something was discarded.
    discarded: u64,
}

/// What was discarded of one RPC.
#[derive(Debug, Default)]
struct Discarded {
    time: Duration,
    overflow: u32,
    /// That of the first invalid message.
    violation: Option<Violation>,
}

/// A swarm behaviour that wraps gossipsub and filters the messages that reach it.
pub(crate) struct GossipFilter {
    pub(crate) gossip: Gossipsub,
    pub(crate) budget: UnstakedBudget,
    pub(crate) failed_checks: FailedChecks,
    pub(crate) throttle: Throttle,
    topics: Topics,
    clock: Clock,
    metrics: Metrics,
    /// The limits of each peer on messages and on bytes, by [`Topic::index`].
    limits: [[TokenBuckets<PeerId>; 2]; 4],
    control_limit: TokenBuckets<PeerId>,
    /// The ids of recent messages that are valid or being validated.
    known: SeenCache,
    /// Pairs of such an id and an unstaked peer that has sent a copy.
    copies: SeenCache,
    peers: HashMap<PeerId, FilteredPeer>,
    /// The peers that receive every message. As an ordinary mesh peer, a validator could be dropped
    /// from the mesh of a busy sentry, which would delay votes.
    explicit_peers: HashSet<PeerId>,
    events: VecDeque<FilterEvent>,
    /// Gossipsub does not export the type of an RPC, so this holds an emptied copy of the first one.
    /// A peer's subscriptions set it, before there is any message to inject.
    event_builder: Option<EventBuilder>,
}

impl GossipFilter {
    pub(crate) fn new(
        gossip: Gossipsub,
        topics: Topics,
        config: &NetConfig,
        metrics: Metrics,
    ) -> Self {
        let clock = &config.clock;
        let limits = Topic::ALL.map(|topic| {
            let limits = config.limits.topic(topic);
            [limits.peer_messages, limits.peer_bytes].map(|rate| TokenBuckets::new(rate, clock))
        });
        Self {
            gossip,
            budget: UnstakedBudget::new(clock.now()),
            failed_checks: FailedChecks::new(clock),
            throttle: Throttle::default(),
            topics,
            clock: clock.clone(),
            metrics,
            limits,
            control_limit: TokenBuckets::new(CONTROL_RATE, clock),
            known: SeenCache::default(),
            copies: SeenCache::default(),
            peers: HashMap::new(),
            explicit_peers: &config.sentries | &config.private_peers,
            events: VecDeque::new(),
            event_builder: None,
        }
    }

    /// Sets the standing of a connected peer, its application score in gossipsub, and its origin if it
    /// is unstaked. A peer that may send nothing gets [`SCORE_SILENCED`] instead of `score`.
    pub(crate) fn set_standing(
        &mut self,
        peer: PeerId,
        standing: PeerStanding,
        score: f64,
        origin: Option<PeerOrigin>,
    ) {
        if let Some(entry) = self.peers.get_mut(&peer) {
            entry.standing = standing;
            let score = if standing == PeerStanding::Open { score } else { SCORE_SILENCED };
            self.gossip.set_application_score(&peer, score);
            // Gossipsub sends to an explicit peer whatever its score is.
            if standing == PeerStanding::NoHandshake {
                self.gossip.remove_explicit_peer(&peer);
            } else if self.explicit_peers.contains(&peer) {
                self.gossip.add_explicit_peer(&peer);
            }
            self.budget.set_origin(peer, origin);
            let mut links = self.throttle.lock();
            if origin.is_some() {
                links.limit(peer);
            } else {
                links.forget(&peer);
            }
            if entry.has_subscribed {
                links.on_subscribed(&peer);
            }
        }
    }

    /// Forgets a message that was of no use, so that its copies are not free.
    pub(crate) fn forget(&mut self, id: &MessageId) {
        self.known.remove(&sha256(&id.0));
    }

    /// Records a peer's copy of a known message or transaction, and returns whether it is its first.
    ///
    /// Even that one is throttled a little: many peers can send a copy of the same long message, or so
    /// many copies that earlier ones are forgotten.
    pub(crate) fn record_copy(&mut self, peer: &PeerId, id: &[u8], length: usize) -> bool {
        let copy = sha256(&[id, &peer.to_bytes()].concat());
        let is_first = !self.copies.contains(&copy);
        self.copies.insert(&copy, self.clock.now());
        if is_first {
            self.throttle.lock().charge(peer, MESSAGE_TIME + time_of(length));
        }
        is_first
    }

    /// Throttles a peer for a useless part of its [`FilterEvent::Transactions`].
    pub(crate) fn on_useless_tx(&self, peer: &PeerId, length: usize) {
        self.throttle.lock().charge(peer, RPC_TIME + time_of(length));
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

    pub(crate) fn discarded(&self, peer: &PeerId) -> u64 {
        self.peers.get(peer).map_or(0, |entry| entry.discarded)
    }

    /// Frees the rate-limit buckets of inactive peers.
    pub(crate) fn prune(&self) {
        self.limits.iter().flatten().for_each(TokenBuckets::prune);
        self.control_limit.prune();
        self.failed_checks.prune(self.clock.now());
    }

    fn check_standing(&self, peer: &PeerId) -> Result<(), DropReason> {
        match self.peers.get(peer).map(|entry| entry.standing).unwrap_or_default() {
            PeerStanding::NoHandshake => Err(DropReason::NoHandshake),
            PeerStanding::Muted => Err(DropReason::Overflow),
            PeerStanding::Open => Ok(()),
        }
    }

    /// Checks whether a peer may send a message, and charges it.
    fn check_message(&mut self, peer: &PeerId, message: &RawMessage) -> Result<(), DropReason> {
        self.check_standing(peer)?;
        let data = &message.data;
        let now = self.clock.now();
        let invalid = |offence| DropReason::Invalid { offence, bytes: data.len() };
        let topic = self.topics.find(&message.topic).ok_or(invalid(Offence::WrongTopic))?;
        if data.len() > PAYLOAD_BYTES_MAX {
            return Err(invalid(Offence::OversizedMessage));
        }
        let [messages, bytes] = &self.limits[topic.index()];
        if messages.take(peer, message_count(topic, data)) != Taken::Yes
            || bytes.take(peer, u32::try_from(data.len()).unwrap_or(u32::MAX)) != Taken::Yes
        {
            return Err(DropReason::Overflow);
        }
        if !self.failed_checks.allows(peer, now) {
            return Err(DropReason::Budget("signatures"));
        }
        if !self.budget.applies_to(peer) {
            return Ok(());
        }
        let id = message_id(message.topic.as_str(), data);
        if self.known.contains(&sha256(&id.0)) && self.record_copy(peer, &id.0, data.len()) {
            return Err(DropReason::FirstCopy);
        }
        if topic == Topic::Tx {
            return Err(DropReason::Uncached);
        }
        self.budget.take_message(peer, data).then_some(()).ok_or(DropReason::Budget("unstaked"))
    }

    fn check_control(&mut self, peer: &PeerId, count: u32) -> Result<(), DropReason> {
        self.check_standing(peer)?;
        if self.control_limit.take(peer, count) != Taken::Yes {
            return Err(DropReason::Overflow);
        }
        self.budget.take_control(peer, count).then_some(()).ok_or(DropReason::Budget("unstaked"))
    }

    /// Returns whether gossipsub may see a message.
    fn admit(&mut self, peer: &PeerId, message: &RawMessage, discarded: &mut Discarded) -> bool {
        let checked = self.check_message(peer, message);
        if matches!(checked, Ok(()) | Err(DropReason::FirstCopy | DropReason::Uncached)) {
            self.throttle.lock().on_used(peer, message.data.len() + message.topic.as_str().len());
        }
        let Err(reason) = checked else { return true };
        let outcome = match reason {
            DropReason::FirstCopy => return false,
            DropReason::Uncached => {
                self.events.push_back(FilterEvent::Transactions {
                    peer: *peer,
                    bundle: message.data.clone(),
                });
                self.events.truncate(EVENTS_MAX);
                return false;
            }
            DropReason::NoHandshake => "early",
            DropReason::Overflow | DropReason::Budget(_) => "overflow",
            DropReason::Invalid { .. } => "malformed",
        };
        let topic = self.topics.find(&message.topic);
        let length = message.data.len();
        let count = topic.map_or(1, |topic| message_count(topic, &message.data));
        if let Some(topic) = topic {
            self.metrics.count_messages(topic, INBOUND, outcome, count);
        }
        self.metrics.count_bytes(INBOUND, length as u64);
        self.discard(discarded, reason, count);
        false
    }

    fn discard(&self, discarded: &mut Discarded, reason: DropReason, count: u32) {
        discarded.time += MESSAGE_TIME;
        match reason {
            DropReason::Overflow => discarded.overflow += count,
            DropReason::Invalid { offence, bytes } => {
                let describe =
                    || offence.with_detail(format_args!("gossip message of {bytes} bytes"));
                discarded.violation.get_or_insert_with(describe);
            }
            DropReason::Budget(scope) => self.metrics.count_rate_limited(scope, count.into()),
            DropReason::NoHandshake | DropReason::FirstCopy | DropReason::Uncached => {}
        }
    }

    /// Throttles the sender of an RPC unless it is exempt, and reports its offences.
    fn on_discarded(&mut self, peer: PeerId, discarded: Discarded) {
        if let Some(entry) = self.peers.get_mut(&peer) {
            entry.discarded += u64::from(entry.standing != PeerStanding::NoHandshake);
        }
        self.throttle.lock().charge(&peer, RPC_TIME + discarded.time);
        let count = discarded.overflow;
        self.events.extend(discarded.violation.map(|it| FilterEvent::Invalid(peer, it)));
        self.events.extend((count > 0).then_some(FilterEvent::Overflow { peer, count }));
        self.events.truncate(EVENTS_MAX);
    }
}

/// Whether gossipsub may see this control message of an unstaked peer. IHAVE and IDONTWANT would fill
/// its tables with ids of any length, and a PRUNE can ask to be remembered for an hour. Gossipsub does
/// not export the type, so only the debug output tells the kinds apart.
fn is_harmless(control: &impl Debug, peer: &PeerId, throttle: &Throttle) -> bool {
    let mut kind = [0; 5];
    let _ends_when_full = write!(&mut kind[..], "{control:?}");
    match &kind {
        b"Graft" => true,
        b"IWant" => throttle.lock().admit_iwant(peer),
        b"Prune" => format!("{control:?}").ends_with(&format!("Some({PRUNE_BACKOFF_SECONDS}) }})")),
        _ => false,
    }
}

impl NetworkBehaviour for GossipFilter {
    type ConnectionHandler = <Gossipsub as NetworkBehaviour>::ConnectionHandler;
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
                let entry = self.peers.entry(peer).or_default();
                if entry.standing == PeerStanding::NoHandshake {
                    self.gossip.set_application_score(&peer, SCORE_SILENCED);
                    self.throttle.lock().limit(peer);
                }
            }
            FromSwarm::ConnectionClosed(closed) if closed.remaining_established == 0 => {
                self.peers.remove(&closed.peer_id);
                self.gossip.remove_explicit_peer(&closed.peer_id);
                self.budget.set_origin(closed.peer_id, None);
                self.throttle.lock().forget(&closed.peer_id);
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
        let Some(entry) = self.peers.get_mut(&peer) else { return };
        entry.event_count = entry.event_count.saturating_add(1);
        let HandlerEvent::Message { mut rpc, invalid_messages } = event else {
            return self.gossip.on_connection_handler_event(peer, connection, event);
        };
        // The decoder adds a control message to every RPC, which counts only if there is nothing else.
        let controls = (rpc.control_msgs.len() + rpc.subscriptions.len()).saturating_sub(1);
        let controls =
            u32::try_from(controls.max(rpc.messages.is_empty().into())).unwrap_or(u32::MAX);
        // A node subscribes once. That may overtake its `Hello`, and must not be lost.
        if entry.has_subscribed {
            rpc.subscriptions.clear();
        } else if !rpc.subscriptions.is_empty() {
            entry.has_subscribed = true;
            self.throttle.lock().on_subscribed(&peer);
        }
        let mut discarded = Discarded::default();
        if controls > 0
            && let Err(reason) = self.check_control(&peer, controls)
        {
            self.discard(&mut discarded, reason, controls);
            rpc.control_msgs.clear();
        } else if self.budget.applies_to(&peer) {
            rpc.control_msgs.retain(|control| is_harmless(control, &peer, &self.throttle));
        }
        for (message, _) in invalid_messages {
            let invalid =
                DropReason::Invalid { offence: Offence::GossipFields, bytes: message.data.len() };
            let reason = self.check_standing(&peer).err().unwrap_or(invalid);
            self.discard(&mut discarded, reason, 1);
        }
        let messages = std::mem::take(&mut rpc.messages);
        self.metrics.gossip_copies.inc_by(messages.len() as u64);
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
            if self.admit(&peer, &message, &mut discarded) {
                // Gossipsub would store and forward this unused field, whatever its length.
                rpc.messages.push(RawMessage { key: None, ..message });
            }
        }
        if !discarded.time.is_zero() {
            self.on_discarded(peer, discarded);
        }
        let event = HandlerEvent::Message { rpc, invalid_messages: Vec::new() };
        self.gossip.on_connection_handler_event(peer, connection, event);
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        if let Some(event) = self.events.pop_front() {
            return Poll::Ready(ToSwarm::GenerateEvent(event));
        }
        let event = self.gossip.poll(cx);
        if let Poll::Ready(ToSwarm::GenerateEvent(gossipsub::Event::Message {
            message_id, ..
        })) = &event
        {
            self.known.insert(&sha256(&message_id.0), self.clock.now());
        }
        event.map(|event| event.map_out(FilterEvent::Gossip))
    }
}
