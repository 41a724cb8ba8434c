//! Availability: whether new jobs may start on a validator. Its node sets it with a report. The
//! ledger marks a validator that has missed a seat or a turn to propose as silent, until its next
//! report is included.
//!
//! This only keeps new jobs away from validators that are offline. It is not a punishment, because
//! builders can cause a miss by omitting a report. It never changes voting power, and does not need
//! the operator's key.

use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::{Availability, Event};
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::tx::HostStatus;

use crate::context::ExecutionContext;
use crate::money::InvariantBroken;

/// Records a missed seat or turn. A validator that is unavailable anyway keeps its reason.
pub(crate) fn mark_silent(
    ctx: &mut ExecutionContext,
    id: ValidatorId,
) -> Result<(), InvariantBroken> {
    if ctx.validator(&id)?.availability != Availability::Available
        || InjectedFault::UncountedMisses.is_active()
    {
        return Ok(());
    }
    change(ctx, id, Availability::Silent)
}

/// Applies the status in a report, and returns whether that had an effect. See
/// [`takes_host_reports`](crate::State::takes_host_reports).
pub(crate) fn set_availability(
    ctx: &mut ExecutionContext,
    id: ValidatorId,
    status: Option<HostStatus>,
) -> Result<bool, InvariantBroken> {
    let row = ctx.validator(&id)?;
    let new = match (status, row.availability) {
        (Some(HostStatus::Unavailable(reason)), _) => Availability::Unavailable(reason),
        (Some(HostStatus::Available), _) | (None, Availability::Silent) => Availability::Available,
        (None, old) => old,
    };
    let has_effect = new != row.availability && ctx.state.takes_host_reports(row);
    if has_effect {
        change(ctx, id, new)?;
    }
    Ok(has_effect)
}

fn change(
    ctx: &mut ExecutionContext,
    validator: ValidatorId,
    availability: Availability,
) -> Result<(), InvariantBroken> {
    ctx.emit(Event::AvailabilityChanged { validator, availability });
    ctx.update_validator(validator, |row| row.availability = availability)
}
