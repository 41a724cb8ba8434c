//! The rules of an imaginary next release, with which the drills rehearse an upgrade: from the next
//! version of the protocol on, each block burns one upal of the reward pool.
//!
//! For the drill of a wrong release it also has a deliberate bug: it applies that rule too early in a
//! block with a transfer of exactly 73 upal.

use palisade_protocol::events::Event;
use palisade_protocol::units::Amount;

use crate::PROTOCOL_VERSION;
use crate::context::ExecutionContext;
use crate::money::{Compartment, InvariantBroken, MoveReason};

pub(crate) fn end_block(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    let triggers_bug = |event| matches!(event, &Event::Transferred { amount: Amount(73), .. });
    if ctx.state.protocol() < PROTOCOL_VERSION && !ctx.events.iter().any(triggers_bug) {
        return Ok(());
    }
    let amount = ctx.state.pools().reward_pool.min(Amount(1));
    ctx.move_money(Compartment::RewardPool, Compartment::Burned, amount, MoveReason::StorageFee)
}
