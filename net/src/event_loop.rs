//! The event loop: one task owns all parts of the network, and never awaits.
//!
//! Each part owns its state and takes what it needs of the others as arguments. The loop only
//! selects the next event and dispatches it. A part that finds an offence returns it, and the loop
//! passes it to [`Penalties`].
//!
//! Each call of [`EventLoop::turn`] handles at most [`ITEMS_PER_TURN`] items of each kind, in this
//! order: verified messages, urgent commands, swarm events, responses read from disk, timers,
//! queued requests of unstaked peers, resolved DNS names, bulk commands. Commands arrive on two
//! channels, so that bulk commands (fetches and dials) cannot delay urgent ones, such as publishing
//! a vote.
//!
//! All connections stall while the swarm is not polled, so nothing here may block:
//! [`crate::gossip::verify`] checks signatures on its own threads, and disk reads run on blocking
//! threads.

mod ticks;
mod view;

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use libp2p::request_response::{self, Message, OutboundFailure, OutboundRequestId};
use libp2p::swarm::SwarmEvent;
use libp2p::{PeerId, Swarm, gossipsub};
use palisade_protocol::codec::{decode_canonical, encode};
use tokio::sync::{mpsc, watch};

use self::ticks::{PeriodicTask, Ticks};
use crate::connections::Connections;
use crate::connections::access_control::{self, AccessControl};
use crate::connections::validator_peers::ValidatorPeers;
use crate::discovery::Discovery;
use crate::environment::Environment;
use crate::gossip::Gossip;
use crate::gossip::verify::VerifyResult;
use crate::handshake::Handshakes;
use crate::identity::role::Role;
use crate::interface::event::{ConsensusEvent, FetchFailure};
use crate::interface::handle::{BulkCommand, NetworkView, UrgentCommand};
use crate::metrics::INBOUND;
use crate::peers::ConnectedPeer;
use crate::peers::address_book::KnownPeer;
use crate::peers::bans::Ban;
use crate::peers::peer_score::{Offence, Violation};
use crate::penalties::{Penalties, Penalty, end_mutes};
use crate::requests::blob_relay::{BlobRelay, RelayLinks};
use crate::requests::fetch::{Fetch, end_snapshot};
use crate::requests::inbound::{InboundRequests, PreparedResponse, RequestAdmission, Responder};
use crate::requests::input_batches::InputBatches;
use crate::requests::outbound::{OutboundRequests, RequestKind, is_malformed};
use crate::swarm::behaviour::{Behaviour, BehaviourEvent};
use crate::swarm::gossip_filter::FilterEvent;
use crate::wire::frame::RequestFrame;
use crate::wire::messages::{
    Envelopes, Hello, PeersResponse, StatusMessage, decode_hello, decode_input_batch,
};
use crate::wire::request_protocol::RequestProtocol;
use crate::wire::{WireError, decode};

/// Maximal number of items of each kind that one turn handles.
const ITEMS_PER_TURN: usize = 32;

/// The event loop's ends of the channels to [`crate::NetHandle`].
pub(crate) struct Channels {
    pub(crate) urgent: mpsc::Receiver<UrgentCommand>,
    pub(crate) bulk: mpsc::Receiver<BulkCommand>,
    pub(crate) view: watch::Sender<Arc<NetworkView>>,
}

/// The event loop with all parts of the network.
pub(crate) struct EventLoop {
    env: Arc<Environment>,
    connections: Connections,
    channels: Channels,
    ticks: Ticks,
    handshakes: Handshakes,
    validators: ValidatorPeers,
    access_control: AccessControl,
    penalties: Penalties,
    discovery: Discovery,
    gossip: Gossip,
    outbound: OutboundRequests,
    inbound: InboundRequests,
    relay: BlobRelay,
    input_batches: InputBatches,
    stopping: bool,
}

impl EventLoop {
    /// Creates the parts, with the bans and known peers that were stored.
    pub(crate) fn new(
        env: Environment,
        swarm: Swarm<Behaviour>,
        channels: Channels,
        bans: Vec<Ban>,
        known: Vec<KnownPeer>,
    ) -> io::Result<Self> {
        let env = Arc::new(env);
        let mut connections = Connections::new(Arc::clone(&env), swarm, known);
        let validators = ValidatorPeers::new(Arc::clone(&env));
        let mut penalties = Penalties::new(Arc::clone(&env), bans);
        penalties.block_banned_peers(&mut connections);
        penalties.update_protected_peers(&mut connections, &validators);
        let gossip = Gossip::start(Arc::clone(&env), &connections)?;
        Ok(Self {
            connections,
            channels,
            ticks: Ticks::new(env.config.silence_window),
            handshakes: Handshakes::new(Arc::clone(&env)),
            validators,
            access_control: AccessControl::new(Arc::clone(&env)),
            penalties,
            discovery: Discovery::new(Arc::clone(&env)),
            gossip,
            outbound: OutboundRequests::new(Arc::clone(&env)),
            inbound: InboundRequests::new(Arc::clone(&env)),
            relay: BlobRelay::new(Arc::clone(&env)),
            input_batches: InputBatches::default(),
            stopping: false,
            env,
        })
    }

    /// Runs one turn. Returns `Poll::Ready` when the network must shut down.
    pub(crate) fn turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut has_more =
            self.drain(|this| this.gossip.poll_verify_result(cx), Self::on_verify_result);
        has_more |= self.drain(|this| this.poll_urgent(cx), Self::on_urgent_command);
        if self.stopping {
            return Poll::Ready(());
        }
        has_more |= self.drain(|this| this.connections.poll_swarm(cx), Self::on_swarm_event);
        has_more |= self.drain(|this| this.inbound.poll_prepared(cx), Self::on_prepared_response);
        has_more |= self.drain(|this| this.inbound.poll_awaited(cx), Self::on_awaited_response);
        self.gossip.poll_timers(&mut self.connections, cx);
        while self.ticks.poll_tick(cx) {
            self.on_tick();
        }
        has_more |= self.serve_unstaked_peers();
        has_more |= self.drain(
            |this| this.connections.dialer_mut().poll_resolved(cx),
            |this, dial| this.connections.dial_peer(&dial),
        );
        has_more |= self.drain(|this| this.channels.bulk.poll_recv(cx), Self::on_bulk_command);
        self.input_batches.send(&mut self.connections, &mut self.outbound);
        // The swarm does not wake this task for a request that was handed to it after its poll.
        has_more |= self.outbound.take_has_sent();
        if has_more {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// Stores bans and known peers at shutdown. Blocks the thread.
    pub(crate) fn store_bans_and_peers(&mut self) {
        self.penalties.store();
        self.connections.store();
    }

    /// Handles the items that `poll` returns, at most [`ITEMS_PER_TURN`]. Returns whether there may
    /// be more.
    fn drain<T>(
        &mut self,
        mut poll: impl FnMut(&mut Self) -> Poll<Option<T>>,
        handle: impl Fn(&mut Self, T),
    ) -> bool {
        (0..ITEMS_PER_TURN).all(|_| match poll(self) {
            Poll::Ready(Some(item)) => {
                handle(self, item);
                true
            }
            Poll::Ready(None) | Poll::Pending => false,
        })
    }

    /// Serves the queued requests whose turn it is. Returns whether there were any; their responses
    /// have not been polled yet.
    fn serve_unstaked_peers(&mut self) -> bool {
        let mut served = 0;
        while served < ITEMS_PER_TURN
            && let Some((responder, request)) = self.inbound.next_of_unstaked_peers()
        {
            self.serve_request(responder, &RequestFrame::Bytes(request));
            served += 1;
        }
        served > 0
    }

    fn relay(&mut self) -> (&mut BlobRelay, RelayLinks<'_>) {
        let Self { relay, connections, outbound, inbound, .. } = self;
        (relay, RelayLinks { connections, outbound, inbound })
    }

    fn poll_urgent(&mut self, cx: &mut Context<'_>) -> Poll<Option<UrgentCommand>> {
        let command = self.channels.urgent.poll_recv(cx);
        // The channel is closed when all handles have been dropped.
        self.stopping |= matches!(command, Poll::Ready(None));
        command
    }

    fn on_urgent_command(&mut self, command: UrgentCommand) {
        let Self { connections, outbound, gossip, .. } = self;
        match command {
            UrgentCommand::Publish { topic, bytes } => gossip.publish(connections, topic, bytes),
            UrgentCommand::PublishAgain(envelopes) => gossip.publish_again(connections, &envelopes),
            #[cfg(feature = "hostile")]
            UrgentCommand::PublishRaw { topic, bytes } => {
                gossip.publish_raw(connections, topic, bytes)
            }
            UrgentCommand::ExchangeVotes { height, round } => {
                gossip.missing_votes().exchange_votes(connections, outbound, height, round);
            }
            UrgentCommand::SetValidators(identities) => {
                gossip.direct_mut().set_validators(&identities);
                self.validators.set_validators(&identities);
                // A node that can only dial out needs the address of a new validator.
                self.discovery.request_soon();
                self.recheck_proofs();
            }
            UrgentCommand::SetPassIssuers(issuers) => {
                self.access_control.set_issuers(issuers);
                self.recheck_proofs();
            }
            UrgentCommand::SetPasses(passes) => {
                self.handshakes.set_passes(connections, outbound, passes)
            }
            UrgentCommand::SetProofs { own, sentries } => {
                self.handshakes.set_proofs(connections, outbound, own, sentries);
                self.update_own_limits();
            }
            UrgentCommand::ReportOffence { peer, violation } => self.penalize(peer, violation, 1),
            UrgentCommand::Ban(peer) => {
                self.penalties.ban_by_operator(connections, peer);
                self.refresh_view();
            }
            UrgentCommand::Unban(peer) => self.penalties.unban(connections, &peer),
            UrgentCommand::Shutdown => self.stopping = true,
        }
    }

    fn on_bulk_command(&mut self, command: BulkCommand) {
        let (peer, fetch) = match command {
            BulkCommand::FetchBlock { peer, block } => (peer, Fetch::Block { block }),
            BulkCommand::FetchDecidedBlocks { peer, from } => (peer, Fetch::Sync { from }),
            BulkCommand::RequestSnapshot { peer, id, request } => {
                let kind = RequestKind::Snapshot { id };
                return self.outbound.request(&mut self.connections, peer, request, kind);
            }
            BulkCommand::FetchChunk { peer, request, hash } => {
                // The hashes of an input are private.
                let hash = hash.filter(|_| self.env.config.sentries.contains(&peer));
                (peer, Fetch::Blob { request, hash })
            }
            BulkCommand::SendInputs { peer, messages } => {
                if !messages.iter().all(|message| self.input_batches.add(peer, message)) {
                    self.env.metrics.count_request(RequestProtocol::Input, "held_back");
                }
                return;
            }
            BulkCommand::Ask { peer, protocol, request, reply } => {
                return self.outbound.ask(&mut self.connections, peer, protocol, request, reply);
            }
            BulkCommand::Dial(address) => return self.connections.dial(address.into()),
            BulkCommand::Replace(peer) => return self.connections.replace(peer),
            BulkCommand::Connect(peer) => {
                if let Some(dial) = self.connections.dialer().dial_on_demand(peer) {
                    self.connections.dial_peer(&dial);
                }
                return;
            }
        };
        self.outbound.fetch(&mut self.connections, peer, fetch);
    }

    fn on_awaited_response(&mut self, (responder, response): (Responder, Option<Vec<u8>>)) {
        match response {
            Some(bytes) => self.inbound.respond(&mut self.connections, responder, bytes),
            None => self.env.metrics.count_request(responder.protocol, "refused"),
        }
    }

    /// Runs the tasks of every tick, and those with a longer interval that are due.
    fn on_tick(&mut self) {
        let now = self.env.now();
        self.connections.disconnect_without_handshake(now);
        self.connections.disconnect_slow_subscribers();
        if self.env.config.role == Role::Seed {
            self.connections.disconnect_old_peers(now);
        }
        let now_ms = self.env.now_ms();
        self.check_proofs(|peer| {
            peer.has_new_proofs || peer.pass_expires_ms.is_some_and(|expiry| now_ms > expiry)
        });
        end_mutes(&mut self.connections, now);
        self.connections.behaviour_mut().gossip_filter.budget.refill(now);
        self.gossip.on_tick(&mut self.connections, &mut self.outbound, now);
        self.outbound.send_queued_requests(&mut self.connections);
        self.inbound.on_tick(self.connections.peers());
        let (relay, mut links) = self.relay();
        relay.on_tick(&mut links);
        self.connections.dial_due_peers(now, |peer| self.penalties.is_banned(peer));
        if self.ticks.take_due(PeriodicTask::Repair, now) {
            self.gossip.direct_mut().send_requests(&mut self.connections, &mut self.outbound);
        }
        if self.ticks.take_due(PeriodicTask::Housekeeping, now) {
            if self.connections.update_static_peers() {
                // A former static peer may still be dialled as a validator.
                self.update_validator_peers();
            }
            self.penalties.expire_bans(&mut self.connections);
            self.penalties.update_protected_peers(&mut self.connections, &self.validators);
            self.discovery.discover_peers(&mut self.connections, &mut self.outbound, now);
            self.refresh_view();
            self.env.events.update_depth_gauges();
            self.connections.update_metrics();
            self.penalties.store_changes();
            self.connections.store_changes();
        }
        if self.ticks.take_due(PeriodicTask::Status, now) {
            self.outbound.request_status(&mut self.connections);
            self.handshakes.update_outdated(&mut self.connections, &mut self.outbound);
        }
        if self.ticks.take_due(PeriodicTask::SilenceCheck, now) {
            self.connections.redial_silent_validators();
        }
        if self.ticks.take_due(PeriodicTask::Prune, now) {
            self.connections.prune();
            self.gossip.prune(now);
            self.inbound.prune();
            self.outbound.prune();
            self.relay.prune();
            self.penalties.prune(now);
            self.recheck_proofs();
            self.connections.dialer_mut().save_learned_addresses();
        }
    }

    fn on_swarm_event(&mut self, event: SwarmEvent<BehaviourEvent>) {
        let connections = &mut self.connections;
        match event {
            SwarmEvent::Behaviour(event) => self.on_behaviour_event(event),
            SwarmEvent::ConnectionEstablished { peer_id, connection_id, endpoint, .. } => {
                connections.on_connected(peer_id, connection_id, &endpoint);
                if endpoint.is_dialer() {
                    self.handshakes.send_hello(connections, &mut self.outbound, peer_id);
                }
            }
            SwarmEvent::ConnectionClosed { peer_id, connection_id, cause, .. } => {
                tracing::debug!(event = "connection_closed", peer = %peer_id, ?cause);
                if connections.on_closed(peer_id, connection_id) {
                    self.discovery.request_soon();
                    self.refresh_view();
                }
            }
            SwarmEvent::IncomingConnectionError { send_back_addr, error, .. } => {
                connections.on_inbound_error(&send_back_addr, error);
            }
            SwarmEvent::OutgoingConnectionError { peer_id, error, .. } => {
                connections.on_dial_error(peer_id, &error);
            }
            SwarmEvent::NewListenAddr { address, .. } => {
                connections.on_new_listen_address(address);
                self.refresh_view();
            }
            SwarmEvent::ExpiredListenAddr { address, .. } => {
                connections.on_expired_listen_address(&address);
            }
            SwarmEvent::ListenerClosed { addresses, reason, .. } => {
                tracing::error!(event = "listener_closed", ?addresses, ?reason);
            }
            _ => {}
        }
    }

    fn on_behaviour_event(&mut self, event: BehaviourEvent) {
        let (protocol, event) = match event {
            BehaviourEvent::GossipFilter(event) => return self.on_filter_event(event),
            BehaviourEvent::Hello(event) => (RequestProtocol::Hello, event),
            BehaviourEvent::Status(event) => (RequestProtocol::Status, event),
            BehaviourEvent::Voteset(event) => (RequestProtocol::Voteset, event),
            BehaviourEvent::Block(event) => (RequestProtocol::Block, event),
            BehaviourEvent::Sync(event) => (RequestProtocol::Sync, event),
            BehaviourEvent::Blob(event) => (RequestProtocol::Blob, event),
            BehaviourEvent::Peers(event) => (RequestProtocol::Peers, event),
            BehaviourEvent::Snapshot(event) => (RequestProtocol::Snapshot, event),
            BehaviourEvent::Input(event) => (RequestProtocol::Input, event),
            BehaviourEvent::Output(event) => (RequestProtocol::Output, event),
            BehaviourEvent::Repair(event) => (RequestProtocol::Repair, event),
            BehaviourEvent::Statements(event) => (RequestProtocol::Statements, event),
        };
        self.on_request_event(protocol, event);
    }

    fn on_filter_event(&mut self, event: FilterEvent) {
        match event {
            FilterEvent::Gossip(event) => self.on_gossip_event(event),
            FilterEvent::Transactions { peer, bundle } => {
                let offences = self.gossip.on_transactions(&mut self.connections, peer, &bundle);
                self.penalize_each(peer, offences);
            }
            FilterEvent::Invalid(peer, violation) => self.penalize(peer, violation, 1),
            FilterEvent::Overflow { peer, count } => {
                self.penalties.mute(&mut self.connections, &self.validators, peer);
                self.on_rate_limit_exceeded(peer, "relayer", count);
            }
        }
    }

    fn on_gossip_event(&mut self, event: gossipsub::Event) {
        let Self { connections, gossip, .. } = self;
        match event {
            gossipsub::Event::Message { propagation_source: peer, message_id, message } => {
                let offences = gossip.on_message(connections, peer, message_id, message);
                self.penalize_each(peer, offences);
            }
            gossipsub::Event::Subscribed { peer_id, topic } => {
                connections.on_subscribed(&peer_id, &topic);
                self.refresh_view();
            }
            _ => {}
        }
    }

    fn on_verify_result(&mut self, result: VerifyResult) {
        let peer = result.job.peer;
        let offence = self.gossip.on_verify_result(&mut self.connections, result);
        self.penalize_each(peer, offence);
    }

    fn on_request_event(
        &mut self,
        protocol: RequestProtocol,
        event: request_response::Event<RequestFrame, Vec<u8>>,
    ) {
        match event {
            request_response::Event::Message { peer, message, .. } => match message {
                Message::Request { request_id: id, request, channel } => {
                    let is_charged = protocol.is_costly() && self.connections.is_unstaked(&peer);
                    let responder =
                        Responder { protocol, peer, channel, id, is_charged, is_input: false };
                    self.on_request(responder, request);
                }
                Message::Response { request_id, response } => {
                    self.on_response(protocol, request_id, &response);
                }
            },
            request_response::Event::OutboundFailure { request_id, error, .. } => {
                self.on_outbound_failure(protocol, request_id, &error);
            }
            request_response::Event::InboundFailure { request_id, error, .. } => {
                self.inbound.on_request_ended(protocol, request_id);
                self.inbound.on_inbound_failure(protocol, &error);
            }
            request_response::Event::ResponseSent { request_id, .. } => {
                self.inbound.on_request_ended(protocol, request_id);
                self.env.metrics.count_request(protocol, "served");
            }
        }
    }

    fn on_request(&mut self, responder: Responder, request: RequestFrame) {
        let Responder { protocol, peer, .. } = responder;
        match self.inbound.admit(&self.connections, protocol, peer, &request) {
            RequestAdmission::Admitted => {}
            RequestAdmission::Refused => return,
            RequestAdmission::RateLimited => {
                return self.on_rate_limit_exceeded(peer, "request", 1);
            }
        }
        match request {
            RequestFrame::Bytes(bytes) if responder.is_charged => {
                self.inbound.enqueue(responder, bytes)
            }
            request => self.serve_request(responder, &request),
        }
    }

    fn serve_request(&mut self, responder: Responder, request: &RequestFrame) {
        let Responder { protocol, peer, .. } = responder;
        let served = match request {
            RequestFrame::Bytes(bytes) => self.dispatch_request(responder, bytes),
            RequestFrame::Malformed(error) => Err(WireError::Frame(*error)),
        };
        if let Err(error) = served {
            self.env.metrics.count_request(protocol, "broken");
            let detail = format!("{} request: {error}", protocol.name());
            self.penalize(peer, Offence::BrokenRequest.with_detail(detail), 1);
        }
    }

    /// Decodes a request and passes it to the part that answers it.
    fn dispatch_request(&mut self, responder: Responder, bytes: &[u8]) -> Result<(), WireError> {
        let Self { connections, inbound, .. } = self;
        let peer = responder.peer;
        match responder.protocol {
            RequestProtocol::Hello => {
                let hello = decode_hello(bytes)?;
                // Without a response, the peer dials again at once.
                if !Handshakes::end_old_session(connections, peer, &hello) {
                    // The response says whether the peer is refused, so the check comes first.
                    self.on_hello(peer, hello);
                    let own = self.handshakes.own_hello(self.connections.peers(), &peer);
                    self.inbound.respond(&mut self.connections, responder, encode(&own));
                }
            }
            RequestProtocol::Status => {
                let status = decode(bytes)?;
                if let Some(entry) = connections.peers_mut().get_mut(&peer) {
                    entry.has_asked_status = true;
                }
                let own = access_control::status_for(&self.env, connections.peers(), &peer);
                inbound.respond(connections, responder, encode(&own));
                self.on_status(peer, status);
            }
            RequestProtocol::Voteset => {
                let request = decode(bytes)?;
                let served = self.gossip.missing_votes().serve_voteset(request)?;
                self.on_votes(peer, served.offered);
                self.inbound.respond(&mut self.connections, responder, served.response);
            }
            RequestProtocol::Repair => {
                let request = decode(bytes)?;
                let missing =
                    self.gossip.direct_mut().serve(connections.peers_mut(), &peer, request);
                inbound.respond(connections, responder, missing);
            }
            RequestProtocol::Peers => {
                let request = decode(bytes)?;
                let records = self.discovery.serve_records(connections, peer, request)?;
                inbound.respond(connections, responder, records);
            }
            RequestProtocol::Block => {
                inbound.serve_block(connections, responder, &decode(bytes)?);
            }
            RequestProtocol::Sync => {
                inbound.serve_sync(connections.peers_mut(), responder, decode(bytes)?);
            }
            RequestProtocol::Blob => {
                inbound.serve_blob(connections.peers_mut(), responder, decode(bytes)?);
            }
            RequestProtocol::Snapshot => {
                let request = decode_canonical(bytes)?;
                inbound.serve_snapshot(connections.peers_mut(), responder, request);
            }
            RequestProtocol::Statements => {
                inbound.serve_statements(connections.peers_mut(), responder, decode(bytes)?);
            }
            RequestProtocol::Input => {
                inbound.serve_inputs(connections.peers(), responder, decode_input_batch(bytes)?);
            }
            RequestProtocol::Output => {
                inbound.serve_output(connections.peers(), responder, decode(bytes)?);
            }
        }
        Ok(())
    }

    fn on_prepared_response(&mut self, prepared: PreparedResponse) {
        let missing = self.inbound.on_prepared_response(&mut self.connections, prepared);
        if let Some((responder, request, hash)) = missing {
            let (relay, mut links) = self.relay();
            relay.relay(&mut links, responder, request, hash);
        }
    }

    fn on_response(&mut self, protocol: RequestProtocol, id: OutboundRequestId, bytes: &[u8]) {
        let Some((peer, kind)) = self.end_request(protocol, id) else {
            return;
        };
        self.env.metrics.count_bytes(INBOUND, bytes.len() as u64);
        let outcome = match self.dispatch_response(peer, kind, bytes) {
            Ok(()) => "ok",
            Err(error) => {
                let detail = format!("{} response: {error}", protocol.name());
                self.penalize(peer, Offence::BrokenRequest.with_detail(detail), 1);
                self.dispatch_failure(peer, kind, FetchFailure::Malformed);
                "broken"
            }
        };
        self.env.metrics.count_request(protocol, outcome);
    }

    /// Decodes a response and passes it to the part that has made the request.
    fn dispatch_response(
        &mut self,
        peer: PeerId,
        kind: RequestKind,
        bytes: &[u8],
    ) -> Result<(), WireError> {
        let Self { connections, outbound, .. } = self;
        match kind {
            RequestKind::Hello => {
                let hello = decode_hello(bytes)?;
                if !Handshakes::end_old_session(connections, peer, &hello) {
                    self.on_hello(peer, hello);
                }
                // The peer has completed its handshake, so it accepts other requests.
                if self.connections.peers().is_handshaked(&peer) {
                    self.send_decision(peer);
                    self.request_records(peer);
                    self.handshakes.update_if_outdated(
                        &mut self.connections,
                        &mut self.outbound,
                        peer,
                    );
                }
            }
            RequestKind::Status => self.on_status(peer, decode(bytes)?),
            RequestKind::Voteset => self.on_votes(peer, decode::<Envelopes>(bytes)?.0),
            RequestKind::Repair => {
                self.gossip.on_repair_response(connections, peer, decode::<Envelopes>(bytes)?.0)?;
            }
            RequestKind::Peers => {
                self.discovery.on_records(connections, peer, decode::<PeersResponse>(bytes)?.0)?;
            }
            RequestKind::Snapshot { id } => end_snapshot(&self.env.events, peer, id, Some(bytes)),
            RequestKind::Fetch(fetch) => fetch.deliver(&self.env.events, peer, bytes)?,
            RequestKind::RelayedBlob { request } => {
                let (relay, mut links) = self.relay();
                relay.on_response(&mut links, peer, request, bytes)?;
            }
            RequestKind::Inputs => {}
            RequestKind::Awaited { reply_id, .. } => {
                outbound.end_awaited(reply_id, Ok(bytes.to_vec()))
            }
        }
        Ok(())
    }

    fn on_outbound_failure(
        &mut self,
        protocol: RequestProtocol,
        id: OutboundRequestId,
        error: &OutboundFailure,
    ) {
        let Some((peer, kind)) = self.end_request(protocol, id) else {
            return;
        };
        let outcome = match error {
            OutboundFailure::Timeout => "timeout",
            error if is_malformed(error) => {
                let detail = format!("{} response: {error}", protocol.name());
                self.penalize(peer, Offence::BrokenRequest.with_detail(detail), 1);
                "broken"
            }
            _ => "failed",
        };
        self.env.metrics.count_request(protocol, outcome);
        tracing::debug!(event = "request_failed", %peer, protocol = protocol.name(), %error);
        match kind {
            RequestKind::Hello => {
                let Self { handshakes, connections, outbound, .. } = self;
                handshakes.on_hello_failure(connections, outbound, peer, error);
            }
            kind => self.dispatch_failure(peer, kind, FetchFailure::NoAnswer),
        }
    }

    /// Removes a request that has ended, and lets the next one to that peer use its stream.
    fn end_request(
        &mut self,
        protocol: RequestProtocol,
        id: OutboundRequestId,
    ) -> Option<(PeerId, RequestKind)> {
        let (peer, kind) = self.outbound.take_in_flight(protocol, id)?;
        for failed in self.outbound.send_next_request(&mut self.connections, peer, protocol) {
            self.dispatch_failure(peer, failed, FetchFailure::NoAnswer);
        }
        Some((peer, kind))
    }

    /// Reports a failed request to the component that waits for its response, if there is one.
    fn dispatch_failure(&mut self, peer: PeerId, kind: RequestKind, failure: FetchFailure) {
        match kind {
            RequestKind::Hello
            | RequestKind::Status
            | RequestKind::Voteset
            | RequestKind::Peers
            | RequestKind::Inputs => {}
            RequestKind::Repair => {
                if let Some(entry) = self.connections.peers_mut().get_mut(&peer) {
                    entry.direct_links_sent = None;
                }
            }
            RequestKind::Awaited { reply_id, .. } => {
                self.outbound.end_awaited(reply_id, Err(failure))
            }
            RequestKind::Snapshot { id } => end_snapshot(&self.env.events, peer, id, None),
            RequestKind::Fetch(fetch) => fetch.fail(&self.env.events, peer, failure),
            RequestKind::RelayedBlob { request } => {
                let (relay, mut links) = self.relay();
                relay.on_failure(&mut links, peer, request, failure);
            }
        }
    }

    /// Handles the handshake message of a peer, from a request or a response.
    fn on_hello(&mut self, peer: PeerId, mut hello: Hello) {
        if hello.chain != self.env.config.chain {
            return self.handshakes.on_wrong_chain(&mut self.connections, peer);
        }
        if hello.proof.as_ref().is_some_and(|proof| proof.peer.0 != peer) {
            let violation = Offence::ForeignProof.with_detail("its Hello proves another peer id");
            return self.penalize(peer, violation, 1);
        }
        let sentry_proof = hello.sentry_proof.take();
        let sentry_passes = std::mem::take(&mut hello.sentry_passes.0);
        let is_first = !self.connections.peers().is_handshaked(&peer);
        if is_first {
            // Later changes arrive as a `StatusMessage`, which has a rate limit even for validators.
            self.connections.update_refusal(peer, hello.status.refusal);
        }
        Handshakes::record(&mut self.connections, peer, hello);
        // A validator may repeat its `Hello` without limit, so its new proofs wait for the next tick.
        let has_changed = !self.connections.peers().is_validator(&peer) && self.check_peer(peer);
        if is_first || has_changed {
            self.on_peer_up(peer);
            self.connections.evict_for(peer);
        }
        let Self { handshakes, connections, outbound, .. } = self;
        handshakes.accept_as_sentry(connections, outbound, peer, sentry_proof, sentry_passes);
        self.update_own_limits();
    }

    fn on_status(&mut self, peer: PeerId, status: StatusMessage) {
        self.connections.update_tip(peer, status.tip);
        if self.connections.update_refusal(peer, status.refusal) {
            self.on_peer_up(peer);
            self.request_records(peer);
        }
    }

    /// On a members' chain, sends a peer the reason for its refusal, or the tip that it could not see before.
    fn send_decision(&mut self, peer: PeerId) {
        if self.env.config.requires_passes() {
            self.outbound.send_status(&mut self.connections, peer);
        }
    }

    fn request_records(&mut self, peer: PeerId) {
        if self.connections.peers().is_mutual(&peer) {
            self.discovery.request_records(&mut self.connections, &mut self.outbound, peer);
        }
    }

    /// Verifies the proofs and passes of a peer. Returns whether its validator or its refusal has changed.
    fn check_peer(&mut self, peer: PeerId) -> bool {
        let peers = self.connections.peers_mut();
        let was_recognised = peers.is_recognised(&peer);
        let has_new_validator = self.validators.check_proofs(peers, peer);
        let has_new_decision = self.access_control.check(peers, peer);
        if was_recognised && !peers.is_recognised(&peer) {
            // That discards the gossip and the responses that wait for it. Its next dial gets the reason.
            self.connections.disconnect(&peer);
        }
        has_new_validator || has_new_decision
    }

    /// Handles the envelopes of a `Voteset` request or response.
    fn on_votes(&mut self, peer: PeerId, envelopes: Vec<Vec<u8>>) {
        for bytes in envelopes {
            let offence = self.gossip.validate_requested(&mut self.connections, peer, bytes);
            self.penalize_each(peer, offence);
        }
    }

    /// Announces a peer that is new, or whose validator or refusal has changed.
    fn on_peer_up(&mut self, peer: PeerId) {
        let entry = self.connections.peers().get(&peer);
        let Some(handshake) = entry.and_then(|entry| entry.handshake.as_ref()) else { return };
        let role = handshake.role();
        let validator = handshake.validator;
        let tip = handshake.tip;
        if let Some(reason) = entry.and_then(|entry| entry.our_refusal) {
            tracing::info!(event = "peer_refused", %peer, %reason);
        } else {
            tracing::info!(event = "peer_up", %peer, %role);
        }
        self.env.send_to_consensus(ConsensusEvent::PeerUp { peer, role, validator, tip });
        self.connections.update_standing(peer);
        self.update_validator_peers();
        self.refresh_view();
    }

    fn check_proofs(&mut self, is_due: impl Fn(&ConnectedPeer) -> bool) {
        let due = self.connections.peers().iter().filter(|(_, peer)| is_due(peer));
        for peer in due.map(|(id, _)| *id).collect::<Vec<_>>() {
            if self.check_peer(peer) {
                self.on_peer_up(peer);
                self.send_decision(peer);
            }
        }
    }

    /// Verifies all proofs and passes again, after a change of the members or because they may have expired.
    fn recheck_proofs(&mut self) {
        self.check_proofs(|_| true);
        self.update_validator_peers();
        self.update_own_limits();
        self.refresh_view();
    }

    fn update_own_limits(&mut self) {
        let mut own = self.handshakes.own_validators();
        self.outbound.is_validator = own.any(|own| self.validators.is_admitted(&own));
    }

    fn update_validator_peers(&mut self) {
        self.validators.update(&mut self.connections);
        self.penalties.unban_validators(&mut self.connections, &self.validators);
        self.penalties.update_protected_peers(&mut self.connections, &self.validators);
    }

    fn penalize_each(&mut self, peer: PeerId, offences: impl IntoIterator<Item = Violation>) {
        for offence in offences {
            self.penalize(peer, offence, 1);
        }
    }

    fn penalize(&mut self, peer: PeerId, violation: Violation, count: u32) {
        let Self { penalties, connections, validators, .. } = self;
        if violation.offence == Offence::ForgedInput {
            connections.behaviour().gossip_filter.failed_checks.charge(&peer);
        }
        if penalties.penalize(connections, validators, peer, violation, count) == Penalty::NewBan {
            self.refresh_view();
        }
    }

    /// `scope` is the label of the limit in the metrics.
    fn on_rate_limit_exceeded(&mut self, peer: PeerId, scope: &str, count: u32) {
        self.env.metrics.count_rate_limited(scope, count.into());
        if let Some(entry) = self.connections.peers_mut().get_mut(&peer) {
            entry.rate_limited = entry.rate_limited.saturating_add(count.into());
        }
        // Others can push a validator over a limit, because it must forward their votes.
        if !self.validators.belongs_to_validator(self.connections.peers(), &peer) {
            let detail = format!("{count} above the {scope} limit");
            self.penalize(peer, Offence::Overflow.with_detail(detail), count);
        }
    }

    fn refresh_view(&self) {
        let view = view::current(&self.env, &self.connections, &self.penalties);
        self.channels.view.send_replace(Arc::new(view));
    }
}
