//! Goal: inputs and unregistered models leave the disk on time, and nothing else does.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;

use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::manifest::FileDigest;
use palisade_protocol::units::TimeMs;
use palisade_storage::blobs::BlobClass::{Input, Model};
use palisade_storage::blobs::{BlobRetention, ChunkSender, DisputedInput, UPLOAD_RETENTION};

use crate::blobs::{
    client, count_files, input, model, open, pinning, send_chunks, upload_input, upload_model,
};
use crate::setup::noise;

/// The time at which `dir` was last written, plus [`UPLOAD_RETENTION`] and this many minutes.
fn after_retention(dir: &Path, minutes: i64) -> Option<TimeMs> {
    let written = dir.metadata().unwrap().modified().unwrap().duration_since(UNIX_EPOCH).unwrap();
    let end = u64::try_from((written + UPLOAD_RETENTION).as_millis()).unwrap();
    end.checked_add_signed(minutes * 60_000).map(TimeMs)
}

#[test]
fn an_input_is_deleted_when_its_job_has_ended() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let bytes = noise(1, 100);
    let input = upload_input(&store, client(1), &bytes);
    let model = upload_model(&store, client(1), &bytes);
    // Only a job with proof of possession ends an upload.
    store.retain(pinning(&[input]));
    assert!(store.retain(pinning(&[])).is_empty());
    let deleted = store.retain(BlobRetention { ended: vec![input, model], ..pinning(&[input]) });
    assert_eq!((deleted, count_files(dir.path(), "inputs")), (vec![input.to_string()], 0));
    assert_eq!(store.file(Model, model).unwrap(), bytes);
}

#[test]
fn what_was_fetched_is_deleted_however_its_job_ends() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let bundles = [1, 2].map(|seed| noise(seed, 100));
    let root_of =
        |bundle: &Vec<u8>| store.put_manifest(client(1), &input(FileDigest::of(bundle))).unwrap().0;
    let roots = bundles.each_ref().map(root_of);
    store.retain(pinning(&roots));
    upload_input(&store, ChunkSender::Peers(roots[0]), &bundles[0]);
    send_chunks(&store, ChunkSender::Peers(roots[1]), &bundles[1]).unwrap();
    assert_eq!(store.retain(pinning(&[])), [roots[0].to_string(), "1 chunks".to_owned()]);
    assert_eq!((count_files(dir.path(), "inputs"), count_files(dir.path(), "tmp")), (0, 0));
}

/// Method: the only chunk is replaced by a named pipe, so that the assembly waits for this test.
#[test]
fn a_job_may_end_while_its_input_is_assembled() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let bundle = noise(1, 100);
    let manifest = input(FileDigest::of(&bundle));
    let (root, missing) = store.put_manifest(client(1), &manifest).unwrap();
    store.retain(pinning(&[root]));
    send_chunks(&store, ChunkSender::Peers(root), &bundle).unwrap();
    let chunk = fs::read_dir(dir.path().join("tmp")).unwrap().next().unwrap().unwrap().path();
    fs::remove_file(&chunk).unwrap();
    assert!(Command::new("mkfifo").arg(&chunk).status().unwrap().success());
    let put = || store.put_manifest(ChunkSender::Peers(root), &manifest).unwrap().1;
    std::thread::scope(|scope| {
        let first = scope.spawn(put);
        let mut pipe = File::options().write(true).open(&chunk).unwrap();
        // Another job with the same input waits. An error would count against that job.
        let second = scope.spawn(put);
        assert!(store.retain(pinning(&[])).is_empty());
        pipe.write_all(&bundle).unwrap();
        drop(pipe);
        assert_eq!((first.join().unwrap(), second.join().unwrap()), (Vec::new(), missing));
    });
    assert_eq!((count_files(dir.path(), "inputs"), count_files(dir.path(), "tmp")), (0, 0));
    assert_eq!(store.retain(pinning(&[])), [root.to_string()]);
}

#[test]
fn uploads_that_no_job_names_are_deleted_after_an_hour_even_across_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let [unused, used, named_late] =
        [1, 2, 3].map(|seed| upload_input(&store, client(1), &noise(seed, 100)));
    let model = upload_model(&store, client(1), b"model");
    let store = open(dir.path());
    send_chunks(&store, client(1), b"chunk").unwrap();
    let sweep = |minutes| {
        let sweep_at = after_retention(dir.path(), minutes);
        let pinned = [(used, TimeMs(0)), (named_late, sweep_at.unwrap())].into();
        let mut deleted =
            store.retain(BlobRetention { pinned, sweep_at, ..BlobRetention::default() });
        deleted.sort();
        deleted
    };
    assert!(sweep(-1).is_empty());
    let mut expected = [unused.to_string(), named_late.to_string(), "1 chunks".to_owned()];
    expected.sort();
    assert_eq!(sweep(10), expected);
    assert!(store.contains(Input, used) && store.contains(Model, model));
    assert_eq!((count_files(dir.path(), "inputs"), count_files(dir.path(), "tmp")), (2, 0));
}

#[test]
fn a_model_is_deleted_when_it_leaves_the_registry() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let [kept, dropped] = [1, 2].map(|seed| upload_model(&store, client(1), &noise(seed, 100)));
    store.retain(pinning(&[kept, dropped]));
    store.retain(pinning(&[kept]));
    assert_eq!(store.held_models(), [kept].into());
    assert_eq!(count_files(dir.path(), "models"), 2, "one file and its manifest");
}

/// The node may have been down when the model was dropped, and then have jumped to a snapshot.
#[test]
fn an_unregistered_model_is_deleted_after_an_hour_unless_the_node_is_behind() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let [registered, other] = [1, 2].map(|seed| upload_model(&store, client(1), &noise(seed, 100)));
    let store = open(dir.path());
    let held_after_sweep = |block_minutes| {
        let block_time = after_retention(dir.path(), block_minutes).unwrap();
        let sweep_at = after_retention(dir.path(), 10);
        store.retain(BlobRetention { block_time, sweep_at, ..pinning(&[registered]) });
        store.held_models()
    };
    assert_eq!(held_after_sweep(-1), [registered, other].into());
    assert_eq!(held_after_sweep(10), [registered].into());
}

#[test]
fn a_model_whose_download_ends_after_it_was_dropped_goes_with_the_next_sweep() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let manifest = model("m", FileDigest::of(b"model"));
    let root = store.put_manifest(client(1), &manifest).unwrap().0;
    upload_model(&store, ChunkSender::Peers(root), b"model");
    let block_time = after_retention(dir.path(), -50).unwrap();
    store.retain(BlobRetention {
        block_time,
        sweep_at: Some(block_time),
        ..BlobRetention::default()
    });
    assert_eq!(count_files(dir.path(), "models"), 0);
}

#[test]
fn a_disputed_input_is_kept_while_the_slash_is_held() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let large = noise(1, 100);
    let root = upload_input(&store, client(1), &large);
    let small = Some((b"manifest".to_vec(), b"small".to_vec()));
    let jobs = [1, 2].map(|byte| JobId(Digest([byte; 32])));
    let disputed = vec![
        DisputedInput { job: jobs[0], root, bytes: None },
        DisputedInput { job: jobs[1], root: Digest::ZERO, bytes: small },
    ];
    let sweep =
        BlobRetention { sweep_at: after_retention(dir.path(), 10), ..BlobRetention::default() };
    store.retain(BlobRetention {
        ended: vec![root],
        disputed,
        is_slash_held: true,
        ..sweep.clone()
    });
    let kept =
        || jobs.map(|job| std::fs::read(dir.path().join(format!("disputed/{job}.input"))).ok());
    assert_eq!(kept(), [Some(large), Some(b"small".to_vec())]);
    assert_eq!(open(dir.path()).retain(sweep).len(), 4);
    assert_eq!(kept(), [None, None]);
}
