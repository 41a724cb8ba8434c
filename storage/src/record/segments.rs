//! Names and creation of the segment files of a record file.
//!
//! A segment is filled with zeroes before it is needed. This reserves its disk space, so that the
//! append of a vote to the active segment does not fail on a full disk.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, sync_channel};
use std::thread;

use super::format::{RECORD_HEADER_BYTES, array_at};
use super::log::RecordPosition;
use crate::file_system::{FileHandle, FileSystem};

/// Size of the writes that fill a segment with zeroes.
const ZEROES_BYTES: usize = 256 << 10;
const SUFFIX: &str = ".plsr";
/// Digits of the largest `u32`, so that names sort like numbers.
const ORDINAL_DIGITS: usize = 10;
/// Name of a segment while it is filled with zeroes.
const TEMP_NAME: &str = "next.tmp";

/// Path of segment number `ordinal`.
pub(crate) fn segment_path(dir: &Path, ordinal: u32) -> PathBuf {
    dir.join(format!("{ordinal:0ORDINAL_DIGITS$}{SUFFIX}"))
}

/// The segment number in a file name; `None` for the name of another file.
pub(crate) fn segment_ordinal(name: &str) -> Option<u32> {
    let digits = name.strip_suffix(SUFFIX)?;
    (digits.len() == ORDINAL_DIGITS).then(|| digits.parse().ok()).flatten()
}

/// Reads the bytes of the record at a position, without verifying them.
pub(crate) fn read_record(
    dir: &Path,
    at: RecordPosition,
    payload_bytes_max: usize,
) -> io::Result<Vec<u8>> {
    let file = File::open(segment_path(dir, at.ordinal))?;
    let mut bytes = vec![0; RECORD_HEADER_BYTES];
    file.read_exact_at(&mut bytes, at.offset)?;
    // A record starts with the length of its payload.
    let length = array_at(&bytes, 0).map_or(0, u32::from_be_bytes);
    // A damaged length must not cause a large allocation.
    let payload_bytes = usize::try_from(length).unwrap_or(usize::MAX).min(payload_bytes_max);
    bytes.resize(RECORD_HEADER_BYTES + payload_bytes, 0);
    let payload_at = at.offset + RECORD_HEADER_BYTES as u64;
    file.read_exact_at(&mut bytes[RECORD_HEADER_BYTES..], payload_at)?;
    Ok(bytes)
}

/// Creates segment `ordinal`, filled with zeroes, and syncs it and its directory.
pub(super) fn make_segment(
    fs: &dyn FileSystem,
    dir: &Path,
    ordinal: u32,
    bytes: u64,
) -> io::Result<Box<dyn FileHandle>> {
    // The segment gets its name only when it is complete, so that a crash leaves no short one.
    let temp_path = dir.join(TEMP_NAME);
    match fs.remove(&temp_path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let file = fs.create(&temp_path)?;
    fill_with_zeroes(file.as_ref(), 0, bytes)?;
    file.sync_data()?;
    fs.rename(&temp_path, &segment_path(dir, ordinal))?;
    fs.sync_dir(dir)?;
    Ok(file)
}

/// Overwrites `from..to` with zeroes; the caller syncs.
pub(super) fn fill_with_zeroes(file: &dyn FileHandle, from: u64, to: u64) -> io::Result<()> {
    let zeroes = vec![0_u8; ZEROES_BYTES];
    let mut at = from;
    while at < to {
        let piece = usize::try_from(to - at).map_or(ZEROES_BYTES, |left| left.min(ZEROES_BYTES));
        file.write_all_at(&zeroes[..piece], at)?;
        at += piece as u64;
    }
    Ok(())
}

/// The segment that follows the active one.
#[derive(Debug)]
pub(super) enum NextSegment {
    Ready(Box<dyn FileHandle>),
    /// A separate thread is creating the segment, so that appends do not wait for the zeroes to be
    /// written.
    Creating(Receiver<io::Result<Box<dyn FileHandle>>>),
}

impl NextSegment {
    /// Starts to create segment `ordinal`.
    pub(super) fn start(
        fs: &Arc<dyn FileSystem>,
        dir: &Path,
        ordinal: u32,
        bytes: u64,
    ) -> io::Result<Self> {
        let (sender, receiver) = sync_channel(1);
        let fs = Arc::clone(fs);
        let dir = dir.to_path_buf();
        thread::Builder::new().name("segment".to_owned()).spawn(move || {
            let created = make_segment(fs.as_ref(), &dir, ordinal, bytes);
            // The send cannot fail: `RecordLog` waits for this result even in its `drop`.
            drop(sender.send(created));
        })?;
        Ok(Self::Creating(receiver))
    }

    /// Waits until the segment is ready.
    pub(super) fn take(self) -> io::Result<Box<dyn FileHandle>> {
        match self {
            Self::Ready(file) => Ok(file),
            Self::Creating(receiver) => receiver
                .recv()
                .unwrap_or_else(|_| Err(io::Error::other("the segment thread panicked"))),
        }
    }
}
