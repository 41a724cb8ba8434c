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
//! or contradicts the history is set aside, and is written again as far as its blocks are kept. Whatever else
//! is missing comes from peers, a whole file at a time, so a crash leaves no part of one.

mod folder;
mod page;
mod pages;
mod stopped;
#[cfg(test)]
mod tests;

use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use palisade_clock::Deadline;
use palisade_protocol::archive::{ArchivePage, EncodedHeader, PAGE_BLOCKS_MAX, PAGE_BYTES_TARGET};
use palisade_protocol::block::split_block;
use palisade_protocol::codec::encode;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::{Height, TimeMs};
use parking_lot::Mutex;

use crate::blocks::BlockReader;
use crate::chain_index::BlockResults;
use crate::kv::StoreError;
use folder::PageFolder;
pub(crate) use folder::{files_to_copy, find_damaged};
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
    /// The only error that is the fault of whoever has sent a page.
    #[error("the page is not one of the blocks {} to {} of the history", blocks.start, blocks.end - 1)]
    FalsePage { blocks: Range<u64> },
    #[error("fetched statements would leave less than twice storage.reserve free")]
    NoSpace,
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
    let header = EncodedHeader(split_block(&stored.block)?.0.to_vec());
    // A page with a header of another block would make this node look like a liar.
    (header.id() == stored.id).then_some(header)
}

/// The pages of one folder. All methods may block on the disk.
#[derive(Debug)]
pub(crate) struct Archive {
    folder: PageFolder,
    pages: Mutex<Pages>,
}

impl Archive {
    /// Lists the pages in `dir`, which need not exist. Files that are added later count after the next call.
    pub(crate) fn open(dir: PathBuf) -> io::Result<Self> {
        let folder = PageFolder(dir);
        Ok(Self { pages: Mutex::new(Pages::list(folder.clone())?), folder })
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
        while self.pages.lock().add_batch(source, size)? == ArchiveProgress::Unfinished {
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
        Ok(self.pages.lock().save_through(size)?)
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
            let mut pages = self.pages.lock();
            let name = pages.find(start, size).map_err(|gap| extended.err().unwrap_or(gap))?;
            if let Some(page) = pages.read(name)? {
                drop(pages);
                return Ok(page.cut(start, size));
            }
        }
        Err(io::Error::new(io::ErrorKind::InvalidData, "several files are damaged").into())
    }

    /// The ranges of blocks whose statements only others can supply, in order. Those that are known to be
    /// older than `expired` do not count, so that nothing is fetched which [`Self::expire`] would delete.
    pub(crate) fn gaps(
        &self,
        source: &impl BlockSource,
        expired: Option<TimeMs>,
    ) -> Result<Vec<Range<u64>>> {
        let kept = source.indexed_range()?;
        let pages = self.pages.lock();
        let start = expired.map_or(0, |time| pages.blocks_older_than(time));
        Ok(pages.gaps(start..pages.next().max(kept.start).min(kept.end)))
    }

    /// The first of `blocks` in the page that has the latest of them; `None` if all are missing.
    pub(crate) fn newest_start(&self, blocks: &Range<u64>) -> Option<u64> {
        self.pages.lock().newest_start(blocks)
    }

    /// Stores a page from anybody durably, if it is a true part of the blocks from `first` to the end of
    /// `trusted`. Returns its blocks.
    ///
    /// Nothing shows that a sender has left out headers. That hides no job from an audit, which then takes the
    /// ends of its period from blocks that are further out.
    pub(crate) fn insert(
        &self,
        page: ArchivePage,
        first: u64,
        trusted: &Checkpoint,
    ) -> Result<Range<u64>> {
        // A longer page may be true, but auditors would refuse it from this node.
        let before_last = page.blocks.iter().rev().skip(1);
        let is_short = page.blocks.len() <= PAGE_BLOCKS_MAX
            && before_last.map(|block| encode(block).len()).sum::<usize>() < PAGE_BYTES_TARGET;
        if !is_short || page.before.size() < first || !page.is_part_of(trusted) {
            return Err(ArchiveError::FalsePage { blocks: first..trusted.size });
        }
        // Readers do not wait for this write.
        let name = self.folder.write(&StoredPage { before: page.before, blocks: page.blocks })?;
        self.pages.lock().add_file(name);
        Ok(name.blocks())
    }

    /// Compares one file with the history, the newest first, until each has had its turn. Damage is best
    /// found while its blocks are kept, or a backup is.
    pub(crate) fn check_next(&self, source: &impl BlockSource) -> Result<()> {
        Ok(self.pages.lock().check_next(source)?)
    }

    /// Deletes the pages whose blocks are all older than `time`, and all among the first `size`.
    pub(crate) fn expire(&self, time: TimeMs, size: u64) -> Result<()> {
        Ok(self.pages.lock().expire(time, size)?)
    }
}
