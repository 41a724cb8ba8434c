//! The first members of a chain, and the listings that a successor inherits.
//!
//! ```toml
//! [[member]]     # name = "audit.example", account = "pal1…", may_validate, and optionally wallets
//! [[listing]]    # name = "audit.example/toxic-bert", model = its root in hex, time_ms
//! ```

use std::fmt::Write as _;

use serde::Deserialize;

use super::{Genesis, GenesisError, check_unique, parse_field};
use crate::digest::{Address, Digest};
use crate::limits::{MEMBERS_MAX, WALLETS_MAX};
use crate::names::{ListingName, MemberName};
use crate::params::Access;
use crate::units::TimeMs;

/// A member that exists from the start. The validator that its account operates is its validator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GenesisMember {
    pub name: MemberName,
    pub account: Address,
    pub may_validate: bool,
    /// Further accounts that submit jobs under its name.
    pub wallets: Vec<Address>,
}

/// A name that the preceding chain has bound to a model.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GenesisListing {
    pub name: ListingName,
    /// The model's root.
    pub model: Digest,
    /// The block time at which it was listed; zero if it is suspended until its member lists it again.
    pub time_ms: TimeMs,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawMember {
    name: String,
    account: String,
    may_validate: bool,
    #[serde(default)]
    wallets: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RawListing {
    name: String,
    model: String,
    time_ms: u64,
}

impl GenesisMember {
    pub(super) fn read(raw: &RawMember) -> Result<Self, GenesisError> {
        let wallets = raw.wallets.iter().map(|text| parse_field("wallets", text));
        Ok(Self {
            name: parse_field("member", &raw.name)?,
            account: parse_field("account", &raw.account)?,
            may_validate: raw.may_validate,
            wallets: wallets.collect::<Result<_, _>>()?,
        })
    }

    pub(super) fn write_toml(&self, out: &mut String) -> std::fmt::Result {
        writeln!(out, "\n[[member]]\nname = \"{}\"\naccount = \"{}\"", self.name, self.account)?;
        writeln!(out, "may_validate = {}", self.may_validate)?;
        if !self.wallets.is_empty() {
            let wallets: Vec<String> = self.wallets.iter().map(Address::to_string).collect();
            writeln!(out, "wallets = {wallets:?}")?;
        }
        Ok(())
    }

    /// Its account, and then its wallets.
    pub fn addresses(&self) -> impl Iterator<Item = Address> {
        std::iter::once(self.account).chain(self.wallets.iter().copied())
    }
}

impl GenesisListing {
    pub(super) fn read(raw: &RawListing) -> Result<Self, GenesisError> {
        Ok(Self {
            name: parse_field("listing", &raw.name)?,
            model: parse_field("model", &raw.model)?,
            time_ms: TimeMs(raw.time_ms),
        })
    }

    pub(super) fn write_toml(&self, out: &mut String) -> std::fmt::Result {
        writeln!(out, "\n[[listing]]\nname = \"{}\"\nmodel = \"{}\"", self.name, self.model)?;
        writeln!(out, "time_ms = {}", self.time_ms)
    }
}

impl Genesis {
    /// The member that has this account.
    #[must_use]
    pub fn member_with_account(&self, account: &Address) -> Option<&GenesisMember> {
        self.members.iter().find(|member| member.account == *account)
    }

    pub(super) fn check_members(&self) -> Result<(), GenesisError> {
        let invalid = |reason| Err(GenesisError::Value { key: "member", reason });
        check_unique("member", self.members.iter().map(|member| &member.name))?;
        check_unique("account or wallet", self.members.iter().flat_map(GenesisMember::addresses))?;
        check_unique("listing", self.listings.iter().map(|listing| &listing.name))?;
        if self.members.len() > MEMBERS_MAX {
            return invalid(format!("at most {MEMBERS_MAX} members are allowed"));
        }
        if let Some(member) = self.members.iter().find(|member| member.wallets.len() > WALLETS_MAX)
        {
            return invalid(format!("{} has more than {WALLETS_MAX} wallets", member.name));
        }
        if self.params.access == Access::Open {
            return Ok(());
        }
        let validating = self.members.iter().filter(|member| member.may_validate).count();
        if u64::try_from(validating).unwrap_or(u64::MAX) > self.params.validators_max {
            return invalid(format!("{validating} members may validate, more than validators_max"));
        }
        for validator in &self.validators {
            let member = self.member_with_account(&validator.operator);
            if !member.is_some_and(|member| member.may_validate) {
                return invalid(format!(
                    "the operator of {:?} is not a member that may validate; make its moniker a \
                     name such as audit.example, or add a [[member]] with its account",
                    validator.moniker
                ));
            }
        }
        Ok(())
    }
}
