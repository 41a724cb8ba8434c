//! [`Requests`]: remembers the jobs of each request, because stock clients repeat one without saying so.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use palisade_keystore::format::random;
use palisade_protocol::digest::{Digest, JobId};
use palisade_sdk::{Result, SignedJob};
use serde::{Deserialize, Serialize};

use super::{Salt, age, files_in, journal};
use crate::lock;

/// How long a request that has had no final answer is remembered.
const OPEN_AGE_MAX: Duration = Duration::from_secs(super::DAY_SECONDS);

/// A line of a request's file.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Line {
    /// The last one for a part holds.
    Signed { salt: Salt, part: usize, job: [u8; 32], nonce: u64, fee: u64, tx: Vec<u8> },
    /// The last job of a part is proven to be refunded, so a retry needs a new one.
    Refunded { part: usize },
    /// The request has had a final answer.
    Ended,
}

/// The last transaction that was signed for a job of a request.
#[derive(Clone)]
pub(super) struct Earlier {
    pub(super) job: JobId,
    pub(super) nonce: u64,
    pub(super) fee: u64,
    pub(super) tx: Vec<u8>,
}

pub(super) struct Requests {
    dir: PathBuf,
    repeat: Duration,
    /// The time while the gateway was down does not count, because no client could repeat then.
    started: SystemTime,
    /// The keys of all [`Record`]s.
    busy: Mutex<BTreeSet<Digest>>,
    freed: Condvar,
}

/// What is known about one request. Its repetitions wait while this exists.
pub(super) struct Record<'a> {
    requests: &'a Requests,
    key: Digest,
    salt: Salt,
    has_ended: bool,
    signed: Mutex<BTreeMap<usize, Earlier>>,
}

impl Requests {
    pub(super) fn new(dir: PathBuf, repeat: Duration) -> Self {
        Self {
            dir,
            repeat,
            started: palisade_clock::file_time(),
            busy: Mutex::default(),
            freed: Condvar::new(),
        }
    }

    /// Waits until no request with this key is running, and reads its record.
    pub(super) fn open(&self, key: Digest) -> Result<Record<'_>> {
        let arrived = palisade_clock::file_time();
        let salt = Salt { random: random()?, unix_seconds: palisade_clock::unix_seconds() };
        let busy = self.freed.wait_while(lock(&self.busy), |busy| busy.contains(&key));
        busy.unwrap_or_else(PoisonError::into_inner).insert(key);
        self.read(key, salt, arrived)
    }

    /// Deletes the records that have expired.
    pub(super) fn sweep(&self) {
        let key = |path: PathBuf| path.file_name()?.to_str()?.parse::<Digest>().ok();
        for key in files_in(&self.dir).filter_map(key) {
            if lock(&self.busy).insert(key) {
                drop(self.read(key, Salt::default(), palisade_clock::file_time()));
            }
        }
    }

    /// Reads the record of a key that the caller has made busy, or deletes it if it had expired at `now`.
    fn read(&self, key: Digest, salt: Salt, now: SystemTime) -> Result<Record<'_>> {
        let mut record =
            Record { requests: self, key, salt, has_ended: false, signed: Mutex::default() };
        let path = record.path();
        let lines: Vec<Line> = journal::read(&path)?;
        if !lines.is_empty() && self.has_expired(&path, &lines, now) {
            std::fs::remove_file(&path).map_err(|error| journal::failed(&path, &error))?;
            return Ok(record);
        }
        for line in lines {
            match line {
                Line::Signed { salt, part, job, nonce, fee, tx } => {
                    record.salt = salt;
                    lock(&record.signed)
                        .insert(part, Earlier { job: JobId(Digest(job)), nonce, fee, tx });
                }
                Line::Refunded { part } => drop(lock(&record.signed).remove(&part)),
                Line::Ended => record.has_ended = true,
            }
        }
        Ok(record)
    }

    fn has_expired(&self, path: &Path, lines: &[Line], now: SystemTime) -> bool {
        let has_ended = lines.iter().any(|line| matches!(line, Line::Ended));
        let (age, uptime) = (age(path, now), now.duration_since(self.started).unwrap_or_default());
        age.min(uptime) > self.repeat && (has_ended || age > OPEN_AGE_MAX)
    }
}

impl Record<'_> {
    fn path(&self) -> PathBuf {
        self.requests.dir.join(self.key.to_string())
    }

    pub(super) fn salt(&self) -> &Salt {
        &self.salt
    }

    pub(super) fn earlier(&self, part: usize) -> Option<Earlier> {
        lock(&self.signed).get(&part).cloned()
    }

    /// Stores a signed job durably.
    pub(super) fn add(&self, part: usize, signed: &SignedJob<'_>) -> Result<()> {
        let (job, nonce, fee) = (signed.id, signed.tx.nonce, signed.tx.fee.0);
        let (salt, tx) = (self.salt, signed.tx.bytes.clone());
        let line = Line::Signed { salt, part, job: *job.as_bytes(), nonce, fee, tx: tx.clone() };
        let mut known = lock(&self.signed);
        journal::commit(&self.path(), &line)?;
        known.insert(part, Earlier { job, nonce, fee, tx });
        Ok(())
    }

    /// Makes the next retry sign a new job for this part. If this is lost, that takes one more retry.
    pub(super) fn note_refund(&self, part: usize) {
        drop(journal::note(&self.path(), &Line::Refunded { part }));
    }

    /// Lets the time for repetitions count from now. If this is lost, that time is only longer.
    pub(super) fn end(&self) {
        let file = if self.has_ended {
            std::fs::File::open(self.path())
        } else {
            journal::note(&self.path(), &Line::Ended).map(|(file, _)| file)
        };
        // The kernel's own time of a change is coarser than the clock.
        drop(file.and_then(|file| file.set_modified(palisade_clock::file_time())));
    }
}

impl Drop for Record<'_> {
    fn drop(&mut self) {
        lock(&self.requests.busy).remove(&self.key);
        self.requests.freed.notify_all();
    }
}
