//! Tests that writing or fetching a snapshot always leaves `FREE_SPACE_MIN` bytes free on the disk.

use std::sync::atomic::AtomicU32;

use protocol::digest::BlockId;

use super::*;

/// Reports enough free space for the first three checks, and a full disk afterwards.
fn shrinking_free_space(_: &Path) -> io::Result<ByteLen> {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    Ok(match CALLS.fetch_add(1, Ordering::Relaxed) {
        0..=2 => FREE_SPACE_MIN,
        _ => ByteLen::ZERO,
    })
}

fn store_with(dir: &Path, free_space: fn(&Path) -> io::Result<ByteLen>) -> SnapshotStore {
    SnapshotStore(Arc::new(StoredSnapshots {
        dir: dir.to_path_buf(),
        chain: ChainId::of_genesis(b"storage-tests"),
        manifests: RwLock::default(),
        free_space,
    }))
}

#[test]
fn a_snapshot_that_fills_the_disk_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let store = store_with(dir.path(), shrinking_free_space);
    let meta = StateMeta { height: Height(1), block: BlockId::ZERO, root: Digest::ZERO };
    let leaves = (0..100_u8).map(|key| (vec![key], vec![1; 30_000]));
    let written = store.write(&meta, leaves, &AtomicBool::new(false));
    let Err(SnapshotStoreError::DiskFull { free, needed }) = written else {
        panic!("{written:?}");
    };
    assert_eq!((free, needed), (ByteLen::ZERO, FREE_SPACE_MIN));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn snapshots_must_leave_space_on_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let store = SnapshotStore::open(dir.path(), ChainId::of_genesis(b"storage-tests"));
    let result = store.check_space(dir.path(), ByteLen::MAX);
    assert!(matches!(result, Err(SnapshotStoreError::DiskFull { .. })));
}

/// Fetching a snapshot needs twice its size: once for the chunks, and once for the state database
/// that is built from them. With space for eight chunks, a snapshot of four fits but not of five.
#[test]
fn a_fetched_snapshot_leaves_space_for_its_state() {
    let dir = tempfile::tempdir().unwrap();
    let store = store_with(dir.path(), |_| {
        let bytes = 8 * SNAPSHOT_CHUNK_BYTES_MAX as u64;
        Ok(FREE_SPACE_MIN.saturating_add(ByteLen(bytes)))
    });
    let mut manifest = SnapshotManifest {
        version: SNAPSHOT_VERSION,
        chain: ChainId::of_genesis(b"storage-tests"),
        height: Height(1),
        block: BlockId::ZERO,
        root: Digest::ZERO,
        leaves: 5,
        chunks: (0..5).map(|number| Digest([number; 32])).collect(),
    };
    let result = store.resume(&manifest);
    assert!(matches!(result, Err(SnapshotStoreError::DiskFull { .. })));
    manifest.chunks.truncate(4);
    assert!(store.resume(&manifest).is_ok());
}
