//! Assigns validators to jobs. The parent module defines *seat* and *call*.
//!
//! Each job has its own order of the validators, the [`CallOrder`]. The ledger assigns validators
//! in that order until there are enough to make the leading answer final, assuming that all who are
//! still working, and are neither late nor away, will agree with it.

use std::collections::{BTreeMap, BTreeSet};

use palisade_protocol::attestation::Support;
use palisade_protocol::call_order::{CallOrder, first_call_max};
use palisade_protocol::digest::{Digest, JobId, ValidatorId};
use palisade_protocol::events::{Availability, Event};
use palisade_protocol::job::JobSpec;
use palisade_protocol::limits::JOB_EXPIRY_BLOCKS_MAX;
use palisade_protocol::params::{Access, Params};
use palisade_protocol::tx::SeatTimes;
use palisade_protocol::units::{Amount, Height};
use palisade_protocol::validators::ValidatorSet;

use super::{JobHead, JobPhase, QueuePlace, Seat, SeatState, queue, settlement};
use crate::context::ExecutionContext;
use crate::money::InvariantBroken;
use crate::staking::CountedHosts;
use crate::state::State;

/// Validators that are to get seats, with their stakes.
type CalledValidators = Vec<(ValidatorId, Amount)>;

/// How suitable a validator is for a later call, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Suitability {
    Free,
    /// It is too busy to start new jobs, but not overloaded.
    Full,
    Overloaded,
    /// It has to download the model first.
    WithoutModel,
    /// A slash is held against it.
    Offender,
    Silent,
    /// Unavailable, or no longer in the set.
    Away,
}

/// The validators on which jobs for one model can start, in groups. A later group is used only if those
/// before it are too few, however idle they are.
///
/// The groups are the available validators, those with a held slash, and those that have missed a seat or a turn
/// and not reported since. An offender's engine may be faulty, but it is more likely to answer than a silent
/// validator. Silent ones count at all so that block builders cannot stop all jobs by omitting reports.
pub(super) struct Candidates(Vec<BTreeSet<ValidatorId>>);

impl State {
    /// The validator set with which jobs start in the next block. While a block is executed, that is
    /// the block's own set.
    pub(crate) fn starting_set(&self) -> Option<&ValidatorSet> {
        self.validator_set(self.height().next())
    }

    /// The voting power of all validators in the next block.
    #[must_use]
    pub fn starting_power(&self) -> Amount {
        Amount(self.starting_set().map_or(0, ValidatorSet::total_power))
    }

    /// Whether a validator is in the set of the next block.
    #[must_use]
    pub fn is_member(&self, id: &ValidatorId) -> bool {
        self.starting_set().is_some_and(|set| set.get(id).is_some())
    }

    /// Whether a validator may be assigned jobs at all. One that was removed must not see any further input.
    fn may_get_seats(&self, id: &ValidatorId) -> bool {
        self.validators.get(id).is_some_and(|row| !self.is_excluded(row))
    }

    /// The availability of a validator that stays in the set.
    fn availability_for_calls(&self, id: &ValidatorId) -> Option<Availability> {
        self.validators.get(id).filter(|row| row.is_active()).map(|row| row.availability)
    }

    /// Whether a validator is preferred for jobs: it is in the set, is available, and has no held
    /// slash.
    #[must_use]
    pub fn is_callable(&self, id: &ValidatorId) -> bool {
        self.is_member(id) && self.is_available(id) && !self.has_held_slash(id)
    }

    fn is_available(&self, id: &ValidatorId) -> bool {
        self.availability_for_calls(id) == Some(Availability::Available)
    }

    /// The available and the silent validators that can run a model, with their stakes.
    fn callable_holders(&self, model: &Digest) -> impl Iterator<Item = (ValidatorId, Amount)> {
        let row = self.models.get(model);
        let set = self.starting_set();
        row.into_iter().flat_map(|row| &row.holders).filter_map(move |id| {
            let member = set?.get(id)?;
            let availability = self.availability_for_calls(id)?;
            let is_callable =
                matches!(availability, Availability::Available | Availability::Silent)
                    && self.has_memory_for(id, row?.model.file_bytes);
            is_callable.then_some((*id, Amount(member.power)))
        })
    }

    /// Whether validators with these stakes are enough for a first call.
    fn is_enough_stake(&self, mut stakes: impl Iterator<Item = Amount>) -> bool {
        let threshold = self.params().access.threshold();
        let total = self.starting_power();
        let mut support = Support::default();
        stakes.any(|stake| {
            support = support.with(stake);
            support.reaches(threshold, total)
        })
    }

    /// Whether enough validators store a model to start a job, if they have no other work.
    pub(super) fn has_holders(&self, model: &Digest) -> bool {
        self.is_enough_stake(self.callable_holders(model).map(|(_, stake)| stake))
    }

    /// Whether the available validators, without those in `absent`, can make a result final.
    #[must_use]
    pub fn can_run_jobs_without(&self, absent: &[ValidatorId]) -> bool {
        let members = self.starting_set().into_iter().flat_map(ValidatorSet::members);
        let present = members.filter(|it| self.is_available(&it.id) && !absent.contains(&it.id));
        self.is_enough_stake(present.map(|member| Amount(member.power)))
    }

    /// As [`Self::can_run_jobs_without`], for those that hold this model and have the memory for it.
    #[must_use]
    pub fn can_run_model_without(&self, model: &Digest, absent: &[ValidatorId]) -> bool {
        let holders = self.callable_holders(model);
        let present = holders.filter(|(id, _)| self.is_available(id) && !absent.contains(id));
        self.is_enough_stake(present.map(|(_, stake)| stake))
    }

    /// A copy of the state in which this validator is available, to ask which jobs could run with it.
    #[must_use]
    pub fn assuming_available(&self, id: ValidatorId) -> Self {
        let mut state = self.clone();
        if let Some(mut row) = self.validators.get(&id).cloned() {
            row.availability = Availability::Available;
            state.validators.put(id, row);
        }
        state
    }

    /// Whether a validator of a members' chain has missed a turn lately. Its link or its host is then likely
    /// to delay a job as well, so it gets seats only when the others lack the capacity.
    fn is_slow_member(&self, id: &ValidatorId) -> bool {
        let absence = self.validators.get(id).and_then(|row| row.absence);
        absence.is_some_and(|absence| self.head().time_ms < absence.until_ms())
            && self.has_protocol(2)
            && self.params().access == Access::Members
    }

    pub(super) fn candidates(&self, model: &Digest) -> Candidates {
        let mut by_suitability = BTreeMap::<Suitability, CalledValidators>::new();
        for (id, stake) in self.callable_holders(model) {
            let suitability = if !self.is_available(&id) {
                Suitability::Silent
            } else if self.has_held_slash(&id) {
                Suitability::Offender
            } else {
                Suitability::Free
            };
            by_suitability.entry(suitability).or_default().push((id, stake));
        }
        let mut groups = Vec::new();
        let mut stakes = Vec::new();
        for group in by_suitability.values() {
            let ids = group.iter().map(|(id, _)| *id);
            let (slow, others): (BTreeSet<_>, _) = ids.partition(|id| self.is_slow_member(id));
            groups.extend([others, slow].into_iter().filter(|part| !part.is_empty()));
            stakes.extend(group.iter().map(|(_, stake)| *stake));
            if self.is_enough_stake(stakes.iter().copied()) {
                break;
            }
        }
        Candidates(groups)
    }

    /// Predicts the validators on which a job with this model would start in the next block,
    /// assuming that all have capacity.
    #[must_use]
    pub fn likely_seats(&self, job: &JobId, model: &Digest) -> Vec<ValidatorId> {
        let call = self.first_call(job, &self.candidates(model), |_| true);
        call.into_iter().flatten().map(|(id, _)| id).collect()
    }

    /// The most validators that a job can need in order to start, with the current validator set.
    #[must_use]
    pub fn first_call_max(&self) -> u16 {
        self.starting_set().map_or(0, |set| first_call_max(set, self.params().access))
    }

    /// The least `max_price` with which the next block accepts this job.
    #[must_use]
    pub fn price_min(&self, spec: &JobSpec) -> Amount {
        self.params().price_min(spec, self.first_call_max())
    }

    /// How many blocks after its assignment a validator counts as late. This is computed from the
    /// fuel that the leading answer used and the loading of the model, so it is `None` until
    /// somebody has answered.
    ///
    /// The holder's other work does not count. A host that is down would otherwise be waited for longer
    /// with each seat that it gets.
    #[must_use]
    pub fn late_after_blocks(&self, head: &JobHead, spec: &JobSpec) -> Option<u64> {
        let (answer, _) = head.leading_answer()?;
        let params = self.params();
        let work = params.work(answer.fuel, spec.input.file_bytes);
        Some(params.work_blocks(work.saturating_add(head.load)))
    }

    /// Whether the holder of a seat has missed a turn to propose since it was called, and has not reported to be
    /// available again. That usually shows a stopped node long before its seat is late.
    fn is_holder_away(&self, seat: &Seat) -> bool {
        let absence = self.validators.get(&seat.validator).and_then(|row| row.absence);
        absence.is_some_and(|absence| absence.last_miss > seat.called)
            && !self.is_available(&seat.validator)
    }

    pub(super) fn holds_model(&self, id: &ValidatorId, head: &JobHead) -> bool {
        self.models.get(&head.model_root).is_some_and(|row| row.is_held_by(id))
    }

    pub(super) fn suitability(
        &self,
        id: &ValidatorId,
        head: &JobHead,
        hosts: &CountedHosts,
    ) -> Suitability {
        match self.availability_for_calls(id).filter(|_| hosts.is_member(id)) {
            Some(Availability::Available) if self.has_held_slash(id) => Suitability::Offender,
            Some(Availability::Available) if !self.holds_model(id, head) => {
                Suitability::WithoutModel
            }
            Some(Availability::Available) if self.has_capacity(id, head, hosts) => {
                Suitability::Free
            }
            Some(Availability::Available) if self.is_overloaded(id, head.lane, hosts) => {
                Suitability::Overloaded
            }
            Some(Availability::Available) => Suitability::Full,
            Some(Availability::Silent) => Suitability::Silent,
            Some(Availability::Unavailable(_)) | None => Suitability::Away,
        }
    }

    /// Whether a running job can still call a validator of the set of its start.
    pub(super) fn can_call(&self, id: &ValidatorId, head: &JobHead) -> bool {
        // One seat each, or a validator's stake could count twice for an answer.
        head.seat(id).is_none()
            && self.may_get_seats(id)
            && self.has_memory_for(id, head.model_bytes)
    }

    fn first_call(
        &self,
        job: &JobId,
        among: &Candidates,
        has_capacity: impl Fn(&ValidatorId) -> bool,
    ) -> Option<CalledValidators> {
        let set = self.starting_set()?;
        let total = Amount(set.total_power());
        let mut call = CalledValidators::new();
        let mut support = Support::default();
        let order = among.0.iter().flat_map(|group| {
            CallOrder::new(&self.chain_id(), job, set).filter(|(id, _)| group.contains(id))
        });
        for (id, stake) in order.filter(|(id, _)| has_capacity(id)) {
            call.push((id, stake));
            support = support.with(stake);
            if support.reaches(self.params().access.threshold(), total) {
                return Some(call);
            }
        }
        None
    }
}

/// Makes the first call of a queued job, lets it expire, or makes it the next job of its lane. Returns whether
/// it has left the queue.
pub(super) fn start(
    ctx: &mut ExecutionContext,
    job: JobId,
    among: &Candidates,
    hosts: &CountedHosts,
) -> Result<bool, InvariantBroken> {
    let state = &ctx.state;
    let height = ctx.block.height;
    let mut head = ctx.job(job)?;
    let spec = state.spec(job)?;
    // A block clears only a limited number of expired jobs.
    if head.due < height {
        settlement::expire(ctx, job)?;
        return Ok(true);
    }
    let Some(call) = state.first_call(&job, among, |id| state.has_capacity(id, &head, hosts))
    else {
        if !head.place.is_next {
            queue::set_place(ctx, job, QueuePlace { is_next: true, ..head.place })?;
        }
        return Ok(false);
    };
    let seats = u16::try_from(call.len()).unwrap_or(u16::MAX);
    // The price falls short only if the set has changed since the submission. Waiting for it to change
    // back would let such jobs clog the queue.
    if spec.max_price < state.params_of(job)?.price_min(spec, seats) {
        settlement::expire(ctx, job)?;
        return Ok(true);
    }
    head.phase = JobPhase::Running;
    // The total is fixed for the life of the job, and later seats take their stakes from the same
    // set. So stake that is bonded afterwards cannot change what a result needs.
    head.total_stake = state.starting_power();
    head.first_call = seats;
    head.place.is_next = false;
    head.load = state.load_of(head.lane, &head.model_root, head.model_bytes);
    give_seats(ctx, job, &mut head, call, hosts);
    head.due = next_due(ctx.state.params(), &head, None, height);
    ctx.state.put_job(job, head);
    settlement::charge_priority_fee(ctx, job)?;
    Ok(true)
}

/// Calls as many further validators of `set`, the set of the job's start, as a running job needs. They
/// are taken by [`Suitability`], and within each in the job's order. It stops before the overloaded ones if the
/// job [may wait](may_wait) for them.
pub(super) fn call_further(
    ctx: &mut ExecutionContext,
    job: JobId,
    head: &mut JobHead,
    set: &ValidatorSet,
    hosts: &CountedHosts,
) -> Result<(), InvariantBroken> {
    let state = &ctx.state;
    let height = ctx.block.height;
    let late_after = state.late_after_blocks(head, state.spec(job)?);
    // The support that the leading answer can still expect. A late seat stays open and may yet
    // attest, but the job no longer relies on it.
    let mut prospect = head.leading_answer().map(|(_, support)| support).unwrap_or_default();
    for seat in head.seats.iter().filter(|seat| seat.is_open()) {
        if !is_late(seat, late_after, height) && !state.is_holder_away(seat) {
            prospect = prospect.with(seat.stake);
        }
    }
    let suffices = |prospect: Support| prospect.reaches(head.threshold(), head.total_stake);
    let mut call = CalledValidators::new();
    let mut waits = false;
    if !suffices(prospect) {
        let mut left = BTreeMap::<Suitability, CalledValidators>::new();
        for member in set.members().iter().filter(|member| state.can_call(&member.id, head)) {
            let group = left.entry(state.suitability(&member.id, head, hosts)).or_default();
            group.push((member.id, Amount(member.power)));
        }
        let overloaded = left.get(&Suitability::Overloaded).into_iter().flatten();
        if may_wait(state.params(), head, Support::of(overloaded.map(|(_, stake)| *stake)), height)
        {
            left.retain(|suitability, _| *suitability < Suitability::Overloaded);
            waits = true;
        }
        // Each place in the order costs a hash, and most calls need only the first few.
        let order = left.values().flat_map(|group| {
            let order = CallOrder::new(&state.chain_id(), &job, set);
            // Each group was filled in the order of the set, so it is sorted by id.
            order.filter(|member| group.binary_search(member).is_ok()).take(group.len())
        });
        for (id, stake) in order {
            call.push((id, stake));
            prospect = prospect.with(stake);
            if suffices(prospect) {
                break;
            }
        }
    }
    head.waits_for_capacity = waits && !suffices(prospect);
    give_seats(ctx, job, head, call, hosts);
    head.due = next_due(ctx.state.params(), head, late_after, height);
    Ok(())
}

/// Whether a job waits for the `overloaded` validators that it could call, instead of adding to their seats.
///
/// A waiting job can hold up the whole queue, so it waits only under two conditions. The overloaded
/// validators must have enough voting power to include an honest one, or a minority could stall the
/// queue by never finishing its jobs. And those that gave up on the job must be too few to be sure
/// to include an honest one, or a job that fails everywhere would slow its lane to the speed of the
/// smallest validators.
fn may_wait(params: &Params, head: &JobHead, overloaded: Support, height: Height) -> bool {
    let given_up = head.seats.iter().filter(|seat| !seat.is_open() && seat.answer().is_none());
    overloaded.exceeds(1, 3, head.total_stake)
        && !Support::of(given_up.map(|seat| seat.stake)).exceeds(1, 3, head.total_stake)
        && height < end_of_wait(params, head)
}

/// The height from which a running job no longer waits for capacity.
fn end_of_wait(params: &Params, head: &JobHead) -> Height {
    head.start_height().unwrap_or(head.submitted).plus(params.scaled_blocks(JOB_EXPIRY_BLOCKS_MAX))
}

/// Whether an open seat is late at the end of `height`; see [`State::late_after_blocks`].
pub(super) fn is_late(seat: &Seat, late_after: Option<u64>, height: Height) -> bool {
    late_after.is_some_and(|blocks| seat.called.plus(blocks) <= height)
}

pub(super) fn give_seats(
    ctx: &mut ExecutionContext,
    job: JobId,
    head: &mut JobHead,
    call: CalledValidators,
    hosts: &CountedHosts,
) {
    if call.is_empty() {
        return;
    }
    let called = ctx.block.height;
    let called_ms = ctx.block.time_ms;
    for &(validator, stake) in &call {
        let deadline = called.plus(ctx.state.seat_blocks(&validator, head, hosts));
        let state = SeatState::Open;
        let paid = Amount::ZERO;
        let times = SeatTimes::default();
        head.seats.push(Seat { validator, stake, called, called_ms, deadline, state, paid, times });
    }
    ctx.emit(Event::Called { job, validators: call.into_iter().map(|(id, _)| id).collect() });
}

/// The first height after `height` at which an open seat becomes late or reaches its deadline, or the
/// job stops waiting for capacity.
fn next_due(params: &Params, head: &JobHead, late_after: Option<u64>, height: Height) -> Height {
    let open = head.seats.iter().filter(|seat| seat.is_open());
    let heights =
        open.flat_map(|seat| [Some(seat.deadline), late_after.map(|late| seat.called.plus(late))]);
    let wait = head.waits_for_capacity.then(|| end_of_wait(params, head));
    heights.chain([wait]).flatten().filter(|at| *at > height).min().unwrap_or(height)
}
