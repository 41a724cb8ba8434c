//! The part of the chain index that lists what an account has earned and lost by staking. Its entries are
//! stored in sorted runs (`super::runs`), ordered by account and then oldest first.

use bincode::{Decode, Encode};
use palisade_protocol::digest::Address;
use palisade_protocol::earnings::Earning;
use palisade_protocol::limits::VALIDATORS_MAX;
use palisade_protocol::units::{Height, TimeMs};

use super::runs::{Entry, between};
use super::{ChainIndex, kind};
use crate::kv::StoreError;

/// An earning, as it is listed for its owner or its recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct IndexedEarning {
    pub(super) account: Address,
    pub height: Height,
    /// Position among the earnings of the block.
    pub(super) index: u32,
    /// The time of the block.
    pub time_ms: TimeMs,
    pub earning: Earning,
}

impl Entry for IndexedEarning {
    const KIND: u8 = kind::EARNING;
    /// Each validator is paid for seats, at a payout address.
    const BLOCK_ENTRIES: usize = 2 * VALIDATORS_MAX;
    type Key = (Address, Height, u32);

    fn key(&self) -> Self::Key {
        (self.account, self.height, self.index)
    }

    fn byte_len(&self) -> usize {
        size_of::<Self>()
    }
}

impl ChainIndex {
    /// The first earnings of an account in a range of heights: `count` of them, and the rest of the last one's
    /// block. Fewer than `count` are all that the range has.
    pub fn earnings(
        &self,
        account: Address,
        (from, through): (Height, Height),
        count: usize,
    ) -> Result<Vec<IndexedEarning>, StoreError> {
        self.kv.with(|kv| {
            let range = ((account, from, 0), (account, through, u32::MAX));
            let mut found = between::<IndexedEarning>(kv, range, count)?;
            if let Some(last) = found.last().filter(|_| found.len() == count) {
                let rest =
                    ((account, last.height, last.index + 1), (account, last.height, u32::MAX));
                found.extend(between::<IndexedEarning>(kv, rest, usize::MAX)?);
            }
            Ok(found)
        })
    }
}
