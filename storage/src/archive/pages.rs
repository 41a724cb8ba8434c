//! Knows which pages exist, and fills the gaps between them from the kept blocks. The blocks after the last
//! page are just the last gap.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

use palisade_protocol::archive::{ArchivedBlock, PAGE_BLOCKS_MAX, PAGE_BYTES_TARGET};
use palisade_protocol::codec::encode;
use palisade_protocol::units::TimeMs;

use super::folder::{PageFolder, PageName};
use super::page::hour_of;
use super::{ArchiveError, BlockSource, PageStart, Result, StoredPage};
use crate::chain_index::BlockResults;

/// A page whose blocks have this many bytes is full. Each snapshot writes the open page again, so it is
/// smaller than a reader would accept.
pub(super) const PAGE_BYTES: usize = 1 << 20;
/// The encoding of a block has at least its id.
const BLOCK_BYTES_MIN: usize = 32;
const _: () = assert!(PAGE_BYTES <= PAGE_BYTES_TARGET);
const _: () = assert!(PAGE_BYTES / BLOCK_BYTES_MIN <= PAGE_BLOCKS_MAX);
/// Number of blocks that are added while readers wait.
const BATCH_BLOCKS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ArchiveProgress {
    Finished,
    Unfinished,
}

/// The page to which blocks are being added. It has at least one.
#[derive(Debug)]
struct OpenPage {
    page: StoredPage,
    /// Length of the encodings of its blocks.
    bytes: usize,
    /// The hour of the last header that was added; `None` makes the next block keep its header.
    hour: Option<u64>,
    /// The file that has its first blocks.
    saved: Option<PageName>,
}

impl OpenPage {
    fn new(page: StoredPage, saved: Option<PageName>) -> Self {
        let bytes = page.blocks.iter().map(|block| encode(block).len()).sum();
        Self { page, bytes, hour: None, saved }
    }

    const fn is_full(&self) -> bool {
        self.bytes >= PAGE_BYTES
    }

    /// Adds the next block. The first of each hour keeps its header, so that the ends of a day can be proven
    /// even if no job was decided near them.
    fn push(&mut self, results: &BlockResults, source: &impl BlockSource) {
        let statements = results.statements.to_vec();
        let mut block = ArchivedBlock { id: results.block, header: None, statements };
        let is_new_hour = |time| Some(hour_of(time)) != self.hour;
        // Blocks with statements are the large ones, and need not be read to learn their time.
        if block.time_ms().is_none_or(is_new_hour)
            && let Some(header) = source.header(self.page.end())
            && let Some(time) = header.time_ms().filter(|time| is_new_hour(*time))
        {
            self.hour = Some(hour_of(time));
            block.header = Some(header);
        }
        self.bytes += encode(&block).len();
        self.page.blocks.push(block);
    }
}

#[derive(Debug)]
pub(super) struct Pages {
    folder: PageFolder,
    files: BTreeSet<PageName>,
    /// The files that have not been compared with the history since the start, the oldest first.
    unchecked: Vec<PageName>,
    open: Option<OpenPage>,
    /// Each kept block before this one is in a page.
    next: u64,
    /// The first block that was kept when `next` last moved.
    first_kept: u64,
}

impl Pages {
    pub(super) fn list(folder: PageFolder) -> io::Result<Self> {
        let files = folder.list()?;
        let unchecked = files.iter().copied().collect();
        Ok(Self { folder, files, unchecked, open: None, next: 0, first_kept: 0 })
    }

    /// Adds a few of the kept blocks that are missing among the first `size`.
    pub(super) fn add_batch(
        &mut self,
        source: &impl BlockSource,
        size: u64,
    ) -> Result<ArchiveProgress> {
        let kept = source.indexed_range()?;
        // A rebuild of the chain index has brought earlier blocks back.
        if kept.start < self.first_kept {
            self.next = 0;
        }
        self.first_kept = kept.start;
        self.next = self.next.max(kept.start);
        for _ in 0..BATCH_BLOCKS {
            let is_continued = self.open_page_continues();
            if !is_continued {
                self.next = self.first_missing(self.next);
            }
            if self.next >= size.min(kept.end) {
                return Ok(ArchiveProgress::Finished);
            }
            if !is_continued {
                self.close()?;
                if !self.reopen(source) {
                    return Ok(ArchiveProgress::Unfinished);
                }
            }
            self.add_next(source)?;
        }
        Ok(ArchiveProgress::Unfinished)
    }

    /// Whether the next block belongs in the open page.
    fn open_page_continues(&self) -> bool {
        let following = self.files.range(PageName::lowest_at(self.next)..).next();
        let is_filed = following.is_some_and(|name| name.first == self.next);
        let fits = |open: &OpenPage| open.page.end() == self.next && !open.is_full();
        !is_filed && self.open.as_ref().is_some_and(fits)
    }

    fn add_next(&mut self, source: &impl BlockSource) -> Result<()> {
        // Waiting for a block that the index has lost would prevent pruning for ever, so it becomes a gap.
        if let Some(results) = source.results(self.next)? {
            let new_page = || StoredPage { before: results.before.clone(), blocks: Vec::new() };
            let open = self.open.get_or_insert_with(|| OpenPage::new(new_page(), None));
            open.push(&results, source);
        }
        self.next += 1;
        Ok(())
    }

    /// Opens the page that ends before the next block, if it has room, so that restarts leave no small files.
    /// Returns false if that page was bad, which changes what is missing.
    fn reopen(&mut self, source: &impl BlockSource) -> bool {
        let Some(name) = self.files.iter().rfind(|name| name.end == self.next).copied() else {
            return true;
        };
        match self.read_checked(name, source) {
            Ok(Some(page)) => {
                self.open = Some(OpenPage::new(page, Some(name))).filter(|open| !open.is_full());
            }
            Ok(None) => return false,
            // A new page does as well, and an unreadable file must not hold up pruning.
            Err(error) => tracing::warn!(file = %name, %error, "storage.statements_not_read"),
        }
        true
    }

    fn close(&mut self) -> io::Result<()> {
        self.save_through(u64::MAX)?;
        self.open = None;
        Ok(())
    }

    /// Saves the open page, if any of the first `size` blocks is only in memory.
    pub(super) fn save_through(&mut self, size: u64) -> io::Result<()> {
        let Some(open) = &mut self.open else {
            return Ok(());
        };
        let saved_end = open.saved.map_or(open.page.before.size(), |name| name.end);
        if saved_end >= size.min(open.page.end()) {
            return Ok(());
        }
        let name = self.folder.write(&open.page)?;
        self.files.insert(name);
        if let Some(shorter) = open.saved.replace(name) {
            self.files.remove(&shorter);
            // A file that stays does no harm.
            drop(self.folder.remove(shorter));
        }
        Ok(())
    }

    /// The names of all files and of the open page, in order.
    fn names(&self) -> impl Iterator<Item = PageName> {
        let open = self.open.as_ref().map(|open| open.page.name());
        let place = open.unwrap_or(PageName::lowest_at(0));
        let earlier = self.files.range(..place).copied();
        earlier.chain(open).chain(self.files.range(place..).copied())
    }

    /// The first block from `index` on that no page has.
    fn first_missing(&self, index: u64) -> u64 {
        let skip =
            |index, name: PageName| if name.blocks().contains(&index) { name.end } else { index };
        self.names().fold(index, skip)
    }

    /// The ranges within `blocks` that no page has, in order.
    pub(super) fn gaps(&self, blocks: Range<u64>) -> Vec<Range<u64>> {
        let mut start = blocks.start;
        let mut gaps = Vec::new();
        for name in self.names().take_while(|name| name.first < blocks.end) {
            gaps.push(start..name.first);
            start = start.max(name.end);
        }
        gaps.push(start..blocks.end);
        gaps.retain(|gap| !gap.is_empty());
        gaps
    }

    /// The first block that [`Self::add_batch`] has yet to look at.
    pub(super) const fn next(&self) -> u64 {
        self.next
    }

    /// Where the page that reaches furthest into `blocks` begins within them.
    pub(super) fn newest_start(&self, blocks: &Range<u64>) -> Option<u64> {
        let parts = self.names().map(|name| name.first.max(blocks.start)..name.end.min(blocks.end));
        let newest = parts
            .filter(|part| !part.is_empty())
            .max_by_key(|part| (part.end, Reverse(part.start)));
        newest.map(|part| part.start)
    }

    /// Counts a file that was written to the folder, and is known to be true.
    pub(super) fn add_file(&mut self, name: PageName) {
        self.files.insert(name);
    }

    /// The page that has `start`, among those that begin within the first `size` blocks.
    pub(super) fn find(&self, start: PageStart, size: u64) -> Result<PageName> {
        let index = match start {
            PageStart::Index(index) => index,
            PageStart::Before(time) => {
                let is_earlier =
                    |name: &PageName| name.first < size && name.time.is_some_and(|it| it < time);
                if let Some(name) = self.names().filter(is_earlier).last() {
                    return Ok(name);
                }
                0
            }
        };
        let candidates = self.names().filter(|name| name.blocks().contains(&index));
        candidates.max_by_key(|name| name.end).ok_or_else(|| self.gap_at(index, size))
    }

    fn gap_at(&self, index: u64, size: u64) -> ArchiveError {
        let start = self.names().map(|name| name.end).filter(|end| *end <= index).max();
        let following = self.names().find(|name| name.first > index);
        ArchiveError::Gap {
            blocks: start.unwrap_or(0)..following.map_or(size, |name| name.first),
            resumes: following.and_then(|name| name.time),
        }
    }

    /// `None` if its file is gone or damaged, and so no longer counts.
    pub(super) fn read(&mut self, name: PageName) -> io::Result<Option<StoredPage>> {
        if let Some(open) = self.open.as_ref().filter(|open| open.page.name() == name) {
            return Ok(Some(open.page.clone()));
        }
        self.read_file(name)
    }

    fn read_file(&mut self, name: PageName) -> io::Result<Option<StoredPage>> {
        let page = self.folder.read(name)?;
        if page.is_none() {
            self.discard(name);
        }
        Ok(page)
    }

    /// As [`Self::read_file`], and also discards a file that contradicts the history.
    fn read_checked(
        &mut self,
        name: PageName,
        source: &impl BlockSource,
    ) -> io::Result<Option<StoredPage>> {
        let Some(mut page) = self.read_file(name)? else {
            return Ok(None);
        };
        if source.checkpoint(name.end).is_none_or(|it| page.leads_to(it)) {
            return Ok(Some(page));
        }
        // A node whose rules differed from the chain's has halted after one block with other statements. The
        // blocks before that are right, and may be pruned.
        page.truncate(name.end - 1);
        if !page.blocks.is_empty()
            && source.checkpoint(page.end()).is_some_and(|it| page.leads_to(it))
        {
            self.files.insert(self.folder.write(&page)?);
        }
        self.discard(name);
        Ok(None)
    }

    fn discard(&mut self, name: PageName) {
        tracing::warn!(file = %name, "storage.statements_damaged");
        self.folder.set_aside(name);
        self.files.remove(&name);
        self.next = self.next.min(name.first);
        if let Some(open) = &mut self.open {
            open.saved.take_if(|saved| *saved == name);
        }
    }

    pub(super) fn check_next(&mut self, source: &impl BlockSource) -> io::Result<()> {
        if let Some(name) = self.unchecked.pop().filter(|name| self.files.contains(name)) {
            self.read_checked(name, source)?;
        }
        Ok(())
    }

    /// The number of blocks that are known to be older than `time`. A name tells only when its page begins,
    /// so a block is old once a later page is.
    pub(super) fn blocks_older_than(&self, time: TimeMs) -> u64 {
        let old = self.names().filter(|name| name.time.is_some_and(|it| it <= time));
        old.last().map_or(0, |name| name.first)
    }

    pub(super) fn expire(&mut self, time: TimeMs, size: u64) -> io::Result<()> {
        let end = self.blocks_older_than(time).min(size);
        let expired: Vec<_> = self.files.iter().filter(|name| name.end <= end).copied().collect();
        for name in expired {
            self.folder.remove(name)?;
            self.files.remove(&name);
        }
        Ok(())
    }
}
