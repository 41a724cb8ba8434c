//! The seats that are not offered yet, in the order in which a node without workers would run them.
//!
//! The earliest deadline goes first. A job with a higher priority fee passes others, but only as far as
//! their deadlines have time to spare.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use palisade_executor::RunOrder;
use palisade_executor::workflow::SPARE_WORK_DIVISOR;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::params::Lane;
use palisade_protocol::units::Height;

#[derive(Debug)]
struct Waiting {
    model: Digest,
    work: u64,
    priority: u64,
    /// The work of other jobs that may still pass this one.
    spare_work: u64,
}

#[derive(Debug, Default)]
pub(super) struct Backlog(BTreeMap<Lane, BTreeMap<(Height, JobId), Waiting>>);

impl Backlog {
    /// `offered_work` is the work of the lane's seats that are offered.
    pub(super) fn insert(&mut self, order: &RunOrder, model: Digest, offered_work: u64) {
        let queue = self.0.entry(order.lane).or_default();
        let ahead = queue.iter().take_while(|((deadline, _), _)| *deadline <= order.deadline);
        let ahead = ahead.map(|(_, it)| it.work).fold(offered_work, u64::saturating_add);
        let spare_work = ahead.div_ceil(SPARE_WORK_DIVISOR);
        let waiting = Waiting { model, work: order.work.0, priority: order.priority, spare_work };
        queue.insert((order.deadline, order.job), waiting);
    }

    pub(super) fn contains(&self, order: &RunOrder) -> bool {
        self.0
            .get(&order.lane)
            .is_some_and(|queue| queue.contains_key(&(order.deadline, order.job)))
    }

    pub(super) fn remove(&mut self, order: &RunOrder) {
        self.0.entry(order.lane).or_default().remove(&(order.deadline, order.job));
    }

    /// Removes the next seat of a lane whose model is one of `models`.
    pub(super) fn take_next(&mut self, lane: Lane, models: &BTreeSet<Digest>) -> Option<JobId> {
        let queue = self.0.get_mut(&lane)?;
        let mut spare_work = u64::MAX;
        let ready = queue.iter().filter(|(_, it)| models.contains(&it.model));
        let may_pass = ready.filter(|(_, it)| {
            let fits = it.work <= spare_work;
            spare_work = spare_work.min(it.spare_work);
            fits
        });
        let turn = *may_pass.min_by_key(|(_, it)| Reverse(it.priority))?.0;
        let work = queue.remove(&turn)?.work;
        for (_, passed) in queue.range_mut(..turn) {
            passed.spare_work = passed.spare_work.saturating_sub(work);
        }
        Some(turn.1)
    }
}
