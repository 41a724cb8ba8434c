//! The handshake: both sides exchange [`Hello`] messages after a connection is established.
//!
//! The dialling side sends its `Hello` as a request, and the other side responds with its own. Each
//! side checks the chain id and, if the peer claims to belong to a validator, its [`PeerProof`]. A
//! peer's gossip is dropped until its handshake is complete.
//!
//! The handshake also distributes the proofs of sentries. A validator's node signs one proof for
//! each of its sentries and sends it to that sentry. The sentry then presents the proof to its
//! other peers, to show that it belongs to the validator. On a members' chain, a sentry gets its
//! passes in the same way.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use libp2p::PeerId;
use libp2p::request_response::OutboundFailure;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::ValidatorId;

use crate::config::OwnPasses;
use crate::connections::{Connections, access_control};
use crate::environment::Environment;
use crate::identity::pass::Pass;
use crate::identity::peer_proof::PeerProof;
use crate::identity::role::Role;
use crate::peers::{ConnectedPeer, Direction, Handshake, Peers, peer_transport_label};
use crate::requests::outbound::{OutboundRequests, RequestKind};
use crate::wire::messages::{FURTHER_PROOFS_MAX, HELLO_VERSION, Hello, PASSES_MAX, SessionId};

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
    passes: OwnPasses,
    /// At a sentry: the passes that each validator behind it has sent.
    received_passes: BTreeMap<PeerId, Vec<Pass>>,
    /// Peers that lack the newest proofs or passes.
    outdated: HashSet<PeerId>,
}

impl Handshakes {
    pub(crate) fn new(env: Arc<Environment>) -> Self {
        Self {
            proof: env.config.proof.clone(),
            sentry_proofs: by_peer(env.config.sentry_proofs.clone()),
            further_proofs: BTreeMap::new(),
            passes: env.config.passes.clone(),
            received_passes: BTreeMap::new(),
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
            observed_ip: entry.and_then(ConnectedPeer::ip),
            role: self.env.config.role,
            status: access_control::status_for(&self.env, peers, peer),
            agent: self.env.config.agent.bytes().collect(),
            proof: self.proof.clone(),
            sentry_proof: self.sentry_proofs.get(peer).cloned(),
            further_proofs: self.further_proofs.values().cloned().collect(),
            passes: self.own_passes().cloned().collect(),
            sentry_passes: self
                .passes
                .of_sentries
                .get(peer)
                .into_iter()
                .flatten()
                .cloned()
                .collect(),
        }
    }

    /// The sources take turns, so that no validator behind this sentry can displace the passes of another.
    fn own_passes(&self) -> impl Iterator<Item = &Pass> {
        (0..PASSES_MAX).flat_map(|turn| {
            let sources = self.received_passes.values().chain([&self.passes.own]);
            sources.filter_map(move |passes| passes.get(turn))
        })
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
            tip: hello.status.tip,
            passes: hello.passes.0,
            proof: hello.proof,
            further_proofs: hello.further_proofs.0,
            validator,
            further_validators,
        });
        entry.has_new_proofs = true;
        entry.observed_ip = hello.observed_ip;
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

    /// Repeats the handshake with the peers that lack the newest proofs or passes.
    pub(crate) fn update_outdated(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
    ) {
        self.outdated.retain(|peer| connections.peers().is_connected(peer));
        for peer in self.outdated.clone() {
            self.update_if_outdated(connections, outbound, peer);
        }
    }

    /// As [`Self::update_outdated`], for one peer.
    pub(crate) fn update_if_outdated(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        peer: PeerId,
    ) {
        if connections.peers().is_handshaked(&peer) && self.outdated.remove(&peer) {
            self.send_hello(connections, outbound, peer);
        }
    }

    /// Repeats the handshake with all peers. One that has yet to answer this node's first `Hello` gets
    /// the new one after that.
    fn update_all(&mut self, connections: &mut Connections, outbound: &mut OutboundRequests) {
        for (id, peer) in connections.peers().iter() {
            if peer.handshake.is_some() || peer.opened(Direction::Outbound).next().is_some() {
                self.outdated.insert(*id);
            }
        }
        self.update_outdated(connections, outbound);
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
        self.update_all(connections, outbound);
    }

    /// As [`Self::set_proofs`], for passes.
    pub(crate) fn set_passes(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        passes: OwnPasses,
    ) {
        self.passes = passes;
        self.update_all(connections, outbound);
    }

    /// Adopts what a validator behind this sentry has signed for it, and shows any news to all peers.
    /// The validator need not be recognised, because this sentry needs a pass to catch up.
    pub(crate) fn accept_as_sentry(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        from: PeerId,
        proof: Option<PeerProof>,
        passes: Vec<Pass>,
    ) {
        // The proof is not verified here, so any other peer could replace it with a worthless one.
        if !self.env.config.private_peers.contains(&from) {
            return;
        }
        let has_new_proof = proof.is_some_and(|proof| self.accept_sentry_proof(proof));
        let has_new_passes = self.accept_sentry_passes(from, passes);
        if has_new_proof || has_new_passes {
            self.update_all(connections, outbound);
        }
    }

    /// Returns whether the passes are new. Peers verify only one pass, so a forged one would lock this
    /// sentry out, with its other validators.
    fn accept_sentry_passes(&mut self, from: PeerId, passes: Vec<Pass>) -> bool {
        let known = self.received_passes.entry(from).or_default();
        let is_ours = |pass: &Pass| pass.is_for(&self.env.config.chain, self.env.local);
        let is_news = *known != passes && passes.iter().all(is_ours);
        if is_news {
            *known = passes;
        }
        is_news
    }

    /// Adopts a proof for this sentry, and returns whether it is news to the peers. An existing
    /// proof is replaced only by one that expires later, and, unless it has expired, only by one of
    /// the same validator. Proofs of other validators behind it become further proofs.
    /// The signature is not verified here, but by the peers that receive the proof.
    fn accept_sentry_proof(&mut self, proof: PeerProof) -> bool {
        if proof.role != Role::Sentry || proof.peer.0 != self.env.local {
            return false;
        }
        let now_ms = self.env.now_ms();
        let is_newer = self.proof.as_ref().is_none_or(|current| {
            let may_replace = current.validator == proof.validator || current.expires_ms <= now_ms;
            may_replace && current.expires_ms < proof.expires_ms
        });
        if !is_newer {
            return self.add_further_proof(proof, now_ms);
        }
        tracing::info!(event = "sentry_proof_received", validator = %proof.validator);
        self.further_proofs.remove(&proof.validator);
        self.proof = Some(proof);
        true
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
