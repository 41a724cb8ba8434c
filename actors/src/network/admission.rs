//! Decides which gossip messages are admitted, by their headers and a few fields. The `net` crate calls this
//! policy before it verifies a signature, so that unwanted messages cost little.

use std::sync::Arc;

use palisade_clock::wall;
use palisade_consensus::AdmissionWindow;
use palisade_net::{GossipAdmission, TxPrecheck};
use palisade_protocol::envelope::{EnvelopeHeader, EnvelopeKind};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::limits::VALID_UNTIL_BLOCKS_MAX;
use palisade_protocol::tx::Tx;
use palisade_protocol::units::{Amount, Height};
use tokio::sync::watch;

use crate::mempool::MutedAccounts;
use crate::network::admitted::{is_admitted, may_activate};
use crate::snapshot::ChainSnapshot;

/// A node whose last block is older than this may lack the block that funded an account.
const CURRENT_MS_MAX: u64 = 10_000;

/// Receivers of the newest chain state and the newest [`AdmissionWindow`], which is the consensus
/// machine's snapshot of its height, round, validators and known messages.
#[derive(Clone, Debug)]
pub(crate) struct ChainViews {
    pub(crate) window: watch::Receiver<Arc<AdmissionWindow>>,
    pub(crate) snapshots: watch::Receiver<Arc<ChainSnapshot>>,
    /// Written by the mempool.
    pub(crate) muted: watch::Sender<MutedAccounts>,
}

/// Admits consensus messages by the admission window, and others by expiry height and session keys.
#[derive(Clone, Debug)]
pub(crate) struct ChainAdmission(pub(crate) ChainViews);

impl ChainAdmission {
    /// Admits a transaction if the next block can include it, and its expiry is not too far ahead.
    fn check_expiry(&self, valid_until: Height) -> GossipAdmission {
        let snapshot = self.0.snapshots.borrow();
        let next = snapshot.height.next();
        if valid_until < next {
            // Most likely a late copy of a transaction that a block has included.
            GossipAdmission::Duplicate
        } else if valid_until
            > next.plus(snapshot.state.params().scaled_blocks(VALID_UNTIL_BLOCKS_MAX))
        {
            GossipAdmission::Ignore
        } else {
            GossipAdmission::Admit
        }
    }

    /// Whether the signer is a current, upcoming or recently replaced session key of a validator that
    /// may send this kind of message. If not, the sender is not penalized: a block that this node
    /// lacks may have admitted the validator.
    fn may_sign(&self, header: &EnvelopeHeader) -> bool {
        let Ok(key) = PublicKey::from_bytes(header.signer) else { return false };
        let state = &self.0.snapshots.borrow().state;
        let is_tx = header.kind == EnvelopeKind::ValidatorTx;
        let holder = state.key_holder(&key).filter(|_| state.is_recent_session_key(&key));
        holder.is_some_and(|id| is_admitted(state, &id) || is_tx && may_activate(state, &id))
    }
}

impl palisade_net::AdmissionPolicy for ChainAdmission {
    fn admit(&self, header: &EnvelopeHeader) -> GossipAdmission {
        match header.kind {
            EnvelopeKind::Prevote | EnvelopeKind::Precommit | EnvelopeKind::Proposal => {
                from_consensus(self.0.window.borrow().admit(header))
            }
            // The validator that relays a certificate signs it with its session key.
            EnvelopeKind::Certificate => match from_consensus(self.0.window.borrow().admit(header))
            {
                GossipAdmission::Admit | GossipAdmission::Late if !self.may_sign(header) => {
                    GossipAdmission::Ignore
                }
                admission => admission,
            },
            // The header of a transaction contains its expiry height.
            EnvelopeKind::Tx => self.check_expiry(header.height),
            EnvelopeKind::ValidatorTx if self.may_sign(header) => self.check_expiry(header.height),
            // A pair is evidence of equivocation that a validator relays.
            EnvelopeKind::Pair if self.may_sign(header) => GossipAdmission::Admit,
            EnvelopeKind::ValidatorTx | EnvelopeKind::Pair => GossipAdmission::Ignore,
        }
    }

    fn precheck_tx(&self, tx: &Tx) -> TxPrecheck {
        let address = tx.signer.address();
        let snapshot = self.0.snapshots.borrow();
        let account = snapshot.state.account(&address);
        // A payable transaction needs a balance of at least one upal, or any new key could pass
        // with a fee of zero.
        if tx.nonce < account.nonce || self.0.muted.borrow().contains(&address) {
            TxPrecheck::Ignore
        } else if account.balance >= tx.fee.max(Amount(1)) {
            TxPrecheck::Payable
        } else if wall().saturating_sub(snapshot.state.head().time_ms).0 > CURRENT_MS_MAX {
            TxPrecheck::Ignore
        } else {
            TxPrecheck::Unpayable
        }
    }
}

const fn from_consensus(
    admission: palisade_consensus::message_admission::MessageAdmission,
) -> GossipAdmission {
    use palisade_consensus::message_admission::MessageAdmission;
    match admission {
        MessageAdmission::Admit => GossipAdmission::Admit,
        MessageAdmission::Late => GossipAdmission::Late,
        MessageAdmission::Ahead => GossipAdmission::FutureHeight,
        MessageAdmission::UnknownSet | MessageAdmission::NotConsensus => GossipAdmission::Ignore,
        MessageAdmission::Duplicate => GossipAdmission::Duplicate,
        // Only the state of this node says so, which is no proof against the peer.
        MessageAdmission::NotAllowed => GossipAdmission::Ignore,
    }
}
