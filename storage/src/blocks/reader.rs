//! The reading side of the block log: looks up committed blocks by height. Any thread can read
//! while the journal thread appends.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use palisade_protocol::block::split_block;
use palisade_protocol::digest::BlockId;
use palisade_protocol::units::Height;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::index::{BlockIndex, BlockLocation};
use super::{BlockGap, BlockLogError, CertifiedHeader, CommittedBlock, Tip, first_height};
use crate::record::format::decode_record;
use crate::record::log::{LogConfig, RecordPosition};
use crate::record::{read_record, summary};

#[derive(Debug)]
struct ReaderState {
    config: LogConfig,
    index: RwLock<BlockIndex>,
    /// The first height that is kept.
    first: AtomicU64,
    records_read: AtomicU64,
}

/// Reads blocks while another thread appends. Cheap to clone.
#[derive(Clone, Debug)]
pub struct BlockReader {
    state: Arc<ReaderState>,
}

impl BlockReader {
    pub(super) fn new(config: LogConfig, index: BlockIndex) -> Self {
        let index = RwLock::new(index);
        let first = AtomicU64::new(first_height::read(&config.dir).0);
        Self {
            state: Arc::new(ReaderState { config, index, first, records_read: AtomicU64::new(0) }),
        }
    }

    pub(super) fn dir(&self) -> &Path {
        &self.state.config.dir
    }

    pub(super) fn index(&self) -> RwLockReadGuard<'_, BlockIndex> {
        self.state.index.read()
    }

    pub(super) fn index_mut(&self) -> RwLockWriteGuard<'_, BlockIndex> {
        self.state.index.write()
    }

    #[must_use]
    pub fn tip(&self) -> Option<Tip> {
        self.index().tip()
    }

    /// The lowest height whose block this node should have: 1, unless it joined the chain from a
    /// snapshot or has pruned old blocks.
    #[must_use]
    pub fn first(&self) -> Height {
        Height(self.state.first.load(Ordering::Relaxed))
    }

    /// Sets and stores [`Self::first`]. Lower blocks no longer count as missing, but are not
    /// deleted.
    ///
    /// # Errors
    /// When the height cannot be stored.
    pub fn keep_from(&self, first: Height) -> io::Result<()> {
        first_height::write(self.dir(), first)?;
        self.state.first.store(first.0, Ordering::Relaxed);
        Ok(())
    }

    /// The lowest height whose block is actually in the log, which may differ from [`Self::first`].
    #[must_use]
    pub fn lowest(&self) -> Option<Height> {
        self.index().heights().lowest()
    }

    /// Returns the highest height such that the log has all blocks above `from` up to it. Returns
    /// `from` if the block after `from` is missing.
    #[must_use]
    pub fn contiguous_after(&self, from: Height) -> Height {
        self.index().heights().contiguous_after(from)
    }

    /// The missing heights from [`Self::first`] through `tip`, in ascending order.
    #[must_use]
    pub fn gaps_through(&self, tip: Height) -> Vec<BlockGap> {
        self.index().heights().gaps_between(self.first(), tip)
    }

    /// The id of the block at a height; `None` if the block is missing or damaged. The id of the
    /// tip comes from memory, without a check of its record.
    #[must_use]
    pub fn id(&self, height: Height) -> Option<BlockId> {
        match self.tip() {
            Some(tip) if tip.height == height => Some(tip.id),
            _ => self.stored_id(height).ok().flatten(),
        }
    }

    /// Reads the id of a block from its record; `None` if this node does not hold the block.
    pub(super) fn stored_id(&self, height: Height) -> Result<Option<BlockId>, BlockLogError> {
        Ok(self.block(height)?.map(|block| block.id))
    }

    /// Reads a block with its certificate; `None` if this node does not hold it.
    ///
    /// # Errors
    /// When the record is damaged or cannot be read. Damage in a closed segment also invalidates
    /// the segment's summary file, so that the next start repairs the log.
    pub fn block(&self, height: Height) -> Result<Option<CommittedBlock>, BlockLogError> {
        let Some(location) = self.index().find(height) else {
            return Ok(None);
        };
        let failed = |source| BlockLogError::Io { height, source };
        let at = self.position(location).map_err(failed)?;
        let bytes = self.read_record(at).map_err(failed)?;
        let record = decode_record(&bytes, 0, self.state.config.identity.payload_bytes_max);
        let block = record.and_then(|record| CommittedBlock::decode(record.payload));
        if let Some(block) = block.filter(|block| block.height == height) {
            return Ok(Some(block));
        }
        if let BlockLocation::InSummary { ordinal, .. } = location {
            // Without a valid summary, the next start reads the whole segment and finds the damage.
            // The segment is then moved out of the log, and its blocks are fetched again.
            let invalidated = summary::invalidate(self.dir(), ordinal);
            tracing::warn!(%height, ordinal, ?invalidated, "storage.closed_segment_damaged");
        }
        Err(BlockLogError::Damaged { height })
    }

    fn position(&self, location: BlockLocation) -> io::Result<RecordPosition> {
        let (ordinal, at) = match location {
            BlockLocation::Known(position) => return Ok(position),
            BlockLocation::InSummary { ordinal, at } => (ordinal, at),
        };
        let mut offset = [0; 4];
        summary::read_part(self.dir(), ordinal, at, &mut offset)?;
        let offset = u32::from_be_bytes(offset).into();
        Ok(RecordPosition { ordinal, offset })
    }

    /// Reads a block's header and certificate; `None` if this node does not hold it.
    ///
    /// # Errors
    /// When the record is damaged or cannot be read.
    pub fn header(&self, height: Height) -> Result<Option<CertifiedHeader>, BlockLogError> {
        let Some(block) = self.block(height)? else {
            return Ok(None);
        };
        let (header, _) = split_block(&block.block).ok_or(BlockLogError::Damaged { height })?;
        Ok(Some(CertifiedHeader { header: header.to_vec(), certificate: block.certificate }))
    }

    /// Number of block records read since the log was opened.
    #[must_use]
    pub fn records_read(&self) -> u64 {
        self.state.records_read.load(Ordering::Relaxed)
    }

    /// Reads the bytes of the record at a position, without verifying them.
    fn read_record(&self, at: RecordPosition) -> io::Result<Vec<u8>> {
        self.state.records_read.fetch_add(1, Ordering::Relaxed);
        read_record(self.dir(), at, self.state.config.identity.payload_bytes_max)
    }
}
