//! A seat: a validator's task to run one job.
//!
//! ```text
//! Open     -> Attested | Declined     by its holder's report
//!          -> Missed                  at its deadline
//!          -> Dropped                 when its holder is removed from the members
//!          -> Overdue | Released      when the job becomes final: the seat is late | is not
//! Overdue  -> Released | Missed       by any entry for the job | after reveal_blocks
//! ```

use bincode::{Decode, Encode};
use palisade_protocol::attestation::Answer;
use palisade_protocol::digest::{Digest, ValidatorId};
use palisade_protocol::job::{Blame, DeclineReason};
use palisade_protocol::tx::SeatTimes;
use palisade_protocol::units::{Amount, Height, TimeMs};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Seat {
    pub validator: ValidatorId,
    /// The holder's voting power at the height at which the job started.
    pub stake: Amount,
    /// The height at whose end the seat was given.
    pub called: Height,
    /// The time of that block.
    pub called_ms: TimeMs,
    /// The last height that can include its attestation.
    pub deadline: Height,
    pub state: SeatState,
    /// What it was paid from the job's escrow.
    pub paid: Amount,
    /// What its holder has reported when it attested or declined.
    pub times: SeatTimes,
}

/// See the diagram of this module.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum SeatState {
    Open,
    Attested(Attestation),
    Declined(DeclineReason),
    Missed,
    /// Removed from the job, because its validator was removed from the members.
    Dropped,
    /// The validator was late when the job became final, and has yet to show that it is online.
    Overdue,
    /// The job was decided without it, and nothing more is expected.
    Released,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Attestation {
    pub answer: Answer,
    /// Checked once the trace is known ([`palisade_protocol::attestation::Trace::seal`]).
    pub seal: Digest,
    /// The height of the block that included it.
    pub at: Height,
}

impl Seat {
    /// Length of the encoding of an attested seat, which is the longest.
    pub(super) const BYTES_MAX: usize = 32 + 5 * 8 + (4 + Answer::LEN + 32 + 8) + SeatTimes::LEN;

    #[must_use]
    pub const fn is_open(&self) -> bool {
        matches!(self.state, SeatState::Open)
    }

    /// What its holder has found wrong with the job.
    #[must_use]
    pub const fn blame(&self) -> Option<Blame> {
        match self.state {
            SeatState::Declined(reason) => reason.blame(),
            _ => None,
        }
    }

    /// The answer that it has attested.
    #[must_use]
    pub const fn answer(&self) -> Option<Answer> {
        match self.state {
            SeatState::Attested(attestation) => Some(attestation.answer),
            _ => None,
        }
    }
}
