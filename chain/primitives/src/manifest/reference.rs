//! References by which jobs name their model and input.
//!
//! A reference holds the length of the file and the hash of its [manifest](super). Its root, a
//! tagged hash of both, identifies the model or input and is the key by which nodes fetch the
//! manifest.

use bincode::{Decode, Encode};

use super::{FileDigest, InputManifest, ModelManifest, ModelOrigin, ORIGIN_BYTES_MAX};
use crate::codec::{Canonical, decode_canonical, encode};
use crate::digest::{Digest, Tag, sha256, tagged_hash};

/// Reference of a job to a model or an input, with the number of bytes that have to be fetched.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct ManifestRef {
    /// Length in bytes of the file that the manifest describes.
    pub file_bytes: u64,
    /// SHA-256 of an input's manifest, or of a model's [`ModelSummary`].
    pub manifest: Digest,
}

impl ManifestRef {
    /// Reference to the manifest with this hash, for a file of this length.
    #[must_use]
    pub const fn new(file_bytes: u64, manifest: Digest) -> Self {
        Self { file_bytes, manifest }
    }

    fn root(&self, tag: Tag) -> Digest {
        tagged_hash(tag, &[&encode(self)])
    }

    /// The root that identifies the model.
    #[must_use]
    pub fn model_root(&self) -> Digest {
        self.root(Tag::Model)
    }

    /// The root that identifies the input.
    #[must_use]
    pub fn input_root(&self) -> Digest {
        self.root(Tag::Input)
    }
}

/// What a model's root commits to directly. Card and chunk hashes are behind `manifest`, so a proof can show
/// name and origin of a large model in a few bytes.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ModelSummary {
    pub file_bytes: u64,
    pub name: String,
    pub licence: String,
    pub origin: Option<ModelOrigin>,
    /// SHA-256 of the whole manifest.
    pub manifest: Digest,
}

impl Canonical for ModelSummary {
    const BYTES_MAX: usize = ORIGIN_BYTES_MAX + 512;
}

impl ModelSummary {
    /// The reference by which jobs name this model.
    #[must_use]
    pub fn reference(&self) -> ManifestRef {
        ManifestRef::new(self.file_bytes, sha256(&encode(self)))
    }
}

/// Returns the digest of the described file if `bytes` are a model or input manifest with this
/// root; otherwise `None`. The manifest may still fail [`ModelManifest::check`] or
/// [`InputManifest::check`].
#[must_use]
pub fn verify_manifest(root: &Digest, bytes: &[u8]) -> Option<FileDigest> {
    if let Ok(model) = decode_canonical::<ModelManifest>(bytes) {
        return (model.root() == *root).then_some(model.file);
    }
    let input = decode_canonical::<InputManifest>(bytes).ok()?;
    (input.root() == *root).then_some(input.bundle)
}
