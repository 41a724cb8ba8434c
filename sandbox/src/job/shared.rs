//! [`SharedFile`]: read-only memory that many jobs map, such as the packed weights of a model.
//!
//! A descriptor of a shared file could carry messages between jobs, through its mode, times and locks.
//! The program therefore exchanges it for a mapping with [`map_shared`] before it reads untrusted
//! data, and only the profile `runner`, whose filter allows none of these calls, gets one.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::{Arc, OnceLock};

use super::input::SealedInput;
use crate::sys;

/// The first mapping of this process, which the attacks of the suite aim at.
static MAPPED: OnceLock<&'static [u8]> = OnceLock::new();

/// A sealed memory file: nobody can change its content or length. Its memory is freed when the last
/// clone is dropped and the last job that maps it has ended.
#[derive(Debug, Clone)]
pub struct SharedFile {
    file: Arc<File>,
    bytes: u64,
}

impl SharedFile {
    /// Creates a file with these bytes. [`Slot::convert`](crate::Slot::convert) creates one from the
    /// output of a job.
    ///
    /// # Errors
    /// If there is not enough memory.
    pub fn new(bytes: &[u8]) -> io::Result<Self> {
        let mut file = Self::unsealed()?;
        file.write_all(bytes)?;
        Self::seal(file)
    }

    pub(crate) fn unsealed() -> io::Result<File> {
        sys::memfd("shared").map(File::from).map_err(io::Error::from_raw_os_error)
    }

    pub(crate) fn seal(file: File) -> io::Result<Self> {
        sys::seal_memfd(&file).map_err(io::Error::from_raw_os_error)?;
        let bytes = file.metadata()?.len();
        sys::collapse_to_huge_pages(file.as_fd(), bytes);
        Ok(Self { file: Arc::new(file), bytes })
    }

    /// The length of the file.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The file as an input of one job.
    ///
    /// # Errors
    /// If this process has too many open files.
    pub fn input(&self) -> io::Result<SealedInput> {
        SealedInput::shared(&self.file)
    }
}

/// Maps an inherited [`SharedFile`] for the rest of this process's life, and closes its descriptor.
/// The mapping begins at a page boundary.
///
/// # Errors
/// If the file is not sealed, or cannot be mapped.
pub fn map_shared(file: OwnedFd) -> io::Result<&'static [u8]> {
    let mapping = sys::map_sealed(file.as_fd()).map_err(io::Error::from_raw_os_error)?;
    MAPPED.get_or_init(|| mapping);
    Ok(mapping)
}

pub(crate) fn mapped() -> Option<&'static [u8]> {
    MAPPED.get().copied()
}
