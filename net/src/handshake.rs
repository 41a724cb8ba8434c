//! The handshake: both sides exchange [`Hello`] messages after a connection is established.
//!
//! The dialling side sends its `Hello` as a request, and the other side responds with its own. Each
//! side checks the chain id and, if the peer claims to belong to a validator, its [`PeerProof`]. A
//! peer's gossip is dropped until its handshake is complete.
//!
//! The handshake also distributes the proofs of sentries. A validator's node signs one proof for
//! each of its sentries and sends it to that sentry. The sentry then presents the proof to its
//! other peers, to show that it belongs to the validator.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use libp2p::PeerId;
use libp2p::request_response::OutboundFailure;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::ValidatorId;

use crate::connections::Connections;
use crate::environment::Environment;
use crate::identity::peer_proof::PeerProof;
use crate::identity::role::Role;
use crate::peers::{Direction, Handshake, Peer, Peers, peer_transport_label};
use crate::requests::outbound::{OutboundRequests, RequestKind};
use crate::wire::messages::{FURTHER_PROOFS_MAX, HELLO_VERSION, Hello, SessionId};

/// This node's side of the handshake.
pub(crate) struct Handshakes {
    env: Arc<Environment>,
    /// Proof that this node belongs to a validator.
    proof: Option<PeerProof>,
    /// Proofs that the sentries of this node's validator belong to it.
    sentry_proofs: HashMap<PeerId, PeerProof>,
    /// At a sentry of several validators: the proofs of those that `proof` does not name. Without
    /// them, peers would not send the inputs of their jobs here.
    further_proofs: BTreeMap<ValidatorId, PeerProof>,
    /// Peers that did not accept a repeated handshake, and so lack the newest proofs.
    outdated: HashSet<PeerId>,
}

impl Handshakes {
    pub(crate) fn new(env: Arc<Environment>) -> Self {
        Self {
            proof: env.config.proof.clone(),
            sentry_proofs: by_peer(env.config.sentry_proofs.clone()),
            further_proofs: BTreeMap::new(),
            outdated: HashSet::new(),
            env,
        }
    }

    /// The validators that this node claims to belong to.
    pub(crate) fn own_validators(&self) -> impl Iterator<Item = ValidatorId> {
        self.proof.iter().chain(self.further_proofs.values()).map(|proof| proof.validator)
    }

    /// The handshake message of this node for a peer.
    pub(crate) fn own_hello(&self, peers: &Peers, peer: &PeerId) -> Hello {
        let entry = peers.get(peer);
        Hello {
            version: HELLO_VERSION,
            chain: self.env.config.chain,
            session: entry.map_or_else(SessionId::random, |entry| entry.session),
            observed_ip: entry.and_then(Peer::ip),
            role: self.env.config.role,
            tip: self.env.node.chain.tip(),
            agent: self.env.config.agent.bytes().collect(),
            proof: self.proof.clone(),
            sentry_proof: self.sentry_proofs.get(peer).cloned(),
            further_proofs: self.further_proofs.values().cloned().collect(),
        }
    }

    pub(crate) fn send_hello(
        &self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        peer: PeerId,
    ) {
        let hello = encode(&self.own_hello(connections.peers(), &peer));
        outbound.request(connections, peer, hello, RequestKind::Hello);
    }

    /// Disconnects a peer whose `Hello` shows that it has lost the connections that this node still
    /// has: it has restarted or moved, or its key is in use twice. Returns whether it did. The new
    /// connection is closed too, because gossipsub sends its subscriptions only on the first one.
    pub(crate) fn end_old_session(
        connections: &mut Connections,
        peer: PeerId,
        hello: &Hello,
    ) -> bool {
        let previous = connections.peers().get(&peer).and_then(|peer| peer.handshake.as_ref());
        let is_new = previous.is_some_and(|previous| previous.session != hello.session);
        if is_new {
            tracing::info!(event = "peer_came_back", %peer);
            connections.disconnect(&peer);
        }
        is_new
    }

    /// Records the `Hello` of a peer. It keeps its rights until its new proofs are verified.
    pub(crate) fn record(connections: &mut Connections, peer: PeerId, hello: Hello) {
        let Some(entry) = connections.peers_mut().get_mut(&peer) else { return };
        let (validator, further_validators) = entry
            .handshake
            .take()
            .map(|it| (it.validator, it.further_validators))
            .unwrap_or_default();
        entry.handshake = Some(Handshake {
            session: hello.session,
            claimed_role: hello.role,
            agent: hello.agent.0.into_iter().map(char::from).collect(),
            tip: hello.tip,
            proof: hello.proof,
            further_proofs: hello.further_proofs.0,
            validator,
            further_validators,
        });
        (entry.has_new_proofs, entry.observed_ip) = (true, hello.observed_ip);
        let dialled = entry.opened(Direction::Outbound).next().map(|it| it.address.clone());
        if let Some(address) = dialled {
            connections.dialer_mut().on_handshake(peer, &address);
        }
        connections.update_standing(peer);
    }

    /// Handles a failed handshake request; tries again if its connection closed and another one
    /// exists. A repeated handshake, which carries a renewed proof, waits for
    /// [`Self::update_outdated`].
    pub(crate) fn on_hello_failure(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        peer: PeerId,
        error: &OutboundFailure,
    ) {
        if connections.peers().is_handshaked(&peer) {
            self.outdated.insert(peer);
            return;
        }
        match error {
            // Protocol names are derived from the chain id, so the peer is on another chain.
            OutboundFailure::UnsupportedProtocols => self.on_wrong_chain(connections, peer),
            OutboundFailure::ConnectionClosed if connections.peers().is_connected(&peer) => {
                self.send_hello(connections, outbound, peer);
            }
            _ => {}
        }
    }

    /// Repeats the handshake with the peers that lack the newest proofs.
    pub(crate) fn update_outdated(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
    ) {
        for peer in std::mem::take(&mut self.outdated) {
            if connections.peers().is_handshaked(&peer) {
                self.send_hello(connections, outbound, peer);
            }
        }
    }

    /// Disconnects a peer of another chain.
    pub(crate) fn on_wrong_chain(&self, connections: &mut Connections, peer: PeerId) {
        let transport = connections.peers().get(&peer).map_or("tcp", peer_transport_label);
        tracing::info!(event = "wrong_chain", %peer);
        self.env.metrics.count_handshake_failure(transport, "wrong_chain");
        connections.disconnect(&peer);
    }

    /// Replaces the proofs of this node and of its sentries, and repeats the handshake with all
    /// peers so that they receive the new proofs.
    pub(crate) fn set_proofs(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        own: PeerProof,
        sentries: Vec<PeerProof>,
    ) {
        self.proof = Some(own);
        self.sentry_proofs = by_peer(sentries);
        for peer in connections.peers().handshaked() {
            self.send_hello(connections, outbound, peer);
        }
    }

    /// Adopts a proof for this sentry, if a validator behind it has sent the proof. An existing
    /// proof is replaced only by one that expires later, and, unless it has expired, only by one of
    /// the same validator. Proofs of other validators behind it become further proofs.
    /// The signature is not verified here, but by the peers that receive the proof.
    pub(crate) fn accept_sentry_proof(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        from: PeerId,
        proof: PeerProof,
    ) {
        let is_ours = self.env.config.private_peers.contains(&from)
            && proof.role == Role::Sentry
            && proof.peer.0 == self.env.local;
        let now_ms = self.env.now_ms();
        let is_newer = self.proof.as_ref().is_none_or(|current| {
            let may_replace = current.validator == proof.validator || current.expires_ms <= now_ms;
            may_replace && current.expires_ms < proof.expires_ms
        });
        if is_ours && is_newer {
            tracing::info!(event = "sentry_proof_received", validator = %proof.validator);
            self.further_proofs.remove(&proof.validator);
            self.set_proofs(connections, outbound, proof, Vec::new());
        } else if is_ours
            && self.add_further_proof(proof, now_ms)
            && let Some(own) = self.proof.clone()
        {
            self.set_proofs(connections, outbound, own, Vec::new());
        }
    }

    /// Returns whether the proof is news to the peers.
    fn add_further_proof(&mut self, proof: PeerProof, now_ms: u64) -> bool {
        self.further_proofs.retain(|_, known| known.expires_ms > now_ms);
        let is_news = self.own_validators().next() != Some(proof.validator)
            && match self.further_proofs.get(&proof.validator) {
                Some(known) => known.expires_ms < proof.expires_ms,
                None => self.further_proofs.len() < FURTHER_PROOFS_MAX,
            };
        if is_news {
            self.further_proofs.insert(proof.validator, proof);
        }
        is_news
    }
}

/// Indexes proofs by the peer that each of them names.
fn by_peer(proofs: Vec<PeerProof>) -> HashMap<PeerId, PeerProof> {
    proofs.into_iter().map(|proof| (proof.peer.0, proof)).collect()
}
