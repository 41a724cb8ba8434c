//! The members of a chain, and the models that they have listed.

use palisade_protocol::digest::{Address, Digest, ValidatorId};
use palisade_protocol::names::{ListingName, MemberName};
use palisade_protocol::params::Access;
use palisade_protocol::units::{Amount, TimeMs};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::governance::{Action, Deadline};
use crate::named;
use crate::wire::{self, schema_tag};

schema_tag!(MemberListSchema = "palisade.members/1");
schema_tag!(ListingListSchema = "palisade.listings/1");

/// The members of the chain, whether its use is restricted to them, and who has its money.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberList {
    #[schema(inline)]
    pub schema: MemberListSchema,
    #[serde(with = "wire")]
    #[schema(value_type = named::Access)]
    pub access: Access,
    /// In the order of their names.
    pub members: Vec<Member>,
    /// The money that proposals can grant to members. An open chain has none.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub treasury: Amount,
    /// The ten largest balances, the largest first; empty on an open chain. The node compares the
    /// accounts and wallets of all members, and the first 10,000 other accounts.
    pub largest_balances: Vec<Balance>,
}

/// The balance of an account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Balance {
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub address: Address,
    /// The member whose account or wallet it is.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::MemberName>)]
    pub member: Option<MemberName>,
    #[serde(with = "wire")]
    #[schema(value_type = wire::Amount)]
    pub balance: Amount,
}

/// An organisation that the chain knows by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Member {
    #[serde(with = "wire")]
    #[schema(value_type = wire::MemberName)]
    pub name: MemberName,
    /// The member's main account, which operates its validator, adds wallets and lists models.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Address)]
    pub account: Address,
    /// Whether the member may run a validator. This matters only if the chain's access is
    /// `members`.
    pub may_validate: bool,
    /// When the right to validate expires, unless the member's validator becomes active first.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required)]
    pub right_ends: Option<Deadline>,
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::ValidatorId>)]
    pub validator: Option<ValidatorId>,
    /// Further accounts that submit jobs under its name.
    #[serde(with = "wire")]
    #[schema(value_type = Vec<wire::Address>)]
    pub wallets: Vec<Address>,
    /// Accounts that the member has invited to be its wallets, and that have not accepted yet.
    #[serde(with = "wire")]
    #[schema(value_type = Vec<wire::Address>)]
    pub offered_wallets: Vec<Address>,
}

impl MemberList {
    #[must_use]
    pub fn named(&self, name: &MemberName) -> Option<&Member> {
        self.members.iter().find(|member| member.name == *name)
    }

    /// The warning for an admission that takes something from a present member. Anybody can apply under
    /// any name, so whoever votes on it has to see this.
    #[must_use]
    pub fn warning_about(&self, action: &Action) -> Option<String> {
        let Action::Admit { name, account, may_validate, .. } = action else {
            return None;
        };
        let old = self.named(name)?;
        if old.account != *account {
            return Some(format!(
                "{name} is ALREADY A MEMBER, with the account {}. This REPLACES that account: its \
                 wallets and its validator are removed, its listings are suspended, and its earlier proofs \
                 keep the name",
                old.account
            ));
        }
        (self.access == Access::Members && old.may_validate && !may_validate)
            .then(|| format!("{name} LOSES the right to validate, and its validator is removed"))
    }

    /// The member whose account or wallet this is.
    #[must_use]
    pub fn owner_of(&self, address: &Address) -> Option<&Member> {
        self.members.iter().find(|it| it.account == *address || it.wallets.contains(address))
    }
}

/// One page of listings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ListingList {
    #[schema(inline)]
    pub schema: ListingListSchema,
    /// In the order of their names.
    pub listings: Vec<Listing>,
    /// Pass this as `from` to get the next page.
    #[serde(with = "wire")]
    #[schema(required, value_type = Option<wire::ListingName>)]
    pub next: Option<ListingName>,
}

/// A name that a member has bound to a model for ever.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Listing {
    #[serde(with = "wire")]
    #[schema(value_type = wire::ListingName)]
    pub name: ListingName,
    /// The model's root.
    #[serde(with = "wire")]
    #[schema(value_type = wire::Hash)]
    pub model: Digest,
    /// The block time at which it was listed.
    #[serde(with = "wire")]
    #[schema(value_type = u64)]
    pub time_ms: TimeMs,
    /// Whether jobs are barred from using this name. That happens if its member was expelled, or
    /// was given a new account by a vote and has not listed the model again.
    pub suspended: bool,
    /// Whether jobs are barred from using this name, because its member has removed its deposit on
    /// the model and has not published the model again.
    pub withdrawn: bool,
}
