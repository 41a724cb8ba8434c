//! Execution: committee seats and the results that they commit to and reveal.
//!
//! ```text
//! Open --CommitResult--> Committed --RevealResult--> Revealed
//!   |--Decline--> Declined        (NoShow: the holder could not serve when the seat was assigned)
//!   `--InputUnavailable--> Unavailable
//! ```
//! The transactions are in `commit_reveal`.

mod commit_reveal;

use bincode::{Decode, Encode};
use protocol::codec::Canonical;
use protocol::digest::{Digest, TxId, ValidatorId};
use protocol::events::Level;
use protocol::job::{DeclineReason, Outcome, SeatRef};
use protocol::units::{Amount, Fuel, Height};

pub(crate) use commit_reveal::{commit, decline, report_unavailable, reveal};

use crate::jobs::JobAnswer;
use crate::table::Record;

/// The commit of a seat, with the transaction and height that contain it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Commit {
    /// Salted hash of the result ([`protocol::job::CommitPreimage`]).
    pub hash: Digest,
    pub tx: TxId,
    pub at: Height,
}

/// Summary of a seat's output in the state: its hash and length, or an error code. The bytes are not stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Output {
    Blob {
        sha256: Digest,
        size: u64,
    },
    /// Detail code of an unsuccessful outcome.
    Code(u32),
}

/// The revealed result of a seat, with the transaction and height that contain it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Reveal {
    pub commit: Commit,
    pub outcome: Outcome,
    pub result_root: Digest,
    pub fuel: Fuel,
    pub output: Output,
    pub tx: TxId,
    pub at: Height,
}

/// State of a seat; see the diagram of this module.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum SeatState {
    Open,
    Committed(Commit),
    Revealed(Reveal),
    Declined(DeclineReason),
    /// Model or input could not be fetched.
    Unavailable,
    /// When the seat was assigned, its holder was jailed, had exited, or had no free seat or stake.
    NoShow,
}

impl SeatState {
    pub(crate) const fn is_open(&self) -> bool {
        matches!(self, Self::Open)
    }

    pub(crate) const fn is_committed(&self) -> bool {
        matches!(self, Self::Committed(_))
    }

    pub(crate) const fn is_revealed(&self) -> bool {
        matches!(self, Self::Revealed(_))
    }
}

/// A validator's place in the committee, or in the whole set, of one job.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Seat {
    pub version: u8,
    pub validator: ValidatorId,
    pub level: Level,
    /// The holder's stake when the candidate list was frozen.
    pub stake: Amount,
    /// Stake that this seat locks; zero in the whole set and for a no-show.
    pub bond: Amount,
    pub state: SeatState,
}

impl Canonical for Seat {
    const BYTES_MAX: usize = 512;
}

impl Record for Seat {
    type Key = SeatRef;
    const MODULE: u8 = 5;
    const KIND: u8 = 0;
}

impl Seat {
    /// The result, if it has been revealed.
    #[must_use]
    pub const fn answer(&self) -> Option<JobAnswer> {
        match self.state {
            SeatState::Revealed(Reveal {
                outcome,
                result_root,
                fuel,
                ..
            }) => Some(JobAnswer {
                outcome,
                result_root,
                fuel,
            }),
            _ => None,
        }
    }
}
