//! Shared fixtures of the storage tests: a temporary home (the directory of a node), a chain id, a
//! consensus key, made-up blocks and states, and blocking wrappers for storage requests.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use palisade_protocol::attestation::{Answer, Trace};
use palisade_protocol::block::HEADER_BYTES_MIN;
use palisade_protocol::digest::{Address, BlockId, ChainId, Digest, JobId, sha256};
use palisade_protocol::job::Outcome;
use palisade_protocol::keys::SecretKey;
use palisade_protocol::signing::{SignMark, SignPoint, Step};
use palisade_protocol::units::{Fuel, Height, Round, TimeMs};
use palisade_storage::attestations::StoredAttestation;
use palisade_storage::audit::record::AuditEntry;
use palisade_storage::blocks::{BlockRetention, CommittedBlock};
use palisade_storage::chain_index::IndexRows;
use palisade_storage::file_system::{FileSystem, OsFileSystem};
use palisade_storage::paths::SegmentSizes;
use palisade_storage::record::format::{RecordFileIdentity, RecordFileKind};
use palisade_storage::record::log::{LogConfig, OnDamage};
use palisade_storage::request::{QueueError, SnapshotOutcome};
use palisade_storage::sign::export::StoppedSignState;
use palisade_storage::sign::slot::SignerIdentity;
use palisade_storage::state::{StateBackend, StateCommit, StateMeta};
use palisade_storage::{
    ExitKind, HomeLock, Observer, OpenError, RecoveredData, ReplyCallback, Storage, StorageConfig,
    StorageHandle,
};
use parking_lot::Mutex;
use tempfile::TempDir;

/// A little more than the longest record.
pub(crate) const ATTESTATION_SEGMENT_BYTES: u64 = 272 << 10;

pub(crate) fn chain() -> ChainId {
    ChainId::of_genesis(b"storage-tests")
}

pub(crate) fn key() -> SecretKey {
    SecretKey::from_bytes(&[7; 32]).unwrap()
}

pub(crate) fn identity() -> SignerIdentity {
    SignerIdentity { chain: chain(), public_key: key().public() }
}

pub(crate) fn os() -> Arc<dyn FileSystem> {
    Arc::new(OsFileSystem)
}

/// Observer that records every fatal failure.
#[derive(Debug, Default)]
pub(crate) struct FatalRecorder(pub(crate) Mutex<Vec<(ExitKind, String)>>);

impl Observer for FatalRecorder {
    fn fatal(&self, exit: ExitKind, reason: &str) {
        self.0.lock().push((exit, reason.to_owned()));
    }
}

/// Observer that sends the outcome of each snapshot to a channel, and panics on a fatal failure.
struct SnapshotObserver(Mutex<Sender<SnapshotOutcome>>);

impl Observer for SnapshotObserver {
    fn fatal(&self, exit: ExitKind, reason: &str) {
        panic!("{exit:?}: {reason}");
    }

    fn snapshot_ended(&self, outcome: SnapshotOutcome) {
        self.0.lock().send(outcome).unwrap();
    }
}

/// Opens the store, and returns it with a channel that receives the outcome of each snapshot.
pub(crate) fn open_with_snapshot_outcomes(home: &Path) -> (Storage, Receiver<SnapshotOutcome>) {
    open_with_blocks_kept(home, None)
}

/// Like [`open_with_snapshot_outcomes`], but also sets `blocks_kept`.
pub(crate) fn open_with_blocks_kept(
    home: &Path,
    blocks_kept: Option<u64>,
) -> (Storage, Receiver<SnapshotOutcome>) {
    let (sender, outcomes) = channel();
    let mut config = config(home);
    config.blocks_kept = blocks_kept.map(|blocks| BlockRetention { blocks, time: TimeMs(0) });
    config.observer = Arc::new(SnapshotObserver(Mutex::new(sender)));
    let (storage, _) = open_with(config, home).unwrap();
    (storage, outcomes)
}

/// Configuration of a validator's store, with small segments so that tests reach their rotation.
pub(crate) fn config(home: &Path) -> StorageConfig {
    StorageConfig {
        data: home.join("data"),
        chain: chain(),
        release: "0.1.0".to_owned(),
        signer: Some(key().public()),
        next_signer: None,
        checkpoint_signer: Some(Box::new(key())),
        segments: SegmentSizes {
            blocks_max: u64::MAX,
            wal: 2 << 20,
            blocks: 2 << 20,
            audit: 64 << 10,
            attestations: ATTESTATION_SEGMENT_BYTES,
        },
        blob_quota_bytes: 64 << 20,
        upload_quota_bytes: 64 << 20,
        link_models_from: Vec::new(),
        disk_reserve: palisade_protocol::units::ByteLen::ZERO,
        blocks_kept: None,
        statements_kept: None,
        output_retention: Duration::from_secs(3_600),
        backend: StateBackend::Sled,
        fs: os(),
        observer: Arc::new(FatalRecorder::default()),
    }
}

/// Creates the sign-state of a new home.
pub(crate) fn init_sign_state(home: &Path) {
    let lock = HomeLock::acquire(home).unwrap();
    let data = home.join("data");
    std::fs::create_dir_all(&data).unwrap();
    StoppedSignState::new(os(), &data, identity(), &lock).init(Height(0)).unwrap();
}

/// A new home with a sign-state.
pub(crate) fn home() -> TempDir {
    let home = tempfile::tempdir().unwrap();
    init_sign_state(home.path());
    home
}

/// Configuration of a record file of kind `Wal` that refuses to open if it is damaged.
pub(crate) fn log_config(dir: PathBuf, payload_bytes_max: usize, segment_bytes: u64) -> LogConfig {
    LogConfig {
        identity: RecordFileIdentity {
            kind: RecordFileKind::Wal,
            genesis: chain().0,
            payload_bytes_max,
        },
        dir,
        segment_bytes,
        on_damage: OnDamage::Refuse,
    }
}

pub(crate) fn open(home: &Path) -> Result<(Storage, RecoveredData), OpenError> {
    open_with(config(home), home)
}

/// Opens and closes the store, and returns the recovered data.
pub(crate) fn recover(home: &Path) -> RecoveredData {
    let (storage, recovered) = open(home).unwrap();
    storage.close().unwrap();
    recovered
}

pub(crate) fn open_with(
    config: StorageConfig,
    home: &Path,
) -> Result<(Storage, RecoveredData), OpenError> {
    let lock = HomeLock::acquire(home)?;
    palisade_storage::open(config, lock)
}

/// Creates a reply callback, and the channel to which it sends the outcome.
pub(crate) fn reply<T: Send + 'static, E: Send + 'static>()
-> (ReplyCallback<T, E>, Receiver<Result<T, E>>) {
    let (sender, receiver) = channel();
    let reply = Box::new(move |outcome| {
        // The send fails if the test has dropped the receiver because it does not need the reply.
        drop(sender.send(outcome));
    });
    (reply, receiver)
}

/// Sends a request and waits for its outcome.
pub(crate) fn ask<T: Send + 'static, E: Send + 'static>(
    send: impl FnOnce(ReplyCallback<T, E>) -> Result<(), QueueError>,
) -> Result<T, E> {
    let (answer, outcome) = reply();
    send(answer).unwrap();
    outcome.recv().unwrap()
}

/// The sign-state's record of a message with these bytes, signed at this height, round and step.
pub(crate) fn mark(height: u64, round: u32, step: Step, bytes: &[u8]) -> SignMark {
    SignMark { point: SignPoint::new(Height(height), Round(round), step), digest: sha256(bytes) }
}

/// A made-up block. The store does not validate blocks, so arbitrary bytes suffice.
pub(crate) fn block(height: u64) -> CommittedBlock {
    let mut bytes = vec![b'h'; HEADER_BYTES_MIN];
    bytes.extend_from_slice(&height.to_be_bytes());
    CommittedBlock {
        height: Height(height),
        id: BlockId(sha256(&bytes)),
        block: bytes,
        certificate: format!("certificate {height}").into_bytes(),
    }
}

/// The state changes of `block(height)`. Each height overwrites one of five leaves in turn.
pub(crate) fn state(height: u64) -> StateCommit {
    let key = [vec![1, 1], (height % 5).to_be_bytes().to_vec()].concat();
    StateCommit {
        meta: StateMeta {
            height: Height(height),
            block: block(height).id,
            root: sha256(&height.to_be_bytes()),
        },
        changes: vec![(key, Some(height.to_be_bytes().to_vec()))],
        index: IndexRows::default(),
    }
}

/// Commits the blocks of these heights with their state changes, and waits for each reply.
pub(crate) fn commit(handle: &StorageHandle, heights: RangeInclusive<u64>) {
    for height in heights {
        ask(|answer| handle.commit_block(block(height), state(height), answer)).unwrap();
    }
}

/// The attestation of this output for the job that started at the height `number`.
pub(crate) fn attestation(number: u64, output: &[u8]) -> StoredAttestation {
    let trace = Trace(digest(&format!("trace {number}")));
    let answer = Answer {
        outcome: Outcome::Ok,
        result_root: sha256(output),
        output_bytes: output.len().try_into().unwrap(),
        fuel: Fuel(7),
        trace_hash: trace.hash(),
    };
    let job = JobId(digest(&format!("job {number}")));
    StoredAttestation { job, started: Height(number), client: Address([9; 20]), answer, trace }
}

/// Stores `attestation(number, output)`, and returns the attestation that may be sent.
pub(crate) fn attest(handle: &StorageHandle, number: u64, output: &[u8]) -> StoredAttestation {
    let attestation = attestation(number, output);
    ask(|answer| handle.store_attestation(attestation, output.to_vec(), answer)).unwrap().unwrap()
}

pub(crate) fn audit_entry(index: u64) -> AuditEntry {
    AuditEntry {
        time: TimeMs(1_000 + index),
        actor: "jobs".to_owned(),
        action: "attest".to_owned(),
        subject: format!("job {index}"),
        body_hash: digest(&index.to_string()),
    }
}

pub(crate) fn digest(text: &str) -> Digest {
    sha256(text.as_bytes())
}

/// Pseudo-random bytes that are the same in every run.
pub(crate) fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes + 32);
    let mut counter = seed;
    while out.len() < bytes {
        out.extend_from_slice(sha256(&counter.to_be_bytes()).as_bytes());
        counter += 1;
    }
    out.truncate(bytes);
    out
}
