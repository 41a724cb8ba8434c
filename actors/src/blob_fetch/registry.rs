//! Compares the chain's registry with the models that this node stores.

use palisade_ledger::State;
use palisade_metrics::{IntGaugeVec, Registry};
use palisade_protocol::digest::ValidatorId;
use palisade_storage::blobs::BlobStore;

use super::workflow::{MissingModel, ModelSpace};

#[derive(Clone, Debug)]
pub(crate) struct RegistryMetrics {
    models: IntGaugeVec,
}

impl RegistryMetrics {
    pub(crate) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        let models = registry.gauges(
            "palisade_registered_models",
            "Registered models that this validator stores, lacks although most others have them (missing), or lacks like most others (pending)",
            &[("state", &["held", "missing", "pending"])],
        )?;
        Ok(Self { models })
    }
}

/// Returns the registered models that are not stored and the space for them, and updates the metrics. Models
/// for which the validator has no memory are left out, and so are those that are being removed.
pub(super) fn compare(
    state: &State,
    own: &ValidatorId,
    blobs: &BlobStore,
    metrics: &RegistryMetrics,
) -> (Vec<MissingModel>, ModelSpace) {
    let stored = blobs.held_models();
    let mut absent = Vec::new();
    let mut held_bytes = 0;
    let mut held = 0;
    let mut missing = 0;
    let mut pending = 0;
    for (&root, row) in state.models.iter() {
        let bytes = row.model.file_bytes;
        let is_stored = stored.contains(&root);
        let is_wanted = state.has_memory_for(own, bytes) && !state.is_being_removed(&root);
        if is_stored {
            held_bytes += bytes;
        } else if is_wanted {
            absent.push(MissingModel { root, bytes, holders: row.holders.len() });
        }
        // A stored model earns nothing until a worker has it too. Not every validator can be a holder.
        if row.is_held_by(own) || is_stored && !state.may_hold_models(own) {
            held += 1;
        } else if is_wanted {
            *(if state.is_ready(&root) { &mut missing } else { &mut pending }) += 1;
        }
    }
    for (label, count) in [("held", held), ("missing", missing), ("pending", pending)] {
        metrics.models.with_label_values(&[label]).set(count);
    }
    (absent, ModelSpace { capacity_bytes: blobs.capacity(), held_bytes })
}
