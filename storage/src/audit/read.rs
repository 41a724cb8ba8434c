//! Reads records of the audit log for display, and builds Merkle proofs for records and anchors.
//!
//! Both work while a node appends to the log, and need not read all of it. A binary search over
//! the first record of each segment file finds the segment to start with. A proof takes the tree of
//! all earlier records from the summary file of the previous segment.

use std::fs::File;
use std::io::{self, Read as _};
use std::ops::ControlFlow;
use std::path::Path;

use palisade_protocol::audit::Anchor;
use palisade_protocol::digest::{ChainId, Digest};
use palisade_protocol::merkle::{Frontier, leaf_hash, root_of_path};

use super::checkpoint::parse;
use super::log::{RECORD_CHECKPOINT, RECORD_ENTRY, identity, tree_after_segment};
use super::record::AuditRecord;
use super::tree::ProofBuilder;
use crate::record::format::{
    LogRecord, RECORD_HEADER_BYTES, RecordFileIdentity, SEGMENT_HEADER_BYTES, decode_record,
    decode_segment_header,
};
use crate::record::{segment_ordinal, segment_path};

/// Number of bytes that are read at a time, enough for a few hundred records.
const READ_BYTES: u64 = 64 << 10;

/// Proof that a record is in the log of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordProof {
    pub record: AuditRecord,
    /// The first signed checkpoint that covers the record.
    pub checkpoint: Vec<u8>,
    /// Hashes of the siblings on the way from the record up to the root in the checkpoint (RFC 6962 §2.1.1).
    pub path: Vec<Digest>,
}

/// Reads up to `limit` records, starting at index `from`. Damage is not an error: after a wrong
/// checksum the rest of that segment is left out, and a payload that does not decode ends the list.
/// Use [`super::verify`] to detect damage.
///
/// # Errors
/// When directory or files cannot be read.
pub fn records(
    dir: &Path,
    chain: ChainId,
    from: u64,
    limit: usize,
) -> io::Result<Vec<AuditRecord>> {
    let identity = identity(chain);
    let ordinals = segments(dir)?;
    let first_segment = segment_of(dir, &identity, &ordinals, from);
    let mut found = Vec::new();
    for ordinal in ordinals.into_iter().skip(first_segment) {
        let flow = visit_records(dir, ordinal, &identity, |record| {
            if record.kind != RECORD_ENTRY {
                return ControlFlow::Continue(());
            }
            match AuditRecord::decode(record.payload) {
                Some(record) if record.seq < from => {}
                Some(record) if found.len() < limit => found.push(record),
                _ => return ControlFlow::Break(()),
            }
            ControlFlow::Continue(())
        });
        if flow?.is_break() {
            break;
        }
    }
    Ok(found)
}

/// Proves that the log contains the record with this index; `None` if it does not, or if no checkpoint covers
/// the record yet.
///
/// # Errors
/// When directory or files cannot be read.
pub fn prove(dir: &Path, chain: ChainId, index: u64) -> io::Result<Option<RecordProof>> {
    let identity = identity(chain);
    let ordinals = segments(dir)?;
    let (first_segment, tree) = summarized_start(dir, &identity, &ordinals, index);
    let mut builder = ProofBuilder::new(&tree);
    let mut record = None;
    let mut checkpoint = None;
    for ordinal in ordinals.into_iter().skip(first_segment) {
        let flow = visit_records(dir, ordinal, &identity, |raw| {
            if raw.kind == RECORD_ENTRY {
                let is_target = builder.size() == index;
                builder.push(leaf_hash(raw.payload), is_target);
                if is_target {
                    record = AuditRecord::decode(raw.payload);
                }
            } else if raw.kind == RECORD_CHECKPOINT && record.is_some() {
                checkpoint = Some(raw.payload.to_vec());
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
        if flow?.is_break() {
            break;
        }
    }
    let proof = record.zip(checkpoint).map(|(record, checkpoint)| RecordProof {
        record,
        checkpoint,
        path: builder.path(),
    });
    Ok(proof.filter(RecordProof::is_valid))
}

/// How much of the log a proof reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadExtent {
    /// Every record, which also finds a change in a closed segment.
    Whole,
    /// Only the segments from the first record that the proof needs. Summaries stand for the others.
    Tail,
}

/// Proves that the records of `newer` begin with those of `older` ([`Anchor::is_prefix_of`]). Returns
/// `None` if they do not, or if the files do not have the records of `newer`.
///
/// # Errors
/// When directory or files cannot be read.
pub fn prove_prefix(
    dir: &Path,
    chain: ChainId,
    (older, newer): (Anchor, Anchor),
    reading: ReadExtent,
) -> io::Result<Option<Vec<Digest>>> {
    let Some(index) = older.size.checked_sub(1).filter(|index| *index < newer.size) else {
        return Ok(None);
    };
    let identity = identity(chain);
    let ordinals = segments(dir)?;
    let (first_segment, tree) = match reading {
        ReadExtent::Whole => (0, Frontier::new()),
        ReadExtent::Tail => summarized_start(dir, &identity, &ordinals, index),
    };
    let mut builder = ProofBuilder::new(&tree);
    let mut proof = Vec::new();
    for ordinal in ordinals.into_iter().skip(first_segment) {
        let flow = visit_records(dir, ordinal, &identity, |raw| {
            if raw.kind == RECORD_ENTRY {
                let leaf = leaf_hash(raw.payload);
                let is_target = builder.size() == index;
                proof.extend(is_target.then_some(leaf));
                builder.push(leaf, is_target);
            }
            if builder.size() < newer.size {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        });
        if flow?.is_break() {
            break;
        }
    }
    proof.extend(builder.path());
    Ok(older.is_prefix_of(&newer, &proof).then_some(proof))
}

/// Returns the position in `ordinals` from which a proof for record `index` must read, and the tree
/// of all records before it.
fn summarized_start(
    dir: &Path,
    identity: &RecordFileIdentity,
    ordinals: &[u32],
    index: u64,
) -> (usize, Frontier) {
    let earlier = ordinals.iter().take(segment_of(dir, identity, ordinals, index)).enumerate();
    // Segments without a summary are passed over, so the caller reads their records.
    let summarized = earlier.rev().find_map(|(position, ordinal)| {
        Some((position + 1, tree_after_segment(dir, identity, *ordinal)?))
    });
    summarized.unwrap_or_default()
}

impl RecordProof {
    /// Whether the path leads to the root in the checkpoint. In a damaged log it does not.
    fn is_valid(&self) -> bool {
        let leaf = self.record.leaf_hash();
        let index = self.record.seq;
        parse(&self.checkpoint).is_some_and(|checkpoint| {
            let root = root_of_path(leaf, index, checkpoint.size, &self.path);
            root == Some(checkpoint.root)
        })
    }
}

/// The numbers of all segments, in ascending order.
fn segments(dir: &Path) -> io::Result<Vec<u32>> {
    let mut ordinals = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        ordinals.extend(entry?.file_name().to_str().and_then(segment_ordinal));
    }
    ordinals.sort_unstable();
    Ok(ordinals)
}

/// Returns the position in `ordinals` of the last segment that begins at or before record `index`.
fn segment_of(dir: &Path, identity: &RecordFileIdentity, ordinals: &[u32], index: u64) -> usize {
    let begins_at_or_before = |ordinal: &u32| {
        let mut first = None;
        let visited = visit_records(dir, *ordinal, identity, |record| {
            if record.kind != RECORD_ENTRY {
                return ControlFlow::Continue(());
            }
            first = AuditRecord::decode(record.payload);
            ControlFlow::Break(())
        });
        visited.is_ok() && first.is_some_and(|first| first.seq <= index)
    };
    ordinals.partition_point(begins_at_or_before).saturating_sub(1)
}

/// Calls `visit` for each record of a segment, until it returns `Break` or the records end.
fn visit_records(
    dir: &Path,
    ordinal: u32,
    identity: &RecordFileIdentity,
    mut visit: impl FnMut(&LogRecord<'_>) -> ControlFlow<()>,
) -> io::Result<ControlFlow<()>> {
    let mut file = File::open(segment_path(dir, ordinal))?;
    let mut bytes = Vec::new();
    file.by_ref().take(READ_BYTES).read_to_end(&mut bytes)?;
    if decode_segment_header(identity, &bytes).is_err() {
        // The last segment is created in advance and has no header until its first record.
        return Ok(ControlFlow::Continue(()));
    }
    let mut offset = SEGMENT_HEADER_BYTES;
    loop {
        if let Some(record) = decode_record(&bytes, offset, identity.payload_bytes_max) {
            if visit(&record).is_break() {
                return Ok(ControlFlow::Break(()));
            }
            offset += record.bytes();
            continue;
        }
        // The buffer is long enough for any record, yet none decodes, so the records end here.
        if bytes.len() - offset >= RECORD_HEADER_BYTES + identity.payload_bytes_max {
            return Ok(ControlFlow::Continue(()));
        }
        // The record may continue in the part that was not read yet.
        bytes.drain(..offset);
        offset = 0;
        if file.by_ref().take(READ_BYTES).read_to_end(&mut bytes)? == 0 {
            return Ok(ControlFlow::Continue(()));
        }
    }
}
