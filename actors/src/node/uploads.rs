//! Upload of models and large inputs through the API.
//!
//! A client uploads a file in chunks, and then the *manifest* that lists the chunks' hashes. Jobs
//! refer to a model or an input by the *root*, a hash that identifies its manifest.

use protocol::codec::decode_canonical;
use protocol::digest::{Digest, sha256};
use protocol::manifest::{CHUNK_BYTES, FileDigest, InputManifest, ManifestError, ModelManifest};
use storage::blobs::BlobError;
use storage::handle::StorageHandle;
use storage::request::{QueueError, Reply};
use thiserror::Error;
use tokio::sync::oneshot;

use super::handle::NodeHandle;

/// Why a blob could not be stored or read.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum BlobAccessError {
    #[error("content has SHA-256 {found}, but was uploaded as {claimed}")]
    WrongHash { found: Digest, claimed: Digest },
    #[error("chunk of {0} bytes, at most {CHUNK_BYTES} allowed")]
    TooLong(usize),
    /// The bytes are not a valid manifest.
    #[error("manifest: {0}")]
    Manifest(String),
    /// Storage is busy or has ended.
    #[error(transparent)]
    Queue(#[from] QueueError),
    #[error(transparent)]
    Blob(#[from] BlobError),
}

/// Result of [`NodeHandle::put_manifest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestPut {
    pub root: Digest,
    /// Missing chunks of its file. The manifest is stored only if there are none.
    pub missing: Vec<Digest>,
}

impl NodeHandle {
    /// Stores one chunk under its SHA-256.
    ///
    /// # Errors
    /// [`BlobAccessError`] if the bytes have another hash, are too long, or cannot be stored.
    pub async fn put_chunk(&self, claimed: Digest, bytes: Vec<u8>) -> Result<(), BlobAccessError> {
        if bytes.len() > CHUNK_BYTES {
            return Err(BlobAccessError::TooLong(bytes.len()));
        }
        let found = sha256(&bytes);
        if found != claimed {
            return Err(BlobAccessError::WrongHash { found, claimed });
        }
        self.request_blobs(|storage, reply| storage.put_chunk(claimed, bytes, reply)).await
    }

    /// Returns the missing chunks of a manifest's file.
    ///
    /// # Errors
    /// [`BlobAccessError`] if the manifest is invalid or does not match its file, or storage does
    /// not reply.
    pub async fn missing_chunks(&self, manifest: &[u8]) -> Result<Vec<Digest>, BlobAccessError> {
        let Uploaded { file, .. } = read_manifest(manifest)?;
        self.request_blobs(|storage, reply| storage.chunks_to_upload(file, reply)).await
    }

    /// Assembles a manifest's file from the stored chunks and, if it is complete, stores the manifest
    /// under its root. Every peer may then download a model, but not an input.
    ///
    /// # Errors
    /// [`BlobAccessError`] if the manifest is invalid, does not match its file, or cannot be
    /// stored.
    pub async fn put_manifest(&self, bytes: Vec<u8>) -> Result<ManifestPut, BlobAccessError> {
        let Uploaded { root, file, is_model } = read_manifest(&bytes)?;
        let missing = self.request_blobs(|storage, reply| storage.assemble(file, reply)).await?;
        if missing.is_empty() {
            self.request_blobs(|storage, reply| storage.put_manifest(root, bytes, reply)).await?;
            if is_model {
                self.node.public_blobs.add_model(&self.node.storage, root);
            }
        }
        Ok(ManifestPut { root, missing })
    }

    /// Returns the length of a blob in bytes, if it is stored.
    ///
    /// # Errors
    /// [`BlobAccessError`] if storage does not reply.
    pub async fn blob_length(&self, key: Digest) -> Result<Option<u64>, BlobAccessError> {
        self.request_blobs(|storage, reply| storage.blob_length(key, reply)).await
    }

    /// Whether a manifest is stored together with its file. Storage reads only a bounded number of
    /// bytes, even if `root` is the key of a large blob.
    ///
    /// # Errors
    /// [`BlobAccessError`] if storage does not reply.
    pub async fn has_manifest(&self, root: Digest) -> Result<bool, BlobAccessError> {
        self.request_blobs(|storage, reply| storage.has_file_of(root, reply)).await
    }

    async fn request_blobs<T: Send + 'static>(
        &self,
        send: impl FnOnce(&StorageHandle, Reply<T, BlobError>) -> Result<(), QueueError>,
    ) -> Result<T, BlobAccessError> {
        let (sender, answer) = oneshot::channel();
        let reply = Box::new(move |outcome: Result<T, BlobError>| {
            // Sending fails only if the request was cancelled.
            let _gone = sender.send(outcome);
        });
        send(&self.node.storage, reply)?;
        let ended =
            BlobAccessError::Queue(QueueError::Ended(storage::request::StorageThread::Blobs));
        Ok(answer.await.map_err(|_| ended)??)
    }
}

#[derive(Debug)]
struct Uploaded {
    root: Digest,
    file: FileDigest,
    is_model: bool,
}

/// Decodes and checks the manifest of a model or an input. If the bytes decode as neither, the
/// intended kind is unknown, so the error gives both reasons.
fn read_manifest(bytes: &[u8]) -> Result<Uploaded, BlobAccessError> {
    let broken_rule = |error: ManifestError| BlobAccessError::Manifest(error.to_string());
    let not_a_model = match decode_canonical::<ModelManifest>(bytes) {
        Ok(model) => {
            model.check().map_err(broken_rule)?;
            return Ok(Uploaded { root: model.root(), file: model.file, is_model: true });
        }
        Err(error) => error,
    };
    let input = decode_canonical::<InputManifest>(bytes).map_err(|not_an_input| {
        BlobAccessError::Manifest(format!(
            "invalid for a model ({not_a_model}) and for an input ({not_an_input})"
        ))
    })?;
    input.check().map_err(broken_rule)?;
    Ok(Uploaded { root: input.root(), file: input.bundle, is_model: false })
}

#[cfg(test)]
mod tests {
    use protocol::codec::encode;
    use protocol::manifest::{MANIFEST_VERSION, ModelKind};

    use super::*;

    /// Goal: if a model manifest does not decode, the error says why. If it decodes but breaks a
    /// rule, the error names only that rule.
    #[test]
    fn errors_of_model_manifests_are_about_models() {
        let model = ModelManifest {
            version: MANIFEST_VERSION,
            kind: ModelKind::Onnx,
            name: "digits".to_owned(),
            licence: String::new(),
            file: FileDigest::of(b"file"),
            inputs: Vec::new(),
            outputs: Vec::new(),
        };
        let error = |bytes: &[u8]| read_manifest(bytes).unwrap_err().to_string();
        let damaged = error(&[encode(&model), vec![0]].concat());
        let expected = "manifest: invalid for a model (1 trailing bytes) and for an input (";
        assert!(damaged.starts_with(expected), "{damaged}");
        let rule = model.check().unwrap_err();
        assert_eq!(error(&encode(&model)), format!("manifest: {rule}"));
    }
}
