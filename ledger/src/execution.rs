//! Execution of jobs, as the chain records it: seats and the results that they commit to and
//! reveal. A seat is one validator's place in one job. The model itself runs off-chain.
//!
//! ```text
//! Open --CommitResult--> Committed --RevealResult--> Revealed
//!   |--Decline--> Declined
//!   `--InputUnavailable--> Unavailable
//! ```
//! The arrows are transactions, which `commit_reveal` executes. A seat whose holder cannot serve
//! when it is assigned starts and stays in the state `NoShow`.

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
    /// Root of the output or of the error code ([`protocol::result`]).
    pub result_root: Digest,
    /// The metered computation that the run used, comparable to gas.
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
    /// The holder could not serve when the seat was assigned: it was jailed, had exited, held too
    /// many seats, or had too little unlocked stake.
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

/// A validator's place in one job. Its `level` is either the job's committee or the whole set: the
/// remaining validators, which vote on the result if the committee's results differ.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Seat {
    pub version: u8,
    pub validator: ValidatorId,
    pub level: Level,
    /// The holder's stake in the job's [`CandidateList`](crate::jobs::CandidateList).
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
            SeatState::Revealed(Reveal { outcome, result_root, fuel, .. }) => {
                Some(JobAnswer { outcome, result_root, fuel })
            }
            _ => None,
        }
    }
}
