//! Every slash is *held*: it is recorded at once, and executed after a waiting period.
//!
//! For a wrong result or a false seal, the wait lets validators cancel the slash by a vote, because no rule can
//! tell a lie from a bug in the engine. For double signing, it leaves time for evidence against
//! other validators, on which the amount depends.
//!
//! During the hold, the validator's unbonding stake is not paid out, and it is called last. A slash for a
//! job takes money and nothing else: the validator keeps its vote, because a small set cannot
//! spare one.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, EvidenceId, JobId, ValidatorId};
use palisade_protocol::events::{Event, Offence};
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::units::{Amount, Height, Round};

use super::bonding::take_stake;
use super::slashing::{DoubleSigning, for_double_signing, for_job, reporter_reward};
use crate::context::{BlockContext, ExecutionContext};
use crate::deadline::Deadline;
use crate::layout::SlashKey;
use crate::money::{Compartment, InvariantBroken, MoveReason};
use crate::state::State;
use crate::table::TableRow;

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct HeldSlash {
    pub version: u8,
    pub cause: SlashCause,
    pub amount: Amount,
    /// When it is executed.
    pub until: Deadline,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum SlashCause {
    WrongResult {
        /// The job in which the validator was found wrong.
        job: JobId,
    },
    FalseSeal {
        /// The job whose answer the validator has copied.
        job: JobId,
    },
    DoubleSigning {
        offence: Offence,
        evidence: EvidenceId,
        reporter: Address,
    },
}

impl Canonical for HeldSlash {
    const BYTES_MAX: usize = 128;
}

impl TableRow for HeldSlash {
    type Key = SlashKey;
    const MODULE: u8 = 2;
    const KIND: u8 = 4;
}

impl HeldSlash {
    #[must_use]
    pub const fn offence(&self) -> Offence {
        match self.cause {
            SlashCause::WrongResult { .. } => Offence::WrongResult,
            SlashCause::FalseSeal { .. } => Offence::FalseSeal,
            SlashCause::DoubleSigning { offence, .. } => offence,
        }
    }

    /// The job of a wrong result or a false seal.
    #[must_use]
    pub const fn job(&self) -> Option<JobId> {
        match self.cause {
            SlashCause::WrongResult { job } | SlashCause::FalseSeal { job } => Some(job),
            SlashCause::DoubleSigning { .. } => None,
        }
    }
}

impl State {
    /// The held slashes of a validator with the heights of their verdicts, oldest first.
    pub fn held_slashes_of(
        &self,
        id: &ValidatorId,
    ) -> impl Iterator<Item = (Height, &HeldSlash)> + use<'_> {
        let id = *id;
        let rows = self.held_slashes.range_from((id, Height::ZERO, Offence::DoubleVote));
        rows.take_while(move |((owner, ..), _)| *owner == id).map(|((_, at, _), row)| (*at, row))
    }

    #[must_use]
    pub fn has_held_slash(&self, id: &ValidatorId) -> bool {
        self.held_slashes_of(id).next().is_some()
    }

    /// This state with all held slashes taken and paid out, for a successor chain.
    pub(crate) fn with_slashes_taken(&self) -> Result<Self, InvariantBroken> {
        let head = self.head();
        let block = BlockContext {
            height: head.height,
            time_ms: head.time_ms,
            id: head.block,
            builder: ValidatorId::ZERO,
            round: Round::ZERO,
        };
        let mut ctx = ExecutionContext::new(self.clone(), block);
        self.held_slashes.iter().try_for_each(|(key, _)| take(&mut ctx, key))?;
        Ok(ctx.state)
    }

    /// Key, job and amount of the slashes that a proposal of the height `submitted` can cancel.
    pub(crate) fn cancellable_slashes(
        &self,
        id: &ValidatorId,
        submitted: Height,
    ) -> Vec<(SlashKey, JobId, Amount)> {
        // Only slashes that the voters could know of. Otherwise an open proposal would pardon
        // whatever its validators do during the vote.
        let earlier = self.held_slashes_of(id).filter(|(verdict, _)| *verdict < submitted);
        earlier
            .filter_map(|(verdict, row)| {
                // A slash for double signing has no job, and no vote can cancel it.
                Some(((*id, verdict, row.offence()), row.job()?, row.amount))
            })
            .collect()
    }
}

fn hold(ctx: &mut ExecutionContext, validator: ValidatorId, cause: SlashCause, amount: Amount) {
    let params = ctx.state.params();
    let until = ctx.block.after(params.slash_hold_blocks, params.slash_hold_ms);
    let row = HeldSlash { version: 1, cause, amount, until };
    let offence = row.offence();
    let job = row.job();
    ctx.state.held_slashes.put((validator, ctx.block.height, offence), row);
    ctx.emit(Event::SlashHeld { validator, offence, job, amount, until: until.height });
}

/// Records the slash for a wrong result or a false seal, unless one for a job is held already: a faulty
/// engine is one offence, however many jobs it runs. The amount is fixed now, so what the operator bonds or
/// unbonds during the hold does not change it.
pub(crate) fn hold_job_slash(
    ctx: &mut ExecutionContext,
    validator: ValidatorId,
    cause: SlashCause,
) {
    if ctx.state.held_slashes_of(&validator).all(|(_, row)| row.job().is_none()) {
        let amount = for_job(ctx.state.params(), ctx.state.slashable_stake(&validator));
        hold(ctx, validator, cause, amount);
    }
}

/// Records the slash for double signing, and raises the held ones with which it counts together.
pub(crate) fn hold_double_signing(
    ctx: &mut ExecutionContext,
    validator: ValidatorId,
    offence: Offence,
    (evidence, reporter): (EvidenceId, Address),
) -> Result<(), InvariantBroken> {
    // The offence is stored first, so that the offender's own share counts in every amount.
    let proved = DoubleSigning::of(&ctx.state, validator);
    ctx.update_validator(validator, |row| row.double_signing = Some(proved))?;
    update_double_signings(ctx)?;
    let amount = for_double_signing(&ctx.state, &proved, ctx.state.slashable_stake(&validator));
    hold(ctx, validator, SlashCause::DoubleSigning { offence, evidence, reporter }, amount);
    Ok(())
}

/// Computes the held slashes for double signing again, after a change of the offenders or of their stake.
fn update_double_signings(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    let held = ctx.state.held_slashes.clone();
    for (key @ (validator, ..), slash) in held.iter().filter(|(_, row)| row.job().is_none()) {
        let row = ctx.validator(validator)?;
        if let Some(proved) = row.double_signing {
            let amount =
                for_double_signing(&ctx.state, &proved, ctx.state.slashable_stake(validator));
            ctx.state.held_slashes.put(*key, HeldSlash { amount, ..slash.clone() });
        }
    }
    Ok(())
}

/// Removes the [`State::cancellable_slashes`] of a validator.
pub(crate) fn cancel_slashes(
    ctx: &mut ExecutionContext,
    validator: ValidatorId,
    submitted: Height,
) {
    for (key, job, amount) in ctx.state.cancellable_slashes(&validator, submitted) {
        ctx.state.held_slashes.remove(&key);
        ctx.emit(Event::SlashCancelled { validator, job, amount });
    }
}

/// Executes the slashes whose hold has ended, at the end of a block.
pub(crate) fn execute_held_slashes(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    let held = ctx.state.held_slashes.clone();
    for (key, row) in held.iter() {
        if ctx.block.has_reached(row.until) {
            take(ctx, key)?;
        }
    }
    Ok(())
}

/// Executes a held slash. It is burned, except for the reward of whoever has reported a double signing.
fn take(
    ctx: &mut ExecutionContext,
    key @ &(validator, ..): &SlashKey,
) -> Result<(), InvariantBroken> {
    // The row is read here, because a slash earlier in this block may have changed its amount.
    let slash = ctx.state.held_slashes.get(key).cloned();
    let slash = slash.ok_or_else(|| InvariantBroken(format!("{validator} has no held slash")))?;
    ctx.state.held_slashes.remove(key);
    let factor = if InjectedFault::DoubleSlash.is_active() { 2 } else { 1 };
    // Another slash may have left less than this one's amount.
    let amount = slash.amount.share(factor, 1).min(ctx.state.slashable_stake(&validator));
    let mut burned = amount;
    let mut proved_by = None;
    if let SlashCause::DoubleSigning { evidence, reporter, .. } = slash.cause {
        let reward = reporter_reward(amount);
        take_stake(
            ctx,
            validator,
            reward,
            &Compartment::Balance(reporter),
            MoveReason::SlashReporter,
        )?;
        ctx.emit(Event::SlashPaid { validator, to: reporter, amount: reward });
        burned = amount.saturating_sub(reward);
        proved_by = Some(evidence);
    }
    take_stake(ctx, validator, burned, &Compartment::Burned, MoveReason::SlashBurn)?;
    let offence = slash.offence();
    let job = slash.job();
    ctx.emit(Event::Slashed { validator, offence, amount, burned, job, evidence: proved_by });
    update_double_signings(ctx)
}
