//! Circuit breaker for models. A cohort is one model together with one engine that runs it.
//!
//! If the whole set refutes most of a committee, a fault of the engine is more likely than that many
//! faulty validators. Then nobody is slashed, and jobs of this model and engine are refused for a while.

use bincode::{Decode, Encode};
use protocol::codec::Canonical;
use protocol::digest::{JobId, ValidatorId};
use protocol::events::FailCode;
use protocol::limits::VALIDATORS_MAX;
use protocol::units::Height;

use super::{JobAnswer, JobRequest, Phase, finish};
use crate::context::Context;
use crate::execution::SeatState;
use crate::layout::CohortKey;
use crate::money::InvariantBroken;
use crate::state::State;
use crate::table::Record;

/// The time for which jobs of a cohort are refused doubles with each incident (a refuted committee), at most this
/// many times. It is never permanent, because validators with a fifth of the stake can cause incidents on any
/// model: they need only wait for a committee in which they have most seats.
const FREEZE_DOUBLINGS_MAX: u32 = 4;

/// A model and engine on which the whole set has refuted most of a committee.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Cohort {
    pub version: u8,
    /// Number of incidents so far.
    pub times: u32,
    /// Jobs are accepted again from this height.
    pub frozen_until: Height,
    /// Validators that were refuted, by id. They get no seats of this model and engine any more.
    pub refuted: Vec<ValidatorId>,
}

impl Canonical for Cohort {
    const BYTES_MAX: usize = 64 + VALIDATORS_MAX * 32;
}

impl Record for Cohort {
    type Key = CohortKey;
    const MODULE: u8 = 4;
    const KIND: u8 = 3;
}

fn cohort_key(request: &JobRequest) -> CohortKey {
    (request.spec.model_root(), request.spec.engine)
}

/// Validators that get no seats of a job because the whole set has refuted them on its model and engine.
pub(super) fn refuted<'a>(state: &'a State, request: &JobRequest) -> &'a [ValidatorId] {
    state
        .cohorts
        .get(&cohort_key(request))
        .map(|cohort| cohort.refuted.as_slice())
        .unwrap_or_default()
}

/// Ends a job after the whole set refuted most of its committee, and freezes its model and engine.
pub(super) fn freeze_cohort(
    ctx: &mut Context,
    job: JobId,
    answer: JobAnswer,
    wrong: &[ValidatorId],
) -> Result<(), InvariantBroken> {
    let key = cohort_key(ctx.request(job)?);
    let mut cohort = ctx.state.cohorts.get(&key).cloned().unwrap_or(Cohort {
        version: 1,
        times: 0,
        frozen_until: Height::ZERO,
        refuted: Vec::new(),
    });
    // Jobs that were running when the freeze began belong to the same incident.
    if ctx.block.height >= cohort.frozen_until {
        cohort.times = cohort.times.saturating_add(1);
        let doublings = cohort.times.saturating_sub(1).min(FREEZE_DOUBLINGS_MAX);
        let freeze = ctx.state.params().cohort_freeze_blocks;
        let freeze = freeze.saturating_mul(1_u64.checked_shl(doublings).unwrap_or(1));
        cohort.frozen_until = ctx.block.height.plus(freeze);
    }
    for id in wrong {
        if !cohort.refuted.contains(id) && cohort.refuted.len() < VALIDATORS_MAX {
            cohort.refuted.push(*id);
        }
    }
    cohort.refuted.sort();
    ctx.state.cohorts.put(key, cohort);
    let end = Phase::Failed(FailCode::CohortFrozen);
    finish::end_without_result(ctx, job, end, Some(answer), SeatState::is_revealed)
}
