//! Relays requests for blobs between the validators behind this sentry and all other peers, because those
//! validators have no other connections.
//!
//! A request for a blob that this node lacks is passed on: from a validator behind it to all other peers,
//! and from peers of other validators to those behind it. They are asked one after another.
//!
//! A sentry has no manifests, which contain the hashes of chunks, so it cannot verify them. The validator does,
//! and repeats a request whose response was invalid or late. The sentry then asks another peer.
//!
//! Peers apply one rate limit to the sentry, whoever it relays for. Each validator behind it gets an equal share of
//! that limit, so that none can use it up for the others. In the other direction these validators do not limit the
//! sentry; the sentry limits each peer whose requests it relays.

use std::collections::HashMap;

use libp2p::PeerId;
use libp2p::request_response::ResponseChannel;

use super::EventLoop;
use super::outbound_requests::RequestKind;
use crate::clock::Clock;
use crate::config::Config;
use crate::event::FetchFailure;
use crate::messages::{BlobRequest, encode_blob_response};
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};
use crate::request_protocol::RequestProtocol;

/// Maximal number of requests of a peer that are remembered, to recognise repeated ones.
const ASKED_MAX: usize = 512;

/// A request that this node has passed on.
#[derive(Debug)]
struct RelayedRequest {
    peer: PeerId,
    request: BlobRequest,
    channel: ResponseChannel<Vec<u8>>,
    /// Peers that were not asked yet. The next one to ask is at the end.
    sources: Vec<PeerId>,
    /// Whether all peers so far have responded that they do not have the blob.
    is_missing: bool,
}

/// What is remembered about the requests of a peer.
#[derive(Debug, Default)]
struct Requester {
    /// The peer that has served its last blob. It is asked first, because files take many requests.
    last_source: Option<PeerId>,
    /// The last peer that was asked for each of its latest requests.
    asked: HashMap<BlobRequest, PeerId>,
}

impl Requester {
    fn record_asked(&mut self, request: BlobRequest, source: PeerId) {
        if self.asked.len() >= ASKED_MAX {
            self.asked.clear();
        }
        self.asked.insert(request, source);
    }

    /// Sorts the sources of a request so that the first one to ask is at the end.
    fn sort(&self, sources: &mut [PeerId], request: BlobRequest) {
        let asked = self.asked.get(&request);
        let last = self.last_source.as_ref();
        sources.sort_by_key(|source| (Some(source) != asked, Some(source) == last));
    }
}

#[derive(Debug)]
pub(super) struct RelayedRequests {
    waiting: HashMap<u64, RelayedRequest>,
    last_number: u64,
    requesters: HashMap<PeerId, Requester>,
    /// Requests of each validator behind this sentry to each other peer.
    shares: TokenBuckets<(PeerId, PeerId)>,
}

impl RelayedRequests {
    pub(super) fn new(config: &Config, clock: &Clock) -> Self {
        let validators = u32::try_from(config.private_peers.len()).unwrap_or(u32::MAX);
        let accepted = config.limits.blob.requests.sending();
        Self {
            waiting: HashMap::new(),
            last_number: 0,
            requesters: HashMap::new(),
            shares: TokenBuckets::new(accepted.part(validators), clock),
        }
    }

    /// Counts a request of a validator behind this sentry; `false` if it has used up its share at this source.
    fn take_share(&self, validator: PeerId, source: PeerId) -> bool {
        self.shares.take(&(validator, source), 1) == Taken::Yes
    }

    /// Forgets peers that are not connected.
    pub(super) fn prune(&mut self, is_connected: impl Fn(&PeerId) -> bool) {
        self.requesters.retain(|peer, _| is_connected(peer));
        self.shares.prune();
    }
}

impl EventLoop {
    /// The peers to ask for a blob on behalf of `peer`; none if this node does not relay its requests.
    fn blob_sources(&self, peer: &PeerId, request: BlobRequest) -> Vec<PeerId> {
        let private = &self.config.private_peers;
        let is_private = private.contains(peer);
        let belongs_to_validator = self
            .peers
            .get(peer)
            .is_some_and(|it| it.validator().is_some());
        if !is_private && !belongs_to_validator {
            return Vec::new();
        }
        let mut sources = self.peers.handshaked();
        sources.retain(|source| source != peer && private.contains(source) != is_private);
        sources.reverse();
        if let Some(requester) = self.relayed_requests.requesters.get(peer) {
            requester.sort(&mut sources, request);
        }
        sources
    }

    /// Relays a request for a blob that this node does not have. If no peer has it, responds that it is
    /// missing.
    pub(super) fn relay_blob_request(
        &mut self,
        peer: PeerId,
        request: BlobRequest,
        channel: ResponseChannel<Vec<u8>>,
    ) {
        let relayed = RelayedRequest {
            peer,
            request,
            channel,
            sources: self.blob_sources(&peer, request),
            is_missing: true,
        };
        self.relayed_requests.last_number += 1;
        let number = self.relayed_requests.last_number;
        self.relayed_requests.waiting.insert(number, relayed);
        self.ask_next_source(number);
    }

    fn ask_next_source(&mut self, number: u64) {
        let Some(relayed) = self.relayed_requests.waiting.get_mut(&number) else {
            return;
        };
        // After its timeout nobody waits for the response.
        if !relayed.channel.is_open() {
            relayed.sources.clear();
        }
        if let Some(source) = relayed.sources.pop() {
            let (peer, request) = (relayed.peer, relayed.request);
            let requester = self.relayed_requests.requesters.entry(peer).or_default();
            requester.record_asked(request, source);
            if self.config.private_peers.contains(&peer)
                && !self.relayed_requests.take_share(peer, source)
            {
                self.metrics
                    .count_request(RequestProtocol::Blob, "held_back");
                return self.on_relayed_blob_failure(number, FetchFailure::NoAnswer);
            }
            let kind = RequestKind::RelayedBlob { number };
            return self.request(source, request.encode(), kind);
        }
        // If any peer failed to respond, so does this node: the blob may still exist there.
        if let Some(relayed) = self.relayed_requests.waiting.remove(&number)
            && relayed.is_missing
        {
            let missing = encode_blob_response(None);
            self.respond(
                RequestProtocol::Blob,
                relayed.peer,
                missing,
                relayed.channel,
            );
        }
    }

    /// Passes a response on to the peer that has requested the blob.
    pub(super) fn on_relayed_blob(&mut self, number: u64, source: PeerId, response: Vec<u8>) {
        if let Some(relayed) = self.relayed_requests.waiting.remove(&number) {
            let requester = self.relayed_requests.requesters.entry(relayed.peer);
            requester.or_default().last_source = Some(source);
            self.respond(
                RequestProtocol::Blob,
                relayed.peer,
                response,
                relayed.channel,
            );
        }
    }

    pub(super) fn on_relayed_blob_failure(&mut self, number: u64, failure: FetchFailure) {
        if let Some(relayed) = self.relayed_requests.waiting.get_mut(&number) {
            relayed.is_missing &= failure == FetchFailure::NotHeld;
        }
        self.ask_next_source(number);
    }
}

#[cfg(test)]
mod tests {
    use protocol::digest::{ChainId, sha256};

    use super::*;
    use crate::node_key::NodeKey;
    use crate::role::Role;

    /// A peer that sends invalid data for each request would otherwise always be asked first.
    #[test]
    fn repeated_requests_go_to_another_peer() {
        let [faulty, honest, third] = [(); 3].map(|()| PeerId::random());
        let request = |offset| BlobRequest {
            key: sha256(b"model"),
            offset,
        };
        let mut requester = Requester::default();
        let first = |requester: &Requester, offset| {
            let mut sources = vec![faulty, third, honest];
            requester.sort(&mut sources, request(offset));
            sources.pop()
        };
        assert_eq!(first(&requester, 0), Some(honest));
        requester.record_asked(request(0), faulty);
        requester.last_source = Some(faulty);
        assert_eq!(
            first(&requester, 1),
            Some(faulty),
            "it may have the whole file"
        );
        assert_eq!(first(&requester, 0), Some(honest), "its data were invalid");
    }

    #[test]
    fn validators_behind_a_sentry_share_what_its_peers_accept() {
        let [greedy, other, source] = [(); 3].map(|()| PeerId::random());
        let key = NodeKey::from_bytes([1; 32]).unwrap();
        let mut config = Config::new(ChainId::of_genesis(b"sentry"), key, Role::Sentry);
        config.private_peers = [greedy, other].into();
        let relayed = RelayedRequests::new(&config, &Clock::manual());
        let taken = |validator| {
            let taken = (0..100).filter(|_| relayed.take_share(validator, source));
            u32::try_from(taken.count()).unwrap()
        };
        let (first, second) = (taken(greedy), taken(other));
        assert_eq!(first, second);
        let accepted = config.limits.blob.requests.sending().burst;
        assert_eq!(first + second, accepted);
    }
}
