//! Slashing: the amount for each offence, and its distribution.
//!
//! |offence|slashed|paid out of it|
//! |---|---|---|
//! |double signing ([`crate::evidence`])|5 % of the stake in the set of that height|5 % to the reporter, at most 1,000 PAL|
//! |wrong result (`held_slash`)|5 % of the stake at the job's start, at least `wrong_slash_min`|what the seats of its disputes lack, at most half|
//!
//! Slashed stake that is not paid out is burned. Jail terms are in `jail`.

use protocol::digest::ValidatorId;
use protocol::fault_injection::InjectedFault;
use protocol::params::Params;
use protocol::units::Amount;

use crate::context::Context;
use crate::money::{Compartment, InvariantBroken, Reason};

const REPORTER_REWARD_MAX: Amount = Amount::pal(1_000);

/// The slash for double signing; `stake` is the voting power at the height of the offence.
pub(crate) fn for_double_signing(stake: Amount) -> Amount {
    stake.share(5, 100)
}

/// The part of a slash for double signing that the reporter of the evidence receives.
pub(crate) fn reporter_reward(slashed: Amount) -> Amount {
    slashed.share(5, 100).min(REPORTER_REWARD_MAX)
}

/// The slash for a wrong result; `stake` is the voting power at the job's start.
pub(crate) fn for_wrong_result(params: &Params, stake: Amount) -> Amount {
    stake.share(5, 100).max(params.wrong_slash_min)
}

/// Slashed stake that has not been paid out or burned yet. It stays in its compartments until then.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SlashedStake {
    sources: Vec<(Compartment, Amount)>,
}

impl SlashedStake {
    /// The amount that has not been paid out yet.
    pub(crate) fn total(&self) -> Amount {
        self.sources.iter().fold(Amount::ZERO, |sum, (_, amount)| sum.saturating_add(*amount))
    }

    /// Pays out at most `amount`, and returns the amount paid.
    pub(crate) fn pay(
        &mut self,
        ctx: &mut Context,
        to: Compartment,
        amount: Amount,
        reason: Reason,
    ) -> Result<Amount, InvariantBroken> {
        let mut paid = Amount::ZERO;
        for (from, left) in &mut self.sources {
            let part = (*left).min(amount.saturating_sub(paid));
            ctx.move_money(*from, to, part, reason)?;
            *left = left.saturating_sub(part);
            paid = paid.saturating_add(part);
        }
        Ok(paid)
    }

    /// Burns the remainder, and returns the amount burned.
    pub(crate) fn burn(mut self, ctx: &mut Context) -> Result<Amount, InvariantBroken> {
        let rest = self.total();
        self.pay(ctx, Compartment::Burned, rest, Reason::SlashBurn)
    }
}

/// Slashes a validator by `amount`, or by all its stake if that is less. Bonded and unbonding stake
/// are slashed in proportion, including stake that began to unbond before the offence. No money
/// moves until the caller pays out or burns the returned [`SlashedStake`].
pub(crate) fn slash(ctx: &Context, id: ValidatorId, amount: Amount) -> SlashedStake {
    let mut sources = vec![(Compartment::Bonded(id), ctx.held(Compartment::Bonded(id)))];
    for ((_, number), row) in ctx.state.unbonding_of(&id) {
        sources.push((Compartment::Unbonding(id, *number), row.amount));
    }
    let total = SlashedStake { sources: sources.clone() }.total();
    let amount =
        if InjectedFault::DoubleSlash.is_active() { amount.saturating_add(amount) } else { amount };
    let amount = amount.min(total);
    let mut left = amount;
    let mut shares = Vec::new();
    for (from, held) in &sources {
        let share = held.share(amount.0, total.0).min(left);
        left = left.saturating_sub(share);
        shares.push((*from, *held, share));
    }
    // The shares were rounded down. The first sources that still have stake cover the difference.
    let mut slashed = SlashedStake::default();
    for (from, held, share) in shares {
        let extra = left.min(held.saturating_sub(share));
        left = left.saturating_sub(extra);
        slashed.sources.push((from, share.saturating_add(extra)));
    }
    slashed
}
