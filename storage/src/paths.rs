//! Names of the subdirectories of the data directory, and sizes of the segment files into which the
//! append-only logs (`crate::record`) are split.

pub const WAL: &str = "wal";
pub const BLOCKS: &str = "blocks";
pub(crate) const SIGN_STATE: &str = "sign-state";
pub const EVIDENCE: &str = "evidence";
pub const ATTESTATIONS: &str = "attestations";
pub const AUDIT: &str = "audit";
pub const STATE: &str = "state";
pub(crate) const SNAPSHOTS: &str = "snapshots";
/// Directory of the block headers at which the validator set changed (`crate::set_changes`).
pub(crate) const HEADERS: &str = "headers";
pub(crate) const BLOBS: &str = "blobs";
pub const INPUTS: &str = "inputs";

/// Segment size of the evidence log, which grows slowly.
pub(crate) const SMALL_SEGMENT_BYTES: u64 = 1 << 20;

/// Segment sizes of the large record files, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentSizes {
    pub wal: u64,
    pub blocks: u64,
    pub audit: u64,
    pub attestations: u64,
}

impl Default for SegmentSizes {
    fn default() -> Self {
        Self { wal: 16 << 20, blocks: 64 << 20, audit: 16 << 20, attestations: 8 << 20 }
    }
}

impl SegmentSizes {
    /// Small segments for local test networks: their nodes share a disk, and each segment is filled with zeroes
    /// before use.
    #[must_use]
    pub const fn local() -> Self {
        Self { wal: 4 << 20, blocks: 8 << 20, audit: 1 << 20, attestations: 1 << 20 }
    }
}
