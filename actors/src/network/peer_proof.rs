//! Signs and renews the proofs that this node and its sentries belong to a validator. Peers verify them in
//! the handshake. A proof is a signature of the validator's session key over a peer id and a role.

use std::sync::Arc;
use std::time::Duration;

use palisade_clock::wall;
use palisade_net::{NetHandle, PeerId, PeerProof, Role};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::keys::{PublicKey, SecretKey};
use palisade_protocol::units::TimeMs;
use tokio::sync::watch;

use crate::network::sender::NetworkSender;
use crate::snapshot::ChainSnapshot;
use crate::validator_keys::SharedKeyring;

/// Interval of renewal. A proof is valid for 24 hours.
const RENEW_AFTER: TimeMs = TimeMs(12 * 3_600 * 1_000);
/// How often the age of the proofs is checked while no block comes.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub(crate) struct ProofSigner {
    keys: SharedKeyring,
    role: Role,
    peer: PeerId,
    sentries: Vec<PeerId>,
}

impl ProofSigner {
    pub(crate) fn new(keys: SharedKeyring, config: &palisade_net::NetConfig) -> Self {
        Self {
            keys,
            role: config.role,
            peer: config.node_key.peer_id(),
            sentries: config.sentries.iter().copied().collect(),
        }
    }

    /// The validator and its session key; `None` if it is not registered, or this host lacks its
    /// current keys.
    fn signer(&self, snapshot: &ChainSnapshot) -> Option<(ValidatorId, Arc<SecretKey>)> {
        let state = &snapshot.state;
        Some((self.keys.serving_validator(state)?, self.keys.session(state)?))
    }

    /// Signs the proof of this node, and those of its sentries. `None` without a [`Self::signer`].
    fn sign(&self, snapshot: &ChainSnapshot) -> Option<(PeerProof, Vec<PeerProof>)> {
        let (validator, key) = self.signer(snapshot)?;
        let chain = snapshot.state.chain_id();
        let now = wall().0;
        let sign = |role, peer| PeerProof::sign(&key, &chain, role, validator, peer, now);
        let sentries = self.sentries.iter().map(|peer| sign(Role::Sentry, *peer));
        Some((sign(self.role, self.peer), sentries.collect()))
    }

    /// Adds the proofs to the network configuration, unless it already has a proof for this node.
    pub(crate) fn add_to(&self, config: &mut palisade_net::NetConfig, snapshot: &ChainSnapshot) {
        if config.proof.is_none()
            && let Some((own, sentries)) = self.sign(snapshot)
        {
            config.proof = Some(own);
            config.sentry_proofs = sentries;
        }
    }

    /// Spawns a task that passes new proofs to the network: when the session key is registered,
    /// after each key rotation, every [`RENEW_AFTER`], and after the clock was set back: peers refuse a
    /// proof from the future.
    pub(crate) fn start_renewal(
        self,
        net: &NetHandle,
        network: NetworkSender,
        mut snapshots: watch::Receiver<Arc<ChainSnapshot>>,
    ) {
        net.spawn(async move {
            let mut sent: Option<(PublicKey, TimeMs)> = None;
            loop {
                let snapshot = snapshots.borrow_and_update().clone();
                let signer = self.signer(&snapshot).map(|(_, key)| key.public());
                let is_fresh = |(key, at): (PublicKey, TimeMs)| {
                    Some(key) == signer
                        && wall().checked_sub(at).is_some_and(|age| age < RENEW_AFTER)
                };
                if !sent.is_some_and(is_fresh)
                    && let Some((own, sentries)) = self.sign(&snapshot)
                {
                    network.send(|net| net.set_proofs(own, sentries));
                    sent = signer.map(|key| (key, wall()));
                }
                let changed = tokio::time::timeout(CHECK_INTERVAL, snapshots.changed()).await;
                if changed.is_ok_and(|changed| changed.is_err()) {
                    return;
                }
            }
        });
    }
}
