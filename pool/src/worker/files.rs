//! What a worker's slots read: models from its cache, and inputs from its memory.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use palisade_executor::{RunOrder, SlotFiles};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::manifest::{InputManifest, ModelManifest};
use parking_lot::{Mutex, MutexGuard};

use super::cache::ModelCache;

pub(super) struct JobInput {
    pub(super) manifest: InputManifest,
    pub(super) bundle: Vec<u8>,
    pub(super) download_ms: u32,
}

pub(super) struct WorkerFiles {
    cache: Arc<ModelCache>,
    inputs: Mutex<BTreeMap<JobId, Arc<JobInput>>>,
}

impl WorkerFiles {
    pub(super) fn new(cache: Arc<ModelCache>) -> Self {
        Self { cache, inputs: Mutex::default() }
    }

    pub(super) fn inputs(&self) -> MutexGuard<'_, BTreeMap<JobId, Arc<JobInput>>> {
        self.inputs.lock()
    }

    fn discard_if_unreadable<T>(&self, root: Digest, read: Option<T>) -> Option<T> {
        if read.is_none() {
            self.cache.discard_if_damaged(root);
        }
        read
    }
}

impl SlotFiles for WorkerFiles {
    fn manifest(&self, root: Digest) -> Option<ModelManifest> {
        self.discard_if_unreadable(root, self.cache.manifest(root))
    }

    fn open_model(&self, root: Digest) -> Option<Box<dyn Read>> {
        Some(Box::new(self.discard_if_unreadable(root, self.cache.open_model(root).ok())?))
    }

    fn discard_if_damaged(&self, root: Digest) -> bool {
        self.cache.discard_if_damaged(root)
    }

    fn input(&self, order: &RunOrder) -> Option<(InputManifest, Vec<u8>)> {
        // The bytes are copied without the lock, which the event loop takes too.
        let input = self.inputs().get(&order.job).cloned();
        input.map(|input| (input.manifest.clone(), input.bundle.clone()))
    }
}
