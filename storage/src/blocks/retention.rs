//! Decides which blocks are old enough to be deleted.

use std::ops::Range;

use palisade_protocol::units::{Height, TimeMs};

/// Which blocks a node keeps. A block is deleted only when it is beyond both limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockRetention {
    /// Number of recent blocks to keep, however old they are.
    pub blocks: u64,
    /// How long a block is kept, by the times in the headers. The host's clock plays no part, so a wrong one
    /// deletes nothing.
    pub time: TimeMs,
}

impl BlockRetention {
    /// The lowest height to keep, of the blocks from `stored.start` up to the newest at `stored.end`.
    ///
    /// `time_of` reads the time of a block. One that cannot be read counts as recent.
    pub(crate) fn first_kept(
        self,
        stored: Range<Height>,
        time_of: impl Fn(Height) -> Option<TimeMs>,
    ) -> Height {
        let newest = time_of(stored.end);
        let age_of = |height| Some(newest?.saturating_sub(time_of(height)?));
        // Times rise with the height, so a binary search finds the first recent block.
        let mut low = stored.start;
        let mut high = stored.end.minus(self.blocks);
        while low < high {
            let middle = Height(low.0.midpoint(high.0));
            if age_of(middle).unwrap_or_default() >= self.time {
                low = middle.next();
            } else {
                high = middle;
            }
        }
        low
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: BlockRetention = BlockRetention { blocks: 10, time: TimeMs(60_000) };
    const STORED: Range<Height> = Height(1)..Height(1_000);

    #[test]
    fn blocks_are_kept_for_the_same_time_at_any_pace() {
        for (block_ms, first) in [(10, 1), (100, 401), (2_000, 971), (60_000, 990)] {
            let time_of = |height: Height| Some(TimeMs(height.0 * block_ms));
            assert_eq!(MINUTE.first_kept(STORED, time_of), Height(first), "{block_ms} ms");
        }
    }

    #[test]
    fn an_unreadable_block_gets_no_recent_one_deleted() {
        for lost in 1..=1_000 {
            let time_of = |height: Height| (height.0 != lost).then_some(TimeMs(height.0 * 100));
            assert!(MINUTE.first_kept(STORED, time_of) <= Height(401), "{lost}");
        }
    }
}
