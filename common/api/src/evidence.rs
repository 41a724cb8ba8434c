//! Evidence of double signing that the chain has accepted, and slashed stake.

use palisade_protocol::digest::{Address, EvidenceId, JobId, ValidatorId};
use palisade_protocol::units::{Amount, Height, Round};
use palisade_protocol::{events, evidence};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::txs::Heights;
use crate::wire::{self, names, schema_tag};

/// An offence that two contradicting messages prove.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Evidence {
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub id: EvidenceId,
    pub kind: EvidenceKind,
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub validator: ValidatorId,
    /// Height of the contradicting messages.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    /// The consensus round of the messages. Null if it was not among the first 64 rounds.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<u32>)]
    pub round: Option<Round>,
    /// Height of the block with the evidence.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub included_at: Height,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub reporter: Address,
}

names! {
    /// What a validator signed twice.
    pub enum EvidenceKind {
        DoubleVote = "double_vote",
        DoubleProposal = "double_proposal",
    }
}

impl From<evidence::EvidenceKind> for EvidenceKind {
    fn from(kind: evidence::EvidenceKind) -> Self {
        match kind {
            evidence::EvidenceKind::DoubleVote => Self::DoubleVote,
            evidence::EvidenceKind::DoubleProposal => Self::DoubleProposal,
        }
    }
}

schema_tag!(EvidenceItemSchema = "palisade.evidence-item/1");

/// One piece of evidence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EvidenceItem {
    #[schema(inline)]
    pub schema: EvidenceItemSchema,
    #[serde(flatten)]
    pub evidence: Evidence,
}

schema_tag!(EvidenceListSchema = "palisade.evidence/1");

/// All evidence that a node has seen in blocks. It keeps the list when it prunes them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EvidenceList {
    #[schema(inline)]
    pub schema: EvidenceListSchema,
    /// Oldest first.
    pub evidence: Vec<Evidence>,
    pub covers: Heights,
}

schema_tag!(EvidenceMessagesSchema = "palisade.evidence-raw/1");

/// The two contradicting messages of a piece of evidence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EvidenceMessages {
    #[schema(inline)]
    pub schema: EvidenceMessagesSchema,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub id: EvidenceId,
    pub kind: EvidenceKind,
    /// Signed message, as a transaction that reports evidence contains it.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub first: Vec<u8>,
    /// The conflicting message, signed with the same key.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hex)]
    pub second: Vec<u8>,
}

/// Stake that a validator has lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Slash {
    #[serde(with = "wire")]
    #[schema(value_type = wire::ValidatorId)]
    pub validator: ValidatorId,
    pub offence: Offence,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub amount: Amount,
    /// The part of the amount that nobody received.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub burned: Amount,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::Hash>)]
    pub job: Option<JobId>,
}

names! {
    /// The reason for which a validator is slashed. A `false_seal` shows that it has copied the answer
    /// of another validator.
    pub enum Offence {
        DoubleVote = "double_vote",
        DoubleProposal = "double_proposal",
        WrongResult = "wrong_result",
        FalseSeal = "false_seal",
    }
}

impl From<events::Offence> for Offence {
    fn from(offence: events::Offence) -> Self {
        match offence {
            events::Offence::DoubleVote => Self::DoubleVote,
            events::Offence::DoubleProposal => Self::DoubleProposal,
            events::Offence::WrongResult => Self::WrongResult,
            events::Offence::FalseSeal => Self::FalseSeal,
        }
    }
}

schema_tag!(SlashListSchema = "palisade.slashes/1");

/// All slashes that a node has seen in blocks. It keeps the list when it prunes them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SlashList {
    #[schema(inline)]
    pub schema: SlashListSchema,
    /// Oldest first.
    pub slashes: Vec<Slash>,
    pub covers: Heights,
}
