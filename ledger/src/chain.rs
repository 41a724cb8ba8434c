//! The chain head, and records of recent blocks for rules that refer to them.

use bincode::{Decode, Encode};
use protocol::codec::Canonical;
use protocol::digest::{BlockId, Digest};
use protocol::limits::ABSENCE_REFERENCE_BLOCKS;
use protocol::units::{Amount, Height, TimeMs};

use crate::layout::SingletonKey;
use crate::state::State;
use crate::table::Record;

/// Height, time and id of the last block, and the counter of unbonding rows.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ChainHead {
    pub version: u8,
    /// 0 before the first block.
    pub height: Height,
    pub time_ms: TimeMs,
    /// Id of the last block. Before the first block, this field holds the chain id.
    pub block: BlockId,
    /// Number of the next [`Unbonding`](crate::staking::Unbonding) row.
    pub next_unbonding: u64,
}

impl Canonical for ChainHead {
    const BYTES_MAX: usize = 64;
}

impl Record for ChainHead {
    type Key = SingletonKey;
    const MODULE: u8 = 0;
    const KIND: u8 = 0;
}

/// Record of a recent block. A validator signs the id of such a block to show that its node runs
/// (`staking/activation.rs`). The block's time determines when evidence expires, and its bonded
/// stake limits how much stake may be jailed for absence (`staking/jail.rs`).
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct BlockRecord {
    pub version: u8,
    pub block: BlockId,
    pub time_ms: TimeMs,
    /// Randomness for the committees drawn in this block and for the proposers two heights later.
    pub beacon: Digest,
    /// [`State::bonded_stake`] after this block.
    pub bonded_stake: Amount,
}

impl Canonical for BlockRecord {
    const BYTES_MAX: usize = 96;
}

impl Record for BlockRecord {
    type Key = Height;
    const MODULE: u8 = 0;
    const KIND: u8 = 1;
}

impl State {
    /// The beacon of the last block.
    #[must_use]
    pub fn beacon(&self) -> Digest {
        let last = self.blocks.get(&self.height());
        last.map_or(Digest::ZERO, |block| block.beacon)
    }

    /// Deletes at most `limit` old block records, and the voting powers of their heights. A record
    /// is kept while evidence of its height is accepted, and for at least
    /// [`ABSENCE_REFERENCE_BLOCKS`].
    pub(crate) fn prune_blocks(&mut self, now: Height, time: TimeMs, limit: usize) {
        for _ in 0..limit {
            let Some((oldest, _)) = self.blocks.first() else {
                return;
            };
            let oldest = *oldest;
            let is_recent = now.0.saturating_sub(oldest.0) <= ABSENCE_REFERENCE_BLOCKS;
            if is_recent || !self.evidence_expired(oldest, now, time) {
                return;
            }
            self.blocks.remove(&oldest);
            self.prune_powers(oldest.next());
        }
    }
}
