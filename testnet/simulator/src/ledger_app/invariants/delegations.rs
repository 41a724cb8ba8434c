//! Invariants of delegation:
//!
//! - D1: only a slash for double signing lowers the value of a share, and liable stake stays during a hold.
//! - D2: a block pays its builder exactly its reward, at no more than the commission that was in force.
//! - D3: a claim pays what a model gives that credits every delegator in every block.

use std::collections::BTreeMap;

use palisade_ledger::money::{Compartment, Reason};
use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::events::{Event, Offence};
use palisade_protocol::units::Height;

use super::{BlockView, CheckResult, ensure, missing};
use crate::app::START_MS;

/// The model counts in this many parts of an upal.
const PARTS: u128 = 1 << 32;

#[derive(Debug, Default)]
pub(super) struct Delegations {
    owed: BTreeMap<(ValidatorId, Address), u128>,
}

impl Delegations {
    pub(super) fn check(&mut self, view: &BlockView<'_>) -> CheckResult {
        check_pools(view)?;
        let (early, late) = view.applied.events.split_at(reward_position(view));
        self.follow(view, early)?;
        self.credit(view, early, check_reward(view)?);
        self.follow(view, late)
    }

    fn follow(&mut self, view: &BlockView<'_>, events: &[Event]) -> CheckResult {
        let state = view.after();
        for event in events {
            match *event {
                Event::RewardsClaimed { validator, delegator, amount, .. } => {
                    let owed = self.owed.remove(&(validator, delegator)).unwrap_or(0);
                    // The model assumes that a share is worth one upal, which a tombstoned pool's is not.
                    let has_exited =
                        state.validators.get(&validator).is_some_and(|row| row.exit.is_some());
                    ensure(
                        has_exited || (owed / PARTS).abs_diff(amount.0.into()) <= 1,
                        "D3",
                        || format!("{delegator} claims {amount}, and has earned {}", owed / PARTS),
                    )?;
                }
                Event::Bonded { validator, delegator, .. }
                | Event::Unbonding { validator, delegator, .. } => {
                    let lost = self.owed.remove(&(validator, delegator)).unwrap_or(0) / PARTS;
                    ensure(lost <= 1, "D3", || format!("{delegator} loses rewards of {lost}"))?;
                }
                Event::OperatorReplaced { validator, from, to } => {
                    let owed = self.owed.remove(&(validator, from)).unwrap_or(0);
                    self.owed.insert((validator, to), owed);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Divides the reward by the shares that the builder's delegators have after the transactions.
    fn credit(&mut self, view: &BlockView<'_>, events: &[Event], shared: u64) {
        let builder = view.block.header.builder;
        let rows = view.before.delegations_to(builder, None);
        let mut shares: BTreeMap<_, _> =
            rows.map(|(owner, row)| (owner, u128::from(row.shares.0))).collect();
        for event in events {
            match *event {
                Event::OperatorReplaced { validator, from, to } if validator == builder => {
                    let own = shares.remove(&from).unwrap_or(0);
                    shares.insert(to, own);
                }
                Event::Bonded { validator, delegator, amount, .. } if validator == builder => {
                    *shares.entry(delegator).or_default() += u128::from(amount.0);
                }
                Event::Unbonding { validator, delegator, amount, .. } if validator == builder => {
                    *shares.entry(delegator).or_default() -= u128::from(amount.0);
                }
                _ => {}
            }
        }
        let total: u128 = shares.values().sum();
        for (owner, shares) in shares {
            *self.owed.entry((builder, owner)).or_default() +=
                u128::from(shared) * shares * PARTS / total.max(1);
        }
    }
}

/// Where the reward counts among the events: at the end, unless the builder is removed, or slashed for a wrong
/// result. That pays out its operator's rewards, including those of this block.
fn reward_position(view: &BlockView<'_>) -> usize {
    let (events, builder) = (&view.applied.events, view.block.header.builder);
    let slash = events.iter().position(|event| match event {
        Event::Slashed { validator, offence: Offence::WrongResult, .. } => *validator == builder,
        _ => false,
    });
    let operator = view.after().validators.get(&builder).map(|row| row.operator);
    let is_own_claim = |event: &Event| match event {
        Event::RewardsClaimed { validator, delegator, .. } => {
            *validator == builder && Some(*delegator) == operator
        }
        _ => false,
    };
    let removal = events.iter().position(|event| *event == Event::Removed { validator: builder });
    let claim = slash.and_then(|slash| slash.checked_sub(1));
    removal.or(claim.filter(|last| is_own_claim(&events[*last]))).unwrap_or(events.len())
}

fn check_pools(view: &BlockView<'_>) -> CheckResult {
    for (id, row) in view.before.validators.iter() {
        let after = view.after().validators.get(id).ok_or_else(|| missing(id))?;
        let (old, new) = (row.pool, after.pool);
        let is_slashed = view.applied.events.iter().any(|event| match event {
            Event::Slashed { validator, offence, .. } => {
                validator == id && *offence != Offence::WrongResult
            }
            _ => false,
        });
        for (_, slash) in view.after().held_slashes_of(id) {
            let escapes = view.applied.events.iter().any(|event| match event {
                Event::Unbonded { validator, delegator, .. } if validator == id => {
                    *delegator == after.operator || slash.offence() != Offence::WrongResult
                }
                _ => false,
            });
            ensure(!escapes, "D1", || format!("liable stake leaves {id} during a hold"))?;
        }
        let keeps_value = u128::from(new.tokens.0) * u128::from(old.shares().0)
            >= u128::from(old.tokens.0) * u128::from(new.shares().0);
        ensure(is_slashed || keeps_value, "D1", || {
            format!("the pool of {id} goes from {old:?} to {new:?}")
        })?;
    }
    Ok(())
}

/// Returns the part of the reward that the builder's delegators share.
fn check_reward(view: &BlockView<'_>) -> Result<u64, crate::app::Violation> {
    let (header, moves) = (view.block.header, &view.applied.moves);
    let paid =
        |reason| moves.iter().filter(|it| it.reason == reason).map(|it| it.amount.0).sum::<u64>();
    let (commission, shared) = (paid(Reason::Commission), paid(Reason::Reward));
    let row =
        view.after().validators.get(&header.builder).ok_or_else(|| missing(header.builder))?;
    // Transactions add to the pool before the reward, and the end of the block after it.
    let earlier = moves.iter().take_while(|it| it.from != Compartment::RewardPool);
    let income: u64 =
        earlier.filter(|it| it.to == Compartment::RewardPool).map(|it| it.amount.0).sum();
    let fees: u64 = view.applied.outcomes.iter().map(|tx| tx.fee.0 / 2).sum();
    let pool = view.before.pools().reward_pool.0 + income - fees;
    let time = |height| view.facts.block(Height(height)).map_or(START_MS, |block| block.time.0);
    let last = header.height.0 - 1;
    let window = last.min(64);
    let elapsed_ms = ((time(last) - time(last - window)) / window.max(1)).min(2_000);
    let reward = fees + pool * elapsed_ms / 2_000 / view.before.params().reward_divisor;
    let earlier = view.before.validators.get(&header.builder).unwrap_or(row).commission;
    let commission_max =
        reward * u64::from(earlier.at(header.height, header.time_ms).rate_bps) / 10_000;
    // A removal at the end of this block comes after the reward.
    let is_removed_now =
        view.applied.events.contains(&Event::Removed { validator: header.builder });
    let has_left = row.exit.is_some() && !is_removed_now;
    let is_right = commission + shared == reward || (has_left && commission + shared == 0);
    ensure(is_right && commission <= commission_max, "D2", || {
        format!(
            "the builder gets {commission} + {shared}; the rules say {reward}, with a commission of {commission_max}"
        )
    })?;
    Ok(shared)
}
