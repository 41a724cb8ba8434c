//! Goal: acknowledged writes survive a power cut, whichever of the unsynced sectors reach the disk.
//! Method: write a log and a sign-state to an in-memory file system that tracks synced and unsynced
//! content separately. After a random number of writes, copy the synced content and a random subset
//! of the unsynced sectors to real files, and recover from those. Every failure prints its seed.
//!
//! In this model, creating, renaming and removing a file is durable immediately. The real file
//! system needs a sync of the directory for that.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use palisade_protocol::signing::{SignMark, Step};
use palisade_protocol::units::{Height, TimeMs};
use palisade_storage::attestations::AttestationStore;
use palisade_storage::file_system::{FileHandle, FileSystem};
use palisade_storage::record::log::{LogConfig, RecordLog};
use palisade_storage::sign::state::{SignState, init};
use parking_lot::Mutex;

use crate::setup::{
    ATTESTATION_SEGMENT_BYTES, attestation, chain, identity, log_config, mark, noise, os,
};

const SECTOR: usize = 512;

/// The content of one file: `durable` as of the last sync, `cached` as in the page cache.
#[derive(Debug, Default)]
struct FileVersions {
    durable: Vec<u8>,
    cached: Vec<u8>,
}

/// All files of the simulated disk.
#[derive(Debug, Default)]
struct FileTable {
    files: BTreeMap<PathBuf, Arc<Mutex<FileVersions>>>,
}

#[derive(Clone, Debug, Default)]
struct PowerCutFileSystem(Arc<Mutex<FileTable>>);

#[derive(Debug)]
struct PowerCutFile(Arc<Mutex<FileVersions>>);

impl FileHandle for PowerCutFile {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let mut content = self.0.lock();
        let offset = usize::try_from(offset).unwrap();
        let end = offset + bytes.len();
        if content.cached.len() < end {
            content.cached.resize(end, 0);
        }
        content.cached[offset..end].copy_from_slice(bytes);
        Ok(bytes.len())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut content = self.0.lock();
        content.durable = content.cached.clone();
        Ok(())
    }
}

impl PowerCutFileSystem {
    fn content(&self, path: &Path) -> io::Result<Arc<Mutex<FileVersions>>> {
        let table = self.0.lock();
        table.files.get(path).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Simulates the power cut: writes each file to `dir` with its synced content and a
    /// pseudo-random half of its unsynced sectors.
    fn cut(&self, dir: &Path, seed: u64) {
        let table = self.0.lock();
        for (index, (path, content)) in (0_u64..).zip(&table.files) {
            let content = content.lock();
            let mut bytes = content.durable.clone();
            bytes.resize(content.cached.len(), 0);
            let coins = noise(seed * 1_000 + index, bytes.len() / SECTOR + 1);
            for (sector, coin) in coins.iter().enumerate() {
                let range = sector * SECTOR..((sector + 1) * SECTOR).min(bytes.len());
                if coin % 2 == 0 {
                    bytes[range.clone()].copy_from_slice(&content.cached[range]);
                }
            }
            let path = dir.join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, bytes).unwrap();
        }
    }
}

/// The last two components of a path, such as `sign-state/slots`. They identify a simulated file,
/// regardless of the temporary directory.
fn relative_path(path: &Path) -> PathBuf {
    let mut names = path.components().rev();
    let name = names.next().unwrap();
    let dir = names.next().unwrap();
    Path::new(dir.as_os_str()).join(name)
}

impl FileSystem for PowerCutFileSystem {
    fn create(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        let content = Arc::new(Mutex::new(FileVersions::default()));
        self.0.lock().files.insert(relative_path(path), Arc::clone(&content));
        Ok(Box::new(PowerCutFile(content)))
    }
    fn open(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        Ok(Box::new(PowerCutFile(self.content(&relative_path(path))?)))
    }
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        Ok(self.content(&relative_path(path))?.lock().cached.clone())
    }
    fn names(&self, dir: &Path) -> io::Result<Vec<String>> {
        let table = self.0.lock();
        let dir = Path::new(dir.file_name().unwrap());
        let in_dir = table.files.keys().filter(|path| path.starts_with(dir));
        Ok(in_dir.map(|path| path.file_name().unwrap().to_str().unwrap().to_owned()).collect())
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let content = self.content(&relative_path(from))?;
        let mut table = self.0.lock();
        table.files.remove(&relative_path(from));
        table.files.insert(relative_path(to), content);
        Ok(())
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        let removed = self.0.lock().files.remove(&relative_path(path));
        removed.map(|_| ()).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
}

fn payload(seed: u64, seq: u64) -> Vec<u8> {
    let length = 1 + usize::from(noise(seed ^ seq << 8, 1)[0]) * 7;
    noise(seq, length)
}

fn wal_config(home: &Path) -> LogConfig {
    log_config(home.join("wal"), 2_000, 8_192)
}

/// How far the writer got before the power cut.
#[derive(Debug, Default)]
struct WriterProgress {
    /// Sequence number of the last synced record.
    acknowledged: u64,
    /// Sequence number of the last written record, synced or not.
    written: u64,
    /// The last vote that was stored in the sign-state, and so may have been sent to peers.
    released: Option<SignMark>,
}

/// Writes groups of one to four records. About half of the groups are synced, and after each sync a
/// vote is stored in the sign-state. The last group is never synced.
fn write_until_power_cut(root: &Path, fs: &PowerCutFileSystem, seed: u64) -> WriterProgress {
    let shared: Arc<dyn FileSystem> = Arc::new(fs.clone());
    init(fs, &root.join("sign-state"), identity(), Height(0)).unwrap();
    let keep = |_: u8, payload: &[u8]| payload.to_vec();
    let (mut log, _) = RecordLog::open(Arc::clone(&shared), wal_config(root), keep).unwrap();
    let dir = root.join("sign-state");
    let mut slots = SignState::open(&shared, &dir, identity(), None, 0).unwrap();
    let mut progress = WriterProgress::default();
    // One pseudo-random byte for each group decides its size and whether it is synced.
    let script = noise(seed, 64);
    let groups = 2 + usize::from(script[0] % 24);
    for (group, byte) in script[..groups].iter().enumerate() {
        for _ in 0..=byte % 4 {
            progress.written = log.append(1, &payload(seed, log.next_seq())).unwrap().0;
        }
        log.write().unwrap();
        if group + 1 == groups {
            break;
        }
        if byte & 0x40 == 0 {
            let end = log.sync().unwrap();
            progress.acknowledged = end;
            let vote = mark(1, u32::try_from(group).unwrap(), Step::Prevote, &[*byte]);
            slots.advance_all(&[vote]).unwrap();
            slots.store(end).unwrap();
            progress.released = Some(vote);
        }
    }
    // A last slot write that the cut may tear.
    let torn = mark(2, 0, Step::Prevote, b"torn");
    slots.advance_all(&[torn]).unwrap();
    fs.run_without_sync(&slots_path(), || slots.store(progress.acknowledged).unwrap());
    progress
}

fn slots_path() -> PathBuf {
    PathBuf::from("sign-state/slots")
}

impl PowerCutFileSystem {
    /// Runs `write`, then undoes its syncs of the file at `path`, so that its changes are only
    /// cached.
    fn run_without_sync(&self, path: &Path, write: impl FnOnce()) {
        let content = self.content(path).unwrap();
        let before = content.lock().durable.clone();
        write();
        content.lock().durable = before;
    }
}

#[test]
fn nothing_acknowledged_is_lost_and_nothing_is_refused() {
    for seed in 0..200 {
        let root = tempfile::tempdir().unwrap();
        let fs = PowerCutFileSystem::default();
        let progress = write_until_power_cut(root.path(), &fs, seed);
        let disk = tempfile::tempdir().unwrap();
        fs.cut(disk.path(), seed);
        let keep = |_: u8, payload: &[u8]| payload.to_vec();
        let opened = RecordLog::open(os(), wal_config(disk.path()), keep);
        let (mut log, report) = opened.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        let found = report.records.len() as u64;
        assert!(found >= progress.acknowledged, "seed {seed}: {found}, {progress:?}");
        assert!(found <= progress.written, "seed {seed}: {found}, {progress:?}");
        for record in &report.records {
            assert_eq!(record.payload, payload(seed, record.seq), "seed {seed}");
        }
        let end = log.durable_seq();
        let dir = disk.path().join("sign-state");
        let slots = SignState::open(&os(), &dir, identity(), None, end)
            .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        if let Some(released) = progress.released {
            assert!(slots.last_signed().point >= released.point, "seed {seed}: {progress:?}");
            assert!(slots.last_signed().advance(&mark(1, 0, Step::Propose, b"")).is_err());
        }
        // A new record must be readable after another restart, whatever bytes followed the old
        // tail.
        log.append(1, b"after").unwrap();
        log.sync().unwrap();
        drop(log);
        let (_, again) = RecordLog::open(os(), wal_config(disk.path()), keep).unwrap();
        assert_eq!(again.records.len() as u64, found + 1, "seed {seed}");
        assert!(!again.tail_zeroed, "seed {seed}");
    }
}

/// The power fails during the sync of a second group, whose last output spans two segments.
#[test]
fn an_attestation_survives_only_with_its_whole_output() {
    let open = |fs, home: &Path| {
        let dir = home.join("attestations");
        AttestationStore::open(fs, &dir, chain(), ATTESTATION_SEGMENT_BYTES, Duration::MAX).unwrap()
    };
    let outputs = [noise(1, 100), noise(2, 200), noise(3, 256 << 10 | 20_000)];
    let root = tempfile::tempdir().unwrap();
    let fs = PowerCutFileSystem::default();
    let mut store = open(Arc::new(fs.clone()), root.path());
    for (number, output) in (0..).zip(&outputs) {
        store.insert(attestation(number, output), output, TimeMs(1)).unwrap();
        if number == 0 {
            store.sync().unwrap();
        }
    }
    fs.run_without_sync(Path::new("attestations/0000000002.plsr"), || store.sync().unwrap());
    drop(store);
    for seed in 0..4 {
        let disk = tempfile::tempdir().unwrap();
        fs.cut(disk.path(), seed);
        let mut store = open(os(), disk.path());
        let reader = store.reader();
        let read = |job| reader.find(&job).unwrap().map(|stored| stored.read().unwrap());
        assert_eq!(read(attestation(0, &[]).job).as_ref(), Some(&outputs[0]), "seed {seed}");
        let torn = attestation(2, &outputs[2]);
        assert_eq!(read(torn.job), None, "seed {seed}");
        store.insert(torn.clone(), &outputs[2], TimeMs(2)).unwrap();
        store.sync().unwrap();
        assert_eq!(read(torn.job).as_ref(), Some(&outputs[2]), "seed {seed}");
    }
}

/// A log that has deleted its old segments must not appear empty after a power cut. Otherwise the
/// sign-state would report the write-ahead log as lost.
#[test]
fn a_segment_is_deleted_only_when_later_records_are_durable() {
    let root = tempfile::tempdir().unwrap();
    let fs = PowerCutFileSystem::default();
    let shared: Arc<dyn FileSystem> = Arc::new(fs.clone());
    let (mut log, _) = RecordLog::open(shared, wal_config(root.path()), |_, _| Vec::new()).unwrap();
    while log.active_ordinal() == 1 {
        log.append(1, &[1; 2_000]).unwrap();
    }
    log.write().unwrap();
    log.remove_oldest().unwrap();
    let next_seq = log.next_seq();
    drop(log);
    for seed in 0..8 {
        let disk = tempfile::tempdir().unwrap();
        fs.cut(disk.path(), seed);
        let opened = RecordLog::open(os(), wal_config(disk.path()), |_, _| Vec::new());
        let (log, _) = opened.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert_eq!(log.next_seq(), next_seq, "seed {seed}");
    }
}
