//! [`ProofStore`]: the proofs of jobs, with their inputs and notes, on disk or only in memory.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use palisade_keystore::file::write_private;
use palisade_proof::Proof;
use palisade_protocol::digest::JobId;
use palisade_sdk::{Result, not_proven};

use super::files::{age, files_in, read_if_present, remove_if_present};
use super::recent::Recent;
use super::{MEMORY_AGE_MAX, Retention};
use crate::lock;

const MEMORY_BYTES_MAX: usize = 64 << 20;

pub(crate) struct ProofStore {
    dir: PathBuf,
    disk_age_max: Duration,
    memory: Mutex<Recent<Item, MemoryFile>>,
}

/// The time of creation, and the content.
type MemoryFile = (SystemTime, Arc<Vec<u8>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    Proof(JobId),
    /// The ids of all jobs of a request that has several, under the first of them.
    Jobs(JobId),
}

/// A proof in a listing. Older ones sort first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Listed {
    pub(crate) created: SystemTime,
    pub(crate) job: JobId,
    pub(crate) bytes: usize,
}

impl ProofStore {
    pub(super) fn new(dir: PathBuf, disk_age_max: Duration) -> Self {
        Self { dir, disk_age_max, memory: Mutex::new(Recent::new(MEMORY_BYTES_MAX)) }
    }

    pub(crate) fn get(&self, job: JobId) -> Result<Option<Proof>> {
        self.read(Item::Proof(job))?
            .map(|bytes| Proof::parse(&bytes).map_err(not_proven))
            .transpose()
    }

    pub(super) fn add(&self, job: JobId, proof: &Proof, retention: Retention) -> Result<()> {
        self.write(Item::Proof(job), proof.to_bytes(), retention)
    }

    /// Notes the jobs of a request that is about to be answered.
    pub(super) fn add_request(&self, jobs: &[JobId], retention: Retention) -> Result<()> {
        // The caller learns the ids only now, however long ago the jobs have ended.
        for job in jobs {
            lock(&self.memory).renew(&Item::Proof(*job), palisade_clock::file_time());
        }
        let [first, _, ..] = jobs else { return Ok(()) };
        let lines: Vec<String> = jobs.iter().map(JobId::to_string).collect();
        self.write(Item::Jobs(*first), lines.join("\n").into_bytes(), retention)
    }

    /// The proofs of the request whose first job this is.
    pub(crate) fn of_request(&self, first: JobId) -> Result<Vec<Listed>> {
        let jobs = self.read(Item::Jobs(first))?.map_or(vec![first], |bytes| {
            String::from_utf8_lossy(&bytes).lines().filter_map(|id| id.parse().ok()).collect()
        });
        Ok(jobs.into_iter().filter_map(|job| self.find(job)).collect())
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = Listed> {
        let items: Vec<Item> = lock(&self.memory).times().map(|(_, item)| *item).collect();
        let in_memory = items.into_iter().filter_map(|item| match item {
            Item::Proof(job) => self.find(job),
            Item::Jobs(_) => None,
        });
        files_in(&self.dir).filter_map(|path| Listed::of_file(&path)).chain(in_memory)
    }

    pub(crate) fn find(&self, job: JobId) -> Option<Listed> {
        if let Some((created, bytes)) = lock(&self.memory).get(&Item::Proof(job)) {
            return Some(Listed { created: *created, job, bytes: bytes.len() });
        }
        Listed::of_file(&self.path(Item::Proof(job)))
    }

    pub(crate) fn delete(&self, job: JobId) -> Result<()> {
        lock(&self.memory).remove(&Item::Proof(job));
        remove_if_present(&self.path(Item::Proof(job)))
    }

    /// Deletes what has expired.
    pub(super) fn sweep(&self, now: SystemTime) {
        lock(&self.memory).remove_older_than(MEMORY_AGE_MAX, now);
        for path in files_in(&self.dir).filter(|path| age(path, now) > self.disk_age_max) {
            drop(remove_if_present(&path));
        }
    }

    fn path(&self, item: Item) -> PathBuf {
        self.dir.join(match item {
            Item::Proof(job) => job.to_string(),
            Item::Jobs(first) => format!("{first}.jobs"),
        })
    }

    fn read(&self, item: Item) -> Result<Option<Arc<Vec<u8>>>> {
        if let Some((_, bytes)) = lock(&self.memory).get(&item) {
            return Ok(Some(bytes.clone()));
        }
        Ok(read_if_present(&self.path(item))?.map(Arc::new))
    }

    fn write(&self, item: Item, mut bytes: Vec<u8>, retention: Retention) -> Result<()> {
        if retention == Retention::Disk {
            return write_private(&self.path(item), &bytes);
        }
        bytes.shrink_to_fit();
        let (length, now) = (bytes.len(), palisade_clock::file_time());
        lock(&self.memory).insert(item, (now, Arc::new(bytes)), length, now);
        Ok(())
    }
}

impl Listed {
    fn of_file(path: &Path) -> Option<Self> {
        let job = path.file_name()?.to_str()?.parse().ok()?;
        let file = path.metadata().ok()?;
        Some(Self { created: file.modified().ok()?, job, bytes: file.len().try_into().ok()? })
    }
}
