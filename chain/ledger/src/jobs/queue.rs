//! The queue of each lane: its order, and who stays when it is full.
//!
//! The first job that lacks only capacity becomes the lane's *next* job, and no other starts before it.
//! Otherwise small jobs with a higher priority could take each bit of capacity or memory as it becomes
//! free. Hosts are kept idle for the next job, so it cannot be cancelled, be displaced or expire.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use palisade_protocol::digest::JobId;
use palisade_protocol::params::{Lane, priority, priority_fee_for};
use palisade_protocol::units::{Amount, Fuel, Height};

use super::{JobHead, settlement};
use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::money::InvariantBroken;
use crate::state::State;

/// The sort key of a job in its queue. The fields are compared in order, and the job with the
/// smallest key starts first.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct QueuePlace {
    /// Whether it is the next job of its lane, which no other can overtake.
    pub is_next: bool,
    /// Too few holders of its model are available to start it, so it must not keep others waiting.
    pub lacks_holders: bool,
    /// The [`priority`] that its fee buys for its work and its load; the highest is first. Without the load,
    /// tiny jobs that keep the loaders busy could hardly be outbid.
    pub priority: u64,
    /// The height at which the job was submitted, plus the time in blocks for the client's other
    /// unfinished jobs. So a client with one job overtakes a client with thousands.
    pub rank: Height,
}

impl Ord for QueuePlace {
    fn cmp(&self, other: &Self) -> Ordering {
        let key = |place: &Self| {
            (!place.is_next, place.lacks_holders, Reverse(place.priority), place.rank)
        };
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for QueuePlace {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The properties of a model that affect its jobs' places in the queue. They can change while a job
/// waits.
#[derive(Clone, Copy)]
struct ModelStatus {
    lacks_holders: bool,
    load: Fuel,
}

impl ModelStatus {
    fn of(state: &State, head: &JobHead) -> Self {
        Self {
            lacks_holders: !state.has_holders(&head.model_root),
            load: state.load_of(head.lane, &head.model_root, head.model_bytes),
        }
    }

    fn place(self, head: &JobHead, rank: Height) -> QueuePlace {
        let priority = priority(head.priority_fee, head.work.saturating_add(self.load));
        let is_next = head.place.is_next && !self.lacks_holders;
        QueuePlace { is_next, lacks_holders: self.lacks_holders, priority, rank }
    }
}

impl State {
    /// The least priority fee that outbids all jobs that wait in a lane; zero if none waits that could start.
    /// `work` includes the job's [load](Self::load_of).
    ///
    /// The next job counts although it cannot be passed, because its client may send another like it.
    #[must_use]
    pub fn suggested_priority_fee(&self, lane: Lane, work: Fuel) -> Amount {
        let queued = self.queue(lane).take(2).filter(|(place, _)| !place.lacks_holders);
        let leaders = self.waiting_jobs(lane).take(1).chain(queued);
        leaders.map(|(place, _)| fee_to_outbid(place, work)).max().unwrap_or(Amount::ZERO)
    }

    /// Estimates how many blocks a new job may wait: the time that the busiest validator needs for
    /// its open seats in this lane and for every waiting job. Clients derive a job's expiry from
    /// this, so the estimate assumes that a third of the voting power has overstated its hosts.
    #[must_use]
    pub fn queue_blocks(&self, lane: Lane) -> u64 {
        let shared = self.hosts_declared_by(self.starting_power().share(2, 3));
        let open = self.validators.iter().map(|(id, row)| {
            self.open_work(id, lane).0.div_ceil(row.hosts.min(shared).max(1).into())
        });
        let waiting = self.waiting_jobs(lane).chain(self.queue(lane));
        let waiting = waiting.filter_map(|(_, job)| Some(self.jobs.get(&job)?.work.0));
        let waiting = waiting.fold(0, u64::saturating_add).div_ceil(shared.into());
        waiting.saturating_add(open.max().unwrap_or(0)).div_ceil(self.params().fuel_per_block.0)
    }
}

fn fee_to_outbid(place: QueuePlace, work: Fuel) -> Amount {
    priority_fee_for(place.priority.saturating_add(1), work)
}

/// Finds the place of a new job. In a full queue it displaces the last job, if it ranks higher.
pub(super) fn enter(ctx: &mut ExecutionContext, head: &JobHead) -> Result<QueuePlace, TxError> {
    let state = &ctx.state;
    let lane = head.lane;
    let (_, unfinished_work) = state.unfinished_of(&head.client);
    let delay = unfinished_work.0.checked_div(state.params().fuel_per_block.0).unwrap_or(0);
    let model = ModelStatus::of(state, head);
    let place = model.place(head, head.submitted.plus(delay));
    let is_full = state.queue_len(lane) >= state.params().queue_jobs_max;
    let last = state.queue(lane).next_back().filter(|_| is_full);
    if let Some((last_place, last)) = last {
        // A tie goes to the job that is queued already.
        if place >= last_place {
            let fee = fee_to_outbid(last_place, head.work.saturating_add(model.load));
            return Err(TxError::QueueFull { lane: lane.name(), fee });
        }
        settlement::displace(ctx, last)?;
    }
    Ok(place)
}

/// Brings the places of a lane's jobs up to date with their models.
pub(super) fn reorder(ctx: &mut ExecutionContext, lane: Lane) -> Result<(), InvariantBroken> {
    let mut models = BTreeMap::new();
    for (old, job) in ctx.state.queue(lane).collect::<Vec<_>>() {
        let head = ctx.job(job)?;
        let model =
            models.entry(head.model_root).or_insert_with(|| ModelStatus::of(&ctx.state, &head));
        let place = model.place(&head, old.rank);
        if place != old {
            set_place(ctx, job, place)?;
        }
    }
    Ok(())
}

/// Makes the next job of a lane an ordinary one again, so that a pause does not lock its client's money.
pub(super) fn release_next(ctx: &mut ExecutionContext, lane: Lane) -> Result<(), InvariantBroken> {
    let next = ctx.state.queue(lane).next().filter(|(place, _)| place.is_next);
    next.map_or(Ok(()), |(place, job)| set_place(ctx, job, QueuePlace { is_next: false, ..place }))
}

pub(super) fn set_place(
    ctx: &mut ExecutionContext,
    job: JobId,
    place: QueuePlace,
) -> Result<(), InvariantBroken> {
    // The next job never expires, because hosts are being kept idle for it.
    let due = if place.is_next { Height::MAX } else { ctx.state.spec(job)?.expiry };
    ctx.update_job(job, |head| {
        head.place = place;
        head.due = due;
    })
}
