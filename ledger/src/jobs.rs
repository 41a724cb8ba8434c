//! Jobs: their records, and their phases from submission to the end.
//!
//! A job is a client's request to run a model on an input. A committee of validators is drawn by
//! stake from a snapshot of the active validators, the frozen candidate list. Each member holds a
//! seat, runs the model, commits to its result and then reveals it. If the results differ, the job
//! is escalated to the whole set: all validators of the candidate list vote on the result.
//!
//! ```text
//! Queued   -> Frozen | Cancelled | Expired     Frozen once there are enough candidates
//! Frozen   -> Commit | Cancelled               Commit once the committee is drawn
//! Commit   -> Reveal | Expired | Failed        Reveal if a quorum has committed
//! Reveal   -> Settled | Failed | escalation    the results agree | are too few | differ
//! escalation: Commit and Reveal of the whole set -> Resolved | Ambiguous | Failed
//!             (the job first waits in Disputed if too many jobs are escalated already)
//! ```
//! All deadlines are heights. At the end of each block, jobs that are due enter their next phase
//! (`lifecycle::end_block`), so no party has to claim a payment or refund.
//!
//! Reading order: `submit`, `lifecycle`, `candidates`, `committee`, `settlement`, `escalation`.

mod candidates;
mod cohort;
mod committee;
mod escalation;
mod finish;
mod lifecycle;
mod settlement;
mod submit;

use bincode::{Decode, Encode};
use protocol::codec::Canonical;
use protocol::digest::{Address, Digest, JobId, TxId, ValidatorId};
use protocol::events::{FailCode, Level};
use protocol::job::{JobSpec, Outcome};
use protocol::keys::PublicKey;
use protocol::limits::{JOB_SEATS_MAX, SEAT_HOLDER_BYTES};
use protocol::units::{Amount, Fuel, Height};

pub use candidates::{Candidate, CandidateList};
pub use cohort::Cohort;
pub(crate) use lifecycle::{end_block, end_phase_early};
pub(crate) use submit::{cancel, submit};

use crate::escrow::EscrowAmounts;
use crate::table::Record;

/// The phase of a job; see the diagram of this module.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Phase {
    /// Waits for enough eligible candidates.
    Queued,
    /// The candidate list is frozen; the committee is drawn at the deadline.
    Frozen,
    Commit(Level),
    Reveal(Level),
    /// Ended: all revealed results agree.
    Settled,
    /// Ended: decided by the whole set.
    Resolved,
    /// Ended: no result has more than two thirds of the stake of the whole set, or the job waited too long in
    /// `Disputed`.
    Ambiguous,
    /// Ended: cancelled by the client before there was a committee.
    Cancelled,
    /// Ended: no committee could be drawn in time, or too few seats committed.
    Expired,
    /// Ended without a result, for the reason given.
    Failed(FailCode),
    /// The committee's results differ, and the job waits until the whole set has capacity for it.
    Disputed,
}

impl Phase {
    /// Whether the job has ended.
    #[must_use]
    pub const fn is_end(self) -> bool {
        !matches!(
            self,
            Self::Queued | Self::Frozen | Self::Commit(_) | Self::Reveal(_) | Self::Disputed
        )
    }

    /// The name in the API and on the command line, where `Frozen` also appears as "queued".
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Queued | Self::Frozen => "queued",
            Self::Commit(Level::Committee) => "commit",
            Self::Reveal(Level::Committee) => "reveal",
            Self::Commit(Level::WholeSet) => "whole_set_commit",
            Self::Reveal(Level::WholeSet) => "whole_set_reveal",
            Self::Disputed => "disputed",
            Self::Settled => "settled",
            Self::Resolved => "resolved",
            Self::Ambiguous => "ambiguous",
            Self::Cancelled => "cancelled",
            Self::Expired => "expired",
            Self::Failed(_) => "failed",
        }
    }
}

/// The result of a run. Two results agree only if all three fields are equal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct JobAnswer {
    pub outcome: Outcome,
    /// Root over the output, or over the error code ([`protocol::result`]).
    pub result_root: Digest,
    pub fuel: Fuel,
}

/// Holder of a seat, with the key for offline verification of its transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct SeatHolder {
    pub validator: ValidatorId,
    /// Its session key when the seat was assigned.
    pub session_pk: PublicKey,
}

/// The main record of a job. A receipt proves this record ([`crate::receipt`]).
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct JobHead {
    pub version: u8,
    pub spec_hash: Digest,
    pub client: Address,
    /// The account that locked the price: the sponsor's or the client's.
    pub payer: Address,
    pub phase: Phase,
    /// Set when the job ends as `Settled` or `Resolved`. A job that fails with
    /// [`FailCode::CohortFrozen`] also keeps the answer of the whole set here.
    pub answer: Option<JobAnswer>,
    /// Index of the committee draw. It is always 0, because this release draws once for each job.
    pub attempt: u32,
    /// Number of committee seats. Seats from this number on belong to the whole set.
    pub k: u16,
    pub submitted: Height,
    /// The height at which the current phase ends. In `Queued`, it is the height of the next
    /// attempt to freeze the candidate list, initially `submitted`. For an ended job, it is the
    /// height at which the job ended.
    pub deadline: Height,
    pub amounts: EscrowAmounts,
    /// All holders in the order of seat numbers.
    pub seats: Vec<SeatHolder>,
}

impl Canonical for JobHead {
    const BYTES_MAX: usize = 512 + JOB_SEATS_MAX * SEAT_HOLDER_BYTES;
}

impl Record for JobHead {
    type Key = JobId;
    const MODULE: u8 = 4;
    const KIND: u8 = 0;
}

/// The request of a client, with values that were computed at its submission.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct JobRequest {
    pub version: u8,
    /// The client's nonce; the job's id depends on it.
    pub nonce: u64,
    /// The transaction that submitted it.
    pub tx: TxId,
    pub spec: JobSpec,
    /// Stake that each committee seat locks.
    pub seat_bond: Amount,
    /// Rank in the queue for a committee, lowest first: the height of the submission, plus
    /// `QUEUE_DELAY_BLOCKS` for each unfinished job that the client had at that time.
    pub queue_rank: Height,
}

impl JobRequest {
    /// Stake that all committee seats together lock, in upal (the unit of `Amount`).
    pub(crate) fn total_seat_bonds(&self) -> u128 {
        u128::from(self.seat_bond.0).saturating_mul(u128::from(self.spec.k))
    }
}

impl Canonical for JobRequest {
    const BYTES_MAX: usize = 64 + JobSpec::BYTES_MAX;
}

impl Record for JobRequest {
    type Key = JobId;
    const MODULE: u8 = 4;
    const KIND: u8 = 1;
}

/// Number of seats that must commit and reveal in a committee of `k`: two thirds, rounded up. A
/// quorum does not outvote the other seats: a single different result escalates the job.
#[must_use]
pub fn quorum(k: u16) -> u16 {
    k.saturating_mul(2).div_ceil(3)
}
