//! Lets a quick job overtake long runs even if its fuel limit is high, as it can on a node without
//! workers.
//!
//! A seat that waits gets one extra ticket in the short lane. The worker runs it for a few milliseconds,
//! and gives it back if that was not enough. The seat keeps its place in its own lane meanwhile.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use palisade_executor::RunOrder;
use palisade_executor::workflow::SMALL_BYTES_MAX;
use palisade_protocol::digest::{Address, JobId};
use palisade_protocol::params::Lane;

use super::seat::OfferedSeat;

/// An idle worker would have claimed the seat within this time.
const WAIT_MS: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct WorkerTrials {
    untried: VecDeque<(JobId, Address)>,
    /// The trials that were offered since the last tick and have not ended.
    offered: BTreeSet<JobId>,
}

impl WorkerTrials {
    pub(super) fn consider(&mut self, order: &RunOrder) {
        if order.lane != Lane::Short && order.spec.file_bytes() <= SMALL_BYTES_MAX {
            self.untried.push_back((order.job, order.client));
        }
    }

    /// The next seat to try, unless `limit` trials are offered already.
    pub(super) fn take_next<'a>(
        &mut self,
        seats: &'a BTreeMap<JobId, OfferedSeat>,
        limit: usize,
        now: u64,
    ) -> Option<&'a OfferedSeat> {
        while self.offered.len() < limit {
            let (job, _) = *self.untried.front()?;
            let seat = seats.get(&job).filter(|seat| seat.claims.is_empty());
            if seat.is_some_and(|seat| now.saturating_sub(seat.opened_at) < WAIT_MS) {
                break;
            }
            self.untried.pop_front();
            if seat.is_some() {
                self.offered.insert(job);
                return seat;
            }
        }
        None
    }

    pub(super) fn ended(&mut self, job: JobId) {
        self.offered.remove(&job);
    }

    /// The client's other jobs come last, so that a batch of long jobs delays others by one trial.
    pub(super) fn failed(&mut self, order: &RunOrder) {
        self.ended(order.job);
        self.untried.make_contiguous().sort_by_key(|(_, client)| *client == order.client);
    }

    /// A worker drops a trial that it cannot run, without telling the node.
    pub(super) fn tick(&mut self, seats: &BTreeMap<JobId, OfferedSeat>) {
        self.offered.clear();
        self.untried.retain(|(job, _)| seats.contains_key(job));
    }
}
