//! Takes a large model from another store on the same disk, as the nodes of a testnet do.
//!
//! The file is hard-linked and then checked like a download, so the other store is not trusted. No store
//! writes to a stored file, and deleting one removes only its own link.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::manifest::FileDigest;
use sha2::{Digest as _, Sha256};

use super::assembly::CheckedManifest;
use super::files::TemporaryFile;
use super::store::chunk_length;
use super::{BlobClass, BlobStore};
use crate::paths::MODELS;

/// Smaller models are downloaded, so that an experiment can damage the copy of a single node.
const LINKED_BYTES_MIN: u64 = 16 << 20;

impl BlobStore {
    /// A verified link to another store's copy of a model that this store lacks.
    pub(super) fn link_model(&self, manifest: &CheckedManifest) -> Option<TemporaryFile> {
        let file = &manifest.file;
        if manifest.class != BlobClass::Model
            || file.size < LINKED_BYTES_MIN
            || self.catalog().root_of_file(BlobClass::Model, file.sha256).is_some()
        {
            return None;
        }
        self.0.config.link_models_from.iter().find_map(|store| {
            let original = store.join(MODELS).join(file.sha256.to_string());
            self.link_verified(&original, file)
                .inspect_err(|error| {
                    if error.kind() != io::ErrorKind::NotFound {
                        tracing::warn!(path = %original.display(), %error, "blobs.not_linked");
                    }
                })
                .ok()
        })
    }

    /// The link is made first, so that the file that is checked is the one that is kept.
    fn link_verified(&self, original: &Path, file: &FileDigest) -> io::Result<TemporaryFile> {
        let link = self.0.layout.link(original)?;
        if has_content(&link.path, file)? {
            Ok(link)
        } else {
            Err(io::Error::other("the file does not match its manifest"))
        }
    }
}

/// Whether a file has this size, these chunks and this hash.
fn has_content(path: &Path, expected: &FileDigest) -> io::Result<bool> {
    let mut file = File::open(path)?;
    if file.metadata()?.len() != expected.size {
        return Ok(false);
    }
    let mut hasher = Sha256::new();
    let mut chunk = Vec::new();
    for (index, hash) in expected.chunks.iter().enumerate() {
        chunk.resize(chunk_length(expected, index), 0);
        file.read_exact(&mut chunk)?;
        if sha256(&chunk) != *hash {
            return Ok(false);
        }
        hasher.update(&chunk);
    }
    Ok(Digest(hasher.finalize().into()) == expected.sha256)
}
