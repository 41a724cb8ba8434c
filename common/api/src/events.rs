//! Events of the chain, in the stream `GET /v1/events` and in the lists of jobs and simulations
//! (docs/reference/events.md).
//!
//! An event is one flat JSON object, in which `domain` and `name` say which other members it has.
//! [`EventFields`] has a variant for each domain, which holds an enum with a variant for each name.

use std::collections::BTreeMap;

use palisade_protocol::digest::{Address, BlockId, Digest, EvidenceId, JobId, TxId, ValidatorId};
use palisade_protocol::events::{self as ledger, Domain};
use palisade_protocol::governance::ProposalState;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::names::{ListingName, MemberName};
use palisade_protocol::units::{Amount, Height};
use serde::{Deserialize, Serialize};
use utoipa::openapi::schema::{AnyOf, ArrayBuilder, ObjectBuilder, Type};
use utoipa::openapi::{Ref, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::evidence::{EvidenceKind, Offence};
use crate::jobs::Answer;
use crate::named;
use crate::validators::Availability;
use crate::wire::{self, Wire, names, schema_tag};

schema_tag!(EventSchema = "palisade.event/1");

/// An event with its position in the chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Event {
    #[schema(inline)]
    pub schema: EventSchema,
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub height: Height,
    /// Number of the event in its block, from 0.
    pub index: u32,
    #[serde(flatten)]
    pub fields: EventFields,
}

/// The frame `gap` of the stream: the first and the last height whose events the node no longer has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    #[serde(with = "wire")]
    pub from: Height,
    #[serde(with = "wire")]
    pub to: Height,
}

/// The frame `behind` of the stream: the node has not reached the event at which a client resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Behind {
    /// Height of the node's newest block.
    #[serde(with = "wire")]
    pub newest: Height,
}

names! {
    /// Why a job failed. An open chain charges for `input_missing` and `run_aborted`. All others are refunded.
    pub enum FailCode {
        InputMissing = "input_missing",
        RunAborted = "run_aborted",
        NotAttested = "not_attested",
        Upgrade = "upgrade",
    }
}

impl From<ledger::FailCode> for FailCode {
    fn from(code: ledger::FailCode) -> Self {
        match code {
            ledger::FailCode::InputMissing => Self::InputMissing,
            ledger::FailCode::RunAborted => Self::RunAborted,
            ledger::FailCode::NotAttested => Self::NotAttested,
            ledger::FailCode::Upgrade => Self::Upgrade,
        }
    }
}

/// Defines [`EventFields`] and the enum of each domain. A row is a variant with its members, then
/// the pattern of the ledger's event from which they are taken.
macro_rules! events {
    ($($domain:ident($enum:ident) {
        $($name:ident { $($member:ident: $type:ty),* } = $source:ident $pattern:tt;)*
    })*) => {
        /// An event without its position.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(tag = "domain", rename_all = "lowercase")]
        pub enum EventFields {
            $($domain($enum),)*
        }

        $(
            #[doc = concat!("An event of [`Domain::", stringify!($domain), "`].")]
            #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
            #[serde(tag = "name")]
            pub enum $enum {$(
                #[doc = concat!("See [`palisade_protocol::events::Event::", stringify!($source), "`].")]
                $name { $(#[serde(with = "wire")] $member: $type,)* },
            )*}
        )*

        impl EventFields {
            /// The member `domain`.
            #[must_use]
            pub const fn domain(&self) -> Domain {
                match self {
                    $(Self::$domain(_) => Domain::$domain,)*
                }
            }

            /// The member `name`.
            #[must_use]
            pub const fn name(&self) -> &'static str {
                match self {
                    $($(Self::$domain($enum::$name { .. }) => stringify!($name),)*)*
                }
            }

            /// The members of all events, each with the forms that it has in that event.
            fn members() -> Vec<(&'static str, Vec<RefOr<Schema>>)> {
                vec![$($($((stringify!($member), <$type>::forms()),)*)*)*]
            }
        }

        impl From<&ledger::Event> for EventFields {
            fn from(event: &ledger::Event) -> Self {
                match event.clone() {
                    $($(ledger::Event::$source $pattern => {
                        Self::$domain($enum::$name { $($member: $member.into()),* })
                    })*)*
                }
            }
        }
    };
}

events! {
    Staking(StakingEvent) {
        Registered { validator: ValidatorId, operator: Address, self_bond: Amount, active_from: Height }
            = Registered { validator, operator, self_bond, active_from };
        Activated { validator: ValidatorId, stake: Amount } = Activated { validator, stake };
        Bonded { validator: ValidatorId, amount: Amount, bonded: Amount }
            = Bonded { validator, amount, bonded };
        Unbonding { validator: ValidatorId, amount: Amount, matures: Height }
            = Unbonding { validator, amount, matures };
        Unbonded { validator: ValidatorId, to: Address, amount: Amount }
            = Unbonded { validator, to, amount };
        Jailed { validator: ValidatorId, until: Height } = Jailed { validator, until };
        Unjailed { validator: ValidatorId } = Unjailed { validator };
        AvailabilityChanged { validator: ValidatorId, availability: Availability }
            = AvailabilityChanged { validator, availability };
        SlashHeld { validator: ValidatorId, offence: Offence, job: Option<JobId>, amount: Amount, until: Height }
            = SlashHeld { validator, offence, job, amount, until };
        SlashCancelled { validator: ValidatorId, job: JobId, amount: Amount }
            = SlashCancelled { validator, job, amount };
        SlashPaid { validator: ValidatorId, to: Address, amount: Amount }
            = SlashPaid { validator, to, amount };
        Slashed {
            validator: ValidatorId, offence: Offence, amount: Amount, burned: Amount,
            job: Option<JobId>, evidence: Option<EvidenceId>
        } = Slashed { validator, offence, amount, burned, job, evidence };
        Tombstoned { validator: ValidatorId, evidence: EvidenceId }
            = Tombstoned { validator, evidence };
        SetChanged { from: Height, set: Digest, members: u32 } = SetChanged { from, set, members };
        KeysRotated { validator: ValidatorId, serial: u32 } = KeysRotated { validator, serial };
        PeerChanged { validator: ValidatorId, peer_id: String } = PeerChanged { validator, peer_id };
        AuditGap { validator: ValidatorId, records: u64 } = AuditGap { validator, records };
        PayoutChanged { validator: ValidatorId, to: Address } = PayoutChanged { validator, to };
        OperatorReplaced { validator: ValidatorId, from: Address, to: Address }
            = OperatorReplaced { validator, from, to };
        Removed { validator: ValidatorId } = Removed { validator };
    }
    Escrow(EscrowEvent) {
        Locked { job: JobId, payer: Address, amount: Amount } = Locked { job, payer, amount };
        Released { job: JobId, to: Address, amount: Amount, validator: ValidatorId }
            = Released { job, to, amount, validator };
        Refunded { job: JobId, to: Address, amount: Amount } = Refunded { job, to, amount };
        Burned { amount: Amount, job: Option<JobId>, tx: Option<TxId> } = Burned { amount, job, tx };
    }
    Jobs(JobEvent) {
        Queued { job: JobId, client: Address, tx: TxId } = Queued { job, client, tx };
        Called { job: JobId, validators: Vec<ValidatorId> } = Called { job, validators };
        Contested { job: JobId } = Contested { job };
        Disagreed { job: JobId, sides: Vec<Vec<ValidatorId>> } = Disagreed { job, sides };
        Final { job: JobId, client: Address, answer: Answer } = Final { job, client, answer };
        Settled { job: JobId, client: Address } = Settled { job, client };
        Failed { job: JobId, client: Address, code: FailCode } = Failed { job, client, code };
        Cancelled { job: JobId, client: Address } = Cancelled { job, client };
        Expired { job: JobId, client: Address } = Expired { job, client };
        Displaced { job: JobId, client: Address } = Displaced { job, client };
        ModelRegistered { model: Digest, payer: Address, fee: Amount, deposit: Amount }
            = ModelRegistered { model, payer, fee, deposit };
        DepositConfirmed { model: Digest, payer: Address } = DepositConfirmed { model, payer };
        DepositRemoved { model: Digest, payer: Address } = DepositRemoved { model, payer };
        DepositReturned { model: Digest, to: Address, amount: Amount }
            = DepositReturned { model, to, amount };
        ModelHeld { model: Digest, validator: ValidatorId } = ModelHeld { model, validator };
        ModelLost { model: Digest, validator: ValidatorId } = ModelLost { model, validator };
        ModelDropped { model: Digest } = ModelDropped { model };
    }
    Execution(ExecutionEvent) {
        Attested { job: JobId, validator: ValidatorId, answer: Answer, tx: TxId }
            = Attested { job, validator, answer, tx };
        Declined { job: JobId, validator: ValidatorId, reason: DeclineReason }
            = Declined { job, validator, reason };
        Missed { job: JobId, validator: ValidatorId } = Missed { job, validator };
        Dropped { job: JobId, validator: ValidatorId } = Dropped { job, validator };
        TraceRevealed { job: JobId, validator: ValidatorId, tx: TxId }
            = TraceRevealed { job, validator, tx };
    }
    Evidence(EvidenceEvent) {
        Accepted { evidence: EvidenceId, kind: EvidenceKind, validator: ValidatorId, reporter: Address }
            = EvidenceAccepted { evidence, kind, validator, reporter };
        Expired { evidence: EvidenceId } = EvidenceExpired { evidence };
    }
    Governance(GovernanceEvent) {
        Proposed { proposal: u64, validator: ValidatorId } = Proposed { proposal, validator };
        Voted { proposal: u64, validator: ValidatorId, yes: bool }
            = Voted { proposal, validator, yes };
        ProposalChanged { proposal: u64, state: ProposalState }
            = ProposalChanged { proposal, state };
        PauseRequested { guardian: Address } = PauseRequested { guardian };
        Paused { until: Height } = Paused { until };
        Resumed {} = Resumed {};
        Upgraded { protocol: u32 } = Upgraded { protocol };
        Admitted { member: MemberName, account: Address, may_validate: bool }
            = Admitted { member, account, may_validate };
        Expelled { member: MemberName } = Expelled { member };
        Granted { member: MemberName, to: Address, amount: Amount } = Granted { member, to, amount };
        RightEnded { member: MemberName } = RightEnded { member };
        WalletOffered { member: MemberName, wallet: Address } = WalletOffered { member, wallet };
        WalletAccepted { member: MemberName, wallet: Address } = WalletAccepted { member, wallet };
        WalletRemoved { member: MemberName, wallet: Address } = WalletRemoved { member, wallet };
        ModelListed { listing: ListingName, model: Digest } = ModelListed { listing, model };
    }
    Chain(ChainEvent) {
        // The height of the block is that of the `Event`.
        Block { id: BlockId, builder: ValidatorId, txs: u32 } = Block { height: _, id, builder, txs };
        Transferred { from: Address, to: Address, amount: Amount, tx: TxId }
            = Transferred { from, to, amount, tx };
    }
}

/// Implements [`Wire`] for types that serde writes itself, so that all members are declared alike.
macro_rules! as_is {
    ($($type:ty),*) => {$(
        impl Wire for $type {
            type Json = Self;

            fn to_json(&self) -> Self {
                Self::clone(self)
            }

            fn from_json(json: Self) -> Result<Self, String> {
                Ok(json)
            }
        }
    )*};
}
as_is!(bool, u32, u64, String, Answer, Availability, EvidenceKind, FailCode, Offence);

/// The type of a member of an event.
trait Member {
    /// The schemas of which its JSON fits one.
    fn forms() -> Vec<RefOr<Schema>>;
}

/// Implements [`Member`] with a schema that is written in place, or with one that has a name.
macro_rules! members {
    (inline { $($number:ty: $($numeric:ty),*;)* } named { $($schema:ty: $($type:ty),*;)* }) => {
        $($(impl Member for $numeric {
            fn forms() -> Vec<RefOr<Schema>> {
                vec![<$number>::schema()]
            }
        })*)*

        $($(impl Member for $type {
            fn forms() -> Vec<RefOr<Schema>> {
                vec![Ref::from_schema_name(<$schema as ToSchema>::name()).into()]
            }
        })*)*

        impl ToSchema for EventFields {
            fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
                $(schemas.push((<$schema as ToSchema>::name().into(), <$schema>::schema()));)*
                $(<$schema as ToSchema>::schemas(schemas);)*
            }
        }
    };
}

members! {
    inline {
        bool: bool;
        u32: u32;
        u64: Height, u64;
        String: String;
    }
    named {
        wire::Hash: BlockId, Digest, EvidenceId, JobId, TxId;
        wire::Address: Address;
        wire::Amount: Amount;
        wire::ListingName: ListingName;
        wire::MemberName: MemberName;
        wire::ValidatorId: ValidatorId;
        named::DeclineReason: DeclineReason;
        named::Domain: Domain;
        named::ProposalState: ProposalState;
        Answer: Answer;
        Availability: Availability;
        EvidenceKind: EvidenceKind;
        FailCode: FailCode;
        Offence: Offence;
    }
}

impl<T: Member> Member for Option<T> {
    fn forms() -> Vec<RefOr<Schema>> {
        [T::forms(), vec![ObjectBuilder::new().schema_type(Type::Null).into()]].concat()
    }
}

impl<T: Member> Member for Vec<T> {
    fn forms() -> Vec<RefOr<Schema>> {
        vec![ArrayBuilder::new().items(any_of(T::forms())).into()]
    }
}

fn any_of(forms: Vec<RefOr<Schema>>) -> RefOr<Schema> {
    match <[_; 1]>::try_from(forms) {
        Ok([only]) => only,
        Err(items) => Schema::AnyOf(AnyOf { items, ..AnyOf::new() }).into(),
    }
}

/// One object with the members of all events, which are optional. Generators of clients cannot
/// extend a union of objects by further members, as [`Event`] would need.
impl PartialSchema for EventFields {
    fn schema() -> RefOr<Schema> {
        let mut members = BTreeMap::<&str, Vec<RefOr<Schema>>>::new();
        for (name, forms) in Self::members() {
            let known = members.entry(name).or_default();
            for form in forms {
                if !known.contains(&form) {
                    known.push(form);
                }
            }
        }
        let name = ObjectBuilder::new()
            .schema_type(Type::String)
            .description(Some("Together with `domain`, says which other members there are."));
        let object = ObjectBuilder::new()
            .description(Some("An event. docs/reference/events.md lists the members of each."))
            .property("name", name)
            .required("name")
            .property("domain", any_of(Domain::forms()))
            .required("domain");
        let add = |object: ObjectBuilder, (name, forms)| object.property(name, any_of(forms));
        members.into_iter().fold(object, add).into()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json, to_value};

    use super::*;

    fn event(event: &ledger::Event) -> Event {
        Event { schema: EventSchema, height: Height(7), index: 2, fields: event.into() }
    }

    #[test]
    fn an_event_is_one_flat_object() {
        let burned =
            event(&ledger::Event::Burned { amount: Amount(5), job: None, tx: Some(TxId::ZERO) });
        let mut json = json!({
            "schema": "palisade.event/1", "height": 7, "index": 2, "domain": "escrow",
            "name": "Burned", "amount": "5", "job": null, "tx": "0".repeat(64),
        });
        assert_eq!(to_value(&burned).unwrap(), json);
        json["unknown"] = json!(1);
        assert_eq!(from_value::<Event>(json.clone()).unwrap(), burned);
        json.as_object_mut().unwrap().remove("job");
        assert_eq!(from_value::<Event>(json).unwrap_err().to_string(), "missing field `job`");
    }

    /// Goal: neither the two events with the name `Expired` nor the two heights of a `Block` are
    /// confused.
    #[test]
    fn events_are_read_as_they_are_written() {
        let job = JobId::ZERO;
        let validator = ValidatorId::ZERO;
        for original in [
            ledger::Event::Expired { job, client: Address::default() },
            ledger::Event::EvidenceExpired { evidence: EvidenceId::ZERO },
            ledger::Event::Called { job, validators: vec![validator] },
            ledger::Event::Disagreed { job, sides: vec![vec![validator], vec![validator]] },
            ledger::Event::AvailabilityChanged {
                validator,
                availability: ledger::Availability::Silent,
            },
            ledger::Event::Block {
                height: Height(7),
                id: BlockId::ZERO,
                builder: validator,
                txs: 1,
            },
        ] {
            let written = event(&original);
            let read: Event =
                serde_json::from_str(&serde_json::to_string(&written).unwrap()).unwrap();
            assert_eq!(read, written);
            assert_eq!(to_value(&read).unwrap()["domain"], original.domain().name());
            assert_eq!(to_value(&read).unwrap()["name"], original.name());
        }
    }
}
