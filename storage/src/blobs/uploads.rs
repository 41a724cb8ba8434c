//! The rules for what clients send, beyond those of `assembly`.
//!
//! The fee of a registration pays for one copy of its model on each node. Clients therefore send the chunks
//! of a registered model as [`ChunkSender::Peers`]: all accounts add to the same copy, which is neither evicted nor
//! counted against their quotas. Only chunks that the manifest lacks are stored, and a false manifest is
//! assembled once, so a registration cannot be used to write more than it has paid for.

use std::collections::BTreeMap;

use palisade_protocol::digest::Digest;
use palisade_protocol::limits::INPUT_BYTES_MAX;

use super::assembly::CheckedManifest;
use super::catalog::BlobCatalog;
use super::{BlobClass, BlobError, BlobStore, ChunkSender, capacity_for_models};

/// A registered model whose manifest a client has sent.
#[derive(Debug)]
pub(super) enum PaidUpload {
    Open {
        size: u64,
        /// How often each chunk is still needed.
        wanted: BTreeMap<Digest, usize>,
    },
    /// Its chunks did not give the file that the manifest describes.
    False,
}

/// The result of [`BlobStore::upload_chunk`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChunkReceipt {
    /// A registered model needed the chunk.
    Paid,
    Unpaid,
}

impl BlobCatalog {
    /// Called after an assembly.
    pub(super) fn end_paid_upload<T>(&mut self, root: Digest, outcome: &Result<T, BlobError>) {
        let was_known = self.paid_uploads.remove(&root).is_some();
        if was_known && matches!(outcome, Err(BlobError::ManifestMismatch { .. })) {
            self.paid_uploads.insert(root, PaidUpload::False);
        }
    }

    /// Length of the models that cannot be evicted: those in use, and those that are being uploaded.
    fn reserved_bytes(&self) -> u64 {
        let pinned = self.pinned.iter().flat_map(BTreeMap::keys);
        let size = |root: &Digest| match self.paid_uploads.get(root) {
            Some(PaidUpload::Open { size, .. }) => Some(*size),
            _ => Some(self.manifests.get(&(BlobClass::Model, *root))?.file.size),
        };
        pinned.filter_map(size).sum()
    }
}

impl BlobStore {
    /// As [`Self::put_manifest`], for a client. The caller must have checked that the root in
    /// [`ChunkSender::Peers`] is in the registry.
    ///
    /// # Errors
    /// Also [`BlobError::NoSpace`] if a model will not fit, which a client needs to know before it
    /// pays. [`BlobError::Assembling`] takes the place of a long wait for another call.
    pub fn upload_manifest(
        &self,
        sender: ChunkSender,
        bytes: &[u8],
    ) -> Result<(Digest, Vec<Digest>), BlobError> {
        let manifest = CheckedManifest::decode(bytes)?;
        let root = manifest.root;
        let size = manifest.file.size;
        if let ChunkSender::Peers(registered) = sender
            && registered != root
        {
            let detail = format!("its root is {root}, not {registered}");
            return Err(BlobError::InvalidManifest(detail));
        }
        let catalog = self.catalog();
        if size > INPUT_BYTES_MAX && catalog.assembling.contains(&(sender, root)) {
            return Err(BlobError::Assembling { root });
        }
        let is_begun = match catalog.paid_uploads.get(&root) {
            Some(PaidUpload::False) => return Err(manifest.mismatch()),
            upload => upload.is_some(),
        };
        let missing = self.put_checked(catalog, sender, &manifest, bytes, None)?;
        if missing.is_empty() || manifest.class == BlobClass::Input {
            return Ok((root, missing));
        }
        let mut catalog = self.catalog();
        let used = catalog.reserved_bytes();
        let capacity = self.measure_capacity(&catalog)?;
        let needed = capacity_for_models(used + size, size) - used;
        if !is_begun && used + needed > capacity {
            return Err(BlobError::NoSpace { needed, used, capacity });
        }
        let is_false = matches!(catalog.paid_uploads.get(&root), Some(PaidUpload::False));
        if sender.account().is_none() && !is_false {
            let mut wanted = BTreeMap::new();
            missing.iter().for_each(|key| *wanted.entry(*key).or_default() += 1);
            catalog.paid_uploads.insert(root, PaidUpload::Open { size, wanted });
        }
        Ok((root, missing))
    }

    /// As [`Self::put_chunk`], for a client. A chunk that a registered model does not need is ignored,
    /// because another client may have been faster.
    ///
    /// # Errors
    /// Also [`BlobError::Missing`] if the manifest of a registered model has to be sent first.
    pub fn upload_chunk(
        &self,
        sender: ChunkSender,
        key: Digest,
        bytes: &[u8],
    ) -> Result<ChunkReceipt, BlobError> {
        let ChunkSender::Peers(root) = sender else {
            return self.put_chunk(sender, key, bytes).map(|()| ChunkReceipt::Unpaid);
        };
        if !self.with_wanted(root, key, |_| ())? {
            return Ok(ChunkReceipt::Unpaid);
        }
        // Only a verified chunk counts, or anybody could make the store ignore the true one.
        self.put_chunk(sender, key, bytes)?;
        Ok(match self.with_wanted(root, key, |count| *count -= 1) {
            Ok(true) => ChunkReceipt::Paid,
            _ => ChunkReceipt::Unpaid,
        })
    }

    /// Returns whether a registered model needs this chunk, and if so passes its count to `update`.
    fn with_wanted(
        &self,
        root: Digest,
        key: Digest,
        update: fn(&mut usize),
    ) -> Result<bool, BlobError> {
        match self.catalog().paid_uploads.get_mut(&root) {
            Some(PaidUpload::Open { wanted, .. }) => {
                Ok(wanted.get_mut(&key).filter(|count| **count > 0).map(update).is_some())
            }
            _ => Err(BlobError::Missing { key: root }),
        }
    }
}
