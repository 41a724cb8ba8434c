//! The blobs that every peer may download. No other blob is served by its hash.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, PoisonError, RwLock};

use protocol::codec::decode_canonical;
use protocol::digest::Digest;
use protocol::manifest::ModelManifest;
use storage::handle::StorageHandle;

/// Maximum number of public blobs: manifests and files of 16,000 models.
const PUBLIC_BLOBS_MAX: usize = 1 << 15;

/// Keys of the public blobs: the manifests and files of models.
///
/// The set is in memory only. After a restart, the node adds its uploaded models and those of open
/// jobs again.
#[derive(Clone, Debug, Default)]
pub struct PublicBlobs {
    inner: Arc<RwLock<BlobKeys>>,
}

#[derive(Debug, Default)]
struct BlobKeys {
    keys: BTreeSet<Digest>,
    /// The same keys, oldest first.
    order: VecDeque<Digest>,
}

impl PublicBlobs {
    /// Makes a blob public. If there are too many, the oldest one is removed. A model is added
    /// again whenever it is uploaded to this node, or this node needs it for a job.
    pub fn add(&self, key: Digest) {
        let mut public = self.inner.write().unwrap_or_else(PoisonError::into_inner);
        if !public.keys.insert(key) {
            return;
        }
        public.order.push_back(key);
        if public.order.len() > PUBLIC_BLOBS_MAX
            && let Some(oldest) = public.order.pop_front()
        {
            public.keys.remove(&oldest);
        }
    }

    /// Whether a blob is public.
    #[must_use]
    pub fn contains(&self, key: &Digest) -> bool {
        self.inner.read().unwrap_or_else(PoisonError::into_inner).keys.contains(key)
    }

    /// Makes manifest and file of a model public, if the manifest is stored.
    pub(crate) fn add_model(&self, storage: &StorageHandle, root: Digest) {
        let public = self.clone();
        let reply = Box::new(move |outcome: Result<Vec<u8>, _>| {
            if let Ok(Ok(model)) = outcome.map(|bytes| decode_canonical::<ModelManifest>(&bytes)) {
                public.add(root);
                public.add(model.file.sha256);
            }
        });
        // If storage is busy, the blob stays private until it is added again.
        let _queue_full = storage.get_manifest(root, reply);
    }
}

#[cfg(test)]
mod tests {
    use protocol::digest::sha256;

    use super::*;

    #[test]
    fn the_number_of_public_blobs_is_bounded() {
        let public = PublicBlobs::default();
        let key = |number: usize| sha256(&number.to_be_bytes());
        for number in 0..PUBLIC_BLOBS_MAX + 10 {
            public.add(key(number));
            public.add(key(number));
        }
        assert_eq!(public.inner.read().unwrap().keys.len(), PUBLIC_BLOBS_MAX);
        assert_eq!(public.inner.read().unwrap().order.len(), PUBLIC_BLOBS_MAX);
        assert!(!public.contains(&key(9)) && public.contains(&key(10)));
    }
}
