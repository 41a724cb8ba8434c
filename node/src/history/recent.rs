//! In-memory data about the last blocks: turns and header times.
//! [`super::follow`] updates it. The node uses it to report missed turns and clock drift.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use palisade_protocol::digest::ValidatorId;
use palisade_protocol::limits::BLOCK_TIME_STEP_MS_MAX;

use super::{ProposerTurns, StoredBlock};

/// Number of headers whose times are compared with our clock.
pub(super) const OFFSETS_KEPT: usize = 7;

#[derive(Debug, Default)]
pub(super) struct RecentBlocks {
    /// When the last block was added, and its age at that moment.
    added: Option<(Instant, Duration)>,
    /// Timestamp of the newest header; 0 if there is no block yet.
    pub(super) header_ms: u64,
    /// Our clock when that block was committed.
    committed_ms: u64,
    /// For each of the newest blocks, the header's timestamp minus our clock at the commit.
    offsets_ms: VecDeque<i64>,
    pub(super) turns: BTreeMap<ValidatorId, ProposerTurns>,
}

impl RecentBlocks {
    /// Adds the next block. `committed_ms` is the time when it was committed.
    pub(super) fn add(&mut self, stored: &StoredBlock, committed_ms: u64) {
        let age = Duration::from_millis(palisade_clock::wall().0.saturating_sub(committed_ms));
        self.added = Some((palisade_clock::now(), age));
        self.add_times(stored.block.header.time_ms.0, committed_ms);
    }

    /// A header that looks old says something about our clock only if its block was new. Otherwise its offset
    /// counts as zero. That is so in three cases:
    ///
    /// - It is the first block that this node has.
    /// - Blocks come at more than twice the pace of their timestamps, so the node is catching up.
    /// - Its timestamp is [`BLOCK_TIME_STEP_MS_MAX`] or more after its parent's, so the chain's time is
    ///   catching up after a pause.
    fn add_times(&mut self, header_ms: u64, committed_ms: u64) {
        let header_step_ms = header_ms.saturating_sub(self.header_ms);
        let commit_step_ms = committed_ms.saturating_sub(self.committed_ms);
        let is_new = !self.offsets_ms.is_empty()
            && commit_step_ms >= header_step_ms / 2
            && header_step_ms < BLOCK_TIME_STEP_MS_MAX;
        let offset_ms = signed_difference(header_ms, committed_ms);
        let offset_ms = if is_new { offset_ms } else { offset_ms.max(0) };
        push_bounded(&mut self.offsets_ms, offset_ms, OFFSETS_KEPT);
        self.header_ms = header_ms;
        self.committed_ms = committed_ms;
    }

    pub(super) fn commit_age(&self) -> Option<Duration> {
        self.added.map(|(at, age)| age + at.elapsed())
    }

    /// Estimates how far the validators' clocks are ahead of ours, in milliseconds. A positive
    /// value means that our clock is behind; a value far below zero means that our clock is ahead.
    /// The estimate is the median of `offsets_ms`, because each header
    /// reflects the clock of only one validator.
    pub(super) fn clock_offset_ms(&self) -> i64 {
        let mut offsets: Vec<i64> = self.offsets_ms.iter().copied().collect();
        offsets.sort_unstable();
        offsets.get(offsets.len() / 2).copied().unwrap_or_default()
    }
}

/// Appends an item, and removes the oldest one if there are more than `len_max`.
fn push_bounded<T>(kept: &mut VecDeque<T>, newest: T, len_max: usize) {
    kept.push_back(newest);
    if kept.len() > len_max {
        kept.pop_front();
    }
}

/// `a - b`, saturating at the bounds of `i64`.
fn signed_difference(a: u64, b: u64) -> i64 {
    let distance = i64::try_from(a.abs_diff(b)).unwrap_or(i64::MAX);
    if a < b { -distance } else { distance }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;
    const START_MS: u64 = 10 * HOUR_MS;

    /// The estimate after each of these blocks, which are given by timestamp and time of commit.
    fn estimates(blocks: impl IntoIterator<Item = (u64, u64)>) -> Vec<i64> {
        let mut recent = RecentBlocks::default();
        let estimate = |(header_ms, committed_ms)| {
            recent.add_times(header_ms, committed_ms);
            recent.clock_offset_ms()
        };
        blocks.into_iter().map(estimate).collect()
    }

    /// Twenty blocks after the one at `START_MS`, with these intervals, the first of which is committed late.
    fn blocks(header_step_ms: u64, commit_step_ms: u64, delay_ms: u64) -> Vec<(u64, u64)> {
        let block = |n| (START_MS + n * header_step_ms, START_MS + delay_ms + n * commit_step_ms);
        (1..=20).map(block).collect()
    }

    #[test]
    fn old_blocks_do_not_blame_the_clock() {
        let catching_up = blocks(1_000, 3, HOUR_MS);
        let after_a_pause = blocks(BLOCK_TIME_STEP_MS_MAX, 100, HOUR_MS);
        let after_a_slow_pause = blocks(BLOCK_TIME_STEP_MS_MAX, 40_000, HOUR_MS);
        for blocks in [catching_up, after_a_pause, after_a_slow_pause] {
            assert_eq!(estimates(blocks.clone()), [0; 20], "from a snapshot: {blocks:?}");
            let restarted = [(START_MS, START_MS)].into_iter().chain(blocks.clone());
            assert_eq!(estimates(restarted), [0; 21], "after a restart: {blocks:?}");
        }
    }

    #[test]
    fn a_wrong_clock_is_noticed_in_both_directions() {
        assert_eq!(estimates(blocks(1_000, 1_000, 30_000)).last(), Some(&-30_000));
        // No block is from the future, however fast it has come.
        assert_eq!(estimates(blocks(1_000, 0, 0)).last(), Some(&17_000));
    }
}
