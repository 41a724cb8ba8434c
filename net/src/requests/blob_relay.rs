//! Relays blob requests at a sentry. A blob is a file such as a model or the input of a job. The
//! validators behind a sentry have no other connections, so they exchange blobs through it.
//!
//! The sentry relays requests for blobs that it lacks. A request from a validator behind the sentry
//! goes to the other peers, the *outside* peers. A request from an outside peer goes to the
//! validators behind the sentry, but only if that peer itself belongs to a validator. In both
//! directions the sentry checks that the requester may have the file, because the next peer sees
//! only the sentry ([`crate::BlobAccess`]). The peers that a request goes to are its *sources*.
//!
//! The source of the file's last piece is asked first, and then more and more validators at once.
//! If none has the piece, all unstaked peers are asked together, because the node that accepted a job may
//! be one of them. They are not waited for: what they send late is kept for the next attempt of the
//! requester. A validator tells its sentry the hash that it expects, so an unstaked peer cannot get ahead
//! of the others with false data either. A request without a hash goes to no unstaked peer.
//!
//! A validator blames a job if its sentry keeps responding that the input is missing. So the sentry
//! responds that it is busy while a validator may still send the piece, and silent peers do not keep it
//! from responding that the piece is missing.
//!
//! An outside peer applies one rate limit to the sentry, regardless of which validator a request
//! came from. Each validator behind the sentry gets an equal share of that limit, so that none can
//! starve the others. In the other direction, the validators do not limit their sentry; the sentry
//! limits each peer whose requests it relays.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::Digest;

use super::inbound::{InboundRequests, Responder};
use super::outbound::{OutboundRequests, RequestKind};
use crate::clock::Clock;
use crate::config::NetConfig;
use crate::connections::Connections;
use crate::environment::Environment;
use crate::interface::event::FetchFailure;
use crate::peers::Peers;
use crate::rate_limits::token_bucket::{Taken, TokenBuckets};
use crate::wire::messages::{BlobRequest, BlobResponse};
use crate::wire::request_protocol::RequestProtocol;
use crate::wire::{WireError, decode};

/// Interval at which the number of validators that are asked doubles while none responds.
const WIDEN_AFTER: Duration = Duration::from_millis(250);
/// How long validators are waited for before unstaked peers are asked as well.
const VALIDATOR_WAIT: Duration = Duration::from_secs(1);
/// Time from asking the unstaked peers to the end of a request.
const UNSTAKED_WAIT: Duration = Duration::from_millis(100);
/// Maximal number of pieces that are kept because they came late, and how long they are kept.
const LATE_PIECES_MAX: usize = 32;
const LATE_PIECE_LIFETIME: Duration = Duration::from_secs(5);
/// Maximal number of entries in each table of [`SourceHistory`].
const HISTORY_MAX: usize = 4_096;

/// The parts of the event loop through which the relay sends.
pub(crate) struct RelayLinks<'a> {
    pub(crate) connections: &'a mut Connections,
    pub(crate) outbound: &'a mut OutboundRequests,
    pub(crate) inbound: &'a mut InboundRequests,
}

/// A request that this node has passed on.
#[derive(Debug)]
struct RelayedRequest {
    /// The peer that sent the request and waits for the response.
    responder: Responder,
    request: BlobRequest,
    /// The hash of the piece, if a validator behind this sentry has named it.
    hash: Option<Digest>,
    /// Sources that were not asked yet. The next validator to ask is at the end.
    validators: Vec<PeerId>,
    unstaked: Vec<PeerId>,
    /// Sources that were asked and have not responded.
    pending: Vec<PeerId>,
    /// The source of the last piece, until it fails or is slow. The search does not widen meanwhile.
    preferred: Option<PeerId>,
    /// Whether all sources so far have responded that they do not have the blob.
    is_missing: bool,
    /// How many more validators must deny an input before it counts as missing.
    denials_needed: usize,
    /// Whether a validator may have the piece, and could not send it or could not be asked.
    is_busy: bool,
    widen_at: Duration,
    /// When the unstaked peers are asked or, after that, the request fails. A request without a hash has
    /// none, because a late response to it could not be kept.
    deadline: Option<Duration>,
}

/// A verified response that no request was waiting for.
#[derive(Debug)]
struct LatePiece {
    request: BlobRequest,
    hash: Digest,
    response: Vec<u8>,
    expires_at: Duration,
}

/// The sources of earlier pieces.
#[derive(Debug, Default)]
struct SourceHistory {
    /// For the key of each recent file, the source that probably has the rest of it.
    last_sources: HashMap<Digest, PeerId>,
    /// The source of each recent response that was passed on unverified, by requester and request.
    unverified: HashMap<(PeerId, BlobRequest), PeerId>,
}

impl SourceHistory {
    /// Moves the source whose response the requester has rejected to the start of `validators`, which
    /// are asked from the end. Returns the source to ask before all others.
    fn order_sources(
        &self,
        requester: PeerId,
        request: BlobRequest,
        validators: &mut [PeerId],
    ) -> Option<PeerId> {
        let rejected = self.unverified.get(&(requester, request));
        validators.sort_by_key(|source| Some(source) != rejected);
        self.last_sources.get(&request.key).filter(|last| Some(*last) != rejected).copied()
    }

    fn bound(&mut self) {
        if self.last_sources.len().max(self.unverified.len()) >= HISTORY_MAX {
            *self = Self::default();
        }
    }
}

/// Each validator's share of a source's rate limit, keyed by `(validator, source)`.
#[derive(Debug)]
struct Shares(TokenBuckets<(PeerId, PeerId)>);

impl Shares {
    fn new(config: &NetConfig, clock: &Clock) -> Self {
        let validator_count = u32::try_from(config.private_peers.len()).unwrap_or(u32::MAX);
        let outbound_limit = config.limits.validator_requests(RequestProtocol::Blob).for_sender();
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
    waiting: Vec<RelayedRequest>,
    /// This node's unanswered requests, with the hashes that it expects. They outlast the requests
    /// that caused them, and are not sent twice.
    asked: HashMap<(PeerId, BlobRequest), Option<Digest>>,
    late_pieces: VecDeque<LatePiece>,
    history: SourceHistory,
    /// Number of relayed requests, by which the validators take turns.
    turn: usize,
    shares: Shares,
}

impl BlobRelay {
    pub(crate) fn new(env: Arc<Environment>) -> Self {
        Self {
            shares: Shares::new(&env.config, &env.config.clock),
            waiting: Vec::new(),
            asked: HashMap::new(),
            late_pieces: VecDeque::new(),
            history: SourceHistory::default(),
            turn: 0,
            env,
        }
    }

    /// Relays a request for a blob that this node does not have. If no source has it, responds
    /// that it is missing. A node that is not a sentry has no sources, so it responds at once.
    pub(crate) fn relay(
        &mut self,
        links: &mut RelayLinks<'_>,
        responder: Responder,
        request: BlobRequest,
        hash: Option<Digest>,
    ) {
        let peer = responder.peer;
        let now = self.env.now();
        if !self.may_relay(links.connections.peers(), &peer, request) {
            return links.inbound.respond(
                links.connections,
                responder,
                encode(&BlobResponse::NotHeld),
            );
        }
        let private = &self.env.config.private_peers;
        let hash = hash.filter(|_| private.contains(&peer));
        let is_wanted = |late: &&LatePiece| late.request == request && Some(late.hash) == hash;
        if let Some(late) = self.late_pieces.iter().find(is_wanted) {
            return links.inbound.respond(links.connections, responder, late.response.clone());
        }
        // Relay only across the sentry: from a private peer to outside peers, or the reverse.
        let sources = links.connections.peers().mutual().into_iter();
        let (mut validators, mut unstaked): (Vec<_>, Vec<_>) = sources
            .filter(|source| private.contains(source) != private.contains(&peer))
            .partition(|source| !links.connections.is_unstaked(source));
        unstaked.retain(|_| hash.is_some());
        self.turn = self.turn.wrapping_add(1);
        let first = self.turn.checked_rem(validators.len()).unwrap_or(0);
        validators.rotate_left(first);
        let denials_needed = validators.len().div_ceil(2).max(1);
        let preferred = self.history.order_sources(peer, request, &mut validators);
        // Beside an unstaked peer, one validator is asked for each piece, so that an unstaked peer cannot keep a
        // download slow after the validators have got the file.
        let more = usize::from(preferred.is_some_and(|last| unstaked.contains(&last)));
        let preferred = preferred.filter(|last| more > 0 || validators.contains(last));
        for sources in [&mut validators, &mut unstaked] {
            sources.retain(|source| Some(*source) != preferred);
        }
        let mut relayed = RelayedRequest {
            responder,
            request,
            hash,
            validators,
            unstaked,
            pending: Vec::new(),
            preferred: None,
            is_missing: true,
            denials_needed,
            is_busy: false,
            widen_at: now + WIDEN_AFTER,
            deadline: hash.map(|_| now + VALIDATOR_WAIT),
        };
        if let Some(source) = preferred {
            self.ask(links, &mut relayed, source);
            relayed.preferred = relayed.pending.first().copied();
        }
        self.advance(links, relayed, more);
    }

    fn may_relay(&self, peers: &Peers, peer: &PeerId, request: BlobRequest) -> bool {
        let private = &self.env.config.private_peers;
        !private.is_empty()
            && (private.contains(peer) || peers.is_validator(peer))
            && self.env.node.blobs.may_read(request, &peers.validators_of(peer))
    }

    /// Asks `more` further validators, or the unstaked peers if it is their turn. Ends the request if
    /// nobody is left to wait for.
    fn advance(&mut self, links: &mut RelayLinks<'_>, mut relayed: RelayedRequest, more: usize) {
        // The request has timed out or the requester has disconnected.
        if !relayed.responder.channel.is_open() {
            return;
        }
        let width = (relayed.pending.len() + more).max(1);
        while relayed.pending.len() < width
            && let Some(source) = relayed.validators.pop()
        {
            self.ask(links, &mut relayed, source);
        }
        let now = self.env.now();
        let is_overdue =
            |relayed: &RelayedRequest| relayed.deadline.is_some_and(|deadline| deadline <= now);
        let is_awaited = |source: &PeerId| {
            Some(*source) == relayed.preferred || !links.connections.is_unstaked(source)
        };
        let is_turn_of_unstaked_peers = relayed.validators.is_empty()
            && !relayed.pending.iter().any(is_awaited)
            || is_overdue(&relayed);
        if is_turn_of_unstaked_peers {
            let end = now + UNSTAKED_WAIT;
            relayed.deadline = relayed.deadline.map(|deadline| deadline.min(end));
            for source in std::mem::take(&mut relayed.unstaked) {
                self.ask(links, &mut relayed, source);
                relayed.deadline = Some(end);
            }
        }
        if !relayed.pending.is_empty() && !is_overdue(&relayed) {
            return self.waiting.push(relayed);
        }
        // Without a response, dropping the channel makes the request fail.
        if let Some(response) = self.response_without_piece(links.connections, &relayed) {
            links.inbound.respond(links.connections, relayed.responder, response);
        }
    }

    fn response_without_piece(
        &self,
        connections: &Connections,
        relayed: &RelayedRequest,
    ) -> Option<Vec<u8>> {
        if !relayed.responder.is_input {
            return (relayed.is_missing && relayed.pending.is_empty())
                .then(|| encode(&BlobResponse::NotHeld));
        }
        let is_sending = |source| self.is_sending(connections, source, relayed.request);
        if relayed.is_busy
            || !relayed.validators.is_empty()
            || relayed.pending.iter().any(is_sending)
        {
            return Some(encode(&BlobResponse::Busy));
        }
        (relayed.denials_needed == 0).then(|| encode(&BlobResponse::NotHeld))
    }

    /// Whether `source` is a validator that has sent the last piece of this file, or of another one
    /// for which this node is waiting. Its silence then shows only that its link is slow.
    fn is_sending(&self, connections: &Connections, source: &PeerId, request: BlobRequest) -> bool {
        let others = self.asked.keys().filter(|(peer, _)| peer == source).map(|(_, other)| other);
        let has_sent = |it: &BlobRequest| self.history.last_sources.get(&it.key) == Some(source);
        !connections.is_unstaked(source) && others.chain([&request]).any(has_sent)
    }

    fn ask(&mut self, links: &mut RelayLinks<'_>, relayed: &mut RelayedRequest, source: PeerId) {
        let peer = relayed.responder.peer;
        let request = relayed.request;
        if !self.asked.contains_key(&(source, request)) {
            let kind = RequestKind::RelayedBlob { request };
            let bytes = encode(&(request, None::<Digest>));
            if self.env.config.private_peers.contains(&peer) && !self.shares.take(peer, source) {
                self.env.metrics.count_request(RequestProtocol::Blob, "held_back");
                relayed.is_busy |= !links.connections.is_unstaked(&source);
            } else if links.outbound.try_request(links.connections, source, bytes, kind).is_ok() {
                self.asked.insert((source, request), relayed.hash);
            }
        }
        match self.asked.contains_key(&(source, request)) {
            true => relayed.pending.push(source),
            false => {
                relayed.is_missing = false;
                relayed.is_busy |= self.is_sending(links.connections, &source, request);
            }
        }
    }

    /// Passes the response of a source on to the peers that wait for it, or asks further sources if
    /// this one does not have the piece.
    pub(crate) fn on_response(
        &mut self,
        links: &mut RelayLinks<'_>,
        source: PeerId,
        request: BlobRequest,
        response: &[u8],
    ) -> Result<(), WireError> {
        let hash = self.asked.get(&(source, request)).copied().flatten();
        let failure = match decode(response)? {
            BlobResponse::Busy => {
                self.end_asking(links, source, request, FetchFailure::Busy);
                return Ok(());
            }
            BlobResponse::NotHeld => FetchFailure::NotHeld,
            // The source is not penalized, because the hash may come from a false manifest.
            BlobResponse::Chunk(chunk)
                if hash.is_some_and(|hash| !self.env.node.blobs.has_hash(&chunk.bytes, &hash)) =>
            {
                FetchFailure::Malformed
            }
            BlobResponse::Chunk(_) => {
                self.deliver(links, source, (request, hash), response);
                // For the requests that expect another hash.
                self.end_asking(links, source, request, FetchFailure::Malformed);
                return Ok(());
            }
        };
        self.on_failure(links, source, request, failure);
        Ok(())
    }

    fn deliver(
        &mut self,
        links: &mut RelayLinks<'_>,
        source: PeerId,
        (request, hash): (BlobRequest, Option<Digest>),
        response: &[u8],
    ) {
        self.history.bound();
        let is_answered = |relayed: &mut RelayedRequest| match relayed.hash {
            Some(_) => relayed.request == request && relayed.hash == hash,
            None => relayed.request == request && relayed.pending.contains(&source),
        };
        let mut is_late = true;
        for relayed in self.waiting.extract_if(.., is_answered) {
            if relayed.hash.is_none() {
                self.history.unverified.insert((relayed.responder.peer, request), source);
            }
            links.inbound.respond(links.connections, relayed.responder, response.to_vec());
            is_late = false;
        }
        let is_unstaked = |peer: &PeerId| links.connections.is_unstaked(peer);
        let last = self.history.last_sources.entry(request.key).or_insert(source);
        if !is_late || is_unstaked(last) && !is_unstaked(&source) {
            *last = source;
        }
        if let Some(hash) = hash.filter(|_| is_late) {
            self.late_pieces.retain(|late| late.request != request);
            if self.late_pieces.len() >= LATE_PIECES_MAX {
                self.late_pieces.pop_front();
            }
            let response = response.to_vec();
            let expires_at = self.env.now() + LATE_PIECE_LIFETIME;
            self.late_pieces.push_back(LatePiece { request, hash, response, expires_at });
        }
    }

    /// Asks further sources after one has failed.
    pub(crate) fn on_failure(
        &mut self,
        links: &mut RelayLinks<'_>,
        source: PeerId,
        request: BlobRequest,
        failure: FetchFailure,
    ) {
        let may_have_input = failure == FetchFailure::NoAnswer && request.input_piece().is_some();
        if !may_have_input && self.history.last_sources.get(&request.key) == Some(&source) {
            self.history.last_sources.remove(&request.key);
        }
        self.end_asking(links, source, request, failure);
    }

    fn end_asking(
        &mut self,
        links: &mut RelayLinks<'_>,
        source: PeerId,
        request: BlobRequest,
        failure: FetchFailure,
    ) {
        self.asked.remove(&(source, request));
        let has_asked = |relayed: &mut RelayedRequest| {
            relayed.request == request && relayed.pending.contains(&source)
        };
        for mut relayed in self.waiting.extract_if(.., has_asked).collect::<Vec<_>>() {
            relayed.pending.retain(|pending| *pending != source);
            relayed.preferred.take_if(|preferred| *preferred == source);
            relayed.is_missing &= failure == FetchFailure::NotHeld;
            match failure {
                _ if links.connections.is_unstaked(&source) => {}
                FetchFailure::Busy => relayed.is_busy = true,
                FetchFailure::NoAnswer => {
                    relayed.is_busy |= self.is_sending(links.connections, &source, request)
                }
                FetchFailure::NotHeld | FetchFailure::Malformed => {
                    relayed.denials_needed = relayed.denials_needed.saturating_sub(1)
                }
            }
            let more = if relayed.preferred.is_some() { 0 } else { 2 };
            self.advance(links, relayed, more);
        }
    }

    /// Widens the searches that get no response, and ends those whose time is over.
    pub(crate) fn on_tick(&mut self, links: &mut RelayLinks<'_>) {
        let now = self.env.now();
        self.late_pieces.retain(|late| late.expires_at > now);
        for mut relayed in std::mem::take(&mut self.waiting) {
            let mut more = 0;
            if relayed.widen_at <= now {
                relayed.widen_at = now + WIDEN_AFTER;
                relayed.preferred = None;
                more = relayed.pending.len();
            }
            self.advance(links, relayed, more);
        }
    }

    /// Frees the rate limit buckets that are no longer needed.
    pub(crate) fn prune(&self) {
        self.shares.0.prune();
    }
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::{ChainId, sha256};

    use super::*;
    use crate::identity::node_key::NodeKey;
    use crate::identity::role::Role;

    /// The source of the last chunk is normally asked first. A repeated request must go to another
    /// source, or a peer that always sends invalid data would block the download.
    #[test]
    fn repeated_requests_go_to_another_peer() {
        let [requester, faulty, honest] = [(); 3].map(|()| PeerId::random());
        let request = |offset| BlobRequest { key: sha256(b"model"), offset };
        let mut history = SourceHistory::default();
        history.last_sources.insert(request(0).key, faulty);
        history.unverified.insert((requester, request(0)), faulty);
        let first = |offset| {
            let mut sources = [honest, faulty];
            history.order_sources(requester, request(offset), &mut sources).unwrap_or(sources[1])
        };
        assert_eq!(first(1), faulty, "it may have the whole file");
        assert_eq!(first(0), honest, "its data were invalid");
    }

    #[test]
    fn validators_behind_a_sentry_share_its_rate_limit() {
        let [greedy, other, source] = [(); 3].map(|()| PeerId::random());
        let key = NodeKey::from_bytes([1; 32]).unwrap();
        let mut config = NetConfig::new(ChainId::of_genesis(b"sentry"), key, Role::Sentry);
        config.private_peers = [greedy, other].into();
        let shares = Shares::new(&config, &Clock::manual());
        let share_of = |validator| {
            let taken = (0..10_000).filter(|_| shares.take(validator, source));
            u32::try_from(taken.count()).unwrap()
        };
        let first = share_of(greedy);
        let second = share_of(other);
        assert_eq!(first, second);
        let outbound_limit = config.limits.validator_requests(RequestProtocol::Blob).for_sender();
        assert_eq!(first + second, outbound_limit.burst);
    }
}
