//! Invariants of the queue of each lane, by their names in docs/simulator.md:
//!
//! - Q1: the queue never exceeds its length, and a job is displaced only from a full queue.
//! - Q2: no job starts while one waits that pays more for its work, or as much with an earlier rank.
//! - Q3: first calls stay within each validator's capacity and memory for models.
//! - Q4: a running job begins to wait for capacity only if more than a third of the voting power is overloaded,
//!   and no job with a later place starts while it has no open seat.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use palisade_ledger::jobs::{JobHead, Phase, Seat};
use palisade_protocol::digest::ValidatorId;
use palisade_protocol::events::Event;
use palisade_protocol::limits::LEASE_BYTES_MIN;
use palisade_protocol::params::Lane;

use super::loads::Loads;
use super::{BlockView, CheckResult, ensure};

pub(super) fn check(view: &BlockView<'_>, loads: &Loads) -> CheckResult {
    for &lane in Lane::ALL {
        check_length(view, lane)?;
        let heads = view.after().jobs.iter().map(|(_, head)| head);
        let heads: Vec<_> = heads.filter(|head| head.lane == lane).collect();
        let place = |head: &JobHead| {
            let work = head.work.0 + loads.due(view, head);
            (Reverse(head.priority_fee.0 * 1_000_000 / work), head.place.rank)
        };
        let waiting =
            heads.iter().filter(|it| it.phase == Phase::Queued && !it.place.lacks_holders);
        let first = waiting.map(|head| place(head)).min();
        for head in heads.iter().filter(|head| head.started() == Some(view.height())) {
            ensure(first.is_none_or(|first| place(head) <= first), "Q2", || {
                format!("a job at {:?} starts before one at {first:?}", place(head))
            })?;
            head.seats.iter().try_for_each(|seat| check_capacity(view, lane, &heads, seat))?;
        }
    }
    check_waiting(view)
}

/// The hosts of a validator that count in this block.
fn counted_hosts(view: &BlockView<'_>, id: &ValidatorId) -> u64 {
    let set = view.before.validator_set(view.height()).cloned().unwrap_or_default();
    let declared = |id: &ValidatorId| view.after().validators.get(id).map_or(1, |row| row.hosts);
    let is_backed = |hosts: &u16| {
        let backers = set.members().iter().filter(|member| declared(&member.id) >= *hosts);
        3 * backers.map(|member| member.power).sum::<u64>() > set.total_power()
    };
    (1..=declared(id)).take_while(is_backed).last().map_or(1, u64::from)
}

fn check_waiting(view: &BlockView<'_>) -> CheckResult {
    let state = view.after();
    for (job, head) in state.jobs.iter().filter(|(_, head)| head.waits_for_capacity) {
        let holds = if view.before.jobs.get(job).is_some_and(|old| old.waits_for_capacity) {
            let overtakes = |other: &JobHead| {
                (other.lane, other.started()) == (head.lane, Some(view.height()))
                    && other.place >= head.place
            };
            head.seats.iter().any(Seat::is_open)
                || !state.jobs.iter().any(|(_, other)| overtakes(other))
        } else {
            let set = head.started().and_then(|at| state.set_at(at)).unwrap_or_default();
            let backlog_max = state.params().backlog_max(head.lane).0;
            let overloaded = set.members().iter().filter(|member| {
                state.open_work(&member.id, head.lane).0
                    > backlog_max * counted_hosts(view, &member.id)
            });
            3 * overloaded.map(|member| member.power).sum::<u64>() > head.total_stake.0
        };
        ensure(holds && head.phase == Phase::Running, "Q4", || {
            format!("job {job} waits for capacity: {head:?}")
        })?;
    }
    Ok(())
}

/// Follows the transactions of the block. Jobs start and expire only after them.
fn check_length(view: &BlockView<'_>, lane: Lane) -> CheckResult {
    let queued =
        view.before.jobs.iter().filter(|(_, it)| (it.phase, it.lane) == (Phase::Queued, lane));
    let (mut length, max) = (queued.count() as u64, view.before.params().queue_jobs_max);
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
    let (mut work, mut models) = (0, BTreeSet::new());
    for head in heads {
        if let Some(seat) = head.seat(&new.validator).filter(|seat| seat.is_open())
            && (seat.called < view.height() || head.started() == Some(view.height()))
        {
            work += head.work.0;
            models.insert(head.model_root);
        }
    }
    let (params, bytes) = (view.after().params(), models.len() as u64 * LEASE_BYTES_MIN);
    let memory = view.after().model_memory_of(&new.validator, lane);
    let capacity = params.capacity(lane).0 * counted_hosts(view, &new.validator);
    ensure(work <= capacity && bytes <= memory, "Q3", || {
        format!("{} is called with {work} of work and {bytes} bytes of models", new.validator)
    })
}
