//! Events that the ledger emits when it executes a block, for the actors, the API and the audit log
//! (docs/reference/events.md).
//!
//! The events of a block are numbered, so `<height>-<index>` identifies the same event on every
//! node.

use bincode::{Decode, Encode};

use crate::attestation::Answer;
use crate::codec::Canonical;
use crate::digest::{Address, BlockId, Digest, EvidenceId, JobId, TxId, ValidatorId};
use crate::evidence::EvidenceKind;
use crate::governance::ProposalState;
use crate::job::DeclineReason;
use crate::names::{ListingName, MemberName};
use crate::tx::UnavailableReason;
use crate::units::{Amount, Height};

/// Part of the system that an event belongs to. The actors for staking, escrow, jobs and evidence receive
/// only the events of their own domain.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Domain {
    /// Bonds, jail, the validator set.
    Staking,
    /// Money locked, released, refunded, burned.
    Escrow,
    /// The life cycle of jobs, from submission to the end, and the registry of their models.
    Jobs,
    /// What the seats of jobs do, or fail to do.
    Execution,
    /// Acceptance and expiry of evidence of equivocation.
    Evidence,
    /// Blocks, and transfers between accounts.
    Chain,
    /// Proposals, votes, pauses, upgrades, members and their listings.
    Governance,
}

impl Domain {
    pub const ALL: [Self; 7] = [
        Self::Staking,
        Self::Escrow,
        Self::Jobs,
        Self::Execution,
        Self::Evidence,
        Self::Chain,
        Self::Governance,
    ];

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
            Self::Governance => "governance",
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
            /// All variants, in the order of their declaration.
            pub const ALL: &'static [Self] = &[$(Self::$variant),*];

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
        /// An attestation that differs from the final answer.
        WrongResult = "wrong_result",
        /// An attestation of the final answer whose seal does not match the trace, because it was copied.
        FalseSeal = "false_seal",
    }
}

named_enum! {
    /// The reason for which a job has no result.
    FailCode {
        /// As much of the voting power as makes a result final found the input missing. The client pays
        /// the base price, the input's bytes and a tenth of the fuel limit.
        InputMissing = "input_missing",
        /// The sandboxes of as much of the voting power as makes a result final ended the load or the run.
        /// The client pays for the job's whole work, and the load.
        RunAborted = "run_aborted",
        /// Too few validators attested the same answer, and the job is not to blame. The client pays nothing.
        NotAttested = "not_attested",
        /// It still ran in the last block before an upgrade. The client pays nothing.
        Upgrade = "upgrade",
    }
}

/// Whether new jobs may start on a validator. This does not affect its voting power.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Availability {
    Available,
    /// Set by its node.
    Unavailable(UnavailableReason),
    /// Set by the ledger for a missed seat or turn to propose. The next report of the validator ends it.
    Silent,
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

// The encoding numbers events by their position, so new ones are added at the end only.
events! {
    #[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
    Staking {
        /// A validator was registered; it can be activated from `active_from` on.
        Registered { validator: ValidatorId, operator: Address, self_bond: Amount, active_from: Height }
        /// Stake was added; `bonded` is the validator's new total.
        Bonded { validator: ValidatorId, amount: Amount, bonded: Amount }
        /// Stake began to unbond; it is paid out at height `matures` at the earliest.
        Unbonding { validator: ValidatorId, amount: Amount, matures: Height }
        /// Stake finished unbonding and was paid out.
        Unbonded { validator: ValidatorId, to: Address, amount: Amount }
        /// The validator has missed too many turns. It neither votes nor gets seats, at least until the height `until`.
        Jailed { validator: ValidatorId, until: Height }
        Unjailed { validator: ValidatorId }
        /// A validator proved that its node runs, so this much of its stake now has voting power.
        Activated { validator: ValidatorId, stake: Amount }
        AvailabilityChanged { validator: ValidatorId, availability: Availability }
        /// The validator will lose `amount` when the hold ends, at height `until` at the earliest. The amount
        /// for double signing rises if others have signed twice too.
        SlashHeld { validator: ValidatorId, offence: Offence, job: Option<JobId>, amount: Amount, until: Height }
        /// The reporter of the evidence was paid out of the slash of `validator`.
        SlashPaid { validator: ValidatorId, to: Address, amount: Amount }
        /// Stake was slashed: `amount` in total, of which `burned` was burned.
        Slashed {
            validator: ValidatorId, offence: Offence, amount: Amount,
            burned: Amount, job: Option<JobId>, evidence: Option<EvidenceId>,
        }
        Tombstoned { validator: ValidatorId, evidence: EvidenceId }
        /// The validator set changes at height `from`.
        SetChanged { from: Height, set: Digest, members: u32 }
        /// From the next height on, the validator signs with the keys of this serial number.
        KeysRotated { validator: ValidatorId, serial: u32 }
    }
    Escrow {
        Locked { job: JobId, payer: Address, amount: Amount }
        /// The reward for a seat was paid from the job's escrow.
        Released { job: JobId, to: Address, amount: Amount, validator: ValidatorId }
        /// The unspent part of the price was returned to the payer.
        Refunded { job: JobId, to: Address, amount: Amount }
        /// Money was removed from the supply: a part of the price of `job`, or a fee of `tx`.
        Burned { amount: Amount, job: Option<JobId>, tx: Option<TxId> }
    }
    Jobs {
        Queued { job: JobId, client: Address, tx: TxId }
        /// These validators got seats. The job's first such event is its start.
        Called { job: JobId, validators: Vec<ValidatorId> }
        /// Two attestations differ, so further validators are called. On an open chain, an answer now needs more
        /// than half of the voting power, for as long as any are left.
        Contested { job: JobId }
        /// A contested job ends without a result, and nobody is slashed. Each of the `sides` has attested one
        /// answer.
        Disagreed { job: JobId, sides: Vec<Vec<ValidatorId>> }
        /// The job has its result.
        Final { job: JobId, client: Address, answer: Answer }
        /// The seats of a final job were paid, or the price was refunded because no trace came.
        Settled { job: JobId, client: Address }
        /// Every validator has attested or given up, and no single answer has enough stake.
        Failed { job: JobId, client: Address, code: FailCode }
        Cancelled { job: JobId, client: Address }
        /// The job could not start before its expiry, or its price no longer covers a first call.
        Expired { job: JobId, client: Address }
        /// A job that ranks higher took its place in the full queue. All of its price is refunded.
        Displaced { job: JobId, client: Address }
        /// `payer` has paid a fee and locked a deposit for the model with this root.
        ModelRegistered { model: Digest, payer: Address, fee: Amount, deposit: Amount }
        /// Enough validators have checked that `payer` has the model's file, so its deposit now counts.
        DepositConfirmed { model: Digest, payer: Address }
        /// The deposit that `payer` has paid no longer counts, and the listings that rest on it are withdrawn.
        DepositRemoved { model: Digest, payer: Address }
        DepositReturned { model: Digest, to: Address, amount: Amount }
        ModelHeld { model: Digest, validator: ValidatorId }
        ModelLost { model: Digest, validator: ValidatorId }
        /// The model has left the registry, and nodes may delete its file.
        ModelDropped { model: Digest }
    }
    Execution {
        Attested { job: JobId, validator: ValidatorId, answer: Answer, tx: TxId }
        Declined { job: JobId, validator: ValidatorId, reason: DeclineReason }
        /// The seat stayed silent for too long, or its seal does not match the trace.
        Missed { job: JobId, validator: ValidatorId }
        /// The seat no longer counts, because its holder was removed from the members.
        Dropped { job: JobId, validator: ValidatorId }
        TraceRevealed { job: JobId, validator: ValidatorId, tx: TxId }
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
    Staking {
        /// The validator's node has a new peer key.
        PeerChanged { validator: ValidatorId, peer_id: String }
        /// The validator's audit log no longer begins with the `records` records that it had anchored.
        AuditGap { validator: ValidatorId, records: u64 }
        /// The validator's earnings go to this account from now on.
        PayoutChanged { validator: ValidatorId, to: Address }
        /// A proposal has removed the held slash for what the validator has attested in `job`.
        SlashCancelled { validator: ValidatorId, job: JobId, amount: Amount }
    }
    Governance {
        Proposed { proposal: u64, validator: ValidatorId }
        Voted { proposal: u64, validator: ValidatorId, yes: bool }
        ProposalChanged { proposal: u64, state: ProposalState }
        PauseRequested { guardian: Address }
        /// No job is accepted or started, at least until the height `until`.
        Paused { until: Height }
        Resumed {}
        /// The next block is the first of this version of the protocol.
        Upgraded { protocol: u32 }
    }
    Staking {
        /// The account `to` now controls the validator, and owns its stake.
        OperatorReplaced { validator: ValidatorId, from: Address, to: Address }
        /// The validator has left the set for ever, because its member was expelled or has lost the right to validate.
        Removed { validator: ValidatorId }
    }
    Governance {
        Admitted { member: MemberName, account: Address, may_validate: bool }
        Expelled { member: MemberName }
        /// The treasury has paid `amount` to the account of the member.
        Granted { member: MemberName, to: Address, amount: Amount }
        /// The member's right to validate was unused for a voting period, or its validator has exited.
        RightEnded { member: MemberName }
        WalletOffered { member: MemberName, wallet: Address }
        WalletAccepted { member: MemberName, wallet: Address }
        WalletRemoved { member: MemberName, wallet: Address }
        /// The name is bound to the model with this root for ever.
        ModelListed { listing: ListingName, model: Digest }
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
            | Self::Called { job, .. }
            | Self::Contested { job }
            | Self::Disagreed { job, .. }
            | Self::Final { job, .. }
            | Self::Settled { job, .. }
            | Self::Failed { job, .. }
            | Self::Cancelled { job, .. }
            | Self::Displaced { job, .. }
            | Self::Expired { job, .. }
            | Self::Attested { job, .. }
            | Self::Declined { job, .. }
            | Self::Missed { job, .. }
            | Self::Dropped { job, .. }
            | Self::TraceRevealed { job, .. }
            | Self::SlashCancelled { job, .. } => Some(*job),
            Self::SlashHeld { job, .. } | Self::Slashed { job, .. } | Self::Burned { job, .. } => {
                *job
            }
            _ => None,
        }
    }

    /// The client of the job, for the events that a client waits for: submission, result and end.
    #[must_use]
    pub const fn client(&self) -> Option<Address> {
        match self {
            Self::Queued { client, .. }
            | Self::Final { client, .. }
            | Self::Settled { client, .. }
            | Self::Failed { client, .. }
            | Self::Cancelled { client, .. }
            | Self::Displaced { client, .. }
            | Self::Expired { client, .. } => Some(*client),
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
        let event = Event::Failed {
            job: JobId::ZERO,
            client: Address([0; 20]),
            code: FailCode::NotAttested,
        };
        assert_eq!((event.domain(), event.name()), (Domain::Jobs, "Failed"));
        assert_eq!(event.job(), Some(JobId::ZERO));
        let events = Events(vec![event]);
        assert_eq!(decode_canonical::<Events>(&encode(&events)), Ok(events));
    }
}
