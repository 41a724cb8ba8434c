//! Payloads of the attestations' record file, in the canonical encoding.
//!
//! ```text
//! kind 1: [stored_at u64][job][started u64][client][answer][trace]
//!         [count u64] count × [segment u32][offset u32]   positions of the output's leading chunks
//!         [length u64][last chunk of the output]
//! kind 2: [stored_at u64][started u64][length u64][chunk]
//! ```
//! An output is split into chunks of `CHUNK_BYTES`, so that it need not fit into a segment. All but
//! the last are records of kind 2, which precede the attestation. A crash therefore never leaves an
//! attestation with a part of its output.

use std::path::Path;

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::ChainId;
use palisade_protocol::manifest::CHUNK_BYTES;
use palisade_protocol::units::{Height, TimeMs};

use super::StoredAttestation;
use crate::record::format::{RecordFileIdentity, RecordFileKind};
use crate::record::log::{LogConfig, OnDamage, RecordPosition};

pub(super) const KIND_ATTESTATION: u8 = 1;
pub(super) const KIND_CHUNK: u8 = 2;
/// A chunk, and space for an attestation with the positions of the longest output.
pub(super) const PAYLOAD_BYTES_MAX: usize = CHUNK_BYTES + (4 << 10);

/// What decides how long a record is kept. That of a segment is the maximum of each field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct Age {
    pub(super) stored_at: TimeMs,
    /// The height at which the job started.
    pub(super) started: Height,
}

/// A [`RecordPosition`]; segments are shorter than 4 GiB.
#[derive(Clone, Copy, Debug, Encode, Decode)]
pub(super) struct CompactPosition {
    pub(super) segment: u32,
    pub(super) offset: u32,
}

impl From<RecordPosition> for CompactPosition {
    fn from(at: RecordPosition) -> Self {
        Self { segment: at.ordinal, offset: u32::try_from(at.offset).unwrap_or(u32::MAX) }
    }
}

#[derive(Encode, Decode)]
pub(super) struct AttestationRecord {
    pub(super) stored_at: TimeMs,
    pub(super) attestation: StoredAttestation,
    pub(super) leading_chunks: Vec<CompactPosition>,
    /// Empty if the run failed, or the attestation was imported from another host.
    pub(super) last_chunk: Vec<u8>,
}

impl AttestationRecord {
    pub(super) const fn age(&self) -> Age {
        Age { stored_at: self.stored_at, started: self.attestation.started }
    }
}

impl Canonical for AttestationRecord {
    const BYTES_MAX: usize = PAYLOAD_BYTES_MAX;
}

#[derive(Encode, Decode)]
pub(super) struct ChunkRecord {
    pub(super) age: Age,
    pub(super) bytes: Vec<u8>,
}

impl Canonical for ChunkRecord {
    const BYTES_MAX: usize = PAYLOAD_BYTES_MAX;
}

pub(super) fn log_config(dir: &Path, chain: ChainId, segment_bytes: u64) -> LogConfig {
    LogConfig {
        identity: RecordFileIdentity {
            kind: RecordFileKind::Attestations,
            genesis: chain.0,
            payload_bytes_max: PAYLOAD_BYTES_MAX,
        },
        dir: dir.to_path_buf(),
        segment_bytes,
        on_damage: OnDamage::SetAside,
    }
}
