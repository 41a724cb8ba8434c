//! Tracks which peers belong to the admitted validators: those passed to
//! [`crate::NetHandle::set_validators`].

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use libp2p::PeerId;
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::keys::PublicKey;

use crate::connections::Connections;
use crate::environment::Environment;
use crate::identity::peer_proof::PeerProof;
use crate::peers::{Handshake, Peers, ValidatorIdentity};

/// Maximal number of peers with the rights of one validator: its node and sentries.
const PEERS_PER_VALIDATOR: usize = 4;

/// The admitted validators and their peers.
pub(crate) struct ValidatorPeers {
    env: Arc<Environment>,
    /// Keys that sign the peer proofs of the validators.
    session_keys: HashMap<ValidatorId, PublicKey>,
    /// Nodes that the validators have registered on the chain.
    registered: HashSet<PeerId>,
    /// For each validator, one peer that has proved to belong to it, connected or not.
    proved: BTreeMap<ValidatorId, PeerId>,
}

impl ValidatorPeers {
    pub(crate) fn new(env: Arc<Environment>) -> Self {
        Self {
            env,
            session_keys: HashMap::new(),
            registered: HashSet::new(),
            proved: BTreeMap::new(),
        }
    }

    /// Replaces the admitted validators. The proofs of peers must be checked again after that.
    pub(crate) fn set_validators(&mut self, identities: &[ValidatorIdentity]) {
        self.registered = identities.iter().filter_map(|identity| identity.peer).collect();
        self.session_keys =
            identities.iter().map(|identity| (identity.validator, identity.session_key)).collect();
    }

    /// The known peers of each validator: the node that it has registered on the chain, and one
    /// peer that has sent a valid proof, which is remembered after it disconnects.
    pub(crate) fn known(&self) -> impl Iterator<Item = PeerId> {
        self.registered.iter().chain(self.proved.values()).copied()
    }

    /// Updates the [known](Self::known) peers from the connected ones, and passes them on to the
    /// dial targets and the address book.
    pub(crate) fn update(&mut self, connections: &mut Connections) {
        let peers = connections.peers().iter();
        self.proved.extend(peers.filter_map(|(id, peer)| Some((peer.validator()?, *id))));
        self.proved.retain(|validator, _| self.session_keys.contains_key(validator));
        connections.dialer_mut().set_validators(self.known().collect());
    }

    /// Whether a peer belongs to a validator: it has shown a valid [`crate::PeerProof`], a
    /// validator has registered it on the chain, or it is a validator behind this sentry or a
    /// sentry of this node.
    pub(crate) fn belongs_to_validator(&self, peers: &Peers, peer: &PeerId) -> bool {
        let has_proof = peers.get(peer).is_some_and(|peer| peer.validator().is_some());
        has_proof
            || self.proved.values().any(|proved| proved == peer)
            || self.registered.contains(peer)
            || self.env.config.private_peers.contains(peer)
            || self.env.config.sentries.contains(peer)
    }

    /// Returns the validator that a peer's proof names, if the proof is valid, the validator is in
    /// `session_keys`, and it has fewer than [`PEERS_PER_VALIDATOR`] other peers.
    fn verify_proof(&self, peers: &Peers, peer: PeerId, proof: &PeerProof) -> Option<ValidatorId> {
        let session_key = self.session_keys.get(&proof.validator)?;
        let others = peers
            .iter()
            .filter(|(id, other)| **id != peer && other.validator() == Some(proof.validator));
        if others.count() >= PEERS_PER_VALIDATOR {
            tracing::debug!(event = "proof_one_too_many", %peer);
            return None;
        }
        match proof.verify(session_key, &self.env.config.chain, peer, self.env.now_ms()) {
            Ok(()) => Some(proof.validator),
            Err(error) => {
                tracing::debug!(event = "proof_refused", %peer, %error);
                None
            }
        }
    }

    /// The admitted validators that the valid proofs of a peer name: the first, and the others. A
    /// sentry keeps its rights as long as any of its validators is admitted. The first proof that is
    /// checked must be valid, so that an unstaked peer cannot cause more signature checks.
    fn verify_proofs(
        &self,
        peers: &Peers,
        peer: PeerId,
        proof: Option<&PeerProof>,
        further: &[PeerProof],
    ) -> (Option<ValidatorId>, Vec<ValidatorId>) {
        let proofs = proof.into_iter().chain(further);
        let mut validators = proofs
            .filter(|proof| self.is_admitted(&proof.validator))
            .map(|proof| self.verify_proof(peers, peer, proof));
        match validators.next().flatten() {
            Some(first) => (Some(first), validators.flatten().collect()),
            None => (None, Vec::new()),
        }
    }

    pub(crate) fn is_admitted(&self, validator: &ValidatorId) -> bool {
        self.session_keys.contains_key(validator)
    }

    /// Verifies the proofs of a peer. Returns whether the validator that it belongs to has changed.
    pub(crate) fn check_proofs(&self, peers: &mut Peers, peer: PeerId) -> bool {
        let Some(handshake) = peers.get(&peer).and_then(|peer| peer.handshake.clone()) else {
            return false;
        };
        let (validator, further_validators) =
            self.verify_proofs(peers, peer, handshake.proof.as_ref(), &handshake.further_proofs);
        let has_changed = validator != handshake.validator;
        if let Some(entry) = peers.get_mut(&peer) {
            entry.has_new_proofs = false;
            entry.handshake = Some(Handshake { validator, further_validators, ..handshake });
        }
        has_changed
    }
}
