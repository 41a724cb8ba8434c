//! Jail for downtime. A header names the round for which its block was built, so the proposers of the
//! earlier rounds have missed a turn.
//!
//! Jailing a validator raises everybody else's share of the voting power, including that of an
//! attacker who makes honest rounds fail. So at most a tenth of the stake can be jailed for
//! downtime, and nobody is jailed in a small validator set. Stake that has been jailed for a whole
//! unbonding period no longer counts towards that tenth, or abandoned validators would use it up.

use bincode::{Decode, Encode};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::units::{Amount, Round, TimeMs};

use super::jail::put_in_jail;
use crate::context::{BlockContext, Context};
use crate::money::InvariantBroken;
use crate::state::State;

/// A validator is down while it has missed half of this many turns.
const WINDOW_TURNS: u32 = 20;
const WINDOW_MASK: u32 = u32::MAX >> (u32::BITS - WINDOW_TURNS);

/// A validator's last turns to propose.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Turns {
    /// A bit for each of the last 20, with the newest in the lowest. A set bit is a miss.
    pub missed: u32,
    /// The block time since which at least ten of these bits are set.
    pub down_since: Option<TimeMs>,
}

pub(crate) fn record_turns(ctx: &mut Context) -> Result<(), InvariantBroken> {
    let block = ctx.block;
    let mut proposers = Vec::new();
    if block.round > Round::ZERO
        && let Some(roster) = ctx.state.roster(block.height)
    {
        // A height is one turn at most, however long the chain has stood still.
        let rounds = (0..block.round.0).take(roster.set().len());
        proposers.extend(rounds.filter_map(|round| Some(roster.proposer(Round(round))?.id)));
    }
    if !proposers.contains(&block.builder) {
        proposers.push(block.builder);
    }
    proposers.into_iter().try_for_each(|id| record_turn(ctx, id))
}

fn record_turn(ctx: &mut Context, id: ValidatorId) -> Result<(), InvariantBroken> {
    let (row, params, now) = (ctx.validator(&id)?, ctx.state.params(), ctx.block.time_ms);
    let is_miss = id != ctx.block.builder;
    let missed = (row.turns.missed.wrapping_shl(1) | u32::from(is_miss)) & WINDOW_MASK;
    if !row.is_active() || (missed, row.turns.missed) == (0, 0) {
        return Ok(());
    }
    let down_since =
        (missed.count_ones() >= WINDOW_TURNS / 2).then(|| row.turns.down_since.unwrap_or(now));
    let is_long = down_since.is_some_and(|since| now.saturating_sub(since) >= params.downtime_ms);
    if is_miss && is_long && ctx.state.can_spare(row.active_stake, &ctx.block) {
        let until = ctx.block.height.plus(params.jail_absence_blocks);
        return put_in_jail(ctx, id, until);
    }
    ctx.update_validator(id, |row| row.turns = Turns { missed, down_since })
}

impl State {
    /// Whether this much more stake may be jailed for downtime.
    fn can_spare(&self, stake: Amount, block: &BlockContext) -> bool {
        let jailed = self
            .validators
            .iter()
            .filter(|(_, row)| row.jail.is_some_and(|jail| !block.has_reached(jail.abandoned)))
            .fold(Amount::ZERO, |sum, (_, row)| sum.saturating_add(row.active_stake));
        let all = self
            .active_validators()
            .iter()
            .fold(jailed, |sum, (_, stake)| sum.saturating_add(*stake));
        jailed.saturating_add(stake) <= all.share(1, 10)
    }
}
