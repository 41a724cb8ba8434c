//! Which jobs pay for loading their model.
//!
//! Loading a model takes time, so a job pays a fee for it unless the model is probably in memory
//! already. The ledger cannot see the memory of validators. Instead it simulates their cache: for
//! each lane it lists the most recently used models that fit into the lane's memory. A listed model
//! is *warm* for `model_warm_ms` after its last result.
//!
//! A job pays the fee if its model is cold both when it starts and when it becomes final. So only
//! one job of a burst pays, but a client that cycles through more models than fit pays every time.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::Digest;
use palisade_protocol::engine::load_work;
use palisade_protocol::params::{Lane, counted_bytes};
use palisade_protocol::units::{Fuel, TimeMs};

use super::JobHead;
use crate::context::ExecutionContext;
use crate::state::State;
use crate::table::TableRow;

/// Bounds the row, whatever the memory of a lane.
const MODELS_MAX: usize = 256;

/// The models of one lane, the one with the latest result first.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(crate) struct LoadedModels {
    version: u8,
    models: Vec<ModelLoad>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
struct ModelLoad {
    root: Digest,
    counted_bytes: u64,
    warm_until: TimeMs,
}

impl Canonical for LoadedModels {
    const BYTES_MAX: usize = 16 + MODELS_MAX * (32 + 8 + 8);
}

impl TableRow for LoadedModels {
    type Key = Lane;
    const MODULE: u8 = 7;
    const KIND: u8 = 1;
}

impl State {
    fn loaded_in(&self, lane: Lane) -> impl Iterator<Item = ModelLoad> {
        self.loaded_models.get(&lane).into_iter().flat_map(|row| row.models.iter().copied())
    }

    /// The model-loading fee, in fuel, of a job that starts now. It is zero if the model is warm.
    #[must_use]
    pub fn load_of(&self, lane: Lane, model: &Digest, model_bytes: u64) -> Fuel {
        let now = self.head().time_ms;
        let is_warm = self.loaded_in(lane).any(|own| own.root == *model && now < own.warm_until);
        if is_warm { Fuel::ZERO } else { load_work(model_bytes) }
    }
}

/// Sets the model-loading fee of a finished job, and marks its model as warm.
pub(super) fn record_result(ctx: &mut ExecutionContext, head: &mut JobHead) {
    let state = &ctx.state;
    let root = head.model_root;
    // The fee can only fall: a model that has gone cold during the run was loaded when it started.
    head.load = head.load.min(state.load_of(head.lane, &root, head.model_bytes));
    let warm_until = ctx.block.time_ms.saturating_add(state.params().model_warm_ms);
    let own = ModelLoad { root, counted_bytes: counted_bytes(head.model_bytes), warm_until };
    let mut models = vec![own];
    let mut bytes = own.counted_bytes;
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
