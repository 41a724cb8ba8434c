//! Invariant S6: a validator is jailed for a wrong result in the committee of a resolved job, or
//! if it has missed three of its last twenty seats and enough stake stays active without it
//! (`REFERENCE_BLOCKS`). It is jailed for the term that the rules set, and for no other reason.
//!
//! `JailTerms` follows the events of each block and keeps its own count of misses and wrong
//! results. Each jail term that it derives must equal the ledger's next `Jailed` event, and no such
//! event may be left over. "Whole set" means all validators, which vote on a job whose committee
//! disagrees.

use std::collections::{BTreeMap, BTreeSet};

use ledger::State;
use ledger::execution::SeatState;
use ledger::jobs::{JobHead, Phase};
use protocol::digest::{JobId, ValidatorId};
use protocol::events::{Event, JailCause, Level};
use protocol::units::Height;

use super::{BlockView, CheckResult, ensure};
use crate::app::Violation;

/// Number of a validator's latest seats in which misses are counted.
const MISS_WINDOW_SEATS: u32 = 20;
const MISSES_TO_JAIL: u32 = 3;
/// A validator is removed after this many wrong results within `jail_doubling_blocks`.
const WRONG_RESULTS_TO_EXPEL: usize = 3;
/// An absent validator is jailed only if the other active validators hold two thirds of the stake that is bonded
/// now, and of the stake that was bonded this many blocks ago.
const REFERENCE_BLOCKS: u64 = 1_000;

/// The bits that `JailTerms::missed` records for a seat.
const SERVED: u32 = 0;
const MISSED: u32 = 1;

/// A jail term: the validator, the cause, and the height at which the term ends.
type Term = (ValidatorId, JailCause, Height);

#[derive(Debug, Default)]
pub(super) struct JailTerms {
    /// One bit for each of a validator's last seats, the newest in the lowest bit.
    missed: BTreeMap<ValidatorId, u32>,
    /// The heights of each validator's recent wrong results.
    wrong_results: BTreeMap<ValidatorId, Vec<Height>>,
    /// The reveal windows that have opened, for jobs that have not ended.
    reveal_windows: BTreeSet<(JobId, Level)>,
    /// Jobs that the whole set votes on.
    escalated: BTreeSet<JobId>,
    /// Jobs whose committee's misses were counted when they started to wait for the whole set.
    disputed: BTreeSet<JobId>,
}

#[derive(Clone, Copy)]
enum ExpectedMessage {
    Commit,
    Reveal,
}

/// Tracks the jailed and removed validators while the events of one block are checked in order.
struct BlockTerms<'a> {
    view: &'a BlockView<'a>,
    jailed_until: BTreeMap<ValidatorId, Height>,
    exited: BTreeSet<ValidatorId>,
    /// The block's `Jailed` events that have not been matched yet.
    actual_terms: std::vec::IntoIter<Term>,
}

impl<'a> BlockTerms<'a> {
    /// The state after the block's transactions, which come before the ends of jobs.
    fn after_transactions(view: &'a BlockView<'a>) -> Self {
        let rows = || view.before.validators.iter();
        let jailed = rows().filter_map(|(id, row)| Some((*id, row.jail?.until)));
        let exited = rows().filter(|(_, row)| row.exit.is_some());
        let mut block = Self {
            view,
            jailed_until: jailed.collect(),
            exited: exited.map(|(id, _)| *id).collect(),
            actual_terms: terms_in(&view.applied.events).into_iter(),
        };
        for event in &view.applied.events {
            match event {
                Event::Unjailed { validator } => {
                    block.jailed_until.remove(validator);
                }
                Event::Tombstoned { validator, .. } => {
                    block.exited.insert(*validator);
                }
                _ => {}
            }
        }
        block
    }

    fn height(&self) -> Height {
        self.view.block.header.height
    }

    /// Checks that the next `Jailed` event has this term. A longer running term is not shortened.
    fn expect_term(&mut self, id: ValidatorId, cause: JailCause, until: Height) -> CheckResult {
        let until = self.jailed_until.get(&id).map_or(until, |known| (*known).max(until));
        let (expected, actual) = ((id, cause, until), self.actual_terms.next());
        self.jailed_until.insert(id, until);
        ensure(actual == Some(expected), "S6", || {
            format!("jailed {actual:?}, the rules say {expected:?}")
        })
    }

    /// Whether enough stake stays active if this validator is jailed (see `REFERENCE_BLOCKS`).
    /// Returns `None` if the answer differs before and after the block, because the states within
    /// the block are not known.
    fn is_dispensable(&self, id: ValidatorId) -> Option<bool> {
        let (before, height) = (self.view.before, self.height());
        let at = height.minus(REFERENCE_BLOCKS);
        let oldest = || before.blocks.first().map(|(_, block)| block);
        let reference = before.blocks.get(&at).or_else(oldest);
        let reference = reference.map_or(0, |block| u128::from(block.bonded_stake.0));
        let suffices = |state: &State| {
            let reference = reference.max(u128::from(state.bonded_stake().0));
            let active = state.active_validators().into_iter();
            let others = active.filter(|(other, _)| *other != id);
            let rest: u128 = others.map(|(_, stake)| u128::from(stake.0)).sum();
            rest * 3 >= reference * 2
        };
        let (at_start, at_end) = (suffices(before), suffices(self.view.after()));
        (at_start == at_end).then_some(at_start)
    }

    /// Whether the next `Jailed` event jails this validator for absence.
    fn is_next_absentee(&self, id: ValidatorId) -> bool {
        let next = self.actual_terms.as_slice().first();
        next.is_some_and(|(actual, cause, _)| *actual == id && *cause == JailCause::Absence)
    }
}

fn terms_in(events: &[Event]) -> Vec<Term> {
    let term = |event: &Event| match event {
        Event::Jailed { validator, cause, until } => Some((*validator, *cause, *until)),
        _ => None,
    };
    events.iter().filter_map(term).collect()
}

impl JailTerms {
    pub(super) fn check(&mut self, view: &BlockView<'_>) -> CheckResult {
        let mut block = BlockTerms::after_transactions(view);
        for event in &view.applied.events {
            match event {
                Event::Unjailed { validator } => {
                    self.missed.remove(validator);
                }
                Event::RevealWindow { job, level, .. } => {
                    self.count_misses(&mut block, *job, *level, ExpectedMessage::Commit)?;
                    self.reveal_windows.insert((*job, *level));
                }
                Event::CommitWindow { job, level: Level::WholeSet, .. } => {
                    self.count_misses(&mut block, *job, Level::Committee, ExpectedMessage::Reveal)?;
                    self.escalated.insert(*job);
                }
                // The miss may belong to a job that became disputed, which has no event of its own.
                Event::Jailed { validator, cause: JailCause::Absence, .. } => {
                    self.count_disputed(&mut block, Some(*validator))?
                }
                event => {
                    if let Some((job, phase)) = super::settlement::job_ended_by(view, event) {
                        self.count_ended(&mut block, job, phase)?;
                    }
                }
            }
        }
        self.count_disputed(&mut block, None)?;
        let unexpected = block.actual_terms.next();
        ensure(unexpected.is_none(), "S6", || {
            format!("jailed {unexpected:?}, the rules jail nobody")
        })
    }

    /// Counts the missed reveals of jobs that start to wait for the whole set. The ledger emits no
    /// event for this, so the jobs are found by their phase. If `absentee` is given, only jobs in
    /// which that validator has not revealed are counted.
    fn count_disputed(
        &mut self,
        block: &mut BlockTerms<'_>,
        absentee: Option<ValidatorId>,
    ) -> CheckResult {
        let (before, state) = (block.view.before, block.view.after());
        let was_revealing = |job| {
            let head = before.jobs.get(job);
            head.is_some_and(|head| head.phase == Phase::Reveal(Level::Committee))
        };
        // A job that escalates at once is included, because the ledger emits its `Jailed` events
        // before the `CommitWindow` of the whole set.
        let waiting = state.jobs.iter().filter(|(job, head)| {
            matches!(head.phase, Phase::Disputed | Phase::Commit(Level::WholeSet))
                && was_revealing(*job)
                && !self.escalated.contains(*job)
                && !self.disputed.contains(*job)
        });
        let involves_absentee = |(job, head): &(&JobId, &JobHead)| {
            let seats = state.seats_of(**job, head, Level::Committee);
            absentee.is_none_or(|absentee| {
                let mut committee = seats.iter().map(|(_, seat)| seat);
                committee.any(|seat| {
                    seat.validator == absentee && matches!(seat.state, SeatState::Committed(_))
                })
            })
        };
        let jobs_to_count: Vec<JobId> =
            waiting.filter(involves_absentee).map(|(job, _)| *job).collect();
        for job in jobs_to_count {
            self.count_misses(block, job, Level::Committee, ExpectedMessage::Reveal)?;
            self.disputed.insert(job);
        }
        Ok(())
    }

    /// Counts the misses, wrong results and served seats of a job that ends. Its last window closes with it.
    fn count_ended(&mut self, block: &mut BlockTerms<'_>, job: JobId, phase: Phase) -> CheckResult {
        let level = if self.escalated.remove(&job) { Level::WholeSet } else { Level::Committee };
        let expected = if self.reveal_windows.contains(&(job, level)) {
            ExpectedMessage::Reveal
        } else {
            ExpectedMessage::Commit
        };
        self.count_misses(block, job, level, expected)?;
        let head = head_of(block, job)?;
        if phase == Phase::Resolved {
            self.count_wrong_results(block, job, head)?;
        }
        let reveals_were_due = self.reveal_windows.remove(&(job, Level::Committee));
        self.reveal_windows.remove(&(job, Level::WholeSet));
        for seat in super::seats::seats_of(block.view.after(), job, head) {
            let has_served = match seat.state {
                SeatState::Open | SeatState::NoShow => false,
                // A commit is enough if the job ended before reveals were due.
                SeatState::Committed(_) => !reveals_were_due,
                _ => true,
            };
            if has_served {
                self.record_seat(block, seat.validator, SERVED)?;
            }
        }
        Ok(())
    }

    /// Counts wrong results in the committee. Each repeat doubles the jail term; the third wrong result within
    /// `jail_doubling_blocks` removes the validator.
    fn count_wrong_results(
        &mut self,
        block: &mut BlockTerms<'_>,
        job: JobId,
        head: &JobHead,
    ) -> CheckResult {
        let (state, height) = (block.view.after(), block.height());
        let params = state.params();
        let oldest = height.minus(params.jail_doubling_blocks);
        for (_, seat) in state.seats_of(job, head, Level::Committee) {
            if seat.answer().is_none() || seat.answer() == head.answer {
                continue;
            }
            let id = seat.validator;
            let heights = self.wrong_results.entry(id).or_default();
            heights.retain(|at| *at >= oldest);
            heights.push(height);
            let count = heights.len().min(WRONG_RESULTS_TO_EXPEL);
            heights.drain(..heights.len() - count);
            let until = height.plus(params.jail_wrong_blocks << (count - 1));
            block.expect_term(id, JailCause::WrongResult, until)?;
            if count == WRONG_RESULTS_TO_EXPEL {
                block.exited.insert(id);
                let row = state.validators.get(&id);
                ensure(row.is_some_and(|row| row.exit.is_some()), "S6", || {
                    format!("{id} gave {count} wrong results and has not been removed")
                })?;
            }
        }
        Ok(())
    }

    /// Counts the misses of a window that closes.
    fn count_misses(
        &mut self,
        block: &mut BlockTerms<'_>,
        job: JobId,
        level: Level,
        expected: ExpectedMessage,
    ) -> CheckResult {
        // `count_disputed` has already counted the committee of a disputed job.
        if level == Level::Committee && self.disputed.remove(&job) {
            return Ok(());
        }
        let head = head_of(block, job)?;
        for (_, seat) in block.view.after().seats_of(job, head, level) {
            let has_missed = match expected {
                ExpectedMessage::Commit => matches!(seat.state, SeatState::Open),
                ExpectedMessage::Reveal => matches!(seat.state, SeatState::Committed(_)),
            };
            if has_missed {
                self.record_seat(block, seat.validator, MISSED)?;
            }
        }
        Ok(())
    }

    /// Adds a seat to its validator's record; `outcome` is `SERVED` or `MISSED`. The third miss in
    /// twenty seats clears the record and jails the validator, if its stake is dispensable. Seats
    /// of jailed or removed validators do not count.
    fn record_seat(
        &mut self,
        block: &mut BlockTerms<'_>,
        id: ValidatorId,
        outcome: u32,
    ) -> CheckResult {
        if block.jailed_until.contains_key(&id) || block.exited.contains(&id) {
            return Ok(());
        }
        let record = self.missed.entry(id).or_default();
        *record = (*record << 1 | outcome) & ((1 << MISS_WINDOW_SEATS) - 1);
        if outcome == SERVED || record.count_ones() < MISSES_TO_JAIL {
            return Ok(());
        }
        *record = 0;
        // If the rule cannot be evaluated, the ledger's decision is accepted.
        if !block.is_dispensable(id).unwrap_or_else(|| block.is_next_absentee(id)) {
            return Ok(());
        }
        let params = block.view.after().params();
        let until = block.height().plus(params.jail_absence_blocks);
        block.expect_term(id, JailCause::Absence, until)
    }
}

fn head_of<'a>(block: &BlockTerms<'a>, job: JobId) -> Result<&'a JobHead, Violation> {
    let head = block.view.after().jobs.get(&job);
    head.ok_or_else(|| Violation::new("J1", format!("the ledger has no record of job {job}")))
}
