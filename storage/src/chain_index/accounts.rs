//! The part of the chain index that lists the transactions of an account. Its entries are stored in
//! sorted runs (`super::runs`), ordered by account and then newest first.

use bincode::{Decode, Encode};
use palisade_protocol::digest::Address;
use palisade_protocol::limits::BLOCK_TXS_MAX;
use palisade_protocol::units::Height;

use super::runs::{RunEntry, between};
use super::{TxPosition, kind};
use crate::kv::{Kv, StoreError};

/// A transaction that concerns an account: the account's wallet signed it, or it changed the
/// balance other than by its fee. The position is inverted, so that the newest sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub(super) struct AccountTx {
    account: Address,
    height_inverted: u64,
    index_inverted: u32,
}

impl AccountTx {
    pub(super) const fn new(account: Address, tx: TxPosition) -> Self {
        Self { account, height_inverted: !tx.height.0, index_inverted: !tx.index }
    }

    const fn position(&self) -> TxPosition {
        TxPosition { height: Height(!self.height_inverted), index: !self.index_inverted }
    }
}

impl RunEntry for AccountTx {
    const KIND: u8 = kind::ACCOUNT_TX;
    /// A transfer concerns two accounts.
    const BLOCK_ENTRIES: usize = 2 * BLOCK_TXS_MAX;
    type Key = Self;

    fn key(&self) -> Self {
        *self
    }

    fn byte_len(&self) -> usize {
        size_of::<Self>()
    }
}

/// Returns the positions of at most `limit` transactions that concern an account, newest first. If
/// `before` is given, the list starts with the transaction that precedes it.
pub(super) fn positions(
    kv: &dyn Kv,
    account: Address,
    before: Option<TxPosition>,
    limit: usize,
) -> Result<Vec<TxPosition>, StoreError> {
    let newest = before.unwrap_or(TxPosition { height: Height(u64::MAX), index: u32::MAX });
    let oldest = TxPosition { height: Height::ZERO, index: 0 };
    let range = [newest, oldest].map(|tx| AccountTx::new(account, tx));
    // The range includes `before` itself, so read one more entry and filter it out.
    let found = between::<AccountTx>(kv, range.into(), limit.saturating_add(1))?;
    let positions = found.iter().map(AccountTx::position);
    let earlier = positions.filter(|tx| Some(*tx) != before);
    Ok(earlier.take(limit).collect())
}
