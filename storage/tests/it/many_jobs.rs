//! Goal: a job adds little to the state database and its index, and nothing stays after its blocks are
//! pruned. Method: commit the leaves, events and records of some thousand jobs with two seats each.
//! The records have the sizes and the repeated hashes of the ledger's.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::Path;

use palisade_protocol::attestation::Answer;
use palisade_protocol::codec::encode;
use palisade_protocol::digest::{Address, BlockId, Digest, JobId, TxId, ValidatorId, sha256};
use palisade_protocol::events::Event;
use palisade_protocol::history::results_root;
use palisade_protocol::job::Outcome;
use palisade_protocol::merkle::Frontier;
use palisade_protocol::statement::{AttestedRun, Attester, JobLimits, Statement};
use palisade_protocol::units::{Amount, Fuel, Height, TimeMs};
use palisade_storage::chain_index::{BlockResults, IndexRows, IndexedTx};
use palisade_storage::kv::sled::SledKv;
use palisade_storage::kv::{Kv, ScanFlow};
use palisade_storage::state::{LeafChange, RebuildCause, StateBackend, StateCommit, StateStore};

use crate::setup::{chain, state};

const JOBS_PER_BLOCK: u64 = 50;
const CLIENT: Address = Address([1; 20]);

fn hash(what: &str, number: u64) -> Digest {
    sha256(format!("{what} {number}").as_bytes())
}

fn id(job: u64) -> JobId {
    JobId(hash("job", job))
}

fn tx(job: u64) -> TxId {
    TxId(hash("tx", job))
}

fn validators(job: u64) -> [ValidatorId; 2] {
    [job % 4, (job + 1) % 4].map(|number| ValidatorId(hash("validator", number)))
}

fn answer(job: u64) -> Answer {
    let result_root = hash("result", job);
    let trace_hash = hash("trace", job);
    Answer { outcome: Outcome::Ok, result_root, output_bytes: 99, fuel: Fuel(21_000), trace_hash }
}

/// The record of a job after it is queued (0), final (1) or settled (2).
fn record(job: u64, stage: u64) -> Vec<u8> {
    let numbers = |count: u64| (0..count).flat_map(move |n| (job * n + stage).to_be_bytes());
    let answer = if stage == 0 { Vec::new() } else { encode(&answer(job)) };
    let mut record = [hash("spec", job).as_bytes(), &[1; 40][..], &answer].concat();
    record.extend(numbers(14));
    for (seat, validator) in (0..).zip(validators(job)) {
        record.extend(validator.as_bytes().iter().copied().chain(numbers(5)));
        if stage > 0 {
            record.extend(answer.iter().chain(hash("seal", 2 * job + seat).as_bytes()));
        }
    }
    record
}

fn statement(job: u64, height: u64) -> Statement {
    let Answer { result_root, output_bytes, fuel, .. } = answer(job);
    Statement {
        version: 1,
        chain: chain(),
        chain_name: "palisade-local-1".to_owned(),
        is_local: true,
        height: Height(height),
        time_ms: TimeMs(500 * height),
        job: id(job),
        client: CLIENT,
        client_name: None,
        model_root: hash("model", 0),
        listing: None,
        input_root: hash("input", job),
        limits: JobLimits { fuel, output_bytes: 1 << 18, memory_bytes: 1 << 30 },
        engine: 1,
        conformance: hash("engine", 0),
        outcome: "ok".to_owned(),
        run: Some(AttestedRun { result_root, output_bytes, fuel }),
        cost_max: Amount(job),
        is_contested: false,
        attesters: validators(job)
            .map(|validator| Attester { validator, name: None, power: 1_000 })
            .to_vec(),
        total_power: 4_000,
    }
}

/// The results of a block in a successor chain, whose frontiers have more than twenty hashes.
fn results(height: u64, jobs: Range<u64>) -> BlockResults {
    let before = Frontier::read((1 << 30) - 999 + height, |subtree| {
        Ok::<_, ()>(hash(&subtree.level.to_string(), subtree.index))
    });
    let statements: Vec<_> = jobs.map(|job| statement(job, height)).collect();
    BlockResults {
        block: BlockId(hash("block", height)),
        before: before.unwrap(),
        results_root: results_root(&statements),
        statements: statements.into(),
    }
}

/// The jobs that were submitted `age` blocks before `height`.
fn jobs_of(height: u64, age: u64) -> Range<u64> {
    let submitted = height.saturating_sub(age);
    submitted.saturating_sub(1) * JOBS_PER_BLOCK..submitted * JOBS_PER_BLOCK
}

fn leaf(kind: u8, job: u64, value: Option<Vec<u8>>) -> LeafChange {
    ([&[4, kind], &id(job).as_bytes()[..]].concat(), value)
}

/// A block in which jobs start, become final, settle, and leave the state at the age `record_blocks`.
fn block(height: u64, record_blocks: u64) -> StateCommit {
    let mut changes = Vec::new();
    let mut events = Vec::new();
    let mut records = BTreeMap::new();
    let mut index = IndexRows::default();
    let client = CLIENT;
    let amount = Amount(1_234);
    let report = TxId(hash("report", height));
    for (position, number) in (0..).zip(jobs_of(height, 0)) {
        let job = id(number);
        let tx = tx(number);
        let request = (0..9).flat_map(|part| hash("request", 9 * number + part).0).collect();
        changes.extend([leaf(0, number, Some(record(number, 0))), leaf(1, number, Some(request))]);
        index.tx(
            tx,
            IndexedTx { height: Height(height), index: position, failure: None },
            &[client],
        );
        events.extend([
            Event::Burned { amount, job: None, tx: Some(tx) },
            Event::Locked { job, payer: client, amount },
            Event::Queued { job, client, tx },
            Event::Called { job, validators: validators(number).to_vec() },
        ]);
    }
    for number in jobs_of(height, 1) {
        let job = id(number);
        let answer = answer(number);
        let attested = |validator| Event::Attested { job, validator, answer, tx: report };
        events.extend(validators(number).map(attested));
        events.extend([
            Event::Final { job, client, answer },
            Event::Refunded { job, to: client, amount },
        ]);
        changes.push(leaf(0, number, Some(record(number, 1))));
    }
    for number in jobs_of(height, 2) {
        let job = id(number);
        let validators = validators(number);
        events.push(Event::TraceRevealed { job, validator: validators[0], tx: report });
        events.extend(validators.map(|validator| Event::Released {
            job,
            to: client,
            amount,
            validator,
        }));
        events.push(Event::Settled { job, client });
        changes.push(leaf(0, number, Some(record(number, 2))));
        records.insert(job, record(number, 2));
    }
    changes.extend(
        jobs_of(height, record_blocks).flat_map(|job| [0, 1].map(|kind| leaf(kind, job, None))),
    );
    index.block(Height(height), &events, records, results(height, jobs_of(height, 1)));
    StateCommit { changes, index, ..state(height) }
}

fn bytes_in(dir: &Path) -> u64 {
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_in(&entry.path()),
        // sled deletes files in the background.
        metadata => metadata.map_or(0, |metadata| metadata.len()),
    };
    fs::read_dir(dir).unwrap().flatten().map(size).sum()
}

fn commit(store: &mut StateStore, height: u64, record_blocks: u64) {
    store.commit(vec![block(height, record_blocks)], &BTreeMap::new()).unwrap();
}

/// The records of the last 1,000 jobs are still in the state, and are found after a restart.
#[test]
fn a_job_takes_less_than_three_kilobytes() {
    let dir = tempfile::tempdir().unwrap();
    let open = || StateStore::open(&dir.path().join("state"), StateBackend::Sled).unwrap();
    let (mut store, _, _) = open();
    (1..=100).for_each(|height| commit(&mut store, height, 20));
    let per_job = bytes_in(dir.path()) / (100 * JOBS_PER_BLOCK);
    assert!(per_job < 3_000, "{per_job} bytes");
    drop(store);
    let (_, image, rebuilt) = open();
    assert_eq!((image.leaves.len(), rebuilt), (2_000, None));
    let (key, value) = leaf(0, 4_500, Some(record(4_500, 2)));
    assert!(image.leaves.contains(&(key, value.unwrap())));
}

#[test]
fn the_index_is_pruned_with_the_blocks() {
    const BLOCKS_KEPT: u64 = 20;
    let dir = tempfile::tempdir().unwrap();
    let (mut store, _, _) =
        StateStore::open(&dir.path().join("state"), StateBackend::Memory).unwrap();
    for height in 1..=120 {
        commit(&mut store, height, 5);
        store.prune_index(Height(height).minus(BLOCKS_KEPT)).unwrap();
    }
    assert!(!store.prune_index(Height(100)).unwrap(), "one step for each block keeps up");
    assert!(bytes_in(dir.path()) < 6 << 20, "{} bytes in the logs", bytes_in(dir.path()));
    assert!(!dir.path().join("state/history/0000000000").exists());
    let index = store.index();
    let pruned = jobs_of(80, 0).start;
    let kept = jobs_of(100, 0).start;
    assert_eq!((index.tx(&tx(pruned)).unwrap(), index.events(Height(99)).unwrap()), (None, None));
    assert!(index.job(&id(pruned)).unwrap().events.is_empty());
    assert!(index.account_txs(&CLIENT, None, usize::MAX).unwrap().len() < 2_000);
    assert!(index.tx(&tx(kept)).unwrap().is_some());
    let job = index.job(&id(kept)).unwrap();
    assert_eq!((job.events.len(), job.record), (11, Some((Height(102), record(kept, 2)))));
    for height in 1..=120 {
        let expected = (height >= 100).then(|| results(height, jobs_of(height, 1)));
        assert_eq!(index.block_results(Height(height)).unwrap(), expected);
    }
    let newest_first: Vec<JobId> = (kept..120 * JOBS_PER_BLOCK).rev().map(id).collect();
    assert_eq!(index.jobs(None, usize::MAX).unwrap(), newest_first);
    assert_eq!(index.jobs(Some(&newest_first[9]), 60).unwrap(), newest_first[10..70]);
}

#[test]
fn an_idle_block_takes_far_less_than_its_frontier_and_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("state");
    let (mut store, _, _) = StateStore::open(&path, StateBackend::Sled).unwrap();
    let idle = |height| {
        let mut commit = state(height);
        let results = results(height, 0..0);
        let builder = validators(height)[0];
        let height = Height(height);
        let events = [Event::Block { height, id: results.block, builder, txs: 0 }];
        commit.index.block(height, &events, BTreeMap::new(), results);
        commit
    };
    store.commit((1..=400).map(idle).collect(), &BTreeMap::new()).unwrap();
    while store.prune_index(Height(301)).unwrap() {}
    drop(store);
    assert!(!path.join("history").exists());
    let kv = SledKv::open(&path).unwrap();
    let mut bytes = 0;
    // The rows of heights, and those of the shared parts of frontiers.
    for kind in [2, 11] {
        let mut count = |key: &[u8], value: &[u8]| {
            bytes += key.len() + value.len();
            ScanFlow::Continue(())
        };
        kv.scan(&[0xF3, kind], &mut count).unwrap();
    }
    assert!((100..320).contains(&(bytes / 100)), "{bytes} bytes for 100 blocks");
}

#[test]
fn a_lost_or_damaged_history_log_causes_a_rebuild() {
    for damage in ["lost", "truncated", "changed"] {
        let dir = tempfile::tempdir().unwrap();
        let open = || StateStore::open(&dir.path().join("state"), StateBackend::Sled).unwrap();
        commit(&mut open().0, 1, 20);
        let segment = dir.path().join("state/history/0000000000");
        let mut bytes = fs::read(&segment).unwrap();
        match damage {
            "lost" => fs::remove_dir_all(segment.parent().unwrap()).unwrap(),
            "truncated" => fs::write(&segment, &bytes[..bytes.len() - 1]).unwrap(),
            _ => {
                bytes[9] ^= 1;
                fs::write(&segment, bytes).unwrap();
                let (store, _, rebuilt) = open();
                assert_eq!(rebuilt, None);
                store.index().events(Height(1)).unwrap_err();
            }
        }
        let (mut store, image, rebuilt) = open();
        assert_eq!((image.meta, rebuilt), (None, Some(RebuildCause::Error)), "{damage}");
        commit(&mut store, 1, 20);
        assert!(store.index().events(Height(1)).unwrap().is_some());
    }
}
