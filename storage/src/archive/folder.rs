//! The files of the archive. Nothing here compares them with the history.
//!
//! ```text
//! file = version (1 byte) ‖ the page, compressed with LZ4 ‖ CRC-32C of both (4 bytes)
//! ```

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::{fmt, ops};

use palisade_fs::{Access, parent_dir};
use palisade_protocol::codec::{Canonical as _, decode_canonical, encode};
use palisade_protocol::units::TimeMs;

use super::StoredPage;

const FILE_VERSION: u8 = 1;
/// LZ4 makes data that it cannot compress slightly longer.
const FILE_BYTES_MAX: u64 = 2 * StoredPage::BYTES_MAX as u64;
/// Takes the place of the time in the name of a page without statements or headers.
const NO_TIME: &str = "none";

/// What a file's name says, so that a page is found without reading any other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PageName {
    /// Index of its first block.
    pub(super) first: u64,
    /// Index of the block after its last one.
    pub(super) end: u64,
    /// The first time that its statements or headers show.
    pub(super) time: Option<TimeMs>,
}

impl PageName {
    /// The lowest name of a page that begins at this block.
    pub(super) const fn lowest_at(first: u64) -> Self {
        Self { first, end: 0, time: None }
    }

    pub(super) const fn blocks(self) -> ops::Range<u64> {
        self.first..self.end
    }

    fn parse(text: &str) -> Option<Self> {
        let (first, rest) = text.split_once('-')?;
        let (end, time) = rest.split_once('-')?;
        let time = time.parse().ok().map(TimeMs);
        let name = Self { first: first.parse().ok()?, end: end.parse().ok()?, time };
        (name.first < name.end && name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for PageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = self.time.map_or_else(|| NO_TIME.to_owned(), |time| time.0.to_string());
        write!(f, "{:012}-{:012}-{time}", self.first, self.end)
    }
}

#[derive(Clone, Debug)]
pub(super) struct PageFolder(pub(super) PathBuf);

impl PageFolder {
    pub(super) fn path(&self, name: PageName) -> PathBuf {
        self.0.join(name.to_string())
    }

    /// The names of its pages. Other files are ignored.
    pub(super) fn list(&self) -> io::Result<BTreeSet<PageName>> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
            entries => entries?,
        };
        let mut names = BTreeSet::new();
        for entry in entries {
            names.extend(entry?.file_name().to_str().and_then(PageName::parse));
        }
        Ok(names)
    }

    /// `None` if the file is gone or damaged.
    pub(super) fn read(&self, name: PageName) -> io::Result<Option<StoredPage>> {
        let file = match File::open(self.path(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let mut bytes = Vec::new();
        file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(decode_file(&bytes).filter(|page| page.name() == name))
    }

    pub(super) fn create(&self) -> io::Result<()> {
        if !self.0.exists() {
            fs::create_dir_all(&self.0)?;
            palisade_fs::sync_dir(parent_dir(&self.0))?;
        }
        Ok(())
    }

    /// Writes a page durably. Only the node's user can read it, because it shows each member's jobs.
    pub(super) fn write(&self, page: &StoredPage) -> io::Result<PageName> {
        let mut bytes = vec![FILE_VERSION];
        bytes.extend(lz4_flex::block::compress_prepend_size(&encode(page)));
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        let name = page.name();
        self.create()?;
        palisade_fs::replace(&self.path(name), &bytes, Access::Private)?;
        Ok(name)
    }

    pub(super) fn remove(&self, name: PageName) -> io::Result<()> {
        match fs::remove_file(self.path(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Keeps a bad file under a name that is no page's. If that fails, the next start finds it bad again.
    pub(super) fn set_aside(&self, name: PageName) {
        let path = self.path(name);
        drop(fs::rename(&path, path.with_extension("bad")));
    }
}

fn decode_file(bytes: &[u8]) -> Option<StoredPage> {
    let (content, checksum) = bytes.split_last_chunk()?;
    if crc32c::crc32c(content) != u32::from_be_bytes(*checksum) {
        return None;
    }
    let compressed = content.strip_prefix(&[FILE_VERSION])?;
    let (length, compressed) = lz4_flex::block::uncompressed_size(compressed).ok()?;
    if length > StoredPage::BYTES_MAX {
        return None;
    }
    decode_canonical(&lz4_flex::block::decompress(compressed, length).ok()?).ok()
}

/// The names of the pages in `from` that `to` lacks, or has only a part of.
pub(crate) fn files_to_copy(from: &Path, to: &Path) -> io::Result<Vec<String>> {
    let length = |path: PathBuf| fs::metadata(path).ok().map(|file| file.len());
    let is_needed = |name: &String| {
        length(to.join(name)).is_none_or(|copied| Some(copied) < length(from.join(name)))
    };
    let names = PageFolder(from.to_owned()).list()?.into_iter().map(|name| name.to_string());
    Ok(names.filter(is_needed).collect())
}

/// The first page in `dir` that fails its checksum.
pub(crate) fn find_damaged(dir: &Path) -> io::Result<Option<PathBuf>> {
    let folder = PageFolder(dir.to_owned());
    for name in folder.list()? {
        if folder.read(name)?.is_none() {
            return Ok(Some(folder.path(name)));
        }
    }
    Ok(None)
}
