//! Sends requests to peers, and queues those that would exceed the peers' limits.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use libp2p::PeerId;
use libp2p::request_response::{OutboundFailure, OutboundRequestId};
use palisade_protocol::codec::encode;

use super::fetch::{Fetch, end_snapshot};
use crate::connections::{Connections, access_control};
use crate::environment::Environment;
use crate::interface::event::{AwaitedReply, FetchFailure};
use crate::metrics::OUTBOUND;
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};
use crate::wire::frame::{FrameError, RequestFrame};
use crate::wire::messages::BlobRequest;
use crate::wire::request_protocol::RequestProtocol;

/// Maximal number of queued requests for each peer and protocol.
const QUEUED_REQUESTS_MAX: usize = 16;
/// The same for outputs, of which a node requests one for each job of its clients.
const QUEUED_OUTPUT_REQUESTS_MAX: usize = 512;
/// Protocols whose requests are queued until our outbound rate limit allows them. A node that is
/// catching up would otherwise exceed the limits of its peers. `Hello` and `Block`
/// requests are not checked against that limit; they wait only for a free stream. A peer refuses
/// those that exceed its own limit, and penalizes this node unless it belongs to a validator.
const PACED_PROTOCOLS: [RequestProtocol; 5] = [
    RequestProtocol::Status,
    RequestProtocol::Voteset,
    RequestProtocol::Sync,
    RequestProtocol::Peers,
    RequestProtocol::Snapshot,
];

/// The kind of a request, with the arguments that the handler of its response or failure needs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RequestKind {
    Hello,
    Status,
    Voteset,
    Repair,
    Peers,
    Fetch(Fetch),
    Snapshot {
        id: u64,
    },
    /// A blob request of another peer that this sentry relays ([`super::blob_relay`]).
    RelayedBlob {
        request: BlobRequest,
    },
    Inputs,
    /// Its caller waits for the response.
    Awaited {
        protocol: RequestProtocol,
        reply_id: u64,
    },
}

impl RequestKind {
    /// Whether it may go to a peer that this node does not recognise. These are the requests that a node
    /// needs to catch up. Others would show votes, addresses or jobs.
    fn is_for_any_peer(self) -> bool {
        match self {
            Self::Hello
            | Self::Status
            | Self::Snapshot { .. }
            | Self::Fetch(Fetch::Sync { .. }) => true,
            Self::Fetch(Fetch::Blob { request, hash }) => {
                hash.is_none() && request.input_piece().is_none()
            }
            _ => false,
        }
    }

    const fn protocol(self) -> RequestProtocol {
        match self {
            Self::Hello => RequestProtocol::Hello,
            Self::Status => RequestProtocol::Status,
            Self::Voteset => RequestProtocol::Voteset,
            Self::Repair => RequestProtocol::Repair,
            Self::Peers => RequestProtocol::Peers,
            Self::Fetch(fetch) => fetch.protocol(),
            Self::Snapshot { .. } => RequestProtocol::Snapshot,
            Self::RelayedBlob { .. } => RequestProtocol::Blob,
            Self::Inputs => RequestProtocol::Input,
            Self::Awaited { protocol, .. } => protocol,
        }
    }
}

/// A request that was sent and has no response yet.
#[derive(Clone, Debug)]
struct InFlightRequest {
    peer: PeerId,
    kind: RequestKind,
}

/// A request that waits for a free stream or the rate limit.
#[derive(Clone, Debug)]
struct QueuedRequest {
    bytes: Vec<u8>,
    kind: RequestKind,
}

/// A request could be neither sent nor queued.
#[derive(Debug)]
pub(super) struct NotSent;

/// This node's requests that have not ended yet.
pub(crate) struct OutboundRequests {
    env: Arc<Environment>,
    /// Our rate limits for each peer, by [`RequestProtocol::index`]. They are lower than the ones
    /// that the peers enforce.
    limits: [TokenBuckets<PeerId>; RequestProtocol::ALL.len()],
    /// The limits for the files of jobs while `is_validator` is set.
    validator_limits: [TokenBuckets<PeerId>; RequestProtocol::ALL.len()],
    /// Whether peers accept this node's proof that it belongs to a validator.
    pub(crate) is_validator: bool,
    awaited_replies: HashMap<u64, AwaitedReply>,
    last_reply_id: u64,
    has_sent: bool,
    in_flight: HashMap<(RequestProtocol, OutboundRequestId), InFlightRequest>,
    queued_requests: HashMap<(PeerId, RequestProtocol), VecDeque<QueuedRequest>>,
}

impl OutboundRequests {
    pub(crate) fn new(env: Arc<Environment>) -> Self {
        let limits = &env.config.limits;
        let clock = &env.config.clock;
        Self {
            limits: RequestProtocol::ALL.map(|protocol| {
                TokenBuckets::new(limits.protocol(protocol).requests.for_sender(), clock)
            }),
            validator_limits: RequestProtocol::ALL.map(|protocol| {
                TokenBuckets::new(limits.validator_requests(protocol).for_sender(), clock)
            }),
            is_validator: false,
            awaited_replies: HashMap::new(),
            last_reply_id: 0,
            has_sent: false,
            in_flight: HashMap::new(),
            queued_requests: HashMap::new(),
            env,
        }
    }

    pub(crate) fn fetch(&mut self, connections: &mut Connections, peer: PeerId, fetch: Fetch) {
        self.request(connections, peer, fetch.encode(), RequestKind::Fetch(fetch));
    }

    pub(crate) fn ask(
        &mut self,
        connections: &mut Connections,
        peer: PeerId,
        protocol: RequestProtocol,
        request: Vec<u8>,
        reply: AwaitedReply,
    ) {
        self.last_reply_id += 1;
        let reply_id = self.last_reply_id;
        // Dropping `reply` reports the failure.
        let kind = RequestKind::Awaited { protocol, reply_id };
        if self.try_request(connections, peer, request, kind).is_ok() {
            self.awaited_replies.insert(reply_id, reply);
        }
    }

    pub(crate) fn end_awaited(&mut self, reply_id: u64, outcome: Result<Vec<u8>, FetchFailure>) {
        if let Some(reply) = self.awaited_replies.remove(&reply_id) {
            // Sending fails only if the caller has stopped waiting.
            let _gone = reply.send(outcome);
        }
    }

    /// Whether a stream is free and the rate limit has these tokens. If so, takes them.
    pub(super) fn may_send_inputs(&self, peer: PeerId, tokens: u32) -> bool {
        let protocol = RequestProtocol::Input;
        self.take_send_permit(peer, protocol) && self.take_file_tokens(peer, protocol, tokens)
    }

    pub(super) fn send_inputs(
        &mut self,
        connections: &mut Connections,
        peer: PeerId,
        batch: Vec<u8>,
    ) {
        self.send(connections, peer, batch, RequestKind::Inputs);
    }

    /// Takes tokens for a request that carries the files of jobs. Requests to the validators behind
    /// this sentry need none, because validators do not limit their sentries.
    fn take_file_tokens(&self, peer: PeerId, protocol: RequestProtocol, tokens: u32) -> bool {
        let limits = if self.is_validator { &self.validator_limits } else { &self.limits };
        self.env.config.private_peers.contains(&peer)
            || limits[protocol.index()].take(&peer, tokens) == Taken::Yes
    }

    /// Exchanges the last block with all peers, except those that have just done so themselves.
    pub(crate) fn request_status(&mut self, connections: &mut Connections) {
        for peer in connections.peers().handshaked() {
            let entry = connections.peers_mut().get_mut(&peer);
            if entry.is_some_and(|entry| std::mem::take(&mut entry.has_asked_status)) {
                continue;
            }
            self.send_status(connections, peer);
        }
    }

    pub(crate) fn send_status(&mut self, connections: &mut Connections, peer: PeerId) {
        let status = access_control::status_for(&self.env, connections.peers(), &peer);
        self.request(connections, peer, encode(&status), RequestKind::Status);
    }

    /// Sends a request to a connected peer, or queues it. If neither is possible, the request fails.
    pub(crate) fn request(
        &mut self,
        connections: &mut Connections,
        peer: PeerId,
        bytes: Vec<u8>,
        kind: RequestKind,
    ) {
        if self.try_request(connections, peer, bytes, kind).is_err() {
            self.report_not_sent(peer, kind);
        }
    }

    fn report_not_sent(&self, peer: PeerId, kind: RequestKind) {
        match kind {
            // This node's own limits must not count as evidence that an input is missing.
            RequestKind::Fetch(fetch @ Fetch::Blob { request, .. })
                if request.input_piece().is_some() =>
            {
                fetch.fail(&self.env.events, peer, FetchFailure::Busy);
            }
            RequestKind::Fetch(fetch) => fetch.fail(&self.env.events, peer, FetchFailure::NoAnswer),
            RequestKind::Snapshot { id } => end_snapshot(&self.env.events, peer, id, None),
            _ => {}
        }
    }

    /// Like [`Self::request`], but leaves it to the caller to report a failure.
    pub(super) fn try_request(
        &mut self,
        connections: &mut Connections,
        peer: PeerId,
        bytes: Vec<u8>,
        kind: RequestKind,
    ) -> Result<(), NotSent> {
        let protocol = kind.protocol();
        let peers = connections.peers();
        let is_allowed = match kind {
            RequestKind::Hello => peers.is_connected(&peer),
            _ if kind.is_for_any_peer() => peers.is_handshaked(&peer),
            _ => peers.is_recognised(&peer),
        };
        if !is_allowed {
            self.env.metrics.count_request(protocol, "failed");
            return Err(NotSent);
        }
        // Above the rate limit, requests for files fail instead of waiting: a file takes many
        // requests, and the caller can send them to other peers.
        if protocol.carries_job_files() && !self.take_file_tokens(peer, protocol, 1) {
            self.env.metrics.count_request(protocol, "held_back");
            return Err(NotSent);
        }
        let queue = self.queued_requests.get(&(peer, protocol));
        let queued_count = queue.map_or(0, VecDeque::len);
        let queued_max = match protocol {
            RequestProtocol::Output => QUEUED_OUTPUT_REQUESTS_MAX,
            _ => QUEUED_REQUESTS_MAX,
        };
        if queued_count == 0 && self.take_send_permit(peer, protocol) {
            self.send(connections, peer, bytes, kind);
        } else if queued_count < queued_max {
            let queue = self.queued_requests.entry((peer, protocol)).or_default();
            queue.push_back(QueuedRequest { bytes, kind });
        } else {
            self.env.metrics.count_request(protocol, "failed");
            return Err(NotSent);
        }
        Ok(())
    }

    /// Whether the next request can be sent now: a stream is free, and for [`PACED_PROTOCOLS`] the
    /// rate limit allows it. If so, counts it against that limit.
    fn take_send_permit(&self, peer: PeerId, protocol: RequestProtocol) -> bool {
        let is_paced = PACED_PROTOCOLS.contains(&protocol);
        self.in_flight_count(peer, protocol) < protocol.streams_max()
            && (!is_paced || self.take_request_token(peer, protocol))
    }

    fn in_flight_count(&self, peer: PeerId, protocol: RequestProtocol) -> usize {
        self.in_flight
            .iter()
            .filter(|((sent_on, _), in_flight)| *sent_on == protocol && in_flight.peer == peer)
            .count()
    }

    /// Whether all requests of this protocol that were sent to the peer have ended.
    pub(crate) fn is_idle(&self, peer: PeerId, protocol: RequestProtocol) -> bool {
        self.in_flight_count(peer, protocol) == 0
    }

    /// Takes a token from our outbound rate limit, which is lower than the peer's inbound limit.
    /// Returns `false` if no token is left.
    fn take_request_token(&self, peer: PeerId, protocol: RequestProtocol) -> bool {
        self.limits[protocol.index()].take(&peer, 1) == Taken::Yes
    }

    fn send(
        &mut self,
        connections: &mut Connections,
        peer: PeerId,
        bytes: Vec<u8>,
        kind: RequestKind,
    ) {
        let protocol = kind.protocol();
        self.env.metrics.count_bytes(OUTBOUND, bytes.len() as u64);
        let requests = connections.behaviour_mut().requests(protocol);
        let id = requests.send_request(&peer, RequestFrame::Bytes(bytes));
        self.has_sent = true;
        let in_flight = InFlightRequest { peer, kind };
        self.in_flight.insert((protocol, id), in_flight);
    }

    /// Sends queued requests that the rate limit allows now, at most one for each peer and protocol.
    /// The queues of unpaced protocols advance only when a request ends and frees its stream.
    pub(crate) fn send_queued_requests(&mut self, connections: &mut Connections) {
        let paced: Vec<_> = self
            .queued_requests
            .keys()
            .copied()
            .filter(|(_, protocol)| PACED_PROTOCOLS.contains(protocol))
            .collect();
        for (peer, protocol) in paced {
            for kind in self.send_next_request(connections, peer, protocol) {
                self.report_not_sent(peer, kind);
            }
        }
    }

    /// Sends the oldest queued request if the limits allow it now. If the peer has disconnected,
    /// all its queued requests of this protocol fail, and are returned.
    #[must_use]
    pub(crate) fn send_next_request(
        &mut self,
        connections: &mut Connections,
        peer: PeerId,
        protocol: RequestProtocol,
    ) -> Vec<RequestKind> {
        if !connections.peers().is_handshaked(&peer) {
            let queue = self.queued_requests.remove(&(peer, protocol));
            let mut failed = Vec::new();
            for QueuedRequest { kind, .. } in queue.unwrap_or_default() {
                self.env.metrics.count_request(protocol, "failed");
                failed.push(kind);
            }
            return failed;
        }
        let key = (peer, protocol);
        if !self.queued_requests.contains_key(&key) || !self.take_send_permit(peer, protocol) {
            return Vec::new();
        }
        let Some(queue) = self.queued_requests.get_mut(&key) else {
            return Vec::new();
        };
        let next = queue.pop_front();
        if queue.is_empty() {
            self.queued_requests.remove(&key);
        }
        if let Some(QueuedRequest { bytes, kind }) = next {
            self.send(connections, peer, bytes, kind);
        }
        Vec::new()
    }

    /// Removes a request that has ended, and records its duration.
    pub(crate) fn take_in_flight(
        &mut self,
        protocol: RequestProtocol,
        id: OutboundRequestId,
    ) -> Option<(PeerId, RequestKind)> {
        let in_flight = self.in_flight.remove(&(protocol, id))?;
        Some((in_flight.peer, in_flight.kind))
    }

    /// Whether a request was sent since the last call.
    pub(crate) fn take_has_sent(&mut self) -> bool {
        std::mem::take(&mut self.has_sent)
    }

    /// Frees the rate limit buckets that are no longer needed.
    pub(crate) fn prune(&self) {
        self.limits.iter().chain(&self.validator_limits).for_each(TokenBuckets::prune);
    }
}

/// Whether the peer sent a malformed frame. Other I/O errors also happen with honest peers.
pub(crate) fn is_malformed(failure: &OutboundFailure) -> bool {
    matches!(failure, OutboundFailure::Io(error) if FrameError::find(error).is_some())
}
