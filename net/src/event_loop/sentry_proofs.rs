//! Distributes the [`PeerProof`]s of sentries. A validator's node signs one proof for each of its
//! sentries and sends it to that sentry in the handshake. The sentry then presents the proof to its
//! other peers, to show that it belongs to the validator.

use std::collections::HashMap;

use libp2p::PeerId;

use super::EventLoop;
use crate::identity::peer_proof::PeerProof;
use crate::identity::role::Role;

impl EventLoop {
    /// Replaces the proofs of this node and of its sentries, and repeats the handshake with all
    /// peers so that they receive the new proofs.
    pub(super) fn set_proofs(&mut self, own: PeerProof, sentries: Vec<PeerProof>) {
        self.proof = Some(own);
        self.sentry_proofs = by_peer(sentries);
        for peer in self.peers.handshaked() {
            self.send_hello(peer);
        }
    }

    /// Adopts a proof for this sentry, if a validator behind it has sent the proof. An existing
    /// proof is replaced only by one that expires later, and, unless it has expired, only by one of
    /// the same validator: a sentry presents one proof, even if several validators are behind it.
    /// The signature is not verified here, but by the peers that receive the proof.
    pub(super) fn accept_sentry_proof(&mut self, from: PeerId, proof: PeerProof) {
        let is_ours = self.config.private_peers.contains(&from)
            && proof.role == Role::Sentry
            && proof.peer == *self.swarm.local_peer_id();
        let now_ms = self.now_ms();
        let is_newer = self.proof.as_ref().is_none_or(|current| {
            let may_replace = current.validator == proof.validator || current.expires_ms <= now_ms;
            may_replace && current.expires_ms < proof.expires_ms
        });
        if is_ours && is_newer {
            tracing::info!(event = "sentry_proof_received", validator = %proof.validator);
            self.set_proofs(proof, Vec::new());
        }
    }
}

/// Indexes proofs by the peer that each of them names.
pub(super) fn by_peer(proofs: Vec<PeerProof>) -> HashMap<PeerId, PeerProof> {
    let proofs = proofs.into_iter().map(|proof| (proof.peer, proof));
    proofs.collect()
}
