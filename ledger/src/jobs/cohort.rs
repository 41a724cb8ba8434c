//! Circuit breaker for models. A cohort is one model together with one engine that runs it.
//!
//! When the results of a committee differ, all validators (the whole set) vote on the result. They
//! refute each committee member that revealed a different one. If they refute more than half of the
//! members that revealed, a fault of the engine is more likely than that many faulty validators. In
//! such an incident nobody is slashed, and the cohort is frozen: its new jobs are refused for a
//! while.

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

/// The duration of a freeze doubles with each incident, at most this many times. A freeze is never
/// permanent, because a minority of faulty validators can cause an incident on any model: they only
/// have to wait for a committee in which they hold most seats.
const FREEZE_DOUBLINGS_MAX: u32 = 4;

/// A model and engine that has had at least one incident. The record is never deleted.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Cohort {
    pub version: u8,
    /// Number of incidents so far.
    pub times: u32,
    /// Jobs are accepted again from this height.
    pub frozen_until: Height,
    /// Refuted validators, sorted by id; at most `VALIDATORS_MAX`. Their results for this cohort
    /// have proved wrong, so they are ineligible in its later candidate lists and are no escalation
    /// voters (ADR 8). The exclusion outlasts the freeze: no rule removes an entry. If too few
    /// validators remain eligible, the cohort's jobs get no committee. Once the list is full,
    /// further refuted validators are not excluded.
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

/// Records an incident: freezes the job's cohort and ends the job as failed. `answer` is the result
/// of the whole set, and `wrong` lists the refuted committee members.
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
