//! Capacity of validators: how many seats each one holds, and how much work they still require.
//!
//! A seat is a validator's place in a job, and work is measured in fuel. A job's candidate list
//! holds all active validators, of which only the eligible ones can be drawn. The phases of a job
//! ([`crate::jobs`]) use capacity as follows:
//! ```text
//! candidate list frozen:  a fraction of a seat is reserved for each eligible candidate
//! committee drawn:        each member holds a seat until it reveals or declines, or the job ends
//! job escalated:          the other validators of the list get a seat too, in the same way
//! ```
//! A validator holds at most `seats_max` seats. Committees may use three quarters of them. The last
//! quarter is for escalated jobs, and so limits their number. Unfinished ("open") work is limited
//! too, which bounds the length of the commit window. The ledger counts seats and work itself, so
//! that validators cannot claim to be busy.

use protocol::committee_draw::capped_weight;
use protocol::digest::{JobId, ValidatorId};
use protocol::events::Level;
use protocol::job::SeatRef;
use protocol::units::Fuel;
use rpds::RedBlackTreeMapSync;

use super::State;
use crate::execution::{Seat, SeatState};
use crate::jobs::{Candidate, JobHead, Phase};
use crate::money::InvariantBroken;

/// One seat. Seats are counted in thousandths, because candidate lists reserve fractions of them.
const SEAT_IN_MILLISEATS: u64 = 1_000;

/// A number of seats, and their unfinished work.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Load {
    milliseats: u64,
    work: Fuel,
}

impl Load {
    const fn plus(self, other: Self) -> Self {
        Self {
            milliseats: self.milliseats.saturating_add(other.milliseats),
            work: self.work.saturating_add(other.work),
        }
    }

    const fn minus(self, other: Self) -> Self {
        Self {
            milliseats: self.milliseats.saturating_sub(other.milliseats),
            work: self.work.saturating_sub(other.work),
        }
    }

    /// Adds a safety margin to a reserved load, so that a validator is rarely drawn for more seats
    /// than it has free. A fractional number of seats is rounded up and one more seat is added. A
    /// whole number gets no margin, which is exact if each list has reserved a whole seat. It is an
    /// approximation if fractions happen to add up to a whole number: the validator can then be
    /// drawn for more seats than were reserved.
    fn with_margin(self) -> Self {
        let whole = self.milliseats.next_multiple_of(SEAT_IN_MILLISEATS);
        let margin = if whole == self.milliseats { 0 } else { SEAT_IN_MILLISEATS };
        Self { milliseats: whole.saturating_add(margin), ..self }
    }

    const fn fits(self, seats_max: u64, work_max: Fuel) -> bool {
        self.milliseats <= seats_max.saturating_mul(SEAT_IN_MILLISEATS) && self.work.0 <= work_max.0
    }
}

/// The load of one validator, by cause.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Loads {
    /// Seats that it holds in committees.
    committee: Load,
    /// Seats that it holds in escalated jobs, which the whole validator set runs.
    whole_set: Load,
    /// Fractions of seats that frozen candidate lists have reserved for it.
    reserved: Load,
}

/// Loads of all validators that have any.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct LoadIndex {
    validators: RedBlackTreeMapSync<ValidatorId, Loads>,
    /// The load of all escalated jobs. Each job counts as one seat.
    escalated_jobs: Load,
}

impl Default for LoadIndex {
    fn default() -> Self {
        Self { validators: RedBlackTreeMapSync::new_sync(), escalated_jobs: Load::default() }
    }
}

impl LoadIndex {
    fn of(&self, id: &ValidatorId) -> Loads {
        self.validators.get(id).copied().unwrap_or_default()
    }

    fn change(&mut self, id: ValidatorId, update: impl FnOnce(&mut Loads)) {
        let mut loads = self.of(&id);
        update(&mut loads);
        if loads == Loads::default() {
            self.validators.remove_mut(&id);
        } else {
            self.validators.insert_mut(id, loads);
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LoadUpdate {
    Add,
    Remove,
}

impl LoadUpdate {
    const fn apply(self, load: &mut Load, change: Load) {
        *load = match self {
            Self::Add => load.plus(change),
            Self::Remove => load.minus(change),
        };
    }
}

/// The load of one seat. The work counts until the holder commits, the seat until it reveals.
const fn seat_load(seat: &Seat, work: Fuel) -> Load {
    match seat.state {
        SeatState::Open => Load { milliseats: SEAT_IN_MILLISEATS, work },
        SeatState::Committed(_) => Load { milliseats: SEAT_IN_MILLISEATS, work: Fuel::ZERO },
        _ => Load { milliseats: 0, work: Fuel::ZERO },
    }
}

const fn is_escalated(phase: Phase) -> bool {
    matches!(phase, Phase::Commit(Level::WholeSet) | Phase::Reveal(Level::WholeSet))
}

/// The milliseats that a frozen list reserves for each eligible candidate for a committee of `k`:
/// three times the probability that the candidate is drawn, at most a whole seat. With this margin,
/// a candidate of several lists is rarely drawn for more seats than it may hold. If it is, the
/// excess seat starts as `SeatState::NoShow`.
fn reservations(members: &[Candidate], k: u16) -> Vec<(ValidatorId, u64)> {
    let eligible = || members.iter().filter(|member| member.eligible);
    let total = eligible().fold(0_u64, |sum, member| sum.saturating_add(member.stake.0));
    let weight = |member: &Candidate| u128::from(capped_weight(member.stake.0, total, k));
    let weight_sum = eligible().fold(0_u128, |sum, member| sum.saturating_add(weight(member)));
    let total_reserved =
        u128::from(k).saturating_mul(3).saturating_mul(u128::from(SEAT_IN_MILLISEATS));
    let milliseats_of = |member: &Candidate| {
        let share = weight(member).saturating_mul(total_reserved).checked_div(weight_sum);
        let share = u64::try_from(share.unwrap_or(0)).unwrap_or(u64::MAX);
        share.min(SEAT_IN_MILLISEATS)
    };
    eligible().map(|member| (member.validator, milliseats_of(member))).collect()
}

impl State {
    /// The work that one seat of a job adds to its holder's load.
    pub(crate) fn seat_work(&self, job: &JobId) -> Fuel {
        let request = self.requests.get(job);
        request.map_or(Fuel::ZERO, |request| {
            let params = self.params();
            params.open_work(params.work_of(&request.spec))
        })
    }

    fn update_seat_load(&mut self, job: &JobId, seat: &Seat, update: LoadUpdate) {
        let seat_load = seat_load(seat, self.seat_work(job));
        self.index.loads.change(seat.validator, |loads| {
            let load = match seat.level {
                Level::Committee => &mut loads.committee,
                Level::WholeSet => &mut loads.whole_set,
            };
            update.apply(load, seat_load);
        });
    }

    fn update_reservations(&mut self, job: &JobId, k: u16, update: LoadUpdate) {
        let members = self.candidate_lists.get(job).map(|list| list.members.clone());
        let work = self.seat_work(job);
        for (id, milliseats) in reservations(&members.unwrap_or_default(), k) {
            let work = work.0.saturating_mul(milliseats).checked_div(SEAT_IN_MILLISEATS);
            let reserved = Load { milliseats, work: Fuel(work.unwrap_or(0)) };
            self.index.loads.change(id, |loads| {
                update.apply(&mut loads.reserved, reserved);
            });
        }
    }

    /// Stores a seat and updates its holder's load.
    pub(crate) fn put_seat(&mut self, seat_ref: SeatRef, seat: Seat) {
        if let Some(before) = self.seats.get(&seat_ref).cloned() {
            self.update_seat_load(&seat_ref.job, &before, LoadUpdate::Remove);
        }
        self.update_seat_load(&seat_ref.job, &seat, LoadUpdate::Add);
        self.seats.put(seat_ref, seat);
    }

    /// Updates the loads for a job that changes from the phase in `head` to `phase`.
    pub(super) fn update_loads(&mut self, job: &JobId, head: &JobHead, phase: Phase) {
        let frozen = |phase| phase == Phase::Frozen;
        match (frozen(head.phase), frozen(phase)) {
            (false, true) => self.update_reservations(job, head.k, LoadUpdate::Add),
            (true, false) => self.update_reservations(job, head.k, LoadUpdate::Remove),
            _ => {}
        }
        let work = self.seat_work(job);
        let one_job = Load { milliseats: SEAT_IN_MILLISEATS, work };
        let escalated_jobs = &mut self.index.loads.escalated_jobs;
        match (is_escalated(head.phase), is_escalated(phase)) {
            (false, true) => LoadUpdate::Add.apply(escalated_jobs, one_job),
            (true, false) => LoadUpdate::Remove.apply(escalated_jobs, one_job),
            _ => {}
        }
        if phase.is_end() && !head.phase.is_end() {
            for seat in self.all_seats(*job, head) {
                self.update_seat_load(job, &seat, LoadUpdate::Remove);
            }
        }
    }

    fn all_seats(&self, job: JobId, head: &JobHead) -> Vec<Seat> {
        let attempt = head.attempt;
        let numbers = (0_u16..).zip(&head.seats).map(|(seat, _)| seat);
        let seat_refs = numbers.map(|seat| SeatRef { job, attempt, seat });
        seat_refs.filter_map(|seat_ref| self.seats.get(&seat_ref).cloned()).collect()
    }

    /// Rebuilds the load index from the jobs that have not ended.
    pub(super) fn recount_loads(&mut self) {
        self.index.loads = LoadIndex::default();
        for job in self.live_jobs() {
            let Some(head) = self.jobs.get(&job).cloned() else {
                continue;
            };
            // A queued job has no load, so a change from `Queued` adds the full load of the phase.
            let queued = JobHead { phase: Phase::Queued, ..head.clone() };
            self.update_loads(&job, &queued, head.phase);
            for seat in self.all_seats(job, &head) {
                self.update_seat_load(&job, &seat, LoadUpdate::Add);
            }
        }
    }

    /// Checks the index against a recount, and that no validator holds more than `seats_max` seats.
    pub(crate) fn check_loads(&self) -> Result<(), InvariantBroken> {
        let mut recounted = self.clone();
        recounted.recount_loads();
        if recounted.index.loads != self.index.loads {
            return Err(InvariantBroken("the load index differs from the seats".to_owned()));
        }
        let seats_max = self.params().seats_max;
        for (id, _) in &self.index.loads.validators {
            let held = self.seats_held(id);
            if held > seats_max {
                return Err(InvariantBroken(format!(
                    "{id} holds {held} seats, at most {seats_max} allowed"
                )));
            }
        }
        Ok(())
    }

    /// The number of seats for which a validator still owes a commit or a reveal.
    #[must_use]
    pub fn seats_held(&self, id: &ValidatorId) -> u64 {
        let loads = self.index.loads.of(id);
        let held = loads.committee.plus(loads.whole_set).milliseats;
        held.checked_div(SEAT_IN_MILLISEATS).unwrap_or(0)
    }

    /// The work of the seats for which a validator has not committed yet.
    pub(crate) fn open_work(&self, id: &ValidatorId) -> Fuel {
        let loads = self.index.loads.of(id);
        loads.committee.plus(loads.whole_set).work
    }

    /// Whether `load` plus one seat with this `work` stays within the limits for committee seats.
    fn fits_committee(&self, load: Load, work: Fuel) -> bool {
        let params = self.params();
        let seat = Load { milliseats: SEAT_IN_MILLISEATS, work: params.open_work(work) };
        let (seats_max, work_max) = (params.committee_seats_max(), params.committee_work_max());
        load.plus(seat).fits(seats_max, work_max)
    }

    pub(crate) fn has_committee_capacity(&self, id: &ValidatorId, work: Fuel) -> bool {
        self.fits_committee(self.index.loads.of(id).committee, work)
    }

    /// Whether a validator has capacity for one more candidate list, in addition to those that are
    /// frozen already.
    pub(crate) fn has_capacity_for_list(&self, id: &ValidatorId, work: Fuel) -> bool {
        let loads = self.index.loads.of(id);
        self.fits_committee(loads.committee.plus(loads.reserved.with_margin()), work)
    }

    /// Whether validators with a free seat hold two thirds of the stake. With less, faulty
    /// validators could dominate a committee by keeping their own seats free.
    pub(crate) fn free_seats_suffice(&self) -> bool {
        let (mut free, mut total) = (0_u128, 0_u128);
        for (id, stake) in self.active_validators() {
            total = total.saturating_add(u128::from(stake.0));
            if self.has_capacity_for_list(&id, Fuel::ZERO) {
                free = free.saturating_add(u128::from(stake.0));
            }
        }
        free.saturating_mul(3) >= total.saturating_mul(2)
    }

    /// Whether the validator set has capacity for one more escalated job.
    pub(crate) fn has_escalation_capacity(&self, job: &JobId) -> bool {
        let one_job = Load { milliseats: SEAT_IN_MILLISEATS, work: self.seat_work(job) };
        let params = self.params();
        let load = self.index.loads.escalated_jobs.plus(one_job);
        load.fits(params.whole_sets_max(), params.whole_set_work_max())
    }
}
