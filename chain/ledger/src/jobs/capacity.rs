//! How many seats a validator takes, and how much time it gets for them.
//!
//! Its [`CountedHosts`] share the work of its seats. They do not share the memory for models or the time for
//! loads, because any host may get any seat. Nor do they share the node, which reports every seat.

use palisade_protocol::digest::ValidatorId;
use palisade_protocol::engine::load_work;
use palisade_protocol::limits::{OPEN_SEATS_MAX, SEAT_WORK_MIN};
use palisade_protocol::params::{Lane, counted_bytes};
use palisade_protocol::units::Fuel;

use super::JobHead;
use crate::staking::CountedHosts;
use crate::state::State;

/// Open seats in one lane with which a validator is overloaded, however little work they have.
const OVERLOAD_SEATS: u32 = 2 * OPEN_SEATS_MAX;

impl State {
    /// The work that a new seat of this lane waits for: that of the validator's open seats for each of its
    /// hosts, and at least [`SEAT_WORK_MIN`] for each seat.
    fn backlog(&self, id: &ValidatorId, lane: Lane, hosts: &CountedHosts) -> Fuel {
        let (seats, work) = self.open_seats(id, lane);
        Fuel(work.0.div_ceil(hosts.of(id).into()).max(SEAT_WORK_MIN.saturating_mul(seats.into())))
    }

    /// The lengths of the models other than this job's that a validator's open seats in its lane use.
    fn other_open_models(&self, id: &ValidatorId, head: &JobHead) -> impl Iterator<Item = u64> {
        let models = self.open_models(*id, head.lane);
        models.filter(|(root, _)| *root != head.model_root).map(|(_, bytes)| bytes)
    }

    /// Whether a validator has the capacity for a seat of this job, and the memory for its model. A job that
    /// exceeds the capacity of a host takes a whole host, and a model that exceeds the memory takes all of it.
    pub(super) fn has_room(&self, id: &ValidatorId, head: &JobHead, hosts: &CountedHosts) -> bool {
        let (lane, own_bytes) = (head.lane, counted_bytes(head.model_bytes));
        let (seats, work) = self.open_seats(id, lane);
        let of_host = self.params().capacity(lane).max(head.work);
        let others = self.other_open_models(id, head).map(counted_bytes);
        seats < OPEN_SEATS_MAX
            && self.backlog(id, lane, hosts) < of_host
            && work.saturating_add(head.work).0 <= of_host.0.saturating_mul(hosts.of(id).into())
            && others.fold(own_bytes, u64::saturating_add)
                <= self.model_memory_of(id, lane).max(own_bytes)
    }

    /// Whether a validator has more open seats than the deadline of a new one would allow for. That does not
    /// depend on the new job, so small jobs cannot keep a large one waiting.
    pub(super) fn is_overloaded(&self, id: &ValidatorId, lane: Lane, hosts: &CountedHosts) -> bool {
        let (seats, _) = self.open_seats(id, lane);
        seats >= OVERLOAD_SEATS || self.backlog(id, lane, hosts) > self.params().backlog_max(lane)
    }

    /// Blocks from the call of a new seat to its deadline. Every load counts, because a host may have been
    /// restarted, or may have had no seat for a warm model yet.
    pub(super) fn seat_blocks(
        &self,
        id: &ValidatorId,
        head: &JobHead,
        hosts: &CountedHosts,
    ) -> u64 {
        let params = self.params();
        let runs = self.backlog(id, head.lane, hosts).min(params.backlog_max(head.lane));
        let loads = self.other_open_models(id, head).chain([head.model_bytes]).map(load_work);
        let work = loads.fold(runs.saturating_add(head.work), Fuel::saturating_add);
        params.deadline_blocks(work, if self.holds_model(id, head) { 0 } else { head.model_bytes })
    }
}
