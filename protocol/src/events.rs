//! Events that the ledger emits when it executes a block, for the actors, the API and the audit log
//! (docs/reference/events.md).
//!
//! The events of a block are numbered, so `<height>-<index>` identifies the same event on every
//! node. Names in JSON are stable, so JSON uses the older word "juror" for escalation voters.
//!
//! A job is run by a committee, which is drawn from a list of candidate validators. Each member
//! holds a seat ([`crate::job`]). If their results differ, the job is escalated to the whole set:
//! the other validators of the candidate list run it and vote on the result, except those that were
//! refuted on this model and engine before ([`FailCode::CohortFrozen`]). The field `attempt`
//! numbers the committees of a job; this release draws only one, so it is always 0.

use bincode::{Decode, Encode};

use crate::codec::Canonical;
use crate::digest::{Address, BlockId, Digest, EvidenceId, JobId, TxId, ValidatorId};
use crate::evidence::EvidenceKind;
use crate::job::{DeclineReason, Outcome};
use crate::units::{Amount, Fuel, Height};

/// Part of the system that an event belongs to. The actors for staking, escrow, jobs and evidence receive
/// only the events of their own domain.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Domain {
    /// Bonds, jail, the validator set.
    Staking,
    /// Money locked, released, refunded, burned.
    Escrow,
    /// The life cycle of jobs, from submission to the end.
    Jobs,
    /// Commits and reveals of results, and the windows for them.
    Execution,
    /// Acceptance and expiry of evidence of equivocation.
    Evidence,
    /// Blocks, and transfers between accounts.
    Chain,
}

impl Domain {
    pub const ALL: [Self; 6] =
        [Self::Staking, Self::Escrow, Self::Jobs, Self::Execution, Self::Evidence, Self::Chain];

    /// The name in SSE and JSON.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Staking => "staking",
            Self::Escrow => "escrow",
            Self::Jobs => "jobs",
            Self::Execution => "execution",
            Self::Evidence => "evidence",
            Self::Chain => "chain",
        }
    }
}

/// Defines an enum whose variants each have a name in JSON.
macro_rules! named_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$vdoc:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
        pub enum $name {
            $($(#[$vdoc])* $variant,)*
        }

        impl $name {
            /// The name in JSON and metrics.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }
        }
    };
}

named_enum! {
    /// The reason for which a validator is slashed.
    Offence {
        /// Two different votes of one kind in one round.
        DoubleVote = "double_vote",
        /// Proposals for two different blocks in one round.
        DoubleProposal = "double_proposal",
        /// A committee seat revealed a result that the whole set refuted.
        WrongResult = "wrong_result",
        /// A validator that voted in an escalation revealed a result that the whole set refuted.
        WrongEscalationVote = "wrong_juror",
    }
}

named_enum! {
    /// The reason for which a validator is jailed.
    JailCause {
        WrongResult = "wrong_result",
        /// The validator missed too many deadlines of its recent seats.
        Absence = "absence",
    }
}

named_enum! {
    /// The validators that decide on the result of a job.
    Level {
        Committee = "committee",
        /// All validators of the candidate list, after an escalation.
        WholeSet = "whole_set",
    }
}

named_enum! {
    /// The reason for which a job failed.
    FailCode {
        /// Fewer than a quorum of the committee revealed a result, and no two results differ.
        NoQuorum = "no_quorum",
        /// A quorum of seats declined because of problems on their hosts ([`DeclineReason`]).
        Declined = "declined",
        /// A quorum of seats could not fetch model or input.
        InputUnavailable = "input_unavailable",
        /// The whole set refuted more than half of the committee's reveals, which suggests a fault
        /// of the engine. Nobody is slashed. This model and engine (a cohort) get no new jobs for
        /// at least `cohort_freeze_blocks`.
        CohortFrozen = "cohort_frozen",
    }
}

/// Defines [`Event`] and its accessors from groups of variants. Each group names its [`Domain`].
macro_rules! events {
    (#[$derives:meta] $($domain:ident { $($(#[$doc:meta])* $name:ident {
        $($field:ident: $type:ty),* $(,)?
    })* })*) => {
        /// A state change that the ledger reports.
        #[$derives]
        pub enum Event {
            $($($(#[$doc])* $name { $($field: $type,)* },)*)*
        }

        impl Event {
            /// The part of the system it belongs to.
            #[must_use]
            pub const fn domain(&self) -> Domain {
                match self {
                    $($(Self::$name { .. } => Domain::$domain,)*)*
                }
            }

            /// The name in JSON. Variants of the evidence domain have the prefix `Evidence` only in Rust.
            #[must_use]
            pub fn name(&self) -> &'static str {
                let name = match self {
                    $($(Self::$name { .. } => stringify!($name),)*)*
                };
                name.strip_prefix("Evidence").unwrap_or(name)
            }
        }
    };
}

events! {
    #[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
    Staking {
        /// A validator was registered; it can be activated from `active_from` on.
        Registered { validator: ValidatorId, operator: Address, self_bond: Amount, active_from: Height }
        /// Stake was added; `bonded` is the new total.
        Bonded { validator: ValidatorId, amount: Amount, bonded: Amount }
        /// Stake began to unbond; it is paid out at height `matures` at the earliest.
        Unbonding { validator: ValidatorId, amount: Amount, matures: Height }
        /// Stake finished unbonding and was paid out.
        Unbonded { validator: ValidatorId, amount: Amount }
        /// The validator neither votes nor gets seats, at least until the height `until`.
        Jailed { validator: ValidatorId, cause: JailCause, until: Height }
        Unjailed { validator: ValidatorId }
        /// A validator proved that its node runs, so all its bonded stake now counts for votes and
        /// committee draws.
        Activated { validator: ValidatorId, stake: Amount }
        /// Stake was slashed: `amount` in total, of which `burned` was burned.
        Slashed {
            validator: ValidatorId, offence: Offence, amount: Amount,
            burned: Amount, job: Option<JobId>, evidence: Option<EvidenceId>,
        }
        Tombstoned { validator: ValidatorId, evidence: EvidenceId }
        /// The validator set changes at height `from`.
        SetChanged { from: Height, set: Digest, members: u32 }
    }
    Escrow {
        Locked { job: JobId, payer: Address, amount: Amount }
        /// The reward for a seat was paid from the job's escrow.
        Released { job: JobId, to: Address, amount: Amount, seat: u16 }
        /// The unspent part of the price was returned to the payer.
        Refunded { job: JobId, to: Address, amount: Amount }
        /// Money was removed from the supply: a part of the price of `job`, or a fee of `tx`.
        Burned { amount: Amount, job: Option<JobId>, tx: Option<TxId> }
    }
    Jobs {
        Queued { job: JobId, client: Address, tx: TxId }
        Assigned { job: JobId, attempt: u32, seats: Vec<ValidatorId> }
        /// The committee's results differ. The other validators of the candidate list vote on the
        /// result, in seats from `first_seat` on.
        Escalated { job: JobId, attempt: u32, first_seat: u16, voters: Vec<ValidatorId> }
        /// A quorum of the committee revealed, and all revealed results agree.
        Settled { job: JobId, outcome: Outcome, result_root: Digest, fuel: Fuel }
        /// An escalation ended: more than two thirds of the whole set's stake agree on a result.
        Resolved { job: JobId, outcome: Outcome, result_root: Digest, fuel: Fuel }
        /// No result has more than two thirds of the stake of the whole set, or no escalation could begin in time.
        Ambiguous { job: JobId }
        Cancelled { job: JobId }
        /// No committee could be drawn in time, or too few seats committed.
        Expired { job: JobId }
        Failed { job: JobId, code: FailCode }
    }
    Execution {
        /// Seats may commit up to and including the height `closes`.
        CommitWindow { job: JobId, attempt: u32, level: Level, closes: Height }
        Committed { job: JobId, attempt: u32, seat: u16, validator: ValidatorId, commit: Digest, tx: TxId }
        /// A seat declined. `reason` is `None` if the model or input could not be fetched.
        Declined { job: JobId, attempt: u32, seat: u16, validator: ValidatorId, reason: Option<DeclineReason> }
        /// Seats that committed may reveal up to and including the height `closes`.
        RevealWindow { job: JobId, attempt: u32, level: Level, closes: Height }
        Revealed {
            job: JobId, attempt: u32, seat: u16, validator: ValidatorId,
            outcome: Outcome, result_root: Digest, fuel: Fuel, tx: TxId,
        }
    }
    Evidence {
        /// A validator was punished for signing two contradicting messages.
        EvidenceAccepted { evidence: EvidenceId, kind: EvidenceKind, validator: ValidatorId, reporter: Address }
        /// The record of accepted evidence was deleted, because the evidence has expired.
        EvidenceExpired { evidence: EvidenceId }
    }
    Chain {
        Block { height: Height, id: BlockId, builder: ValidatorId, txs: u32 }
        Transferred { from: Address, to: Address, amount: Amount, tx: TxId }
    }
    // The encoding numbers events by their position, so new ones are added at the end only.
    Staking {
        /// From the next height on, the validator signs with the keys of this serial number.
        KeysRotated { validator: ValidatorId, serial: u32 }
    }
}

/// The events of one block, in the order in which they were emitted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Events(pub Vec<Event>);

impl Canonical for Events {
    /// Checked only when stored events are read; the ledger does not limit the events of a block.
    /// A larger list is stored, but is left out when a restarted node reloads its event feed.
    const BYTES_MAX: usize = 8 << 20;
}

impl Event {
    /// The job that the event belongs to, if any.
    #[must_use]
    pub fn job(&self) -> Option<JobId> {
        match self {
            Self::Locked { job, .. }
            | Self::Released { job, .. }
            | Self::Refunded { job, .. }
            | Self::Queued { job, .. }
            | Self::Assigned { job, .. }
            | Self::Escalated { job, .. }
            | Self::Settled { job, .. }
            | Self::Resolved { job, .. }
            | Self::Ambiguous { job }
            | Self::Cancelled { job }
            | Self::Expired { job }
            | Self::Failed { job, .. }
            | Self::CommitWindow { job, .. }
            | Self::Committed { job, .. }
            | Self::Declined { job, .. }
            | Self::RevealWindow { job, .. }
            | Self::Revealed { job, .. } => Some(*job),
            Self::Slashed { job, .. } | Self::Burned { job, .. } => *job,
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode_canonical, encode};

    #[test]
    fn events_carry_domain_name_and_bytes() {
        let event = Event::Failed { job: JobId::ZERO, code: FailCode::Declined };
        assert_eq!((event.domain(), event.name()), (Domain::Jobs, "Failed"));
        assert_eq!(event.job(), Some(JobId::ZERO));
        let events = Events(vec![event]);
        assert_eq!(decode_canonical::<Events>(&encode(&events)), Ok(events));
    }
}
