//! Goal: short writes, failed syncs and a full disk never cause a write to be acknowledged before
//! it is durable, and a failed sync is never retried. Method: run the storage on a file system that
//! injects these faults.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::channel;

use palisade_protocol::signing::Step;
use palisade_protocol::units::Height;
use palisade_storage::file_system::{FileHandle, FileSystem, OsFileSystem};
use palisade_storage::record::log::{LogError, RecordLog};
use palisade_storage::sign::state::{SignState, SignStateError, init};
use palisade_storage::{Durability, ExitKind, JournalError};
use parking_lot::Mutex;

use crate::setup::{
    FatalRecorder, ask, config, home, identity, key, log_config, mark, open_with, os, recover,
    reply,
};
use palisade_storage::wal::WalEntry;

const EIO: i32 = 5;
const ENOSPC: i32 = 28;

/// The faults to inject. A fault occurs when its counter reaches zero; `u64::MAX` disables it.
#[derive(Debug)]
struct FaultPlan {
    short_writes: bool,
    syncs_until_error: AtomicU64,
    /// Bytes by which files may still grow; overwriting needs no space.
    bytes_until_full: AtomicU64,
    /// Every write and sync in order, with the name of the directory of its file.
    log: Mutex<Vec<(&'static str, String)>>,
}

impl FaultPlan {
    fn healthy() -> Self {
        Self {
            short_writes: false,
            syncs_until_error: AtomicU64::new(u64::MAX),
            bytes_until_full: AtomicU64::new(u64::MAX),
            log: Mutex::new(Vec::new()),
        }
    }

    fn note(&self, operation: &'static str, dir: &str) {
        self.log.lock().push((operation, dir.to_owned()));
    }
}

#[derive(Clone, Debug)]
struct FaultyFileSystem(Arc<FaultPlan>);

#[derive(Debug)]
struct FaultyFile {
    file: Box<dyn FileHandle>,
    dir: String,
    length: AtomicU64,
    plan: Arc<FaultPlan>,
}

impl FileHandle for FaultyFile {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.plan.note("write", &self.dir);
        let mut length = bytes.len() as u64;
        if self.plan.short_writes && length > 1 {
            length = length.div_ceil(3);
        }
        let file_len = self.length.load(Ordering::SeqCst);
        let free_bytes = self.plan.bytes_until_full.load(Ordering::SeqCst);
        let end = (offset + length).min(file_len.saturating_add(free_bytes));
        if end <= offset {
            return Err(io::Error::from_raw_os_error(ENOSPC));
        }
        let taken = usize::try_from(end - offset).unwrap();
        let written = self.file.write_at(&bytes[..taken], offset)?;
        self.length.fetch_max(offset + written as u64, Ordering::SeqCst);
        if free_bytes != u64::MAX {
            let grown = (offset + written as u64).saturating_sub(file_len);
            self.plan.bytes_until_full.fetch_sub(grown, Ordering::SeqCst);
        }
        Ok(written)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.plan.note("sync", &self.dir);
        let left = self.plan.syncs_until_error.load(Ordering::SeqCst);
        if left == 0 {
            return Err(io::Error::from_raw_os_error(EIO));
        }
        if left != u64::MAX {
            self.plan.syncs_until_error.fetch_sub(1, Ordering::SeqCst);
        }
        self.file.sync_data()
    }
}

impl FaultyFileSystem {
    fn file(&self, file: Box<dyn FileHandle>, path: &Path, length: u64) -> Box<dyn FileHandle> {
        let dir = path.parent().and_then(Path::file_name).unwrap().to_str().unwrap().to_owned();
        let length = AtomicU64::new(length);
        let plan = Arc::clone(&self.0);
        Box::new(FaultyFile { file, dir, length, plan })
    }
}

impl FileSystem for FaultyFileSystem {
    fn create(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        Ok(self.file(OsFileSystem.create(path)?, path, 0))
    }
    fn open(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        let file = OsFileSystem.open(path)?;
        Ok(self.file(file, path, std::fs::metadata(path)?.len()))
    }
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        OsFileSystem.read(path)
    }
    fn names(&self, dir: &Path) -> io::Result<Vec<String>> {
        OsFileSystem.names(dir)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        OsFileSystem.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        OsFileSystem.remove(path)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        OsFileSystem.sync_dir(dir)
    }
}

fn open_log(dir: &Path, plan: &Arc<FaultPlan>) -> Result<RecordLog, LogError> {
    let fs = Arc::new(FaultyFileSystem(Arc::clone(plan)));
    let config = log_config(dir.join("log"), 100, 400);
    Ok(RecordLog::open(fs, config, |_, payload| payload.to_vec())?.0)
}

/// Opens the log without faults and returns the sequence numbers of its records.
fn stored_seqs(dir: &Path) -> Vec<u64> {
    let config = log_config(dir.join("log"), 100, 400);
    let (_, opening) = RecordLog::open(os(), config, |_, _| Vec::new()).unwrap();
    opening.records.iter().map(|record| record.seq).collect()
}

#[test]
fn short_writes_are_continued() {
    let dir = tempfile::tempdir().unwrap();
    let plan = Arc::new(FaultPlan { short_writes: true, ..FaultPlan::healthy() });
    let mut log = open_log(dir.path(), &plan).unwrap();
    for seq in 1..=30_u64 {
        log.append(1, &seq.to_be_bytes()).unwrap();
        log.sync().unwrap();
    }
    drop(log);
    assert_eq!(stored_seqs(dir.path()), (1..=30).collect::<Vec<_>>());
}

/// Fails the n-th sync, for each n below 30. All later operations must fail, and every acknowledged
/// record must be found at the next start.
#[test]
fn a_failed_sync_poisons_and_is_never_retried() {
    for syncs in 0..30 {
        let dir = tempfile::tempdir().unwrap();
        let plan = Arc::new(FaultPlan::healthy());
        let mut log = open_log(dir.path(), &plan).unwrap();
        plan.syncs_until_error.store(syncs, Ordering::SeqCst);
        let mut acknowledged = 0;
        let error = loop {
            let outcome = log.append(1, b"x").and_then(|_| log.sync());
            match outcome {
                Ok(seq) => acknowledged = seq,
                Err(error) => break error,
            }
        };
        assert_eq!(error.exit(), Some(ExitKind::Durability), "{error}");
        assert!(matches!(error, LogError::Io { .. }), "{error}");
        plan.syncs_until_error.store(u64::MAX, Ordering::SeqCst);
        let attempts = || {
            let log = plan.log.lock();
            log.iter().filter(|(operation, _)| *operation == "sync").count()
        };
        let before = attempts();
        for outcome in [log.append(1, b"y").map(|_| ()), log.sync().map(|_| ()), log.write()] {
            assert!(matches!(outcome, Err(LogError::Poisoned { .. })));
        }
        // The background thread that preallocates the next segment may sync once.
        assert!(attempts() <= before + 1, "a failed sync was retried");
        drop(log);
        let seqs = stored_seqs(dir.path());
        assert!(seqs.len() as u64 >= acknowledged, "{seqs:?} lacks {acknowledged}");
    }
}

#[test]
fn records_that_fit_the_next_segment_survive_a_full_disk() {
    let dir = tempfile::tempdir().unwrap();
    let plan = Arc::new(FaultPlan::healthy());
    let mut log = open_log(dir.path(), &plan).unwrap();
    let next_segment = dir.path().join("log/0000000002.plsr");
    while !next_segment.exists() {
        std::thread::yield_now();
    }
    plan.bytes_until_full.store(0, Ordering::SeqCst);
    let mut acknowledged = 0;
    let error = loop {
        match log.append(1, &[1; 100]).and_then(|_| log.sync()) {
            Ok(seq) => acknowledged = seq,
            Err(error) => break error,
        }
    };
    // Two records fit each of the two segments that exist; the third cannot be made.
    assert_eq!((acknowledged, log.active_ordinal()), (4, 2));
    assert_eq!(error.exit(), Some(ExitKind::Durability), "{error}");
    assert!(error.to_string().contains("No space left"), "{error}");
    drop(log);
    assert_eq!(stored_seqs(dir.path()), [1, 2, 3, 4]);
}

#[test]
fn a_failed_sync_poisons_the_sign_state() {
    let dir = tempfile::tempdir().unwrap();
    init(&OsFileSystem, dir.path(), identity(), Height(5)).unwrap();
    let plan = Arc::new(FaultPlan::healthy());
    let fs: Arc<dyn FileSystem> = Arc::new(FaultyFileSystem(Arc::clone(&plan)));
    let mut sign_state = SignState::open(&fs, dir.path(), identity(), None, 0).unwrap();
    plan.syncs_until_error.store(0, Ordering::SeqCst);
    sign_state.advance_all(&[mark(6, 0, Step::Propose, b"a")]).unwrap();
    let error = sign_state.store(0).unwrap_err();
    assert_eq!(error.exit(), Some(ExitKind::Durability), "{error}");
    plan.syncs_until_error.store(u64::MAX, Ordering::SeqCst);
    assert!(matches!(sign_state.store(0), Err(SignStateError::Poisoned)));
}

/// Appends own votes to the whole store until the n-th sync fails, for each n below 12. The failure
/// must be reported as fatal, and later appends must fail. After a restart, the last acknowledged
/// vote must be in the WAL and covered by the last-signed watermark.
#[test]
fn acknowledged_votes_survive_a_failed_sync() {
    for syncs in 0..12 {
        let home = home();
        let plan = Arc::new(FaultPlan::healthy());
        let fatal = Arc::new(FatalRecorder::default());
        let mut with_faults = config(home.path());
        with_faults.fs = Arc::new(FaultyFileSystem(Arc::clone(&plan)));
        with_faults.observer = Arc::clone(&fatal) as Arc<dyn palisade_storage::Observer>;
        let (storage, _) = open_with(with_faults, home.path()).unwrap();
        plan.syncs_until_error.store(syncs, Ordering::SeqCst);
        let vote = |round| {
            let entry = WalEntry::Own {
                mark: mark(1, round, Step::Prevote, &round.to_be_bytes()),
                bytes: vec![1; 100],
            };
            ask(|answer| storage.handle().append_wal(vec![entry], Durability::Later, answer))
        };
        let mut acknowledged = None;
        let mut round = 0;
        let error: JournalError = loop {
            match vote(round) {
                Ok(_) => acknowledged = Some(round),
                Err(error) => break error,
            }
            round += 1;
        };
        assert_eq!(error.exit(), Some(ExitKind::Durability), "{error}");
        assert!(vote(round + 1).is_err(), "went on after a failed sync");
        assert!(fatal.0.lock().iter().any(|(exit, _)| *exit == ExitKind::Durability));
        storage.close().unwrap();
        let recovered = recover(home.path());
        if let Some(acknowledged) = acknowledged {
            let last = recovered.last_signed.unwrap().point;
            assert!(last >= mark(1, acknowledged, Step::Prevote, b"").point, "{syncs} syncs");
            let logged = recovered.wal.iter().filter_map(|record| record.entry.mark());
            assert!(logged.map(|mark| mark.point.round.0).any(|round| round == acknowledged));
        }
    }
}

#[test]
fn a_vote_is_synced_to_the_wal_then_to_the_sign_state_before_the_reply() {
    let home = home();
    let plan = Arc::new(FaultPlan::healthy());
    let mut with_plan = config(home.path());
    with_plan.fs = Arc::new(FaultyFileSystem(Arc::clone(&plan)));
    let (storage, _) = open_with(with_plan, home.path()).unwrap();
    let entry = |mark| WalEntry::Own { mark, bytes: vec![1; 100] };
    for round in 0..3 {
        plan.log.lock().clear();
        let own = entry(mark(1, round, Step::Prevote, b"v"));
        ask(|answer| storage.handle().append_wal(vec![own], Durability::Later, answer)).unwrap();
        let log = plan.log.lock();
        let order: Vec<_> =
            log.iter().map(|(operation, dir)| format!("{operation} {dir}")).collect();
        let position = |step: &str| order.iter().position(|done| done == step).unwrap();
        let steps = ["write wal", "sync wal", "write sign-state", "sync sign-state"].map(position);
        assert!(steps.is_sorted(), "{order:?}");
    }
    storage.close().unwrap();
}

/// A vote and a key change share a group, because both are queued while the journal thread is
/// blocked in a reply. The vote cannot be synced to the WAL, so its watermark must not be written.
#[test]
fn a_key_change_does_not_store_the_watermark_before_the_wal() {
    let home = home();
    let plan = Arc::new(FaultPlan::healthy());
    let mut config = config(home.path());
    config.fs = Arc::new(FaultyFileSystem(Arc::clone(&plan)));
    let (storage, _) = open_with(config, home.path()).unwrap();
    let handle = storage.handle();
    let (release, released) = channel::<()>();
    let (blocked_sender, blocked) = channel();
    let blocking_reply = Box::new(move |_: Result<u64, JournalError>| {
        blocked_sender.send(()).unwrap();
        released.recv().unwrap_err();
    });
    handle.append_wal(Vec::new(), Durability::Now, blocking_reply).unwrap();
    blocked.recv().unwrap();
    let vote =
        WalEntry::Own { mark: mark(1, 0, Step::Precommit, b"vote"), bytes: b"vote".to_vec() };
    let (answer, voted) = reply();
    handle.append_wal(vec![vote], Durability::Now, answer).unwrap();
    let (answer, changed) = reply();
    handle.change_key(key().public(), answer).unwrap();
    plan.log.lock().clear();
    plan.syncs_until_error.store(0, Ordering::SeqCst);
    drop(release);
    let error = changed.recv().unwrap().unwrap_err();
    assert!(matches!(error, JournalError::Log(_)), "{error}");
    assert!(voted.recv().unwrap().is_err());
    let log = plan.log.lock().clone();
    assert!(log.iter().all(|(_, dir)| dir != "sign-state"), "{log:?}");
}
