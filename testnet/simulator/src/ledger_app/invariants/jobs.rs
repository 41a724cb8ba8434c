//! Invariants of jobs and their seats:
//!
//! - J2: calls follow the job's order and the validator set of its start, and suffice for a result.
//! - J3: a seat changes its state only as the rules allow, and in time.
//! - J5: no node sends two answers for a job, or one that is not durable.
//! - J6: a job is final exactly when an answer has enough stake, and fails only when nobody is left.
//! - J7: no wrong answer is final.
//! - J9: no honest node reveals a trace before the job is final.
//! - J10: the records of ended jobs leave the state.

use std::collections::{BTreeMap, BTreeSet};

use palisade_ledger::State;
use palisade_ledger::jobs::{JobHead, Phase, Seat, SeatState};
use palisade_ledger::staking::Exit;
use palisade_protocol::attestation::Answer;
use palisade_protocol::call_order::CallOrder;
use palisade_protocol::digest::{JobId, ValidatorId};
use palisade_protocol::events::{Availability, Event, FailCode, JailReason, Offence};
use palisade_protocol::job::{Blame, DeclineReason};
use palisade_protocol::params::Access;
use palisade_protocol::validators::ValidatorSet;

use super::members::Losses;
use super::{BlockView, CheckResult, ensure};
use crate::app::Violation;
use crate::ledger_app::sandbox::correct_result;

#[derive(Debug, Default)]
pub(in crate::ledger_app) struct Jobs {
    /// The validator set at the start of each running job.
    sets: BTreeMap<JobId, ValidatorSet>,
    contested: BTreeSet<JobId>,
    /// The answer that each node has sent for each job, in any of its processes.
    sent: BTreeMap<(usize, JobId), Answer>,
}

/// Whether these seats make an answer final.
fn suffice<'a>(seats: impl Iterator<Item = &'a Seat>, head: &JobHead, is_contested: bool) -> bool {
    reaches(seats.map(|seat| seat.stake.0), head.total_stake.0, is_contested)
}

fn reaches(powers: impl Iterator<Item = u64>, total: u64, is_contested: bool) -> bool {
    let (count, stake) = powers.fold((0, 0), |(count, stake), power| (count + 1, stake + power));
    match count {
        0 | 1 => 3 * stake > 2 * total,
        _ if is_contested => 2 * stake > total,
        _ => 3 * stake > total,
    }
}

/// How a job without a result ends, and what it is blamed for.
pub(super) fn end_without_result(head: &JobHead) -> (Phase, Option<Blame>) {
    use DeclineReason::{CpuLimit, Crashed, InputMissing, MemoryLimit, SandboxViolation};
    let declined = |reason| {
        let seats = head.seats.iter().filter(|seat| seat.state == SeatState::Declined(reason));
        seats.map(|seat| seat.stake.0).sum::<u64>()
    };
    let aborted: u64 =
        [CpuLimit, MemoryLimit, SandboxViolation, Crashed].map(declined).iter().sum();
    let (code, blame) = if 3 * aborted > head.total_stake.0 {
        (FailCode::RunAborted, Some(Blame::Run))
    } else if 3 * (aborted + declined(InputMissing)) > head.total_stake.0 {
        (FailCode::InputMissing, Some(Blame::Input))
    } else {
        (FailCode::NotAttested, None)
    };
    (Phase::Failed(code), blame)
}

/// Whether a validator gets no seat in this block. Slashes are executed after the calls.
fn is_barred(view: &BlockView<'_>, id: &ValidatorId) -> bool {
    let row = view.after().validators.get(id);
    let (jail, exit) = (row.and_then(|row| row.jail), row.and_then(|row| row.exit));
    let is_slash =
        |event: &Event| matches!(event, Event::Slashed { validator, .. } if validator == id);
    view.after().held_slashes_of(id).next().is_some()
        || view.applied.events.iter().any(is_slash)
        || jail.is_some_and(|jail| jail.reason == JailReason::WrongResult)
        || exit == Some(Exit::Removed)
        || exit.is_some() && view.after().params().access == Access::Members
}

impl Jobs {
    /// Checks J5 for an answer that a node sends. `durable` is the one that its disk holds.
    pub(in crate::ledger_app) fn check_sent_answer(
        &mut self,
        (node, job): (usize, JobId),
        answer: Answer,
        durable: Option<Answer>,
    ) -> CheckResult {
        let first = *self.sent.entry((node, job)).or_insert(answer);
        ensure(first == answer && durable == Some(answer), "J5", || {
            format!("n{node} attests {answer:?} in job {job}; sent {first:?}, stored {durable:?}")
        })
    }

    /// Checks J9 for a trace that an honest node sends.
    pub(in crate::ledger_app) fn check_sent_trace(state: &State, job: &JobId) -> CheckResult {
        ensure(state.jobs.get(job).is_some_and(|head| head.answer.is_some()), "J9", || {
            format!("the trace of job {job} is revealed before the job is final")
        })
    }

    pub(super) fn check(&mut self, view: &BlockView<'_>, losses: &Losses) -> CheckResult {
        let (state, height) = (view.after(), view.height());
        for (job, head) in state.jobs.iter() {
            let before = view.before.jobs.get(job);
            let params = state.params();
            let kept =
                if head.seats.is_empty() { params.reveal_blocks } else { params.job_record_blocks };
            let is_needed = head.phase == Phase::Final && height < head.due;
            ensure(
                is_needed || head.decided.is_none_or(|at| height < at.plus(kept)),
                "J10",
                || format!("the record of job {job} is kept for more than {kept} blocks"),
            )?;
            for (place, seat) in head.seats.iter().enumerate() {
                let old = before.and_then(|before| before.seats.get(place));
                ensure(is_allowed(view, losses, job, old, seat)?, "J3", || {
                    format!("a seat of job {job} goes from {old:?} to {seat:?} at {height}")
                })?;
            }
            match before.filter(|before| before.phase.is_decided()) {
                Some(before) => ensure(head.answer == before.answer, "J6", || {
                    format!("the answer of job {job} changes")
                })?,
                None if head.seats.is_empty() => {}
                None => self.check_running(view, job, before, head)?,
            }
        }
        ensure(state.requests.len() == state.jobs.len(), "J10", || {
            "a request outlives its job".to_owned()
        })
    }

    /// Checks a job that has started or was running in this block.
    fn check_running(
        &mut self,
        view: &BlockView<'_>,
        job: &JobId,
        before: Option<&JobHead>,
        head: &JobHead,
    ) -> CheckResult {
        let set = match self.sets.remove(job) {
            Some(set) => set,
            None => check_first_call(view, job, head)?,
        };
        let ids: BTreeSet<_> = head.seats.iter().map(|seat| seat.validator).collect();
        let has_power =
            |seat: &Seat| set.get(&seat.validator).is_some_and(|it| it.power == seat.stake.0);
        ensure(ids.len() == head.seats.len() && head.seats.iter().all(has_power), "J2", || {
            format!("the seats of job {job} are not of the validator set of its start")
        })?;

        // The events also have the answers that were dropped at the end of this block.
        let new_answers = view.applied.events.iter().filter_map(|event| match event {
            Event::Attested { job: attested, answer, .. } if attested == job => Some(*answer),
            _ => None,
        });
        let old_answers = before.iter().flat_map(|before| &before.seats).filter_map(Seat::answer);
        let answers: BTreeSet<Answer> = old_answers.chain(new_answers).collect();
        if answers.len() > 1 {
            self.contested.insert(*job);
        }
        let is_contested = self.contested.contains(job);
        let is_everyone_called =
            set.members().iter().all(|it| ids.contains(&it.id) || is_barred(view, &it.id));
        let was_open = |seat: &Seat| {
            matches!(seat.state, SeatState::Open | SeatState::Overdue | SeatState::Released)
        };
        let is_nobody_left = is_everyone_called && !head.seats.iter().any(was_open);
        // Once nobody is left, the rule for uncontested jobs applies again.
        let wins = |answer: &Answer| {
            let attesters = head.seats.iter().filter(|seat| seat.answer() == Some(*answer));
            suffice(attesters, head, is_contested && !is_nobody_left)
        };
        let winner = answers.iter().copied().find(wins);
        let expected = match winner {
            Some(_) => Phase::Final,
            None if is_nobody_left => end_without_result(head).0,
            None => Phase::Running,
        };
        ensure((head.phase, head.answer) == (expected, winner), "J6", || {
            format!("job {job} is {:?}, the rules say {expected:?} with {winner:?}", head.phase)
        })?;
        let correct = correct_result(job, view.spec(job)?).answer;
        ensure(winner.is_none_or(|answer| answer == correct), "J7", || {
            format!("job {job} is final with a wrong answer")
        })?;

        if head.phase == Phase::Running {
            let can_win = |answer: Option<Answer>| {
                let counts =
                    |seat: &&Seat| seat.is_open() || answer.is_some() && seat.answer() == answer;
                suffice(head.seats.iter().filter(counts), head, is_contested)
            };
            let has_prospect = can_win(None) || answers.into_iter().map(Some).any(can_win);
            // A validator whose slash is cancelled is called only when the job is next due.
            let is_unchanged = before == Some(head);
            let is_excused = is_everyone_called || is_unchanged || head.waits_for_capacity;
            ensure(has_prospect || is_excused, "J2", || {
                format!("the seats of job {job} cannot give a result, and no others are called")
            })?;
            self.sets.insert(*job, set);
        }
        Ok(())
    }
}

/// Checks the seats of a job that has just started, and returns its validator set.
fn check_first_call(
    view: &BlockView<'_>,
    job: &JobId,
    head: &JobHead,
) -> Result<ValidatorSet, Violation> {
    let set = view.before.validator_set(view.height()).cloned().unwrap_or_default();
    let candidates = |wanted| {
        let order = CallOrder::new(&view.before.chain_id(), job, &set);
        order.filter(move |(id, _)| availability_of_holder(view, job, id) == Some(wanted))
    };
    let power = candidates(Availability::Available).map(|(_, power)| power.0);
    let are_enough = reaches(power, set.total_power(), false);
    let order: Vec<_> = candidates(Availability::Available)
        .chain(candidates(Availability::Silent).filter(|_| !are_enough))
        .collect();
    let mut order = order.into_iter();
    let is_in_order = head.seats.iter().all(|seat| order.any(|(id, _)| id == seat.validator));
    let is_least = suffice(head.seats.iter(), head, false)
        && !suffice(head.seats.iter().rev().skip(1), head, false);
    let holds = is_in_order
        && is_least
        && (usize::from(head.first_call), head.total_stake.0)
            == (head.seats.len(), set.total_power());
    ensure(holds, "J2", || format!("job {job} starts with the seats {:?}", head.seats))?;
    Ok(set)
}

/// The availability of a validator at the start of a job; `None` unless it holds the model and may be called.
fn availability_of_holder(
    view: &BlockView<'_>,
    job: &JobId,
    id: &ValidatorId,
) -> Option<Availability> {
    let state = view.after();
    let mut current = view.before.validators.get(id)?.availability;
    for event in &view.applied.events {
        match event {
            Event::Called { job: called, .. } if called == job => break,
            Event::AvailabilityChanged { validator, availability } if validator == id => {
                current = *availability
            }
            _ => {}
        }
    }
    let is_holder = state.leases.get(&state.jobs.get(job)?.model_root)?.holders.contains(id);
    let is_active = state.validators.get(id)?.is_active(state.params().self_bond_min);
    (is_holder && is_active && !is_barred(view, id)).then_some(current)
}

/// Whether a seat may be in this state after the block, if it was in that of `old` before.
fn is_allowed(
    view: &BlockView<'_>,
    losses: &Losses,
    job: &JobId,
    old: Option<&Seat>,
    seat: &Seat,
) -> Result<bool, Violation> {
    use SeatState::*;
    let (head, height, params) = (view.head(job)?, view.height(), view.after().params());
    let Some(old) = old else {
        return Ok(seat.is_open()
            && seat.called == height
            && seat.deadline > height
            && !is_barred(view, &seat.validator));
    };
    let is_found_wrong =
        view.after().held_slashes.contains(&(seat.validator, height, Offence::WrongResult));
    let is_running = head.phase == Phase::Running;
    let is_wait_over = head.phase.is_end()
        && head.decided.is_some_and(|at| at.plus(params.reveal_blocks) <= height);
    let input_bytes = view.spec(job)?.input.file_bytes;
    let load = view.before.jobs.get(job).unwrap_or(head).load;
    let is_late = |answer: Answer| {
        let work = params.work(answer.fuel, input_bytes).saturating_add(load);
        seat.called.plus(params.work_blocks(work)) <= height
    };
    // A removal comes after the block's reports, and before its jobs are judged.
    let is_removed = losses.validators.contains(&seat.validator);
    Ok(match (old.state, seat.state) {
        (Open, Open | Missed | Overdue | Released) if is_removed => false,
        (Open, Dropped) if is_removed => true,
        (Open | Attested(_), Dropped) => {
            is_found_wrong && head.decided.is_none_or(|at| at == height)
        }
        (Open | Attested(_), Open | Attested(_)) if is_running && is_found_wrong => false,
        (Open, Open) => is_running && height < seat.deadline,
        (Open, Attested(_) | Declined(_)) => height <= seat.deadline,
        (Open, Missed) => height == seat.deadline,
        (Open, Overdue) => head.answer.is_some_and(is_late),
        (Open, Released) => head.answer.is_some_and(|answer| !is_late(answer)),
        (Overdue, Overdue) => !is_wait_over,
        (Overdue, Missed) => is_wait_over,
        (Overdue, Released) => true,
        (old, new) => old == new,
    })
}
