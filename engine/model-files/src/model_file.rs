//! [`ModelFile`]: the bytes of a model, which may be more than fit into memory.

use std::fmt;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::{CHUNK_BYTES, FileDigest};
use sha2::{Digest as _, Sha256};

/// An open file, or bytes in memory. Clones share them, and can read from several threads.
///
/// The length is fixed when the file is opened. If the file shrinks afterwards, reads fail.
#[derive(Clone)]
pub struct ModelFile {
    content: Arc<FileContent>,
    length: u64,
}

enum FileContent {
    Disk(File),
    Memory(Vec<u8>),
}

impl fmt::Debug for ModelFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ModelFile").field("length", &self.length).finish_non_exhaustive()
    }
}

impl From<Vec<u8>> for ModelFile {
    fn from(bytes: Vec<u8>) -> Self {
        Self { length: bytes.len() as u64, content: Arc::new(FileContent::Memory(bytes)) }
    }
}

impl ModelFile {
    /// Opens a file without reading it.
    ///
    /// # Errors
    /// If it cannot be opened, or is not a regular file.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        Self::from_file(File::open(path)?)
    }

    /// Takes a file that is open for reading. Its position is neither used nor changed.
    ///
    /// # Errors
    /// If it is not a regular file.
    pub fn from_file(file: File) -> io::Result<Self> {
        let metadata = file.metadata()?;
        if !metadata.is_file() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a regular file"));
        }
        Ok(Self { content: Arc::new(FileContent::Disk(file)), length: metadata.len() })
    }

    /// The length in bytes.
    #[must_use]
    pub const fn len(&self) -> u64 {
        self.length
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Reads `length` bytes from `offset` on, or fewer at the end of the file.
    ///
    /// # Errors
    /// If reading fails.
    pub fn read_at(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length.min(self.bytes_after(offset))];
        self.fill(offset, &mut bytes)?;
        Ok(bytes)
    }

    /// Reads the whole file into memory, which suits only small models.
    ///
    /// # Errors
    /// If reading fails.
    pub fn to_vec(&self) -> io::Result<Vec<u8>> {
        self.read_at(0, usize::MAX)
    }

    /// An unbuffered reader with a position of its own, at the start of the file.
    #[must_use]
    pub fn reader(&self) -> ModelReader {
        ModelReader { file: self.clone(), position: 0 }
    }

    /// Hashes the file and its chunks in one pass. `progress` gets the number of bytes read so far.
    ///
    /// # Errors
    /// If reading fails.
    pub fn digest(&self, mut progress: impl FnMut(u64)) -> io::Result<FileDigest> {
        let mut whole = Sha256::new();
        let mut chunks = Vec::new();
        let mut buffer = vec![0; CHUNK_BYTES];
        for offset in (0..self.length).step_by(CHUNK_BYTES) {
            buffer.truncate(self.bytes_after(offset));
            self.fill(offset, &mut buffer)?;
            whole.update(&buffer);
            chunks.push(sha256(&buffer));
            progress(offset + buffer.len() as u64);
        }
        Ok(FileDigest { sha256: Digest(whole.finalize().into()), size: self.length, chunks })
    }

    /// The open file, unless the bytes are in memory.
    #[must_use]
    pub fn as_file(&self) -> Option<&File> {
        match &*self.content {
            FileContent::Disk(file) => Some(file),
            FileContent::Memory(_) => None,
        }
    }

    fn bytes_after(&self, offset: u64) -> usize {
        usize::try_from(self.length.saturating_sub(offset)).unwrap_or(usize::MAX)
    }

    fn fill(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        match &*self.content {
            FileContent::Disk(file) => file.read_exact_at(buffer, offset),
            FileContent::Memory(bytes) => {
                (&bytes[bytes.len() - self.bytes_after(offset)..]).read_exact(buffer)
            }
        }
    }
}

/// The result of [`ModelFile::reader`].
#[derive(Clone, Debug)]
pub struct ModelReader {
    file: ModelFile,
    position: u64,
}

impl Read for ModelReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = buffer.len().min(self.file.bytes_after(self.position));
        self.file.fill(self.position, &mut buffer[..length])?;
        self.position += length as u64;
        Ok(length)
    }
}

impl Seek for ModelReader {
    fn seek(&mut self, target: SeekFrom) -> io::Result<u64> {
        let position = match target {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(step) => self.file.length.checked_add_signed(step),
            SeekFrom::Current(step) => self.position.checked_add_signed(step),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_on_disk_and_in_memory_read_alike() {
        let bytes: Vec<u8> = (0..251).cycle().take(CHUNK_BYTES + 7).collect();
        let disk = tempfile::tempfile().unwrap();
        disk.write_all_at(&bytes, 0).unwrap();
        for file in [ModelFile::from_file(disk).unwrap(), bytes.clone().into()] {
            assert_eq!(file.digest(drop).unwrap(), FileDigest::of(&bytes));
            assert_eq!(file.read_at(3, 2).unwrap(), [3, 4]);
            assert!(file.read_at(u64::MAX, 2).unwrap().is_empty());
            let mut reader = file.reader();
            let mut tail = Vec::new();
            reader.seek(SeekFrom::End(-7)).unwrap();
            reader.read_to_end(&mut tail).unwrap();
            assert_eq!(tail, bytes[CHUNK_BYTES..]);
        }
    }

    #[test]
    fn offsets_have_64_bits_and_a_truncated_file_is_an_error() {
        let disk = tempfile::tempfile().unwrap();
        disk.write_all_at(b"end", 5 << 30).unwrap();
        let file = ModelFile::from_file(disk.try_clone().unwrap()).unwrap();
        assert_eq!(file.read_at(5 << 30, 9).unwrap(), b"end");
        disk.set_len(1).unwrap();
        assert_eq!(file.digest(drop).unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}
