//! The spare seat: a job of a members' chain calls one more validator as soon as a seat is much slower
//! than the others. Both seats stay open, so the fastest quorum decides. The slower one only loses its pay.

use palisade_protocol::call_order::CallOrder;
use palisade_protocol::digest::JobId;
use palisade_protocol::params::Access;
use palisade_protocol::units::TimeMs;
use palisade_protocol::validators::ValidatorSet;

use super::calls::{Suitability, give_seats};
use super::{JobHead, Seat, SeatState};
use crate::context::ExecutionContext;
use crate::staking::CountedHosts;

/// Calls the spare seat if its time has come, and otherwise makes the job due by then.
pub(super) fn call_if_due(
    ctx: &mut ExecutionContext,
    job: JobId,
    head: &mut JobHead,
    set: &ValidatorSet,
    hosts: &CountedHosts,
) {
    let Some(due_ms) = due_ms(ctx, head) else { return };
    let state = &ctx.state;
    let wait = due_ms.saturating_sub(ctx.block.time_ms);
    if wait > TimeMs::ZERO {
        let blocks = wait.0.div_ceil(state.params().block_interval_ms.0.max(1));
        head.due = head.due.min(ctx.block.height.plus(blocks));
        return;
    }
    // A validator that is busy or lacks the model would not be faster.
    let spare = CallOrder::new(&state.chain_id(), &job, set).find(|(id, _)| {
        state.can_call(id, head) && state.suitability(id, head, hosts) == Suitability::Free
    });
    give_seats(ctx, job, head, spare.into_iter().collect(), hosts);
    let open = head.seats.iter().filter(|seat| seat.is_open());
    head.due = open.map(|seat| seat.deadline).fold(head.due, Ord::min);
}

/// When the open seats will have taken twice as long as the attesters; `None` if the job gets no spare seat.
fn due_ms(ctx: &ExecutionContext, head: &JobHead) -> Option<TimeMs> {
    let state = &ctx.state;
    let (answer, support) = head.leading_answer()?;
    let may_have_spare = state.has_protocol(2)
        && head.access == Access::Members
        && head.seats.len() == usize::from(head.first_call)
        && head.seats.iter().any(Seat::is_open)
        // A hostile validator could attest at once, so the pace must include that of an honest one.
        && support.exceeds(1, 3, head.total_stake);
    if !may_have_spare {
        return None;
    }
    let attested_at = |seat: &Seat| match seat.state {
        SeatState::Attested(own) if own.answer == answer => Some(own.at),
        _ => None,
    };
    let last = head.seats.iter().filter_map(attested_at).max()?;
    let attested_ms = if last == ctx.block.height {
        ctx.block.time_ms
    } else {
        state.blocks.last_up_to(&last)?.1.time_ms
    };
    // An attestation that decides nothing has waited for its block, which is not time that the run took.
    let interval = state.params().block_interval_ms;
    let taken = attested_ms.saturating_sub(head.seats.first()?.called_ms).saturating_sub(interval);
    // Reports that are sent together can still get into adjacent blocks, so the next one always has its chance.
    let grace_min = TimeMs(interval.0.div_ceil(2));
    Some(attested_ms.saturating_add(taken.max(grace_min)))
}
