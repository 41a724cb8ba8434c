//! Invariant M: every balance follows from the ledger's recorded movements of money, and the total
//! never changes. The check replays the movements of each block on its own map and compares the map
//! with the ledger's state. A `Compartment` is any place that holds money.
//!
//! The replay also checks invariant I8: burned money never moves again.

use std::collections::BTreeMap;

use palisade_ledger::State;
use palisade_ledger::money::{Compartment, Move};
use palisade_protocol::units::Amount;

use super::{BlockView, CheckResult, ensure};
use crate::app::Violation;

#[derive(Debug)]
pub(super) struct ExpectedBalances {
    /// Amounts in upal, without empty compartments.
    replayed: BTreeMap<Compartment, u64>,
    /// The sum at genesis, which never changes.
    supply: u64,
}

/// Returns the amounts of all compartments that are not empty.
fn amounts_in(state: &State) -> BTreeMap<Compartment, u64> {
    let pools = state.pools();
    let accounts = state.accounts.iter().map(|(to, row)| (Compartment::Balance(*to), row.balance));
    let bonds = state.validators.iter().map(|(id, row)| (Compartment::Bond(*id), row.bond));
    let unbonding = state
        .unbonding
        .iter()
        .map(|(&(id, number), row)| (Compartment::Unbonding(id, number), row.amount));
    let deposits = state
        .deposits
        .iter()
        .map(|((model, owner), row)| (Compartment::Deposit(*model, owner.clone()), row.amount));
    let jobs = state.jobs.iter().map(|(job, head)| (Compartment::Escrow(*job), head.amounts.held));
    let all = accounts.chain(bonds).chain(unbonding).chain(deposits).chain(jobs).chain([
        (Compartment::RewardPool, pools.reward_pool),
        (Compartment::Treasury, pools.treasury),
        (Compartment::Burned, pools.burned),
    ]);
    all.filter(|(_, amount)| *amount != Amount::ZERO)
        .map(|(compartment, amount)| (compartment, amount.0))
        .collect()
}

impl ExpectedBalances {
    pub(super) fn new(genesis: &State) -> Self {
        let replayed = amounts_in(genesis);
        let supply = replayed.values().sum();
        Self { replayed, supply }
    }

    pub(super) fn check(&mut self, view: &BlockView<'_>) -> CheckResult {
        for movement in &view.applied.moves {
            self.apply(movement)?;
        }
        let actual = amounts_in(view.after());
        if actual != self.replayed {
            let differs = |compartment: &&Compartment| {
                actual.get(compartment) != self.replayed.get(compartment)
            };
            let compartment = actual.keys().chain(self.replayed.keys()).find(differs);
            let text = compartment.map(|compartment| {
                let actual = actual.get(compartment);
                let replayed = self.replayed.get(compartment);
                format!("{compartment:?} holds {actual:?}, its movements give {replayed:?}")
            });
            return Err(Violation::new("M", text.unwrap_or_default()));
        }
        let total: u64 = actual.values().sum();
        ensure(total == self.supply, "M", || {
            format!("{total} upal in all, {} at genesis", self.supply)
        })
    }

    fn apply(&mut self, movement: &Move) -> CheckResult {
        let Move { from, to, amount, .. } = movement;
        let held = self.replayed.get(from).copied().unwrap_or(0);
        let Some(rest) = held.checked_sub(amount.0) else {
            return Err(Violation::new("M", format!("{movement:?} takes more than {held}")));
        };
        if rest == 0 {
            self.replayed.remove(from);
        } else {
            self.replayed.insert(from.clone(), rest);
        }
        if amount.0 > 0 {
            *self.replayed.entry(to.clone()).or_default() += amount.0;
        }
        ensure(*from != Compartment::Burned, "I8", || format!("{movement:?} moves burned money"))
    }
}
