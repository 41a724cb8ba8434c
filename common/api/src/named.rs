//! The JSON form of the enums of `protocol` that list their variants and names themselves.
//!
//! Like the schemas in [`wire`], the types here only name a schema in the OpenAPI document.

use utoipa::openapi::{RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

use crate::wire::{self, Wire};

macro_rules! by_name {
    ($(#[doc = $doc:literal] $schema:ident = $type:ty;)*) => {$(
        impl Wire for $type {
            type Json = String;

            fn to_json(&self) -> String {
                self.name().to_owned()
            }

            fn from_json(name: String) -> Result<Self, String> {
                let found = Self::ALL.iter().find(|value| value.name() == name);
                found.copied().ok_or_else(|| format!("unknown {} {name:?}", stringify!($schema)))
            }
        }

        #[doc = $doc]
        pub(crate) enum $schema {}

        impl PartialSchema for $schema {
            fn schema() -> RefOr<Schema> {
                let names: Vec<_> = <$type>::ALL.iter().map(|value| value.name()).collect();
                wire::one_of(&names, $doc)
            }
        }

        impl ToSchema for $schema {}
    )*};
}

by_name! {
    /// Who may validate, submit jobs and get the weights of models.
    Access = palisade_protocol::params::Access;
    /// How a run ended. Every honest validator gets the same outcome.
    Outcome = palisade_protocol::job::Outcome;
    /// Why a validator declined to run a job.
    DeclineReason = palisade_protocol::job::DeclineReason;
    /// The size class of a job. Each lane has its own queue, capacity and memory for models.
    Lane = palisade_protocol::params::Lane;
    /// Type of the elements of a tensor.
    ElementType = palisade_protocol::tensor::Dtype;
    /// The part of the system that an event belongs to.
    Domain = palisade_protocol::events::Domain;
    /// A proposal accepts votes while it is `voting` or `scheduled`.
    ProposalState = palisade_protocol::governance::ProposalState;
    /// Why the action of a proposal was no longer valid when it was due.
    ActionFailure = palisade_protocol::governance::ActionFailure;
}
