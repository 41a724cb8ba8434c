//! [`PeriodCheck`]: proves that some statements are all those of a period.
//!
//! The times of blocks rise strictly, also from a chain to its successor, whose genesis has the time of
//! the last block. So one block before the period and one after it enclose all of its blocks.

use palisade_primitives::archive::ArchivePage;
use palisade_primitives::history::Checkpoint;
use palisade_primitives::statement::Statement;
use palisade_primitives::units::TimeMs;
use thiserror::Error;

use crate::headline::date;

/// A range of block times. A job belongs to the block that decided it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Period {
    /// The first time that is included.
    pub start: TimeMs,
    /// The first time that is not. With `None`, the period runs up to the trusted checkpoint.
    pub end: Option<TimeMs>,
}

impl Period {
    pub(super) fn contains(&self, time: TimeMs) -> bool {
        time >= self.start && self.end.is_none_or(|end| time < end)
    }
}

/// Why the statements of a period are not proven.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum PeriodError {
    #[error(
        "the blocks from number {first} on are not those of your checkpoint: something was left \
         out, added or changed"
    )]
    NotInHistory { first: u64 },
    #[error("the blocks from number {first} on do not include number {expected}, which is next")]
    NotNext { first: u64, expected: u64 },
    #[error("the blocks begin at number {first}, and none of them is from before the period")]
    StartUnproven { first: u64 },
    /// The genesis of a successor chain was given an earlier time than its predecessor's last block.
    #[error("block number {index} is not later than those before it, so dates select no range")]
    TimeGoesBack { index: u64 },
    #[error("the blocks from number {next} on have not been checked")]
    Incomplete { next: u64 },
    /// `reached` is the latest time that is proven, if any is.
    #[error("your checkpoint ends too early for the period{}", reached_clause(*.reached))]
    EarlyCheckpoint { reached: Option<TimeMs> },
}

fn reached_clause(reached: Option<TimeMs>) -> String {
    reached.map(|time| format!(": it reaches {}", date(time.0))).unwrap_or_default()
}

/// Checks the pages of an archive, in their order. Anybody may supply them.
#[derive(Clone, Debug)]
pub struct PeriodCheck {
    period: Period,
    trusted: Checkpoint,
    progress: PeriodProgress,
}

#[derive(Clone, Copy, Debug, Default)]
struct PeriodProgress {
    /// The index of the first block that has not been checked.
    next: Option<u64>,
    /// Whether no block of the period can precede those that were checked.
    has_start: bool,
    /// The time of the last block that had one.
    reached: Option<TimeMs>,
}

impl PeriodCheck {
    #[must_use]
    pub fn new(period: Period, trusted: Checkpoint) -> Self {
        Self { period, trusted, progress: PeriodProgress::default() }
    }

    /// The index of the block that the next page must include. With `None`, that page must begin at or
    /// before a block whose header or statement is older than the period, or with the history's first.
    #[must_use]
    pub const fn next_index(&self) -> Option<u64> {
        self.progress.next
    }

    /// The latest time up to which blocks have been checked, for showing progress.
    #[must_use]
    pub const fn reached(&self) -> Option<TimeMs> {
        self.progress.reached
    }

    /// Whether no further page is needed, because the period or the trusted history has ended.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        let has_all_blocks =
            self.progress.has_start && self.progress.next == Some(self.trusted.size);
        has_all_blocks || self.trusted.size == 0 || self.has_passed_end(self.progress)
    }

    fn has_passed_end(&self, progress: PeriodProgress) -> bool {
        progress.reached.zip(self.period.end).is_some_and(|(reached, end)| reached >= end)
    }

    /// Checks a page, and returns those of its statements that are in the period, whoever sent their
    /// jobs. Blocks that an earlier page had are skipped.
    ///
    /// # Errors
    /// If the page is false or out of place. It then counts for nothing, and the page for
    /// [`Self::next_index`] can be asked of another node.
    pub fn add_page(&mut self, page: ArchivePage) -> Result<Vec<Statement>, PeriodError> {
        let outcome = self.read_page(page);
        match outcome {
            Ok((progress, _)) => self.progress = progress,
            // A node may have led us into the middle of the period, by blocks without a time.
            Err(_) if !self.progress.has_start => self.progress = PeriodProgress::default(),
            Err(_) => {}
        }
        outcome.map(|(_, statements)| statements)
    }

    fn read_page(
        &self,
        page: ArchivePage,
    ) -> Result<(PeriodProgress, Vec<Statement>), PeriodError> {
        let first = page.before.size();
        if !page.is_part_of(&self.trusted) {
            return Err(PeriodError::NotInHistory { first });
        }
        let last = page.path.index;
        let expected = self.progress.next.unwrap_or(first);
        // A page can be true and still leave out blocks before it.
        if !(first..=last).contains(&expected) {
            return Err(PeriodError::NotNext { first, expected });
        }

        let mut progress = self.progress;
        // Nothing precedes the first block, so no earlier time is needed to prove the start.
        progress.has_start |= expected == 0;
        let mut statements = Vec::new();
        for (index, block) in (first..=last).zip(page.blocks) {
            if index < expected || self.has_passed_end(progress) {
                continue;
            }
            progress.next = Some(index.saturating_add(1));
            // A block without a time has no statements, so it can hide no job.
            let Some(time) = block.time_ms() else { continue };
            if progress.reached.is_some_and(|reached| time <= reached) {
                return Err(PeriodError::TimeGoesBack { index });
            }
            progress.reached = Some(time);
            progress.has_start |= time < self.period.start;
            if !progress.has_start {
                return Err(PeriodError::StartUnproven { first });
            }
            if self.period.contains(time) {
                statements.extend(block.statements);
            }
        }
        if !progress.has_start && progress.next == Some(self.trusted.size) {
            return Err(PeriodError::StartUnproven { first });
        }
        Ok((progress, statements))
    }

    /// Concludes that the statements which [`Self::add_page`] has returned are all those of the period.
    ///
    /// # Errors
    /// If pages are missing, or if the checkpoint is not shown to pass the period's end. A period
    /// without an end must at least have begun, or an old checkpoint would make any audit clean.
    pub fn finish(&self) -> Result<ProvenPeriod, PeriodError> {
        let PeriodProgress { next, reached, .. } = self.progress;
        if !self.is_complete() {
            return Err(PeriodError::Incomplete { next: next.unwrap_or(0) });
        }
        let needed = self.period.end.unwrap_or(self.period.start);
        let latest = reached.filter(|time| *time >= needed);
        let latest = latest.ok_or(PeriodError::EarlyCheckpoint { reached })?;
        let end = self.period.end.unwrap_or(latest.saturating_add(TimeMs(1)));
        Ok(ProvenPeriod { period: self.period, end, checkpoint: self.trusted })
    }
}

/// A period of which all statements have been seen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProvenPeriod {
    period: Period,
    end: TimeMs,
    checkpoint: Checkpoint,
}

impl ProvenPeriod {
    /// The period as the auditor has asked for it.
    #[must_use]
    pub const fn period(&self) -> Period {
        self.period
    }

    /// The first time that is not proven to be covered: the period's own end, or else the millisecond
    /// after the checkpoint's last block with a known time.
    #[must_use]
    pub const fn end(&self) -> TimeMs {
        self.end
    }

    #[must_use]
    pub const fn checkpoint(&self) -> Checkpoint {
        self.checkpoint
    }

    /// Whether a true statement of this time, in the block with this index, was among those seen.
    pub(super) fn covers(&self, time: TimeMs, block_index: u64) -> bool {
        let is_before_checkpoint = block_index < self.checkpoint.size;
        self.period.contains(time) && (time < self.end || is_before_checkpoint)
    }
}
