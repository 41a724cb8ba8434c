//! [`Requests`]: lets retries find the jobs of their request, because stock clients retry on their own.
//!
//! Each HTTP request is an [`Attempt`]. Attempts with the same [`Name`] take turns. The first pays,
//! and keeps its turn until the jobs end, even if its client hangs up. The others wait without a
//! thread, and then find those jobs in the [`Record`], unless [`Record::is_retry`] finds that they
//! are new requests.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::{Duration, SystemTime};

use palisade_keystore::format::random;
use palisade_protocol::digest::JobId;
use tokio::sync::OwnedMutexGuard;

use super::delivery::Delivery;
use super::files::{age, failed, files_in, remove_if_present};
use super::identity::{Identity, Name};
use super::recent::Recent;
use super::record::{End, JobKey, Line, Origin, Record, RecordedJob, Share};
use super::{DAY_SECONDS, MEMORY_AGE_MAX, Retention, Salt, journal};
use crate::error::{Code, Refusal, Result};
use crate::lock;
use crate::options::Mode;
use crate::timing::Timing;

/// How long an `Idempotency-Key`, or a request whose answer nobody has fetched, is remembered.
pub(super) const AGE_MAX: Duration = Duration::from_secs(DAY_SECONDS);
const MEMORY_BYTES_MAX: usize = 8 << 20;

pub(super) struct Requests {
    dir: PathBuf,
    mode: Mode,
    retry_window: Duration,
    active: Mutex<BTreeMap<Name, Weak<Active>>>,
    /// The records that were erased from the disk when their request ended, or that it has not taken.
    erased: Mutex<Recent<Name, Record>>,
}

/// What the attempts with one name share, for as long as any waits, runs or sends its answer.
struct Active {
    requests: Arc<Requests>,
    name: Name,
    turn: Arc<tokio::sync::Mutex<()>>,
    record: Mutex<Record>,
}

/// An HTTP request whose turn it is.
pub(crate) struct Attempt {
    active: Arc<Active>,
    identity: Identity,
    arrived: SystemTime,
    /// Set by [`Self::begin`].
    origin: OnceLock<Origin>,
    stays_open: AtomicBool,
    timing: Mutex<Option<Timing>>,
    _turn: OwnedMutexGuard<()>,
}

impl Requests {
    pub(super) fn new(dir: PathBuf, mode: Mode, retry_window: Duration) -> Arc<Self> {
        let erased = Mutex::new(Recent::new(MEMORY_BYTES_MAX));
        Arc::new(Self { dir, mode, retry_window, active: Mutex::default(), erased })
    }

    pub(super) async fn attempt(
        self: &Arc<Self>,
        identity: Identity,
        arrived: SystemTime,
    ) -> Attempt {
        let active = self.activate(&identity.name);
        let _turn = active.turn.clone().lock_owned().await;
        Attempt {
            active,
            identity,
            arrived,
            origin: OnceLock::new(),
            stays_open: false.into(),
            timing: Mutex::default(),
            _turn,
        }
    }

    fn activate(self: &Arc<Self>, name: &Name) -> Arc<Active> {
        let mut all = lock(&self.active);
        all.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let (turn, record) = Default::default();
            let new = Arc::new(Active { requests: self.clone(), name: name.clone(), turn, record });
            all.insert(name.clone(), Arc::downgrade(&new));
            new
        })
    }

    /// Notes a share again, unless its record has it or is that of a later request.
    pub(super) fn restore(
        &self,
        name: &Name,
        origin: Origin,
        share: Share,
    ) -> palisade_sdk::Result<()> {
        let path = self.dir.join(&name.0);
        let record = Record::read(&path)?;
        match record.origin {
            Some(own) if own == origin && record.shares.contains(&share) => return Ok(()),
            Some(own) if own == origin => {}
            Some(other) if other.salt.unix_seconds >= origin.salt.unix_seconds => return Ok(()),
            Some(_) => remove_if_present(&path)?,
            None => {}
        }
        let noted = journal::note(&path, &Line::Gathered { origin, share });
        noted.map(drop).map_err(|error| failed(&path, &error))
    }

    /// The job that was signed for the group with this id, unless it has failed.
    pub(super) fn shared_job(&self, id: [u8; 32]) -> palisade_sdk::Result<Option<JobId>> {
        let record = Record::read(&self.dir.join(Identity::of_shared_job(id).name.0))?;
        Ok(record.jobs.values().flatten().last().map(RecordedJob::id))
    }

    /// Deletes the records that have expired.
    pub(super) fn sweep(&self, now: SystemTime) {
        lock(&self.erased).remove_older_than(MEMORY_AGE_MAX.max(self.retry_window), now);
        for path in files_in(&self.dir) {
            let name = Name(path.file_name().unwrap_or_default().to_string_lossy().into_owned());
            let has_expired = || match age(&path, now) {
                age if age > AGE_MAX => true,
                age if age <= self.retry_window || name.is_idempotency_key() => false,
                _ => Record::read(&path).is_ok_and(|record| record.end.is_some()),
            };
            // Most files stay, and are read without the lock that new attempts need.
            if has_expired() {
                let active = lock(&self.active);
                if active.get(&name).is_none_or(|it| it.strong_count() == 0) && has_expired() {
                    drop(remove_if_present(&path));
                }
            }
        }
    }
}

impl Drop for Active {
    fn drop(&mut self) {
        let mut all = lock(&self.requests.active);
        // A new attempt may have taken the name already.
        if all.get(&self.name).is_some_and(|active| active.strong_count() == 0) {
            all.remove(&self.name);
        }
    }
}

impl Active {
    fn path(&self) -> PathBuf {
        self.requests.dir.join(&self.name.0)
    }

    fn forget(&self, record: &mut Record) -> Result<()> {
        remove_if_present(&self.path())?;
        lock(&self.requests.erased).remove(&self.name);
        *record = Record::default();
        Ok(())
    }

    /// Only the first end counts, so retries do not renew its window. If a crash of the machine loses it,
    /// the next equal request is taken for a retry, which costs nothing.
    fn end(&self, origin: &Origin, end: End) {
        let mut record = lock(&self.record);
        // While a slow client was reading, a new request may have taken the name.
        if record.origin.as_ref() != Some(origin) || record.end.is_some() {
            return;
        }
        record.end = Some(end);
        if origin.retention == Retention::Disk
            && let Some(copy) = lock(&self.requests.erased).get_mut(&self.name)
        {
            copy.end = Some(end);
        }
        if origin.retention == Retention::Memory {
            // The file has no text, but its hashes and its salt would confirm a guess at the text.
            if let Err(problem) = remove_if_present(&self.path()) {
                tracing::warn!("cannot erase the record of a request: {problem}");
            }
            let (name, now) = (self.name.clone(), palisade_clock::file_time());
            lock(&self.requests.erased).insert(name, record.clone(), record.bytes(), now);
        }
        // A private gateway gets a new key for each job, and would leave a file for each.
        let remembers_key = self.name.is_idempotency_key() && self.requests.mode == Mode::Shared;
        if origin.retention == Retention::Disk || remembers_key {
            drop(journal::note(&self.path(), &Line::Ended(end)));
        }
    }
}

impl Attempt {
    /// Joins the recorded request if this is a retry of it, and otherwise begins a new one.
    pub(super) fn begin(&self, retention: Retention) -> Result<Origin> {
        let Self { active, identity, .. } = self;
        let mut record = lock(&active.record);
        if record.origin.is_none() {
            let erased = lock(&active.requests.erased).get(&active.name).cloned();
            *record = erased.map_or_else(|| Record::read(&active.path()), Ok)?;
        }
        if !record.is_retry(identity, self.arrived, active.requests.retry_window) {
            active.forget(&mut record)?;
        }
        let origin = match (record.origin, record.end) {
            (Some(origin), _) if origin.content == identity.content.0 => origin,
            (Some(_), _) => return Err(key_reused()),
            (None, Some(_)) => {
                let text = "the request with this Idempotency-Key has ended, and its answer was not \
                            stored; send a new key to pay for a new job";
                return Err(Refusal::new(Code::AnswerNotStored, text));
            }
            (None, None) => {
                let salt = Salt { random: random()?, unix_seconds: palisade_clock::unix_seconds() };
                Origin { salt, content: identity.content.0, retention }
            }
        };
        Ok(*self.origin.get_or_init(|| origin))
    }

    /// Whether these jobs belong to a finished request, which is answered again without paying for
    /// anything new.
    pub(super) fn is_replay(&self, mut job_keys: impl Iterator<Item = JobKey>) -> Result<bool> {
        let mut record = lock(&self.active.record);
        match record.end {
            None => Ok(false),
            Some(_) if job_keys.any(|job_key| record.jobs.contains_key(&job_key)) => Ok(true),
            // The name in the body stands for another model by now.
            Some(_) if self.active.name.is_idempotency_key() => Err(key_reused()),
            Some(_) => self.active.forget(&mut record).map(|()| false),
        }
    }

    pub(super) fn recorded_job(&self, job_key: JobKey) -> Option<RecordedJob> {
        lock(&self.active.record).jobs.get(&job_key)?.last().cloned()
    }

    /// The newest job for each key.
    pub(super) fn last_jobs(&self) -> Vec<JobId> {
        lock(&self.active.record)
            .jobs
            .values()
            .filter_map(|jobs| jobs.last())
            .map(RecordedJob::id)
            .collect()
    }

    pub(super) fn name(&self) -> &Name {
        &self.active.name
    }

    pub(super) fn has_ended(&self) -> bool {
        lock(&self.active.record).end.is_some()
    }

    pub(super) fn shares(&self, job_key: JobKey) -> Vec<Share> {
        lock(&self.active.record)
            .shares
            .iter()
            .copied()
            .filter(|it| it.job_key == job_key)
            .collect()
    }

    /// This need not be durable, because the shared job has a durable list of its members.
    pub(super) fn note_share(&self, origin: Origin, share: Share) {
        let (line, path) = (Line::Gathered { origin, share }, self.active.path());
        let mut record = lock(&self.active.record);
        let noted = journal::note(&path, &line);
        record.apply(line);
        if let Err(error) = noted {
            tracing::warn!("{}", failed(&path, &error));
            let (name, now) = (self.active.name.clone(), palisade_clock::file_time());
            lock(&self.active.requests.erased).insert(name, record.clone(), record.bytes(), now);
        }
    }

    /// Forgets the newest job with this key, because it will give no answer.
    pub(super) fn give_up(&self, job_key: JobKey) -> Result<()> {
        self.commit(Line::Refunded(job_key))
    }

    /// Adds a line to the record, durably.
    pub(super) fn commit(&self, line: Line) -> Result<()> {
        let mut record = lock(&self.active.record);
        journal::commit(&self.active.path(), &line, self.active.requests.mode)?;
        lock(&self.active.requests.erased).remove(&self.active.name);
        record.apply(line);
        Ok(())
    }

    /// Keeps the request from ending with this attempt, whose answer does not have the outputs yet.
    pub(super) fn leave_open(&self) {
        self.stays_open.store(true, Ordering::Relaxed);
    }

    /// The orders of a call run at once, so the caller has waited for the one that ends last.
    pub(super) fn set_timing(&self, timing: Option<Timing>) {
        *lock(&self.timing) = timing;
    }

    pub(crate) fn timing(&self) -> Option<Timing> {
        lock(&self.timing).clone()
    }

    /// Ends the turn. `refusal` is the handler's error, which may be about the outputs of a paid job.
    pub(crate) fn finish(self, refusal: Option<&Refusal>) -> Delivery {
        let origin = self.origin.into_inner().filter(|_| !self.stays_open.into_inner());
        let (active, Some(origin)) = (self.active, origin) else {
            return Delivery::default();
        };
        let now = palisade_clock::file_time;
        let Some(refusal) = refusal else {
            return Delivery::new(move || active.end(&origin, End::Delivered(now())));
        };
        if refusal.is_paid_failure() {
            active.end(&origin, End::Failed(now()));
        }
        Delivery::default()
    }
}

fn key_reused() -> Refusal {
    let text = "this Idempotency-Key was used with another route, body or model; send a new key for \
                each new request";
    Refusal::new(Code::IdempotencyKeyReused, text)
}

#[cfg(test)]
mod tests;
