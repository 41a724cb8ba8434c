//! Compares the chain's leases with the models that this node stores.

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
            "palisade_leased_models",
            "Registered models that this validator stores, lacks although most others have them (missing), or lacks like most others (pending)",
            &[("state", &["held", "missing", "pending"])],
        )?;
        Ok(Self { models })
    }
}

/// Returns the leased models that are not stored and the space for them, and updates the metrics. Models for
/// which the validator has no memory are left out.
pub(super) fn compare(
    state: &State,
    own: &ValidatorId,
    blobs: &BlobStore,
    metrics: &RegistryMetrics,
) -> (Vec<MissingModel>, ModelSpace) {
    let (stored, mut absent, mut held_bytes) = (blobs.held_models(), Vec::new(), 0);
    let (mut held, mut missing, mut pending) = (0, 0, 0);
    for (&root, lease) in state.leases.iter() {
        let bytes = lease.model.file_bytes;
        let (is_stored, fits) = (stored.contains(&root), state.has_memory_for(own, bytes));
        if is_stored {
            held_bytes += bytes;
        } else if fits {
            absent.push(MissingModel { root, bytes, holders: lease.holders.len() });
        }
        // A stored model earns nothing until a worker has it too. Only validators of the set can be listed.
        if lease.is_held_by(own) || is_stored && !state.is_member(own) {
            held += 1;
        } else if fits {
            *(if state.is_ready(&root) { &mut missing } else { &mut pending }) += 1;
        }
    }
    for (label, count) in [("held", held), ("missing", missing), ("pending", pending)] {
        metrics.models.with_label_values(&[label]).set(count);
    }
    (absent, ModelSpace { capacity_bytes: blobs.capacity(), held_bytes })
}
