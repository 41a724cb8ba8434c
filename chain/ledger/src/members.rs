//! Members: the organisations that a chain knows by name.
//!
//! A member has an account, may have the right to validate, and can add wallets. The jobs of its account and
//! its wallets carry its name, and so do the attestations of its validator. If the chain's
//! [`Access`] is `Members`, nobody else may validate, register a model or submit a job, however much money
//! they have. On an open chain, names are all that membership gives.
//!
//! A proposal admits or expels a member, or grants it money from the treasury. Everything else a member does by itself.
//!
//! Reading order: this file, `wallets`, `listings`.

mod listings;
mod wallets;

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::limits::WALLETS_MAX;
use palisade_protocol::names::MemberName;
use palisade_protocol::params::Access;
use palisade_protocol::units::{Amount, TimeMs};

pub use listings::Listing;
pub(crate) use listings::list_model;
pub(crate) use wallets::{accept_wallet, add_wallet, remove_wallet};

use crate::context::ExecutionContext;
use crate::deadline::Deadline;
use crate::error::TxError;
use crate::money::{Compartment, InvariantBroken, MoveReason};
use crate::staking::{ExitReason, Validator};
use crate::state::State;
use crate::table::TableRow;
use crate::{jobs, registry, staking};

/// A member, stored by its name. The row is deleted when the member is expelled.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Member {
    pub version: u8,
    /// The member's main account. It operates the member's validator, adds wallets, lists models,
    /// and can submit jobs.
    pub account: Address,
    /// The block time of its admission with this account, or with one that it has since replaced itself. Zero
    /// for the members of a genesis.
    pub admitted_ms: TimeMs,
    /// Whether the member may run a validator. This matters only with [`Access::Members`].
    pub may_validate: bool,
    /// When that right ends, unless the member's validator becomes active first.
    pub right_ends: Option<Deadline>,
    /// Its validator, until the end of the block in which that exits.
    pub validator: Option<ValidatorId>,
    /// Further accounts that submit jobs under its name.
    pub wallets: Vec<Address>,
    /// Accounts that become wallets once they consent.
    pub offered_wallets: Vec<Address>,
}

impl Canonical for Member {
    const BYTES_MAX: usize = 104 + WALLETS_MAX * 20;
}

impl TableRow for Member {
    type Key = MemberName;
    const MODULE: u8 = 8;
    const KIND: u8 = 0;
}

impl Member {
    const fn new(account: Address, may_validate: bool, admitted_ms: TimeMs) -> Self {
        Self {
            version: 1,
            account,
            admitted_ms,
            may_validate,
            right_ends: None,
            validator: None,
            wallets: Vec::new(),
            offered_wallets: Vec::new(),
        }
    }

    /// Its account, and then its wallets.
    pub fn addresses(&self) -> impl Iterator<Item = Address> {
        std::iter::once(self.account).chain(self.wallets.iter().copied())
    }
}

impl State {
    /// Call this after the founders have been added.
    pub(crate) fn add_genesis_members(&mut self, genesis: &Genesis) {
        for member in &genesis.members {
            let wallets = member.wallets.clone();
            let row = Member {
                wallets,
                ..Member::new(member.account, member.may_validate, TimeMs::ZERO)
            };
            self.put_member_with_validator(&member.name, row);
        }
        for listing in &genesis.listings {
            self.listings.put(listing.name.clone(), Listing::new(listing.model, listing.time_ms));
        }
    }

    /// Stores a member, and gives its name to the validator that its account operates.
    fn put_member_with_validator(&mut self, name: &MemberName, row: Member) {
        let operated = self.validator_of_operator(&row.account);
        let validator = operated.filter(|(_, row)| row.exit.is_none()).map(|(id, _)| id);
        if let Some(validator) = validator.and_then(|id| self.validators.get_mut(&id)) {
            validator.member = Some(name.clone());
        }
        self.put_member(name, Member { validator, ..row });
    }

    /// The member that has this account. Wallets do not count.
    pub(crate) fn member_with_account(&self, account: &Address) -> Option<(MemberName, Member)> {
        let name = self.name_of(account)?;
        let row = self.members.get(name).filter(|row| row.account == *account)?;
        Some((name.clone(), row.clone()))
    }

    /// Checks that an account may register models and submit jobs.
    ///
    /// # Errors
    /// [`TxError::MembersOnly`].
    pub fn check_client(&self, address: Address) -> Result<(), TxError> {
        if self.params().access == Access::Members && self.name_of(&address).is_none() {
            return Err(TxError::MembersOnly { address });
        }
        Ok(())
    }

    /// Checks that an account may register a validator.
    pub(crate) fn check_right_to_validate(&self, address: Address) -> Result<(), TxError> {
        // A member whose validator has exited in this block still has its right until the block ends.
        let has_right = |(_, row): (_, Member)| row.may_validate && row.validator.is_none();
        if self.params().access == Access::Members
            && !self.member_with_account(&address).is_some_and(has_right)
        {
            return Err(TxError::NoRightToValidate { address });
        }
        Ok(())
    }

    /// Whether a validator has lost every right to seats, inputs and votes on proposals. Where only members
    /// validate, any exit has that effect, or a member would escape its expulsion by exiting just before.
    /// A tombstone always has it, or an expelled validator could regain its vote by signing twice.
    #[must_use]
    pub fn is_excluded(&self, row: &Validator) -> bool {
        match row.exit {
            None => false,
            Some(ExitReason::Gone) => self.params().access == Access::Members,
            Some(ExitReason::Removed | ExitReason::Tombstoned(_)) => true,
        }
    }

    /// Makes a new validator that of the member that operates it, if one does.
    pub(crate) fn name_validator_of(&mut self, operator: &Address) {
        if let Some((name, row)) = self.member_with_account(operator) {
            self.put_member_with_validator(&name, row);
        }
    }

    /// Lets the membership follow a replacement of the operator key. Offers of wallets are dropped, and
    /// the wallets stay.
    pub(crate) fn replace_account(&mut self, from: &Address, to: Address) -> Result<(), TxError> {
        if let Some(member) = self.name_of(&to) {
            return Err(TxError::AlreadyMember { address: to, member: member.clone() });
        }
        if let Some((name, row)) = self.member_with_account(from) {
            // `admitted_ms` stays, so the member's listings are not suspended as after a vote.
            self.put_member(&name, Member { account: to, offered_wallets: Vec::new(), ..row });
        }
        Ok(())
    }

    /// The validator that leaves the set if this member is admitted with this account and right.
    pub(crate) fn validator_lost_by_admission(
        &self,
        name: &MemberName,
        account: Address,
        may_validate: bool,
    ) -> Option<ValidatorId> {
        let row = self.members.get(name)?;
        let loses_right = !may_validate && self.params().access == Access::Members;
        row.validator.filter(|_| row.account != account || loses_right)
    }
}

/// Executes [`Action::Admit`](palisade_protocol::governance::Action::Admit).
pub(crate) fn admit(
    ctx: &mut ExecutionContext,
    name: &MemberName,
    account: Address,
    may_validate: bool,
) -> Result<(), InvariantBroken> {
    if let Some(validator) = ctx.state.validator_lost_by_admission(name, account, may_validate) {
        staking::remove_validator(ctx, validator)?;
    }
    let kept = ctx.state.members.get(name).filter(|row| row.account == account);
    let row = match kept {
        Some(row) => Member { may_validate, right_ends: None, ..row.clone() },
        None => {
            // They may come from whoever has stolen the old key.
            jobs::refund_queued_jobs(ctx, name)?;
            Member::new(account, may_validate, ctx.block.time_ms)
        }
    };
    ctx.state.put_member_with_validator(name, row);
    ctx.emit(Event::Admitted { member: name.clone(), account, may_validate });
    Ok(())
}

/// Executes [`Action::Expel`](palisade_protocol::governance::Action::Expel).
pub(crate) fn expel(ctx: &mut ExecutionContext, name: &MemberName) -> Result<(), InvariantBroken> {
    if let Some(validator) = ctx.state.members.get(name).and_then(|row| row.validator) {
        staking::remove_validator(ctx, validator)?;
    }
    jobs::refund_queued_jobs(ctx, name)?;
    // Before the member is deleted, because its row decides who gets each deposit back.
    registry::remove_deposits_of(ctx, name);
    ctx.state.remove_member(name);
    ctx.emit(Event::Expelled { member: name.clone() });
    Ok(())
}

/// Pays a member from the treasury, which must have that much.
pub(crate) fn grant(
    ctx: &mut ExecutionContext,
    name: &MemberName,
    amount: Amount,
) -> Result<(), InvariantBroken> {
    if amount == Amount::ZERO {
        return Ok(());
    }
    let row = ctx.state.members.get(name);
    let to = row.ok_or_else(|| InvariantBroken(format!("member {name} is missing")))?.account;
    ctx.move_money(Compartment::Treasury, Compartment::Balance(to), amount, MoveReason::Grant)?;
    ctx.emit(Event::Granted { member: name.clone(), to, amount });
    Ok(())
}

/// Ends each right to validate whose validator has exited, or that has been unused for a voting period.
///
/// Otherwise a tombstoned member could simply register a new validator, and a founder could
/// admit sham members that join the set years later. For the same reason, registering a validator
/// without activating it does not count as using the right.
pub(crate) fn end_block(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    let before = ctx.state.clone();
    let block = ctx.block;
    let params = before.params();
    // Without an active validator, no vote could restore a right, and the chain would be lost.
    let rights_can_end = params.access == Access::Members && !before.active_validators().is_empty();
    for (name, row) in before.members.iter() {
        let validator = row.validator.and_then(|id| before.validators.get(&id));
        let has_exited = validator.is_some_and(|validator| validator.exit.is_some());
        let is_used = validator.is_some_and(staking::Validator::is_active);
        let can_end = row.may_validate && rights_can_end;
        let right_ends = (can_end && !is_used).then(|| {
            row.right_ends.unwrap_or_else(|| block.after(params.voting_blocks, params.voting_ms))
        });
        if can_end && (has_exited || right_ends.is_some_and(|end| block.has_reached(end))) {
            if let Some(validator) = row.validator {
                staking::remove_validator(ctx, validator)?;
            }
            let may_validate = false;
            let right_ends = None;
            let validator = None;
            ctx.state
                .put_member(name, Member { may_validate, right_ends, validator, ..row.clone() });
            ctx.emit(Event::RightEnded { member: name.clone() });
        } else if has_exited || right_ends != row.right_ends {
            let validator = row.validator.filter(|_| !has_exited);
            ctx.state.put_member(name, Member { right_ends, validator, ..row.clone() });
        }
    }
    Ok(())
}
