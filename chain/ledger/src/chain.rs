//! The chain head, and records of recent blocks for rules that refer to them.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{BlockId, ValidatorId};
use palisade_protocol::limits::RECENT_BLOCKS;
use palisade_protocol::params::BASE_BLOCK_INTERVAL;
use palisade_protocol::units::{Height, TimeMs};

use crate::layout::SingletonKey;
use crate::state::State;
use crate::table::TableRow;

/// Before the [`RECENT_BLOCKS`], only one block in this many keeps its record. Evidence is accepted for
/// weeks, in which a busy chain makes millions of blocks. It is scaled to the block interval.
const OLD_RECORD_SPACING: u64 = 64;

/// Height, time and id of the last block, and the counter of unbonding rows.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ChainHead {
    pub version: u8,
    /// 0 before the first block.
    pub height: Height,
    pub time_ms: TimeMs,
    /// Id of the last block. Before the first block, this field holds the chain id.
    pub block: BlockId,
    /// Whether the last block has transactions that the next header should prove soon; see [`State::has_work`].
    pub has_txs: bool,
    /// Number of the next [`Unbonding`](crate::staking::Unbonding) row.
    pub next_unbonding: u64,
}

impl Canonical for ChainHead {
    const BYTES_MAX: usize = 64;
}

impl TableRow for ChainHead {
    type Key = SingletonKey;
    const MODULE: u8 = 0;
    const KIND: u8 = 0;
}

/// Record of a recent block. A validator signs the id of such a block to show that its node runs
/// (`staking/activation.rs`). The block's time determines when evidence expires.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct BlockRecord {
    pub version: u8,
    pub block: BlockId,
    pub time_ms: TimeMs,
    /// The proposer of round 0 two heights later, at the height whose validator set this block has fixed.
    pub scheduled_proposer: ValidatorId,
}

impl Canonical for BlockRecord {
    const BYTES_MAX: usize = 96;
}

impl TableRow for BlockRecord {
    type Key = Height;
    const MODULE: u8 = 0;
    const KIND: u8 = 1;
}

impl State {
    /// Whether a period of `base_blocks` has passed since the block at `start`: that many blocks, and the time
    /// that they take at [`BASE_BLOCK_INTERVAL`]. Such a period is no shorter on a busy chain with faster
    /// blocks, and no longer on an idle one.
    #[must_use]
    pub fn has_elapsed(&self, start: Height, base_blocks: u64) -> bool {
        if self.height() < start.plus(base_blocks) {
            return false;
        }
        if self.height() >= start.plus(self.params().scaled_blocks(base_blocks)) {
            return true;
        }
        let period = TimeMs(base_blocks.saturating_mul(BASE_BLOCK_INTERVAL.0));
        // An old block without a record counts as being as old as the last one before it that has one.
        let record = self.blocks.last_up_to(&start);
        record.is_none_or(|(_, block)| self.head().time_ms.saturating_sub(block.time_ms) >= period)
    }

    /// The first height of the newest period of `base_blocks`; see [`Self::has_elapsed`]. It looks at up to four
    /// times as many records, so it is meant for short periods.
    #[must_use]
    pub fn start_of_last(&self, base_blocks: u64) -> Height {
        let most = self.params().scaled_blocks(base_blocks);
        let spans_period =
            |blocks: &u64| self.has_elapsed(self.height().minus(*blocks), base_blocks);
        self.height().next().minus((base_blocks..most).find(spans_period).unwrap_or(most))
    }

    /// Thins out the records of old blocks, and deletes the oldest with the voting powers of its
    /// heights once neither evidence nor a running job can refer to them.
    pub(crate) fn prune_blocks(&mut self, now: Height, time: TimeMs) {
        let old = now.minus(RECENT_BLOCKS).previous();
        if !old.0.is_multiple_of(self.params().scaled_blocks(OLD_RECORD_SPACING)) {
            self.blocks.remove(&old);
        }
        // The oldest record stands for all heights up to the next one, so it stays until the last
        // of those is no longer needed.
        let mut heights = self.blocks.iter().map(|(height, _)| *height);
        let (Some(oldest), Some(next)) = (heights.next(), heights.next()) else {
            return;
        };
        drop(heights);
        if next <= old
            && self.evidence_expired(next.previous(), now, time)
            && self.oldest_running().is_none_or(|started| next <= started)
        {
            self.blocks.remove(&oldest);
            self.prune_powers(next);
        }
    }
}
