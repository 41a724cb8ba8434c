//! Goal: every key-value backend behaves like an ordered map. Method: apply random batches to the
//! backend and to a `BTreeMap`, and compare reads and scans. sled is also reopened between batches.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use palisade_storage::kv::buffered::BufferedKv;
use palisade_storage::kv::mem::MemKv;
use palisade_storage::kv::sled::SledKv;
use palisade_storage::kv::{Kv, StoreError, WriteBatch};
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum KvOperation {
    /// A batch of keys with their new values. `None` deletes the key.
    Commit(Vec<(Vec<u8>, Option<Vec<u8>>)>),
    Reopen,
}

fn key() -> impl Strategy<Value = Vec<u8>> {
    // Few distinct bytes, so that keys collide and share prefixes.
    proptest::collection::vec(0_u8..3, 1..5)
}

fn steps() -> impl Strategy<Value = Vec<KvOperation>> {
    let value = proptest::option::of(proptest::collection::vec(any::<u8>(), 0..80));
    let commit = proptest::collection::vec((key(), value), 0..12).prop_map(KvOperation::Commit);
    proptest::collection::vec(prop_oneof![6 => commit, 1 => Just(KvOperation::Reopen)], 1..10)
}

type ReferenceMap = BTreeMap<Vec<u8>, Vec<u8>>;

/// Compares a full scan of `prefix`, a scan that stops at the first entry, and a read of `prefix`
/// as a key.
fn assert_matches_model(kv: &dyn Kv, model: &ReferenceMap, prefix: &[u8]) {
    let mut found = Vec::new();
    kv.scan(prefix, &mut |key, value| {
        found.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    })
    .unwrap();
    let expected: Vec<_> = model
        .iter()
        .filter(|(key, _)| key.starts_with(prefix))
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect();
    assert_eq!(found, expected, "scan of {prefix:?}");
    let mut first = None;
    kv.scan(prefix, &mut |key, _| {
        assert!(first.replace(key.to_vec()).is_none(), "the scan continued after `Break`");
        ControlFlow::Break(())
    })
    .unwrap();
    assert_eq!(first, expected.first().map(|(key, _)| key.clone()));
    assert_eq!(kv.get(prefix).unwrap(), model.get(prefix).cloned());
}

/// Changes the model, and returns the batch that does the same.
fn apply(changes: &[(Vec<u8>, Option<Vec<u8>>)], model: &mut ReferenceMap) -> WriteBatch {
    let mut batch = WriteBatch::new();
    for (key, value) in changes {
        match value {
            Some(value) => {
                batch.put(key.clone(), value.clone()).unwrap();
                model.insert(key.clone(), value.clone());
            }
            None => {
                batch.delete(key.clone()).unwrap();
                model.remove(key);
            }
        }
    }
    batch
}

/// Applies the steps and compares after each one. `reopen` is `None` for a backend without files.
fn run(steps: &[KvOperation], mut kv: Box<dyn Kv>, reopen: Option<&dyn Fn() -> Box<dyn Kv>>) {
    let mut model = ReferenceMap::new();
    for step in steps {
        match (step, reopen) {
            (KvOperation::Commit(changes), _) => {
                kv.commit(&apply(changes, &mut model)).unwrap();
            }
            (KvOperation::Reopen, Some(open)) => {
                drop(kv);
                kv = open();
            }
            (KvOperation::Reopen, None) => {}
        }
        for prefix in [&[][..], &[0], &[1, 2], &[2, 2, 2, 2], &[9]] {
            assert_matches_model(kv.as_ref(), &model, prefix);
        }
    }
}

fn cases(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(cases(300))]

    #[test]
    fn the_memory_backend_matches_the_model(steps in steps()) {
        run(&steps, Box::new(MemKv::new()), None);
    }

    #[test]
    fn readers_see_staged_changes_over_flushed_ones(steps in steps()) {
        let kv = BufferedKv::new(Box::new(MemKv::new()));
        let mut model = ReferenceMap::new();
        for step in &steps {
            match step {
                KvOperation::Commit(changes) => kv.stage(apply(changes, &mut model)),
                KvOperation::Reopen => kv.flush().unwrap(),
            }
            for prefix in [&[][..], &[0], &[1, 2]] {
                assert_matches_model(&kv, &model, prefix);
            }
        }
    }
}

proptest! {
    #![proptest_config(cases(12))]

    #[test]
    fn the_sled_backend_matches_the_model(steps in steps()) {
        let dir = tempfile::tempdir().unwrap();
        let open = || -> Box<dyn Kv> { Box::new(SledKv::open(&dir.path().join("state")).unwrap()) };
        run(&steps, open(), Some(&open));
    }
}

#[test]
fn key_and_value_lengths_are_limited() {
    let mut batch = WriteBatch::new();
    assert!(batch.put(vec![1], vec![0; 64 << 10]).is_ok());
    let long = batch.put(vec![1], vec![0; (64 << 10) + 1]).unwrap_err();
    assert!(matches!(long, StoreError::ValueTooLong { found: 65_537, limit: 65_536 }), "{long}");
    assert!(matches!(
        batch.put(Vec::new(), Vec::new()),
        Err(StoreError::KeyLength { found: 0, .. })
    ));
    assert!(matches!(batch.delete(vec![0; 257]), Err(StoreError::KeyLength { found: 257, .. })));
}

#[test]
fn a_replaced_database_file_is_noticed() {
    let dir = tempfile::tempdir().unwrap();
    let kv = SledKv::open(dir.path()).unwrap();
    let file = dir.path().join("db");
    std::fs::copy(&file, dir.path().join("copy")).unwrap();
    std::fs::rename(dir.path().join("copy"), &file).unwrap();
    let mut batch = WriteBatch::new();
    batch.put(vec![1], vec![2]).unwrap();
    let error = kv.commit(&batch).unwrap_err();
    assert!(matches!(error, StoreError::Replaced { .. }), "{error}");
}
