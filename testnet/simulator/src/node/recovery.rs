//! Reads the files that `journal` wrote, when a simulated node starts. Records and slots are
//! decoded by the production code of the `storage` crate. The rules that combine them, such as the
//! choice of the watermark, are a copy of those in `palisade_storage::open` and `palisade_storage::sign`: simulations
//! do not test the original, and a change there must be repeated here.
//!
//! The *sign-state* is the file that holds the last-signed watermark, which prevents double signing
//! after a restart. It has two slots that are written in turn.

use std::sync::Arc;

use palisade_consensus::ConsensusRecord;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::signing::LastSigned;
use palisade_protocol::vote::CommitCertificate;
use palisade_storage::blocks::CommittedBlock;
use palisade_storage::record::format::RecordFileIdentity;
use palisade_storage::record::recovery::{PlacedRecord, recover};
use palisade_storage::sign::slot::{SLOT_BYTES, SignSlot};
use palisade_storage::wal::{self, WalEntry};

use super::SimulatedNode;
use super::journal::app_file_identity;
use crate::app::RecoveredFiles;
use crate::disk::SimulatedFile;

/// The data from disk with which the consensus machine and the app start.
#[derive(Debug)]
pub(crate) struct RecoveredNode {
    /// The records of the WAL, which the machine replays.
    pub(crate) log: Vec<ConsensusRecord>,
    pub(crate) last_signed: LastSigned,
    pub(crate) files: RecoveredFiles,
}

fn to_record(entry: WalEntry) -> ConsensusRecord {
    match entry {
        WalEntry::Input { height, bytes } => ConsensusRecord::Input { height, bytes },
        WalEntry::Own { mark, bytes } => ConsensusRecord::Own { mark, bytes },
        WalEntry::Body { height, id, bytes } => {
            ConsensusRecord::Block { height, id, block: bytes.into() }
        }
    }
}

/// Returns the decoded records of a file and its last sequence number. Cuts off a torn tail, and
/// fails if the file is damaged elsewhere.
fn recover_file<T>(
    file: &mut SimulatedFile,
    identity: RecordFileIdentity,
    decode: impl Fn(&PlacedRecord<'_>) -> Option<T>,
) -> Result<(Vec<T>, u64), String> {
    let bytes = file.synced();
    let (placed, ending) = recover(identity, &[bytes]).map_err(|error| error.to_string())?;
    let records = placed.iter().filter_map(decode).collect();
    let end = ending.position.map_or(0, |(_, offset)| offset);
    file.truncate(end);
    Ok((records, ending.next_seq - 1))
}

impl<A> SimulatedNode<A> {
    /// Creates the sign-state of a new node, with the watermark at height 0.
    pub(crate) fn init(&mut self) {
        self.store_last_signed(LastSigned::end_of(palisade_protocol::units::Height(0)));
    }

    /// Reads the disk, cuts off torn tails and rewrites the sign-state. The error says why the node
    /// refuses to start.
    pub(crate) fn recover(&mut self) -> Result<RecoveredNode, String> {
        let wal = wal::identity(self.chain);
        let decode =
            |placed: &PlacedRecord<'_>| WalEntry::decode(placed.record.kind, placed.record.payload);
        let (entries, wal_end) = recover_file(&mut self.disk.wal, wal, decode)?;
        let block_log = palisade_storage::blocks::identity(self.chain);
        let decode = |placed: &PlacedRecord<'_>| CommittedBlock::decode(placed.record.payload);
        // A damaged block log is discarded, because the node can fetch its blocks from peers.
        let found = recover_file(&mut self.disk.blocks, block_log, decode);
        let (blocks, block_end) = found.unwrap_or_else(|_| {
            self.disk.blocks = SimulatedFile::default();
            (Vec::new(), 0)
        });
        let mut files = RecoveredFiles::default();
        for (number, file) in &mut self.disk.app_files {
            let decode = |placed: &PlacedRecord<'_>| Some(placed.record.payload.to_vec());
            let (records, end) = recover_file(file, app_file_identity(self.chain.0), decode)?;
            files.records.insert(*number, records);
            self.seqs.app_files.insert(*number, end);
        }
        self.blocks.clear();
        for block in blocks {
            let certificate: CommitCertificate =
                decode_canonical(&block.certificate).map_err(|error| error.to_string())?;
            let bytes = Arc::from(block.block);
            self.blocks.insert(block.height, (bytes, Arc::new(certificate)));
        }
        self.seqs.wal_seq = wal_end;
        self.seqs.wal_durable = wal_end;
        self.seqs.block_seq = block_end;
        self.seqs.block_durable = block_end;
        let last_signed = self.recover_last_signed(&entries, wal_end)?;
        self.store_last_signed(last_signed);
        Ok(RecoveredNode { log: entries.into_iter().map(to_record).collect(), last_signed, files })
    }

    /// Returns the last-signed watermark: the highest among the two slots of the sign-state, this
    /// node's messages in the WAL and the last committed height. Fails if no slot is valid, or if a
    /// slot refers to a record that the WAL has lost.
    fn recover_last_signed(
        &mut self,
        entries: &[WalEntry],
        wal_end: u64,
    ) -> Result<LastSigned, String> {
        let bytes = self.disk.sign_state.synced().chunks(SLOT_BYTES);
        let slots: Vec<SignSlot> = bytes.filter_map(|bytes| SignSlot::decode(bytes).ok()).collect();
        let Some(newest) = slots.iter().max_by_key(|slot| slot.seq) else {
            return Err("no valid sign-state".to_owned());
        };
        self.seqs.slot_seq = newest.seq;
        let referenced_seq = slots.iter().map(|slot| slot.wal_seq).max().unwrap_or(0);
        if referenced_seq > wal_end {
            return Err(format!(
                "sign-state refers to record {referenced_seq}, but the WAL ends at {wal_end}"
            ));
        }
        let in_wal = entries.iter().filter_map(WalEntry::mark).map(LastSigned::from);
        let committed = LastSigned::end_of(self.tip());
        let known = slots.iter().map(|slot| slot.last_signed).chain(in_wal);
        Ok(known.fold(committed, LastSigned::max))
    }

    /// Writes the watermark to both slots, as storage does before anything is signed.
    fn store_last_signed(&mut self, last_signed: LastSigned) {
        for _ in 0..2 {
            self.write_slot(last_signed);
            self.disk.sign_state.sync();
        }
        self.last_signed = Some(last_signed);
    }
}
