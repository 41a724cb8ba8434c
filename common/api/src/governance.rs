//! Proposals, and what they have decided: the protocol version, the pause and the guardian.

use std::fmt;

use palisade_clock::timestamp::rfc3339;
use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::governance::{self, ActionFailure, ProposalState};
use palisade_protocol::names::MemberName;
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, Height, TimeMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::amount::format_pal;
use crate::duration::format_duration;
use crate::history::StateProof;
use crate::wire::{self, schema_tag};
use crate::{named, printable};

/// The end of a period. It ends with the first block that has reached both this height and this
/// time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Deadline {
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    /// Milliseconds since 1970.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub time_ms: TimeMs,
}

schema_tag!(GovernanceSchema = "palisade.governance/1");

/// What governance has decided, apart from parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Governance {
    #[schema(inline)]
    pub schema: GovernanceSchema,
    /// Version of the rules of the next block.
    pub protocol: u32,
    /// The digest that an engine's conformance vectors must have.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub conformance: Digest,
    /// An upgrade that has passed and has not begun.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub upgrade: Option<Upgrade>,
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub paused_until: Option<Deadline>,
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub guardian: Option<Guardian>,
    /// Proves the record of governance before the newest block. Missing until the node has committed
    /// a block since its start, and in release 0.3.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub proof: Option<StateProof>,
}

/// A change to another version of the protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Upgrade {
    /// The first block under the new rules. With `time_ms`, the earliest that it can be.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    /// The time at which the old rules end, in milliseconds since 1970. Missing if a height was voted on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub time_ms: Option<u64>,
    pub protocol: u32,
    /// SHA-256 of each build of the release.
    #[serde(with = "wire")]
    #[schema(value_type = Vec<wire::Hash>)]
    pub binary_hashes: Vec<Digest>,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub conformance: Digest,
}

impl From<governance::Upgrade> for Upgrade {
    fn from(upgrade: governance::Upgrade) -> Self {
        let governance::Upgrade { height, protocol, binary_hashes, conformance } = upgrade;
        Self { height, time_ms: None, protocol, binary_hashes, conformance }
    }
}

impl From<governance::ComingUpgrade> for Upgrade {
    fn from(coming: governance::ComingUpgrade) -> Self {
        Self { time_ms: coming.time_ms.map(|time| time.0), ..coming.upgrade.into() }
    }
}

impl Upgrade {
    /// When it begins, such as `height 900` or `2027-03-06T21:00:00Z`.
    #[must_use]
    pub fn start(&self) -> String {
        self.time_ms.map_or_else(|| format!("height {}", self.height), |time| rfc3339(time / 1_000))
    }
}

impl fmt::Display for Upgrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { protocol, binary_hashes, .. } = self;
        write!(
            f,
            "protocol {protocol} from {}, binary with SHA-256 {}",
            self.start(),
            joined(binary_hashes, " or ")
        )
    }
}

/// A group of accounts that can pause new jobs once, in an emergency. At least `threshold` of them
/// must ask for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Guardian {
    #[serde(with = "wire")]
    #[schema(value_type = Vec<wire::Address>)]
    pub addresses: Vec<Address>,
    pub threshold: u8,
    pub until: Deadline,
    /// The addresses that ask for a pause.
    #[serde(with = "wire")]
    #[schema(value_type = Vec<wire::Address>)]
    pub requests: Vec<Address>,
}

/// What a proposal does if it passes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Action {
    #[schema(title = "SetParams")]
    SetParams { changes: Vec<ParamChange> },
    #[schema(title = "ScheduleUpgrade")]
    ScheduleUpgrade { upgrade: Upgrade },
    /// The role expires `blocks` after the execution.
    #[schema(title = "SetGuardian")]
    SetGuardian {
        #[serde(with = "wire")]
        #[schema(value_type = Vec<wire::Address>)]
        addresses: Vec<Address>,
        threshold: u8,
        blocks: u64,
    },
    #[schema(title = "CancelUpgrade")]
    CancelUpgrade,
    #[schema(title = "CancelSlashes")]
    CancelSlashes {
        #[serde(with = "wire")]
        #[schema(value_type = Vec<wire::ValidatorId>)]
        validators: Vec<ValidatorId>,
    },
    /// Zero blocks end a pause.
    #[schema(title = "SetPause")]
    SetPause { blocks: u64 },
    /// Admits a member. If the name already belongs to another account, that account loses its
    /// wallets and its validator.
    #[schema(title = "Admit")]
    Admit {
        #[serde(with = "wire")]
        #[schema(value_type = wire::MemberName)]
        name: MemberName,
        #[serde(with = "wire")]
        #[schema(value_type = wire::Address)]
        account: Address,
        may_validate: bool,
        /// Paid to `account` from the treasury, as far as that reaches.
        #[serde(with = "wire")]
        #[schema(value_type = wire::Amount)]
        grant: Amount,
    },
    #[schema(title = "Expel")]
    Expel {
        #[serde(with = "wire")]
        #[schema(value_type = wire::MemberName)]
        name: MemberName,
    },
    /// Pays from the treasury to the account of a member.
    #[schema(title = "Grant")]
    Grant {
        #[serde(with = "wire")]
        #[schema(value_type = wire::MemberName)]
        name: MemberName,
        #[serde(with = "wire")]
        #[schema(value_type = wire::Amount)]
        amount: Amount,
    },
}

/// The new value of a parameter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ParamChange {
    pub name: String,
    pub value: u64,
}

impl From<governance::Action> for Action {
    fn from(action: governance::Action) -> Self {
        use governance::Action as Signed;
        match action {
            Signed::SetParams { changes } => {
                let changes = changes.into_iter().map(|(name, value)| ParamChange { name, value });
                Self::SetParams { changes: changes.collect() }
            }
            Signed::ScheduleUpgrade(upgrade) => Self::ScheduleUpgrade { upgrade: upgrade.into() },
            Signed::ScheduleTimedUpgrade { time_ms, release } => {
                let upgrade = release.at(Height::ZERO).into();
                Self::ScheduleUpgrade { upgrade: Upgrade { time_ms: Some(time_ms.0), ..upgrade } }
            }
            Signed::SetGuardian {
                guardian: governance::Guardian { addresses, threshold },
                blocks,
            } => Self::SetGuardian { addresses, threshold, blocks },
            Signed::CancelUpgrade => Self::CancelUpgrade,
            Signed::CancelSlashes { validators } => Self::CancelSlashes { validators },
            Signed::SetPause { blocks } => Self::SetPause { blocks },
            Signed::Admit { name, account, may_validate, grant } => {
                Self::Admit { name, account, may_validate, grant }
            }
            Signed::Expel { name } => Self::Expel { name },
            Signed::Grant { name, amount } => Self::Grant { name, amount },
        }
    }
}

impl Action {
    /// All that the action does, in words that are safe to print. Without the chain's parameters, a period
    /// can be given only in blocks.
    #[must_use]
    pub fn in_words(&self, params: Option<&Params>) -> String {
        let period = |blocks: u64| match params {
            Some(params) => format_duration(params.span_of(blocks).0),
            None => format!("{blocks} blocks"),
        };
        match self {
            Self::SetParams { changes } => {
                let changes =
                    changes.iter().map(|it| format!("{} to {}", printable(&it.name), it.value));
                format!("set {}", joined(changes, ", "))
            }
            Self::ScheduleUpgrade { upgrade } => {
                format!("upgrade to {upgrade}, conformance digest {}", upgrade.conformance)
            }
            Self::SetGuardian { addresses, threshold, blocks } => {
                let addresses = joined(addresses, ", ");
                format!("make {threshold} of {addresses} the guardian for {}", period(*blocks))
            }
            Self::CancelUpgrade => "cancel the pending upgrade".to_owned(),
            Self::CancelSlashes { validators } => {
                let ids = joined(validators.iter().map(|id| id.to_text()), ", ");
                format!("cancel the held slashes for wrong results and false seals of {ids}")
            }
            Self::SetPause { blocks: 0 } => "end the pause".to_owned(),
            Self::SetPause { blocks } => format!("pause new jobs for {}", period(*blocks)),
            Self::Admit { name, account, may_validate, grant } => {
                let right = if *may_validate { "with" } else { "without" };
                let admission = format!(
                    "admit {name} with the account {account}, {right} the right to validate"
                );
                match *grant {
                    Amount::ZERO => admission,
                    Amount(upal) => {
                        format!("{admission}, and grant it {} from the treasury", format_pal(upal))
                    }
                }
            }
            Self::Expel { name } => format!("expel {name}"),
            Self::Grant { name, amount } => {
                format!("grant {name} {} from the treasury", format_pal(amount.0))
            }
        }
    }
}

fn joined(items: impl IntoIterator<Item: ToString>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

/// A proposal with its tally, in upal of voting power. On an open chain that is the power at its submission, and
/// the yes votes must also reach the threshold in the current set. Where only members validate, it is the current power.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Proposal {
    pub id: u64,
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub proposer: ValidatorId,
    pub action: Action,
    /// SHA-256 of the text that gives the reasons.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub text_hash: Digest,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub submitted: Height,
    #[serde(with = "wire")]
    #[schema(value_type = named::ProposalState)]
    pub state: ProposalState,
    /// Why its action could not be executed, if it has failed.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<named::ActionFailure>)]
    pub failure: Option<ActionFailure>,
    /// The end of the voting period or of the timelock; once it is closed, the block that closed it.
    pub due: Deadline,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub yes: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub no: Amount,
    /// The voting power that must vote yes for the proposal to pass.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub needed: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub total: Amount,
}

impl Proposal {
    /// Its `failure` in words.
    #[must_use]
    pub fn failure_text(&self) -> Option<&'static str> {
        Some(match self.failure? {
            ActionFailure::Malformed => "the action is not allowed by the current rules",
            ActionFailure::StepTooLarge => {
                "another proposal changed a parameter, so the step became too large"
            }
            ActionFailure::ParamsConflict => "the new values contradict other parameters",
            ActionFailure::SetTooLarge => {
                "there would have been more validators than validators_max"
            }
            ActionFailure::UpgradePending => "another upgrade was pending",
            ActionFailure::HeightPassed => "the height or time of the upgrade came too early",
            ActionFailure::ProtocolNotNewer => "the chain already had this protocol or a newer one",
            ActionFailure::NoUpgrade => "no upgrade was pending",
            ActionFailure::NoHeldSlash => "none of the slashes was still held",
            ActionFailure::NotPaused => "jobs were not paused",
            ActionFailure::AlreadyMember => "the account already belonged to a member",
            ActionFailure::UnknownMember => "no member had this name",
            ActionFailure::TooManyMembers => "the chain had the most members that it can have",
            ActionFailure::LastValidator => "the chain would have been left without a validator",
            ActionFailure::TreasuryShort => "the treasury had less than the grant",
        })
    }

    /// What happens at `due`, or has happened, as the beginning of a sentence.
    #[must_use]
    pub const fn outlook(&self) -> &'static str {
        match self.state {
            ProposalState::Voting => "rejected unless it passes by",
            ProposalState::Scheduled => "unless more than half vote no, executed at",
            ProposalState::Executed => "executed at",
            ProposalState::Rejected => "too few had voted yes by",
            ProposalState::Vetoed => "more than half voted no at",
            ProposalState::Failed => "the action was no longer valid at",
            ProposalState::Superseded => "another proposal about this member was executed at",
        }
    }
}

schema_tag!(ProposalListSchema = "palisade.proposals/1");

/// The open proposals, and the closed ones among the last 256.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProposalList {
    #[schema(inline)]
    pub schema: ProposalListSchema,
    /// Newest first.
    pub proposals: Vec<Proposal>,
}

schema_tag!(ProposalDetailsSchema = "palisade.proposal/1");

/// A proposal, with the validators that can vote on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProposalDetails {
    #[schema(inline)]
    pub schema: ProposalDetailsSchema,
    #[serde(flatten)]
    pub proposal: Proposal,
    pub voters: Vec<Voter>,
}

/// A validator that can vote on a proposal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Voter {
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub validator: ValidatorId,
    pub moniker: String,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub power: Amount,
    /// Whether the validator voted yes. Null until it has voted.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub yes: Option<bool>,
}

impl Voter {
    /// Its vote in words.
    #[must_use]
    pub const fn vote(&self) -> &'static str {
        match self.yes {
            Some(true) => "yes",
            Some(false) => "no",
            None => "not voted",
        }
    }
}
