//! Checks that downloaded chunks have the certified state root. The check has its own thread,
//! because a false snapshot must not hold up the download of the true one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use palisade_ledger::root::root_by_parts;
use palisade_protocol::snapshot::{SnapshotError, SnapshotManifest};
use palisade_storage::snapshots::{SnapshotDownload, SnapshotStoreError};
use tokio::task::JoinHandle;

use super::snapshot_fetch::DownloadId;
use crate::agreement::boot::storage_error;
use crate::supervisor::Fatal;

/// The inner error describes what is wrong with the chunks. The outer one says that this node
/// cannot read its own files; no peer is penalized for that.
pub(super) type RootCheckOutcome = Result<Result<(), String>, Fatal>;

/// A running check. Dropping it cancels the check.
pub(super) struct RootCheck {
    pub(super) download: DownloadId,
    is_cancelled: Arc<AtomicBool>,
    task: JoinHandle<RootCheckOutcome>,
}

impl RootCheck {
    pub(super) fn start(
        download: DownloadId,
        files: SnapshotDownload,
        manifest: SnapshotManifest,
    ) -> Self {
        let is_cancelled = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_cancelled);
        let task = tokio::task::spawn_blocking(move || verify_root(&files, &manifest, &flag));
        Self { download, is_cancelled, task }
    }

    /// Waits for the end of the check. Must not be called again after it has returned.
    pub(super) async fn outcome(&mut self) -> RootCheckOutcome {
        (&mut self.task).await.map_err(storage_error)?
    }
}

impl Drop for RootCheck {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }
}

/// The state is not loaded for this, because a false snapshot can be larger than the available memory.
fn verify_root(
    files: &SnapshotDownload,
    manifest: &SnapshotManifest,
    is_cancelled: &AtomicBool,
) -> RootCheckOutcome {
    let leaves = || files.leaves(manifest).take_while(|_| !is_cancelled.load(Ordering::Relaxed));
    match root_by_parts(leaves) {
        Ok(root) if root == manifest.root => Ok(Ok(())),
        Ok(root) => Ok(Err(format!("the chunks have the root {root}"))),
        // Each chunk had the right hash when it was stored, so a wrong one now is a fault of this node's disk.
        Err(SnapshotStoreError::Damaged(error)) if !matches!(error, SnapshotError::Hash { .. }) => {
            Ok(Err(error.to_string()))
        }
        Err(error) => Err(storage_error(format!("snapshot from peers: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use palisade_protocol::codec::encode;
    use palisade_protocol::digest::{BlockId, ChainId, Digest, sha256};
    use palisade_protocol::snapshot::{Leaf, SNAPSHOT_VERSION, SnapshotChunk};
    use palisade_protocol::units::Height;
    use palisade_storage::snapshots::SnapshotStore;

    use super::*;
    use crate::supervisor::HaltReason;

    /// Goal: a wrong manifest counts against the peer that offered it, while a damaged or missing
    /// local file does not.
    #[test]
    fn own_files_do_not_count_against_peers() {
        let dir = tempfile::tempdir().unwrap();
        let chain = ChainId::of_genesis(b"palisade-local");
        let store = SnapshotStore::open(dir.path(), chain, palisade_protocol::units::ByteLen::ZERO);
        let leaf: Leaf = (vec![1], vec![2]);
        let chunk = encode(&SnapshotChunk(vec![leaf.clone()]));
        let hash = sha256(&chunk);
        let manifest = SnapshotManifest {
            version: SNAPSHOT_VERSION,
            chain,
            height: Height(10),
            block: BlockId::ZERO,
            root: root_by_parts(|| [Ok::<_, ()>(leaf.clone())].into_iter()).unwrap(),
            leaves: 1,
            chunks: vec![hash],
        };
        let (mut files, _) = SnapshotDownload::resume(&store).unwrap();
        files.add_chunk(&chunk).unwrap();
        let verify = |manifest: &_| verify_root(&files, manifest, &AtomicBool::new(false));
        assert_eq!(verify(&manifest), Ok(Ok(())));

        let mut other_root = manifest.clone();
        let mut other_count = manifest.clone();
        other_root.root = Digest::ZERO;
        other_count.leaves = 2;
        for manifest in [other_root, other_count] {
            let verified = verify(&manifest);
            assert!(matches!(verified, Ok(Err(_))), "{verified:?}");
        }

        let file = dir.path().join("unfinished").join(hash.to_string());
        let is_own_fault = || {
            let verified = verify(&manifest);
            verified.is_err_and(|error| error.reason == HaltReason::Durability)
        };
        fs::write(&file, b"damaged").unwrap();
        assert!(is_own_fault());
        fs::remove_file(&file).unwrap();
        assert!(is_own_fault());
    }
}
