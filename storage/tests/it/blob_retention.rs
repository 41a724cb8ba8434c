//! Goal: inputs leave the disk on time, and nothing else does.

use std::path::Path;
use std::time::UNIX_EPOCH;

use protocol::codec::encode;
use protocol::digest::{Digest, JobId, sha256};
use protocol::manifest::{FileDigest, InputManifest, MANIFEST_VERSION, ModelKind, ModelManifest};
use protocol::units::TimeMs;
use storage::blobs::{BlobConfig, BlobStore, DisputedInput, Retention, UPLOAD_RETENTION};

fn open(dir: &Path) -> BlobStore {
    BlobStore::open(BlobConfig { dir: dir.to_path_buf(), quota_bytes: 8 << 20 }).unwrap()
}

fn put_input(store: &mut BlobStore, bytes: &[u8]) -> Digest {
    let bundle = FileDigest::of(bytes);
    let input = InputManifest { version: MANIFEST_VERSION, inputs: Vec::new(), bundle };
    store.put(sha256(bytes), bytes).unwrap();
    store.put_manifest(input.root(), &encode(&input)).unwrap();
    input.root()
}

fn put_model(store: &mut BlobStore, bytes: &[u8]) -> Digest {
    let model = ModelManifest {
        version: MANIFEST_VERSION,
        kind: ModelKind::Probe,
        name: String::new(),
        licence: String::new(),
        file: FileDigest::of(bytes),
        inputs: Vec::new(),
        outputs: Vec::new(),
    };
    store.put(sha256(bytes), bytes).unwrap();
    store.put_manifest(model.root(), &encode(&model)).unwrap();
    model.root()
}

/// The time at which `dir` was last written, plus [`UPLOAD_RETENTION`] and this many minutes.
fn after_retention(dir: &Path, minutes: i64) -> Option<TimeMs> {
    let written = dir.metadata().unwrap().modified().unwrap().duration_since(UNIX_EPOCH).unwrap();
    let end = u64::try_from((written + UPLOAD_RETENTION).as_millis()).unwrap();
    end.checked_add_signed(minutes * 60_000).map(TimeMs)
}

#[test]
fn an_input_is_deleted_when_its_last_job_has_ended() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(dir.path());
    let (input, model) = (put_input(&mut store, b"input"), put_model(&mut store, b"model"));
    let same_as_model = put_input(&mut store, b"model");
    let chunk = sha256(b"chunk");
    store.put_chunk(chunk, b"chunk").unwrap();
    let ended =
        Retention { ended: vec![input, same_as_model, model, chunk], ..Retention::default() };
    let deleted = store.retain(Retention { pinned: [input].into(), ..ended.clone() });
    assert_eq!(deleted, [same_as_model.to_string()]);
    assert!(store.has_file_of(&input));
    assert_eq!(store.retain(ended), [input.to_string()]);
    let store = open(dir.path());
    assert_eq!((store.length_of(&input), store.length_of(&sha256(b"input"))), (None, None));
    assert!(store.has_file_of(&model) && store.length_of(&chunk).is_some());
}

#[test]
fn uploads_that_no_job_names_are_deleted_after_an_hour_even_across_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(dir.path());
    let (unused, used) = (put_input(&mut store, b"unused"), put_input(&mut store, b"used"));
    let model = put_model(&mut store, b"model");
    store.put_chunk(sha256(b"chunk"), b"chunk").unwrap();
    let (before, mut store) = (store.used_bytes(), open(dir.path()));
    let sweep = |minutes| Retention {
        pinned: [used].into(),
        sweep_at: after_retention(dir.path(), minutes),
        ..Retention::default()
    };
    assert_eq!((store.retain(sweep(-1)), store.used_bytes()), (Vec::new(), before));
    assert_eq!(store.retain(sweep(10)), [unused.to_string()]);
    assert_eq!([&b"unused"[..], b"chunk"].map(|gone| store.length_of(&sha256(gone))), [None; 2]);
    assert!(store.has_file_of(&used) && store.has_file_of(&model));
}

#[test]
fn a_disputed_input_is_kept_while_the_slash_is_held() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(dir.path());
    let root = put_input(&mut store, b"large");
    let small = Some((b"manifest".to_vec(), b"small".to_vec()));
    let jobs = [1, 2].map(|byte| JobId(Digest([byte; 32])));
    let disputed = vec![
        DisputedInput { job: jobs[0], root, bytes: None },
        DisputedInput { job: jobs[1], root: Digest::ZERO, bytes: small },
    ];
    let sweep = Retention { sweep_at: after_retention(dir.path(), 10), ..Retention::default() };
    store.retain(Retention { ended: vec![root], disputed, is_slash_held: true, ..sweep.clone() });
    let kept =
        || jobs.map(|job| std::fs::read(dir.path().join(format!("disputed/{job}.input"))).ok());
    assert_eq!(kept(), [Some(b"large".to_vec()), Some(b"small".to_vec())]);
    assert_eq!(open(dir.path()).retain(sweep).len(), 4);
    assert_eq!(kept(), [None, None]);
}
