//! Advances jobs at the end of a block, in three steps. First, jobs with enough matching
//! attestations become final. Second, queued jobs start. Last, running jobs get further validators if
//! they need them.
//!
//! The last two steps must be in this order, because replacements may exceed a validator's
//! capacity. If they came first, jobs that fail on one validator after another would take all
//! capacity as it becomes free, and no priority fee could get a queued job past them. For the same
//! reason, a job that has to wait for overloaded validators returns to its old place in the queue,
//! and not to the front.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use palisade_protocol::attestation::Answer;
use palisade_protocol::digest::{JobId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::limits::BLOCK_TXS_MAX;
use palisade_protocol::params::Lane;
use palisade_protocol::units::Height;
use palisade_protocol::validators::ValidatorSet;

use super::{JobHead, JobPhase, Seat, SeatState, calls, loads, queue, settlement, spare};
use crate::context::ExecutionContext;
use crate::money::InvariantBroken;
use crate::staking::{CountedHosts, SlashCause, hold_job_slash, mark_silent};
use crate::state::State;

/// The validator sets with which running jobs have started, each computed once in a block.
#[derive(Default)]
struct StartingSets(BTreeMap<Height, ValidatorSet>);

impl StartingSets {
    fn of(&mut self, state: &State, head: &JobHead) -> Result<&ValidatorSet, InvariantBroken> {
        let started = head.start_height().unwrap_or(head.submitted);
        Ok(match self.0.entry(started) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => unknown.insert(state.set_at(started).ok_or_else(|| {
                InvariantBroken(format!("the validator set of height {started} is missing"))
            })?),
        })
    }
}

pub(crate) fn end_block(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    let height = ctx.block.height;
    let is_time_true = !ctx.is_time_lagging();
    if is_time_true {
        advance_all(ctx)?;
    }
    if is_last_before_upgrade(ctx) {
        // Only now, so that a job whose last attestation is in this block still gets its result.
        for job in ctx.state.running_jobs() {
            settlement::end_for_upgrade(ctx, job)?;
        }
    }
    if is_time_true {
        // More jobs than a block can add, so this does not fall behind for long.
        for job in ctx.state.jobs_to_clear(height, BLOCK_TXS_MAX) {
            clear(ctx, job)?;
        }
    }
    Ok(())
}

fn is_last_before_upgrade(ctx: &ExecutionContext) -> bool {
    ctx.state.upgrade_at(ctx.block.height.next()).is_some()
}

fn advance_all(ctx: &mut ExecutionContext) -> Result<(), InvariantBroken> {
    let height = ctx.block.height;
    let mut sets = StartingSets::default();
    review_due_jobs(ctx, &mut sets)?;
    // A job that started in the last block before an upgrade would only be ended.
    let starts_jobs = !is_last_before_upgrade(ctx) && ctx.state.governance().pause.is_none();
    let hosts = ctx.state.counted_hosts();
    for &lane in Lane::ALL {
        let mut line: Vec<_> = ctx.state.waiting_jobs(lane).collect();
        if starts_jobs {
            queue::reorder(ctx, lane)?;
            // Only running jobs with a higher priority get seats before the next job. If all older ones did, a
            // job with a fee would wait for all of them too.
            if let Some((next, _)) = ctx.state.queue(lane).next().filter(|(place, _)| place.is_next)
            {
                for (place, _) in &mut line {
                    place.is_next = place.priority > next.priority;
                }
            }
            line.extend(ctx.state.queue(lane));
            // The sort is stable, so running jobs stay ahead of queued ones with the same place.
            line.sort_by_key(|(place, _)| *place);
        } else {
            queue::release_next(ctx, lane)?;
        }
        assign_seats(ctx, line.into_iter().map(|(_, job)| job), &mut sets, &hosts)?;
    }
    for job in ctx.state.due_jobs(height) {
        advance(ctx, job, &mut sets, &hosts)?;
    }
    Ok(())
}

fn review_due_jobs(
    ctx: &mut ExecutionContext,
    sets: &mut StartingSets,
) -> Result<(), InvariantBroken> {
    for job in ctx.state.due_jobs(ctx.block.height) {
        match ctx.job(job)? {
            head if head.phase == JobPhase::Running => review_running_job(ctx, job, head, sets)?,
            // A final job is due only when its wait for the trace has ended.
            _ => settlement::settle(ctx, job, None)?,
        }
    }
    Ok(())
}

/// Makes a running job final if it has a result, and otherwise closes the seats that have reached their
/// deadlines.
fn review_running_job(
    ctx: &mut ExecutionContext,
    job: JobId,
    mut head: JobHead,
    sets: &mut StartingSets,
) -> Result<(), InvariantBroken> {
    // The result is checked before the deadlines, so a seat that is no longer needed is not counted
    // as missed here.
    if let Some((answer, by)) = head.leading_answer()
        && by.reaches(head.threshold(), head.total_stake)
    {
        return make_final(ctx, job, head, answer);
    }
    let height = ctx.block.height;
    record_misses(ctx, job, &mut head, |seat| seat.is_open() && seat.deadline <= height)?;
    // Otherwise liars could void every job without a slash, as soon as one honest validator is away.
    // Where only members validate, such an answer is final anyway: a weaker rule would let two liars of four
    // have a third one slashed.
    if !head.seats.iter().any(Seat::is_open)
        && let Some(answer) = head.sole_supported_answer()
        && let members = sets.of(&ctx.state, &head)?.members()
        && !members.iter().any(|member| ctx.state.can_call(&member.id, &head))
    {
        return make_final(ctx, job, head, answer);
    }
    ctx.state.put_job(job, head);
    Ok(())
}

/// Sets the result of a job, and holds a slash against each validator that has attested something else.
fn make_final(
    ctx: &mut ExecutionContext,
    job: JobId,
    mut head: JobHead,
    answer: Answer,
) -> Result<(), InvariantBroken> {
    let height = ctx.block.height;
    let late_after = ctx.state.late_after_blocks(&head, ctx.state.spec(job)?);
    for seat in head.seats.iter_mut().filter(|seat| seat.is_open()) {
        // A validator that was merely slower than the others owes nothing. A late one must still
        // show that it is online.
        let is_late = calls::is_late(seat, late_after, height);
        seat.state = if is_late { SeatState::Overdue } else { SeatState::Released };
    }
    head.phase = JobPhase::Final;
    head.answer = Some(answer);
    head.decided = Some(height);
    head.decided_ms = Some(ctx.block.time_ms);
    head.waits_for_capacity = false;
    // A job without a trace is free, so the wait must outlast proposers with adjacent turns that omit it.
    let turns = ctx.state.starting_set().map_or(0, ValidatorSet::len);
    let turns = u64::try_from(turns).unwrap_or(u64::MAX);
    head.due = height.plus(ctx.state.params().reveal_blocks).plus(turns);
    loads::record_result(ctx, &mut head);
    ctx.emit(Event::Final { job, client: head.client, answer });
    for seat in head.seats.iter().filter(|seat| seat.answer().is_some_and(|own| own != answer)) {
        // A decline or a silence is not slashed, because an attacker can cause either. Seals are checked at
        // the settlement.
        hold_job_slash(ctx, seat.validator, SlashCause::WrongResult { job });
    }
    ctx.state.put_job(job, head);
    settlement::refund_excess(ctx, job)
}

/// Drops the open seats of a validator that is excluded. Its attestations stay, so that it does not escape the
/// slash for a wrong one.
pub(crate) fn drop_open_seats(
    ctx: &mut ExecutionContext,
    validator: ValidatorId,
) -> Result<(), InvariantBroken> {
    let height = ctx.block.height;
    for job in jobs_with_open_seat(&ctx.state, &validator) {
        ctx.update_job(job, |head| {
            for seat in head.seats.iter_mut().filter(|seat| seat.validator == validator) {
                seat.state = SeatState::Dropped;
            }
            // Makes the job look for a replacement without waiting for the seat's deadline.
            head.due = height;
        })?;
        ctx.emit(Event::Dropped { job, validator });
    }
    Ok(())
}

/// Makes the jobs that wait for this validator check in this block whether they need a further one.
pub(crate) fn review_open_seats(
    ctx: &mut ExecutionContext,
    validator: ValidatorId,
) -> Result<(), InvariantBroken> {
    let height = ctx.block.height;
    for job in jobs_with_open_seat(&ctx.state, &validator) {
        ctx.update_job(job, |head| head.due = height)?;
    }
    Ok(())
}

fn jobs_with_open_seat(state: &State, validator: &ValidatorId) -> Vec<JobId> {
    let open = state.pending_seats(validator).filter(|(.., seat)| seat.is_open());
    open.map(|(job, ..)| job).collect()
}

/// Gives seats to the queued and waiting jobs of one lane in their order. It stops at the first that is left
/// without an open seat, so that smaller jobs cannot keep a large one waiting, and so that validators that
/// decline cannot start jobs faster than the others finish them.
fn assign_seats(
    ctx: &mut ExecutionContext,
    line: impl Iterator<Item = JobId>,
    sets: &mut StartingSets,
    hosts: &CountedHosts,
) -> Result<(), InvariantBroken> {
    let mut candidates = BTreeMap::new();
    // Once a running job still waits, those behind it are not tried, which bounds the work of a block.
    let mut is_overloaded = false;
    for job in line {
        let mut head = ctx.job(job)?;
        let is_served = if head.phase == JobPhase::Queued {
            let among = candidates
                .entry(head.model_root)
                .or_insert_with_key(|root| ctx.state.candidates(root));
            !head.place.lacks_holders && calls::start(ctx, job, among, hosts)?
        } else {
            if !is_overloaded {
                advance(ctx, job, sets, hosts)?;
                head = ctx.job(job)?;
                is_overloaded = head.waits_for_capacity;
            }
            !head.waits_for_capacity || head.seats.iter().any(Seat::is_open)
        };
        if !is_served {
            break;
        }
    }
    Ok(())
}

/// Calls the further validators that a running job needs. Ends the job if nobody is left.
fn advance(
    ctx: &mut ExecutionContext,
    job: JobId,
    sets: &mut StartingSets,
    hosts: &CountedHosts,
) -> Result<(), InvariantBroken> {
    let mut head = ctx.job(job)?;
    let set = sets.of(&ctx.state, &head)?;
    calls::call_further(ctx, job, &mut head, set, hosts)?;
    spare::call_if_due(ctx, job, &mut head, set, hosts);
    let mut goes_on = head.waits_for_capacity || head.seats.iter().any(Seat::is_open);
    // The validators that the job was waiting for can no longer be called. The next block makes it final.
    if !goes_on && head.sole_supported_answer().is_some() {
        goes_on = true;
        head.due = ctx.block.height.next();
    }
    ctx.state.put_job(job, head);
    if goes_on { Ok(()) } else { settlement::end_without_result(ctx, job) }
}

/// Expires a queued job, ends the wait for the overdue seats of a settled one, or deletes a record.
fn clear(ctx: &mut ExecutionContext, job: JobId) -> Result<(), InvariantBroken> {
    let mut head = ctx.job(job)?;
    if head.phase == JobPhase::Queued {
        return settlement::expire(ctx, job);
    }
    record_misses(ctx, job, &mut head, |seat| seat.state == SeatState::Overdue)?;
    head.due = settlement::next_visit(ctx.state.params(), &head);
    if head.due <= ctx.block.height {
        ctx.state.remove_job(job);
    } else {
        ctx.state.put_job(job, head);
    }
    Ok(())
}

fn record_misses(
    ctx: &mut ExecutionContext,
    job: JobId,
    head: &mut JobHead,
    has_missed: impl Fn(&Seat) -> bool,
) -> Result<(), InvariantBroken> {
    for seat in head.seats.iter_mut().filter(|seat| has_missed(seat)) {
        seat.state = SeatState::Missed;
        ctx.emit(Event::Missed { job, validator: seat.validator });
        mark_silent(ctx, seat.validator)?;
    }
    Ok(())
}
