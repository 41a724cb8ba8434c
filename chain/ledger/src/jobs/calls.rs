//! Assigns validators to jobs. The parent module defines *seat* and *call*.
//!
//! Each job has its own order of the validators, the [`CallOrder`]. The ledger assigns validators
//! in that order until there are enough to make the leading answer final, assuming that all who are
//! still working and are not late will agree with it.

use std::collections::{BTreeMap, BTreeSet};

use palisade_protocol::attestation::{Support, Threshold};
use palisade_protocol::call_order::{CallOrder, first_call_max};
use palisade_protocol::digest::{Digest, JobId, ValidatorId};
use palisade_protocol::events::{Availability, Event, JailReason};
use palisade_protocol::job::JobSpec;
use palisade_protocol::limits::JOB_EXPIRY_BLOCKS_MAX;
use palisade_protocol::tx::SeatTimes;
use palisade_protocol::units::{Amount, Height};
use palisade_protocol::validators::ValidatorSet;

use super::{JobHead, Phase, QueuePlace, Seat, SeatState, queue, settlement};
use crate::context::Context;
use crate::money::InvariantBroken;
use crate::staking::CountedHosts;
use crate::state::State;

/// Validators that are to get seats, with their stakes.
type Call = Vec<(ValidatorId, Amount)>;

/// How suitable a validator is for a later call, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Free,
    /// It is too busy to start new jobs, but not overloaded.
    Full,
    Overloaded,
    /// It has to download the model first.
    WithoutModel,
    Silent,
    /// Unavailable, or no longer in the set.
    Away,
}

/// The validators on which jobs for one model can start.
#[derive(Default)]
pub(super) struct Candidates {
    available: BTreeSet<ValidatorId>,
    /// Validators that have missed a seat and not reported since. They are used only if the others
    /// are too few, so that block builders cannot stop all jobs by omitting reports.
    silent: BTreeSet<ValidatorId>,
}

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

    /// Whether a validator may be assigned jobs at all. After a wrong result it gets none until its
    /// operator releases it from jail, because a faulty engine or a stolen key would only produce
    /// another. A validator that was removed must not see any further input.
    fn may_get_seats(&self, id: &ValidatorId) -> bool {
        self.held_slashes_of(id).next().is_none()
            && self.validators.get(id).is_some_and(|row| {
                !self.is_excluded(row)
                    && row.jail.is_none_or(|jail| jail.reason != JailReason::WrongResult)
            })
    }

    /// The availability of a member of the set that stays in it, and may get seats.
    fn availability_for_calls(&self, id: &ValidatorId) -> Option<Availability> {
        let row =
            self.validators.get(id).filter(|row| row.is_active(self.params().self_bond_min))?;
        self.held_slashes_of(id).next().is_none().then_some(row.availability)
    }

    /// Whether a validator is preferred for jobs: it is in the set, is available, and has no held
    /// slash.
    #[must_use]
    pub fn is_callable(&self, id: &ValidatorId) -> bool {
        self.is_member(id) && self.availability_for_calls(id) == Some(Availability::Available)
    }

    /// The available and the silent validators that can run a model, with their stakes.
    fn callable_holders(
        &self,
        model: &Digest,
    ) -> impl Iterator<Item = (ValidatorId, Amount, Availability)> {
        let (lease, set) = (self.leases.get(model), self.starting_set());
        lease.into_iter().flat_map(|lease| &lease.holders).filter_map(move |id| {
            let (member, availability) = (set?.get(id)?, self.availability_for_calls(id)?);
            let is_callable =
                matches!(availability, Availability::Available | Availability::Silent)
                    && self.has_memory_for(id, lease?.model.file_bytes);
            is_callable.then_some((*id, Amount(member.power), availability))
        })
    }

    /// Whether enough validators store a model to start a job, if they have no other work.
    pub(super) fn has_holders(&self, model: &Digest) -> bool {
        let (mut support, total) = (Support::default(), self.starting_power());
        self.callable_holders(model).any(|(_, stake, _)| {
            support = support.with(stake);
            support.reaches(Threshold::Third, total)
        })
    }

    pub(super) fn candidates(&self, model: &Digest) -> Candidates {
        let (mut candidates, mut available) = (Candidates::default(), Support::default());
        for (id, stake, availability) in self.callable_holders(model) {
            if availability == Availability::Available {
                candidates.available.insert(id);
                available = available.with(stake);
            } else {
                candidates.silent.insert(id);
            }
        }
        if available.reaches(Threshold::Third, self.starting_power()) {
            candidates.silent.clear();
        }
        candidates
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
        self.starting_set().map_or(0, first_call_max)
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
        let (answer, _) = head.leading()?;
        let params = self.params();
        let work = params.work(answer.fuel, spec.input.file_bytes);
        Some(params.work_blocks(work.saturating_add(head.load)))
    }

    pub(super) fn holds_model(&self, id: &ValidatorId, head: &JobHead) -> bool {
        self.leases.get(&head.model_root).is_some_and(|lease| lease.is_held_by(id))
    }

    fn standing(&self, id: &ValidatorId, head: &JobHead, hosts: &CountedHosts) -> Standing {
        match self.availability_for_calls(id).filter(|_| hosts.is_member(id)) {
            Some(Availability::Available) if !self.holds_model(id, head) => Standing::WithoutModel,
            Some(Availability::Available) if self.has_capacity(id, head, hosts) => Standing::Free,
            Some(Availability::Available) if self.is_overloaded(id, head.lane, hosts) => {
                Standing::Overloaded
            }
            Some(Availability::Available) => Standing::Full,
            Some(Availability::Silent) => Standing::Silent,
            Some(Availability::Unavailable(_)) | None => Standing::Away,
        }
    }

    /// Whether a running job can still call a validator of the set of its start.
    pub(super) fn can_call(&self, id: &ValidatorId, head: &JobHead) -> bool {
        head.seat(id).is_none()
            && self.may_get_seats(id)
            && self.has_memory_for(id, head.model_bytes)
    }

    fn first_call(
        &self,
        job: &JobId,
        among: &Candidates,
        has_capacity: impl Fn(&ValidatorId) -> bool,
    ) -> Option<Call> {
        let set = self.starting_set()?;
        let total = Amount(set.total_power());
        let (mut call, mut support) = (Call::new(), Support::default());
        let order = [&among.available, &among.silent].into_iter().flat_map(|group| {
            CallOrder::new(&self.chain_id(), job, set).filter(|(id, _)| group.contains(id))
        });
        for (id, stake) in order.filter(|(id, _)| has_capacity(id)) {
            call.push((id, stake));
            support = support.with(stake);
            if support.reaches(Threshold::Third, total) {
                return Some(call);
            }
        }
        None
    }
}

/// Makes the first call of a queued job, lets it expire, or makes it the next job of its lane. Returns whether
/// it has left the queue.
pub(super) fn start(
    ctx: &mut Context,
    job: JobId,
    among: &Candidates,
    hosts: &CountedHosts,
) -> Result<bool, InvariantBroken> {
    let (state, height) = (&ctx.state, ctx.block.height);
    let (mut head, spec) = (ctx.job(job)?, state.spec(job)?);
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
    (head.phase, head.total_stake, head.first_call) =
        (Phase::Running, state.starting_power(), seats);
    head.place.is_next = false;
    head.load = state.load_of(head.lane, &head.model_root, head.model_bytes);
    give_seats(ctx, job, &mut head, call, hosts);
    head.due = next_due(&head, None, height);
    ctx.state.put_job(job, head);
    settlement::charge_priority_fee(ctx, job)?;
    Ok(true)
}

/// Calls as many further validators of `set`, the set of the job's start, as a running job needs. They
/// are taken by [`Standing`], and within each in the job's order. It stops before the overloaded ones if the
/// job [may wait](may_wait) for them.
pub(super) fn call_further(
    ctx: &mut Context,
    job: JobId,
    head: &mut JobHead,
    set: &ValidatorSet,
    hosts: &CountedHosts,
) -> Result<(), InvariantBroken> {
    let (state, height) = (&ctx.state, ctx.block.height);
    let late_after = state.late_after_blocks(head, state.spec(job)?);
    let mut prospect = head.leading().map(|(_, support)| support).unwrap_or_default();
    for seat in head.seats.iter().filter(|seat| seat.is_open()) {
        if !is_late(seat, late_after, height) {
            prospect = prospect.with(seat.stake);
        }
    }
    let suffices = |prospect: Support| prospect.reaches(head.threshold, head.total_stake);
    let (mut call, mut waits) = (Call::new(), false);
    if !suffices(prospect) {
        let mut left = BTreeMap::<Standing, Call>::new();
        for member in set.members().iter().filter(|member| state.can_call(&member.id, head)) {
            let group = left.entry(state.standing(&member.id, head, hosts)).or_default();
            group.push((member.id, Amount(member.power)));
        }
        let overloaded = left.get(&Standing::Overloaded).into_iter().flatten();
        if may_wait(head, Support::of(overloaded.map(|(_, stake)| *stake)), height) {
            left.retain(|standing, _| *standing < Standing::Overloaded);
            waits = true;
        }
        // Each place in the order costs a hash, and most calls need only the first few.
        let order = left.values().flat_map(|group| {
            let order = CallOrder::new(&state.chain_id(), &job, set);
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
    head.due = next_due(head, late_after, height);
    Ok(())
}

/// Whether a job waits for the `overloaded` validators that it could call, instead of adding to their seats.
///
/// A waiting job can hold up the whole queue, so it waits only under two conditions. The overloaded
/// validators must have enough voting power to include an honest one, or a minority could stall the
/// queue by never finishing its jobs. And those that gave up on the job must be too few to be sure
/// to include an honest one, or a job that fails everywhere would slow its lane to the speed of the
/// smallest validators.
fn may_wait(head: &JobHead, overloaded: Support, height: Height) -> bool {
    let given_up = head.seats.iter().filter(|seat| !seat.is_open() && seat.answer().is_none());
    overloaded.exceeds(1, 3, head.total_stake)
        && !Support::of(given_up.map(|seat| seat.stake)).exceeds(1, 3, head.total_stake)
        && height < end_of_wait(head)
}

/// The height from which a running job no longer waits for capacity.
fn end_of_wait(head: &JobHead) -> Height {
    head.started().unwrap_or(head.submitted).plus(JOB_EXPIRY_BLOCKS_MAX)
}

/// Whether an open seat is late at the end of `height`; see [`State::late_after_blocks`].
pub(super) fn is_late(seat: &Seat, late_after: Option<u64>, height: Height) -> bool {
    late_after.is_some_and(|blocks| seat.called.plus(blocks) <= height)
}

fn give_seats(ctx: &mut Context, job: JobId, head: &mut JobHead, call: Call, hosts: &CountedHosts) {
    if call.is_empty() {
        return;
    }
    let (called, called_ms) = (ctx.block.height, ctx.block.time_ms);
    for &(validator, stake) in &call {
        let deadline = called.plus(ctx.state.seat_blocks(&validator, head, hosts));
        let (state, paid, times) = (SeatState::Open, Amount::ZERO, SeatTimes::default());
        head.seats.push(Seat { validator, stake, called, called_ms, deadline, state, paid, times });
    }
    ctx.emit(Event::Called { job, validators: call.into_iter().map(|(id, _)| id).collect() });
}

/// The first height after `height` at which an open seat becomes late or reaches its deadline, or the
/// job stops waiting for capacity.
fn next_due(head: &JobHead, late_after: Option<u64>, height: Height) -> Height {
    let open = head.seats.iter().filter(|seat| seat.is_open());
    let heights =
        open.flat_map(|seat| [Some(seat.deadline), late_after.map(|late| seat.called.plus(late))]);
    let wait = head.waits_for_capacity.then(|| end_of_wait(head));
    heights.chain([wait]).flatten().filter(|at| *at > height).min().unwrap_or(height)
}
