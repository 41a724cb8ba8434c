//! Reads what is left of a record file that is damaged.

use super::format::{SEGMENT_HEADER_BYTES, decode_record};
use super::log::{FoundRecord, LogConfig, LogError, RecordPosition, io_error};
use super::segments::{segment_ordinal, segment_path};
use crate::file_system::FileSystem;

/// The last records of a file that are intact and have consecutive sequence numbers.
pub(crate) fn last_intact_records(
    fs: &dyn FileSystem,
    config: &LogConfig,
) -> Result<Vec<FoundRecord>, LogError> {
    let dir = &config.dir;
    let mut found: Vec<FoundRecord> = Vec::new();
    let names = fs.names(dir).map_err(io_error("list", dir))?;
    for ordinal in names.iter().filter_map(|name| segment_ordinal(name)) {
        let path = segment_path(dir, ordinal);
        let bytes = fs.read(&path).map_err(io_error("read", &path))?;
        // Segments are preallocated, and the zeroes at their end need not be searched.
        let written = bytes.iter().rposition(|byte| *byte != 0).unwrap_or_default();
        let mut offset = SEGMENT_HEADER_BYTES;
        while offset < written {
            let Some(record) = decode_record(&bytes, offset, config.identity.payload_bytes_max)
            else {
                // The length of a damaged record cannot be trusted, so the next one may be at any
                // offset.
                offset += 1;
                continue;
            };
            if found.last().is_some_and(|last| last.seq.checked_add(1) != Some(record.seq)) {
                found.clear();
            }
            let at = RecordPosition { ordinal, offset: offset as u64 };
            let payload = record.payload.to_vec();
            found.push(FoundRecord { at, kind: record.kind, seq: record.seq, payload });
            offset += record.bytes();
        }
    }
    Ok(found)
}
