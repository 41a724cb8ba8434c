//! Invariant E6: a block pays exactly its reward, to the operator of its builder.

use palisade_ledger::money::{Compartment, MoveReason};
use palisade_protocol::units::Height;

use super::{BlockView, CheckResult, ensure, missing};
use crate::app::START_MS;

/// The block time for which the pool divided by `reward_divisor` is paid.
const PERIOD_MS: u64 = 2_000;
/// The number of earlier blocks whose mean interval counts.
const WINDOW_BLOCKS: u64 = 64;

pub(super) fn check(view: &BlockView<'_>) -> CheckResult {
    let builder = view.block.header.builder;
    let row = view.after().validators.get(&builder).ok_or_else(|| missing(builder))?;
    let amount = if view.has_exited(&builder) { 0 } else { reward(view) };
    let expected =
        Vec::from_iter((amount > 0).then_some((Compartment::Balance(row.operator), amount)));
    let rewards = view.applied.moves.iter().filter(|it| it.reason == MoveReason::Reward);
    let paid: Vec<_> = rewards.map(|it| (it.to.clone(), it.amount.0)).collect();
    ensure(paid == expected, "E6", || {
        format!("the block pays {paid:?}, the rules say {expected:?}")
    })
}

/// Half of the transaction fees, and a part of the reward pool.
fn reward(view: &BlockView<'_>) -> u64 {
    // Transactions add to the pool before the reward, and the end of the block after it.
    let earlier = view.applied.moves.iter().take_while(|it| it.from != Compartment::RewardPool);
    let income: u64 =
        earlier.filter(|it| it.to == Compartment::RewardPool).map(|it| it.amount.0).sum();
    let fees: u64 = view.applied.outcomes.iter().map(|tx| tx.fee.0 / 2).sum();
    let pool = view.before.pools().reward_pool.0 + income - fees;
    let time = |height| view.facts.block(Height(height)).map_or(START_MS, |block| block.time.0);
    let last = view.height().0 - 1;
    let window = last.min(WINDOW_BLOCKS);
    let interval_ms = ((time(last) - time(last - window)) / window.max(1)).min(PERIOD_MS);
    fees + pool * interval_ms / PERIOD_MS / view.before.params().reward_divisor
}
