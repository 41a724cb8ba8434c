//! Holds transactions whose senders have applied a block that this node still lacks. The mempool
//! offers them again after each block.
//!
//! Nodes apply a block at slightly different times, and gossip delivers a message only once. If this node
//! dropped a transaction that arrives too early, it could not include it in its own blocks.

use std::collections::BTreeMap;
use std::sync::Arc;

use palisade_ledger::TxError;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signed::Verified;
use palisade_protocol::tx::{KeyKind, Tx, TxBody};
use palisade_protocol::units::Height;

use super::admission::TxSource;

/// Maximum length of the deferred transactions of wallets. Those of validators are limited to one of
/// each kind for each session key.
const PAID_BYTES_MAX: usize = 2 << 20;
/// Number of blocks after which a transaction that is still invalid is refused.
const DEFERRED_BLOCKS: u64 = 2;

#[derive(Debug)]
pub(super) struct DeferredTx {
    pub(super) tx: Arc<Verified<Tx>>,
    pub(super) source: TxSource,
    /// The height at which it was first offered.
    pub(super) arrived: Height,
}

#[derive(Debug, Default)]
pub(super) struct DeferredTxs {
    reports: BTreeMap<PublicKey, DeferredTx>,
    activations: BTreeMap<PublicKey, DeferredTx>,
    paid: Vec<DeferredTx>,
    paid_bytes: usize,
}

impl DeferredTxs {
    /// Keeps a transaction that the ledger refused at `height`, if the next blocks may resolve the
    /// error. Returns whether it was kept.
    pub(super) fn add(&mut self, new: DeferredTx, error: &TxError, height: Height) -> bool {
        let message = new.tx.message();
        if new.arrived.plus(DEFERRED_BLOCKS) <= height {
            return false;
        }
        match (&message.body, error) {
            (TxBody::Report(report), TxError::ReportAhead { .. }) => {
                let kept = self.reports.get(&message.signer).map(|old| &old.tx.message().body);
                if matches!(kept, Some(TxBody::Report(old)) if old.sequence() >= report.sequence())
                {
                    return false;
                }
                self.reports.insert(message.signer, new);
            }
            // A heartbeat is also called stale if it names a block that this node does not have yet.
            (TxBody::Activate(_), TxError::StaleHeartbeat { .. }) => {
                self.activations.insert(message.signer, new);
            }
            // A client of the API gets the error instead, and sends the transaction again.
            (
                _,
                TxError::NonceGap { .. }
                | TxError::MembersOnly { .. }
                | TxError::UnknownListing { .. }
                | TxError::Withdrawn { .. }
                | TxError::NoDeposit { .. }
                | TxError::ModelNotRegistered { .. }
                | TxError::ModelNotReady { .. },
            ) if message.key_kind == KeyKind::Wallet && new.source == TxSource::Peer => {
                let bytes = self.paid_bytes.saturating_add(new.tx.byte_len());
                if bytes > PAID_BYTES_MAX {
                    return false;
                }
                self.paid_bytes = bytes;
                self.paid.push(new);
            }
            _ => return false,
        }
        true
    }

    /// Removes and returns all transactions.
    pub(super) fn take(&mut self) -> impl Iterator<Item = DeferredTx> + use<> {
        let Self { reports, activations, paid, .. } = std::mem::take(self);
        reports.into_values().chain(activations.into_values()).chain(paid)
    }
}
