//! The arithmetic of a validator's pool of stake. A share is worth one upal until a slash for double signing
//! lowers its value. From then on, every conversion rounds against the account that it concerns.
//!
//! Rewards are counted per share (Batog, Boca and Johnson, "Scalable Reward Distribution on the Ethereum
//! Blockchain", 2018). That slash changes no number of shares, so it needs no entry in a history of rewards.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::units::{Amount, Shares};

use crate::state::State;
use crate::table::Record;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Pool {
    /// The money behind all shares, bonded and unbonding.
    pub tokens: Amount,
    pub bonded_shares: Shares,
    /// Withdrawn shares that have not matured. They are slashed, but have no power and earn nothing.
    pub unbonding_shares: Shares,
    /// The operator's part of `bonded_shares`.
    pub own_shares: Shares,
    /// All that a bonded share has ever earned, in units of 2^-64 upal. Only differences are used, so it
    /// may wrap around.
    pub reward_per_share: u128,
    /// Rewards that wait for their claims.
    pub unclaimed: Amount,
    /// Number of its [`Delegation`] rows, the operator's included.
    pub delegations: u64,
}

/// The part of one account in a pool. The row is deleted when it has neither shares nor entries.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Delegation {
    pub version: u8,
    /// Its bonded shares.
    pub shares: Shares,
    /// [`Pool::reward_per_share`] at its last claim.
    pub claimed_per_share: u128,
    /// The numbers of its [`Unbonding`](super::Unbonding) rows, oldest first.
    pub unbonding: Vec<u64>,
}

impl Canonical for Delegation {
    const BYTES_MAX: usize = 128;
}

impl Record for Delegation {
    type Key = (ValidatorId, Address);
    const MODULE: u8 = 2;
    const KIND: u8 = 6;
}

impl Delegation {
    pub(crate) const EMPTY: Self =
        Self { version: 1, shares: Shares::ZERO, claimed_per_share: 0, unbonding: Vec::new() };
}

impl Pool {
    /// All shares, bonded and unbonding.
    #[must_use]
    pub const fn shares(&self) -> Shares {
        self.bonded_shares.saturating_add(self.unbonding_shares)
    }

    /// What these shares are worth, rounded down.
    #[must_use]
    pub fn value(&self, shares: Shares) -> Amount {
        self.tokens.share(shares.0, self.shares().0)
    }

    /// The fewest shares that are worth this amount.
    pub(super) fn shares_covering(&self, amount: Amount) -> Shares {
        let rounded_down = Shares(amount.share(self.shares().0, self.tokens.0).0);
        rounded_down.saturating_add(Shares((self.value(rounded_down) < amount).into()))
    }

    /// Credits a reward to the bonded shares.
    pub(super) fn distribute(&mut self, reward: Amount) {
        let per_share = (u128::from(reward.0) << 64).checked_div(self.bonded_shares.0.into());
        self.reward_per_share = self.reward_per_share.wrapping_add(per_share.unwrap_or(0));
    }

    /// What a delegation can claim. The product is less than the supply times 2^64, so it fits.
    #[must_use]
    pub fn rewards_of(&self, delegation: &Delegation) -> Amount {
        let per_share = self.reward_per_share.wrapping_sub(delegation.claimed_per_share);
        let reward = per_share.saturating_mul(delegation.shares.0.into()) >> 64;
        Amount(u64::try_from(reward).unwrap_or(u64::MAX))
    }
}

impl State {
    /// The delegations to a validator by address, beginning behind `after`.
    pub fn delegations_to(
        &self,
        id: ValidatorId,
        after: Option<Address>,
    ) -> impl Iterator<Item = (Address, &Delegation)> {
        self.delegations
            .range_from((id, after.unwrap_or(Address([0; 20]))))
            .take_while(move |((owner, _), _)| *owner == id)
            .map(|((_, delegator), row)| (*delegator, row))
            .skip_while(move |(delegator, _)| Some(*delegator) == after)
    }

    /// An account's delegation to a validator; an empty one if there is none.
    #[must_use]
    pub fn delegation(&self, id: ValidatorId, delegator: Address) -> Delegation {
        self.delegations.get(&(id, delegator)).cloned().unwrap_or(Delegation::EMPTY)
    }

    /// The bonded and unbonding shares of a delegation to this validator.
    #[must_use]
    pub fn slashable_shares(&self, id: ValidatorId, delegation: &Delegation) -> Shares {
        let entries =
            delegation.unbonding.iter().filter_map(|number| self.unbonding.get(&(id, *number)));
        entries.map(|entry| entry.shares).fold(delegation.shares, Shares::saturating_add)
    }
}
