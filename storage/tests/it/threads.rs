//! Tests of the storage threads through `StorageHandle`: backpressure, size limits, and retention
//! of stored data. To make a thread fall behind, a test blocks it inside a reply callback.

use std::sync::mpsc::{TryRecvError, channel};
use std::time::Duration;

use palisade_protocol::units::Height;
use palisade_storage::blobs::BlobError;
use palisade_storage::blocks::BlockLogError;
use palisade_storage::journal::STATE_LAG_MAX;
use palisade_storage::request::StorageThread;
use palisade_storage::wal::{BODY_BYTES_MAX, ENTRY_BYTES_MAX, WalEntry};
use palisade_storage::{Durability, JournalError, QueueError};

use crate::setup::{ask, audit_entry, block, commit, digest, home, open, recover, reply, state};

/// While the state thread is blocked, eight block commits are acknowledged and the ninth waits.
/// Appends to the write-ahead log are still acknowledged.
#[test]
fn a_commit_waits_once_the_state_lags_by_eight() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    let handle = storage.handle();
    let (release, released) = channel::<()>();
    let (blocked_sender, blocked) = channel();
    let blocking_reply = Box::new(move |_: Result<(), _>| {
        blocked_sender.send(()).unwrap();
        released.recv().unwrap();
    });
    handle
        .store_processed_height(
            palisade_storage::state::ActorId(1),
            Height(1),
            Durability::Later,
            blocking_reply,
        )
        .unwrap();
    blocked.recv().unwrap();
    let mut outcomes = Vec::new();
    for height in 1..=STATE_LAG_MAX + 1 {
        let (answer, outcome) = reply();
        handle.commit_block(block(height), state(height), answer).unwrap();
        outcomes.push(outcome);
    }
    let last = outcomes.pop().unwrap();
    for outcome in outcomes {
        outcome.recv().unwrap().unwrap();
    }
    // The first append may be in one group with the ninth block, and is then acknowledged before it.
    for _ in 0..2 {
        let entry = WalEntry::Input { height: Height(10), bytes: b"vote".to_vec() };
        ask(|answer| handle.append_wal(vec![entry], Durability::Now, answer)).unwrap();
    }
    assert_eq!(last.try_recv().unwrap_err(), TryRecvError::Empty, "the lag is not bounded");
    assert_eq!(
        handle.blocks().tip().unwrap().height,
        Height(9),
        "the ninth block must be in the block log"
    );
    release.send(()).unwrap();
    last.recv().unwrap().unwrap();
    storage.close().unwrap();
    let recovered = recover(home.path());
    assert_eq!(recovered.state.meta.unwrap().height, Height(9));
}

#[test]
fn a_full_queue_refuses_at_once() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    let handle = storage.handle();
    let (release, released) = channel::<()>();
    handle.with_blobs(move |_| released.recv().unwrap()).unwrap();
    let refused =
        (0..palisade_storage::handle::BLOB_QUEUE + 2).find_map(|_| handle.with_blobs(|_| {}).err());
    assert_eq!(refused, Some(QueueError::Full(StorageThread::Blobs)));
    let read = handle.blobs().model_chunk(digest("none"), 0);
    assert!(matches!(read, Err(BlobError::Missing { .. })), "a read does not wait for the thread");
    release.send(()).unwrap();
    storage.close().unwrap();
    let ended = handle.with_blobs(|_| {}).unwrap_err();
    assert_eq!(ended, QueueError::Ended(StorageThread::Blobs));
}

#[test]
fn work_on_a_whole_file_does_not_occupy_the_blob_thread() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    let (release, released) = channel();
    let (end, ended) = channel();
    let wait = move || released.recv_timeout(Duration::from_secs(60));
    storage.handle().spawn_with_blobs(move |_| end.send(wait()).unwrap()).unwrap();
    storage.handle().with_blobs(move |_| release.send(()).unwrap()).unwrap();
    storage.close().unwrap();
    assert_eq!(ended.try_recv(), Ok(Ok(())));
}

#[test]
fn the_same_block_again_is_accepted_and_another_is_not() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    let handle = storage.handle();
    let commit = |block, state| ask(|answer| handle.commit_block(block, state, answer));
    commit(block(1), state(1)).unwrap();
    let mut other = block(1);
    other.id = block(2).id;
    let error = commit(other, state(1)).unwrap_err();
    assert!(matches!(error, JournalError::Block(BlockLogError::OtherBlock { .. })), "{error}");
    assert_eq!(error.exit(), None);
    assert_eq!(handle.blocks().block(Height(1)).unwrap(), Some(block(1)));
    assert_eq!(handle.blocks().block(Height(2)).unwrap(), None);
    let header = handle.blocks().header(Height(1)).unwrap().unwrap();
    assert_eq!(header.header, block(1).block[..palisade_protocol::block::HEADER_BYTES_MIN]);
    assert_eq!(header.certificate, block(1).certificate);
    storage.close().unwrap();
}

#[test]
fn the_wal_keeps_only_uncommitted_heights() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    let handle = storage.handle();
    let body = |height: u64| WalEntry::Body {
        height: Height(height),
        id: block(height).id,
        bytes: vec![7; 1 << 20],
    };
    // Each body takes just over half a segment, so each gets its own. Committing heights 1 to 5
    // must delete five segments, and keep those of the uncommitted heights.
    for height in 1..=8 {
        ask(|answer| handle.append_wal(vec![body(height)], Durability::Now, answer)).unwrap();
    }
    commit(&handle, 1..=5);
    storage.close().unwrap();
    let recovered = recover(home.path());
    let entries: Vec<_> = recovered.wal.iter().map(|record| record.entry.clone()).collect();
    // Nothing shows that the deleted segments had no part of a later height, so these are withheld.
    assert_eq!(entries, [body(6)]);
    assert_eq!(recovered.wal[0].seq, 6);
    let segment_exists =
        |ordinal| home.path().join(format!("data/wal/{ordinal:010}.plsr")).exists();
    let expected = [false, false, false, false, false, true, true, true, true];
    assert_eq!([1, 2, 3, 4, 5, 6, 7, 8, 9].map(segment_exists), expected);
    for height in [6, 7] {
        let (storage, _) = open(home.path()).unwrap();
        commit(&storage.handle(), height..=height);
        storage.close().unwrap();
        assert_eq!(recover(home.path()).wal[0].entry, body(height + 1));
    }
}

#[test]
fn oversized_wal_entries_are_refused_and_later_appends_succeed() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    let handle = storage.handle();
    let height = Height(1);
    let append = |entry| ask(|answer| handle.append_wal(vec![entry], Durability::Now, answer));
    let id = block(1).id;
    let input = |length| WalEntry::Input { height, bytes: vec![0; length] };
    let body = |length| WalEntry::Body { height, id, bytes: vec![0; length] };
    assert!(append(input(ENTRY_BYTES_MAX + 1)).is_err());
    assert!(append(body(BODY_BYTES_MAX + 1)).is_err());
    assert_eq!(append(input(ENTRY_BYTES_MAX)).unwrap(), 1);
    assert_eq!(append(body(BODY_BYTES_MAX)).unwrap(), 2);
    storage.close().unwrap();
}

#[test]
fn evidence_is_kept_until_it_is_closed() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    let handle = storage.handle();
    for name in ["a", "b", "a"] {
        ask(|answer| handle.store_evidence(digest(name), name.as_bytes().to_vec(), answer))
            .unwrap();
    }
    ask(|answer| handle.close_evidence(digest("a"), answer)).unwrap();
    storage.close().unwrap();
    let recovered = recover(home.path());
    assert_eq!(recovered.open_evidence, [(digest("b"), b"b".to_vec())]);
}

#[test]
fn audit_records_are_numbered_and_can_be_anchored_once_they_are_durable() {
    let home = home();
    let (storage, _) = open(home.path()).unwrap();
    let handle = storage.handle();
    for index in 0..64 {
        let seq = ask(|answer| handle.append_audit(audit_entry(index), answer));
        assert_eq!(seq.unwrap(), index);
        assert_eq!(handle.audit_anchor().size, index + 1);
    }
    storage.close().unwrap();
}
