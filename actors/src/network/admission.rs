//! Decides which gossip messages are admitted, by their headers alone.

use std::sync::Arc;

use consensus::AdmissionWindow;
use net::Admission;
use protocol::envelope::{EnvelopeHeader, EnvelopeKind};
use protocol::keys::PublicKey;
use protocol::limits::VALID_UNTIL_BLOCKS_MAX;
use protocol::units::Height;
use tokio::sync::watch;

use crate::snapshot::ChainSnapshot;

/// Receivers of the newest admission window of consensus and the newest in-memory chain state.
#[derive(Clone, Debug)]
pub(crate) struct ChainViews {
    pub(crate) window: watch::Receiver<Arc<AdmissionWindow>>,
    pub(crate) snapshots: watch::Receiver<Arc<ChainSnapshot>>,
}

/// Admits consensus messages by the admission window, and others by expiry height and session keys.
#[derive(Clone, Debug)]
pub(crate) struct AdmissionPolicy(pub(crate) ChainViews);

impl AdmissionPolicy {
    /// Admits a transaction if the next block can include it, and it does not expire too late.
    fn check_expiry(&self, valid_until: Height) -> Admission {
        let next = self.0.snapshots.borrow().height.next();
        if valid_until < next {
            // Most likely a late copy of a transaction that a block has included.
            Admission::Duplicate
        } else if valid_until > next.plus(VALID_UNTIL_BLOCKS_MAX) {
            Admission::Ignore
        } else {
            Admission::Admit
        }
    }

    /// Whether a validator has registered this session key, or had it when it was given a seat. If not, the
    /// sender is not at fault: the key may have been registered in a block that this node does not have yet.
    fn is_session_key(&self, signer: &[u8; 33]) -> bool {
        PublicKey::from_bytes(*signer)
            .is_ok_and(|key| self.0.snapshots.borrow().state.is_recent_session_key(&key))
    }
}

impl net::AdmissionPolicy for AdmissionPolicy {
    fn admit(&self, header: &EnvelopeHeader) -> Admission {
        match header.kind {
            EnvelopeKind::Prevote | EnvelopeKind::Precommit | EnvelopeKind::Proposal => {
                from_consensus(self.0.window.borrow().admit(header))
            }
            EnvelopeKind::Certificate => match from_consensus(self.0.window.borrow().admit(header))
            {
                Admission::Admit | Admission::Late if !self.is_session_key(&header.signer) => {
                    Admission::Ignore
                }
                admission => admission,
            },
            // The header of a transaction contains its expiry height.
            EnvelopeKind::Tx => self.check_expiry(header.height),
            EnvelopeKind::ValidatorTx if self.is_session_key(&header.signer) => {
                self.check_expiry(header.height)
            }
            EnvelopeKind::Pair if self.is_session_key(&header.signer) => Admission::Admit,
            EnvelopeKind::ValidatorTx | EnvelopeKind::Pair => Admission::Ignore,
        }
    }
}

const fn from_consensus(admission: consensus::message_admission::MessageAdmission) -> Admission {
    use consensus::message_admission::MessageAdmission;
    match admission {
        MessageAdmission::Admit => Admission::Admit,
        MessageAdmission::Late => Admission::Late,
        MessageAdmission::Ahead => Admission::FutureHeight,
        MessageAdmission::UnknownSet | MessageAdmission::NotConsensus => Admission::Ignore,
        MessageAdmission::Duplicate => Admission::Duplicate,
        MessageAdmission::NotAllowed => Admission::UnknownSigner,
    }
}
