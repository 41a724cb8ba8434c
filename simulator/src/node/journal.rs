//! Writes to disk, in the order of storage's journal thread: WAL, then sign-state; blocks; the app's files.

use std::sync::Arc;

use consensus::{Record, WalSeq};
use protocol::codec::encode;
use protocol::signing::{LastSigned, SignMark};
use protocol::vote::CommitCertificate;
use storage::blocks::CommittedBlock;
use storage::record::format::{self, FileKind, Identity, encode_record, encode_segment_header};
use storage::sign::slot::{SLOT_BYTES, SignerIdentity, Slot};
use storage::wal::{self, WalEntry};

use super::Node;

/// Largest record of an app's file.
const APP_RECORD_BYTES_MAX: usize = 1 << 20;
/// Record kind in files with a single kind of records.
const ONLY_KIND: u8 = 1;

/// A write that waits for its sync. `through` is the sequence number of its last record in the file.
#[derive(Debug, Clone)]
pub(crate) enum PendingSync {
    /// A batch of the WAL; written, not synced.
    WalBatch {
        seq: WalSeq,
        mark: Option<SignMark>,
        through: u64,
    },
    /// The batch is synced; its sign-state mark is written, not synced.
    SignState { seq: WalSeq, mark: SignMark },
    Block {
        block: Arc<[u8]>,
        certificate: Arc<CommitCertificate>,
        through: u64,
    },
    /// A record of an app's file.
    AppFile { file: u8, token: u64 },
}

/// What a sync has made durable.
#[derive(Debug)]
pub(crate) enum CompletedSync {
    /// The WAL batch is synced, but its sign-state mark still needs a sync of its own.
    WalOnly,
    WalBatch(WalSeq),
    Block(Arc<[u8]>, Arc<CommitCertificate>),
    AppFile(u64),
}

/// Apps' files have the format of storage's evidence log.
pub(super) const fn app_file_identity(genesis: protocol::digest::Digest) -> Identity {
    Identity {
        kind: FileKind::Evidence,
        genesis,
        payload_bytes_max: APP_RECORD_BYTES_MAX,
    }
}

fn entry(record: Record) -> WalEntry {
    match record {
        Record::Input { height, bytes } => WalEntry::Input { height, bytes },
        Record::Own { mark, bytes } => WalEntry::Own { mark, bytes },
        Record::Block { height, id, block } => WalEntry::Body {
            height,
            id,
            bytes: block.to_vec(),
        },
    }
}

fn framed(header: Option<&Identity>, kind: u8, seq: u64, durable: u64, payload: &[u8]) -> Vec<u8> {
    let mut bytes = header.map_or_else(Vec::new, |identity| encode_segment_header(identity, 1));
    let record = format::Record {
        kind,
        seq,
        durable,
        payload,
    };
    encode_record(&mut bytes, &record);
    bytes
}

impl<A> Node<A> {
    /// Appends a batch to the WAL and queues its sync.
    pub(crate) fn append_to_wal(
        &mut self,
        records: Vec<Record>,
        mark: Option<SignMark>,
        seq: WalSeq,
    ) {
        let identity = wal::identity(self.chain);
        let mut bytes = Vec::new();
        for record in records {
            let header = (self.disk.wal.is_empty() && bytes.is_empty()).then_some(&identity);
            let entry = entry(record);
            self.seqs.wal_seq += 1;
            let (seq, durable) = (self.seqs.wal_seq, self.seqs.wal_durable);
            bytes.extend(framed(header, entry.kind(), seq, durable, &entry.payload()));
        }
        self.disk.wal.append(bytes);
        let through = self.seqs.wal_seq;
        self.pending_syncs
            .push_back(PendingSync::WalBatch { seq, mark, through });
    }

    /// Appends a block to the block log and queues its sync.
    pub(crate) fn append_block(&mut self, block: Arc<[u8]>, certificate: CommitCertificate) {
        let identity = storage::blocks::identity(self.chain);
        let header = self.disk.blocks.is_empty().then_some(&identity);
        self.seqs.block_seq += 1;
        let (seq, durable) = (self.seqs.block_seq, self.seqs.block_durable);
        let payload = CommittedBlock {
            height: certificate.height,
            id: certificate.block,
            block: block.to_vec(),
            certificate: encode(&certificate),
        };
        let bytes = framed(header, ONLY_KIND, seq, durable, &payload.encode());
        self.disk.blocks.append(bytes);
        let certificate = Arc::new(certificate);
        let pending = PendingSync::Block {
            block,
            certificate,
            through: seq,
        };
        self.pending_syncs.push_back(pending);
    }

    /// Appends a record to an app's file and queues its sync.
    pub(crate) fn append_app_record(&mut self, file: u8, payload: &[u8], token: u64) {
        let identity = app_file_identity(self.chain.0);
        let at = self.disk.app_files.entry(file).or_default();
        let header = at.is_empty().then_some(&identity);
        let seq = self.seqs.app_files.entry(file).or_default();
        *seq += 1;
        at.append(framed(header, ONLY_KIND, *seq, 0, payload));
        self.pending_syncs
            .push_back(PendingSync::AppFile { file, token });
    }

    /// Completes the oldest sync.
    pub(crate) fn complete_sync(&mut self) -> Option<CompletedSync> {
        Some(match self.pending_syncs.pop_front()? {
            PendingSync::WalBatch { seq, mark, through } => {
                self.disk.wal.sync();
                self.seqs.wal_durable = through;
                let Some(mark) = mark else {
                    self.durable = seq;
                    return Some(CompletedSync::WalBatch(seq));
                };
                self.write_slot(mark.into());
                self.pending_syncs
                    .push_front(PendingSync::SignState { seq, mark });
                CompletedSync::WalOnly
            }
            PendingSync::SignState { seq, mark } => {
                self.disk.sign_state.sync();
                self.durable = seq;
                self.last_signed = Some(mark.into());
                CompletedSync::WalBatch(seq)
            }
            PendingSync::Block {
                block,
                certificate,
                through,
            } => {
                self.disk.blocks.sync();
                self.seqs.block_durable = through;
                let height = certificate.height;
                self.blocks
                    .insert(height, (Arc::clone(&block), Arc::clone(&certificate)));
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

    /// Writes the watermark into the older of the two slots.
    pub(super) fn write_slot(&mut self, last_signed: LastSigned) {
        self.seqs.slot_seq += 1;
        let slot = Slot {
            identity: SignerIdentity {
                chain: self.chain,
                public_key: self.key,
            },
            seq: self.seqs.slot_seq,
            last_signed,
            wal_seq: self.seqs.wal_durable,
        };
        let index = usize::from(self.seqs.slot_seq % 2 == 1);
        self.disk
            .sign_state
            .write(index * SLOT_BYTES, slot.encode());
    }
}
