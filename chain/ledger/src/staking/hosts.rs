//! The capacity that validators declare. Its unit is the *host*, which is one node without workers.
//! A validator that declares four hosts can be given four times as much work at once.
//!
//! The claim is not checked. A validator that understates it gives up pay. One that overstates it gets seats
//! that it cannot finish, in which it is replaced and not paid.

use std::collections::BTreeMap;

use palisade_protocol::digest::ValidatorId;
use palisade_protocol::limits::{LANE_SEATS_MAX, OPEN_SEATS_MAX};
use palisade_protocol::units::Amount;

use crate::context::ExecutionContext;
use crate::money::InvariantBroken;
use crate::state::State;

/// The number of hosts that the scheduler uses for each validator. It is the declared number,
/// capped at the highest that as much voting power declares as a result needs. So nobody counts with
/// more hosts than some honest validator has.
#[derive(Clone, Debug)]
pub struct CountedHosts(BTreeMap<ValidatorId, u16>);

impl CountedHosts {
    /// The hosts of one validator. It is at least 1, and exactly 1 for a validator outside the set.
    #[must_use]
    pub fn of(&self, id: &ValidatorId) -> u16 {
        self.0.get(id).copied().unwrap_or(1)
    }

    /// How many open seats a validator may have in one lane before it gets no new jobs, however
    /// many hosts it has.
    pub(crate) fn open_seats_max(&self) -> u32 {
        let members = u32::try_from(self.0.len()).unwrap_or(u32::MAX);
        LANE_SEATS_MAX.div_ceil(members.max(1)).min(OPEN_SEATS_MAX)
    }

    /// Whether a validator is in the set for which the hosts were counted.
    pub(crate) fn is_member(&self, id: &ValidatorId) -> bool {
        self.0.contains_key(id)
    }
}

impl State {
    fn declared_hosts(&self, id: &ValidatorId) -> u16 {
        self.validators.get(id).map_or(1, |row| row.hosts.max(1))
    }

    /// The highest number of hosts that validators with more than `power` together have declared.
    pub(crate) fn hosts_declared_by(&self, power: Amount) -> u16 {
        self.highest_reached(power, |id| self.declared_hosts(id)).unwrap_or(1)
    }

    /// The hosts that count in the next block, unless its reports change them.
    #[must_use]
    pub fn counted_hosts(&self) -> CountedHosts {
        let threshold = self.params().access.threshold();
        let limit = self.hosts_declared_by(threshold.of(self.starting_power()));
        let ids = self.starting_set().into_iter().flat_map(|set| set.members()).map(|it| it.id);
        CountedHosts(ids.map(|id| (id, self.declared_hosts(&id).min(limit))).collect())
    }
}

/// Applies the number in a report, and returns whether that had an effect. See [`State::takes_host_reports`].
pub(crate) fn set_hosts(
    ctx: &mut ExecutionContext,
    id: ValidatorId,
    hosts: u16,
) -> Result<bool, InvariantBroken> {
    let row = ctx.validator(&id)?;
    let has_effect = hosts != row.hosts && ctx.state.takes_host_reports(row);
    if has_effect {
        ctx.update_validator(id, |row| row.hosts = hosts)?;
    }
    Ok(has_effect)
}
