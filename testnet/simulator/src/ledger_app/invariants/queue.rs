//! Invariants of the queue of each lane:
//!
//! - Q1: the queue never exceeds its length, and a job is displaced only from a full queue.
//! - Q2: no job starts while one waits that pays more for its work, or as much with an earlier rank,
//!   unless it is the next job of its lane.
//! - Q3: first calls stay within each validator's capacity and memory for models.
//! - Q4: a running job begins to wait for capacity only if more than a third of the voting power is overloaded,
//!   and no job with a later place starts while it has no open seat, except a next job of its priority.
//! - Q5: the first job that lacks only capacity becomes the next, and stays so until it starts or its
//!   member is expelled.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use palisade_ledger::jobs::{JobHead, JobPhase, Seat};
use palisade_protocol::digest::{JobId, ValidatorId};
use palisade_protocol::events::Event;
use palisade_protocol::limits::COUNTED_BYTES_MIN;
use palisade_protocol::params::Lane;

use super::jobs::is_last_before_upgrade;
use super::loads::Loads;
use super::members::MemberLosses;
use super::{BlockView, CheckResult, ensure, is_quorum};
use crate::app::Violation;

pub(super) fn check(view: &BlockView<'_>, loads: &Loads, losses: &MemberLosses) -> CheckResult {
    for &lane in Lane::ALL {
        check_length(view, lane)?;
        let next = check_next(view, lane, losses)?;
        let heads = view.after().jobs.iter().map(|(_, head)| head);
        let heads: Vec<_> = heads.filter(|head| head.lane == lane).collect();
        let place = |head: &JobHead| {
            let work = head.work.0 + loads.due(view, head);
            (Reverse(head.priority_fee.0 * 1_000_000 / work), head.place.rank)
        };
        let waiting =
            heads.iter().filter(|it| it.phase == JobPhase::Queued && !it.place.lacks_holders);
        let first = waiting.map(|head| place(head)).min();
        for head in heads.iter().filter(|head| is_next(head) && next != Some(**head)) {
            ensure(Some(place(head)) == first, "Q5", || format!("{head:?} is not the first"))?;
        }
        for head in heads.iter().filter(|head| head.start_height() == Some(view.height())) {
            ensure(
                next == Some(*head) || first.is_none_or(|first| place(head) <= first),
                "Q2",
                || format!("a job at {:?} starts before one at {first:?}", place(head)),
            )?;
            head.seats.iter().try_for_each(|seat| check_capacity(view, lane, &heads, seat))?;
        }
    }
    check_waiting(view)
}

fn is_next(head: &JobHead) -> bool {
    head.phase == JobPhase::Queued && head.place.is_next
}

/// Returns the new record of the job that was the next of this lane before the block.
fn check_next<'a>(
    view: &'a BlockView<'_>,
    lane: Lane,
    losses: &MemberLosses,
) -> Result<Option<&'a JobHead>, Violation> {
    let state = view.after();
    let heads = || state.jobs.iter().map(|(_, head)| head).filter(|head| head.lane == lane);
    let is_paused = state.check_not_paused().is_err() || is_last_before_upgrade(view);
    let lacks_capacity =
        !is_paused && heads().any(|it| it.phase == JobPhase::Queued && !it.place.lacks_holders);
    let count = heads().filter(|head| is_next(head)).count();
    let is_held_up = count == 0 && heads().any(|head| head.waits_for_capacity);
    ensure(count == usize::from(lacks_capacity) || is_held_up, "Q5", || {
        format!("the {} lane has {count} next jobs", lane.name())
    })?;

    let Some((job, _)) = view.before.jobs.iter().find(|(_, it)| it.lane == lane && is_next(it))
    else {
        return Ok(None);
    };
    let head = view.head(job)?;
    let spec = view.spec(job)?;
    let is_released = is_paused || head.place.lacks_holders;
    let holds = match head.phase {
        JobPhase::Running => true,
        JobPhase::Queued => {
            is_released
                || is_next(head) && heads().all(|it| it.start_height() != Some(view.height()))
        }
        JobPhase::Expired => {
            let prices = state.requests.get(job).map_or(state.params().prices(), |it| it.prices);
            let params = state.params().with_prices(prices);
            is_released || spec.max_price < params.price_min(spec, view.before.first_call_max())
        }
        JobPhase::Cancelled => losses.jobs.contains(job),
        _ => false,
    };
    ensure(holds, "Q5", || format!("job {job} has lost its place: {head:?}"))?;
    Ok(Some(head))
}

/// The hosts of a validator that count in this block.
fn counted_hosts(view: &BlockView<'_>, id: &ValidatorId) -> u64 {
    let set = view.before.validator_set(view.height()).cloned().unwrap_or_default();
    let declared = |id: &ValidatorId| view.after().validators.get(id).map_or(1, |row| row.hosts);
    let is_backed = |hosts: &u16| {
        let backers = set.members().iter().filter(|member| declared(&member.id) >= *hosts);
        is_quorum(view.access(), backers.map(|member| member.power).sum(), set.total_power())
    };
    (1..=declared(id)).take_while(is_backed).last().map_or(1, u64::from)
}

fn check_waiting(view: &BlockView<'_>) -> CheckResult {
    let state = view.after();
    for (job, head) in state.jobs.iter().filter(|(_, head)| head.waits_for_capacity) {
        let holds = if view.before.jobs.get(job).is_some_and(|old| old.waits_for_capacity) {
            let overtakes = |(id, other): (&JobId, &JobHead)| {
                let was_next = view.before.jobs.get(id).is_some_and(is_next);
                (other.lane, other.start_height()) == (head.lane, Some(view.height()))
                    && other.place >= head.place
                    && !(was_next && other.place.priority == head.place.priority)
            };
            head.seats.iter().any(Seat::is_open) || !state.jobs.iter().any(overtakes)
        } else {
            let set = head.start_height().and_then(|at| state.set_at(at)).unwrap_or_default();
            let backlog_max = state.params().backlog_max(head.lane).0;
            let overloaded = set.members().iter().filter(|member| {
                state.open_work(&member.id, head.lane).0
                    > backlog_max * counted_hosts(view, &member.id)
            });
            3 * overloaded.map(|member| member.power).sum::<u64>() > head.total_stake.0
        };
        ensure(holds && head.phase == JobPhase::Running, "Q4", || {
            format!("job {job} waits for capacity: {head:?}")
        })?;
    }
    Ok(())
}

/// Follows the transactions of the block. Jobs start and expire only after them.
fn check_length(view: &BlockView<'_>, lane: Lane) -> CheckResult {
    let queued =
        view.before.jobs.iter().filter(|(_, it)| (it.phase, it.lane) == (JobPhase::Queued, lane));
    let mut length = queued.count() as u64;
    let max = view.before.params().queue_jobs_max;
    for event in &view.applied.events {
        let (job, is_allowed, change) = match event {
            Event::Queued { job, .. } => (job, length < max, 1),
            Event::Displaced { job, .. } => (job, length == max, -1),
            Event::Cancelled { job, .. } => (job, true, -1),
            _ => continue,
        };
        if view.head(job)?.lane == lane {
            ensure(is_allowed, "Q1", || format!("{event:?} in a queue of {length} jobs"))?;
            length = length.saturating_add_signed(change);
        }
    }
    Ok(())
}

/// Checks the holder of a new first seat. The later calls of this block may exceed its capacity.
fn check_capacity(view: &BlockView<'_>, lane: Lane, heads: &[&JobHead], new: &Seat) -> CheckResult {
    let mut work = 0;
    let mut models = BTreeSet::new();
    for head in heads {
        if let Some(seat) = head.seat(&new.validator).filter(|seat| seat.is_open())
            && (seat.called < view.height() || head.start_height() == Some(view.height()))
        {
            work += head.work.0;
            models.insert(head.model_root);
        }
    }
    let params = view.after().params();
    let bytes = models.len() as u64 * COUNTED_BYTES_MIN;
    let memory = view.after().model_memory_of(&new.validator, lane);
    let capacity = params.capacity(lane).0 * counted_hosts(view, &new.validator);
    ensure(work <= capacity && bytes <= memory, "Q3", || {
        format!("{} is called with {work} of work and {bytes} bytes of models", new.validator)
    })
}
