//! Sends requests to peers, and queues those that would exceed the peers' limits.
//! [`super::responses`] handles the responses.

use std::collections::VecDeque;
use std::time::Duration;

use libp2p::PeerId;
use protocol::digest::BlockId;
use protocol::envelope::EnvelopeHeader;
use protocol::units::{Height, Round};

use super::EventLoop;
use crate::interface::event::{ChunkEvent, ConsensusEvent, FetchFailure, SnapshotEvent};
use crate::interface::event_queues::SendResult;
use crate::metrics::OUTBOUND;
use crate::rate_limits::token_bucket::Taken;
use crate::requests::frame::Request;
use crate::requests::messages::{BlobRequest, VoteKey, VotesetRequest, encode_tip};
use crate::requests::request_protocol::RequestProtocol;

/// The kind of a request, with the arguments that the event for its response or failure needs.
#[derive(Clone, Debug)]
pub(super) enum RequestKind {
    Hello,
    Status,
    Voteset,
    Peers,
    Block {
        block: BlockId,
    },
    Sync {
        from: Height,
    },
    Blob {
        request: BlobRequest,
    },
    /// A blob request of another peer that this sentry relays ([`super::relayed_blobs`]).
    RelayedBlob {
        relay_id: u64,
    },
    Snapshot {
        from: Height,
    },
}

/// A request that was sent and has no response yet.
#[derive(Clone, Debug)]
pub(super) struct InFlight {
    pub(super) peer: PeerId,
    pub(super) kind: RequestKind,
    pub(super) sent_at: Duration,
}

/// A request that waits for a free stream or the rate limit.
#[derive(Clone, Debug)]
pub(super) struct QueuedRequest {
    bytes: Vec<u8>,
    kind: RequestKind,
}

/// Maximal number of queued requests for each peer and protocol.
const QUEUED_REQUESTS_MAX: usize = 16;
/// Protocols whose requests are queued until our outbound rate limit allows them. A node that is
/// catching up would otherwise exceed the limits of its peers. `Hello`, `Status` and `Block`
/// requests are not checked against that limit; they wait only for a free stream. A peer refuses
/// those that exceed its own limit, and penalizes this node unless it belongs to a validator.
const PACED_PROTOCOLS: [RequestProtocol; 4] = [
    RequestProtocol::Voteset,
    RequestProtocol::Sync,
    RequestProtocol::Peers,
    RequestProtocol::Snapshot,
];

impl RequestKind {
    pub(super) const fn protocol(&self) -> RequestProtocol {
        match self {
            Self::Hello => RequestProtocol::Hello,
            Self::Status => RequestProtocol::Status,
            Self::Voteset => RequestProtocol::Voteset,
            Self::Block { .. } => RequestProtocol::Block,
            Self::Sync { .. } => RequestProtocol::Sync,
            Self::Peers => RequestProtocol::Peers,
            Self::Blob { .. } | Self::RelayedBlob { .. } => RequestProtocol::Blob,
            Self::Snapshot { .. } => RequestProtocol::Snapshot,
        }
    }
}

/// The keys of envelopes that this node has, for a [`VotesetRequest`].
fn vote_keys(envelopes: &[Vec<u8>]) -> Vec<VoteKey> {
    envelopes
        .iter()
        .filter_map(|bytes| EnvelopeHeader::parse(bytes).ok())
        .map(|header| VoteKey { kind: header.kind, signer: header.signer })
        .collect()
}

impl EventLoop {
    /// Sends a request to a connected peer, or queues it. If neither is possible, the request fails.
    pub(super) fn request(&mut self, peer: PeerId, bytes: Vec<u8>, kind: RequestKind) {
        let protocol = kind.protocol();
        let handshaked = self.peers.is_handshaked(&peer);
        if !(handshaked || protocol == RequestProtocol::Hello && self.peers.is_connected(&peer)) {
            self.metrics.count_request(protocol, "failed");
            self.fail_request(peer, kind, FetchFailure::NoAnswer);
            return;
        }
        // Above the rate limit, blob requests fail instead of waiting: a file takes many requests,
        // and the caller can send them to other peers. Requests to the validators behind this
        // sentry (`private_peers`) are exempt, because validators do not limit their sentries.
        let is_limited =
            protocol == RequestProtocol::Blob && !self.config.private_peers.contains(&peer);
        if is_limited && !self.take_request_token(peer, protocol) {
            self.metrics.count_request(protocol, "held_back");
            self.fail_request(peer, kind, FetchFailure::NoAnswer);
            return;
        }
        let queue = self.queued_requests.get(&(peer, protocol));
        let queued_count = queue.map_or(0, VecDeque::len);
        if queued_count == 0 && self.take_send_permit(peer, protocol) {
            self.send(peer, bytes, kind);
        } else if queued_count < QUEUED_REQUESTS_MAX {
            let queue = self.queued_requests.entry((peer, protocol)).or_default();
            queue.push_back(QueuedRequest { bytes, kind });
        } else {
            self.metrics.count_request(protocol, "failed");
            self.fail_request(peer, kind, FetchFailure::NoAnswer);
        }
    }

    /// Whether the next request can be sent now: a stream is free, and for [`PACED_PROTOCOLS`] the
    /// rate limit allows it. If so, counts it against that limit.
    fn take_send_permit(&self, peer: PeerId, protocol: RequestProtocol) -> bool {
        let in_flight_count = self
            .in_flight
            .iter()
            .filter(|((sent_on, _), in_flight)| *sent_on == protocol && in_flight.peer == peer)
            .count();
        let is_paced = PACED_PROTOCOLS.contains(&protocol);
        in_flight_count < protocol.streams_max()
            && (!is_paced || self.take_request_token(peer, protocol))
    }

    /// Takes a token from our outbound rate limit, which is lower than the peer's inbound limit.
    /// Returns `false` if no token is left.
    fn take_request_token(&self, peer: PeerId, protocol: RequestProtocol) -> bool {
        let limits = &self.request_limits[protocol.index()];
        limits.outbound.take(&peer, 1) == Taken::Yes
    }

    /// Sends queued requests that the rate limit allows now, at most one for each peer and protocol.
    /// The queues of unpaced protocols advance only when a request ends and frees its stream.
    pub(super) fn send_queued_requests(&mut self) {
        let queues = self.queued_requests.keys().copied();
        let paced: Vec<_> =
            queues.filter(|(_, protocol)| PACED_PROTOCOLS.contains(protocol)).collect();
        for (peer, protocol) in paced {
            self.send_next_request(peer, protocol);
        }
    }

    /// Chooses two peers to request votes from, among those that belong to validators if there are
    /// any. Successive values of `request_number` rotate through the peers.
    pub(super) fn peers_for_round(&self, request_number: usize) -> Vec<PeerId> {
        let validators = self.peers.validators();
        let mut peers = self.peers.handshaked();
        if !validators.is_empty() {
            peers.retain(|peer| validators.contains(peer));
        }
        let first = request_number.checked_rem(peers.len()).unwrap_or(0);
        peers.rotate_left(first);
        peers.truncate(2);
        peers
    }

    fn send(&mut self, peer: PeerId, bytes: Vec<u8>, kind: RequestKind) {
        let protocol = kind.protocol();
        self.metrics.count_bytes(OUTBOUND, bytes.len() as u64);
        let requests = self.swarm.behaviour_mut().requests(protocol);
        let id = requests.send_request(&peer, Request::Bytes(bytes));
        let sent_at = self.now();
        let in_flight = InFlight { peer, kind, sent_at };
        self.in_flight.insert((protocol, id), in_flight);
    }

    /// Sends the oldest queued request if the limits allow it now. If the peer has disconnected,
    /// all its queued requests of this protocol fail.
    pub(super) fn send_next_request(&mut self, peer: PeerId, protocol: RequestProtocol) {
        if !self.peers.is_handshaked(&peer) {
            let queue = self.queued_requests.remove(&(peer, protocol));
            for QueuedRequest { kind, .. } in queue.unwrap_or_default() {
                self.metrics.count_request(protocol, "failed");
                self.fail_request(peer, kind, FetchFailure::NoAnswer);
            }
            return;
        }
        let key = (peer, protocol);
        if !self.queued_requests.contains_key(&key) || !self.take_send_permit(peer, protocol) {
            return;
        }
        let Some(queue) = self.queued_requests.get_mut(&key) else {
            return;
        };
        let next = queue.pop_front();
        if queue.is_empty() {
            self.queued_requests.remove(&key);
        }
        if let Some(QueuedRequest { bytes, kind }) = next {
            self.send(peer, bytes, kind);
        }
    }

    pub(super) fn send_hello(&mut self, peer: PeerId) {
        if let Some(entry) = self.peers.get_mut(&peer) {
            entry.hello_sent = true;
        }
        let hello = self.own_hello(&peer).encode();
        self.request(peer, hello, RequestKind::Hello);
    }

    pub(super) fn request_status(&mut self, peer: PeerId) {
        let tip = self.node.chain.tip();
        self.request(peer, encode_tip(&tip), RequestKind::Status);
    }

    /// Requests the messages of a round that are not in `held`. The request also carries the
    /// `offered` messages, which the peer may lack.
    pub(super) fn request_voteset(
        &mut self,
        peer: PeerId,
        height: Height,
        round: Round,
        held: &[Vec<u8>],
        offered: Vec<Vec<u8>>,
    ) {
        let request = VotesetRequest { height, round, have: vote_keys(held), offered };
        self.request(peer, request.encode(), RequestKind::Voteset);
    }

    /// Reports a failed request to the component that waits for its response, if there is one.
    pub(super) fn fail_request(&mut self, peer: PeerId, kind: RequestKind, failure: FetchFailure) {
        let sent =
            match kind {
                // No component waits for these responses, so there is no event to queue.
                RequestKind::Hello
                | RequestKind::Status
                | RequestKind::Voteset
                | RequestKind::Peers => SendResult::Queued,
                RequestKind::Block { block } => {
                    self.events.consensus(ConsensusEvent::Block { peer, block, bytes: None })
                }
                RequestKind::Sync { from } => self
                    .events
                    .consensus(ConsensusEvent::DecidedBlocks { peer, from, blocks: Vec::new() }),
                RequestKind::Blob { request } => {
                    self.events.bulk(ChunkEvent { peer, request, outcome: Err(failure) })
                }
                RequestKind::RelayedBlob { relay_id } => {
                    return self.on_relayed_blob_failure(relay_id, failure);
                }
                RequestKind::Snapshot { from } => {
                    self.events.snapshot(SnapshotEvent { peer, from, offer: None })
                }
            };
        if sent == SendResult::Dropped {
            tracing::debug!(event = "failure_not_told", %peer);
        }
    }
}
