//! Jobs: their records, and their phases from submission to the end.
//!
//! The ledger does not run models. It assigns each job to some validators, and compares the answers
//! that they attest. One such assignment is a *seat*, and giving out seats is a *call*. The *first
//! call* starts the job on validators with enough voting power to make its result final: more than a
//! third on an open chain, and more than two thirds where only members validate. Later calls add
//! validators if those decline, stay silent or disagree.
//!
//! ```text
//! Queued  -> Running | Cancelled | Expired | Displaced
//! Running -> Final       one answer has reached the threshold (palisade_protocol::attestation)
//!                        or, on an open chain, nobody is left to call and exactly one answer has a third
//!         -> Failed      every validator has attested or given up without such an answer; or an upgrade
//! Final   -> Settled     the seats are paid
//! ```
//! Silence never counts for an answer. It only makes the ledger call further validators, so hiding an
//! input, overloading hosts or omitting transactions can delay a job, but cannot change its result.
//!
//! All deadlines are heights, and the ledger acts on them at the end of a block, so nobody has to claim
//! a payment or refund.
//!
//! `SCHEDULING.md`, in the folder of this crate, gives an overview of capacity, calls and deadlines.
//!
//! Reading order: `submit`, `queue`, `lifecycle`, `calls`, `spare`, `capacity`, `report`, `settlement`, `loads`,
//! `pace`.

mod calls;
mod capacity;
mod lifecycle;
mod loads;
mod pace;
mod queue;
mod report;
mod seat;
mod settlement;
mod spare;
mod submit;

use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use palisade_protocol::attestation::{Answer, Support, Threshold};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, Digest, JobId, TxId, ValidatorId};
use palisade_protocol::events::FailCode;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::job::JobSpec;
use palisade_protocol::limits::VALIDATORS_MAX;
use palisade_protocol::names::MemberName;
use palisade_protocol::params::{Access, Lane, Prices};
use palisade_protocol::units::{Amount, Fuel, Height, TimeMs};

pub(crate) use lifecycle::{drop_open_seats, end_block, review_open_seats};
pub(crate) use loads::LoadedModels;
pub(crate) use pace::{count_slow_block, only_reveals};
pub use queue::QueuePlace;
pub(crate) use report::{is_padded, report};
pub use seat::{Attestation, Seat, SeatState};
pub(crate) use submit::{cancel, refund_queued_jobs, submit};

pub use crate::escrow::EscrowAmounts;
use crate::table::TableRow;

/// The phase of a job; see the diagram of this module.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum JobPhase {
    /// Waits until enough validators that store its model are available and have capacity.
    Queued,
    Running,
    /// Has its result, and waits for the trace.
    Final,
    Settled,
    Failed(FailCode),
    Cancelled,
    /// Could not start in time, or its price no longer pays for enough validators.
    Expired,
    /// Lost its place in the full queue to a job that ranks higher.
    Displaced,
}

impl JobPhase {
    /// Whether the job has ended: its escrow is empty.
    #[must_use]
    pub const fn is_end(self) -> bool {
        !matches!(self, Self::Queued | Self::Running | Self::Final)
    }

    /// Whether the job has its result, or will never have one. From then on it has a statement.
    #[must_use]
    pub const fn is_decided(self) -> bool {
        !matches!(self, Self::Queued | Self::Running)
    }

    /// For a job that ends without an answer, this is the outcome in its statement.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Queued => "queued",
            Self::Running => "running",
            Self::Final => "final",
            Self::Settled => "settled",
            Self::Failed(code) => code.name(),
            Self::Cancelled => "cancelled",
            Self::Expired => "expired",
            Self::Displaced => "displaced",
        }
    }
}

/// The main record of a job.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct JobHead {
    pub version: u8,
    pub client: Address,
    pub phase: JobPhase,
    /// The final answer; set exactly in `Final` and `Settled`.
    pub answer: Option<Answer>,
    /// That of the chain, from which the job's [threshold](Self::threshold) follows.
    pub access: Access,
    /// Whether two attestations have differed.
    pub is_contested: bool,
    /// Work of each seat ([`Params::work_of`](palisade_protocol::params::Params::work_of)).
    pub work: Fuel,
    pub lane: Lane,
    pub model_root: Digest,
    /// Length of the model's file.
    pub model_bytes: u64,
    /// The job's model-loading fee, in fuel. It is set when the job starts, and drops to zero if
    /// another job pays for loading the model first.
    pub load: Fuel,
    pub priority_fee: Amount,
    pub submitted: Height,
    /// The time of that block.
    pub submitted_ms: TimeMs,
    pub place: QueuePlace,
    /// The height at which the job became final, or ended without a result.
    pub decided: Option<Height>,
    /// The time of that block.
    pub decided_ms: Option<TimeMs>,
    /// The height at whose end the ledger next acts on the job: its expiry, a seat's lateness or
    /// deadline, the end of the wait for trace and overdue seats, or the deletion of the record.
    pub due: Height,
    /// Stake of the validator set of the height at which the job started; zero before.
    pub total_stake: Amount,
    /// Number of the seats that were given at the start.
    pub first_call: u16,
    /// Whether the job is running and needs further seats, for which the validators are too busy.
    pub waits_for_capacity: bool,
    pub amounts: EscrowAmounts,
    /// The job's seats, in the order in which they were assigned.
    pub seats: Vec<Seat>,
}

impl Canonical for JobHead {
    const BYTES_MAX: usize = 640 + VALIDATORS_MAX * Seat::BYTES_MAX;
}

impl TableRow for JobHead {
    type Key = JobId;
    const MODULE: u8 = 4;
    const KIND: u8 = 0;
}

impl JobHead {
    /// The outcome in the job's statement. Until the job is decided, it is `queued` or `running`.
    #[must_use]
    pub fn outcome(&self) -> &'static str {
        self.answer.map_or(self.phase.name(), |answer| answer.outcome.name())
    }

    /// The height at which the job started.
    #[must_use]
    pub fn start_height(&self) -> Option<Height> {
        self.seats.first().map(|seat| seat.called)
    }

    /// The share of the voting power that an answer has to exceed now.
    #[must_use]
    pub fn threshold(&self) -> Threshold {
        if InjectedFault::FinalByThird.is_active() {
            return Threshold::Third;
        }
        if self.is_contested { self.access.contested_threshold() } else { self.access.threshold() }
    }

    /// The seat of a validator, which has at most one in a job.
    #[must_use]
    pub fn seat(&self, validator: &ValidatorId) -> Option<&Seat> {
        self.seats.iter().find(|seat| seat.validator == *validator)
    }

    /// The seats that have attested the final answer, in the order of their calls.
    pub fn attesters(&self) -> impl Iterator<Item = &Seat> {
        self.seats.iter().filter(|seat| self.answer.is_some() && seat.answer() == self.answer)
    }

    /// Each attested answer with the validators behind it.
    #[must_use]
    pub fn tally(&self) -> BTreeMap<Answer, Support> {
        let mut tally = BTreeMap::<_, Support>::new();
        for seat in &self.seats {
            if let Some(answer) = seat.answer() {
                let support = tally.entry(answer).or_default();
                *support = support.with(seat.stake);
            }
        }
        tally
    }

    /// The validators that have attested, in one group for each answer.
    #[must_use]
    pub fn attesters_by_answer(&self) -> Vec<Vec<ValidatorId>> {
        let side = |answer: Answer| {
            let seats = self.seats.iter().filter(|seat| seat.answer() == Some(answer));
            seats.map(|seat| seat.validator).collect()
        };
        self.tally().into_keys().map(side).collect()
    }

    /// The attested answer with the most stake.
    #[must_use]
    pub fn leading_answer(&self) -> Option<(Answer, Support)> {
        // The tally is ordered by answer, so every node breaks a tie alike.
        self.tally().into_iter().max_by_key(|(_, support)| *support)
    }

    /// The answer that would be final if nobody had contradicted it, unless there are two of them. An honest
    /// validator has computed it.
    #[must_use]
    pub fn sole_supported_answer(&self) -> Option<Answer> {
        let mut supported = self
            .tally()
            .into_iter()
            .filter(|(_, by)| by.reaches(self.access.threshold(), self.total_stake));
        let (answer, _) = supported.next()?;
        supported.next().is_none().then_some(answer)
    }

    /// Whether the job has an answer exactly if its phase requires one, and that answer has reached the
    /// threshold or is the [only one with enough support](Self::sole_supported_answer).
    #[must_use]
    pub fn is_supported(&self) -> bool {
        if !matches!(self.phase, JobPhase::Final | JobPhase::Settled) {
            return self.answer.is_none();
        }
        let support = Support::of(self.attesters().map(|seat| seat.stake));
        support.reaches(self.threshold(), self.total_stake)
            || self.answer.is_some() && self.answer == self.sole_supported_answer()
    }

    /// What a decided job costs its client, without the transaction's fee. That of a `Final` job falls
    /// only if seats turn out to have earned nothing.
    #[must_use]
    pub const fn cost(&self) -> Amount {
        self.amounts.locked.saturating_sub(self.amounts.refunded)
    }
}

/// The part of a job that never changes.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct JobRequest {
    pub version: u8,
    /// The client's nonce; the job's id depends on it.
    pub nonce: u64,
    /// The transaction that submitted it.
    pub tx: TxId,
    /// The member to which the client belonged then.
    pub client_name: Option<MemberName>,
    pub spec: JobSpec,
    /// The prices at its submission, which apply to it to the end.
    pub prices: Prices,
}

impl Canonical for JobRequest {
    const BYTES_MAX: usize = 96 + MemberName::BYTES_MAX + JobSpec::BYTES_MAX;
}

impl TableRow for JobRequest {
    type Key = JobId;
    const MODULE: u8 = 4;
    const KIND: u8 = 1;
}
