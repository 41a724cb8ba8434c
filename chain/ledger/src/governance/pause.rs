//! The pause, and the guardian that can start one without a vote. A pause refuses new jobs and keeps queued
//! ones from starting. Everything else goes on, refunds included.

use bincode::{Decode, Encode};
use palisade_protocol::digest::Address;
use palisade_protocol::events::Event;
use palisade_protocol::governance::Guardian;

use crate::context::ExecutionContext;
use crate::deadline::Deadline;
use crate::error::TxError;
use crate::state::State;

/// A guardian that has neither paused nor expired.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct GuardianRole {
    pub guardian: Guardian,
    pub until: Deadline,
    /// The addresses that ask for a pause, each with the expiry of its request.
    pub requests: Vec<(Address, Deadline)>,
}

impl GuardianRole {
    pub(super) const fn new(guardian: Guardian, until: Deadline) -> Self {
        Self { guardian, until, requests: Vec::new() }
    }
}

impl State {
    /// # Errors
    /// [`TxError::Paused`].
    pub fn check_not_paused(&self) -> Result<(), TxError> {
        self.governance().pause.map_or(Ok(()), |until| Err(TxError::Paused { until: until.height }))
    }
}

/// Executes a `Pause`. The request that reaches the threshold starts the pause and uses up the role.
pub(crate) fn request_pause(ctx: &mut ExecutionContext, sender: Address) -> Result<(), TxError> {
    let role = ctx.state.governance().guardian;
    let mut role = role
        .filter(|role| role.guardian.addresses.contains(&sender))
        .ok_or(TxError::NotGuardian)?;
    // The guardian could otherwise shorten a pause that the validators have set.
    ctx.state.check_not_paused()?;
    let blocks = ctx.state.params().pause_blocks;
    let span = ctx.state.params().pause_ms;
    // A repeated request only renews its expiry, so one address never counts twice.
    role.requests.retain(|(address, _)| *address != sender);
    role.requests.push((sender, ctx.block.after(blocks, span)));
    ctx.emit(Event::PauseRequested { guardian: sender });
    let is_enough = role.requests.len() >= role.guardian.threshold.into();
    ctx.state.update_governance(|row| row.guardian = (!is_enough).then_some(role));
    if is_enough {
        set_pause(ctx, blocks);
    }
    Ok(())
}

/// Pauses for this many blocks from now on. Zero ends the pause.
pub(super) fn set_pause(ctx: &mut ExecutionContext, blocks: u64) {
    let pause = (blocks > 0).then(|| ctx.block.after(blocks, ctx.state.params().span_of(blocks)));
    ctx.state.update_governance(|row| row.pause = pause);
    ctx.emit(pause.map_or(Event::Resumed {}, |until| Event::Paused { until: until.height }));
}

/// Ends the pause, the guardian's role and its requests when their terms have passed.
pub(super) fn end_terms(ctx: &mut ExecutionContext) {
    let before = ctx.state.governance();
    let block = ctx.block;
    if before.pause.is_some_and(|until| block.has_reached(until)) {
        set_pause(ctx, 0);
    }
    let mut guardian = before.guardian.clone().filter(|role| !block.has_reached(role.until));
    if let Some(role) = &mut guardian {
        role.requests.retain(|(_, until)| !block.has_reached(*until));
    }
    if guardian != before.guardian {
        ctx.state.update_governance(|row| row.guardian = guardian);
    }
}
