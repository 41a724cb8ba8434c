//! The reward of a block, which its builder's operator and delegators share. The rewards of seats are not
//! shared: an operator that kept only a commission of them would do better to decline every seat.

use bincode::{Decode, Encode};
use palisade_protocol::digest::{Address, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::limits::{COMMISSION_BPS_MAX, RECENT_BLOCKS};
use palisade_protocol::tx::{ClaimRewards, SetCommission};
use palisade_protocol::units::{Amount, Height, Shares, TimeMs};

use super::Delegation;
use super::bonding::store_delegation;
use super::registration::operated_validator;
use crate::context::Context;
use crate::deadline::Deadline;
use crate::error::TxError;
use crate::money::{Compartment, InvariantBroken, Reason};
use crate::state::State;

/// The block time for which `reward_pool / reward_divisor` is paid, and the most that one block counts. So
/// neither a busy chain nor a late block earns more.
const REWARD_PERIOD_MS: u64 = 2_000;
/// The reward is computed from the mean interval of this many earlier blocks. The block's own
/// timestamp is not used, because its builder chooses it.
const REWARD_WINDOW_BLOCKS: u64 = 64;
const _: () = assert!(REWARD_WINDOW_BLOCKS <= RECENT_BLOCKS);

/// The operator's part of the reward of a block, in basis points.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Commission {
    pub rate_bps: u16,
    /// A higher rate that waits until delegators have had time to leave.
    pub increase: Option<(u16, Deadline)>,
}

impl Commission {
    /// The commission of a new validator: ten percent.
    pub(super) const INITIAL: Self = Self { rate_bps: 1_000, increase: None };

    /// The commission in a block with this height and time.
    #[must_use]
    pub fn at(self, height: Height, time_ms: TimeMs) -> Self {
        match self.increase {
            Some((rate_bps, from)) if from.has_passed(height, time_ms) => {
                Self { rate_bps, increase: None }
            }
            _ => self,
        }
    }
}

/// All that a validator has ever earned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Earnings {
    /// Fees for running jobs, which go to the operator.
    pub seats: Amount,
    /// The operator's commission on block rewards.
    pub commission: Amount,
    /// Block rewards that are divided among all bonded shares.
    pub shared: Amount,
}

/// The mean interval of the last [`REWARD_WINDOW_BLOCKS`], or of as many as there are; zero at genesis.
fn mean_interval_ms(state: &State) -> u64 {
    let head = state.head();
    let blocks = head.height.0.min(REWARD_WINDOW_BLOCKS);
    let start = state.blocks.get(&head.height.minus(blocks)).map_or(head.time_ms, |it| it.time_ms);
    head.time_ms.saturating_sub(start).0.checked_div(blocks).unwrap_or(0)
}

/// Pays the builder of this block. Its part of the transaction `fees` is in the reward pool already.
pub(crate) fn reward_builder(ctx: &mut Context, fees: Amount) -> Result<(), InvariantBroken> {
    let (id, from) = (ctx.block.builder, Compartment::RewardPool);
    let reward = ctx
        .state
        .pools()
        .reward_pool
        .saturating_sub(fees)
        .share(mean_interval_ms(&ctx.state).min(REWARD_PERIOD_MS), REWARD_PERIOD_MS)
        .share(1, ctx.state.params().reward_divisor)
        .saturating_add(fees);
    let row = ctx.validator(&id)?;
    // A validator that has left still builds until the next set is in force.
    if reward == Amount::ZERO || row.pool.bonded_shares == Shares::ZERO {
        return Ok(());
    }
    let rate_bps = row.commission.at(ctx.block.height, ctx.block.time_ms).rate_bps;
    let commission = reward.share(rate_bps.into(), COMMISSION_BPS_MAX.into());
    let shared = reward.saturating_sub(commission);
    ctx.move_money(
        from,
        Compartment::Balance(ctx.payout_of(&id)?),
        commission,
        Reason::Commission,
    )?;
    ctx.move_money(from, Compartment::Unclaimed(id), shared, Reason::Reward)?;
    ctx.update_validator(id, |row| {
        row.pool.distribute(shared);
        row.earnings.commission = row.earnings.commission.saturating_add(commission);
        row.earnings.shared = row.earnings.shared.saturating_add(shared);
    })
}

pub(crate) fn claim_rewards(
    ctx: &mut Context,
    delegator: Address,
    &ClaimRewards { validator }: &ClaimRewards,
) -> Result<(), TxError> {
    let row = ctx.state.validators.get(&validator).ok_or(TxError::UnknownValidator)?;
    if row.pool.rewards_of(&ctx.state.delegation(validator, delegator)) == Amount::ZERO {
        return Err(TxError::NoRewards);
    }
    let delegation = pay_rewards(ctx, validator, delegator)?;
    if InjectedFault::RepeatedClaim.is_active() {
        return Ok(());
    }
    Ok(store_delegation(ctx, validator, delegator, delegation)?)
}

/// Pays what a delegation has accrued; for the operator's own, to the payout address. The caller must store
/// the delegation that is returned, and may change its shares before.
pub(super) fn pay_rewards(
    ctx: &mut Context,
    validator: ValidatorId,
    delegator: Address,
) -> Result<Delegation, InvariantBroken> {
    let (row, delegation) =
        (ctx.validator(&validator)?, ctx.state.delegation(validator, delegator));
    let (amount, claimed_per_share) = (row.pool.rewards_of(&delegation), row.pool.reward_per_share);
    if amount > Amount::ZERO {
        let to = if row.operator == delegator { ctx.payout_of(&validator)? } else { delegator };
        ctx.move_money(
            Compartment::Unclaimed(validator),
            Compartment::Balance(to),
            amount,
            Reason::Claim,
        )?;
        ctx.emit(Event::RewardsClaimed { validator, delegator, to, amount });
    }
    Ok(Delegation { claimed_per_share, ..delegation })
}

/// Sets the commission, in place of an increase that is still waiting.
pub(crate) fn set_commission(
    ctx: &mut Context,
    operator: Address,
    &SetCommission { rate_bps }: &SetCommission,
) -> Result<(), TxError> {
    let (validator, row) = operated_validator(ctx, &operator)?;
    if rate_bps > COMMISSION_BPS_MAX {
        return Err(TxError::BadCommission { rate_bps });
    }
    let (block, params) = (ctx.block, ctx.state.params());
    let current = row.commission.at(block.height, block.time_ms).rate_bps;
    let increase = (rate_bps > current)
        .then_some((rate_bps, block.after(params.unbonding_blocks, params.unbonding_ms)));
    let commission = Commission { rate_bps: rate_bps.min(current), increase };
    ctx.update_validator(validator, |row| row.commission = commission)?;
    let from = increase.map_or(block.height, |(_, from)| from.height);
    ctx.emit(Event::CommissionChanged { validator, rate_bps, from });
    Ok(())
}
