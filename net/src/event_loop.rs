//! The event loop: one task owns the swarm and all tables, and never awaits.
//!
//! Each call of [`EventLoop::turn`] handles at most [`ITEMS_PER_TURN`] items of each kind, in this
//! order: verified messages, urgent commands, swarm events, responses read from disk, timers,
//! resolved DNS names, bulk commands. [`commands`] describes the two kinds of commands.
//!
//! All connections stall while the swarm is not polled, so nothing here may block:
//! [`crate::gossip::verify`] checks signatures on its own threads, and disk reads run on blocking threads.

mod commands;
mod connections;
mod dialling;
mod discovery;
mod forwarding;
mod gossip_validation;
mod handshake;
mod inbound_requests;
mod message_history;
mod missing_votes;
mod outbound_requests;
mod penalties;
mod publish;
mod relayed_blobs;
mod responses;
mod sentry_proofs;
mod silent_validators;
mod ticks;
mod validation_results;
mod view;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use libp2p::request_response::OutboundRequestId;
use libp2p::{Multiaddr, PeerId, Swarm};
use protocol::digest::ValidatorId;
use protocol::keys::PublicKey;
use protocol::units::{Height, Round};
use tokio::sync::{mpsc, watch};
use tokio::time::{Interval, MissedTickBehavior, Sleep};

use crate::clock::Clock;
use crate::config::Config;
use crate::connections::behaviour::Behaviour;
use crate::connections::dial_targets::{Dial, DialTargets};
use crate::connections::peers::Peers;
use crate::discovery::address_book::{AddressBook, KnownPeer};
use crate::gossip::topic::{Topic, Topics};
use crate::gossip::verify::{VerifyPool, VerifyResult};
use crate::identity::peer_proof::PeerProof;
use crate::interface::event::EventQueues;
use crate::interface::event_queues::EventSenders;
use crate::interface::handle::{BulkCommand, NetworkView, UrgentCommand};
use crate::interface::node_interface::NodeInterface;
use crate::metrics::Metrics;
use crate::penalties::bans::{Ban, BanTable};
use crate::penalties::peer_score::PeerScores;
use crate::rate_limits::per_signer::SignerBuckets;
use crate::rate_limits::token_bucket::TokenBuckets;
use crate::rate_limits::{RateLimits, RequestLimits, blob_rate};
use crate::requests::messages::InstanceId;
use crate::requests::request_protocol::RequestProtocol;

use self::discovery::Discovery;
use self::forwarding::DelayedForwards;
use self::inbound_requests::PreparedResponse;
use self::message_history::MessageHistory;
use self::outbound_requests::{InFlight, QueuedRequest};
use self::publish::PublishQueue;
use self::relayed_blobs::RelayedRequests;

/// Maximal number of items of each kind that one turn handles.
const ITEMS_PER_TURN: usize = 32;
/// Interval of the periodic tasks ([`ticks`]).
const TICK: Duration = Duration::from_millis(100);
/// Wallet transactions are gossiped in bundles. After a bundle, the next one waits this long to
/// fill up.
const BUNDLE_DELAY: Duration = Duration::from_millis(20);

/// The event loop's ends of the channels to [`crate::NetHandle`].
pub(crate) struct Channels {
    pub(crate) urgent: mpsc::Receiver<UrgentCommand>,
    pub(crate) bulk: mpsc::Receiver<BulkCommand>,
    pub(crate) view: watch::Sender<Arc<NetworkView>>,
}

/// Rate limits of one request protocol, for each peer.
struct RequestBuckets {
    /// Requests that the peer sends.
    inbound: TokenBuckets<PeerId>,
    /// Requests that we send. This limit is lower than the one that the peer enforces.
    outbound: TokenBuckets<PeerId>,
    /// Bytes of our responses.
    response_bytes: TokenBuckets<PeerId>,
}

impl RequestBuckets {
    /// The limits of all protocols, by [`RequestProtocol::index`].
    fn of_all_protocols(limits: &RateLimits, clock: &Clock) -> [Self; 8] {
        RequestProtocol::ALL.map(|protocol| Self::new(limits.protocol(protocol), clock))
    }

    fn new(limits: &RequestLimits, clock: &Clock) -> Self {
        Self {
            inbound: TokenBuckets::new(limits.requests, clock),
            outbound: TokenBuckets::new(limits.requests.sending(), clock),
            response_bytes: TokenBuckets::new(limits.response_bytes, clock),
        }
    }
}

/// The event loop with the swarm and all state of the network.
pub(crate) struct EventLoop {
    config: Config,
    instance: InstanceId,
    node: NodeInterface,
    metrics: Metrics,
    swarm: Swarm<Behaviour>,
    topics: Topics,
    channels: Channels,
    events: EventSenders,
    /// Declared before `verify_pool` so that it is dropped first: dropping the pool joins its threads, which may be
    /// blocked on sending to this channel.
    verify_results: mpsc::Receiver<VerifyResult>,
    verify_pool: VerifyPool,
    /// Blocking threads send the responses that they have read from disk through this channel.
    prepared_sender: mpsc::Sender<PreparedResponse>,
    prepared_responses: mpsc::Receiver<PreparedResponse>,
    tick: Interval,
    periodic: ticks::PeriodicTasks,
    peers: Peers,
    address_book: AddressBook,
    dial_targets: DialTargets,
    /// Dials whose DNS names are being resolved.
    resolving: FuturesUnordered<BoxFuture<'static, Dial>>,
    discovery: Discovery,
    bans: BanTable,
    scores: PeerScores,
    history: MessageHistory,
    /// Rate limits for each signer of gossip messages, by [`Topic::index`].
    signer_limits: [SignerBuckets; 4],
    /// Rate limits for each peer, by [`RequestProtocol::index`].
    request_limits: [RequestBuckets; 8],
    /// Rate limit on the bytes of blobs (models, job data, snapshots) sent to all peers together.
    uplink: TokenBuckets<()>,
    /// This node's messages that wait to be gossiped, by [`Topic::index`].
    publish_queues: [PublishQueue; 4],
    /// Started when a bundle is sent. Only full bundles are sent until it elapses or the next tick
    /// occurs.
    bundle_timer: Option<Pin<Box<Sleep>>>,
    delayed_forwards: DelayedForwards,
    /// Keys that sign the peer proofs of the admitted validators: those passed to
    /// [`crate::NetHandle::set_validators`].
    session_keys: HashMap<ValidatorId, PublicKey>,
    /// Nodes that the admitted validators have registered on the chain.
    registered_peers: HashSet<PeerId>,
    /// For each validator, one peer that has proved to belong to it, connected or not.
    validator_peers: BTreeMap<ValidatorId, PeerId>,
    /// Last IP addresses of the peers that are exempt from [`crate::connections::connection_limits`].
    protected_ips: HashMap<PeerId, IpAddr>,
    /// Proof that this node belongs to a validator.
    proof: Option<PeerProof>,
    /// Proofs that the sentries of this node's validator belong to it.
    sentry_proofs: HashMap<PeerId, PeerProof>,
    /// Rounds whose votes are requested again, because this node has dropped some.
    incomplete_rounds: BTreeSet<(Height, Round)>,
    /// Counts the requests for incomplete rounds, so that each goes to different peers.
    incomplete_round_requests: usize,
    in_flight: HashMap<(RequestProtocol, OutboundRequestId), InFlight>,
    queued_requests: HashMap<(PeerId, RequestProtocol), VecDeque<QueuedRequest>>,
    relayed_requests: RelayedRequests,
    /// Number of responses that are being read from disk.
    disk_reads: usize,
    listening: Vec<Multiaddr>,
    /// Whether the bans have changed since they were last stored.
    bans_changed: bool,
    /// Whether the address book is to be stored at the next opportunity.
    address_book_changed: bool,
    stopping: bool,
}

impl EventLoop {
    #[expect(clippy::too_many_arguments, reason = "called once, from start")]
    pub(crate) fn new(
        config: Config,
        node: NodeInterface,
        metrics: Metrics,
        swarm: Swarm<Behaviour>,
        topics: Topics,
        channels: Channels,
        bans: Vec<Ban>,
        known: Vec<KnownPeer>,
    ) -> io::Result<(Self, EventQueues)> {
        let clock = config.clock.clone();
        let limits = &config.limits;
        let (verify_pool, verify_results) = VerifyPool::start(config.chain, limits, &clock)?;
        let (prepared_sender, prepared_responses) = mpsc::channel(inbound_requests::PREPARED_MAX);
        let (events, queues) = EventSenders::new(metrics.clone());
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let signer_limits =
            Topic::ALL.map(|topic| SignerBuckets::new(limits.topic(topic).signer_messages, &clock));
        let publish_queues = Topic::ALL.map(|topic| PublishQueue::new(limits.topic(topic), &clock));
        let mut event_loop = Self {
            instance: InstanceId::random(),
            uplink: TokenBuckets::new(blob_rate(config.uplink_bytes_per_second), &clock),
            dial_targets: DialTargets::new(&config.static_peers, &known),
            address_book: AddressBook::new(known, config.allow_private),
            resolving: FuturesUnordered::new(),
            discovery: Discovery::new(*swarm.local_peer_id()),
            proof: config.proof.clone(),
            sentry_proofs: sentry_proofs::by_peer(config.sentry_proofs.clone()),
            bans: BanTable::restore(bans),
            node,
            metrics,
            swarm,
            topics,
            channels,
            events,
            verify_pool,
            verify_results,
            prepared_sender,
            prepared_responses,
            tick,
            periodic: ticks::PeriodicTasks::default(),
            peers: Peers::default(),
            scores: PeerScores::default(),
            history: MessageHistory::default(),
            signer_limits,
            request_limits: RequestBuckets::of_all_protocols(&config.limits, &clock),
            publish_queues,
            bundle_timer: None,
            delayed_forwards: DelayedForwards::default(),
            session_keys: HashMap::new(),
            registered_peers: HashSet::new(),
            validator_peers: BTreeMap::new(),
            protected_ips: HashMap::new(),
            incomplete_rounds: BTreeSet::new(),
            incomplete_round_requests: 0,
            in_flight: HashMap::new(),
            queued_requests: HashMap::new(),
            relayed_requests: RelayedRequests::new(&config, &clock),
            disk_reads: 0,
            listening: Vec::new(),
            bans_changed: false,
            address_book_changed: false,
            stopping: false,
            config,
        };
        event_loop.block_banned_peers();
        event_loop.update_protected_peers();
        Ok((event_loop, queues))
    }

    fn now(&self) -> Duration {
        self.config.clock.now()
    }

    fn now_ms(&self) -> u64 {
        self.config.clock.unix_ms()
    }

    /// Runs one turn. Returns `Poll::Ready` when the network must shut down.
    pub(crate) fn turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut has_more = drain(
            self,
            |event_loop| event_loop.verify_results.poll_recv(cx),
            Self::on_verify_result,
        );
        let poll_urgent = |event_loop: &mut Self| {
            let command = event_loop.channels.urgent.poll_recv(cx);
            // The channel is closed when all handles have been dropped.
            event_loop.stopping |= matches!(command, Poll::Ready(None));
            command
        };
        has_more |= drain(self, poll_urgent, Self::on_urgent_command);
        if self.stopping {
            return Poll::Ready(());
        }
        has_more |=
            drain(self, |event_loop| event_loop.swarm.poll_next_unpin(cx), Self::on_swarm_event);
        has_more |= drain(
            self,
            |event_loop| event_loop.prepared_responses.poll_recv(cx),
            Self::on_prepared_response,
        );
        if let Some(bundle_timer) = &mut self.bundle_timer
            && bundle_timer.as_mut().poll(cx).is_ready()
        {
            self.bundle_timer = None;
            self.publish_bundles();
        }
        if self.delayed_forwards.is_due(cx) {
            self.forward_delayed();
        }
        while self.tick.poll_tick(cx).is_ready() {
            self.on_tick();
        }
        has_more |= drain(
            self,
            |event_loop| event_loop.resolving.poll_next_unpin(cx),
            |event_loop, dial| event_loop.dial_peer(&dial),
        );
        has_more |=
            drain(self, |event_loop| event_loop.channels.bulk.poll_recv(cx), Self::on_bulk_command);
        if has_more {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// Stores bans and known peers at shutdown. Blocks the thread.
    pub(crate) fn store_bans_and_peers(&self) {
        if let Err(error) = self.node.peer_store.store_bans(&self.bans.all()) {
            tracing::warn!(event = "bans_not_stored", %error);
        }
        let known = self.address_book.known_peers(&self.anchors());
        if let Err(error) = self.node.peer_store.store_peers(&known) {
            tracing::warn!(event = "peers_not_stored", %error);
        }
    }
}

/// Handles the items that `poll` returns, at most [`ITEMS_PER_TURN`]. Returns whether there may be more.
fn drain<T>(
    event_loop: &mut EventLoop,
    mut poll: impl FnMut(&mut EventLoop) -> Poll<Option<T>>,
    handle: impl Fn(&mut EventLoop, T),
) -> bool {
    (0..ITEMS_PER_TURN).all(|_| match poll(event_loop) {
        Poll::Ready(Some(item)) => {
            handle(event_loop, item);
            true
        }
        Poll::Ready(None) | Poll::Pending => false,
    })
}
