//! [`Listings`]: what an import without a network needs besides the files, in the formats of `huggingface_hub`.
//!
//! `refs/REVISION` has a commit, and `trees/COMMIT.json` its files. The folder of a snapshot is no substitute for
//! that list: it has only what somebody has downloaded, and a file that seems absent can change the model's root.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use palisade_model_files::folder::Folder;
use serde::{Deserialize, Serialize};

use super::{LargeFile, TreeEntry, is_commit};

const FORMAT_VERSION: u32 = 1;

/// The folder of one repository in the cache.
pub(super) struct Listings(pub(super) PathBuf);

#[derive(Deserialize, Serialize)]
struct CachedTree {
    format_version: u32,
    files: BTreeMap<String, CachedFile>,
}

#[derive(Deserialize, Serialize)]
struct CachedFile {
    size: u64,
    blob_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    lfs_sha256: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lfs_size: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    xet_hash: Option<String>,
}

impl Listings {
    pub(super) fn commit(&self, revision: &str) -> Option<String> {
        if is_commit(revision) {
            return Some(revision.to_ascii_lowercase());
        }
        let text = fs::read_to_string(self.ref_path(revision)?).ok()?;
        Some(text.trim().to_ascii_lowercase()).filter(|commit| is_commit(commit))
    }

    pub(super) fn files(&self, commit: &str) -> Option<Vec<TreeEntry>> {
        let tree: CachedTree =
            serde_json::from_slice(&fs::read(self.tree_path(commit)).ok()?).ok()?;
        let entry = |(path, file): (String, CachedFile)| TreeEntry {
            kind: "file".to_owned(),
            path,
            size: file.size,
            oid: file.blob_id,
            lfs: file.lfs_sha256.map(|oid| LargeFile { oid }),
            xet_hash: file.xet_hash,
        };
        (tree.format_version == FORMAT_VERSION).then(|| tree.files.into_iter().map(entry).collect())
    }

    /// A failure is no error, because a cache that is complete may be read-only.
    pub(super) fn store(&self, revision: &str, commit: &str, files: &[TreeEntry]) {
        if let Some(path) = self.ref_path(revision).filter(|_| !is_commit(revision)) {
            drop(write(&path, commit.as_bytes()));
        }
        // The hub's client never renews a list, so it must not get one whose hashes are masked.
        if files.iter().any(|file| file.hash().is_none()) {
            return;
        }
        let cached = |file: &TreeEntry| CachedFile {
            size: file.size,
            blob_id: file.oid.clone(),
            lfs_sha256: file.lfs.as_ref().map(|large| large.oid.clone()),
            lfs_size: file.lfs.as_ref().map(|_| file.size),
            xet_hash: file.xet_hash.clone(),
        };
        let files = files.iter().map(|file| (file.path.clone(), cached(file))).collect();
        if let Ok(json) = serde_json::to_vec(&CachedTree { format_version: FORMAT_VERSION, files })
        {
            drop(write(&self.tree_path(commit), &json));
        }
    }

    fn ref_path(&self, revision: &str) -> Option<PathBuf> {
        Folder::admits(revision).then(|| self.0.join("refs").join(revision))
    }

    fn tree_path(&self, commit: &str) -> PathBuf {
        self.0.join(format!("trees/{commit}.json"))
    }
}

fn write(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    fs::create_dir_all(palisade_fs::parent_dir(path))?;
    palisade_fs::replace_unsynced(path, bytes, palisade_fs::Access::Shared)
}
