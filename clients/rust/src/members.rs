//! Looks up members, and the models that they have listed by name.
//!
//! A node's answers about these are not proven, so a false one must not cost the client much. A job
//! names both the listing and the model's root, and the chain refuses it unless they match. So a
//! false root cannot produce an answer. Nor can it cost a fee or a deposit, because a job that names
//! a listing never pushes its model.

use palisade_api::registry::RegistryEntry;
use palisade_api::{ErrorCode, refuse};
use palisade_ledger::TxError;
use palisade_protocol::digest::{Address, Digest};
use palisade_protocol::names::{ListingName, MemberName};
use palisade_protocol::params::Access;
use palisade_protocol::statement::Statement;

use crate::client::Client;
use crate::error::Result;
use crate::models::ModelHandle;
use crate::transport::Transport;

impl ModelHandle {
    /// The root that a member has listed under this name, as a node says.
    ///
    /// # Errors
    /// `listing.unknown`, `listing.suspended` or `listing.withdrawn`, unless another known node disagrees.
    pub fn root_of_listing(transport: &Transport, name: &ListingName) -> Result<Digest> {
        transport.on_any_ready_node(|node| Self::listed_root_at(node, name))
    }

    /// As [`Self::root_of_listing`], also if the listing is suspended or withdrawn.
    ///
    /// # Errors
    /// `listing.unknown`, unless another known node disagrees.
    pub fn root_bound_to(transport: &Transport, name: &ListingName) -> Result<Digest> {
        transport.on_any_ready_node(|node| {
            let Some(found) = node.listing(name)? else {
                let listing = name.clone();
                refuse!(ErrorCode::ListingUnknown, "{}", TxError::UnknownListing { listing });
            };
            Ok(found.model)
        })
    }

    pub(crate) fn listed_root_at(node: &Transport, name: &ListingName) -> Result<Digest> {
        let listing = name.clone();
        match node.listing(name)? {
            Some(found) if found.suspended => {
                refuse!(ErrorCode::ListingSuspended, "{}", TxError::Suspended { listing })
            }
            Some(found) if found.withdrawn => {
                refuse!(ErrorCode::ListingWithdrawn, "{}", TxError::Withdrawn { listing })
            }
            Some(found) => Ok(found.model),
            None => refuse!(ErrorCode::ListingUnknown, "{}", TxError::UnknownListing { listing }),
        }
    }

    /// As [`Self::registered`], for the model that a member has listed. Its jobs name that listing.
    ///
    /// # Errors
    /// As [`Self::root_of_listing`], and `model.unknown` if no node has the model's manifest.
    pub fn listed(transport: &Transport, name: &ListingName) -> Result<Self> {
        Self::listed_or_own(transport, name, |_| None)
    }

    /// As [`Self::listed`], for a program that has the files of some models. `own` opens the one with a
    /// root, if it has that. Its fuel can then be measured locally.
    pub fn listed_or_own(
        transport: &Transport,
        name: &ListingName,
        own: impl FnOnce(&Digest) -> Option<Result<Self>>,
    ) -> Result<Self> {
        let root = Self::root_of_listing(transport, name)?;
        let registered = || Self::registered(transport, &root);
        Ok(own(&root).unwrap_or_else(registered)?.with_listing(name.clone()))
    }

    /// Returns the model with a listing that its jobs will name. The chain refuses those jobs if
    /// the listing belongs to another model.
    #[must_use]
    pub fn with_listing(self, name: ListingName) -> Self {
        Self { listing: Some(name), ..self }
    }
}

impl Client {
    /// Checks that an account may submit jobs and register models. Both do this by themselves, before they
    /// upload or sign anything.
    ///
    /// # Errors
    /// `member.required` if only members may use the chain, and no known node counts the account as one.
    pub fn check_access(&self, address: Address) -> Result<()> {
        let is_open = self.genesis.params.access == Access::Open;
        if is_open || self.members.accounts.lock().contains(&address) {
            return Ok(());
        }
        self.member_of(address)?;
        // Only success is cached, so an account that becomes a member is accepted at once. The chain
        // refuses one that has left.
        self.members.accounts.lock().insert(address);
        Ok(())
    }

    /// The member to which an account belongs, as a node says. It is not cached, because a wallet can move.
    pub(crate) fn member_of(&self, address: Address) -> Result<MemberName> {
        self.transport.on_any_ready_node(|node| {
            self.height_in(&node.check_ready()?)?;
            let members = node.members()?;
            let Some(member) = members.owner_of(&address) else {
                refuse!(ErrorCode::MemberRequired, "{}", TxError::MembersOnly { address });
            };
            Ok(member.name.clone())
        })
    }
}

impl Transport {
    /// As [`Self::registry_entry_for`], but if the account has a name, `own_deposit` is that of its member.
    /// One that the account made before it got the name is no ground for a listing or a member's job.
    ///
    /// # Errors
    /// As [`Self::registry_entry_for`].
    pub fn registry_entry_as_member(
        &self,
        root: &Digest,
        account: Address,
    ) -> Result<RegistryEntry> {
        let mut entry = self.registry_entry_for(root, account)?;
        if entry.own_deposit.as_ref().is_some_and(|own| own.member.is_none()) {
            let members = self.members()?;
            if let Some(member) = members.owner_of(&account) {
                let name = Some(&member.name);
                entry.own_deposit =
                    entry.deposits.iter().find(|it| it.member.as_ref() == name).cloned();
            }
        }
        Ok(entry)
    }
}

/// Checks that a proven job has the listing that its order has asked for, and no other.
pub(crate) fn check_listing(model: &ModelHandle, proven: &Statement) -> Result<()> {
    let listing = proven.listing.as_ref().map(|listed| &listed.name);
    if listing != model.listing.as_ref() {
        refuse!(ErrorCode::ProofFalse, "job {} has another listing than its order", proven.job);
    }
    Ok(())
}
