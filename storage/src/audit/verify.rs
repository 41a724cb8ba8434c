//! Read-only verification of an audit log, as run by `palisade audit verify`.
//!
//! The verifier checks the checksums, the hash chain, and the size, root and signature of every
//! checkpoint. It then looks up the given *anchors*, checkpoint hashes that the validator published
//! on the chain. An anchor without a checkpoint shows that the log was truncated. The command
//! passes no anchors, so it does not detect a log that was cut off at a record boundary.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use protocol::digest::Digest;

use super::checkpoint::{LogIdentity, anchor};
use super::log::{RECORD_CHECKPOINT, RECORD_ENTRY, identity};
use super::record::AuditRecord;
use super::tree::{Frontier, leaf_hash};
use crate::record::format::{SEGMENT_HEADER_BYTES, decode_record, decode_segment_header, is_blank};
use crate::record::{segment_ordinal, segment_path};

/// What is wrong with an audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AuditFault {
    /// A checksum does not match, or a segment header is invalid.
    Crc,
    /// A record is malformed, or has the wrong sequence number or `prev_hash`.
    Chain,
    /// A checkpoint's root is not that of the records before it.
    Root,
    /// A checkpoint's format, size or signature is wrong.
    Checkpoint,
    /// A segment or an anchored checkpoint is missing.
    Truncated,
}

impl AuditFault {
    /// The name of the fault in command output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Crc => "crc",
            Self::Chain => "chain",
            Self::Root => "root",
            Self::Checkpoint => "checkpoint",
            Self::Truncated => "truncated",
        }
    }
}

/// Result of the verification of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditVerdict {
    /// Records read before the first fault, not counting checkpoints.
    pub records: u64,
    /// The first fault, with the index of the record that it concerns.
    pub fault: Option<(u64, AuditFault)>,
    /// Number of anchors that were looked up among the checkpoints of the log.
    pub anchors_checked: usize,
    /// Number of anchors without a checkpoint in the log.
    pub anchors_missing: usize,
    /// Hashes of the checkpoints found.
    pub checkpoints: BTreeSet<Digest>,
}

impl AuditVerdict {
    /// Whether the log has no fault.
    #[must_use]
    pub const fn ok(&self) -> bool {
        self.fault.is_none()
    }
}

/// The log could not be read at all.
#[derive(Debug, thiserror::Error)]
#[error("read {path}: {source}")]
pub struct UnreadableLog {
    pub path: PathBuf,
    pub source: io::Error,
}

/// Verifies the log in `dir`. `anchors` are the checkpoint hashes found on the chain.
///
/// While a node writes the log, its last record may be incomplete, which counts as a fault.
///
/// # Errors
/// When directory or files cannot be read.
pub fn verify_dir(
    dir: &Path,
    log: &LogIdentity,
    anchors: &[Digest],
) -> Result<AuditVerdict, UnreadableLog> {
    let unreadable = |path: &Path| {
        let path = path.to_path_buf();
        move |source| UnreadableLog { path, source }
    };
    let mut ordinals = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(unreadable(dir))? {
        let name = entry.map_err(unreadable(dir))?.file_name();
        ordinals.extend(name.to_str().and_then(segment_ordinal));
    }
    ordinals.sort_unstable();
    let mut verifier = Verifier::new(*log);
    for ordinal in ordinals {
        let path = segment_path(dir, ordinal);
        let bytes = std::fs::read(&path).map_err(unreadable(&path))?;
        verifier.segment(&bytes);
    }
    Ok(verifier.finish(anchors))
}

/// Verifies a log one segment at a time. It does no I/O: the caller passes in the bytes.
#[derive(Clone, Debug)]
pub struct Verifier {
    log: LogIdentity,
    /// Expected sequence number of the next record in the file. It starts at 1 and counts
    /// checkpoints too, unlike [`AuditRecord::seq`].
    next_seq: u64,
    tree: Frontier,
    /// Leaf hash of the last record, or the chain id before the first record.
    last: Digest,
    has_blank_segment: bool,
    fault: Option<(u64, AuditFault)>,
    checkpoints: BTreeSet<Digest>,
}

impl Verifier {
    /// Starts the verification of a log.
    #[must_use]
    pub fn new(log: LogIdentity) -> Self {
        Self {
            log,
            next_seq: 1,
            tree: Frontier::new(),
            last: log.chain.0,
            has_blank_segment: false,
            fault: None,
            checkpoints: BTreeSet::new(),
        }
    }

    /// Verifies the next segment. Segments after a fault are ignored.
    pub fn segment(&mut self, bytes: &[u8]) {
        if self.fault.is_some() {
            return;
        }
        if let Err(cause) = self.check_segment(bytes) {
            self.fault = Some((self.tree.size(), cause));
        }
    }

    /// Looks up the anchors and returns the result.
    #[must_use]
    pub fn finish(mut self, anchors: &[Digest]) -> AuditVerdict {
        let missing = anchors.iter().filter(|anchor| !self.checkpoints.contains(anchor)).count();
        let records = self.tree.size();
        if missing > 0 {
            self.fault = self.fault.or(Some((records, AuditFault::Truncated)));
        }
        AuditVerdict {
            records,
            fault: self.fault,
            anchors_checked: anchors.len(),
            anchors_missing: missing,
            checkpoints: self.checkpoints,
        }
    }

    fn check_segment(&mut self, bytes: &[u8]) -> Result<(), AuditFault> {
        if is_blank(bytes) {
            // The writer creates the next segment in advance. No records may follow it.
            self.has_blank_segment = true;
            return Ok(());
        }
        let identity = identity(self.log.chain);
        let first_seq = decode_segment_header(&identity, bytes).map_err(|_| AuditFault::Crc)?;
        if self.has_blank_segment || first_seq != self.next_seq {
            return Err(AuditFault::Truncated);
        }
        let mut offset = SEGMENT_HEADER_BYTES;
        while let Some(record) = decode_record(bytes, offset, identity.payload_bytes_max) {
            if record.seq != self.next_seq {
                return Err(AuditFault::Chain);
            }
            match record.kind {
                RECORD_ENTRY => self.check_entry(record.payload)?,
                RECORD_CHECKPOINT => self.check_checkpoint(record.payload)?,
                _ => return Err(AuditFault::Chain),
            }
            self.next_seq += 1;
            offset += record.bytes();
        }
        let rest = bytes.get(offset..).unwrap_or_default();
        if is_blank(rest) { Ok(()) } else { Err(AuditFault::Crc) }
    }

    fn check_entry(&mut self, payload: &[u8]) -> Result<(), AuditFault> {
        let record = AuditRecord::decode(payload).ok_or(AuditFault::Chain)?;
        if record.seq != self.tree.size() || record.prev_hash != self.last {
            return Err(AuditFault::Chain);
        }
        self.last = leaf_hash(payload);
        self.tree.push(self.last);
        Ok(())
    }

    fn check_checkpoint(&mut self, payload: &[u8]) -> Result<(), AuditFault> {
        let checkpoint = self.log.verify(payload).map_err(|_| AuditFault::Checkpoint)?;
        if checkpoint.size != self.tree.size() {
            return Err(AuditFault::Checkpoint);
        }
        if checkpoint.root != self.tree.root() {
            return Err(AuditFault::Root);
        }
        self.checkpoints.insert(anchor(payload));
        Ok(())
    }
}
