//! Hands the archive of a chain that has stopped for good to its successor.

use std::ops::Range;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use palisade_protocol::archive::EncodedHeader;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::units::Height;

use super::folder::PageFolder;
use super::{Archive, BlockSource, Result, header_in};
use crate::blocks::BlockReader;
use crate::chain_index::{BlockResults, ChainIndex};

/// A stopped node has nothing else to do, so it gets far longer than any number of kept blocks needs.
const COMPLETE_TIME_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The blocks of a stopped node.
#[derive(Debug)]
pub struct StoppedBlocks<'a> {
    pub log: &'a BlockReader,
    pub index: &'a ChainIndex,
    /// The blocks after those of the index, which a crash has kept from reaching it.
    pub replayed: &'a [BlockResults],
    /// Number of blocks that the history has from the chain's predecessors.
    pub inherited_size: u64,
}

impl StoppedBlocks<'_> {
    /// Adds to the archive in `dir` what it lacks of these blocks, as after a crash. A successor cannot do
    /// that, because it has none of them.
    ///
    /// # Errors
    /// When the index cannot be read, or the archive cannot be written.
    pub fn complete_archive(&self, dir: &Path) -> Result<()> {
        Archive::open(dir.to_owned())?.preserve(self, u64::MAX, COMPLETE_TIME_MAX)
    }

    fn height_of(&self, index: u64) -> Height {
        Height((index + 1).saturating_sub(self.inherited_size))
    }
}

impl BlockSource for StoppedBlocks<'_> {
    fn indexed_range(&self) -> Result<Range<u64>> {
        let first = self.index.complete_from(self.log.first())?;
        let indexed_end = self.inherited_size + self.index.last().0;
        let end = self.replayed.last().map_or(indexed_end, |last| last.before.size() + 1);
        Ok(self.inherited_size + first.previous().0..end)
    }

    fn results(&self, index: u64) -> Result<Option<BlockResults>> {
        match self.replayed.iter().find(|results| results.before.size() == index) {
            Some(results) => Ok(Some(results.clone())),
            None => Ok(self.index.block_results(self.height_of(index))?),
        }
    }

    fn header(&self, index: u64) -> Option<EncodedHeader> {
        header_in(self.log, self.height_of(index))
    }

    fn checkpoint(&self, size: u64) -> Option<Checkpoint> {
        Some(Checkpoint::of(&self.results(size).ok()??.before))
    }
}

/// Gives the folder `to` the first `size` blocks of the archive in `from`, which may have later ones that
/// the successor has dropped. The files are linked, so they take no space. It can be repeated.
///
/// # Errors
/// When a file cannot be read or written.
pub fn carry_over(from: &Path, to: &Path, size: u64) -> io::Result<()> {
    let from = PageFolder(from.to_owned());
    let to = PageFolder(to.to_owned());
    to.create()?;
    for name in from.list()?.into_iter().filter(|name| name.first < size) {
        to.remove(name)?;
        if name.end <= size && fs::hard_link(from.path(name), to.path(name)).is_ok() {
            continue;
        }
        match from.read(name)? {
            Some(mut page) => {
                page.truncate(size);
                to.write(&page)?;
            }
            None => tracing::warn!(file = %name, "storage.statements_damaged"),
        }
    }
    palisade_fs::sync_dir(&to.0)
}
