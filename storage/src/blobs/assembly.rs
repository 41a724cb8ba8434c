//! Assembly of files from chunks that were stored one by one.

use std::collections::BTreeSet;

use protocol::digest::{Digest, sha256};
use protocol::manifest::FileDigest;
use sha2::{Digest as _, Sha256};

use super::files::TemporaryFile;
use super::references::BlobKind;
use super::store::io_error;
use super::uploads::Requester;
use super::{BLOB_BYTES_MAX, BlobError, BlobStore, CHUNK_BYTES, is_blob_with_key};

fn check_chunk_list(file: &FileDigest) -> Result<(), BlobError> {
    let (size, chunks) = (file.size, file.chunks.len());
    if size > BLOB_BYTES_MAX {
        return Err(BlobError::TooLong {
            found: size,
            limit: BLOB_BYTES_MAX,
        });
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
    /// Lists the chunks that are missing or have another length. If the file is stored already, checks instead
    /// that it consists of these chunks, because the manifest may be false.
    ///
    /// # Errors
    /// When number and size of the chunks do not fit, or they are not those of the stored file.
    pub fn missing(
        &mut self,
        file: &FileDigest,
        requester: Requester,
    ) -> Result<Vec<Digest>, BlobError> {
        check_chunk_list(file)?;
        if self.has_file(&file.sha256) {
            match self.check_stored(file) {
                // The file was damaged and is deleted, so it has to be sent again.
                Err(BlobError::Corrupt { .. } | BlobError::Missing { .. }) => {}
                checked => return checked.map(|()| Vec::new()),
            }
        }
        let absent = file
            .chunks
            .iter()
            .enumerate()
            .filter(|(index, chunk)| self.bytes_of(chunk) != Some(chunk_bytes(file, *index)));
        let absent: Vec<Digest> = absent.map(|(_, chunk)| *chunk).collect();
        if !absent.is_empty() {
            self.references.start_upload(file, &absent, requester);
        }
        Ok(absent)
    }

    /// Assembles a file from its chunks, verifies it, and removes the chunks that nothing else needs. If chunks are
    /// missing, returns them and does nothing else.
    ///
    /// # Errors
    /// When the chunks do not form the file, the quota is full, or writing fails.
    pub fn assemble(&mut self, file: &FileDigest) -> Result<Vec<Digest>, BlobError> {
        // If this node fetches the file for a job, the upload stays linked to the job all the same.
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
        let sent = match &outcome {
            Ok(()) => self.references.finish_uploads(&key),
            Err(BlobError::ManifestMismatch { .. }) => self.references.abandon_upload(file),
            Err(_) => BTreeSet::new(),
        };
        for chunk in sent {
            self.remove_leftover(&chunk);
        }
        outcome.map(|()| missing)
    }

    /// Checks that a stored file consists of these chunks.
    fn check_stored(&mut self, file: &FileDigest) -> Result<(), BlobError> {
        let is_same = self.bytes_of(&file.sha256) == Some(file.size)
            && *self.chunks_of(&file.sha256)? == file.chunks;
        is_same.then_some(()).ok_or_else(|| mismatch(file))
    }

    fn join_chunks(&mut self, file: &FileDigest) -> Result<(), BlobError> {
        let key = file.sha256;
        // The chunks are marked as used, so that they are the last to be evicted for the file.
        for chunk in &file.chunks {
            self.index.touch(chunk);
        }
        self.evict_for(file.size, BlobKind::Whole)?;
        let mut output =
            TemporaryFile::create(&self.config.dir, &key).map_err(io_error("create"))?;
        self.write_chunks(file, &mut output)?;
        output
            .finish(&self.config.dir, &key, BlobKind::Whole)
            .map_err(io_error("store"))?;
        self.index.insert(key, file.size, BlobKind::Whole);
        self.verified.insert(key, file.chunks.clone());
        Ok(())
    }

    fn write_chunks(
        &mut self,
        file: &FileDigest,
        output: &mut TemporaryFile,
    ) -> Result<(), BlobError> {
        let mut hasher = Sha256::new();
        for chunk in &file.chunks {
            let bytes = self.read(chunk, CHUNK_BYTES as u64)?;
            if sha256(&bytes) != *chunk {
                // If the key is that of a stored manifest, the list of chunks is wrong, not the blob damaged.
                let is_manifest = is_blob_with_key(chunk, &bytes);
                return Err(if is_manifest {
                    mismatch(file)
                } else {
                    self.delete_damaged(chunk)
                });
            }
            hasher.update(&bytes);
            output.write(&bytes).map_err(io_error("write"))?;
        }
        if Digest(hasher.finalize().into()) == file.sha256 {
            Ok(())
        } else {
            Err(mismatch(file))
        }
    }
}
