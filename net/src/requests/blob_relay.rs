//! Relays blob requests at a sentry. A blob is a file such as a model or the input of a job. The
//! validators behind a sentry have no other connections, so they exchange blobs through it.
//!
//! The sentry relays requests for blobs that it lacks. A request from a validator behind the sentry
//! goes to all other peers, the *outside* peers. A request from an outside peer goes to the
//! validators behind the sentry, but only if that peer itself belongs to a validator. A request
//! for an input is relayed only for a validator with a seat in the job, because the next peer sees
//! only the sentry ([`crate::BlobAccess`]). The peers that a request goes to are its *sources*; the sentry asks
//! them one after another.
//!
//! A sentry cannot verify chunks, because it does not have the manifests that list their hashes.
//! The requester verifies them, and repeats a request whose response was invalid or late. The
//! sentry then asks another source first.
//!
//! An outside peer applies one rate limit to the sentry, regardless of which validator a request
//! came from. Each validator behind the sentry gets an equal share of that limit, so that none can
//! starve the others. In the other direction, the validators do not limit their sentry; the sentry
//! limits each peer whose requests it relays.

use std::collections::HashMap;
use std::sync::Arc;

use libp2p::PeerId;

use super::inbound::{InboundRequests, Responder};
use super::messages::{BlobRequest, decode_blob_response, encode_blob_response};
use super::outbound::{OutboundRequests, RequestKind};
use super::request_protocol::RequestProtocol;
use super::wire::WireError;
use crate::clock::Clock;
use crate::config::Config;
use crate::connections::Connections;
use crate::connections::peers::Peers;
use crate::environment::Environment;
use crate::interface::event::FetchFailure;
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};

/// Maximal number of requests of a peer that are remembered, to recognise repeated ones.
const ASKED_MAX: usize = 512;

/// A request that this node has passed on.
#[derive(Debug)]
struct RelayedRequest {
    /// The peer that sent the request and waits for the response.
    responder: Responder,
    request: BlobRequest,
    /// Peers that were not asked yet. The next one to ask is at the end.
    sources: Vec<PeerId>,
    /// Whether all peers so far have responded that they do not have the blob.
    is_missing: bool,
}

/// The sources that were used for the earlier requests of one peer.
#[derive(Debug, Default)]
struct Requester {
    /// The source that served the last chunk. It is asked first, because it probably has the rest
    /// of the file.
    last_source: Option<PeerId>,
    /// For each recent request, the source that was asked last.
    asked: HashMap<BlobRequest, PeerId>,
}

impl Requester {
    fn record_asked(&mut self, request: BlobRequest, source: PeerId) {
        if self.asked.len() >= ASKED_MAX {
            self.asked.clear();
        }
        self.asked.insert(request, source);
    }

    /// Sorts `sources`, which are asked from the end. `last_source` is asked first, but the source
    /// that already got this same request is asked last.
    fn sort(&self, sources: &mut [PeerId], request: BlobRequest) {
        let asked = self.asked.get(&request);
        let last = self.last_source.as_ref();
        sources.sort_by_key(|source| (Some(source) != asked, Some(source) == last));
    }
}

/// Each validator's share of a source's rate limit, keyed by `(validator, source)`.
#[derive(Debug)]
struct Shares(TokenBuckets<(PeerId, PeerId)>);

impl Shares {
    fn new(config: &Config, clock: &Clock) -> Self {
        let validator_count = u32::try_from(config.private_peers.len()).unwrap_or(u32::MAX);
        let outbound_limit = config.limits.validator_requests(RequestProtocol::Blob).sending();
        Self(TokenBuckets::new(outbound_limit.part(validator_count), clock))
    }

    /// Counts a request of a validator behind this sentry; `false` if it has used up its share at
    /// this source.
    fn take(&self, validator: PeerId, source: PeerId) -> bool {
        self.0.take(&(validator, source), 1) == Taken::Yes
    }
}

/// The relay state of a sentry.
pub(crate) struct BlobRelay {
    env: Arc<Environment>,
    /// Requests that wait for a response from a source, by relay id.
    waiting: HashMap<u64, RelayedRequest>,
    last_relay_id: u64,
    requesters: HashMap<PeerId, Requester>,
    shares: Shares,
}

impl BlobRelay {
    pub(crate) fn new(env: Arc<Environment>) -> Self {
        let shares = Shares::new(&env.config, &env.config.clock);
        Self { env, waiting: HashMap::new(), last_relay_id: 0, requesters: HashMap::new(), shares }
    }

    /// Relays a request for a blob that this node does not have. If no source has it, responds
    /// that it is missing. A node that is not a sentry has no sources, so it responds at once.
    pub(crate) fn relay(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        inbound: &InboundRequests,
        responder: Responder,
        request: BlobRequest,
    ) {
        let sources = self.blob_sources(connections.peers(), &responder.peer, request);
        let relayed = RelayedRequest { responder, request, sources, is_missing: true };
        self.last_relay_id += 1;
        self.waiting.insert(self.last_relay_id, relayed);
        self.ask_next_source(connections, outbound, inbound, self.last_relay_id);
    }

    /// The peers to ask for a blob on behalf of `peer`; none if this node does not relay its requests.
    fn blob_sources(&self, peers: &Peers, peer: &PeerId, request: BlobRequest) -> Vec<PeerId> {
        let private = &self.env.config.private_peers;
        let is_private = private.contains(peer);
        let belongs_to_validator = peers.get(peer).is_some_and(|entry| entry.validator().is_some());
        if !is_private && !belongs_to_validator {
            return Vec::new();
        }
        if let Some((job, _)) = request.input_piece()
            && !self.env.node.blobs.has_seat(&job, &peers.validators_of(peer))
        {
            return Vec::new();
        }
        let mut sources = peers.handshaked();
        // Relay only across the sentry: from a private peer to outside peers, or the reverse.
        sources.retain(|source| source != peer && private.contains(source) != is_private);
        // `handshaked` lists the peers that belong to validators first, and `sources` is asked
        // from its end.
        sources.reverse();
        if let Some(requester) = self.requesters.get(peer) {
            requester.sort(&mut sources, request);
        }
        sources
    }

    /// Sends a relayed request to its next source, or ends the request if no source is left.
    fn ask_next_source(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        inbound: &InboundRequests,
        relay_id: u64,
    ) {
        let Some(relayed) = self.waiting.get_mut(&relay_id) else {
            return;
        };
        // The request has timed out or the requester has disconnected, so stop asking.
        if !relayed.responder.channel.is_open() {
            relayed.sources.clear();
        }
        if let Some(source) = relayed.sources.pop() {
            let (peer, request) = (relayed.responder.peer, relayed.request);
            let requester = self.requesters.entry(peer).or_default();
            requester.record_asked(request, source);
            let kind = RequestKind::RelayedBlob { relay_id };
            if self.env.config.private_peers.contains(&peer) && !self.shares.take(peer, source) {
                self.env.metrics.count_request(RequestProtocol::Blob, "held_back");
            } else if outbound.try_request(connections, source, request.encode(), kind).is_ok() {
                return;
            }
            return self.on_failure(
                connections,
                outbound,
                inbound,
                relay_id,
                FetchFailure::NoAnswer,
            );
        }
        // Respond "missing" only if every source did. Otherwise the blob may exist, and dropping
        // the channel makes the request fail.
        if let Some(relayed) = self.waiting.remove(&relay_id)
            && relayed.is_missing
        {
            let missing = encode_blob_response(None);
            inbound.respond(connections, relayed.responder, missing);
        }
    }

    /// Passes the response of a source on to the peer that has requested the blob, or asks the next
    /// source if this one does not have it.
    pub(crate) fn on_response(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        inbound: &InboundRequests,
        relay_id: u64,
        source: PeerId,
        response: &[u8],
    ) -> Result<(), WireError> {
        if decode_blob_response(response)?.is_none() {
            self.on_failure(connections, outbound, inbound, relay_id, FetchFailure::NotHeld);
        } else if let Some(relayed) = self.waiting.remove(&relay_id) {
            self.requesters.entry(relayed.responder.peer).or_default().last_source = Some(source);
            inbound.respond(connections, relayed.responder, response.to_vec());
        }
        Ok(())
    }

    /// Asks the next source after one has failed.
    pub(crate) fn on_failure(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        inbound: &InboundRequests,
        relay_id: u64,
        failure: FetchFailure,
    ) {
        if let Some(relayed) = self.waiting.get_mut(&relay_id) {
            relayed.is_missing &= failure == FetchFailure::NotHeld;
        }
        self.ask_next_source(connections, outbound, inbound, relay_id);
    }

    /// Forgets peers that are not connected.
    pub(crate) fn prune(&mut self, peers: &Peers) {
        self.requesters.retain(|peer, _| peers.is_connected(peer));
        self.shares.0.prune();
    }
}

#[cfg(test)]
mod tests {
    use protocol::digest::{ChainId, sha256};

    use super::*;
    use crate::identity::node_key::NodeKey;
    use crate::identity::role::Role;

    /// The source of the last chunk is normally asked first. A repeated request must go to another
    /// source, or a peer that always sends invalid data would block the download.
    #[test]
    fn repeated_requests_go_to_another_peer() {
        let [faulty, honest, third] = [(); 3].map(|()| PeerId::random());
        let request = |offset| BlobRequest { key: sha256(b"model"), offset };
        let mut requester = Requester::default();
        let first = |requester: &Requester, offset| {
            let mut sources = vec![faulty, third, honest];
            requester.sort(&mut sources, request(offset));
            sources.pop()
        };
        assert_eq!(first(&requester, 0), Some(honest));
        requester.record_asked(request(0), faulty);
        requester.last_source = Some(faulty);
        assert_eq!(first(&requester, 1), Some(faulty), "it may have the whole file");
        assert_eq!(first(&requester, 0), Some(honest), "its data were invalid");
    }

    #[test]
    fn validators_behind_a_sentry_share_its_rate_limit() {
        let [greedy, other, source] = [(); 3].map(|()| PeerId::random());
        let key = NodeKey::from_bytes([1; 32]).unwrap();
        let mut config = Config::new(ChainId::of_genesis(b"sentry"), key, Role::Sentry);
        config.private_peers = [greedy, other].into();
        let shares = Shares::new(&config, &Clock::manual());
        let share_of = |validator| {
            let taken = (0..10_000).filter(|_| shares.take(validator, source));
            u32::try_from(taken.count()).unwrap()
        };
        let (first, second) = (share_of(greedy), share_of(other));
        assert_eq!(first, second);
        let outbound_limit = config.limits.validator_requests(RequestProtocol::Blob).sending();
        assert_eq!(first + second, outbound_limit.burst);
    }
}
