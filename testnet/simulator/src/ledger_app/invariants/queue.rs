//! Invariants of the queue of each lane, by their names in docs/simulator.md:
//!
//! - Q1: the queue never exceeds its length, and a job is displaced only from a full queue.
//! - Q2: no job starts while one waits that pays more for its work, or as much with an earlier rank.
//! - Q3: first calls stay within each validator's capacity and memory for models.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use palisade_ledger::jobs::{JobHead, Phase, Seat};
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

/// Checks the holder of a new first seat. The later calls of this block do not wait for capacity.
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
    ensure(work <= params.capacity(lane).0 && bytes <= memory, "Q3", || {
        format!("{} is called with {work} of work and {bytes} bytes of models", new.validator)
    })
}
