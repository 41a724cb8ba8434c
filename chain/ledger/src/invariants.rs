//! Invariants of the ledger. Block execution checks them periodically by scanning the state. A
//! [`Compartment`](crate::money::Compartment) is any place that holds money, such as a balance, a
//! bond or the escrow of a job.
//!
//! - I1: all compartments together hold the supply.
//! - I2: no compartment is negative; amounts are unsigned and their arithmetic is checked.
//! - I3: an ended job holds no money.
//! - I4: the amounts of a job add up to its locked price.
//! - I5: no validator has more active stake than its bond allows.
//! - I6: every registered model has a deposit, and every deposit a registered model.
//! - I7: the attesters of a final answer reach the threshold of the chain's access. On an open chain they
//!   hold more than half of the voting power if another answer has a third too.
//! - I8: burned money never decreases, because no money moves out of that compartment.
//! - I9: money moves only by `ExecutionContext::move_money`, with source, target and reason.
//! - I10: the history has one leaf for each block, after those that the genesis has inherited.

use palisade_protocol::units::Amount;

use crate::money::InvariantBroken;
use crate::state::State;

fn add(sum: Amount, part: Amount) -> Result<Amount, InvariantBroken> {
    sum.checked_add(part).ok_or_else(|| InvariantBroken("I1: a sum overflows".to_owned()))
}

impl State {
    /// The sum of all compartments.
    ///
    /// # Errors
    /// [`InvariantBroken`] if the sum does not fit.
    pub fn total_money(&self) -> Result<Amount, InvariantBroken> {
        let pools = self.pools();
        let mut sum = add(add(pools.reward_pool, pools.treasury)?, pools.burned)?;
        for (_, row) in self.accounts.iter() {
            sum = add(sum, row.balance)?;
        }
        for (_, row) in self.validators.iter() {
            sum = add(sum, row.bond)?;
        }
        for (_, row) in self.unbonding.iter() {
            sum = add(sum, row.amount)?;
        }
        for (_, row) in self.deposits.iter() {
            sum = add(sum, row.amount)?;
        }
        for (_, row) in self.jobs.iter() {
            sum = add(sum, row.amounts.held)?;
        }
        Ok(sum)
    }

    /// Checks I1, I3 to I7 and I10. The other invariants hold by construction.
    ///
    /// # Errors
    /// [`InvariantBroken`] for the first one that is broken.
    pub fn check_invariants(&self) -> Result<(), InvariantBroken> {
        let total = self.total_money()?;
        let supply = self.pools().supply;
        if total != supply {
            return Err(InvariantBroken(format!(
                "I1: compartments hold {total}, supply is {supply}"
            )));
        }
        let size = self.history().size();
        let height = self.height();
        if self.inherited_blocks.checked_add(height.0) != Some(size) {
            return Err(InvariantBroken(format!(
                "I10: a history of {size} blocks at height {height}"
            )));
        }
        self.check_jobs()?;
        self.check_stakes()?;
        self.check_deposits()
    }

    fn check_jobs(&self) -> Result<(), InvariantBroken> {
        for (job, head) in self.jobs.iter() {
            let amounts = head.amounts;
            if head.phase.is_end() && amounts.held != Amount::ZERO {
                return Err(InvariantBroken(format!("I3: ended job {job} holds {}", amounts.held)));
            }
            if !head.is_supported() {
                return Err(InvariantBroken(format!("I7: the answer of job {job} lacks stake")));
            }
            let parts = [amounts.held, amounts.paid, amounts.fee, amounts.refunded, amounts.burned];
            let sum = parts.into_iter().try_fold(Amount::ZERO, add)?;
            if sum != amounts.locked {
                let locked = amounts.locked;
                return Err(InvariantBroken(format!(
                    "I4: job {job} locked {locked}, but its amounts add up to {sum}"
                )));
            }
        }
        Ok(())
    }

    fn check_stakes(&self) -> Result<(), InvariantBroken> {
        for (id, row) in self.validators.iter() {
            if row.active_stake > self.params().eligible_stake(row.bond) {
                let active = row.active_stake;
                let bond = row.bond;
                return Err(InvariantBroken(format!("I5: {id} has {active} active, of {bond}")));
            }
        }
        Ok(())
    }

    fn check_deposits(&self) -> Result<(), InvariantBroken> {
        let mut roots: Vec<_> = self.deposits.iter().map(|((root, _), _)| root).collect();
        roots.dedup();
        if !roots.into_iter().eq(self.models.iter().map(|(root, _)| root)) {
            return Err(InvariantBroken("I6: the deposits are not those of the models".to_owned()));
        }
        Ok(())
    }
}
