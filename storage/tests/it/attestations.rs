//! Goal: a validator has one attestation for each job, with its trace and output, for as long as it
//! needs them and not much longer. `killed` and `power_cut` test crashes.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::digest::{Address, Digest, JobId};
use palisade_protocol::job::Outcome;
use palisade_protocol::manifest::CHUNK_BYTES;
use palisade_protocol::units::{ByteLen, Fuel, Height, TimeMs};
use palisade_storage::attestations::{AttestationStore, StoredAttestation};
use palisade_storage::record::format::{SEGMENT_HEADER_BYTES, decode_record};
use palisade_storage::request::StorePart;
use palisade_storage::{ExitKind, Observer, StorageConfig};
use parking_lot::Mutex;

use crate::setup::{
    ATTESTATION_SEGMENT_BYTES, ask, attest, attestation, chain, config, home, noise, open,
    open_with, os, reply,
};

const HOUR_MS: u64 = 3_600_000;
const DAY: Duration = Duration::from_millis(24 * HOUR_MS);

fn open_store(dir: &Path, retention: Duration) -> AttestationStore {
    AttestationStore::open(os(), dir, chain(), ATTESTATION_SEGMENT_BYTES, retention).unwrap()
}

fn insert(
    store: &mut AttestationStore,
    number: u64,
    output: &[u8],
    now_ms: u64,
) -> StoredAttestation {
    store.insert(attestation(number, output), output, TimeMs(now_ms)).unwrap()
}

fn get(store: &AttestationStore, number: u64) -> Option<StoredAttestation> {
    store.get(&attestation(number, &[]).job, Height(number)).unwrap()
}

fn is_on_disk(dir: &Path, bytes: &[u8]) -> bool {
    // The thread that prepares the next segment may rename its file meanwhile.
    let mut files = fs::read_dir(dir).unwrap().filter_map(|it| fs::read(it.unwrap().path()).ok());
    files.any(|file| file.windows(bytes.len()).any(|window| window == bytes))
}

#[test]
fn each_job_has_one_attestation_across_restarts() {
    let home = home();
    let first = attestation(1, b"first");
    for output in [b"first", b"other"] {
        let (storage, _) = open(home.path()).unwrap();
        let handle = storage.handle();
        assert_eq!(attest(&handle, 1, output), first);
        assert_eq!(attest(&handle, 1, b"third"), first);
        let load = |job| ask(|answer| handle.load_attestation(job, Height(1), answer)).unwrap();
        assert_eq!(load(first.job), Some(first.clone()));
        assert_eq!(load(JobId(Digest::ZERO)), None);
        let stored = handle.attestations().find(&first.job).unwrap().unwrap();
        assert_eq!((stored.client, stored.result_root), (first.client, first.answer.result_root));
        assert_eq!((stored.bytes, stored.read().unwrap()), (5, b"first".to_vec()));
        storage.close().unwrap();
    }
}

struct Syncs(Mutex<Sender<()>>);

impl Observer for Syncs {
    fn fatal(&self, exit: ExitKind, reason: &str) {
        panic!("{exit:?}: {reason}");
    }

    fn flushed(&self, part: StorePart, _: Duration) {
        if part == StorePart::Attestations {
            self.0.lock().send(()).unwrap();
        }
    }
}

/// Method: block the thread in its first reply while more requests are queued, two for each job.
#[test]
fn queued_attestations_share_a_sync_and_do_not_delay_blocks() {
    let home = home();
    let (sender, syncs) = channel();
    let observer = Arc::new(Syncs(Mutex::new(sender)));
    let (storage, _) =
        open_with(StorageConfig { observer, ..config(home.path()) }, home.path()).unwrap();
    let handle = storage.handle();
    let (release, released) = channel::<()>();
    let blocking = Box::new(move |_| released.recv().unwrap());
    handle.store_attestation(attestation(0, b"a"), b"a".to_vec(), blocking).unwrap();
    syncs.recv().unwrap();
    let requests = (1..=50).flat_map(|number| [(number, b"a"), (number, b"b")]);
    let queue = |(number, output): (u64, &[u8; 1])| {
        let (answer, outcome) = reply();
        handle.store_attestation(attestation(number, output), output.to_vec(), answer).unwrap();
        (number, outcome)
    };
    let outcomes: Vec<_> = requests.map(queue).collect();
    crate::setup::commit(&handle, 1..=1);
    release.send(()).unwrap();
    for (number, outcome) in outcomes {
        assert_eq!(outcome.recv().unwrap().unwrap(), Some(attestation(number, b"a")));
    }
    assert_eq!(syncs.try_iter().count(), 1);
}

/// Method: fill segments with several pages of jobs each, and look all of them up: as written, from
/// the summaries after a restart, and after the summaries were lost.
#[test]
fn attestations_are_found_in_closed_segments() {
    const JOBS: u64 = 2_500;
    let dir = tempfile::tempdir().unwrap();
    let check = |store: &mut AttestationStore| {
        for number in 0..JOBS {
            assert_eq!(insert(store, number, b"other", 0), attestation(number, b"first"));
        }
        assert!(store.reader().find(&attestation(JOBS, &[]).job).unwrap().is_none());
    };
    let mut store = open_store(dir.path(), Duration::MAX);
    for number in 0..JOBS {
        insert(&mut store, number, b"first", 0);
    }
    store.sync().unwrap();
    check(&mut store);
    drop(store);
    check(&mut open_store(dir.path(), Duration::MAX));
    let summary = dir.path().join("0000000001.summary");
    fs::remove_file(&summary).unwrap();
    let mut store = open_store(dir.path(), Duration::MAX);
    check(&mut store);
    // The jobs of a closed segment are not in memory.
    fs::remove_file(&summary).unwrap();
    let reader = store.reader();
    assert!((0..10).any(|number| reader.find(&attestation(number, &[]).job).is_err()));
}

#[test]
fn long_outputs_are_read_in_chunks_and_damage_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open_store(dir.path(), Duration::MAX);
    for (number, bytes) in [(1, 2 * CHUNK_BYTES + 1), (2, CHUNK_BYTES)] {
        let output = noise(number, bytes);
        let job = insert(&mut store, number, &output, 0).job;
        assert!(store.reader().find(&job).unwrap().is_none(), "it is not durable yet");
        store.sync().unwrap();
        let stored = store.reader().find(&job).unwrap().unwrap();
        let chunks: Vec<_> = (0..).map_while(|index| stored.chunk(index).ok()).collect();
        assert!(chunks.iter().eq(output.chunks(CHUNK_BYTES)));
    }
    let segment = fs::File::options().write(true).open(dir.path().join("0000000001.plsr"));
    segment.unwrap().write_all_at(b"damage", 1_000).unwrap();
    let stored = store.reader().find(&attestation(1, &[]).job).unwrap().unwrap();
    assert!(stored.read().is_err());
}

#[test]
fn outputs_are_deleted_after_their_retention_unless_the_job_is_open() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open_store(dir.path(), DAY);
    let expire = |store: &mut AttestationStore, hours, oldest_open| {
        store.sync().unwrap();
        store.delete_expired(TimeMs(hours * HOUR_MS), Height(oldest_open)).unwrap()
    };
    let older = insert(&mut store, 1, b"older output", 0);
    assert!(expire(&mut store, 1, 9).is_empty());
    insert(&mut store, 2, b"newer output", HOUR_MS);
    assert!(expire(&mut store, 23, 9).is_empty());
    assert!(store.reader().find(&older.job).unwrap().is_none(), "1970 is long ago");
    assert!(expire(&mut store, 24, 1).is_empty(), "job 1 may be open");
    assert_eq!(get(&store, 1), Some(older));
    assert!(is_on_disk(dir.path(), b"older output"));
    assert_eq!(expire(&mut store, 24, 2), [1]);
    assert!(get(&store, 1).is_none() && !is_on_disk(dir.path(), b"older output"));
    drop(store);
    let mut store = open_store(dir.path(), DAY);
    assert!(get(&store, 2).is_some());
    assert_eq!(expire(&mut store, 25, 9), [2]);
    drop(store);
    assert!(!is_on_disk(dir.path(), b"newer output"));
    let mut store = open_store(dir.path(), DAY);
    let next = insert(&mut store, 3, b"next", 26 * HOUR_MS);
    store.sync().unwrap();
    assert_eq!((get(&store, 2), get(&store, 3)), (None, Some(next)));
}

#[test]
fn a_running_store_deletes_expired_outputs_and_audits_that() {
    let home = home();
    let config =
        StorageConfig { output_retention: Duration::from_millis(1), ..config(home.path()) };
    let (storage, _) = open_with(config, home.path()).unwrap();
    let handle = storage.handle();
    let dir = home.path().join("data/attestations");
    let records = handle.audit_size();
    attest(&handle, 1, b"private output");
    assert!(is_on_disk(&dir, b"private output"));
    handle.keep_attestations_from(Height(2));
    let is_audited = |_| {
        std::thread::sleep(Duration::from_millis(20));
        handle.audit_size() > records
    };
    assert!((0..3_000).any(is_audited));
    assert!(!is_on_disk(&dir, b"private output"));
}

#[test]
fn an_output_does_not_take_the_disk_reserve() {
    let home = home();
    let (storage, _) = open_with(config(home.path()), home.path()).unwrap();
    let earlier = attest(&storage.handle(), 1, b"earlier output");
    storage.close().unwrap();

    let disk_reserve = palisade_storage::disk::space(home.path()).unwrap().size;
    let config = StorageConfig { disk_reserve, ..config(home.path()) };
    let (storage, _) = open_with(config, home.path()).unwrap();
    let store = |number, output: &[u8]| {
        let attestation = attestation(number, output);
        ask(|reply| storage.handle().store_attestation(attestation, output.to_vec(), reply))
            .unwrap()
    };
    assert_eq!(store(2, b"private output"), None);
    assert!(!is_on_disk(&home.path().join("data/attestations"), b"private output"));
    // A seat that has attested must not decline after a restart.
    assert_eq!(store(1, b"earlier output"), Some(earlier));
}

#[test]
fn old_outputs_are_deleted_from_a_full_disk_unless_their_jobs_are_open() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open_store(dir.path(), DAY);
    for number in [1, 2] {
        insert(&mut store, number, b"output", number * HOUR_MS);
        store.sync().unwrap();
        // This closes the segment.
        store.delete_expired(TimeMs((number + 1) * HOUR_MS), Height(9)).unwrap();
    }
    let mut kept = |free, oldest_open| {
        store.reclaim_space(ByteLen(free), TimeMs(2 * HOUR_MS + 1), Height(oldest_open)).unwrap();
        [1, 2].map(|number| get(&store, number).is_some())
    };
    assert_eq!([kept(0, 9), kept(u64::MAX, 1)], [[true, true]; 2]);
    assert_eq!(kept(u64::MAX, 9), [false, true], "a new output stays");
}

#[test]
fn records_and_summaries_have_stable_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open_store(dir.path(), DAY);
    let answer = Answer {
        outcome: Outcome::Ok,
        result_root: Digest([3; 32]),
        output_bytes: 0x4_0001,
        fuel: Fuel(4),
        trace_hash: Digest([5; 32]),
    };
    let job = JobId(Digest([1; 32]));
    let client = Address([2; 20]);
    let trace = Trace(Digest([6; 32]));
    let attestation = StoredAttestation { job, started: Height(8), client, answer, trace };
    store.insert(attestation, &vec![9; CHUNK_BYTES + 1], TimeMs(7)).unwrap();
    store.sync().unwrap();
    store.delete_expired(TimeMs(2 * HOUR_MS), Height(0)).unwrap();

    let segment = fs::read(dir.path().join("0000000001.plsr")).unwrap();
    assert_eq!(segment[6], 6, "the kind of the file");
    let number = u64::to_be_bytes;
    let chunk = decode_record(&segment, SEGMENT_HEADER_BYTES, usize::MAX).unwrap();
    let expected = [&number(7)[..], &number(8), &number(0x4_0000), &vec![9; CHUNK_BYTES]].concat();
    assert!(chunk.kind == 2 && chunk.payload == expected);
    let offset = SEGMENT_HEADER_BYTES + chunk.bytes();
    let record = decode_record(&segment, offset, usize::MAX).unwrap();
    let fields: [&[u8]; 14] = [
        &number(7),
        &[1; 32],
        &number(8),
        &[2; 20],
        &[0],
        &[3; 32],
        &[0, 4, 0, 1],
        &number(4),
        &[5; 32],
        &[6; 32],
        &number(1),
        &[0, 0, 0, 1, 0, 0, 0, 51],
        &number(1),
        &[9],
    ];
    assert_eq!((record.kind, record.payload), (1, &fields.concat()[..]));
    let summary = fs::read(dir.path().join("0000000001.summary")).unwrap();
    let offset = u32::try_from(offset).unwrap().to_be_bytes();
    let expected = [&number(7)[..], &number(8), &[1; 32], &offset].concat();
    assert_eq!(summary[79..summary.len() - 4], expected);
}
