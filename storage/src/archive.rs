//! The [archive](palisade_protocol::archive): the id and the statements of each block, which outlast the
//! block, so that an auditor can list the jobs of a period long after it was pruned.
//!
//! ```text
//! statements/<first>-<end>-<time>   a page: the blocks first..end of the history, from this time on
//! ```
//! Blocks are numbered by their index in the history, so the pages of a predecessor stay valid on its
//! successor. A file is never changed, and pages may overlap, so files of other nodes can be added.
//!
//! Commits do not wait for this module. The history thread copies new blocks from the chain index to the
//! *open page* in memory. That is saved when it is full, before a snapshot is written or blocks are
//! pruned, and at shutdown, so whatever a crash takes from it is still in the index. A file that is damaged
//! or contradicts the history is set aside, and is written again as far as its blocks are kept.

mod folder;
mod page;
mod pages;
mod stopped;
#[cfg(test)]
mod tests;

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use palisade_clock::Deadline;
use palisade_protocol::archive::EncodedHeader;
use palisade_protocol::block::HEADER_BYTES;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::{Height, TimeMs};

use crate::blocks::BlockReader;
use crate::chain_index::BlockResults;
use crate::kv::StoreError;
use folder::PageFolder;
pub(crate) use folder::files_to_copy;
pub(crate) use page::StoredPage;
use pages::{ArchiveProgress, Pages};
pub use stopped::{StoppedBlocks, carry_over};

/// How long a read adds new blocks to the archive before it looks for its page.
const CATCH_UP_TIME_MAX: Duration = Duration::from_millis(200);
/// How many damaged files one read replaces or passes over.
const READ_ATTEMPTS: usize = 3;

/// Where a reader wants a page to begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageStart {
    /// At the block with this index in the history.
    Index(u64),
    /// At the last block whose statements or header show an earlier time, or else at the first block of the
    /// history.
    Before(TimeMs),
}

/// Why the archive cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// The archive lacks the blocks with these indexes. `resumes` is the time of the next one that it has.
    #[error("the statements of the blocks {} to {} of the history are missing", blocks.start, blocks.end - 1)]
    Gap { blocks: Range<u64>, resumes: Option<TimeMs> },
    /// Kept blocks are still being added, as after the first start with many of them.
    #[error("the statements of the kept blocks are still being copied")]
    Behind,
    #[error(transparent)]
    Index(#[from] StoreError),
    #[error("cannot use the files of statements: {0}")]
    Io(#[from] io::Error),
}

type Result<T> = std::result::Result<T, ArchiveError>;

/// What a node knows without its archive. Blocks are named by their index in the history.
pub(crate) trait BlockSource {
    /// The blocks that the chain index has.
    fn indexed_range(&self) -> Result<Range<u64>>;

    /// `None` if the block is not kept.
    fn results(&self, index: u64) -> Result<Option<BlockResults>>;

    /// `None` if the block is not kept or cannot be read.
    fn header(&self, index: u64) -> Option<EncodedHeader>;

    /// The true checkpoint of `size` blocks; `None` if the node cannot tell.
    fn checkpoint(&self, size: u64) -> Option<Checkpoint>;
}

/// The header of a block in the block log, if that can be read.
pub(crate) fn header_in(log: &BlockReader, height: Height) -> Option<EncodedHeader> {
    let stored = log.block(height).ok()??;
    let header = EncodedHeader(stored.block.get(..HEADER_BYTES)?.to_vec());
    // A page with a header of another block would make this node look like a liar.
    (header.id() == stored.id).then_some(header)
}

/// The pages of one folder. All methods may block on the disk.
#[derive(Debug)]
pub(crate) struct Archive(Mutex<Pages>);

impl Archive {
    /// Lists the pages in `dir`, which need not exist. Files that are added later count after the next call.
    pub(crate) fn open(dir: PathBuf) -> io::Result<Self> {
        Ok(Self(Mutex::new(Pages::list(PageFolder(dir))?)))
    }

    fn pages(&self) -> MutexGuard<'_, Pages> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the kept blocks that are missing among the first `size`.
    ///
    /// # Errors
    /// [`ArchiveError::Behind`] if that takes longer than `limit`. The next call continues.
    pub(crate) fn extend(
        &self,
        source: &impl BlockSource,
        size: u64,
        limit: Duration,
    ) -> Result<()> {
        let deadline = Deadline::after(limit);
        while self.pages().add_batch(source, size)? == ArchiveProgress::Unfinished {
            if deadline.passed() {
                return Err(ArchiveError::Behind);
            }
        }
        Ok(())
    }

    /// As [`Self::extend`], and makes those blocks durable, so that the chain index may lose them. If they
    /// are durable already, nothing is written, so a node with a full disk can still prune.
    pub(crate) fn preserve(
        &self,
        source: &impl BlockSource,
        size: u64,
        limit: Duration,
    ) -> Result<()> {
        self.extend(source, size, limit)?;
        Ok(self.pages().save_through(size)?)
    }

    /// The blocks from `start` to the end of their page, as far as they are among the first `size`. That must
    /// not be 0, and an index must be below it.
    pub(crate) fn read(
        &self,
        source: &impl BlockSource,
        start: PageStart,
        size: u64,
    ) -> Result<StoredPage> {
        for _ in 0..READ_ATTEMPTS {
            // A failure to write must not keep a reader from the pages that exist.
            let extended = self.extend(source, size, CATCH_UP_TIME_MAX);
            let mut pages = self.pages();
            let name = pages.find(start, size).map_err(|gap| extended.err().unwrap_or(gap))?;
            if let Some(page) = pages.read(name)? {
                drop(pages);
                return Ok(page.cut(start, size));
            }
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, "several files are damaged").into())
    }

    /// The number of blocks that are missing between pages. Those before the first page do not count,
    /// because every node that has joined later or deletes old statements lacks them.
    pub(crate) fn gap_blocks(&self) -> u64 {
        self.pages().gap_blocks()
    }

    /// Compares one file with the history, the newest first, until each has had its turn. Damage is best
    /// found while its blocks are kept, or a backup is.
    pub(crate) fn check_next(&self, source: &impl BlockSource) -> Result<()> {
        Ok(self.pages().check_next(source)?)
    }

    /// Deletes the pages whose blocks are all older than `time`, and all among the first `size`.
    pub(crate) fn expire(&self, time: TimeMs, size: u64) -> Result<()> {
        Ok(self.pages().expire(time, size)?)
    }
}
