//! Record files: the crash-safe, append-only log format that the write-ahead log, the block log,
//! the evidence log, the audit log and the attestations share.
//!
//! A record file is a directory of segments: preallocated files that are numbered by an `ordinal`.
//! Records are appended to the active segment; earlier segments are closed (sealed). Each record
//! has a checksum and a sequence number (`seq`).
//!
//! [`mod@format`] encodes records, [`recovery`] finds the valid ones after a crash, and [`log`] appends
//! them.

mod check;
mod error;
mod fold;
pub mod format;
pub mod log;
mod readback;
pub mod recovery;
mod salvage;
mod segments;
pub(crate) mod summary;

pub use check::Damage;
pub(crate) use check::read_undamaged;
pub(crate) use fold::RecordFold;
pub(crate) use readback::{read_records, read_with};
pub(crate) use salvage::last_intact_records;
pub(crate) use segments::{read_record, segment_ordinal, segment_path};
