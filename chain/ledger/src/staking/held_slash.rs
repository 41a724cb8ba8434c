//! Every slash is *held*: it is recorded at once, and executed after a waiting period.
//!
//! For a wrong result, the wait lets validators cancel the slash by a vote, because no rule can
//! tell a lie from a bug in the engine. For double signing, it leaves time for evidence against
//! other validators, on which the amount depends.
//!
//! |offence|who bears it|during the hold|
//! |---|---|---|
//! |wrong result|the operator, who alone is paid for seats|the operator's payouts wait; the validator votes, but gets no seat|
//! |double signing|the whole pool|no stake enters or leaves the pool|

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Address, EvidenceId, JobId, ValidatorId};
use palisade_protocol::events::{Event, JailReason, Offence};
use palisade_protocol::fault_injection::InjectedFault;
use palisade_protocol::units::{Amount, Height, Round, Shares};

use super::activation::limit_active_stake;
use super::bonding::cancel_shares;
use super::jail::put_in_jail;
use super::slashing::{DoubleSigning, for_double_signing, for_wrong_result, reporter_reward};
use crate::context::{BlockContext, Context};
use crate::deadline::Deadline;
use crate::layout::SlashKey;
use crate::money::{Compartment, InvariantBroken, Reason};
use crate::state::State;
use crate::table::Record;

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct HeldSlash {
    pub version: u8,
    pub cause: Cause,
    pub amount: Amount,
    /// When it is executed.
    pub until: Deadline,
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Cause {
    WrongResult {
        /// The job in which the validator was found wrong.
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

impl Record for HeldSlash {
    type Key = SlashKey;
    const MODULE: u8 = 2;
    const KIND: u8 = 4;
}

impl HeldSlash {
    #[must_use]
    pub const fn offence(&self) -> Offence {
        match self.cause {
            Cause::WrongResult { .. } => Offence::WrongResult,
            Cause::DoubleSigning { offence, .. } => offence,
        }
    }

    /// The job of a wrong result.
    #[must_use]
    pub const fn job(&self) -> Option<JobId> {
        match self.cause {
            Cause::WrongResult { job } => Some(job),
            Cause::DoubleSigning { .. } => None,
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

    /// Whether a held slash for double signing keeps all stake from entering or leaving a pool.
    #[must_use]
    pub fn is_pool_frozen(&self, id: &ValidatorId) -> bool {
        self.held_slashes_of(id).any(|(_, row)| row.offence() != Offence::WrongResult)
    }

    /// This state with all held slashes taken and paid out, for a successor chain. Nobody is jailed.
    pub(crate) fn with_slashes_taken(&self) -> Result<Self, InvariantBroken> {
        let head = self.head();
        let block = BlockContext {
            height: head.height,
            time_ms: head.time_ms,
            id: head.block,
            builder: ValidatorId::ZERO,
            round: Round::ZERO,
        };
        let mut ctx = Context::new(self.clone(), block);
        self.held_slashes.iter().try_for_each(|(key, _)| take(&mut ctx, key))?;
        Ok(ctx.state)
    }

    /// Verdict, job and amount of the slashes that a proposal of the height `submitted` can cancel.
    pub(crate) fn cancellable_slashes(
        &self,
        id: &ValidatorId,
        submitted: Height,
    ) -> Vec<(Height, JobId, Amount)> {
        let earlier = self.held_slashes_of(id).filter(|(verdict, _)| *verdict < submitted);
        earlier.filter_map(|(verdict, row)| Some((verdict, row.job()?, row.amount))).collect()
    }
}

fn hold(ctx: &mut Context, validator: ValidatorId, cause: Cause, amount: Amount) {
    let params = ctx.state.params();
    let until = ctx.block.after(params.slash_hold_blocks, params.slash_hold_ms);
    let row = HeldSlash { version: 1, cause, amount, until };
    let (offence, job) = (row.offence(), row.job());
    ctx.state.held_slashes.put((validator, ctx.block.height, offence), row);
    ctx.emit(Event::SlashHeld { validator, offence, job, amount, until: until.height });
}

/// The bonded and unbonding shares of a validator's operator.
fn operator_shares(ctx: &Context, validator: ValidatorId) -> Result<Shares, InvariantBroken> {
    let own = ctx.state.delegation(validator, ctx.validator(&validator)?.operator);
    Ok(ctx.state.slashable_shares(validator, &own))
}

/// Records the slash for a wrong result, unless one is held already. Its amount is fixed now, so what the
/// operator bonds or unbonds during the hold does not change it.
pub(crate) fn hold_wrong_result(
    ctx: &mut Context,
    validator: ValidatorId,
    job: JobId,
) -> Result<(), InvariantBroken> {
    if ctx.state.held_slashes_of(&validator).all(|(_, row)| row.offence() != Offence::WrongResult) {
        let own = ctx.validator(&validator)?.pool.value(operator_shares(ctx, validator)?);
        let amount = for_wrong_result(ctx.state.params(), own);
        hold(ctx, validator, Cause::WrongResult { job }, amount);
    }
    Ok(())
}

/// Records the slash for double signing, and raises the held ones with which it counts together.
pub(crate) fn hold_double_signing(
    ctx: &mut Context,
    validator: ValidatorId,
    offence: Offence,
    (evidence, reporter): (EvidenceId, Address),
) -> Result<(), InvariantBroken> {
    let proved = DoubleSigning::of(&ctx.state, validator);
    ctx.update_validator(validator, |row| row.double_signing = Some(proved))?;
    update_double_signings(ctx)?;
    let amount = for_double_signing(&ctx.state, &proved, ctx.validator(&validator)?.pool.tokens);
    hold(ctx, validator, Cause::DoubleSigning { offence, evidence, reporter }, amount);
    Ok(())
}

/// Computes the held slashes for double signing again, after a change of the offenders or of a pool.
fn update_double_signings(ctx: &mut Context) -> Result<(), InvariantBroken> {
    let held = ctx.state.held_slashes.clone();
    for (key @ (validator, ..), slash) in held.iter().filter(|(_, row)| row.job().is_none()) {
        let row = ctx.validator(validator)?;
        if let Some(proved) = row.double_signing {
            let amount = for_double_signing(&ctx.state, &proved, row.pool.tokens);
            ctx.state.held_slashes.put(*key, HeldSlash { amount, ..slash.clone() });
        }
    }
    Ok(())
}

/// Removes the [`State::cancellable_slashes`] of a validator.
pub(crate) fn cancel_slashes(ctx: &mut Context, validator: ValidatorId, submitted: Height) {
    for (verdict, job, amount) in ctx.state.cancellable_slashes(&validator, submitted) {
        ctx.state.held_slashes.remove(&(validator, verdict, Offence::WrongResult));
        ctx.emit(Event::SlashCancelled { validator, job, amount });
    }
}

/// Executes the slashes whose hold has ended, at the end of a block.
pub(crate) fn execute_held_slashes(ctx: &mut Context) -> Result<(), InvariantBroken> {
    let held = ctx.state.held_slashes.clone();
    for (key @ (validator, _, offence), row) in held.iter() {
        if ctx.block.has_reached(row.until) {
            take(ctx, key)?;
            if *offence == Offence::WrongResult {
                let until = ctx.block.height.plus(ctx.state.params().jail_wrong_blocks);
                put_in_jail(ctx, *validator, JailReason::WrongResult, until)?;
            }
        }
    }
    Ok(())
}

/// Takes a held slash from the pool's tokens. For double signing, that lowers the value of every share
/// alike. For a wrong result, the operator loses the shares of these tokens, so the others keep their value.
fn take(ctx: &mut Context, key @ &(validator, ..): &SlashKey) -> Result<(), InvariantBroken> {
    let slash = ctx.state.held_slashes.get(key).cloned();
    let slash = slash.ok_or_else(|| InvariantBroken(format!("{validator} has no held slash")))?;
    ctx.state.held_slashes.remove(key);
    let (row, own) = (ctx.validator(&validator)?, operator_shares(ctx, validator)?);
    let (pool, operator) = (row.pool, row.operator);
    let factor = if InjectedFault::DoubleSlash.is_active() { 2 } else { 1 };
    let amount = slash.amount.share(factor, 1).min(pool.tokens);
    if slash.offence() == Offence::WrongResult {
        let amount = amount.min(pool.value(own));
        cancel_shares(ctx, validator, operator, pool.shares_covering(amount))?;
        pay_out(ctx, validator, &HeldSlash { amount, ..slash }, amount)?;
        update_double_signings(ctx)?;
    } else {
        let own_loss = amount.share(own.0, pool.shares().0);
        pay_out(ctx, validator, &HeldSlash { amount, ..slash }, own_loss)?;
    }
    limit_active_stake(ctx, validator)
}

/// Burns a slash, of which the operator bears `own_loss`, except for the reward of its reporter.
fn pay_out(
    ctx: &mut Context,
    validator: ValidatorId,
    slash: &HeldSlash,
    own_loss: Amount,
) -> Result<(), InvariantBroken> {
    let (amount, from) = (slash.amount, Compartment::Stake(validator));
    let (burned, evidence) = match slash.cause {
        Cause::WrongResult { .. } => (amount, None),
        Cause::DoubleSigning { evidence, reporter, .. } => {
            // An operator that reports itself must still lose, however much its delegators have bonded.
            let reward = reporter_reward(amount).min(own_loss.share(1, 2));
            ctx.move_money(from, Compartment::Balance(reporter), reward, Reason::SlashReporter)?;
            ctx.emit(Event::SlashPaid { validator, to: reporter, amount: reward });
            (amount.saturating_sub(reward), Some(evidence))
        }
    };
    ctx.move_money(from, Compartment::Burned, burned, Reason::SlashBurn)?;
    let (offence, job) = (slash.offence(), slash.job());
    ctx.emit(Event::Slashed { validator, offence, amount, burned, job, evidence });
    Ok(())
}
