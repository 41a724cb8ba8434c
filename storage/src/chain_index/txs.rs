//! The part of the chain index that maps a transaction id to the transaction's position and result.
//! Its entries are stored in sorted runs (`super::runs`).

use bincode::{Decode, Encode};
use palisade_protocol::digest::TxId;
use palisade_protocol::limits::BLOCK_TXS_MAX;

use super::runs::RunEntry;
use super::{IndexedTx, kind};

/// An included transaction with its id.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct TxEntry {
    pub(super) id: TxId,
    pub(super) tx: IndexedTx,
}

impl RunEntry for TxEntry {
    const KIND: u8 = kind::TX;
    const BLOCK_ENTRIES: usize = BLOCK_TXS_MAX;
    type Key = TxId;

    fn key(&self) -> TxId {
        self.id
    }

    /// Estimates 48 bytes for id, height and index, plus the text of a failure.
    fn byte_len(&self) -> usize {
        let failure = self.tx.failure.as_ref();
        48 + failure.map_or(0, |failure| failure.code.len() + failure.detail.len())
    }
}
