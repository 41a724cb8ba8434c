//! The models and inputs in a node's storage, as its slots read them.

use std::io::Read;

use palisade_executor::{RunOrder, SlotFiles};
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::manifest::{InputManifest, ModelManifest};
use palisade_storage::blobs::BlobClass;
use palisade_storage::handle::StorageHandle;

use crate::blob_fetch::SharedInputs;

pub(crate) struct StoredFiles {
    pub(crate) storage: StorageHandle,
    pub(crate) inputs: SharedInputs,
}

impl SlotFiles for StoredFiles {
    /// Reading a model's manifest also keeps its file from being evicted.
    fn manifest(&self, root: Digest) -> Option<ModelManifest> {
        decode_canonical(&self.storage.blobs().manifest(BlobClass::Model, root).ok()?).ok()
    }

    fn open_model(&self, root: Digest) -> Option<Box<dyn Read>> {
        Some(Box::new(self.storage.blobs().open_file(BlobClass::Model, root).ok()?))
    }

    /// Storage deletes a damaged file, which the node then reports as lost and fetches again.
    fn discard_if_damaged(&self, root: Digest) -> bool {
        self.storage.blobs().verify_file(BlobClass::Model, root).is_err()
    }

    fn input(&self, order: &RunOrder) -> Option<(InputManifest, Vec<u8>)> {
        self.inputs.load(&self.storage, &order.job, &order.spec)
    }

    fn note_proof(&self, job: JobId, is_proven: bool) {
        self.inputs.note_proof(job, is_proven);
    }
}
