//! Files with the small inputs of jobs that wait, so that these survive a restart.
//!
//! A file is named by a number, and holds a record for each input:
//!
//! ```text
//! [length u32][SHA-256 of the input][input, in the canonical encoding]
//! ```
//! An input is erased by overwriting all but its length with zeroes, so it need not wait for the other
//! inputs of its file. All methods block.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::PathBuf;

use palisade_fs::sync_dir;
use palisade_protocol::codec::{Canonical, decode_canonical, encode};
use palisade_protocol::digest::{Address, sha256};
use palisade_protocol::job::JobSpec;
use palisade_protocol::limits::SMALL_INPUT_BYTES_MAX;
use palisade_protocol::units::{ByteLen, Height};

use crate::disk;
use crate::durable_file::write_synced;
use crate::record::format::take_array;

/// A file takes no further input once it has this size.
const FULL_BYTES: usize = 16 << 20;
const CHECKSUM_BYTES: usize = 32;
const FILE_BYTES_MAX: usize = FULL_BYTES + 4 + CHECKSUM_BYTES + SavedInput::BYTES_MAX;

/// What identifies the job of an input, and lets the input be verified.
#[derive(Clone, Debug, bincode::Encode, bincode::Decode)]
pub struct InputSubmission {
    pub client: Address,
    pub nonce: u64,
    pub spec: JobSpec,
    /// The last height at which a block can include the job.
    pub valid_until: Height,
}

/// Has no `Debug`, because the input is private.
#[expect(missing_debug_implementations)]
#[derive(bincode::Encode, bincode::Decode)]
pub struct SavedInput {
    pub submission: InputSubmission,
    pub manifest: Vec<u8>,
    pub bundle: Vec<u8>,
}

impl Canonical for SavedInput {
    const BYTES_MAX: usize = SMALL_INPUT_BYTES_MAX + JobSpec::BYTES_MAX + 128;
}

/// The bytes of a file that hold an input and its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InputExtent {
    offset: usize,
    pub bytes: usize,
}

/// The directory of the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InputFiles {
    dir: PathBuf,
    reserve: ByteLen,
}

impl InputFiles {
    /// Files are written only while `reserve` bytes of the disk stay free.
    #[must_use]
    pub const fn new(dir: PathBuf, reserve: ByteLen) -> Self {
        Self { dir, reserve }
    }

    fn path(&self, number: u64) -> PathBuf {
        self.dir.join(number.to_string())
    }

    /// The numbers of the files, in ascending order.
    #[must_use]
    pub fn list(&self) -> Vec<u64> {
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let mut numbers: Vec<u64> =
            entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
        numbers.sort_unstable();
        numbers
    }

    /// The records of a file, with `None` for an input that is erased or damaged.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn read(&self, number: u64) -> io::Result<Vec<(InputExtent, Option<SavedInput>)>> {
        let mut file = Vec::new();
        File::open(self.path(number))?.take(FILE_BYTES_MAX as u64).read_to_end(&mut file)?;
        let decode = |record: &[u8]| {
            let (checksum, input) = record.split_first_chunk::<CHECKSUM_BYTES>()?;
            (sha256(input).0 == *checksum).then(|| decode_canonical(input).ok())?
        };
        let mut rest = file.as_slice();
        let mut records = Vec::new();
        while let Some(length) = take_array(&mut rest).map(u32::from_be_bytes) {
            let offset = file.len() - rest.len();
            // No record is shorter than its checksum, so the rest of the file is damaged.
            let record = Some(length as usize).filter(|length| *length > CHECKSUM_BYTES);
            let record = record.and_then(|length| rest.split_off(..length));
            let record = record.unwrap_or_else(|| std::mem::take(&mut rest));
            records.push((InputExtent { offset, bytes: record.len() }, decode(record)));
        }
        Ok(records)
    }

    /// Writes as many of `inputs` as one file takes, durably, and returns their extents.
    ///
    /// # Errors
    /// If the file would take the reserve, or cannot be written or synced. It may then exist in part.
    pub fn write(
        &self,
        number: u64,
        mut inputs: impl Iterator<Item = SavedInput>,
    ) -> io::Result<Vec<InputExtent>> {
        let mut file = Vec::new();
        let mut extents = Vec::new();
        while file.len() < FULL_BYTES
            && let Some(input) = inputs.next()
        {
            let input = encode(&input);
            let bytes = CHECKSUM_BYTES + input.len();
            file.extend(u32::try_from(bytes).map_err(io::Error::other)?.to_be_bytes());
            extents.push(InputExtent { offset: file.len(), bytes });
            file.extend(sha256(&input).0);
            file.extend(input);
        }
        if !self.dir.exists() {
            DirBuilder::new().mode(0o700).create(&self.dir)?;
            self.dir.parent().map_or(Ok(()), sync_dir)?;
        }
        if !disk::leaves_reserve(&self.dir, file.len() as u64, self.reserve) {
            let text = "less than storage.reserve would stay free";
            return Err(io::Error::new(io::ErrorKind::StorageFull, text));
        }
        write_synced(&self.path(number), &file)?;
        sync_dir(&self.dir).map(|()| extents)
    }

    /// Overwrites inputs with zeroes. Returns whether they are gone.
    #[must_use]
    pub fn erase(&self, number: u64, extents: impl IntoIterator<Item = InputExtent>) -> bool {
        extents.into_iter().all(|InputExtent { offset, bytes }| {
            let file = File::options().write(true).open(self.path(number));
            file.and_then(|file| file.write_all_at(&vec![0; bytes], offset as u64)).is_ok()
        })
    }

    /// Deletes a file. Returns whether it is gone.
    #[must_use]
    pub fn delete(&self, number: u64) -> bool {
        fs::remove_file(self.path(number)).err().is_none_or(|e| e.kind() == io::ErrorKind::NotFound)
    }
}
