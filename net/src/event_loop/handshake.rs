//! The handshake: both sides exchange [`Hello`] messages after a connection is established.
//!
//! The dialling side sends its `Hello` as a request, and the other side responds with its own. Each
//! side checks the chain id and, if the peer claims to belong to a validator, its [`PeerProof`]. A
//! peer's gossip is dropped until its handshake is complete.

use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;
use std::time::Duration;

use libp2p::PeerId;
use libp2p::request_response::OutboundFailure;
use protocol::digest::ValidatorId;

use super::EventLoop;
use crate::config::{NoisePrologue, TcpSecurity};
use crate::connections::ip_guard::{host_prefix, ip_address};
use crate::connections::peers::{Direction, Handshake, peer_transport_label};
use crate::gossip::settings::application_score;
use crate::identity::peer_proof::PeerProof;
use crate::identity::role::Role;
use crate::interface::event::ConsensusEvent;
use crate::interface::event_queues::SendResult;
use crate::penalties::peer_score::Offence;
use crate::requests::messages::{Hello, InstanceId, Tip};

/// Time after which a connected peer without a handshake is disconnected.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximal number of peers with the rights of one validator: its node and sentries.
const PEERS_PER_VALIDATOR: usize = 4;

impl EventLoop {
    /// The handshake message of this node for a peer.
    pub(super) fn own_hello(&self, peer: &PeerId) -> Hello {
        Hello {
            chain: self.config.chain,
            instance: self.instance,
            role: self.config.role,
            tip: self.node.chain.tip(),
            agent: self.config.agent.clone(),
            proof: self.proof.clone(),
            sentry_proof: self.sentry_proofs.get(peer).cloned(),
        }
    }

    /// Completes the handshake with a peer, or updates it after the peer has renewed its proof.
    pub(super) fn on_hello(&mut self, peer: PeerId, hello: Hello) {
        if !self.peers.is_connected(&peer) || !self.check_hello(peer, &hello) {
            return;
        }
        let validator = hello.proof.as_ref().and_then(|proof| self.verify_proof(peer, proof));
        let handshake = Handshake {
            instance: hello.instance,
            claimed_role: hello.role,
            agent: hello.agent,
            tip: hello.tip,
            proof: hello.proof,
            validator,
        };
        let role = handshake.role();
        let Some(entry) = self.peers.get_mut(&peer) else {
            return;
        };
        let previous = entry.handshake.replace(handshake);
        let dialled = entry
            .connections
            .iter()
            .find(|connection| connection.direction == Direction::Outbound)
            .map(|connection| connection.address.clone());
        if let Some(address) = dialled {
            let now_ms = self.now_ms();
            self.dial_targets.on_connected(peer, &address);
            self.address_book_changed |= self.address_book.on_connected(peer, &address, now_ms);
        }
        self.update_standing(peer);
        if previous.is_none_or(|previous| previous.validator != validator) {
            tracing::info!(event = "peer_up", %peer, %role);
            self.send_to_consensus(ConsensusEvent::PeerUp {
                peer,
                role,
                validator,
                tip: hello.tip,
            });
            self.update_validator_peers();
            self.refresh_view();
        }
        if let Some(proof) = hello.sentry_proof {
            self.accept_sentry_proof(peer, proof);
        }
    }

    /// Returns whether a handshake message is acceptable. If not, disconnects or penalizes the
    /// peer.
    fn check_hello(&mut self, peer: PeerId, hello: &Hello) -> bool {
        if hello.chain != self.config.chain {
            self.on_wrong_chain(peer);
            return false;
        }
        if let Some(proof) = &hello.proof
            && let Err(error) = proof.check_peer(peer)
        {
            tracing::warn!(event = "foreign_proof", %peer, %error);
            self.penalize(peer, Offence::ForeignProof, 1);
            return false;
        }
        if self.has_restarted(peer, hello.instance) {
            tracing::info!(event = "peer_came_back", %peer);
            self.disconnect(&peer);
            return false;
        }
        true
    }

    /// Whether the peer has restarted since its last handshake. It must reconnect then, because
    /// gossipsub sends our subscriptions only once.
    fn has_restarted(&self, peer: PeerId, instance: InstanceId) -> bool {
        let previous = self.peers.get(&peer).and_then(|peer| peer.handshake.as_ref());
        previous.is_some_and(|previous| previous.instance != instance)
    }

    /// Updates the known peers of each validator: the node that it has registered on the chain, and
    /// one peer that has sent a valid proof, which is remembered after it disconnects. Passes them
    /// on to the dial targets, address book, bans and connection limits.
    fn update_validator_peers(&mut self) {
        for (peer, validator) in
            self.peers.iter().filter_map(|(id, peer)| Some((*id, peer.validator()?)))
        {
            self.validator_peers.insert(validator, peer);
        }
        self.validator_peers.retain(|validator, _| self.session_keys.contains_key(validator));
        let mut validators: BTreeSet<PeerId> = self.validator_peers.values().copied().collect();
        validators.extend(&self.registered_peers);
        if self.config.dials_validators() {
            let local = *self.swarm.local_peer_id();
            self.dial_targets.set_validators(local, &validators);
        }
        self.address_book.set_validators(validators);
        self.unban_validators();
        self.update_protected_peers();
    }

    /// Returns the validator that a peer's proof names, if the proof is valid, the validator is in
    /// `session_keys`, and it has fewer than [`PEERS_PER_VALIDATOR`] other peers.
    fn verify_proof(&self, peer: PeerId, proof: &PeerProof) -> Option<ValidatorId> {
        let session_key = self.session_keys.get(&proof.validator)?;
        let others = self
            .peers
            .iter()
            .filter(|(id, other)| **id != peer && other.validator() == Some(proof.validator));
        if others.count() >= PEERS_PER_VALIDATOR {
            tracing::debug!(event = "proof_one_too_many", %peer);
            return None;
        }
        match proof.verify(session_key, &self.config.chain, peer, self.now_ms()) {
            Ok(()) => Some(proof.validator),
            Err(error) => {
                tracing::debug!(event = "proof_refused", %peer, %error);
                None
            }
        }
    }

    /// Verifies all proofs again, after a change of the validator set or because they may have expired.
    pub(super) fn recheck_proofs(&mut self) {
        for peer in self.peers.handshaked() {
            let Some(handshake) = self.peers.get(&peer).and_then(|peer| peer.handshake.clone())
            else {
                continue;
            };
            let validator =
                handshake.proof.as_ref().and_then(|proof| self.verify_proof(peer, proof));
            if validator == handshake.validator {
                continue;
            }
            let handshake = Handshake { validator, ..handshake };
            let (role, tip) = (handshake.role(), handshake.tip);
            if let Some(entry) = self.peers.get_mut(&peer) {
                entry.handshake = Some(handshake);
            }
            self.update_standing(peer);
            self.send_to_consensus(ConsensusEvent::PeerUp { peer, role, validator, tip });
        }
        self.update_validator_peers();
    }

    /// Passes a peer's standing (whether it has handshaked, or is muted or quarantined) and its
    /// gossipsub application score to the gossip filter.
    pub(super) fn update_standing(&mut self, peer: PeerId) {
        let Some(entry) = self.peers.get(&peer) else {
            return;
        };
        let standing = entry.standing();
        let is_static = self.dial_targets.is_static(&peer);
        let role = entry.handshake.as_ref().map(Handshake::role);
        let score = role.map_or(0.0, |role| application_score(role, is_static));
        let gossip_filter = &mut self.swarm.behaviour_mut().gossip_filter;
        gossip_filter.set_standing(&peer, standing, score);
    }

    /// Updates the peers and IP addresses that connection limits do not apply to.
    pub(super) fn update_protected_peers(&mut self) {
        let mut protected = self.dial_targets.static_peers();
        protected.extend(self.registered_peers.iter().chain(self.validator_peers.values()));
        protected.extend(self.peers.validators());
        protected.extend(&self.config.private_peers);
        for peer in &protected {
            let connection = self.peers.get(peer).and_then(|peer| peer.connections.first());
            if let Some(ip) = connection.and_then(|connection| ip_address(&connection.address)) {
                self.protected_ips.insert(*peer, host_prefix(ip));
            }
        }
        self.protected_ips.retain(|peer, _| protected.contains(peer));
        let mut ips: HashSet<IpAddr> = self.protected_ips.values().copied().collect();
        ips.extend(self.dial_targets.static_ips());
        ips.extend(self.address_book.reached_ips(&protected));
        // Exempting protected addresses in `ip_guard` is not enough: a firewall may also enforce
        // the stored bans, so the addresses are removed from the ban table too.
        self.bans_changed |= self.bans.release_ips(&ips);
        let behaviour = self.swarm.behaviour_mut();
        behaviour.connection_limiter.set_protected(protected);
        behaviour.ip_guard.set_protected(ips);
    }

    /// Records the last block that a peer claims to have, and reports it to consensus.
    pub(super) fn update_tip(&mut self, peer: PeerId, tip: Tip) {
        if let Some(handshake) = self.peers.get_mut(&peer).and_then(|peer| peer.handshake.as_mut())
        {
            handshake.tip = tip;
            self.send_to_consensus(ConsensusEvent::PeerStatus { peer, tip });
        }
    }

    /// Handles a failed handshake request; tries again if its connection closed and another one
    /// exists. A repeated handshake, which carries a renewed proof, is not retried.
    pub(super) fn on_hello_failure(&mut self, peer: PeerId, error: &OutboundFailure) {
        if self.peers.is_handshaked(&peer) {
            return;
        }
        match error {
            // Protocol names are derived from the chain id, so the peer is on another chain.
            OutboundFailure::UnsupportedProtocols => self.on_wrong_chain(peer),
            OutboundFailure::ConnectionClosed if self.peers.is_connected(&peer) => {
                self.send_hello(peer);
            }
            _ => {}
        }
    }

    /// Disconnects a peer of another chain. It is penalized only if it used the Noise prologue of
    /// our chain, which cannot happen by mistake. That is certain only with [`TcpSecurity::Noise`],
    /// because TLS and QUIC have no prologue.
    fn on_wrong_chain(&mut self, peer: PeerId) {
        let transport = self.peers.get(&peer).map_or("tcp", peer_transport_label);
        tracing::info!(event = "wrong_chain", %peer);
        self.metrics.count_handshake_failure(transport, "wrong_chain");
        let checked_by_noise = self.config.tcp_security == TcpSecurity::Noise
            && self.config.noise_prologue == NoisePrologue::BoundToChain;
        if checked_by_noise && transport == "tcp" {
            self.penalize(peer, Offence::OtherChain, 1);
        }
        self.disconnect(&peer);
    }

    /// Sends an event about a peer to consensus, or drops it if the queue is full. The peer's next
    /// `PeerStatus` makes up for a lost event, with two exceptions: after a lost `PeerDown`,
    /// requests may still go to the disconnected peer, and fail; after a lost `PeerUp`, a joining
    /// node does not ask that peer for a snapshot.
    ///
    /// Seeds do not follow the chain, so they send no events.
    pub(super) fn send_to_consensus(&self, event: ConsensusEvent) {
        if self.config.role == Role::Seed {
            return;
        }
        if self.events.consensus(event) == SendResult::Dropped {
            tracing::debug!(event = "hint_dropped");
        }
    }
}
