//! The index over the registry of models: when leases end, and how many bytes they have together.

use palisade_protocol::digest::Digest;
use palisade_protocol::params::counted_bytes;
use palisade_protocol::units::TimeMs;
use rpds::RedBlackTreeSetSync;

use super::State;
use crate::registry::Lease;

#[derive(Clone, Debug, Default)]
pub(super) struct LeaseIndex {
    ends: RedBlackTreeSetSync<(TimeMs, Digest)>,
    bytes: u64,
}

impl LeaseIndex {
    pub(super) fn add(&mut self, model: Digest, lease: &Lease) {
        self.ends.insert_mut((lease.until, model));
        self.bytes = self.bytes.saturating_add(counted_bytes(lease.model.file_bytes));
    }

    fn remove(&mut self, model: Digest, lease: &Lease) {
        self.ends.remove_mut(&(lease.until, model));
        self.bytes = self.bytes.saturating_sub(counted_bytes(lease.model.file_bytes));
    }
}

impl State {
    /// The [`counted_bytes`] of all registered models.
    #[must_use]
    pub const fn registry_bytes(&self) -> u64 {
        self.index.leases.bytes
    }

    pub(crate) fn leases_ended_at(&self, now: TimeMs) -> Vec<Digest> {
        let ended = self.index.leases.ends.iter().take_while(|(until, _)| *until <= now);
        ended.map(|(_, model)| *model).collect()
    }

    pub(crate) fn put_lease(&mut self, lease: Lease) {
        let model = lease.model.model_root();
        self.remove_lease(model);
        self.index.leases.add(model, &lease);
        self.leases.put(model, lease);
    }

    pub(crate) fn remove_lease(&mut self, model: Digest) {
        if let Some(lease) = self.leases.get(&model) {
            self.index.leases.remove(model, lease);
            self.leases.remove(&model);
        }
    }
}
