//! The actions of proposals. An action is data: none runs code, and none moves money except out of the
//! treasury. The crate `ledger` validates and executes them.

use std::collections::BTreeSet;

use bincode::{Decode, Encode};

use crate::codec::byte_enum;
use crate::digest::{Address, Digest, ValidatorId};
use crate::limits::{GUARDIANS_MAX, GUARDIANS_MIN};
use crate::names::MemberName;
use crate::units::{Amount, Height, TimeMs};

/// What a new member is given besides its bond, unless its admission states another grant. A job a second
/// costs about a million PAL a year.
pub const MEMBER_FUNDS: Amount = Amount::pal(3_000_000);

/// What a proposal does if it passes.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Action {
    /// Sets some of [`Params::GOVERNED`](crate::params::Params::GOVERNED), given by name.
    SetParams {
        changes: Vec<(String, u64)>,
    },
    ScheduleUpgrade(Upgrade),
    /// Replaces the guardian. The role expires `blocks` after the execution.
    SetGuardian {
        guardian: Guardian,
        blocks: u64,
    },
    CancelUpgrade,
    /// Removes the slashes for wrong results and false seals that were held against these validators at the submission.
    CancelSlashes {
        validators: Vec<ValidatorId>,
    },
    /// Pauses new jobs for `blocks` from the execution on, in place of any other pause. Zero ends a pause.
    SetPause {
        blocks: u64,
    },
    /// Admits a member, or changes the right to validate of one that has this account. If a member of this
    /// name has another account, it is first expelled. That is how a lost or stolen key is replaced.
    Admit {
        name: MemberName,
        account: Address,
        may_validate: bool,
        /// Paid to `account` from the treasury, as far as that reaches.
        grant: Amount,
    },
    /// Removes a member with its wallets, its validator and its deposits, and refunds its queued jobs.
    Expel {
        name: MemberName,
    },
    /// Pays from the treasury to the account of a member.
    Grant {
        name: MemberName,
        amount: Amount,
    },
    /// Ends the protocol with the first block from this time on. The proposal stays scheduled until then, so
    /// a veto cancels it. From protocol 2 on.
    ScheduleTimedUpgrade {
        time_ms: TimeMs,
        release: Release,
    },
}

impl Action {
    /// Whether it changes the rules. Such an action waits for the timelock.
    #[must_use]
    pub const fn has_timelock(&self) -> bool {
        matches!(
            self,
            Self::SetParams { .. }
                | Self::ScheduleUpgrade(_)
                | Self::ScheduleTimedUpgrade { .. }
                | Self::SetGuardian { .. }
        )
    }

    /// The member that it admits, expels or pays.
    #[must_use]
    pub const fn member(&self) -> Option<&MemberName> {
        match self {
            Self::Admit { name, .. } | Self::Expel { name } | Self::Grant { name, .. } => {
                Some(name)
            }
            _ => None,
        }
    }

    /// The least power, out of `total`, that passes it: more than two thirds to change the rules or the
    /// members or to spend the treasury, and more than half to respond to an incident.
    #[must_use]
    pub fn threshold(&self, total: Amount) -> Amount {
        let is_major = self.has_timelock() || self.member().is_some();
        let too_little = if is_major { total.share(2, 3) } else { total.share(1, 2) };
        too_little.saturating_add(Amount(1))
    }
}

/// A change to another version of the protocol.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Upgrade {
    /// The first block under the new rules.
    pub height: Height,
    pub protocol: u32,
    /// SHA-256 of each approved build of the release. A node's service switches automatically only
    /// to one of these.
    pub binary_hashes: Vec<Digest>,
    /// Digest of the conformance vectors ([`crate::engine`]) from `height` on.
    pub conformance: Digest,
}

/// An [`Upgrade`] without its height.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Release {
    pub protocol: u32,
    pub binary_hashes: Vec<Digest>,
    pub conformance: Digest,
}

impl Release {
    #[must_use]
    pub fn at(&self, height: Height) -> Upgrade {
        let Self { protocol, binary_hashes, conformance } = self.clone();
        Upgrade { height, protocol, binary_hashes, conformance }
    }
}

/// An upgrade for which operators must prepare.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ComingUpgrade {
    /// With a time, its height is the earliest that the timelock allows.
    pub upgrade: Upgrade,
    pub time_ms: Option<TimeMs>,
}

/// A group of accounts that can pause new jobs once, in an emergency. At least `threshold` of them
/// must ask for it.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Guardian {
    pub addresses: Vec<Address>,
    pub threshold: u8,
}

impl Guardian {
    /// # Errors
    /// The rule that addresses or threshold break.
    pub fn check(&self) -> Result<(), String> {
        let count = self.addresses.len();
        let distinct = self.addresses.iter().collect::<BTreeSet<_>>().len();
        if distinct != count || !(GUARDIANS_MIN..=GUARDIANS_MAX).contains(&count) {
            return Err(format!(
                "a guardian has {GUARDIANS_MIN} to {GUARDIANS_MAX} different addresses"
            ));
        }
        if !(GUARDIANS_MIN..=count).contains(&self.threshold.into()) {
            return Err(format!(
                "the threshold must be at least {GUARDIANS_MIN}, and at most the number of addresses"
            ));
        }
        Ok(())
    }
}

byte_enum! {
    /// ```text
    /// Voting    -> Scheduled | Rejected    yes reaches the threshold | it no longer can, or the period ends
    /// Voting    -> Superseded              another proposal about the same member is executed
    /// Scheduled -> Executed | Failed       after the timelock; Failed if the action is no longer valid
    /// Scheduled -> Vetoed                  more than half of the power votes no
    /// ```
    ProposalState, "not a state of a proposal" {
        Voting = 0, "voting";
        Scheduled = 1, "scheduled";
        Executed = 2, "executed";
        Rejected = 3, "rejected";
        Vetoed = 4, "vetoed";
        Failed = 5, "failed";
        Superseded = 6, "superseded";
    }
}

impl ProposalState {
    /// Whether votes are accepted.
    #[must_use]
    pub const fn is_open(self) -> bool {
        matches!(self, Self::Voting | Self::Scheduled)
    }
}

byte_enum! {
    /// Why an action is invalid. A failed proposal stores this code and no text, so that the wording of
    /// messages is not a rule of the chain.
    ActionFailure, "not a reason for a failed proposal" {
        Malformed = 0, "malformed";
        StepTooLarge = 1, "step_too_large";
        ParamsConflict = 2, "params_conflict";
        SetTooLarge = 3, "set_too_large";
        UpgradePending = 4, "upgrade_pending";
        HeightPassed = 5, "height_passed";
        ProtocolNotNewer = 6, "protocol_not_newer";
        NoUpgrade = 7, "no_upgrade";
        NoHeldSlash = 8, "no_held_slash";
        NotPaused = 9, "not_paused";
        AlreadyMember = 10, "already_member";
        UnknownMember = 11, "unknown_member";
        TooManyMembers = 12, "too_many_members";
        LastValidator = 13, "last_validator";
        TreasuryShort = 14, "treasury_short";
    }
}
