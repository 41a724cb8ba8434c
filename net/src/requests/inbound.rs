//! Answers requests from peers, within their rate limits.
//!
//! Responses that need the disk (`sync`, `blob`, `snapshot`, `statements`) are read on blocking threads
//! and return to the event loop as [`PreparedResponse`]. A request is refused by dropping its response
//! channel, which the peer sees as a failure.
//!
//! Validators, their sentries and static peers have disk reads and a share of the uplink to
//! themselves. The costly requests of all other peers, the *unstaked peers*, wait in
//! [`super::unstaked_queue`], and have their own bounds on disk reads and on unsent responses.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use libp2p::PeerId;
use libp2p::request_response::{InboundFailure, InboundRequestId, ResponseChannel};
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{BlockId, Digest};
use palisade_protocol::snapshot::SnapshotRequest;
use palisade_protocol::units::Height;
use tokio::sync::{mpsc, oneshot};

use super::unstaked_queue::UnstakedQueue;
use crate::connections::{Connections, access_control};
use crate::environment::Environment;
use crate::interface::event::{InputEvent, OutputEvent};
use crate::interface::event_queues::SendResult;
use crate::interface::node_interface::BlobAccess;
use crate::metrics::{INBOUND, OUTBOUND};
use crate::peers::Peers;
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};
use crate::rate_limits::{
    FILES_PERCENT, OUTPUTS_PERCENT, UNSTAKED_PERCENT, public_files_share, uplink_share,
};
use crate::wire::claimed_length;
use crate::wire::frame::RequestFrame;
use crate::wire::messages::{
    BlobRequest, BlobResponse, InputMessage, OutputRequest, SYNC_BLOCKS_MAX, StatementsRequest,
    SyncResponse, batch_tokens,
};
use crate::wire::request_protocol::RequestProtocol;

/// Maximal number of simultaneous disk reads for one peer.
const DISK_READS_PER_PEER_MAX: usize = 4;
/// Maximal number of simultaneous disk reads for all peers but unstaked peers.
const DISK_READS_MAX: usize = 16;
/// Further reads that only inputs may take, so that the download of a model does not delay them.
const INPUT_DISK_READS: usize = 8;
/// Maximal number of simultaneous disk reads for all unstaked peers together.
const UNSTAKED_DISK_READS_MAX: usize = 2;
/// Maximal length of all responses that unstaked peers have not read yet.
const UNSTAKED_UNSENT_BYTES_MAX: usize = 32 << 20;
/// Maximal number of prepared responses that wait for the event loop.
const PREPARED_MAX: usize = DISK_READS_MAX + INPUT_DISK_READS + UNSTAKED_DISK_READS_MAX;

/// Where the response to a request goes. Dropping it refuses the request.
#[derive(Debug)]
pub(crate) struct Responder {
    pub(crate) protocol: RequestProtocol,
    pub(crate) peer: PeerId,
    pub(crate) channel: ResponseChannel<Vec<u8>>,
    pub(crate) id: InboundRequestId,
    /// Whether the request counts against the share of unstaked peers.
    pub(crate) is_charged: bool,
    /// Whether the request has turned out to be for a piece of an input.
    pub(crate) is_input: bool,
}

/// A response to an unstaked peer that is still in memory.
#[derive(Debug)]
struct UnsentResponse {
    request: (RequestProtocol, InboundRequestId),
    peer: PeerId,
    length: usize,
}

/// Whether a request is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestAdmission {
    Admitted,
    /// Not served, although the peer may have done nothing wrong.
    Refused,
    RateLimited,
}

/// A response that was read from disk on a blocking thread.
#[derive(Debug)]
pub(crate) struct PreparedResponse {
    responder: Responder,
    response: ReadResponse,
}

#[derive(Debug)]
enum ReadResponse {
    Bytes(Vec<u8>),
    /// This node does not have the blob, or the peer may not read it. [`super::blob_relay`]
    /// then either relays the request or responds that the blob is missing.
    MissingBlob(BlobRequest, Option<Digest>),
}

/// The limits on serving requests, and the responses that are being read from disk.
pub(crate) struct InboundRequests {
    env: Arc<Environment>,
    /// Rate limits on the requests of each peer, by [`RequestProtocol::index`].
    request_limits: [TokenBuckets<PeerId>; RequestProtocol::ALL.len()],
    /// The higher limits of peers that belong to validators, for the files of jobs.
    validator_limits: [TokenBuckets<PeerId>; RequestProtocol::ALL.len()],
    /// Rate limits on the bytes of our responses to each peer, by [`RequestProtocol::index`].
    response_limits: [TokenBuckets<PeerId>; RequestProtocol::ALL.len()],
    /// Rate limit on the bytes of files (models, job data, snapshots) sent to all peers but unstaked peers.
    uplink: TokenBuckets<()>,
    /// The part of `uplink` that outputs may take. Validators also request them for their clients
    /// and for unstaked peers, who must not take the uplink from the seats in that way.
    output_uplink: TokenBuckets<()>,
    /// The part of `uplink` that models, snapshots and statements may take.
    public_uplink: TokenBuckets<()>,
    /// Takes the place of `response_limits` for pieces of inputs, which must not wait for models.
    input_limit: TokenBuckets<PeerId>,
    /// Likewise, for the models and snapshots that validators download.
    validator_file_limit: TokenBuckets<PeerId>,
    /// Number of responses that are being read from disk, for all peers but unstaked peers.
    disk_reads: usize,
    unstaked_disk_reads: usize,
    unstaked_queue: UnstakedQueue<(Responder, Vec<u8>)>,
    /// Oldest first.
    unsent: VecDeque<UnsentResponse>,
    /// Blocking threads send the responses that they have read through this channel.
    prepared_sender: mpsc::Sender<PreparedResponse>,
    prepared_responses: mpsc::Receiver<PreparedResponse>,
    /// Responses that wait for the node, which has the request in one of its event queues.
    awaited: FuturesUnordered<BoxFuture<'static, (Responder, Option<Vec<u8>>)>>,
}

impl InboundRequests {
    pub(crate) fn new(env: Arc<Environment>) -> Self {
        let clock = &env.config.clock;
        let limits = RequestProtocol::ALL.map(|protocol| env.config.limits.protocol(protocol));
        let (prepared_sender, prepared_responses) = mpsc::channel(PREPARED_MAX);
        let share = |percent| uplink_share(env.config.uplink_bytes_per_second, percent);
        Self {
            request_limits: limits.map(|limits| TokenBuckets::new(limits.requests, clock)),
            validator_limits: RequestProtocol::ALL.map(|protocol| {
                TokenBuckets::new(env.config.limits.validator_requests(protocol), clock)
            }),
            awaited: FuturesUnordered::new(),
            response_limits: limits.map(|limits| TokenBuckets::new(limits.response_bytes, clock)),
            uplink: TokenBuckets::new(share(FILES_PERCENT), clock),
            output_uplink: TokenBuckets::new(share(OUTPUTS_PERCENT), clock),
            public_uplink: TokenBuckets::new(
                public_files_share(env.config.uplink_bytes_per_second),
                clock,
            ),
            input_limit: TokenBuckets::new(env.config.limits.blob.response_bytes, clock),
            validator_file_limit: TokenBuckets::new(
                env.config.limits.validator_file_bytes(env.config.uplink_bytes_per_second),
                clock,
            ),
            disk_reads: 0,
            unstaked_disk_reads: 0,
            unstaked_queue: UnstakedQueue::new(share(UNSTAKED_PERCENT).count),
            unsent: VecDeque::new(),
            prepared_sender,
            prepared_responses,
            env,
        }
    }

    /// Counts a request, and checks it against the handshake and the rate limit of its peer.
    pub(crate) fn admit(
        &self,
        connections: &Connections,
        protocol: RequestProtocol,
        peer: PeerId,
        request: &RequestFrame,
    ) -> RequestAdmission {
        let length = match request {
            RequestFrame::Bytes(bytes) => bytes.len(),
            RequestFrame::Malformed(_) => 0,
        };
        self.env.metrics.count_bytes(INBOUND, length as u64);
        let peers = connections.peers();
        // The first `Hello` is limited by the rate of connections.
        let is_handshaked = peers.is_handshaked(&peer);
        if protocol == RequestProtocol::Hello && !(is_handshaked && connections.is_unstaked(&peer))
        {
            return RequestAdmission::Admitted;
        }
        if !is_handshaked {
            self.env.metrics.count_request(protocol, "not_greeted");
            return RequestAdmission::Refused;
        }
        // Before the rate limits, so that a refusal never leads to a ban.
        if !peers.is_recognised(&peer) && !access_control::is_public(&self.env, protocol, request) {
            self.env.metrics.count_request(protocol, "refused");
            return RequestAdmission::Refused;
        }
        let failed_checks = &connections.behaviour().gossip_filter.failed_checks;
        if protocol == RequestProtocol::Input && !failed_checks.allows(&peer, self.env.now()) {
            self.env.metrics.count_rate_limited("signatures", 1);
            return RequestAdmission::Refused;
        }
        let tokens = match (protocol, request) {
            (RequestProtocol::Input, RequestFrame::Bytes(bytes)) => {
                batch_tokens(claimed_length(bytes), bytes.len())
            }
            _ => 1,
        };
        let take = |limits: &[TokenBuckets<_>]| {
            self.is_relayed_file(protocol, &peer)
                || limits[protocol.index()].take(&peer, tokens) == Taken::Yes
        };
        // Every peer is held to the higher limit of validators first, because only exceeding that
        // one is an offence.
        let admission = if !take(&self.validator_limits) {
            RequestAdmission::RateLimited
        } else if peers.is_validator(&peer) || take(&self.request_limits) {
            connections.behaviour().gossip_filter.throttle.lock().on_used(&peer, length);
            return RequestAdmission::Admitted;
        } else {
            // The peer may have become a validator in a block that this node lacks.
            self.env.metrics.count_rate_limited("request", 1);
            RequestAdmission::Refused
        };
        self.env.metrics.count_request(protocol, "refused");
        admission
    }

    /// Whether this is a file request from one of this validator's sentries. Such requests are
    /// exempt from per-peer rate limits. The sentry relays them for many peers and limits each peer
    /// itself; with one limit for the sentry, a single peer could use it up for all.
    fn is_relayed_file(&self, protocol: RequestProtocol, peer: &PeerId) -> bool {
        protocol.carries_job_files() && self.env.config.sentries.contains(peer)
    }

    /// Lets the costly request of an unstaked peer wait for [`Self::next_of_unstaked_peers`].
    pub(crate) fn enqueue(&mut self, responder: Responder, request: Vec<u8>) {
        let Responder { protocol, peer, .. } = responder;
        if !self.unstaked_queue.push(peer, protocol, (responder, request)) {
            self.env.metrics.count_request(protocol, "refused");
        }
    }

    /// The next request of an unstaked peer that may be served now.
    pub(crate) fn next_of_unstaked_peers(&mut self) -> Option<(Responder, Vec<u8>)> {
        let may_read = self.unstaked_disk_reads < UNSTAKED_DISK_READS_MAX;
        self.unstaked_queue.pop(self.env.now(), |protocol| may_read || !protocol.reads_disk())
    }

    pub(crate) fn on_tick(&mut self, peers: &Peers) {
        self.unstaked_queue
            .on_tick(|peer| peers.is_connected(peer), |(responder, _)| responder.channel.is_open());
    }

    pub(crate) fn serve_block(
        &mut self,
        connections: &mut Connections,
        responder: Responder,
        block: &BlockId,
    ) {
        let response = encode(&self.env.node.chain.block(block));
        self.respond(connections, responder, response);
    }

    pub(crate) fn serve_sync(&mut self, peers: &mut Peers, responder: Responder, from: Height) {
        let chain = Arc::clone(&self.env.node.chain);
        self.respond_from_disk(peers, responder, move || {
            let blocks = chain.decided_blocks(from, SYNC_BLOCKS_MAX);
            let bytes_max = RequestProtocol::Sync.response_bytes_max();
            ReadResponse::Bytes(encode(&SyncResponse::fitting(blocks, bytes_max)))
        });
    }

    pub(crate) fn serve_blob(
        &mut self,
        peers: &mut Peers,
        responder: Responder,
        (request, hash): (BlobRequest, Option<Digest>),
    ) {
        let access = match self.env.config.sentries.contains(&responder.peer) {
            true => BlobAccess::OwnSentry,
            false => BlobAccess::Peer(peers.validators_of(&responder.peer)),
        };
        let blobs = Arc::clone(&self.env.node.blobs);
        let job = request.input_piece().map(|(job, _)| job);
        // An unstaked peer does not learn which node has accepted a job.
        let awaited = job.filter(|_| access != BlobAccess::Peer(Vec::new()));
        let responder = Responder { is_input: job.is_some(), ..responder };
        self.respond_from_disk(peers, responder, move || match blobs.chunk(request, access) {
            Some(chunk) => ReadResponse::Bytes(encode(&BlobResponse::Chunk(chunk))),
            None if awaited.is_some_and(|job| blobs.has_input_of_waiting_job(&job)) => {
                ReadResponse::Bytes(encode(&BlobResponse::Busy))
            }
            None => ReadResponse::MissingBlob(request, hash),
        });
    }

    /// Passes a batch to the node, and responds when the node has handled it.
    pub(crate) fn serve_inputs(
        &mut self,
        peers: &Peers,
        responder: Responder,
        messages: Vec<InputMessage>,
    ) {
        let peer = responder.peer;
        let (handled, dropped) = oneshot::channel();
        let event = InputEvent { peer, messages, handled };
        let events = &self.env.events;
        let queue = if peers.is_validator(&peer) { &events.validator_input } else { &events.input };
        if queue.send(event) == SendResult::Queued {
            self.awaited.push(dropped.map(|_| (responder, Some(Vec::new()))).boxed());
        }
    }

    pub(crate) fn serve_output(
        &mut self,
        peers: &Peers,
        responder: Responder,
        request: OutputRequest,
    ) {
        let peer = responder.peer;
        let (reply, replied) = oneshot::channel();
        let is_from_validator = peers.is_validator(&peer);
        let event = OutputEvent { peer, is_from_validator, request, reply };
        if self.env.events.output.send(event) == SendResult::Queued {
            self.awaited.push(Box::pin(async move { (responder, replied.await.ok()) }));
        }
    }

    /// The next request that the node has handled, with its response unless the node refuses it.
    pub(crate) fn poll_awaited(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<(Responder, Option<Vec<u8>>)>> {
        self.awaited.poll_next_unpin(cx)
    }

    pub(crate) fn serve_snapshot(
        &mut self,
        peers: &mut Peers,
        responder: Responder,
        request: SnapshotRequest,
    ) {
        let chain = Arc::clone(&self.env.node.chain);
        self.respond_from_disk(peers, responder, move || {
            ReadResponse::Bytes(encode(&chain.snapshot_response(&request)))
        });
    }

    pub(crate) fn serve_statements(
        &mut self,
        peers: &mut Peers,
        responder: Responder,
        request: StatementsRequest,
    ) {
        let chain = Arc::clone(&self.env.node.chain);
        self.respond_from_disk(peers, responder, move || {
            let page = chain.statements(request.first..request.end);
            ReadResponse::Bytes(request.piece_of(&page.unwrap_or_default()))
        });
    }

    /// Reads a response on a blocking thread. The request fails if too many reads are running.
    fn respond_from_disk(
        &mut self,
        peers: &mut Peers,
        responder: Responder,
        read: impl FnOnce() -> ReadResponse + Send + 'static,
    ) {
        let Some(entry) = peers.get_mut(&responder.peer) else {
            return;
        };
        let reads_max = DISK_READS_MAX + if responder.is_input { INPUT_DISK_READS } else { 0 };
        if responder.is_charged {
            self.unstaked_disk_reads += 1;
        } else if entry.disk_reads < DISK_READS_PER_PEER_MAX && self.disk_reads < reads_max {
            entry.disk_reads += 1;
            self.disk_reads += 1;
        } else {
            return self.env.metrics.count_request(responder.protocol, "refused");
        }
        let prepared = self.prepared_sender.clone();
        drop(tokio::task::spawn_blocking(move || {
            let response = read();
            if prepared.blocking_send(PreparedResponse { responder, response }).is_err() {
                tracing::debug!(event = "answer_after_the_end");
            }
        }));
    }

    /// The next response that has been read from disk.
    pub(crate) fn poll_prepared(&mut self, cx: &mut Context<'_>) -> Poll<Option<PreparedResponse>> {
        self.prepared_responses.poll_recv(cx)
    }

    /// Sends a response that has been read from disk. A request for a missing blob is returned
    /// unanswered.
    #[must_use]
    pub(crate) fn on_prepared_response(
        &mut self,
        connections: &mut Connections,
        prepared: PreparedResponse,
    ) -> Option<(Responder, BlobRequest, Option<Digest>)> {
        let PreparedResponse { responder, response } = prepared;
        if responder.is_charged {
            self.unstaked_disk_reads = self.unstaked_disk_reads.saturating_sub(1);
        } else {
            self.disk_reads = self.disk_reads.saturating_sub(1);
            if let Some(entry) = connections.peers_mut().get_mut(&responder.peer) {
                entry.disk_reads = entry.disk_reads.saturating_sub(1);
            }
        }
        match response {
            ReadResponse::Bytes(bytes) => {
                self.respond(connections, responder, bytes);
                None
            }
            ReadResponse::MissingBlob(request, hash) => Some((responder, request, hash)),
        }
    }

    /// Sends a response, or refuses the request if the response would exceed the byte limit for
    /// this peer or, for a file, the limit of the uplink. For an input the peer is told so, because it
    /// would otherwise take the input for missing.
    pub(crate) fn respond(
        &mut self,
        connections: &mut Connections,
        responder: Responder,
        mut bytes: Vec<u8>,
    ) {
        let is_allowed = self.take_bytes(connections.peers(), &responder, bytes.len());
        let Responder { protocol, peer, channel, id, is_charged, is_input } = responder;
        if is_charged {
            self.unstaked_queue.refund(&peer, protocol, bytes.len());
        }
        if !is_allowed {
            self.env.metrics.count_rate_limited("egress", 1);
            if !is_input {
                return self.env.metrics.count_request(protocol, "refused");
            }
            bytes = encode(&BlobResponse::Busy);
        }
        self.env.metrics.count_bytes(OUTBOUND, bytes.len() as u64);
        let requests = connections.behaviour_mut().requests(protocol);
        let unsent = UnsentResponse { request: (protocol, id), peer, length: bytes.len() };
        if requests.send_response(channel, bytes).is_err() {
            self.env.metrics.count_request(protocol, "failed");
        } else if is_charged {
            self.unsent.push_back(unsent);
            self.disconnect_slow_readers(connections);
        }
    }

    /// Counts a response against the limits of its peer and of the uplink, if they allow it.
    fn take_bytes(&self, peers: &Peers, responder: &Responder, length: usize) -> bool {
        let &Responder { protocol, peer, is_charged, is_input, .. } = responder;
        let length = u32::try_from(length).unwrap_or(u32::MAX);
        let peer_limit = match protocol {
            RequestProtocol::Hello if peers.is_validator(&peer) || !peers.is_handshaked(&peer) => {
                return true;
            }
            _ if is_input => &self.input_limit,
            RequestProtocol::Blob if peers.is_validator(&peer) => &self.validator_file_limit,
            _ => &self.response_limits[protocol.index()],
        };
        let part = match protocol {
            RequestProtocol::Output => Some(&self.output_uplink),
            RequestProtocol::Blob | RequestProtocol::Statements if !is_input => {
                Some(&self.public_uplink)
            }
            _ => None,
        };
        let is_file = protocol.carries_job_files() || protocol == RequestProtocol::Statements;
        let take = |share: &TokenBuckets<()>| share.take(&(), length) == Taken::Yes;
        // The peer's own limit comes first, so that a peer above it takes nothing from the shared
        // uplink. Unstaked peers have paid for their share of that in `unstaked_queue`.
        (self.is_relayed_file(protocol, &peer) || peer_limit.take(&peer, length) == Taken::Yes)
            && (is_charged || !is_file || part.is_none_or(take) && take(&self.uplink))
    }

    /// Frees memory by disconnecting the unstaked peers with the oldest unsent responses. Waiting for them
    /// instead would let a few that never read block all others.
    fn disconnect_slow_readers(&mut self, connections: &mut Connections) {
        while self.unsent.iter().map(|unsent| unsent.length).sum::<usize>()
            > UNSTAKED_UNSENT_BYTES_MAX
            && let Some(peer) = self.unsent.front().map(|oldest| oldest.peer)
        {
            tracing::info!(event = "slow_reader_disconnected", %peer);
            self.unsent.retain(|unsent| unsent.peer != peer);
            connections.disconnect(&peer);
        }
    }

    /// Called when a response has been sent, or the request has failed.
    pub(crate) fn on_request_ended(&mut self, protocol: RequestProtocol, id: InboundRequestId) {
        self.unsent.retain(|unsent| unsent.request != (protocol, id));
    }

    pub(crate) fn on_inbound_failure(&self, protocol: RequestProtocol, error: &InboundFailure) {
        match error {
            // We dropped the response channel on purpose. Refusals are counted where they happen.
            InboundFailure::ResponseOmission => {}
            InboundFailure::Timeout => self.env.metrics.count_request(protocol, "timeout"),
            _ => self.env.metrics.count_request(protocol, "failed"),
        }
    }

    /// Frees the rate limit buckets that are no longer needed.
    pub(crate) fn prune(&self) {
        let requests = self.request_limits.iter().chain(&self.validator_limits);
        requests.chain(&self.response_limits).for_each(TokenBuckets::prune);
        self.input_limit.prune();
        self.validator_file_limit.prune();
    }
}
