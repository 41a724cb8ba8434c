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

use crate::config::{NoisePrologue, TcpSecurity};
use crate::connections::Connections;
use crate::connections::validator_peers::ValidatorPeers;
use crate::environment::Environment;
use crate::identity::peer_proof::PeerProof;
use crate::identity::role::Role;
use crate::interface::event::ConsensusEvent;
use crate::peers::peer_score::Offence;
use crate::peers::{Direction, Handshake, Peers, peer_transport_label};
use crate::requests::outbound::{OutboundRequests, RequestKind};
use crate::wire::messages::{FURTHER_PROOFS_MAX, HELLO_VERSION, Hello, InstanceId};

/// A handshake was refused. If that is an offence, the peer is to be penalized.
#[derive(Debug)]
pub(crate) struct Refused(pub(crate) Option<Offence>);

/// This node's side of the handshake.
pub(crate) struct Handshakes {
    env: Arc<Environment>,
    instance: InstanceId,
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
            instance: InstanceId::random(),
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
    pub(crate) fn own_hello(&self, peer: &PeerId) -> Hello {
        Hello {
            version: HELLO_VERSION,
            chain: self.env.config.chain,
            instance: self.instance,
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
        if let Some(entry) = connections.peers_mut().get_mut(&peer) {
            entry.hello_sent = true;
        }
        let hello = encode(&self.own_hello(&peer));
        outbound.request(connections, peer, hello, RequestKind::Hello);
    }

    /// Checks the handshake message of a peer. A peer of another chain, or one that has restarted,
    /// is disconnected.
    pub(crate) fn check_hello(
        &self,
        connections: &mut Connections,
        peer: PeerId,
        hello: &Hello,
    ) -> Result<(), Refused> {
        if !connections.peers().is_connected(&peer) {
            return Err(Refused(None));
        }
        if hello.chain != self.env.config.chain {
            return Err(Refused(self.on_wrong_chain(connections, peer)));
        }
        if hello.proof.as_ref().is_some_and(|proof| proof.peer.0 != peer) {
            tracing::warn!(event = "foreign_proof", %peer);
            return Err(Refused(Some(Offence::ForeignProof)));
        }
        if has_restarted(connections.peers(), peer, hello.instance) {
            tracing::info!(event = "peer_came_back", %peer);
            connections.disconnect(&peer);
            return Err(Refused(None));
        }
        Ok(())
    }

    /// Completes the handshake with a peer whose message has passed [`Self::check_hello`], or
    /// updates it after the peer has renewed its proof. Returns whether the peer is new, or the
    /// validator that it belongs to has changed.
    #[must_use]
    pub(crate) fn complete(
        &self,
        connections: &mut Connections,
        validators: &ValidatorPeers,
        peer: PeerId,
        hello: Hello,
    ) -> bool {
        let further = hello.further_proofs.0;
        let (validator, further_validators) =
            validators.verify_proofs(connections.peers(), peer, hello.proof.as_ref(), &further);
        let handshake = Handshake {
            further_proofs: further,
            further_validators,
            instance: hello.instance,
            claimed_role: hello.role,
            agent: hello.agent.0.into_iter().map(char::from).collect(),
            tip: hello.tip,
            proof: hello.proof,
            validator,
        };
        let (role, tip) = (handshake.role(), handshake.tip);
        let Some(entry) = connections.peers_mut().get_mut(&peer) else {
            return false;
        };
        let previous = entry.handshake.replace(handshake);
        let dialled = entry
            .connections
            .iter()
            .find(|connection| connection.direction == Direction::Outbound)
            .map(|connection| connection.address.clone());
        if let Some(address) = dialled {
            connections.dialer_mut().on_handshake(peer, &address);
        }
        connections.update_standing(peer);
        let has_changed = previous.is_none_or(|previous| previous.validator != validator);
        if has_changed {
            tracing::info!(event = "peer_up", %peer, %role);
            self.env.send_to_consensus(ConsensusEvent::PeerUp { peer, role, validator, tip });
        }
        has_changed
    }

    /// Handles a failed handshake request; tries again if its connection closed and another one
    /// exists. A repeated handshake, which carries a renewed proof, waits for
    /// [`Self::update_outdated`]. Returns the offence of the peer, if any.
    #[must_use]
    pub(crate) fn on_hello_failure(
        &mut self,
        connections: &mut Connections,
        outbound: &mut OutboundRequests,
        peer: PeerId,
        error: &OutboundFailure,
    ) -> Option<Offence> {
        if connections.peers().is_handshaked(&peer) {
            self.outdated.insert(peer);
            return None;
        }
        match error {
            // Protocol names are derived from the chain id, so the peer is on another chain.
            OutboundFailure::UnsupportedProtocols => self.on_wrong_chain(connections, peer),
            OutboundFailure::ConnectionClosed if connections.peers().is_connected(&peer) => {
                self.send_hello(connections, outbound, peer);
                None
            }
            _ => None,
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

    /// Disconnects a peer of another chain. It commits an offence only if it used the Noise prologue of
    /// our chain, which cannot happen by mistake. That is certain only with [`TcpSecurity::Noise`],
    /// because TLS and QUIC have no prologue.
    fn on_wrong_chain(&self, connections: &mut Connections, peer: PeerId) -> Option<Offence> {
        let transport = connections.peers().get(&peer).map_or("tcp", peer_transport_label);
        tracing::info!(event = "wrong_chain", %peer);
        self.env.metrics.count_handshake_failure(transport, "wrong_chain");
        let checked_by_noise = self.env.config.tcp_security == TcpSecurity::Noise
            && self.env.config.noise_prologue == NoisePrologue::BoundToChain;
        connections.disconnect(&peer);
        (checked_by_noise && transport == "tcp").then_some(Offence::OtherChain)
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

/// Whether the peer has restarted since its last handshake. It must reconnect then, because
/// gossipsub sends our subscriptions only once.
fn has_restarted(peers: &Peers, peer: PeerId, instance: InstanceId) -> bool {
    let previous = peers.get(&peer).and_then(|peer| peer.handshake.as_ref());
    previous.is_some_and(|previous| previous.instance != instance)
}

/// Indexes proofs by the peer that each of them names.
fn by_peer(proofs: Vec<PeerProof>) -> HashMap<PeerId, PeerProof> {
    proofs.into_iter().map(|proof| (proof.peer.0, proof)).collect()
}
