//! Names of the subdirectories of the data directory, and sizes of the segment files into which the
//! append-only logs (`crate::record`) are split.

pub const WAL: &str = "wal";
pub const BLOCKS: &str = "blocks";
pub const SIGN_STATE: &str = "sign-state";
pub const EVIDENCE: &str = "evidence";
pub const ATTESTATIONS: &str = "attestations";
pub const AUDIT: &str = "audit";
pub const STATE: &str = "state";
pub const SNAPSHOTS: &str = "snapshots";
pub const HISTORY: &str = "history";
/// The [archive](crate::archive). It is not within [`HISTORY`], because that folder may be published.
pub const STATEMENTS: &str = "statements";
pub const BLOBS: &str = "blobs";
/// Within [`BLOBS`].
pub const MODELS: &str = "models";
pub const INPUTS: &str = "inputs";

/// Segment size of the evidence log, which grows slowly.
pub(crate) const SMALL_SEGMENT_BYTES: u64 = 1 << 20;

/// Bounds of [`SegmentSizes::blocks_max`]. The positions of a segment's blocks are in memory until it
/// is closed.
const SEGMENT_BLOCKS_MIN: u64 = 32;
const SEGMENT_BLOCKS_MAX: u64 = 1 << 16;
/// A block with a few transactions, and its certificate.
const TYPICAL_BLOCK_BYTES: u64 = 2 << 10;
/// Enough for the largest block.
const BLOCK_SEGMENT_BYTES_MIN: u64 = 2 << 20;

/// Segment sizes of the large record files, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentSizes {
    pub wal: u64,
    pub blocks: u64,
    /// Number of blocks after which a segment of the block log is closed, even if it has space left.
    pub blocks_max: u64,
    pub audit: u64,
    pub attestations: u64,
}

impl Default for SegmentSizes {
    fn default() -> Self {
        Self {
            wal: 16 << 20,
            blocks: 64 << 20,
            blocks_max: SEGMENT_BLOCKS_MAX,
            audit: 16 << 20,
            attestations: 8 << 20,
        }
    }
}

impl SegmentSizes {
    /// Small segments for local test networks: their nodes share a disk, and each segment is filled with zeroes
    /// before use.
    #[must_use]
    pub const fn local() -> Self {
        Self {
            wal: 4 << 20,
            blocks: 8 << 20,
            blocks_max: SEGMENT_BLOCKS_MAX,
            audit: 1 << 20,
            attestations: 1 << 20,
        }
    }

    /// The sizes for a node that keeps this many blocks. Pruning deletes whole segments, so a segment
    /// holds at most an eighth of them.
    #[must_use]
    pub fn for_retention(self, blocks_kept: u64) -> Self {
        let blocks_max = (blocks_kept / 8).clamp(SEGMENT_BLOCKS_MIN, self.blocks_max);
        let blocks = (blocks_max * TYPICAL_BLOCK_BYTES).clamp(BLOCK_SEGMENT_BYTES_MIN, self.blocks);
        Self { blocks, blocks_max, ..self }
    }
}
