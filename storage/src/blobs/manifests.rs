//! Stores manifests, and pins those of open jobs against eviction.
//!
//! A *manifest* describes a model or input file and lists the hashes of its chunks. Jobs refer to
//! it by its hash, the *root*, which is also its key in the store. It is stored after its file.

use std::collections::BTreeSet;

use protocol::digest::Digest;
use protocol::limits::{INLINE_OUTPUT_BYTES_MAX, OUTPUT_BYTES_MAX};
use protocol::manifest::{FileDigest, MANIFEST_BYTES_MAX, verify_manifest};
use protocol::result::root_of_blob;

use super::references::BlobKind;
use super::uploads::Requester;
use super::{BlobError, BlobStore};

impl BlobStore {
    /// Stores a manifest under its root, if its file is stored and consists of the listed chunks.
    /// Peers therefore never get an incorrect manifest from this store. The output of a job is
    /// refused as a model or an input.
    ///
    /// # Errors
    /// When the root is wrong, the file is missing, does not match or is an output, or writing fails.
    pub fn put_manifest(&mut self, root: Digest, bytes: &[u8]) -> Result<(), BlobError> {
        let file = verify_manifest(&root, bytes).ok_or(BlobError::WrongHash { key: root })?;
        // If the file is stored, this call checks that it consists of the listed chunks.
        let missing = self.missing(&file, Requester::Client)?;
        if !missing.is_empty() || !self.has_file(&file.sha256) {
            return Err(BlobError::Missing { key: file.sha256 });
        }
        if self.is_output(&file)? {
            return Err(BlobError::Output { key: file.sha256 });
        }
        self.store(root, bytes, BlobKind::Whole)?;
        self.manifest_files.insert(root, file.sha256);
        self.references.manifest_stored(&root, file.sha256);
        Ok(())
    }

    /// Whether a file has the format of a job output that is stored off chain.
    ///
    /// The chain holds only the hash of a long output. Without this check, anyone could name that
    /// hash in a manifest, have validators fetch the file from each other as a model or input, and
    /// so read the output of another client.
    fn is_output(&mut self, file: &FileDigest) -> Result<bool, BlobError> {
        if file.size <= INLINE_OUTPUT_BYTES_MAX as u64 || file.size > OUTPUT_BYTES_MAX {
            return Ok(false);
        }
        let bytes = self.get_within(&file.sha256, OUTPUT_BYTES_MAX)?;
        Ok(root_of_blob(&bytes).is_ok())
    }

    /// Whether a manifest and its file are stored. Reads each manifest at most once.
    pub fn has_file_of(&mut self, root: &Digest) -> bool {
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
    fn file_of(&mut self, root: &Digest) -> Option<Digest> {
        self.length_of(root)?;
        if let Some(file) = self.manifest_files.get(root) {
            return Some(*file);
        }
        let bytes = self.get_within(root, MANIFEST_BYTES_MAX as u64).ok()?;
        let file = verify_manifest(root, &bytes)?.sha256;
        self.manifest_files.insert(*root, file);
        Some(file)
    }
}
