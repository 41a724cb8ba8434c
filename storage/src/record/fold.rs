//! Folding the records of a record file into one value, such as the block index, while the file is
//! read at startup. The records then need not stay in memory.
//!
//! A fold may store a summary of each closed segment (`super::summary`). The next start restores
//! the value from the summary instead of reading the segment.

use super::format::LogRecord;
use super::log::RecordPosition;

/// A value that is built from the records of a file, in order.
pub(crate) trait RecordFold {
    fn add_record(&mut self, at: RecordPosition, record: &LogRecord<'_>);

    /// Called after the last record of a segment, if a later segment has records too. It may pass a
    /// summary of the segment to `store`, which returns whether it was stored.
    fn close_segment(&mut self, _ordinal: u32, _store: &dyn Fn(&[u8]) -> bool) {}

    /// Updates the value from a segment's summary, with the same effect as adding all its records.
    /// Returns `false` and changes nothing if the summary cannot be used.
    fn restore_segment(&mut self, _ordinal: u32, _summary: &[u8]) -> bool {
        false
    }
}

/// A fold that calls the closure `add` for each record, and stores no summaries.
pub(super) struct FnFold<T, F> {
    pub(super) value: T,
    add: F,
}

impl<T, F: Fn(&mut T, RecordPosition, &LogRecord<'_>)> FnFold<T, F> {
    pub(super) const fn new(value: T, add: F) -> Self {
        Self { value, add }
    }
}

impl<T, F: Fn(&mut T, RecordPosition, &LogRecord<'_>)> RecordFold for FnFold<T, F> {
    fn add_record(&mut self, at: RecordPosition, record: &LogRecord<'_>) {
        (self.add)(&mut self.value, at, record);
    }
}
