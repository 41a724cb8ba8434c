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
    /// For each of the newest blocks, the header's timestamp minus our clock at the commit.
    offsets_ms: VecDeque<i64>,
    pub(super) turns: BTreeMap<ValidatorId, ProposerTurns>,
}

impl RecentBlocks {
    /// Adds the next block. `committed_ms` is the time when it was committed.
    pub(super) fn add(&mut self, stored: &StoredBlock, committed_ms: u64) {
        let header_ms = stored.block.header.time_ms.0;
        let offset_ms = header_offset_ms(self.header_ms, header_ms, committed_ms);
        push_bounded(&mut self.offsets_ms, offset_ms, OFFSETS_KEPT);
        let age = Duration::from_millis(palisade_clock::wall().0.saturating_sub(committed_ms));
        self.added = Some((palisade_clock::now(), age));
        self.header_ms = header_ms;
    }

    pub(super) fn commit_age(&self) -> Option<Duration> {
        self.added.map(|(at, age)| age + at.elapsed())
    }

    /// Estimates how far the validators' clocks are ahead of ours, in milliseconds. A positive
    /// value means that our clock is behind; a value far below zero means that our clock is ahead
    /// or the blocks were old. The estimate is the median of `offsets_ms`, because each header
    /// reflects the clock of only one validator.
    pub(super) fn clock_offset_ms(&self) -> i64 {
        let mut offsets: Vec<i64> = self.offsets_ms.iter().copied().collect();
        offsets.sort_unstable();
        offsets.get(offsets.len() / 2).copied().unwrap_or_default()
    }
}

/// Returns a header's timestamp minus our clock at the commit of its block.
///
/// A timestamp may exceed its parent's by at most [`BLOCK_TIME_STEP_MS_MAX`]. A header at that cap,
/// as after a pause of the chain, gives only a lower bound for the proposer's clock. A negative
/// offset then proves nothing and counts as zero.
fn header_offset_ms(parent_ms: u64, header_ms: u64, committed_ms: u64) -> i64 {
    let offset_ms = signed_difference(header_ms, committed_ms);
    if header_ms.saturating_sub(parent_ms) == BLOCK_TIME_STEP_MS_MAX {
        offset_ms.max(0)
    } else {
        offset_ms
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

    /// Goal: nodes do not report clock drift after a pause of the chain. The timestamps of
    /// consecutive headers differ by at most a minute, so the first ones after a pause lag behind.
    #[test]
    fn headers_after_a_pause_do_not_indicate_clock_drift() {
        const HOUR_MS: u64 = 3_600_000;
        let paused_at = 10 * HOUR_MS;
        let resumed_at = 11 * HOUR_MS;
        let first = paused_at + BLOCK_TIME_STEP_MS_MAX;
        assert_eq!(header_offset_ms(paused_at, first, resumed_at), 0);
        assert_eq!(header_offset_ms(paused_at, first, first - 700), 700);
        assert_eq!(header_offset_ms(paused_at, paused_at + 500, resumed_at), -3_599_500);
    }
}
