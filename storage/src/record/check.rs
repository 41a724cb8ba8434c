//! Reads the copy of a record file, and refuses whatever a node would repair. A node takes a damaged end for a
//! write that a crash has interrupted, and gets the rest from its peers. A backup may have nobody to ask.

use std::fs;
use std::path::{Path, PathBuf};

use palisade_protocol::units::Height;

use super::format::{
    HeaderError, LogRecord, RECORD_HEADER_BYTES, RecordFileIdentity, SEGMENT_HEADER_BYTES, is_blank,
};
use super::recovery::{RecoveryError, recover};
use super::segments::{segment_ordinal, segment_path};
use crate::file_system::{FileSystem as _, OsFileSystem};
use crate::home::{HomeError, io_error};

/// What is wrong with the copy of a data directory.
#[derive(Debug, thiserror::Error)]
pub enum Damage {
    #[error("{0} is damaged")]
    Content(PathBuf),
    #[error("{0} is cut short")]
    Cut(PathBuf),
    #[error("{0} is missing")]
    Missing(PathBuf),
    #[error("{0} is of another chain than the genesis")]
    OtherChain(PathBuf),
    #[error("the blocks {first} to {last} are missing")]
    Blocks { first: Height, last: Height },
    #[error(transparent)]
    Unreadable(#[from] HomeError),
}

/// Passes each record to `each`, and changes no file. A missing directory counts as empty.
pub(crate) fn read_undamaged(
    dir: &Path,
    identity: RecordFileIdentity,
    mut each: impl FnMut(&LogRecord<'_>),
) -> Result<(), Damage> {
    if !dir.exists() {
        return Ok(());
    }
    let names = OsFileSystem.names(dir).map_err(io_error("list", dir))?;
    let mut last_used = 0;
    let mut next_blank = None;
    for ordinal in names.iter().filter_map(|name| segment_ordinal(name)) {
        let path = segment_path(dir, ordinal);
        let bytes = fs::read(&path).map_err(io_error("read", &path))?;
        // Segments differ in length, but each has room for the longest record. A later cut either tears a record
        // or takes only zeroes.
        if bytes.len() < SEGMENT_HEADER_BYTES + RECORD_HEADER_BYTES + identity.payload_bytes_max {
            return Err(Damage::Cut(path));
        }
        if is_blank(&bytes) {
            next_blank.get_or_insert(ordinal);
            continue;
        }
        match recover(identity, &[&bytes]) {
            Ok((records, end)) if !end.is_torn => records.iter().for_each(|it| each(&it.record)),
            Err(RecoveryError::Header { error: HeaderError::OtherGenesis { .. }, .. }) => {
                return Err(Damage::OtherChain(path));
            }
            _ => return Err(Damage::Content(path)),
        }
        last_used = ordinal;
        next_blank = None;
    }
    // A log prepares its next segment, whose number shows whether the newest records are gone.
    match next_blank {
        Some(blank) if blank - last_used > 1 => Err(Damage::Missing(segment_path(dir, blank - 1))),
        _ => Ok(()),
    }
}
