//! Stores manifests, and pins those of open jobs against eviction.
//!
//! A *manifest* describes a model or input file and lists the hashes of its chunks. Jobs refer to
//! it by its hash, the *root*, which is also its key in the store. It is stored after its file.

use std::collections::BTreeSet;

use protocol::codec::decode_canonical;
use protocol::digest::Digest;
use protocol::manifest::{MANIFEST_BYTES_MAX, ModelManifest, verify_manifest};

use super::files::path_of;
use super::references::BlobKind;
use super::uploads::Requester;
use super::{BlobError, BlobStore};

impl BlobStore {
    /// Stores a manifest under its root, if its file is stored and consists of the listed chunks.
    /// Peers therefore never get an incorrect manifest from this store.
    ///
    /// # Errors
    /// When the root is wrong, the file is missing or does not match, or writing fails.
    pub fn put_manifest(&mut self, root: Digest, bytes: &[u8]) -> Result<(), BlobError> {
        let file = verify_manifest(&root, bytes).ok_or(BlobError::WrongHash { key: root })?;
        // If the file is stored, this call checks that it consists of the listed chunks.
        let missing = self.missing(&file, Requester::Client)?;
        if !missing.is_empty() || !self.has_file(&file.sha256) {
            return Err(BlobError::Missing { key: file.sha256 });
        }
        self.store(root, bytes, BlobKind::Whole)?;
        self.note_manifest(root, bytes, file.sha256);
        self.references.manifest_stored(&root, file.sha256);
        Ok(())
    }

    /// Whether a manifest and its file are stored.
    #[must_use]
    pub fn has_file_of(&self, root: &Digest) -> bool {
        self.file_of(root).is_some_and(|file| self.has_file(&file))
    }

    /// Replaces the set of manifests that open jobs name. These manifests and their files are never
    /// evicted. Until the first call, no blob is evicted.
    pub fn pin(&mut self, mut roots: BTreeSet<Digest>) {
        let files: Vec<Digest> = roots.iter().filter_map(|root| self.file_of(root)).collect();
        let missing = roots.iter().filter(|root| !self.has_file_of(root)).copied().collect();
        roots.extend(files);
        self.references.set_jobs(roots, missing);
    }

    /// The file that a stored manifest names.
    fn file_of(&self, root: &Digest) -> Option<Digest> {
        self.manifest_files.get(root).copied()
    }

    /// Records a blob that was found on disk, if it is a manifest.
    pub(super) fn note_if_manifest(&mut self, key: Digest) {
        let is_short = self.length_of(&key).is_some_and(|bytes| bytes <= MANIFEST_BYTES_MAX as u64);
        if is_short
            && self.has_file(&key)
            && let Ok(bytes) = std::fs::read(path_of(&self.config.dir, &key, BlobKind::Whole))
            && let Some(file) = verify_manifest(&key, &bytes)
        {
            self.note_manifest(key, &bytes, file.sha256);
        }
    }

    fn note_manifest(&mut self, root: Digest, bytes: &[u8], file: Digest) {
        self.manifest_files.insert(root, file);
        if decode_canonical::<ModelManifest>(bytes).is_ok() {
            self.models.insert(root);
        }
    }
}
