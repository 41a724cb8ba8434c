//! Invariants of the committee seats of jobs, by their names in docs/simulator.md:
//!
//! - J1 (not listed there): reported if a check cannot find a record of a job that it needs.
//! - J2: the committee is drawn from the candidate list that was frozen earlier.
//! - J3: commits and reveals are accepted only within their windows.
//! - J5: no two honest seats use the same salt.
//! - J6: a job ends in the phase that the messages of its seats require.
//! - J7: a wrong result wins only if all seats that revealed are byzantine.
//!
//! "Whole set" means all candidates of a job, which vote on the result if its committee disagrees.

use std::collections::BTreeMap;

use ledger::State;
use ledger::execution::{Seat, SeatState};
use ledger::jobs::{CandidateList, JobAnswer, JobHead, Phase};
use protocol::beacon;
use protocol::committee_draw::{committee_seed, draw};
use protocol::digest::{Digest, JobId, ValidatorId};
use protocol::events::{Event, FailCode, Level};
use protocol::job::SeatRef;
use protocol::units::Height;

use super::{BlockView, CheckResult, ensure};
use crate::app::Violation;

/// A commit or reveal window. Messages are accepted from the block after `opened` through `closes`.
#[derive(Clone, Copy, Debug)]
struct Window {
    opened: Height,
    closes: Height,
}

#[derive(Debug, Default)]
struct JobRecord {
    /// The candidates for the committee, and the height at which that list was frozen.
    frozen: Option<(Height, CandidateList)>,
    commit_windows: BTreeMap<Level, Window>,
    reveal_windows: BTreeMap<Level, Window>,
}

#[derive(Debug, Default)]
pub(in crate::ledger_app) struct Seats {
    jobs: BTreeMap<JobId, JobRecord>,
    salts: BTreeMap<Digest, SeatRef>,
}

fn missing(job: JobId) -> Violation {
    Violation::new("J1", format!("the ledger has no record of job {job}"))
}

impl Seats {
    /// Checks invariant J5: no two honest seats use the same salt in their commits.
    pub(in crate::ledger_app) fn check_salt(&mut self, seat: SeatRef, salt: Digest) -> CheckResult {
        let first = *self.salts.entry(salt).or_insert(seat);
        ensure(first == seat, "J5", || format!("{first:?} and {seat:?} commit with the same salt"))
    }

    pub(super) fn check(&mut self, view: &BlockView<'_>) -> CheckResult {
        self.check_candidate_lists(view)?;
        for event in &view.applied.events {
            self.check_event(view, event)?;
        }
        Ok(())
    }

    /// Checks that each candidate list equals the active validators at the end of the block that
    /// freezes it, and never changes afterwards.
    fn check_candidate_lists(&mut self, view: &BlockView<'_>) -> CheckResult {
        let (state, height) = (view.after(), view.block.header.height);
        for (job, list) in state.candidate_lists.iter() {
            let frozen = &mut self.jobs.entry(*job).or_default().frozen;
            if let Some((_, first)) = frozen {
                ensure(first == list, "J2", || format!("the frozen list of job {job} changes"))?;
                continue;
            }
            let members = list.members.iter();
            let listed: Vec<_> = members.map(|m| (m.validator, m.stake)).collect();
            ensure(listed == state.active_validators(), "J2", || {
                format!("the frozen list of job {job} is not the active set")
            })?;
            *frozen = Some((height, list.clone()));
        }
        Ok(())
    }

    fn check_event(&mut self, view: &BlockView<'_>, event: &Event) -> CheckResult {
        let height = view.block.header.height;
        match event {
            Event::CommitWindow { job, level, closes, .. } => {
                let (opened, closes) = (height, *closes);
                let windows = &mut self.jobs.entry(*job).or_default().commit_windows;
                windows.insert(*level, Window { opened, closes });
                Ok(())
            }
            Event::RevealWindow { job, level, closes, .. } => {
                let (opened, closes) = (height, *closes);
                let windows = &mut self.jobs.entry(*job).or_default().reveal_windows;
                windows.insert(*level, Window { opened, closes });
                Ok(())
            }
            Event::Assigned { job, attempt, seats } => self.check_draw(view, *job, *attempt, seats),
            Event::Committed { job, seat, .. } | Event::Declined { job, seat, .. } => {
                self.check_window(view, *job, *seat, "commit")
            }
            Event::Revealed { job, seat, .. } => self.check_window(view, *job, *seat, "reveal"),
            _ => self.check_job_end(view, event),
        }
    }

    /// Checks that the message of a seat was accepted within its window. `step` is "commit" or "reveal".
    fn check_window(&self, view: &BlockView<'_>, job: JobId, seat: u16, step: &str) -> CheckResult {
        let height = view.block.header.height;
        let seat_ref = SeatRef {
            job,
            // The ledger never makes a second attempt.
            attempt: 0,
            seat,
        };
        let row = view.after().seats.get(&seat_ref).ok_or_else(|| missing(job))?;
        let record = self.jobs.get(&job).ok_or_else(|| missing(job))?;
        let (commits, reveals) = (&record.commit_windows, &record.reveal_windows);
        let windows = if step == "commit" { commits } else { reveals };
        let is_open = windows
            .get(&row.level)
            .is_some_and(|window| window.opened < height && height <= window.closes);
        // The commit window closes early when the reveal window opens.
        let is_closed_early = step == "commit" && reveals.contains_key(&row.level);
        ensure(is_open && !is_closed_early, "J3", || {
            format!("{step} of seat {seat} of job {job} accepted outside its window, at {height}")
        })
    }

    /// Checks that the committee equals a draw from the frozen list with this block's randomness
    /// beacon, and that the list was frozen at least `draw_delay_blocks` earlier.
    fn check_draw(
        &self,
        view: &BlockView<'_>,
        job: JobId,
        attempt: u32,
        seats: &[ValidatorId],
    ) -> CheckResult {
        let frozen = self.jobs.get(&job).and_then(|record| record.frozen.as_ref());
        let (frozen_at, list) = frozen.ok_or_else(|| missing(job))?;
        let header = &view.block.header;
        let delay = view.after().params().draw_delay_blocks;
        ensure(frozen_at.plus(delay) <= header.height, "J2", || {
            format!("job {job} is frozen at {frozen_at} and drawn at {}", header.height)
        })?;
        let head = view.after().jobs.get(&job).ok_or_else(|| missing(job))?;
        let seed = committee_seed(&view.after().chain_id(), &beacon_of(view)?, &job, attempt);
        let members: Vec<_> = list
            .members
            .iter()
            .filter(|member| member.eligible)
            .map(|m| (m.validator, m.stake.0))
            .collect();
        let expected = draw(&seed, &members, head.k);
        ensure(expected == seats, "J2", || {
            format!("job {job} has committee {seats:?}, its frozen list gives {expected:?}")
        })
    }

    fn check_job_end(&mut self, view: &BlockView<'_>, event: &Event) -> CheckResult {
        let job = match event {
            Event::Settled { job, .. }
            | Event::Resolved { job, .. }
            | Event::Ambiguous { job }
            | Event::Expired { job }
            | Event::Failed { job, .. } => *job,
            _ => return Ok(()),
        };
        let state = view.after();
        let head = state.jobs.get(&job).ok_or_else(|| missing(job))?;
        let record = self.jobs.remove(&job).unwrap_or_default();
        let expected = expected_end(state, job, head, &record);
        ensure(head.phase == expected, "J6", || {
            format!("job {job} ends as {:?}, the rules say {expected:?}", head.phase)
        })?;
        self.check_result(view, job, head)
    }

    /// Checks that the result of a job is correct, unless all seats that revealed are byzantine.
    fn check_result(&self, view: &BlockView<'_>, job: JobId, head: &JobHead) -> CheckResult {
        let (Some(answer), Phase::Settled | Phase::Resolved) = (head.answer, head.phase) else {
            return Ok(());
        };
        let state = view.after();
        let request = state.requests.get(&job).ok_or_else(|| missing(job))?;
        let correct = view.facts.correct_result(&request.spec);
        let is_correct = answer.result_root == correct.result_root && answer.fuel == correct.fuel;
        let honest_seat =
            |seat: &Seat| seat.answer().is_some() && view.facts.is_honest(&seat.validator);
        let seats = seats_of(state, job, head);
        ensure(is_correct || !seats.iter().any(honest_seat), "J7", || {
            format!("job {job} ends with a wrong result although an honest seat revealed")
        })
    }
}

/// All seats of a job: those of the committee, then those of the whole set.
pub(super) fn seats_of(state: &State, job: JobId, head: &JobHead) -> Vec<Seat> {
    let levels = [Level::Committee, Level::WholeSet];
    let seats_at = |level| state.seats_of(job, head, level);
    levels.into_iter().flat_map(seats_at).map(|(_, seat)| seat).collect()
}

/// How a job must end, given the messages of its seats.
fn expected_end(state: &State, job: JobId, head: &JobHead, record: &JobRecord) -> Phase {
    let seats = seats_of(state, job, head);
    let seats_at = |level: Level| seats.iter().filter(move |seat| seat.level == level);
    let quorum = usize::from(head.k).saturating_mul(2).div_ceil(3);
    let count = |predicate: fn(&SeatState) -> bool| {
        seats_at(Level::Committee).filter(|seat| predicate(&seat.state)).count()
    };
    if !record.reveal_windows.contains_key(&Level::Committee) {
        let unavailable = count(|state| matches!(state, SeatState::Unavailable));
        let declined = count(|state| matches!(state, SeatState::Declined(_)));
        return if unavailable >= quorum {
            Phase::Failed(FailCode::InputUnavailable)
        } else if declined >= quorum {
            Phase::Failed(FailCode::Declined)
        } else {
            Phase::Expired
        };
    }
    let answers: Vec<JobAnswer> = seats_at(Level::Committee).filter_map(Seat::answer).collect();
    let first = answers.first().copied();
    if answers.iter().all(|answer| Some(*answer) == first) {
        return if answers.len() >= quorum {
            Phase::Settled
        } else {
            Phase::Failed(FailCode::NoQuorum)
        };
    }
    // The results differ. The job ends as `Ambiguous` if no answer wins, or if it waited too long
    // for its escalation. Without further candidates to ask, the committee's seats decide alone.
    let was_escalated = record.commit_windows.contains_key(&Level::WholeSet);
    let Some(decided) = decided_answer(&seats)
        .filter(|_| was_escalated || !has_more_candidates(state, job, record))
    else {
        return Phase::Ambiguous;
    };
    let wrong = answers.iter().filter(|answer| **answer != decided).count();
    // If most of the committee's reveals are wrong, the ledger assumes a fault of the engine.
    if wrong * 2 > answers.len() { Phase::Failed(FailCode::CohortFrozen) } else { Phase::Resolved }
}

/// Whether an escalation would add seats: the frozen list has a validator without a seat that is
/// not barred from this model and engine (`ledger::jobs::Cohort::refuted`).
fn has_more_candidates(state: &State, job: JobId, record: &JobRecord) -> bool {
    let (Some(head), Some(request)) = (state.jobs.get(&job), state.requests.get(&job)) else {
        return false;
    };
    let cohort = (request.spec.model_root(), request.spec.engine);
    let refuted = state.cohorts.get(&cohort).map(|cohort| &cohort.refuted);
    let mut members = record.frozen.iter().flat_map(|(_, list)| &list.members);
    members.any(|member| {
        let has_seat = head.seats.iter().any(|seat| seat.validator == member.validator);
        !has_seat && refuted.is_none_or(|refuted| !refuted.contains(&member.validator))
    })
}

/// The answer that holds more than two thirds of the stake of all seats, if there is one.
fn decided_answer(seats: &[Seat]) -> Option<JobAnswer> {
    let mut weights: BTreeMap<JobAnswer, u128> = BTreeMap::new();
    let mut total = 0;
    for seat in seats {
        total += u128::from(seat.stake.0);
        if let Some(answer) = seat.answer() {
            *weights.entry(answer).or_default() += u128::from(seat.stake.0);
        }
    }
    let found = weights.into_iter().find(|(_, weight)| weight * 3 > total * 2);
    found.map(|(answer, _)| answer)
}

/// The beacon of a block, from the proof in its header and the previous beacon.
fn beacon_of(view: &BlockView<'_>) -> Result<Digest, Violation> {
    let (header, chain) = (&view.block.header, view.before.chain_id());
    let previous = view.before.beacon();
    let alpha = beacon::alpha(&chain, header.height, &previous);
    let row = view.before.validators.get(&header.builder);
    let output = row
        .and_then(|row| row.vrf_pk.verify(alpha.as_ref(), &header.proof).ok())
        .ok_or_else(|| Violation::new("J2", "the block's beacon proof is invalid"))?;
    Ok(beacon::next(&previous, &output))
}
