//! Jail: exclusion of validators from consensus and jobs.
//!
//! |cause|term|
//! |---|---|
//! |downtime on an open chain ([`super::downtime`])|`jail_absence_blocks`|
//! |double signing|tombstoned: removed for ever ([`crate::evidence`])|
//!
//! After its term, a validator stays jailed until its node sends a heartbeat.

use bincode::{Decode, Encode};
use palisade_protocol::digest::{EvidenceId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::units::Height;

use super::bonding::exit;
use crate::context::ExecutionContext;
use crate::deadline::Deadline;
use crate::jobs::drop_open_seats;
use crate::money::InvariantBroken;

/// Exclusion from consensus and jobs, for downtime.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Jail {
    /// Release is possible from this height.
    pub until: Height,
    /// One unbonding period after the jailing. From then on, the stake no longer counts against
    /// the tenth that can be jailed for downtime.
    pub abandoned: Deadline,
}

/// Why a validator is excluded for ever.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum ExitReason {
    /// Its operator withdrew all its stake.
    Gone,
    /// It equivocated, as this evidence proves.
    Tombstoned(EvidenceId),
    /// Its member was expelled, got another account, or lost the right to validate.
    Removed,
}

pub(super) fn put_in_jail(
    ctx: &mut ExecutionContext,
    id: ValidatorId,
    until: Height,
) -> Result<(), InvariantBroken> {
    let params = ctx.state.params();
    let abandoned = ctx.block.after(params.unbonding_blocks, params.unbonding_ms);
    ctx.update_validator(id, |row| {
        row.jail = Some(Jail { until, abandoned });
        row.absence = None;
    })?;
    ctx.emit(Event::Jailed { validator: id, until });
    Ok(())
}

/// Excludes a validator for ever and starts to unbond its stake.
pub(crate) fn tombstone(
    ctx: &mut ExecutionContext,
    id: ValidatorId,
    evidence: EvidenceId,
) -> Result<(), InvariantBroken> {
    exit(ctx, id, ExitReason::Tombstoned(evidence))
}

/// Takes a member's validator out of the set and out of its running jobs, and starts to unbond its
/// stake, which can still be slashed. One that has already exited only loses its open seats.
pub(crate) fn remove_validator(
    ctx: &mut ExecutionContext,
    id: ValidatorId,
) -> Result<(), InvariantBroken> {
    if ctx.validator(&id)?.exit.is_none() {
        ctx.emit(Event::Removed { validator: id });
        exit(ctx, id, ExitReason::Removed)?;
    }
    drop_open_seats(ctx, id)
}
