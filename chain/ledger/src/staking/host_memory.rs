//! Keeps jobs away from validators that lack the memory for their model. Each node reports the size
//! of the largest model that it can load, and gets no jobs with larger ones.
//!
//! The size is not verified. A validator that reports too little loses income. One that reports too
//! much fails its jobs, which are then given to others.

use palisade_protocol::digest::ValidatorId;
use palisade_protocol::params::Lane;
use palisade_protocol::units::Amount;

use crate::context::ExecutionContext;
use crate::error::TxError;
use crate::money::InvariantBroken;
use crate::state::State;

impl State {
    fn model_bytes_max_of(&self, id: &ValidatorId) -> u64 {
        self.validators.get(id).map_or(0, |row| row.model_bytes_max)
    }

    /// Whether a validator can get seats for a model file of this length.
    #[must_use]
    pub fn has_memory_for(&self, id: &ValidatorId, model_bytes: u64) -> bool {
        model_bytes <= self.model_bytes_max_of(id)
    }

    /// [`Params::model_memory`](palisade_protocol::params::Params::model_memory) of a validator.
    #[must_use]
    pub fn model_memory_of(&self, id: &ValidatorId, lane: Lane) -> u64 {
        self.params().model_memory(lane, self.model_bytes_max_of(id))
    }

    /// The length of the longest model that can become ready: the chain allows it, and enough validators
    /// have memory for it.
    #[must_use]
    pub fn loadable_bytes_max(&self) -> u64 {
        self.majority_bytes_max().min(self.params().model_bytes_max)
    }

    /// The highest limit that as many validators reach as must hold a ready model.
    pub(crate) fn majority_bytes_max(&self) -> u64 {
        self.highest_reached(self.readiness_power(), |id| self.model_bytes_max_of(id)).unwrap_or(0)
    }

    /// The highest `value` that members of the next block's set with more than `power` together reach.
    pub(super) fn highest_reached<T: Ord>(
        &self,
        power: Amount,
        value: impl Fn(&ValidatorId) -> T,
    ) -> Option<T> {
        let members = self.starting_set()?.members().iter();
        let mut values: Vec<_> = members.map(|member| (value(&member.id), member.power)).collect();
        values.sort_unstable();
        let mut sum = 0_u64;
        values.into_iter().rev().find_map(|(value, own)| {
            sum = sum.saturating_add(own);
            (sum > power.0).then_some(value)
        })
    }

    pub(crate) fn check_loadable(&self, bytes: u64) -> Result<(), TxError> {
        let max = self.loadable_bytes_max();
        if bytes > max { Err(TxError::ModelTooLargeForHosts { bytes, max }) } else { Ok(()) }
    }
}

/// Applies the length in a report, and returns whether that had an effect. See [`State::takes_host_reports`].
pub(crate) fn set_model_bytes_max(
    ctx: &mut ExecutionContext,
    id: ValidatorId,
    bytes: u64,
) -> Result<bool, InvariantBroken> {
    let row = ctx.validator(&id)?;
    let has_effect = bytes != row.model_bytes_max && ctx.state.takes_host_reports(row);
    if has_effect {
        ctx.update_validator(id, |row| row.model_bytes_max = bytes)?;
    }
    Ok(has_effect)
}
