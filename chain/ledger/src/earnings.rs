//! Attributes the staking payments and slashes of an executed block to accounts. No rule depends on this.

use std::collections::BTreeMap;

use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::earnings::{Earning, EarningKind};
use palisade_protocol::events::{Event, Offence};
use palisade_protocol::units::Amount;

use crate::block::AppliedBlock;
use crate::money::{Compartment, Reason};
use crate::state::State;

impl AppliedBlock {
    /// All earnings and slashes of this block, summed by account, kind and validator.
    #[must_use]
    pub fn earnings(&self) -> Vec<Earning> {
        use EarningKind::{Commission, Compensation, Rewards, Seats, Slash};
        let mut sums = BTreeMap::<_, Amount>::new();
        // Without an owner, it is the validator's operator. Without a recipient, it is the owner.
        let mut add = |kind, validator, (owner, to): (Option<Address>, Option<Address>), amount| {
            let operator = || Some(self.state.validators.get(&validator)?.operator);
            if let Some(owner) = owner.or_else(operator).filter(|_| amount > Amount::ZERO) {
                let sum = sums.entry((owner, to.unwrap_or(owner), kind, validator)).or_default();
                *sum = sum.saturating_add(amount);
            }
        };
        for event in &self.events {
            match *event {
                Event::Released { validator, to, amount, .. } => {
                    add(Seats, validator, (None, Some(to)), amount);
                }
                Event::RewardsClaimed { validator, delegator, to, amount } => {
                    add(Rewards, validator, (Some(delegator), Some(to)), amount);
                }
                Event::SlashPaid { validator, to, amount } => {
                    add(Compensation, validator, (Some(to), None), amount);
                }
                Event::Slashed { validator, offence: Offence::WrongResult, amount, .. } => {
                    add(Slash, validator, (None, None), amount);
                }
                Event::Slashed { validator, amount, .. } => {
                    for (delegator, loss) in self.before.divide_by_shares(validator, amount) {
                        add(Slash, validator, (Some(delegator), None), loss);
                    }
                }
                Event::Block { builder, .. } => {
                    for paid in self.moves.iter().filter(|it| it.reason == Reason::Commission) {
                        if let Compartment::Balance(to) = paid.to {
                            add(Commission, builder, (None, Some(to)), paid.amount);
                        }
                    }
                }
                _ => {}
            }
        }
        let earning = |((owner, paid_to, kind, validator), amount)| Earning {
            owner,
            paid_to,
            kind,
            validator,
            amount,
        };
        sums.into_iter().map(earning).collect()
    }
}

impl State {
    /// Divides an amount among the holders of a pool's shares, so that the parts add up to it exactly.
    fn divide_by_shares(&self, id: ValidatorId, amount: Amount) -> Vec<(Address, Amount)> {
        let mut shares_left = self.validators.get(&id).map_or(0, |row| row.pool.shares().0);
        let mut left = amount;
        let part = |(delegator, delegation)| {
            let shares = self.slashable_shares(id, delegation).0;
            let part = left.share(shares, shares_left);
            (left, shares_left) = (left.saturating_sub(part), shares_left.saturating_sub(shares));
            (delegator, part)
        };
        self.delegations_to(id, None).map(part).collect()
    }
}
