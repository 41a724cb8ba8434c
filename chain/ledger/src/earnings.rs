//! Attributes the staking payments and slashes of an executed block to accounts. No rule depends on this.

use std::collections::BTreeMap;

use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::earnings::{Earning, EarningKind};
use palisade_protocol::events::Event;
use palisade_protocol::units::Amount;

use crate::block::AppliedBlock;
use crate::money::{Compartment, MoveReason};

impl AppliedBlock {
    /// All earnings and slashes of this block, summed by account, kind and validator.
    #[must_use]
    pub fn earnings(&self) -> Vec<Earning> {
        let mut sums = BTreeMap::<_, Earning>::new();
        let earnings = self.events.iter().filter_map(|event| self.earning_of(event));
        for new in earnings.filter(|earning| earning.amount > Amount::ZERO) {
            sums.entry((new.owner, new.paid_to, new.kind, new.validator))
                .and_modify(|sum| sum.amount = sum.amount.saturating_add(new.amount))
                .or_insert(new);
        }
        sums.into_values().collect()
    }

    fn earning_of(&self, event: &Event) -> Option<Earning> {
        match *event {
            Event::Released { validator, to, amount, .. } => {
                let owner = self.operator_of(&validator)?;
                Some(Earning { owner, paid_to: to, kind: EarningKind::Seats, validator, amount })
            }
            Event::SlashPaid { validator, to, amount } => {
                let kind = EarningKind::Compensation;
                Some(Earning { owner: to, paid_to: to, kind, validator, amount })
            }
            Event::Slashed { validator, amount, .. } => {
                let owner = self.operator_of(&validator)?;
                Some(Earning { owner, paid_to: owner, kind: EarningKind::Slash, validator, amount })
            }
            Event::Block { builder, .. } => {
                let reward = self.moves.iter().find(|moved| moved.reason == MoveReason::Reward)?;
                let Compartment::Balance(paid_to) = reward.to else { return None };
                Some(Earning {
                    owner: self.operator_of(&builder)?,
                    paid_to,
                    kind: EarningKind::Blocks,
                    validator: builder,
                    amount: reward.amount,
                })
            }
            _ => None,
        }
    }

    fn operator_of(&self, validator: &ValidatorId) -> Option<Address> {
        self.state.validators.get(validator).map(|row| row.operator)
    }
}
