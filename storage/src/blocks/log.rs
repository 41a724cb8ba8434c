//! The writing side of the block log. The journal thread appends committed blocks here and makes
//! them durable; other threads read them through a [`BlockReader`].

use std::path::Path;
use std::sync::Arc;

use palisade_protocol::digest::ChainId;

use super::index::BlockIndex;
use super::{
    BlockLogError, BlockLogReport, BlockReader, CommittedBlock, RECORD_BLOCK, Tip, log_config,
};
use crate::file_system::FileSystem;
use crate::record::RecordFold as _;
use crate::record::log::{LogError, RecordLog, RecordPosition};

/// The block log, open for appending.
#[derive(Debug)]
pub struct BlockLog {
    log: RecordLog,
    reader: BlockReader,
    /// Blocks that are appended but not durable yet, and so not readable.
    pending: Vec<(Tip, RecordPosition)>,
    /// Number of blocks after which a segment is closed.
    segment_blocks_max: u64,
}

impl BlockLog {
    /// Opens the block log.
    ///
    /// # Errors
    /// When its files cannot be read or repaired.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        chain: ChainId,
        segment_bytes: u64,
    ) -> Result<(Self, BlockLogReport), LogError> {
        let config = log_config(dir, chain, segment_bytes);
        let (log, index, report) =
            RecordLog::open_folding(fs, config.clone(), BlockIndex::default)?;
        let reader = BlockReader::new(config, index);
        let report = BlockLogReport {
            tail_zeroed: report.tail_zeroed,
            set_aside: report.set_aside,
            segments_read: report.segments_read,
        };
        Ok((Self { log, reader, pending: Vec::new(), segment_blocks_max: u64::MAX }, report))
    }

    /// Closes each segment once it has this many blocks, so that it can be pruned.
    #[must_use]
    pub fn closing_segments_at(self, blocks: u64) -> Self {
        Self { segment_blocks_max: blocks, ..self }
    }

    /// Appends a block; [`BlockLog::sync`] makes it durable and readable. A block that the log holds already is
    /// not written again.
    ///
    /// # Errors
    /// When the log holds a different or a damaged block at this height, the block is too long, or
    /// the log fails. A damaged block can be replaced only after a restart, which renames its
    /// segment to `.bad`.
    pub fn append(&mut self, block: &CommittedBlock) -> Result<(), BlockLogError> {
        let height = block.height;
        let mut pending = self.pending.iter();
        let held = match pending.find(|(unsynced, _)| unsynced.height == height) {
            Some((unsynced, _)) => Some(unsynced.id),
            None => self.reader.stored_id(height)?,
        };
        if let Some(held) = held {
            let offered = block.id;
            // A committed block is final, so another one for its height must never replace it.
            return if held == offered {
                Ok(())
            } else {
                Err(BlockLogError::OtherBlock { height, held, offered })
            };
        }
        if self.log.active_records() >= self.segment_blocks_max {
            self.log.rotate()?;
        }
        let (_, at) = self.log.append(RECORD_BLOCK, &block.encode())?;
        let id = block.id;
        self.pending.push((Tip { height, id }, at));
        Ok(())
    }

    /// Makes every appended block durable and readable, and writes the summaries of segments that
    /// have become full.
    ///
    /// # Errors
    /// When the write or the sync fails.
    pub fn sync(&mut self) -> Result<(), LogError> {
        self.log.sync()?;
        // Indexed only after the sync, so that no reader sees a block that a power cut can still
        // lose.
        let mut index = self.reader.index_mut();
        for (block, at) in self.pending.drain(..) {
            index.insert(block, at);
        }
        for ordinal in index.unsummarized_before(self.log.active_ordinal()) {
            index.close_segment(ordinal, &|summary| self.log.write_summary(ordinal, summary));
        }
        Ok(())
    }

    /// A reader of this log, for other threads.
    #[must_use]
    pub fn reader(&self) -> BlockReader {
        self.reader.clone()
    }
}
