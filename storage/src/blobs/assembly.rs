//! Assembles files from chunks that were stored one by one.
//!
//! An upload or download has three steps: [`BlobStore::missing`] lists the chunks to transfer,
//! [`BlobStore::put_chunk`] stores each of them, and [`BlobStore::assemble`] joins them and checks
//! the hash of the file.

use std::collections::BTreeSet;

use protocol::digest::{Digest, sha256};
use protocol::manifest::FileDigest;
use sha2::{Digest as _, Sha256};

use super::files::TemporaryFile;
use super::references::BlobKind;
use super::store::io_error;
use super::uploads::Requester;
use super::{BLOB_BYTES_MAX, BlobError, BlobStore, CHUNK_BYTES, is_blob_with_key};

/// Checks the size limit and the number of chunks, and that a single chunk has the file's hash.
fn check_chunk_list(file: &FileDigest) -> Result<(), BlobError> {
    let (size, chunks) = (file.size, file.chunks.len());
    if size > BLOB_BYTES_MAX {
        return Err(BlobError::TooLong { found: size, limit: BLOB_BYTES_MAX });
    }
    if size.div_ceil(CHUNK_BYTES as u64) != chunks as u64 {
        return Err(BlobError::WrongChunkCount { chunks, size });
    }
    match file.chunks.as_slice() {
        [only] if *only != file.sha256 => Err(mismatch(file)),
        _ => Ok(()),
    }
}

const fn mismatch(file: &FileDigest) -> BlobError {
    BlobError::ManifestMismatch { key: file.sha256 }
}

/// Length of the chunk with this index.
fn chunk_bytes(file: &FileDigest, index: usize) -> u64 {
    let start = index as u64 * CHUNK_BYTES as u64;
    file.size.saturating_sub(start).min(CHUNK_BYTES as u64)
}

impl BlobStore {
    /// Lists the chunks that are missing or have the wrong length, and records an upload for them.
    /// If the file is stored already, checks instead that it consists of the listed chunks, because
    /// `file` comes from an untrusted manifest.
    ///
    /// # Errors
    /// When the chunk list does not fit the file's size, or differs from that of the stored file.
    pub fn missing(
        &mut self,
        file: &FileDigest,
        requester: Requester,
    ) -> Result<Vec<Digest>, BlobError> {
        check_chunk_list(file)?;
        if self.has_file(&file.sha256) {
            match self.check_stored(file) {
                // The file was damaged or has vanished, so it has to be sent again.
                Err(BlobError::Corrupt { .. } | BlobError::Missing { .. }) => {}
                checked => return checked.map(|()| Vec::new()),
            }
        }
        let absent: Vec<Digest> = file
            .chunks
            .iter()
            .enumerate()
            .filter(|(index, chunk)| self.length_of(chunk) != Some(chunk_bytes(file, *index)))
            .map(|(_, chunk)| *chunk)
            .collect();
        if !absent.is_empty() {
            self.references.start_upload(file, &absent, requester);
        }
        Ok(absent)
    }

    /// Assembles a file from its chunks, verifies it, and removes the chunks that were sent for it
    /// and that nothing else needs. If chunks are missing, acts only as [`Self::missing`] does.
    ///
    /// # Errors
    /// When the chunks do not form the file, the quota is full, or writing fails.
    pub fn assemble(&mut self, file: &FileDigest) -> Result<Vec<Digest>, BlobError> {
        // The caller may also be this node, fetching for a job. `Requester::Client` suits both: it
        // neither links the upload to a job nor removes a link that an earlier `missing` made.
        let missing = self.missing(file, Requester::Client)?;
        let key = file.sha256;
        if !missing.is_empty() {
            return Ok(missing);
        }
        let outcome = if self.has_file(&key) {
            Ok(())
        } else if file.chunks == [key] {
            self.promote_chunk(&key)
        } else {
            self.join_chunks(file)
        };
        let leftovers = match &outcome {
            Ok(()) => self.references.finish_uploads(&key),
            Err(BlobError::ManifestMismatch { .. }) => self.references.abandon_upload(file),
            Err(_) => BTreeSet::new(),
        };
        for chunk in leftovers {
            self.remove_leftover(&chunk);
        }
        outcome.map(|()| missing)
    }

    /// Checks that a stored file consists of these chunks.
    fn check_stored(&mut self, file: &FileDigest) -> Result<(), BlobError> {
        let is_same = self.length_of(&file.sha256) == Some(file.size)
            && *self.chunks_of(&file.sha256)? == file.chunks;
        is_same.then_some(()).ok_or_else(|| mismatch(file))
    }

    fn join_chunks(&mut self, file: &FileDigest) -> Result<(), BlobError> {
        let key = file.sha256;
        // Mark the chunks as recently used, so that making room for the file evicts them last.
        for chunk in &file.chunks {
            self.index.touch(chunk);
        }
        self.evict_for(file.size, BlobKind::Whole)?;
        let mut output =
            TemporaryFile::create(&self.config.dir, &key).map_err(io_error("create"))?;
        self.write_chunks(file, &mut output)?;
        output.finish(&self.config.dir, &key, BlobKind::Whole).map_err(io_error("store"))?;
        self.index.insert(key, file.size, BlobKind::Whole);
        self.verified.insert(key, file.chunks.clone());
        Ok(())
    }

    /// Copies the chunks to `output`, and checks the hash of each chunk and of the whole file.
    fn write_chunks(
        &mut self,
        file: &FileDigest,
        output: &mut TemporaryFile,
    ) -> Result<(), BlobError> {
        let mut hasher = Sha256::new();
        for chunk in &file.chunks {
            let bytes = self.read(chunk, CHUNK_BYTES as u64)?;
            if sha256(&bytes) != *chunk {
                // The list may name a stored manifest, whose key is not its plain SHA-256. Then the
                // list is wrong, and the blob is intact and must not be deleted.
                let is_manifest = is_blob_with_key(chunk, &bytes);
                return Err(if is_manifest { mismatch(file) } else { self.delete_damaged(chunk) });
            }
            hasher.update(&bytes);
            output.write(&bytes).map_err(io_error("write"))?;
        }
        if Digest(hasher.finalize().into()) == file.sha256 { Ok(()) } else { Err(mismatch(file)) }
    }
}
