//! Input files of a job, which it inherits as open descriptors.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};

use crate::sys;

/// Exclusive upper bound on the size of an input, which occupies host memory until its job ends.
pub const INPUT_BYTES_MAX: u64 = 640 << 20;

/// A sealed memory file that belongs to one job.
///
/// Two jobs that share a file could communicate through it, because the owner of a file can change
/// its mode and timestamps even with a read-only descriptor. An input is therefore a copy,
/// cannot be cloned, and is consumed by its run. The exception is [`SharedFile`](crate::SharedFile).
#[derive(Debug)]
pub struct SealedInput {
    fd: OwnedFd,
    pub(crate) is_shared: bool,
}

impl SealedInput {
    /// Creates an input with these bytes.
    ///
    /// # Errors
    /// If there are [`INPUT_BYTES_MAX`] bytes or more, or not enough memory.
    pub fn new(bytes: &[u8]) -> io::Result<Self> {
        Self::copy(bytes)
    }

    /// Creates an input with the content of `file` from its current position.
    ///
    /// # Errors
    /// As [`SealedInput::new`], and if `file` is not a regular file or cannot be read.
    pub fn copy_of(file: File) -> io::Result<Self> {
        // Reading a pipe or a device could block for ever.
        if !file.metadata()?.is_file() {
            let text = "an input must be a regular file";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        Self::copy(file)
    }

    fn copy(from: impl Read) -> io::Result<Self> {
        let mut memory = File::from(sys::memfd("input").map_err(io::Error::from_raw_os_error)?);
        // A copy that reaches the limit may have been cut off.
        if io::copy(&mut from.take(INPUT_BYTES_MAX), &mut memory)? == INPUT_BYTES_MAX {
            let text = format!("an input must be smaller than {INPUT_BYTES_MAX} bytes");
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
        }
        sys::seal_memfd(&memory).map_err(io::Error::from_raw_os_error)?;
        Ok(SealedInput { fd: reopen(&memory)?, is_shared: false })
    }

    pub(crate) fn shared(sealed: &File) -> io::Result<Self> {
        Ok(SealedInput { fd: reopen(sealed)?, is_shared: true })
    }
}

/// A read-only descriptor with an offset of its own, at the start of the file.
fn reopen(file: &File) -> io::Result<OwnedFd> {
    File::open(format!("/proc/self/fd/{}", file.as_raw_fd())).map(OwnedFd::from)
}

impl AsFd for SealedInput {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}
