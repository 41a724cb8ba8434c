//! Answers requests from peers, within their rate limits.
//!
//! Responses that need the disk (`sync`, `blob`, `snapshot`) are read on blocking threads and
//! return to the event loop as [`PreparedResponse`]. A request is refused by dropping its response
//! channel, which the peer sees as a failure.

use std::collections::HashSet;
use std::sync::Arc;

use libp2p::PeerId;
use libp2p::request_response::ResponseChannel;
use protocol::codec::encode;
use protocol::envelope::EnvelopeHeader;

use super::EventLoop;
use super::message_history::signed_part;
use crate::gossip::vote_slots::has_slot;
use crate::interface::node_interface::BlobAccess;
use crate::metrics::{INBOUND, OUTBOUND};
use crate::penalties::peer_score::Offence;
use crate::rate_limits::token_bucket::Taken;
use crate::requests::frame::Request;
use crate::requests::messages::{
    BlobRequest, Hello, PeersRequest, SYNC_BLOCKS_MAX, VoteKey, VotesetRequest,
    decode_block_request, decode_height_request, decode_tip, encode_blob_response,
    encode_block_response, encode_sync_response, encode_tip, encode_voteset_response,
};
use crate::requests::request_protocol::RequestProtocol;
use crate::requests::wire::WireError;

/// Maximal number of simultaneous disk reads for one peer.
const DISK_READS_PER_PEER_MAX: usize = 4;
/// Maximal number of simultaneous disk reads for all peers.
const DISK_READS_MAX: usize = 16;
/// Maximal number of prepared responses that wait for the event loop.
pub(super) const PREPARED_MAX: usize = DISK_READS_MAX;

/// A response that was read from disk on a blocking thread.
#[derive(Debug)]
pub(crate) struct PreparedResponse {
    protocol: RequestProtocol,
    peer: PeerId,
    response: ReadResponse,
    channel: ResponseChannel<Vec<u8>>,
}

#[derive(Debug)]
enum ReadResponse {
    Bytes(Vec<u8>),
    /// This node does not have the blob, or the peer may not read it. [`super::relayed_blobs`]
    /// then either relays the request or responds that the blob is missing.
    MissingBlob(BlobRequest),
}

impl EventLoop {
    pub(super) fn on_request(
        &mut self,
        protocol: RequestProtocol,
        peer: PeerId,
        request: &Request,
        channel: ResponseChannel<Vec<u8>>,
    ) {
        let length = match request {
            Request::Bytes(bytes) => bytes.len() as u64,
            Request::Malformed => 0,
        };
        self.metrics.count_bytes(INBOUND, length);
        if protocol != RequestProtocol::Hello && !self.peers.is_handshaked(&peer) {
            self.metrics.count_request(protocol, "not_greeted");
            return;
        }
        let limits = &self.request_limits[protocol.index()];
        if !self.is_relayed_blob(protocol, &peer) && limits.inbound.take(&peer, 1) != Taken::Yes {
            self.metrics.count_request(protocol, "refused");
            self.on_rate_limit_exceeded(peer, "request", 1);
            return;
        }
        let served = match request {
            Request::Bytes(bytes) => self.serve(protocol, peer, bytes, channel),
            Request::Malformed => Err(WireError::Frame),
        };
        if let Err(error) = served {
            tracing::debug!(event = "broken_request", %peer, protocol = protocol.name(), %error);
            self.metrics.count_request(protocol, "broken");
            self.penalize(peer, Offence::BrokenRequest, 1);
        }
    }

    /// Whether this is a blob request from one of this validator's sentries. Such requests are
    /// exempt from per-peer rate limits. The sentry relays them for many peers and limits each peer
    /// itself; with one limit for the sentry, a single peer could use it up for all.
    fn is_relayed_blob(&self, protocol: RequestProtocol, peer: &PeerId) -> bool {
        protocol == RequestProtocol::Blob && self.config.sentries.contains(peer)
    }

    /// Decodes a request and responds, or starts to read the response from disk.
    fn serve(
        &mut self,
        protocol: RequestProtocol,
        peer: PeerId,
        bytes: &[u8],
        channel: ResponseChannel<Vec<u8>>,
    ) -> Result<(), WireError> {
        let response = match protocol {
            RequestProtocol::Hello => {
                let hello = Hello::decode(bytes)?;
                let response = self.own_hello(&peer).encode();
                self.respond(protocol, peer, response, channel);
                self.on_hello(peer, hello);
                return Ok(());
            }
            RequestProtocol::Status => {
                let tip = decode_tip(bytes)?;
                self.update_tip(peer, tip);
                encode_tip(&self.node.chain.tip())
            }
            RequestProtocol::Voteset => self.serve_voteset(peer, VotesetRequest::decode(bytes)?)?,
            RequestProtocol::Peers => self.serve_records(peer, PeersRequest::decode(bytes)?)?,
            RequestProtocol::Block => {
                let block = decode_block_request(bytes)?;
                encode_block_response(self.node.chain.block(&block).as_deref())
            }
            RequestProtocol::Sync => {
                let from = decode_height_request(bytes)?;
                let chain = Arc::clone(&self.node.chain);
                self.respond_from_disk(protocol, peer, channel, move || {
                    let blocks = chain.decided_blocks(from, SYNC_BLOCKS_MAX);
                    ReadResponse::Bytes(encode_sync_response(&blocks))
                });
                return Ok(());
            }
            RequestProtocol::Blob => {
                let request = BlobRequest::decode(bytes)?;
                let validator = self.peers.get(&peer).and_then(|peer| peer.validator());
                let access = validator.map_or(BlobAccess::Public, |_| BlobAccess::Validator);
                let blobs = Arc::clone(&self.node.blobs);
                self.respond_from_disk(protocol, peer, channel, move || {
                    match blobs.chunk(request, access) {
                        Some(chunk) => ReadResponse::Bytes(encode_blob_response(Some(&chunk))),
                        None => ReadResponse::MissingBlob(request),
                    }
                });
                return Ok(());
            }
            RequestProtocol::Snapshot => {
                let from = decode_height_request(bytes)?;
                let chain = Arc::clone(&self.node.chain);
                self.respond_from_disk(protocol, peer, channel, move || {
                    ReadResponse::Bytes(encode(&chain.snapshot_offer(from)))
                });
                return Ok(());
            }
        };
        self.respond(protocol, peer, response, channel);
        Ok(())
    }

    /// Returns the votes and proposals of a round that the peer lacks, and validates those that it
    /// offers in the request. Offering anything else is an error.
    ///
    /// An offered message is skipped if this node already has one with the same signed content,
    /// because `validate_requested` would verify such a duplicate again.
    fn serve_voteset(
        &mut self,
        peer: PeerId,
        request: VotesetRequest,
    ) -> Result<Vec<u8>, WireError> {
        let round = (request.height, request.round);
        let is_of_round = |bytes: &Vec<u8>| {
            EnvelopeHeader::parse(bytes)
                .is_ok_and(|header| has_slot(header.kind) && (header.height, header.round) == round)
        };
        if !request.offered.iter().all(is_of_round) {
            return Err(WireError::Value("kind or round of an offered message"));
        }
        let held = self.node.chain.round_messages(request.height, request.round);
        let mut known: HashSet<&[u8]> =
            held.iter().filter_map(|bytes| parse_signed(bytes)).collect();
        let new = request.offered.iter().filter_map(|bytes| {
            let is_new = parse_signed(bytes).is_none_or(|signed| known.insert(signed));
            is_new.then(|| bytes.clone())
        });
        let new = new.collect();
        self.validate_requested(peer, new);
        let mut missing = held;
        missing.retain(|bytes| {
            EnvelopeHeader::parse(bytes).is_ok_and(|header| {
                let key = VoteKey { kind: header.kind, signer: header.signer };
                !request.have.contains(&key)
            })
        });
        Ok(encode_voteset_response(&missing))
    }

    /// Reads a response on a blocking thread. The request fails if too many reads are running.
    fn respond_from_disk(
        &mut self,
        protocol: RequestProtocol,
        peer: PeerId,
        channel: ResponseChannel<Vec<u8>>,
        read: impl FnOnce() -> ReadResponse + Send + 'static,
    ) {
        let Some(entry) = self.peers.get_mut(&peer) else {
            return;
        };
        if entry.disk_reads >= DISK_READS_PER_PEER_MAX || self.disk_reads >= DISK_READS_MAX {
            self.metrics.count_request(protocol, "refused");
            return;
        }
        entry.disk_reads += 1;
        self.disk_reads += 1;
        let prepared = self.prepared_sender.clone();
        drop(tokio::task::spawn_blocking(move || {
            let response = read();
            if prepared
                .blocking_send(PreparedResponse { protocol, peer, response, channel })
                .is_err()
            {
                tracing::debug!(event = "answer_after_the_end");
            }
        }));
    }

    pub(super) fn on_prepared_response(&mut self, prepared: PreparedResponse) {
        let PreparedResponse { protocol, peer, response, channel } = prepared;
        self.disk_reads = self.disk_reads.saturating_sub(1);
        if let Some(entry) = self.peers.get_mut(&peer) {
            entry.disk_reads = entry.disk_reads.saturating_sub(1);
        }
        match response {
            ReadResponse::Bytes(bytes) => self.respond(protocol, peer, bytes, channel),
            ReadResponse::MissingBlob(request) => self.relay_blob_request(peer, request, channel),
        }
    }

    /// Sends a response, or refuses the request if the response would exceed the byte limit for
    /// this peer or, for a blob, the limit of the uplink.
    pub(super) fn respond(
        &mut self,
        protocol: RequestProtocol,
        peer: PeerId,
        bytes: Vec<u8>,
        channel: ResponseChannel<Vec<u8>>,
    ) {
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        let peer_limit = &self.request_limits[protocol.index()].response_bytes;
        let allowed = (self.is_relayed_blob(protocol, &peer)
            || peer_limit.take(&peer, length) == Taken::Yes)
            && (protocol != RequestProtocol::Blob || self.uplink.take(&(), length) == Taken::Yes);
        if !allowed {
            self.metrics.count_rate_limited("egress", 1);
            self.metrics.count_request(protocol, "refused");
            return;
        }
        self.metrics.count_bytes(OUTBOUND, u64::from(length));
        let requests = self.swarm.behaviour_mut().requests(protocol);
        if requests.send_response(channel, bytes).is_err() {
            self.metrics.count_request(protocol, "failed");
        }
    }
}

/// The signed part of an envelope; `None` if it is malformed.
fn parse_signed(bytes: &[u8]) -> Option<&[u8]> {
    signed_part(&EnvelopeHeader::parse(bytes).ok()?, bytes)
}
