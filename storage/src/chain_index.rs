//! The chain index: look-up of transactions, events, jobs, statements, evidence, slashes and validator sets.
//!
//! ```text
//!  [0xF3][0]                        header: indexed heights, the sorted runs, the end of the history log
//!  [0xF3][1][level][run][last key]  jobs with the heights at which they have events
//!  [0xF3][2][height]                the block's events, statements and job records, or their location
//!  [0xF3][3][segment]               the highest height in a full segment of the history log
//!  [0xF3][4][!height]               nothing; marks a block that queued jobs
//!  [0xF3][5][height][index]         accepted evidence
//!  [0xF3][6][height][index]         a slash
//!  [0xF3][7][!height]               the validator set in force from this height on
//!  [0xF3][8][level][run][last id]   transactions with their heights and failures
//!  [0xF3][9][level][run][last id]   blocks with their heights
//!  [0xF3][10][level][run][last key] accounts with the positions of transactions that concern them
//!  [0xF3][11][height]               the part of the history's frontier that the blocks up to this one share
//!  [0xF3][12][day][account][id]     the sum of one kind of earning or slash
//!  [0xF3][13]                       which blocks are in those sums
//! ```
//! The table shows the database key and the value of each kind of row. `index` is the position of
//! an event in its block, and `!` inverts all bits, so that the newest row sorts first. Kinds 1 and 8
//! to 10 are stored in sorted runs, as in a log-structured merge tree (module `runs`). Events and job
//! records are in files (module `history_log`), so a job adds no row of its own to the database.
//!
//! The rows share the database of the state and are committed with each block, so the index always
//! has the height of the state. Like the state, it can be rebuilt from the block log. It is pruned
//! with the blocks (module `pruning`), except for evidence, slashes, validator sets and earnings.

mod accounts;
mod block_history;
mod block_ids;
mod earnings;
mod history_log;
mod jobs;
mod pruning;
mod reader;
mod results;
mod rows;
mod runs;
mod txs;

use bincode::{Decode, Encode};
use palisade_protocol::codec::{Canonical, decode_canonical};
use palisade_protocol::digest::{Address, EvidenceId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::evidence::EvidenceKind;
use palisade_protocol::limits::STATE_VALUE_BYTES_MAX;
use palisade_protocol::units::Height;

pub use earnings::{DailyEarning, EarningsPage};
pub(crate) use history_log::HistoryLog;
use history_log::HistoryLogEnd;
pub use reader::ChainIndex;
pub(crate) use reader::IndexProgress;
pub use results::BlockResults;
pub use rows::IndexRows;
use runs::SortedRuns;

/// First byte of every key of the index. It sorts after the keys of the state, so the scan that
/// loads the state at startup can stop before the index.
pub(crate) const MODULE: u8 = 0xF3;
/// Key of the [`IndexHeader`].
pub(crate) const HEADER_KEY: [u8; 2] = [MODULE, kind::HEADER];

/// Kinds of rows, the second byte of a key.
mod kind {
    pub(super) const HEADER: u8 = 0;
    pub(super) const JOB: u8 = 1;
    pub(super) const HEIGHT: u8 = 2;
    pub(super) const SEGMENT: u8 = 3;
    pub(super) const QUEUED: u8 = 4;
    pub(super) const EVIDENCE: u8 = 5;
    pub(super) const SLASH: u8 = 6;
    pub(super) const VALIDATOR_SET: u8 = 7;
    pub(super) const TX: u8 = 8;
    pub(super) const BLOCK: u8 = 9;
    pub(super) const ACCOUNT_TX: u8 = 10;
    pub(super) const FRONTIER_BASE: u8 = 11;
    pub(super) const EARNING: u8 = 12;
    pub(super) const EARNINGS_SUMMED: u8 = 13;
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

/// The events of a job, and its last record once it is over.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndexedJob {
    /// Its events, oldest first.
    pub events: Vec<IndexedEvent>,
    /// The height at which the job ended, and its last record as the ledger encodes it.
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
struct IndexRuns {
    txs: SortedRuns,
    accounts: SortedRuns,
    jobs: SortedRuns,
    blocks: SortedRuns,
}

/// The first row of the index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(crate) struct IndexHeader {
    pub(crate) coverage: Coverage,
    runs: IndexRuns,
    log_end: HistoryLogEnd,
}

impl Canonical for IndexHeader {
    const BYTES_MAX: usize = STATE_VALUE_BYTES_MAX;
}

impl IndexHeader {
    /// Decodes the header.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        decode_canonical(bytes).ok()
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
