//! How many seats a validator takes, and how much time it gets for them.
//!
//! A validator with more hosts ([`CountedHosts`]) can take proportionally more work. Its memory for
//! models and its time for loading them do not scale, because any host may get any job. Neither
//! does its maximum number of seats, because one node reports them all.

use palisade_protocol::digest::ValidatorId;
use palisade_protocol::limits::{OPEN_SEATS_MAX, SEAT_WORK_MIN};
use palisade_protocol::params::{Lane, counted_bytes};
use palisade_protocol::units::Fuel;
use palisade_protocol::validators::ValidatorSet;

use super::JobHead;
use crate::staking::CountedHosts;
use crate::state::{SeatWorkload, State};

/// A validator with this many open seats in one lane is overloaded, however small the jobs are.
const OVERLOAD_SEATS: u32 = 2 * OPEN_SEATS_MAX;

/// How much work is ahead of a new job on this validator: its unfinished work divided by its hosts,
/// but at least [`SEAT_WORK_MIN`] for each open seat.
fn backlog(workload: &SeatWorkload, hosts: u16) -> Fuel {
    let least = SEAT_WORK_MIN.saturating_mul(workload.open_seats.into());
    Fuel(workload.open_work.0.div_ceil(hosts.into()).max(least))
}

impl State {
    /// Whether a validator has the capacity for a seat of this job, and the memory for its model. A job that
    /// exceeds the capacity of a host takes a whole host, and a model that exceeds the memory takes all of it.
    pub(super) fn has_capacity(
        &self,
        id: &ValidatorId,
        head: &JobHead,
        hosts: &CountedHosts,
    ) -> bool {
        let workload = self.workload(id, head.lane);
        if workload.open_seats >= hosts.open_seats_max() {
            return false;
        }
        let hosts = hosts.of(id);
        let of_host = self.params().capacity(head.lane).max(head.work);
        let has_memory = || {
            let (bytes, _) = workload.models_with(head);
            // The first case is that of a validator whose open seats have no other model.
            bytes == counted_bytes(head.model_bytes) || bytes <= self.model_memory_of(id, head.lane)
        };
        backlog(&workload, hosts) < of_host
            && workload.open_work.saturating_add(head.work).0
                <= of_host.0.saturating_mul(hosts.into())
            && has_memory()
    }

    /// Whether a validator has more open seats than the deadline of a new one would allow for. That does not
    /// depend on the new job, so small jobs cannot keep a large one waiting.
    pub(super) fn is_overloaded(&self, id: &ValidatorId, lane: Lane, hosts: &CountedHosts) -> bool {
        let workload = self.workload(id, lane);
        workload.open_seats >= OVERLOAD_SEATS
            || backlog(&workload, hosts.of(id)) > self.params().backlog_max(lane)
    }

    /// How many blocks a validator gets for a new seat. The time allows for loading every model of
    /// its open seats, even one that was used recently: this host may have restarted, or may not
    /// have run that model yet.
    pub(super) fn seat_blocks(
        &self,
        id: &ValidatorId,
        head: &JobHead,
        hosts: &CountedHosts,
    ) -> u64 {
        let params = self.params();
        let workload = self.workload(id, head.lane);
        // The limit keeps a validator that finishes nothing from getting ever longer deadlines.
        let runs = backlog(&workload, hosts.of(id)).min(params.backlog_max(head.lane));
        let (_, loads) = workload.models_with(head);
        let work = runs.saturating_add(head.work).saturating_add(loads);
        let download = if self.holds_model(id, head) { 0 } else { head.model_bytes };
        params.deadline_blocks(work, download).saturating_add(self.extra_slack_blocks())
    }

    /// What a deadline adds to `seat_slack_blocks`, so that its slack is at least one block for each validator.
    /// Otherwise proposers with adjacent turns could omit an attestation until its seat is missed.
    #[must_use]
    pub fn extra_slack_blocks(&self) -> u64 {
        let turns = self.starting_set().map_or(0, ValidatorSet::len);
        u64::try_from(turns).unwrap_or(u64::MAX).saturating_sub(self.params().seat_slack_blocks)
    }
}
