//! Invariant S6: a validator is jailed at the block in which it has missed three of its last twenty seats
//! or has given a wrong result, for the rule's term, and for no other reason.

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
/// Wrong results within the doubling window for which a validator is removed.
const WRONG_RESULTS_TO_EXPEL: usize = 3;
/// An absent validator is jailed only if the other active validators hold two thirds of the stake that is bonded
/// now, and of the stake that was bonded this many blocks ago.
const REFERENCE_BLOCKS: u64 = 1_000;

/// A jail term: the validator, the cause, and the height at which the term ends.
type Term = (ValidatorId, JailCause, Height);

#[derive(Debug, Default)]
pub(super) struct JailTerms {
    /// The last seats of each validator, the newest in the lowest bit; 1 is a miss.
    missed: BTreeMap<ValidatorId, u32>,
    wrong: BTreeMap<ValidatorId, Vec<Height>>,
    /// Reveal windows that have opened.
    opened: BTreeSet<(JobId, Level)>,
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

/// Jail terms and exits within a block, whose jobs end one after the other.
struct BlockTerms<'a> {
    view: &'a BlockView<'a>,
    jailed_until: BTreeMap<ValidatorId, Height>,
    exited: BTreeSet<ValidatorId>,
    actual_terms: std::vec::IntoIter<Term>,
}

impl<'a> BlockTerms<'a> {
    /// The state after the block's transactions, which come before the ends of jobs.
    fn after_transactions(view: &'a BlockView<'a>) -> Self {
        let rows = || view.before.validators.iter();
        let jailed = rows().filter_map(|(id, row)| Some((*id, row.jail?.until)));
        let out = rows().filter(|(_, row)| row.exit.is_some());
        let mut block = Self {
            view,
            jailed_until: jailed.collect(),
            exited: out.map(|(id, _)| *id).collect(),
            actual_terms: terms(&view.applied.events).into_iter(),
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

    /// Checks that this is the next jail term in the ledger's events.
    fn expect_term(&mut self, id: ValidatorId, cause: JailCause, until: Height) -> CheckResult {
        let until = self
            .jailed_until
            .get(&id)
            .map_or(until, |known| (*known).max(until));
        let (rule, found) = ((id, cause, until), self.actual_terms.next());
        self.jailed_until.insert(id, until);
        ensure(found == Some(rule), "S6", || {
            format!("jailed {found:?}, the rules say {rule:?}")
        })
    }

    /// Whether enough stake is active without this validator. `None` if the answer changes within the
    /// block, whose intermediate states are not known.
    fn is_dispensable(&self, id: ValidatorId) -> Option<bool> {
        let (before, height) = (self.view.before, self.height());
        let at = height.minus(REFERENCE_BLOCKS);
        let first = || before.blocks.first().map(|(_, block)| block);
        let reference = before.blocks.get(&at).or_else(first);
        let reference = reference.map_or(0, |block| u128::from(block.bonded_stake.0));
        let suffices = |state: &State| {
            let reference = reference.max(u128::from(state.bonded_stake().0));
            let active = state.active_validators().into_iter();
            let others = active.filter(|(other, _)| *other != id);
            let rest: u128 = others.map(|(_, stake)| u128::from(stake.0)).sum();
            rest * 3 >= reference * 2
        };
        let (first, last) = (suffices(before), suffices(self.view.after()));
        (first == last).then_some(first)
    }

    fn is_next(&self, id: ValidatorId) -> bool {
        let next = self.actual_terms.as_slice().first();
        next.is_some_and(|(found, cause, _)| *found == id && *cause == JailCause::Absence)
    }
}

fn terms(events: &[Event]) -> Vec<Term> {
    let term = |event: &Event| match event {
        Event::Jailed {
            validator,
            cause,
            until,
        } => Some((*validator, *cause, *until)),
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
                    self.opened.insert((*job, *level));
                }
                Event::CommitWindow {
                    job,
                    level: Level::WholeSet,
                    ..
                } => {
                    self.count_misses(&mut block, *job, Level::Committee, ExpectedMessage::Reveal)?;
                    self.escalated.insert(*job);
                }
                Event::Jailed {
                    validator,
                    cause: JailCause::Absence,
                    ..
                } => self.count_disputed(&mut block, Some(*validator))?,
                event => {
                    if let Some((job, phase)) = super::settlement::end(view, event) {
                        self.count_ended(&mut block, job, phase)?;
                    }
                }
            }
        }
        self.count_disputed(&mut block, None)?;
        let more = block.actual_terms.next();
        ensure(more.is_none(), "S6", || {
            format!("jailed {more:?}, the rules jail nobody")
        })
    }

    /// Counts the misses of jobs that start to wait for the whole set. No event shows this, only their phase.
    /// With `of`, counts only jobs in which this validator has not revealed.
    fn count_disputed(
        &mut self,
        block: &mut BlockTerms<'_>,
        of: Option<ValidatorId>,
    ) -> CheckResult {
        let (before, state) = (block.view.before, block.view.after());
        let revealed = |job| {
            let head = before.jobs.get(job);
            head.is_some_and(|head| head.phase == Phase::Reveal(Level::Committee))
        };
        let waits = state.jobs.iter().filter(|(job, head)| {
            matches!(head.phase, Phase::Disputed | Phase::Commit(Level::WholeSet))
                && revealed(*job)
                && !self.escalated.contains(*job)
                && !self.disputed.contains(*job)
        });
        let concerns = |(job, head): &(&JobId, &JobHead)| {
            let seats = state.seats_of(**job, head, Level::Committee);
            of.is_none_or(|of| {
                let mut silent = seats.iter().map(|(_, seat)| seat);
                silent.any(|seat| {
                    seat.validator == of && matches!(seat.state, SeatState::Committed(_))
                })
            })
        };
        let begun: Vec<JobId> = waits.filter(concerns).map(|(job, _)| *job).collect();
        for job in begun {
            self.count_misses(block, job, Level::Committee, ExpectedMessage::Reveal)?;
            self.disputed.insert(job);
        }
        Ok(())
    }

    /// Counts the misses, wrong results and served seats of a job that ends. Its last window closes with it.
    fn count_ended(&mut self, block: &mut BlockTerms<'_>, job: JobId, phase: Phase) -> CheckResult {
        let level = if self.escalated.remove(&job) {
            Level::WholeSet
        } else {
            Level::Committee
        };
        let expected = if self.opened.contains(&(job, level)) {
            ExpectedMessage::Reveal
        } else {
            ExpectedMessage::Commit
        };
        self.count_misses(block, job, level, expected)?;
        let head = head_of(block, job)?;
        if phase == Phase::Resolved {
            self.count_wrong_results(block, job, head)?;
        }
        let revealed = self.opened.remove(&(job, Level::Committee));
        self.opened.remove(&(job, Level::WholeSet));
        for seat in super::seats::seats_of(block.view.after(), job, head) {
            let has_served = match seat.state {
                SeatState::Open | SeatState::NoShow => false,
                SeatState::Committed(_) => !revealed,
                _ => true,
            };
            if has_served {
                self.record_seat(block, seat.validator, 0)?;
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
            let times = self.wrong.entry(id).or_default();
            times.retain(|at| *at >= oldest);
            times.push(height);
            let count = times.len().min(WRONG_RESULTS_TO_EXPEL);
            times.drain(..times.len() - count);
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
        if level == Level::Committee && self.disputed.remove(&job) {
            return Ok(());
        }
        let head = head_of(block, job)?;
        for (_, seat) in block.view.after().seats_of(job, head, level) {
            let silent = match expected {
                ExpectedMessage::Commit => matches!(seat.state, SeatState::Open),
                ExpectedMessage::Reveal => matches!(seat.state, SeatState::Committed(_)),
            };
            if silent {
                self.record_seat(block, seat.validator, 1)?;
            }
        }
        Ok(())
    }

    /// Adds a seat to its validator's record, 1 for a miss. The third miss of twenty seats means jail and a
    /// new record; seats of jailed validators do not count.
    fn record_seat(
        &mut self,
        block: &mut BlockTerms<'_>,
        id: ValidatorId,
        miss: u32,
    ) -> CheckResult {
        if block.jailed_until.contains_key(&id) || block.exited.contains(&id) {
            return Ok(());
        }
        let record = self.missed.entry(id).or_default();
        *record = (*record << 1 | miss) & ((1 << MISS_WINDOW_SEATS) - 1);
        if miss == 0 || record.count_ones() < MISSES_TO_JAIL {
            return Ok(());
        }
        *record = 0;
        if !block
            .is_dispensable(id)
            .unwrap_or_else(|| block.is_next(id))
        {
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
