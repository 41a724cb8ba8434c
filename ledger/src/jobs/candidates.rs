//! Candidates for the committee of a queued job.
//!
//! The list of candidates and their stakes is frozen `draw_delay_blocks` before the draw
//! ([`super::committee`]), so that nobody can change it once the seed of the draw is known.
//!
//! A drawn validator gets a seat, which locks a part of its stake as a bond. Seats may lock half of
//! a validator's stake; the unlocked part of that half is its free stake. A frozen list locks no
//! stake; otherwise a client could lock the stake of all validators for a fee. By the time of the
//! draw, a validator may therefore have too little free stake or hold too many seats, and then
//! counts as a no-show. To keep that rare, a list is frozen only if the free stake covers the bonds
//! of this job plus twice the bonds of all other frozen lists. Seats are reserved in a similar way
//! (`state/capacity.rs`).

use bincode::{Decode, Encode};
use protocol::codec::Canonical;
use protocol::digest::{JobId, ValidatorId};
use protocol::limits::{QUEUE_RETRY_BLOCKS, VALIDATORS_MAX};
use protocol::units::Amount;

use super::{JobHead, JobRequest, Phase, cohort};
use crate::context::Context;
use crate::money::InvariantBroken;
use crate::state::State;
use crate::table::Record;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Candidate {
    pub validator: ValidatorId,
    /// Stake at the freeze: weight in the draw, voting power in an escalation, and base of slashes.
    pub stake: Amount,
    /// Whether it may be drawn. Ineligible candidates get a seat only if the job is escalated.
    pub eligible: bool,
}

/// The candidates of a job, frozen `draw_delay_blocks` before the draw.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CandidateList {
    pub version: u8,
    /// All active validators, sorted by id.
    pub members: Vec<Candidate>,
}

impl Canonical for CandidateList {
    /// A candidate has an id, a stake and a bool.
    const BYTES_MAX: usize = 16 + VALIDATORS_MAX * (32 + 8 + 1);
}

impl Record for CandidateList {
    type Key = JobId;
    const MODULE: u8 = 4;
    const KIND: u8 = 2;
}

impl CandidateList {
    /// The stake of all members together.
    #[must_use]
    pub fn total(&self) -> Amount {
        self.members.iter().fold(Amount::ZERO, |sum, member| sum.saturating_add(member.stake))
    }

    /// The stake of one validator; zero if it is not in the list.
    #[must_use]
    pub fn stake(&self, validator: &ValidatorId) -> Amount {
        let index = self.members.binary_search_by_key(validator, |member| member.validator);
        index
            .ok()
            .and_then(|index| self.members.get(index))
            .map_or(Amount::ZERO, |member| member.stake)
    }
}

/// Whether enough validators have a free seat for new candidate lists.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Capacity {
    /// Validators with a free seat hold at least two thirds of the stake.
    Free,
    /// Validators with a free seat hold less than two thirds, so all queued jobs have to wait.
    Full,
}

/// Freezes the candidate list of a queued job, or schedules the next attempt. Changes nothing if it
/// returns [`Capacity::Full`].
pub(super) fn freeze_candidates(
    ctx: &mut Context,
    job: JobId,
) -> Result<Capacity, InvariantBroken> {
    let height = ctx.block.height;
    if !ctx.state.free_seats_suffice() {
        return Ok(Capacity::Full);
    }
    let (head, request) = (ctx.job(job)?, ctx.request(job)?);
    let draw_at = height.plus(ctx.state.params().draw_delay_blocks);
    let expiry = request.spec.expiry;
    let members = candidates(&ctx.state, &head, request);
    let can_draw = has_enough_eligible(&ctx.state, request, &members)
        && free_stake_suffices(ctx, request, &members);
    if can_draw && draw_at <= expiry {
        ctx.state.candidate_lists.put(job, CandidateList { version: 1, members });
        ctx.move_job(job, Phase::Frozen, draw_at)?;
        return Ok(Capacity::Free);
    }
    let retry = height.plus(QUEUE_RETRY_BLOCKS).min(expiry);
    ctx.move_job(job, Phase::Queued, retry)?;
    Ok(Capacity::Free)
}

/// Lists all active validators. A validator is eligible if it has a free seat and enough free
/// stake, is not operated by the client or payer, and was not refuted on this model and engine
/// ([`super::cohort`]).
pub(super) fn candidates(state: &State, head: &JobHead, request: &JobRequest) -> Vec<Candidate> {
    let refuted = cohort::refuted(state, request);
    let work = state.params().work_of(&request.spec);
    let eligible = |id: &ValidatorId| {
        state.validators.get(id).is_some_and(|row| {
            row.operator != head.client
                && row.operator != head.payer
                && row.free_seat_bond() >= request.seat_bond
                && state.has_capacity_for_list(id, work)
                && !refuted.contains(id)
        })
    };
    state
        .active_validators()
        .into_iter()
        .map(|(validator, stake)| Candidate { validator, stake, eligible: eligible(&validator) })
        .collect()
}

/// Whether there are enough eligible candidates, by number and by stake, so that no validator
/// dominates the draw. They must hold `eligible_stake_thirds` thirds of the stake of the list.
fn has_enough_eligible(state: &State, request: &JobRequest, members: &[Candidate]) -> bool {
    let params = state.params();
    let needed = params.candidates_min(request.spec.k);
    let (mut count, mut eligible_stake, mut all_stake) = (0_u64, 0_u128, 0_u128);
    for member in members {
        let stake = u128::from(member.stake.0);
        all_stake = all_stake.saturating_add(stake);
        if member.eligible {
            count = count.saturating_add(1);
            eligible_stake = eligible_stake.saturating_add(stake);
        }
    }
    let thirds = u128::from(params.eligible_stake_thirds);
    count >= needed && eligible_stake.saturating_mul(3) >= all_stake.saturating_mul(thirds)
}

/// Whether the free stake of eligible candidates covers the bonds of this committee and twice the bonds
/// that other frozen lists may still lock.
fn free_stake_suffices(ctx: &Context, request: &JobRequest, members: &[Candidate]) -> bool {
    let free = members
        .iter()
        .filter(|member| member.eligible)
        .filter_map(|member| ctx.state.validators.get(&member.validator))
        .fold(0_u128, |sum, row| sum.saturating_add(u128::from(row.free_seat_bond().0)));
    let reserved = ctx.state.reserved_bonds().saturating_mul(2);
    free >= request.total_seat_bonds().saturating_add(reserved)
}

impl State {
    /// Whether a validator may be drawn for a job that has no committee yet, according to its frozen
    /// list or else to the list that would be frozen now.
    #[must_use]
    pub fn may_be_drawn(&self, job: &JobId, validator: &ValidatorId) -> bool {
        let Some((head, request)) = self.jobs.get(job).zip(self.requests.get(job)) else {
            return false;
        };
        let is_eligible_in = |members: &[Candidate]| {
            let mut members = members.iter();
            members.any(|member| member.validator == *validator && member.eligible)
        };
        match head.phase {
            Phase::Frozen => {
                let list = self.candidate_lists.get(job);
                list.is_some_and(|list| is_eligible_in(&list.members))
            }
            Phase::Queued => {
                let members = candidates(self, head, request);
                is_eligible_in(&members) && has_enough_eligible(self, request, &members)
            }
            _ => false,
        }
    }
}
