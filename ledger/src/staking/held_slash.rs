//! The slash for a wrong result. No rule can tell a lie from a fault of the engine, so the slash is held
//! before it is executed. Meanwhile the validator keeps its vote, gets seats only if the others do not
//! suffice, and is paid none of its unbonding stake.

use bincode::{Decode, Encode};
use protocol::codec::Canonical;
use protocol::digest::{JobId, ValidatorId};
use protocol::events::{Event, Offence};
use protocol::limits::VALIDATORS_MAX;
use protocol::units::{Amount, Height, TimeMs};

use super::jail::jail_for_wrong_result;
use super::slashing::{for_wrong_result, slash};
use crate::context::Context;
use crate::layout::PeriodKey;
use crate::money::{Compartment, InvariantBroken, Reason};
use crate::state::State;
use crate::table::Record;

/// Its key is the validator and the height of the verdict.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct HeldSlash {
    pub version: u8,
    /// The first job in which the validator was found wrong at that height.
    pub job: JobId,
    pub amount: Amount,
    /// The lowest height at which it is executed.
    pub until: Height,
    /// The earliest block time at which it is executed.
    pub until_ms: TimeMs,
    /// What the correct seats of its disputes lack of their rewards, for each holder.
    pub claims: Vec<(ValidatorId, Amount)>,
}

impl Canonical for HeldSlash {
    const BYTES_MAX: usize = 128 + VALIDATORS_MAX * (32 + 8);
}

impl Record for HeldSlash {
    type Key = PeriodKey;
    const MODULE: u8 = 2;
    const KIND: u8 = 4;
}

impl State {
    /// The held slashes of a validator with the heights of their verdicts, oldest first.
    pub fn held_slashes_of(
        &self,
        id: &ValidatorId,
    ) -> impl Iterator<Item = (Height, &HeldSlash)> + use<'_> {
        let id = *id;
        let rows = self.held_slashes.range_from((id, Height::ZERO));
        rows.take_while(move |((owner, _), _)| *owner == id).map(|((_, at), row)| (*at, row))
    }
}

/// Records the slash for a wrong result. All wrong results of one height are one offence.
pub(crate) fn hold_slash(ctx: &mut Context, validator: ValidatorId, stake: Amount, job: JobId) {
    let key = (validator, ctx.block.height);
    if ctx.state.held_slashes.contains(&key) {
        return;
    }
    let params = ctx.state.params();
    let amount = for_wrong_result(params, stake);
    let until = ctx.block.height.plus(params.slash_hold_blocks);
    let until_ms = ctx.block.time_ms.saturating_add(params.slash_hold_ms);
    let row = HeldSlash { version: 1, job, amount, until, until_ms, claims: Vec::new() };
    ctx.state.held_slashes.put(key, row);
    ctx.emit(Event::SlashHeld { validator, job, amount, until });
}

/// Adds to what a validator is paid out of a slash, unless that was executed already.
pub(crate) fn add_claim(ctx: &mut Context, key: PeriodKey, claimant: ValidatorId, amount: Amount) {
    let Some(mut row) = ctx.state.held_slashes.get(&key).filter(|_| amount > Amount::ZERO).cloned()
    else {
        return;
    };
    if let Some((_, claim)) = row.claims.iter_mut().find(|(id, _)| *id == claimant) {
        *claim = claim.saturating_add(amount);
    } else if row.claims.len() < VALIDATORS_MAX {
        row.claims.push((claimant, amount));
    }
    ctx.state.held_slashes.put(key, row);
}

/// Executes the slashes whose hold has ended, at the end of a block.
pub(crate) fn execute_held_slashes(ctx: &mut Context) -> Result<(), InvariantBroken> {
    let held = ctx.state.held_slashes.clone();
    for (key, row) in held.iter() {
        if row.until <= ctx.block.height && row.until_ms <= ctx.block.time_ms {
            ctx.state.held_slashes.remove(key);
            let (validator, _) = *key;
            execute(ctx, validator, row)?;
        }
    }
    Ok(())
}

fn execute(
    ctx: &mut Context,
    validator: ValidatorId,
    row: &HeldSlash,
) -> Result<(), InvariantBroken> {
    let mut slashed = slash(ctx, validator, row.amount);
    let amount = slashed.total();
    // At most half is paid out, so a group that provokes a dispute loses even if it gets every claim.
    let claimed =
        row.claims.iter().fold(Amount::ZERO, |sum, (_, claim)| sum.saturating_add(*claim));
    let payable = claimed.min(amount.share(1, 2));
    for (claimant, claim) in &row.claims {
        let to = ctx.payout_of(claimant)?;
        let share = claim.share(payable.0, claimed.0);
        let amount = slashed.pay(ctx, Compartment::Balance(to), share, Reason::SlashClaim)?;
        ctx.emit(Event::SlashPaid { validator, to, amount });
    }
    let burned = slashed.burn(ctx)?;
    let (offence, job) = (Offence::WrongResult, Some(row.job));
    ctx.emit(Event::Slashed { validator, offence, amount, burned, job, evidence: None });
    jail_for_wrong_result(ctx, validator)
}
