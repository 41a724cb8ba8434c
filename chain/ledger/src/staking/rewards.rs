//! The reward of a block, which its builder earns.

use bincode::{Decode, Encode};
use palisade_protocol::limits::RECENT_BLOCKS;
use palisade_protocol::units::Amount;

use crate::context::ExecutionContext;
use crate::money::{Compartment, InvariantBroken, MoveReason};
use crate::state::State;

/// The block time for which `reward_pool / reward_divisor` is paid, and the most that one block counts. So
/// neither a busy chain nor a late block earns more.
const REWARD_PERIOD_MS: u64 = 2_000;
/// The reward is computed from the mean interval of this many earlier blocks. The block's own
/// timestamp is not used, because its builder chooses it.
const REWARD_WINDOW_BLOCKS: u64 = 64;
const _: () = assert!(REWARD_WINDOW_BLOCKS <= RECENT_BLOCKS);

/// All that a validator has ever earned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Earnings {
    /// Fees for running jobs.
    pub seats: Amount,
    /// Rewards for building blocks.
    pub blocks: Amount,
}

/// The mean interval of the last [`REWARD_WINDOW_BLOCKS`], or of as many as there are; zero at genesis.
fn mean_interval_ms(state: &State) -> u64 {
    let head = state.head();
    let blocks = head.height.0.min(REWARD_WINDOW_BLOCKS);
    let start = state.blocks.get(&head.height.minus(blocks)).map_or(head.time_ms, |it| it.time_ms);
    head.time_ms.saturating_sub(start).0.checked_div(blocks).unwrap_or(0)
}

/// Pays the builder of this block. Its part of the transaction `fees` is in the reward pool already.
pub(crate) fn reward_builder(
    ctx: &mut ExecutionContext,
    fees: Amount,
) -> Result<(), InvariantBroken> {
    let id = ctx.block.builder;
    // The fees are taken out first and added back whole, so they do not count twice. Each share is
    // rounded down, so the pool always covers the reward.
    let reward = ctx
        .state
        .pools()
        .reward_pool
        .saturating_sub(fees)
        .share(mean_interval_ms(&ctx.state).min(REWARD_PERIOD_MS), REWARD_PERIOD_MS)
        .share(1, ctx.state.params().reward_divisor)
        .saturating_add(fees);
    // A validator that has left still builds until the next set is in force.
    if reward == Amount::ZERO || ctx.validator(&id)?.exit.is_some() {
        return Ok(());
    }
    let to = Compartment::Balance(ctx.payout_of(&id)?);
    ctx.move_money(Compartment::RewardPool, to, reward, MoveReason::Reward)?;
    ctx.update_validator(id, |row| row.earnings.blocks = row.earnings.blocks.saturating_add(reward))
}
