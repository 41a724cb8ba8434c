//! Invariants of jobs and their seats:
//!
//! - J2: calls follow the job's order and the validator set of its start, and suffice for a result.
//!   Validators with a held slash come after the other available ones.
//! - J3: a seat changes its state only as the rules allow, and in time.
//! - J5: no node sends two answers for a job, or one that is not durable.
//! - J6: a job is final exactly when an answer has enough stake, and fails only when nobody is left. If
//!   the answers differed, it names the sides.
//! - J7: no wrong answer is final.
//! - J9: no honest node reveals a trace before the job is final.
//! - J10: the records of ended jobs leave the state.

use std::collections::{BTreeMap, BTreeSet};

use palisade_ledger::State;
use palisade_ledger::jobs::{JobHead, JobPhase, Seat, SeatState};
use palisade_ledger::staking::ExitReason;
use palisade_protocol::attestation::Answer;
use palisade_protocol::call_order::CallOrder;
use palisade_protocol::digest::{JobId, ValidatorId};
use palisade_protocol::events::{Availability, Event, FailCode};
use palisade_protocol::job::{Blame, DeclineReason};
use palisade_protocol::params::Access;
use palisade_protocol::validators::ValidatorSet;

use super::members::MemberLosses;
use super::{BlockView, CheckResult, ensure, is_majority, is_quorum, powers};
use crate::app::Violation;
use crate::ledger_app::sandbox::correct_result;

#[derive(Debug, Default)]
pub(in crate::ledger_app) struct Jobs {
    /// The validator set at the start of each running job.
    sets: BTreeMap<JobId, ValidatorSet>,
    /// The answer that each node has sent for each job, in any of its processes.
    sent: BTreeMap<(usize, JobId), Answer>,
}

/// Tells whether some power is enough of the total: [`is_quorum`] or [`is_majority`].
type PowerRule = fn(Access, u64, u64) -> bool;

/// The groups of holders from which a first call is made, in their order.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HolderGroup {
    Available,
    /// Available, with a held slash.
    Offender,
    Silent,
}

/// Whether these seats make an answer final.
fn is_enough_stake<'a>(
    view: &BlockView<'_>,
    seats: impl Iterator<Item = &'a Seat>,
    head: &JobHead,
    rule: PowerRule,
) -> bool {
    reaches(view.access(), seats.map(|seat| seat.stake.0), head.total_stake.0, rule)
}

fn reaches(access: Access, powers: impl Iterator<Item = u64>, total: u64, rule: PowerRule) -> bool {
    let (count, stake) = powers.fold((0, 0), |(count, stake), power| (count + 1, stake + power));
    if count > 1 { rule(access, stake, total) } else { 3 * stake > 2 * total }
}

pub(super) const ENDED_FOR_UPGRADE: JobPhase = JobPhase::Failed(FailCode::Upgrade);

pub(super) fn is_last_before_upgrade(view: &BlockView<'_>) -> bool {
    view.after().protocol() > view.before.protocol()
}

/// Checks J7.
pub(super) fn check_results(view: &BlockView<'_>) -> CheckResult {
    for event in &view.applied.events {
        if let Event::Final { job, answer, .. } = event {
            ensure(*answer == correct_result(job, view.spec(job)?).answer, "J7", || {
                format!("job {job} is final with a wrong answer")
            })?;
        }
    }
    Ok(())
}

/// How a job without a result ends, and what it is blamed for.
pub(super) fn end_without_result(access: Access, head: &JobHead) -> (JobPhase, Option<Blame>) {
    use DeclineReason::{CpuLimit, Crashed, InputMissing, MemoryLimit, SandboxViolation};
    let declined = |reason| {
        let seats = head.seats.iter().filter(|seat| seat.state == SeatState::Declined(reason));
        seats.map(|seat| seat.stake.0).sum::<u64>()
    };
    let aborted: u64 =
        [CpuLimit, MemoryLimit, SandboxViolation, Crashed].map(declined).iter().sum();
    let (code, blame) = if is_quorum(access, aborted, head.total_stake.0) {
        (FailCode::RunAborted, Some(Blame::Run))
    } else if is_quorum(access, aborted + declined(InputMissing), head.total_stake.0) {
        (FailCode::InputMissing, Some(Blame::Input))
    } else {
        (FailCode::NotAttested, None)
    };
    (JobPhase::Failed(code), blame)
}

/// Whether a validator gets no seat in this block.
fn is_barred(view: &BlockView<'_>, id: &ValidatorId) -> bool {
    match view.after().validators.get(id).and_then(|row| row.exit) {
        Some(ExitReason::Removed | ExitReason::Tombstoned(_)) => true,
        Some(ExitReason::Gone) => view.access() == Access::Members,
        None => false,
    }
}

/// Whether a slash is held against a validator during the calls of this block. Slashes are executed after them.
fn is_offender(view: &BlockView<'_>, id: &ValidatorId) -> bool {
    let is_slash =
        |event: &Event| matches!(event, Event::Slashed { validator, .. } if validator == id);
    view.after().held_slashes_of(id).next().is_some() || view.applied.events.iter().any(is_slash)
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

    pub(super) fn check(&mut self, view: &BlockView<'_>, losses: &MemberLosses) -> CheckResult {
        let state = view.after();
        let height = view.height();
        for (job, head) in state.jobs.iter() {
            let before = view.before.jobs.get(job);
            let params = state.params();
            let kept =
                if head.seats.is_empty() { params.reveal_blocks } else { params.job_record_blocks };
            let is_needed = head.phase == JobPhase::Final && height < head.due;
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
                None => self.check_running(view, job, head)?,
            }
        }
        ensure(state.requests.len() == state.jobs.len(), "J10", || {
            "a request outlives its job".to_owned()
        })
    }

    /// Checks a job that has started or was running in this block.
    fn check_running(&mut self, view: &BlockView<'_>, job: &JobId, head: &JobHead) -> CheckResult {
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

        check_later_calls(view, job, head, &set)?;

        let answers: BTreeSet<Answer> = head.seats.iter().filter_map(Seat::answer).collect();
        let rule: PowerRule = if answers.len() > 1 { is_majority } else { is_quorum };
        let is_everyone_called =
            set.members().iter().all(|it| ids.contains(&it.id) || is_barred(view, &it.id));
        let was_open = |seat: &Seat| {
            matches!(seat.state, SeatState::Open | SeatState::Overdue | SeatState::Released)
        };
        let is_nobody_left = is_everyone_called && !head.seats.iter().any(was_open);
        // Once nobody is left, the rule for uncontested jobs applies again.
        let wins = |answer: &Answer| {
            let attesters = head.seats.iter().filter(|seat| seat.answer() == Some(*answer));
            is_enough_stake(view, attesters, head, if is_nobody_left { is_quorum } else { rule })
        };
        let winner = answers.iter().copied().find(wins);
        let expected = match winner {
            Some(_) => JobPhase::Final,
            None if is_nobody_left => end_without_result(view.access(), head).0,
            None if is_last_before_upgrade(view) => ENDED_FOR_UPGRADE,
            None => JobPhase::Running,
        };
        ensure((head.phase, head.answer) == (expected, winner), "J6", || {
            format!("job {job} is {:?}, the rules say {expected:?} with {winner:?}", head.phase)
        })?;
        check_disagreement(view, job, head, &answers)?;

        if head.phase == JobPhase::Running {
            let can_win = |answer: Option<Answer>| {
                let counts =
                    |seat: &&Seat| seat.is_open() || answer.is_some() && seat.answer() == answer;
                is_enough_stake(view, head.seats.iter().filter(counts), head, rule)
            };
            let has_prospect = can_win(None) || answers.into_iter().map(Some).any(can_win);
            let is_excused = is_everyone_called || head.waits_for_capacity;
            ensure(has_prospect || is_excused, "J2", || {
                format!("the seats of job {job} cannot give a result, and no others are called")
            })?;
            self.sets.insert(*job, set);
        }
        Ok(())
    }
}

/// Checks that a job names the validators behind each answer exactly if it has failed with several.
fn check_disagreement(
    view: &BlockView<'_>,
    job: &JobId,
    head: &JobHead,
    answers: &BTreeSet<Answer>,
) -> CheckResult {
    let side = |answer: &Answer| -> Vec<ValidatorId> {
        let seats = head.seats.iter().filter(|seat| seat.answer() == Some(*answer));
        seats.map(|seat| seat.validator).collect()
    };
    let has_disagreed = answers.len() > 1
        && matches!(head.phase, JobPhase::Failed(_))
        && head.phase != ENDED_FOR_UPGRADE;
    let expected = has_disagreed.then(|| answers.iter().map(side).collect::<Vec<_>>());
    let named = view.applied.events.iter().find_map(|event| match event {
        Event::Disagreed { job: failed, sides } if failed == job => Some(sides),
        _ => None,
    });
    ensure(named == expected.as_ref(), "J6", || {
        format!("job {job} names the sides {named:?}, the rules say {expected:?}")
    })
}

/// Checks that an offender gets a later seat only once all other available validators have one.
fn check_later_calls(
    view: &BlockView<'_>,
    job: &JobId,
    head: &JobHead,
    set: &ValidatorSet,
) -> CheckResult {
    let mut later = head.seats.iter().skip(head.first_call.into());
    if !later.any(|seat| seat.called == view.height() && is_offender(view, &seat.validator)) {
        return Ok(());
    }
    let is_preferred = |id: &ValidatorId| {
        let row = view.after().validators.get(id);
        row.is_some_and(|row| row.is_active() && row.availability == Availability::Available)
            && view.before.is_member(id)
            && !is_offender(view, id)
    };
    let ids = set.members().iter().map(|member| member.id);
    let passed_over: Vec<_> =
        ids.filter(|id| is_preferred(id) && head.seat(id).is_none()).collect();
    ensure(passed_over.is_empty(), "J2", || {
        format!("job {job} calls an offender before {passed_over:?}")
    })
}

/// Checks the seats of a job that has just started, and returns its validator set.
fn check_first_call(
    view: &BlockView<'_>,
    job: &JobId,
    head: &JobHead,
) -> Result<ValidatorSet, Violation> {
    let set = view.before.validator_set(view.height()).cloned().unwrap_or_default();
    let mut order = Vec::new();
    for group in [HolderGroup::Available, HolderGroup::Offender, HolderGroup::Silent] {
        let all = CallOrder::new(&view.before.chain_id(), job, &set);
        let mut holders: Vec<_> =
            all.filter(|(id, _)| group_of_holder(view, job, id) == Some(group)).collect();
        holders.sort_by_key(|(id, _)| is_slow_member(view, id));
        order.extend(holders);
        let powers = order.iter().map(|(_, power)| power.0);
        if reaches(view.access(), powers, set.total_power(), is_quorum) {
            break;
        }
    }
    let mut order = order.into_iter();
    let is_in_order = head.seats.iter().all(|seat| order.any(|(id, _)| id == seat.validator));
    let is_least = is_enough_stake(view, head.seats.iter(), head, is_quorum)
        && !is_enough_stake(view, head.seats.iter().rev().skip(1), head, is_quorum);
    let holds = is_in_order
        && is_least
        && (usize::from(head.first_call), head.total_stake.0)
            == (head.seats.len(), set.total_power());
    ensure(holds, "J2", || format!("job {job} starts with the seats {:?}", head.seats))?;
    Ok(set)
}

/// Whether a validator of a members' chain comes last in its group, because it has missed a turn.
fn is_slow_member(view: &BlockView<'_>, id: &ValidatorId) -> bool {
    let absence = view.after().validators.get(id).and_then(|row| row.absence);
    view.access() == Access::Members
        && view.before.protocol() > 1
        && absence.is_some_and(|absence| view.before.head().time_ms < absence.until_ms())
}

/// The group of a validator at the start of a job; `None` unless it holds the model and may be called.
fn group_of_holder(view: &BlockView<'_>, job: &JobId, id: &ValidatorId) -> Option<HolderGroup> {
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
    let is_holder = state.models.get(&state.jobs.get(job)?.model_root)?.holders.contains(id);
    let is_active = powers::of(view, id) > 0 && !is_barred(view, id);
    match current {
        _ if !is_holder || !is_active => None,
        Availability::Available if is_offender(view, id) => Some(HolderGroup::Offender),
        Availability::Available => Some(HolderGroup::Available),
        Availability::Silent => Some(HolderGroup::Silent),
        Availability::Unavailable(_) => None,
    }
}

/// Whether a seat may be in this state after the block, if it was in that of `old` before.
fn is_allowed(
    view: &BlockView<'_>,
    losses: &MemberLosses,
    job: &JobId,
    old: Option<&Seat>,
    seat: &Seat,
) -> Result<bool, Violation> {
    use SeatState::*;
    let head = view.head(job)?;
    let height = view.height();
    let params = view.after().params();
    let is_released_for_upgrade = seat.state == Released && head.phase == ENDED_FOR_UPGRADE;
    let Some(old) = old else {
        return Ok((seat.is_open() || is_released_for_upgrade)
            && seat.called == height
            && seat.deadline > height
            && !is_barred(view, &seat.validator));
    };
    let is_running = head.phase == JobPhase::Running;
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
        (Open, Open) => is_running && height < seat.deadline,
        (Open, Attested(_) | Declined(_)) => height <= seat.deadline,
        (Open, Missed) => height == seat.deadline,
        (Open, Overdue) => head.answer.is_some_and(is_late),
        (Open, Released) if is_released_for_upgrade => true,
        (Open, Released) => head.answer.is_some_and(|answer| !is_late(answer)),
        (Overdue, Overdue) => !is_wait_over,
        (Overdue, Missed) => is_wait_over,
        (Overdue, Released) => true,
        (old, new) => old == new,
    })
}
