//! Read-only verification of an audit log, as run by `palisade node audit`.
//!
//! The verifier checks the checksums, the hash chain, and the size, root and signature of every
//! checkpoint. The key may change where a record announces it. The last key then signs the whole
//! log, so it is the one that must be known. If the validator's *anchor* on the chain is given, the
//! log must begin with its records.

use std::io;
use std::path::{Path, PathBuf};

use palisade_protocol::audit::Anchor;
use palisade_protocol::digest::{ChainId, Digest};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::merkle::{Frontier, leaf_hash};

use super::checkpoint::{LogIdentity, named_signer};
use super::log::{RECORD_CHECKPOINT, RECORD_ENTRY, identity};
use super::record::{AuditEntry, AuditRecord};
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
    /// The key of the checkpoints changes without a record, or ends as another than the expected one.
    Signer,
    /// A segment or an anchored record is missing.
    Truncated,
    /// This record, the last of the anchor, or an earlier one is not the one that was anchored.
    Rewritten,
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
            Self::Signer => "signer",
            Self::Truncated => "truncated",
            Self::Rewritten => "rewritten",
        }
    }
}

/// What is known about a log from elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpectedLog {
    pub chain: ChainId,
    /// The key of the last checkpoint. `None` accepts any key.
    pub signer: Option<PublicKey>,
    /// The validator's anchor on the chain.
    pub anchor: Option<Anchor>,
}

/// A recorded change of the key that signs the checkpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// Index of the record that announces it.
    pub record: u64,
    pub from: PublicKey,
    pub to: PublicKey,
}

/// Result of the verification of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditVerdict {
    /// Records read before the first fault, not counting checkpoints.
    pub records: u64,
    /// The first fault, with the index of the record that it concerns.
    pub fault: Option<(u64, AuditFault)>,
    pub checkpoints: u64,
    /// The key of the last valid checkpoint.
    pub signer: Option<PublicKey>,
    pub key_changes: Vec<KeyChange>,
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

/// Verifies the log in `dir`.
///
/// While a node writes the log, its last record may be incomplete, which counts as a fault.
///
/// # Errors
/// When directory or files cannot be read.
pub fn verify_dir(dir: &Path, log: &ExpectedLog) -> Result<AuditVerdict, UnreadableLog> {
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
    let mut verifier = AuditVerifier::new(*log);
    for ordinal in ordinals {
        let path = segment_path(dir, ordinal);
        let bytes = std::fs::read(&path).map_err(unreadable(&path))?;
        verifier.segment(&bytes);
    }
    Ok(verifier.finish())
}

/// Verifies a log one segment at a time. It does no I/O: the caller passes in the bytes.
#[derive(Clone, Debug)]
pub struct AuditVerifier {
    log: ExpectedLog,
    /// Expected sequence number of the next record in the file. It starts at 1 and counts
    /// checkpoints too, unlike [`AuditRecord::seq`].
    next_seq: u64,
    tree: Frontier,
    /// Leaf hash of the last record, or the chain id before the first record.
    last: Digest,
    has_blank_segment: bool,
    fault: Option<(u64, AuditFault)>,
    /// The last record, until a checkpoint follows it.
    unsigned: Option<AuditRecord>,
    checkpoints: u64,
    signer: Option<PublicKey>,
    key_changes: Vec<KeyChange>,
    /// The tree when it had the size of the expected anchor.
    anchored: Option<Anchor>,
}

impl AuditVerifier {
    /// Starts the verification of a log.
    #[must_use]
    pub fn new(log: ExpectedLog) -> Self {
        Self {
            log,
            next_seq: 1,
            tree: Frontier::new(),
            last: log.chain.0,
            has_blank_segment: false,
            fault: None,
            unsigned: None,
            checkpoints: 0,
            signer: None,
            key_changes: Vec::new(),
            anchored: None,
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

    /// Compares the log with what is expected of it, and returns the result.
    #[must_use]
    pub fn finish(self) -> AuditVerdict {
        let records = self.tree.size();
        let anchor_fault = match (self.log.anchor, self.anchored) {
            (Some(anchor), _) if anchor.size > records => Some((records, AuditFault::Truncated)),
            (Some(anchor), Some(found)) if anchor != found => {
                Some((anchor.size - 1, AuditFault::Rewritten))
            }
            _ => None,
        };
        let other_signer = self.log.signer.zip(self.signer).filter(|(one, other)| one != other);
        let signer_fault = other_signer.map(|_| (records, AuditFault::Signer));
        AuditVerdict {
            records,
            fault: self.fault.or(anchor_fault).or(signer_fault),
            checkpoints: self.checkpoints,
            signer: self.signer,
            key_changes: self.key_changes,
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
        self.unsigned = Some(record);
        if self.log.anchor.is_some_and(|anchor| anchor.size == self.tree.size()) {
            self.anchored = Some(Anchor::of(&self.tree));
        }
        Ok(())
    }

    fn check_checkpoint(&mut self, payload: &[u8]) -> Result<(), AuditFault> {
        let signer = named_signer(payload).ok_or(AuditFault::Checkpoint)?;
        let identity = LogIdentity { chain: self.log.chain, signer };
        let checkpoint = identity.verify(payload).map_err(|_| AuditFault::Checkpoint)?;
        if checkpoint.size != self.tree.size() {
            return Err(AuditFault::Checkpoint);
        }
        if checkpoint.root != self.tree.root() {
            return Err(AuditFault::Root);
        }
        let last_record = self.unsigned.take();
        if let Some(from) = self.signer.filter(|from| *from != signer) {
            let announces = |record: &AuditRecord| {
                record.entry == AuditEntry::key_change(record.entry.time, &from, &signer)
            };
            let record = last_record.filter(announces).ok_or(AuditFault::Signer)?;
            self.key_changes.push(KeyChange { record: record.seq, from, to: signer });
        }
        self.signer = Some(signer);
        self.checkpoints += 1;
        Ok(())
    }
}
