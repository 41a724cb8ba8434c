//! Which jobs pay for loading their model.
//!
//! The ledger cannot see what hosts keep in memory, so it keeps the list that a host would: in each lane, the
//! models with the latest results, as many as fit the lane's memory. Those with a result within
//! `model_warm_ms` are *warm*. A job pays for a load if its model is warm neither at its start nor at its
//! result. So one job of a burst pays, and whoever cycles through more models than fit pays every time.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::Digest;
use palisade_protocol::engine::load_work;
use palisade_protocol::params::{Lane, counted_bytes};
use palisade_protocol::units::{Fuel, TimeMs};

use super::JobHead;
use crate::context::Context;
use crate::state::State;
use crate::table::Record;

/// Bounds the row, whatever the memory of a lane.
const MODELS_MAX: usize = 256;

/// The models of one lane, the one with the latest result first.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(crate) struct LoadedModels {
    version: u8,
    models: Vec<LoadedModel>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
struct LoadedModel {
    root: Digest,
    counted_bytes: u64,
    warm_until: TimeMs,
}

impl Canonical for LoadedModels {
    const BYTES_MAX: usize = 16 + MODELS_MAX * (32 + 8 + 8);
}

impl Record for LoadedModels {
    type Key = Lane;
    const MODULE: u8 = 7;
    const KIND: u8 = 1;
}

impl State {
    fn loaded_in(&self, lane: Lane) -> impl Iterator<Item = LoadedModel> {
        self.loaded_models.get(&lane).into_iter().flat_map(|row| row.models.iter().copied())
    }

    /// The load that a job of this lane and model would pay if it started now; zero if the model is warm.
    #[must_use]
    pub fn load_of(&self, lane: Lane, model: &Digest, model_bytes: u64) -> Fuel {
        let now = self.head().time_ms;
        let is_warm = self.loaded_in(lane).any(|own| own.root == *model && now < own.warm_until);
        if is_warm { Fuel::ZERO } else { load_work(model_bytes) }
    }
}

/// Fixes the load that a job pays which has just become final, and makes its model warm.
pub(super) fn record_result(ctx: &mut Context, head: &mut JobHead) {
    let (state, root) = (&ctx.state, head.model_root);
    head.load = head.load.min(state.load_of(head.lane, &root, head.model_bytes));
    let warm_until = ctx.block.time_ms.saturating_add(state.params().model_warm_ms);
    let own = LoadedModel { root, counted_bytes: counted_bytes(head.model_bytes), warm_until };
    let (mut models, mut bytes) = (vec![own], own.counted_bytes);
    // With more memory than most hosts have, models would count as warm that they have to load again.
    let memory = state.params().model_memory(head.lane, state.majority_bytes_max());
    for other in state.loaded_in(head.lane).filter(|other| other.root != root) {
        bytes = bytes.saturating_add(other.counted_bytes);
        if bytes > memory || models.len() == MODELS_MAX {
            break;
        }
        models.push(other);
    }
    ctx.state.loaded_models.put(head.lane, LoadedModels { version: 1, models });
}
