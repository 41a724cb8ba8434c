//! Disk writes of a simulated node, in the file formats of the `storage` crate.
//!
//! Each append queues a `PendingSync`. The `World` completes the syncs one at a time after a random
//! delay, so a crash can happen between a write and its sync. As in `palisade_storage::journal`, a signed
//! message becomes durable first in the WAL and then in the sign-state, the file that holds the
//! last-signed watermark.
//!
//! An *app's file* is a further log that the node's application appends to with `AppContext::write`.
//! The app chooses the file's number and a `token`, which is passed back when the write is durable.

use std::sync::Arc;

use palisade_consensus::{ConsensusRecord, WalSeq};
use palisade_protocol::codec::encode;
use palisade_protocol::signing::{LastSigned, SignMark};
use palisade_protocol::vote::CommitCertificate;
use palisade_storage::blocks::CommittedBlock;
use palisade_storage::record::format::{
    self, RecordFileIdentity, RecordFileKind, encode_record, encode_segment_header,
};
use palisade_storage::sign::slot::{SLOT_BYTES, SignSlot, SignerIdentity};
use palisade_storage::wal::{self, WalEntry};

use super::SimulatedNode;

/// Largest record of an app's file.
const APP_RECORD_BYTES_MAX: usize = 1 << 20;
/// Record kind in files with a single kind of records.
const ONLY_KIND: u8 = 1;

/// A write that waits for its sync. `last_seq` is the sequence number of its last record.
#[derive(Debug, Clone)]
pub(crate) enum PendingSync {
    /// A WAL batch. If it contains a message that this node signed, `mark` is the new watermark.
    WalBatch {
        seq: WalSeq,
        mark: Option<SignMark>,
        last_seq: u64,
    },
    /// The write of `mark` to the sign-state, which follows the sync of the WAL batch `seq`.
    SignState {
        seq: WalSeq,
        mark: SignMark,
    },
    Block {
        block: Arc<[u8]>,
        certificate: Arc<CommitCertificate>,
        last_seq: u64,
    },
    /// A record of an app's file.
    AppFile {
        file: u8,
        token: u64,
    },
}

/// What a sync has made durable.
#[derive(Debug)]
pub(crate) enum CompletedSync {
    /// The WAL batch is synced, but its sign-state mark still needs a sync of its own.
    WalOnly,
    WalBatch(WalSeq),
    Block(Arc<[u8]>, Arc<CommitCertificate>),
    /// The record of an app's file that was written with this token.
    AppFile(u64),
}

/// The identity of an app's file, which uses the format of the evidence log in `storage`.
pub(super) const fn app_file_identity(
    genesis: palisade_protocol::digest::Digest,
) -> RecordFileIdentity {
    RecordFileIdentity {
        kind: RecordFileKind::Evidence,
        genesis,
        payload_bytes_max: APP_RECORD_BYTES_MAX,
    }
}

fn to_wal_entry(record: ConsensusRecord) -> WalEntry {
    match record {
        ConsensusRecord::Input { height, bytes } => WalEntry::Input { height, bytes },
        ConsensusRecord::Own { mark, bytes } => WalEntry::Own { mark, bytes },
        ConsensusRecord::Block { height, id, block } => {
            WalEntry::Body { height, id, bytes: block.to_vec() }
        }
    }
}

/// Encodes a record. For the first record of a file, `header` adds the segment header before it.
/// `durable` is the highest sequence number known to be synced, or 0 if that is not tracked.
/// Recovery uses it to distinguish a damaged record from a torn tail.
fn frame_record(
    header: Option<&RecordFileIdentity>,
    kind: u8,
    seq: u64,
    durable: u64,
    payload: &[u8],
) -> Vec<u8> {
    let mut bytes = header.map_or_else(Vec::new, |identity| encode_segment_header(identity, 1));
    let record = format::LogRecord { kind, seq, durable, payload };
    encode_record(&mut bytes, &record);
    bytes
}

impl<A> SimulatedNode<A> {
    /// Appends a batch to the WAL and queues its sync.
    pub(crate) fn append_to_wal(
        &mut self,
        records: Vec<ConsensusRecord>,
        mark: Option<SignMark>,
        seq: WalSeq,
    ) {
        let identity = wal::identity(self.chain);
        let mut bytes = Vec::new();
        for record in records {
            let header = (self.disk.wal.is_empty() && bytes.is_empty()).then_some(&identity);
            let entry = to_wal_entry(record);
            self.seqs.wal_seq += 1;
            let record_seq = self.seqs.wal_seq;
            let durable = self.seqs.wal_durable;
            bytes.extend(frame_record(header, entry.kind(), record_seq, durable, &entry.payload()));
        }
        self.disk.wal.append(bytes);
        let last_seq = self.seqs.wal_seq;
        self.pending_syncs.push_back(PendingSync::WalBatch { seq, mark, last_seq });
    }

    /// Appends a block to the block log and queues its sync.
    pub(crate) fn append_block(&mut self, block: Arc<[u8]>, certificate: CommitCertificate) {
        let identity = palisade_storage::blocks::identity(self.chain);
        let header = self.disk.blocks.is_empty().then_some(&identity);
        self.seqs.block_seq += 1;
        let seq = self.seqs.block_seq;
        let durable = self.seqs.block_durable;
        let payload = CommittedBlock {
            height: certificate.height,
            id: certificate.block,
            block: block.to_vec(),
            certificate: encode(&certificate),
        };
        let bytes = frame_record(header, ONLY_KIND, seq, durable, &payload.encode());
        self.disk.blocks.append(bytes);
        let certificate = Arc::new(certificate);
        let pending = PendingSync::Block { block, certificate, last_seq: seq };
        self.pending_syncs.push_back(pending);
    }

    /// Appends a record to an app's file and queues its sync.
    pub(crate) fn append_app_record(&mut self, file: u8, payload: &[u8], token: u64) {
        let identity = app_file_identity(self.chain.0);
        let app_file = self.disk.app_files.entry(file).or_default();
        let header = app_file.is_empty().then_some(&identity);
        let seq = self.seqs.app_files.entry(file).or_default();
        *seq += 1;
        app_file.append(frame_record(header, ONLY_KIND, *seq, 0, payload));
        self.pending_syncs.push_back(PendingSync::AppFile { file, token });
    }

    /// Completes the oldest sync.
    pub(crate) fn complete_sync(&mut self) -> Option<CompletedSync> {
        Some(match self.pending_syncs.pop_front()? {
            PendingSync::WalBatch { seq, mark, last_seq } => {
                self.disk.wal.sync();
                self.seqs.wal_durable = last_seq;
                let Some(mark) = mark else {
                    self.durable = seq;
                    return Some(CompletedSync::WalBatch(seq));
                };
                self.write_slot(mark.into());
                self.pending_syncs.push_front(PendingSync::SignState { seq, mark });
                CompletedSync::WalOnly
            }
            PendingSync::SignState { seq, mark } => {
                self.disk.sign_state.sync();
                self.durable = seq;
                self.last_signed = Some(mark.into());
                CompletedSync::WalBatch(seq)
            }
            PendingSync::Block { block, certificate, last_seq } => {
                self.disk.blocks.sync();
                self.seqs.block_durable = last_seq;
                let height = certificate.height;
                self.blocks.insert(height, (Arc::clone(&block), Arc::clone(&certificate)));
                CompletedSync::Block(block, certificate)
            }
            PendingSync::AppFile { file, token } => {
                if let Some(file) = self.disk.app_files.get_mut(&file) {
                    file.sync();
                }
                CompletedSync::AppFile(token)
            }
        })
    }

    /// Writes the watermark into the older of the sign-state's two slots, so that a torn write
    /// leaves the newer slot intact.
    pub(super) fn write_slot(&mut self, last_signed: LastSigned) {
        self.seqs.slot_seq += 1;
        let slot = SignSlot {
            identity: SignerIdentity { chain: self.chain, public_key: self.key },
            seq: self.seqs.slot_seq,
            last_signed,
            wal_seq: self.seqs.wal_durable,
        };
        let index = usize::from(self.seqs.slot_seq % 2 == 1);
        self.disk.sign_state.write(index * SLOT_BYTES, slot.encode());
    }
}
