//! Index of the block log: the position of each block.
//!
//! The block log is split into segment files. A closed segment is no longer appended to, and has a
//! summary file (`record::summary`). The positions of its blocks are kept in that summary and not
//! in memory, so memory use and startup time grow only with the number of segments:
//!
//! ```text
//! summary: [height u64][id 32][runs u32]([first u64][last u64])..[offset u32]..
//! ```
//! The fields are the highest block, the heights as ranges ("runs"), and the offset of each block by ascending
//! height.

use std::collections::BTreeMap;

use palisade_protocol::units::Height;

use super::heights::HeightSet;
use super::{Tip, decode_prefix, take_tip};
use crate::record::RecordFold;
use crate::record::format::{LogRecord, take_array};
use crate::record::log::RecordPosition;

const TIP_BYTES: usize = 8 + 32;
const RUN_COUNT_BYTES: usize = 4;
const RUN_BYTES: usize = 16;
const OFFSET_BYTES: usize = 4;

/// Result of a look-up: the position of a block, or the place in a summary that stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BlockLocation {
    /// The segment has no summary yet, so the position is in memory.
    Known(RecordPosition),
    /// The summary of the segment holds the block's offset.
    InSummary {
        ordinal: u32,
        /// Byte position of the block's `offset` field within the summary.
        at: usize,
    },
}

/// A segment whose block positions are in its summary.
#[derive(Debug)]
struct ClosedSegment {
    ordinal: u32,
    heights: HeightSet,
}

/// Index of the block log by height.
#[derive(Debug, Default)]
pub(super) struct BlockIndex {
    /// Positions of the blocks in segments without a summary.
    open: BTreeMap<Height, RecordPosition>,
    /// The highest block of each segment without a summary, by segment number.
    highest: BTreeMap<u32, Tip>,
    closed: Vec<ClosedSegment>,
    /// The heights of all blocks, in open and closed segments.
    heights: HeightSet,
    tip: Option<Tip>,
}

impl BlockIndex {
    /// Adds a block. Its height is new, because `BlockLog::append` writes no height twice.
    pub(super) fn insert(&mut self, block: Tip, at: RecordPosition) {
        self.open.insert(block.height, at);
        self.heights.insert(block.height);
        let highest = self.highest.entry(at.ordinal).or_insert(block);
        *highest = higher(*highest, block);
        self.tip = Some(self.tip.map_or(block, |tip| higher(tip, block)));
    }

    pub(super) fn find(&self, height: Height) -> Option<BlockLocation> {
        if let Some(at) = self.open.get(&height) {
            return Some(BlockLocation::Known(*at));
        }
        self.closed.iter().rev().find_map(|segment| {
            let index = usize::try_from(segment.heights.index_of(height)?).ok()?;
            let runs = segment.heights.runs().count();
            Some(BlockLocation::InSummary {
                ordinal: segment.ordinal,
                at: TIP_BYTES + RUN_COUNT_BYTES + runs * RUN_BYTES + index * OFFSET_BYTES,
            })
        })
    }

    pub(super) const fn heights(&self) -> &HeightSet {
        &self.heights
    }

    pub(super) const fn tip(&self) -> Option<Tip> {
        self.tip
    }

    /// The closed segments whose blocks are all below `height`, as pairs of segment number and
    /// highest height.
    pub(super) fn closed_below(&self, height: Height) -> Vec<(u32, Height)> {
        let closed = self
            .closed
            .iter()
            .filter_map(|segment| Some((segment.ordinal, segment.heights.highest()?)));
        closed.filter(|(_, highest)| *highest < height).collect()
    }

    /// Removes a closed segment and its heights. Each height is stored in only one segment.
    pub(super) fn remove_closed(&mut self, ordinal: u32) {
        let heights = &mut self.heights;
        self.closed.retain(|segment| {
            if segment.ordinal != ordinal {
                return true;
            }
            for (first, last) in segment.heights.runs() {
                heights.remove_run(first, last);
            }
            false
        });
    }

    /// Numbers of the segments below `ordinal` that have no summary yet.
    pub(super) fn unsummarized_before(&self, ordinal: u32) -> Vec<u32> {
        let before = self.highest.range(..ordinal);
        before.map(|(ordinal, _)| *ordinal).collect()
    }
}

const fn higher(a: Tip, b: Tip) -> Tip {
    if b.height.0 >= a.height.0 { b } else { a }
}

impl RecordFold for BlockIndex {
    fn add_record(&mut self, at: RecordPosition, record: &LogRecord<'_>) {
        if let Some(block) = decode_prefix(record.payload) {
            self.insert(block, at);
        }
    }

    fn close_segment(&mut self, ordinal: u32, store: &dyn Fn(&[u8]) -> bool) {
        let Some(highest) = self.highest.get(&ordinal) else {
            return;
        };
        let mut heights = HeightSet::default();
        let mut offsets = Vec::new();
        for (height, at) in self.open.iter().filter(|(_, at)| at.ordinal == ordinal) {
            heights.insert(*height);
            // Segments are shorter than 4 GiB. A block beyond that would be reported as damaged.
            let offset = u32::try_from(at.offset).unwrap_or(u32::MAX);
            offsets.extend_from_slice(&offset.to_be_bytes());
        }
        let mut summary = highest.height.0.to_be_bytes().to_vec();
        summary.extend_from_slice(highest.id.as_bytes());
        let runs = u32::try_from(heights.runs().count()).unwrap_or(u32::MAX);
        summary.extend_from_slice(&runs.to_be_bytes());
        for (first, last) in heights.runs() {
            summary.extend_from_slice(&first.to_be_bytes());
            summary.extend_from_slice(&last.to_be_bytes());
        }
        summary.extend_from_slice(&offsets);
        if store(&summary) {
            self.open.retain(|_, at| at.ordinal != ordinal);
            self.highest.remove(&ordinal);
            self.closed.push(ClosedSegment { ordinal, heights });
        }
    }

    fn restore_segment(&mut self, ordinal: u32, summary: &[u8]) -> bool {
        let Some((highest, heights)) = decode(summary) else {
            return false;
        };
        for (first, last) in heights.runs() {
            self.heights.insert_run(first, last);
        }
        self.tip = Some(self.tip.map_or(highest, |tip| higher(tip, highest)));
        self.closed.push(ClosedSegment { ordinal, heights });
        true
    }
}

/// Decodes the highest block and the heights from a summary. The offsets are not read.
fn decode(mut summary: &[u8]) -> Option<(Tip, HeightSet)> {
    let highest = take_tip(&mut summary)?;
    let runs = u32::from_be_bytes(take_array(&mut summary)?);
    let mut heights = HeightSet::default();
    for _ in 0..runs {
        let first = u64::from_be_bytes(take_array(&mut summary)?);
        let last = u64::from_be_bytes(take_array(&mut summary)?);
        heights.insert_run(first, last);
    }
    Some((highest, heights))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use palisade_protocol::digest::{BlockId, sha256};
    use proptest::prelude::*;

    use super::*;
    use crate::record::format::array_at;

    fn tip(height: u64) -> Tip {
        Tip { height: Height(height), id: BlockId(sha256(&height.to_be_bytes())) }
    }

    /// Looks up the position of a block, and reads it from the summary if the segment is closed.
    fn position_of(
        index: &BlockIndex,
        summaries: &BTreeMap<u32, Vec<u8>>,
        height: u64,
    ) -> Option<RecordPosition> {
        match index.find(Height(height))? {
            BlockLocation::Known(at) => Some(at),
            BlockLocation::InSummary { ordinal, at } => Some(RecordPosition {
                ordinal,
                offset: u32::from_be_bytes(array_at(&summaries[&ordinal], at).unwrap()).into(),
            }),
        }
    }

    proptest! {
        /// Goal: look-ups give the same results whichever segments are closed, and after the index
        /// is restored from summaries. Method: compare both indexes with a `BTreeMap`.
        #[test]
        fn closed_segments_change_nothing(
            segments in prop::collection::vec((1..300_u64, 1..40_u64), 1..6),
            closed in 0..6_u32,
        ) {
            let mut index = BlockIndex::default();
            let mut restored = BlockIndex::default();
            let mut model = BTreeMap::new();
            for (ordinal, (first, length)) in (0..).zip(segments) {
                for height in first..first + length {
                    if model.contains_key(&height) {
                        continue;
                    }
                    let at = RecordPosition { ordinal, offset: height * 7 };
                    index.insert(tip(height), at);
                    model.insert(height, at);
                }
            }
            let summaries = RefCell::new(BTreeMap::new());
            for ordinal in index.unsummarized_before(closed) {
                index.close_segment(ordinal, &|bytes| {
                    summaries.borrow_mut().insert(ordinal, bytes.to_vec());
                    true
                });
            }
            let summaries = summaries.into_inner();
            for (ordinal, bytes) in &summaries {
                prop_assert!(restored.restore_segment(*ordinal, bytes));
            }
            let open = model.iter().filter(|(_, at)| !summaries.contains_key(&at.ordinal));
            for (height, at) in open {
                restored.insert(tip(*height), *at);
            }
            prop_assert_eq!(index.unsummarized_before(closed), Vec::<u32>::new());
            for index in [index, restored] {
                for height in 0..350 {
                    let position = position_of(&index, &summaries, height);
                    prop_assert_eq!(position, model.get(&height).copied());
                }
                prop_assert_eq!(index.tip(), model.keys().next_back().copied().map(tip));
                let heights = index.heights().runs().flat_map(|(first, last)| first..=last);
                prop_assert!(heights.eq(model.keys().copied()));
            }
        }
    }
}
