//! The chain index: look-up of transactions, job events, evidence, slashes and validator sets.
//!
//! ```text
//!  [0xF3][0]                        header: indexed heights, and the sorted runs
//!  [0xF3][2][job][height][index]    an event of the job
//!  [0xF3][3][job]                   the job's final record with its proof
//!  [0xF3][4][!height][!index]       the id of the job that this event queued
//!  [0xF3][5][height][index]         accepted evidence
//!  [0xF3][6][height][index]         a slash
//!  [0xF3][7][!height]               the validator set in force from this height on
//!  [0xF3][8][level][run][last id]   transactions with their heights and failures
//!  [0xF3][9][block id]              the height of a block
//!  [0xF3][10][level][run][last key] accounts with the positions of transactions that concern them
//! ```
//! The table shows the database key and the value of each kind of row. `index` is the position of
//! an event in its block, and `!` inverts all bits, so that the newest row sorts first. Kinds 8 and
//! 10 are stored in sorted runs, as in a log-structured merge tree (module `runs`).
//!
//! The rows share the database of the state and are committed with each block, so the index always
//! has the height of the state. Like the state, it can be rebuilt from the block log.

mod accounts;
mod reader;
mod rows;
mod runs;
mod txs;

use bincode::{Decode, Encode};
use protocol::codec::{Canonical, decode_canonical, encode};
use protocol::digest::{Address, EvidenceId, ValidatorId};
use protocol::events::Event;
use protocol::evidence::EvidenceKind;
use protocol::limits::STATE_VALUE_BYTES_MAX;
use protocol::units::Height;

pub use reader::ChainIndex;
pub(crate) use reader::IndexProgress;
pub use rows::IndexRows;
use runs::Runs;

/// First byte of every key of the index. It sorts after the keys of the state, so the scan that
/// loads the state at startup can stop before the index.
pub(crate) const MODULE: u8 = 0xF3;
/// Key of the [`IndexHeader`].
pub(crate) const HEADER_KEY: [u8; 2] = [MODULE, kind::HEADER];

/// Kinds of rows, the second byte of a key.
mod kind {
    pub(super) const HEADER: u8 = 0;
    // Kind 1 is reserved: older releases used it for one row per transaction.
    pub(super) const JOB_EVENT: u8 = 2;
    pub(super) const JOB_RECORD: u8 = 3;
    pub(super) const JOB: u8 = 4;
    pub(super) const EVIDENCE: u8 = 5;
    pub(super) const SLASH: u8 = 6;
    pub(super) const VALIDATOR_SET: u8 = 7;
    pub(super) const TX: u8 = 8;
    pub(super) const BLOCK: u8 = 9;
    pub(super) const ACCOUNT_TX: u8 = 10;
}

/// Id of an event, the same on every node. Its text form is `<height>-<index>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EventId {
    /// The height of its block.
    pub height: Height,
    /// Position among the events of the block.
    pub index: u32,
}

/// An event with its id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexedEvent {
    pub id: EventId,
    pub event: Event,
}

/// Why a transaction was included and paid its fee, but had no effect.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct TxFailure {
    /// Stable error code of the ledger.
    pub code: String,
    pub detail: String,
}

/// Where an included transaction is found, and its result.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct IndexedTx {
    /// The height of its block.
    pub height: Height,
    /// Position in the block.
    pub index: u32,
    /// `None` if it succeeded.
    pub failure: Option<TxFailure>,
}

/// Position of an included transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxPosition {
    /// The height of its block.
    pub height: Height,
    /// Position in the block.
    pub index: u32,
}

impl IndexedTx {
    #[must_use]
    pub const fn position(&self) -> TxPosition {
        TxPosition { height: self.height, index: self.index }
    }
}

/// The events of a job, and its final record once it is over.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndexedJob {
    /// Its events, oldest first.
    pub events: Vec<IndexedEvent>,
    /// The height at which the job ended, and its final record with the proof, as the ledger encodes them.
    pub record: Option<(Height, Vec<u8>)>,
}

/// Evidence that was accepted.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct IndexedEvidence {
    pub id: EvidenceId,
    pub kind: EvidenceKind,
    pub validator: ValidatorId,
    /// The height of the offence.
    pub height: Height,
    /// The round of the offence. The state does not store it, so `actors::database_rows` tries the
    /// first 64 rounds until one gives `id`. `None` for an offence in a later round.
    pub round: Option<u32>,
    /// The height of the block that holds the evidence.
    pub included_at: Height,
    pub reporter: Address,
}

impl Canonical for IndexedEvidence {
    const BYTES_MAX: usize = 256;
}

/// Which heights are indexed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Coverage {
    /// The last indexed height.
    pub(crate) last: Height,
    /// Heights up to and including this one still need indexing ([`ChainIndex::missing_through`]).
    pub(crate) missing_through: Height,
}

/// The sorted runs of each kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct IndexRuns {
    txs: Runs,
    accounts: Runs,
}

/// The first row of the index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct IndexHeader {
    pub(crate) coverage: Coverage,
    pub(crate) runs: IndexRuns,
}

impl Canonical for IndexHeader {
    const BYTES_MAX: usize = STATE_VALUE_BYTES_MAX;
}

impl IndexHeader {
    /// Decodes the header. A header in the format of an older release gets an empty coverage, so
    /// that all blocks are indexed again. If such a header lacks only `runs.accounts`, its
    /// transaction runs are kept, so that look-ups by id work meanwhile.
    pub(crate) fn read(bytes: &[u8]) -> Self {
        decode_canonical(bytes).unwrap_or_else(|_| {
            // `runs.accounts` is the last field, so an empty value for it can be appended.
            let with_accounts = [bytes, encode(&Runs::default()).as_slice()].concat();
            let old: Self = decode_canonical(&with_accounts).unwrap_or_default();
            Self { coverage: Coverage::default(), runs: old.runs }
        })
    }
}

impl Coverage {
    /// The coverage after the block at `height` is indexed. If that block does not follow the last
    /// indexed one, the blocks before it were committed without index rows and count as missing.
    pub(crate) fn after_block(self, height: Height) -> Self {
        let follows = height <= self.last.next();
        Self {
            last: height,
            missing_through: if follows { self.missing_through } else { height.previous() },
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::digest::TxId;

    use super::txs::TxEntry;
    use super::*;
    use crate::kv::Batch;
    use crate::kv::mem::MemKv;

    /// Goal: after an upgrade from a release without the account index, all blocks are indexed
    /// again, and the transactions indexed so far can still be found. Method: decode a header whose
    /// last field is cut off.
    #[test]
    fn headers_without_accounts_keep_their_transactions() {
        let tx = IndexedTx { height: Height(7), index: 0, failure: None };
        let (id, mut header) = (TxId::ZERO, IndexHeader::default());
        header.coverage.last = Height(7);
        let txs = vec![TxEntry { id, tx }];
        let runs = &mut header.runs.txs;
        runs.add(&MemKv::new(), &mut Batch::new(), txs).unwrap();
        let bytes = encode(&header);
        assert_eq!(IndexHeader::read(&bytes), header);
        let accounts_len = encode(&Runs::default()).len();
        let old = IndexHeader::read(&bytes[..bytes.len() - accounts_len]);
        assert_eq!(old.runs, header.runs);
        assert_eq!(old.coverage, Coverage::default());
        // The first 16 bytes hold only the coverage, without any runs.
        assert_eq!(IndexHeader::read(&bytes[..16]), IndexHeader::default());
    }
}
