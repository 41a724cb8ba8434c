//! Files with the small inputs of jobs that wait, so that these survive a restart.
//!
//! A file is named by a number, never changes, and holds `SHA-256(list) ‖ list`, where `list` is the
//! canonical encoding of its inputs. All methods block.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use protocol::codec::{Canonical, decode_canonical, encode};
use protocol::digest::{Address, sha256};
use protocol::job::JobSpec;
use protocol::limits::SMALL_INPUT_BYTES_MAX;
use protocol::units::Height;

use crate::durable_file::{sync_dir, write_synced};

/// A file takes no further input once it has this size.
const FULL_BYTES: usize = 16 << 20;
const CHECKSUM_BYTES: usize = 32;

/// What identifies the job of an input, and lets the input be verified.
#[derive(Clone, Debug, bincode::Encode, bincode::Decode)]
pub struct Submission {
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
    pub submission: Submission,
    pub manifest: Vec<u8>,
    pub bundle: Vec<u8>,
}

impl SavedInput {
    /// Length in a file.
    #[must_use]
    pub fn bytes(&self) -> usize {
        encode(&self.submission).len() + self.manifest.len() + self.bundle.len() + 16
    }
}

#[derive(Default, bincode::Encode, bincode::Decode)]
struct List(Vec<SavedInput>);

impl Canonical for List {
    const BYTES_MAX: usize = FULL_BYTES + SMALL_INPUT_BYTES_MAX + JobSpec::BYTES_MAX + 128;
}

/// The directory of the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InputFiles {
    dir: PathBuf,
}

impl InputFiles {
    pub(crate) const fn new(dir: PathBuf) -> Self {
        Self { dir }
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

    /// The inputs in a file; `None` if it is damaged.
    #[must_use]
    pub fn read(&self, number: u64) -> Option<Vec<SavedInput>> {
        let (mut bytes, limit) = (Vec::new(), CHECKSUM_BYTES + List::BYTES_MAX);
        File::open(self.path(number)).ok()?.take(limit as u64).read_to_end(&mut bytes).ok()?;
        let (checksum, list) = bytes.split_first_chunk::<CHECKSUM_BYTES>()?;
        (sha256(list).0 == *checksum).then_some(())?;
        decode_canonical(list).ok().map(|List(inputs)| inputs)
    }

    /// Writes as many of `inputs` as one file takes, durably.
    ///
    /// # Errors
    /// If the file cannot be written or synced. It may then exist in part.
    pub fn write(
        &self,
        number: u64,
        mut inputs: impl Iterator<Item = SavedInput>,
    ) -> io::Result<()> {
        let (mut list, mut bytes) = (List::default(), 0);
        while bytes < FULL_BYTES
            && let Some(input) = inputs.next()
        {
            bytes += input.bytes();
            list.0.push(input);
        }
        if !self.dir.exists() {
            DirBuilder::new().mode(0o700).create(&self.dir)?;
            self.dir.parent().map_or(Ok(()), sync_dir)?;
        }
        let encoded = encode(&list);
        write_synced(&self.path(number), &[&sha256(&encoded).0[..], &encoded].concat())?;
        sync_dir(&self.dir)
    }

    /// Deletes a file. Returns whether it is gone.
    #[must_use]
    pub fn delete(&self, number: u64) -> bool {
        fs::remove_file(self.path(number)).err().is_none_or(|e| e.kind() == io::ErrorKind::NotFound)
    }
}
