//! [`ProofStore`]: the proofs of requests, with their texts, on disk or only in memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Cursor};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::SystemTime;

use palisade_keystore::file::write_private;
use palisade_proof::Proof;
use palisade_protocol::digest::{Digest, JobId};
use palisade_requests::Request;
use palisade_sdk::{OrderResult, Result, not_proven};

use super::files::{failed, files_in, if_present, read_if_present, remove_if_present};
use super::job_file::{self, JobFile};
use super::recent::Recent;
use super::{MEMORY_AGE_MAX, Retention};
use crate::lock;
use crate::request_id::RequestId;

const MEMORY_BYTES_MAX: usize = 64 << 20;

pub(crate) struct ProofStore {
    dir: PathBuf,
    /// Its lock also keeps readers from a file on disk while a request in it is erased.
    memory: Mutex<Recent<Item, MemoryFile>>,
}

/// The time of creation, and the content.
type MemoryFile = (SystemTime, Vec<u8>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    Job(JobId),
    /// The ids of all requests of a call that has several, under the first.
    Call(RequestId),
}

/// A proof in a listing. Older ones sort first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Listed {
    pub(crate) created: SystemTime,
    pub(crate) id: RequestId,
    /// Without the few kilobytes that all proofs of the job share.
    pub(crate) bytes: usize,
    pub(crate) model: Digest,
    reference: Digest,
}

/// Chooses among the proofs. The default takes all.
#[derive(Clone, Copy, Default)]
pub(crate) struct Filter {
    model: Option<Digest>,
    reference: Option<Digest>,
}

impl Filter {
    pub(crate) fn new(model: Option<Digest>, reference: Option<&str>) -> Self {
        Self { model, reference: reference.map(|text| job_file::hash_of(Some(text))) }
    }

    pub(crate) fn takes_all(self) -> bool {
        self.model.is_none() && self.reference.is_none()
    }

    pub(crate) fn takes(self, proof: &Listed) -> bool {
        self.model.is_none_or(|model| model == proof.model)
            && self.reference.is_none_or(|reference| reference == proof.reference)
    }
}

impl ProofStore {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, memory: Mutex::new(Recent::new(MEMORY_BYTES_MAX)) }
    }

    /// Keeps the last response to each request. An earlier one, after which the request was resubmitted,
    /// would be a second copy of the text under an id that the caller never learns.
    pub(super) fn add(
        &self,
        order: &OrderResult,
        requests: &[Request],
        retention: Retention,
    ) -> Result<()> {
        for result in order.results() {
            let job = result.job();
            let mut last =
                order.answers().zip(requests).filter(|(it, _)| it.job() == job).peekable();
            // A retry must not make a file last longer.
            if last.peek().is_none() || !self.of_job(job).is_empty() {
                continue;
            }
            let mut parts = vec![Default::default(); result.answers().len()];
            for (answer, request) in last {
                let reference = job_file::hash_of(request.reference.as_deref());
                parts[answer.index() as usize] = (answer.proof()?.request_part(), reference);
            }
            let (model, shared) =
                (result.statement().model_root, result.proven().proof().job_part());
            self.write(Item::Job(job), job_file::create(model, shared, parts), retention)?;
        }
        Ok(())
    }

    /// Notes the requests of a call that is about to be answered.
    pub(super) fn add_call(&self, ids: &[RequestId], retention: Retention) -> Result<()> {
        // The caller learns the ids only now, however long ago the jobs have ended.
        for id in ids {
            lock(&self.memory).renew(&Item::Job(id.job), palisade_clock::file_time());
        }
        if ids.len() == 1 {
            return Ok(());
        }
        let lines: Vec<String> = ids.iter().map(RequestId::to_string).collect();
        self.write(Item::Call(ids[0]), lines.join("\n").into_bytes(), retention)
    }

    pub(crate) fn get(&self, id: RequestId) -> Result<Option<Proof>> {
        let bytes = self.open(id.job, |file, _| file.proof(id.index))?.flatten();
        bytes.map(|bytes| Proof::parse(&bytes).map_err(not_proven)).transpose()
    }

    /// The proofs of a job, by their index. A file that cannot be read has none.
    pub(crate) fn of_job(&self, job: JobId) -> Vec<Listed> {
        let listed = self.open(job, |file, created| {
            let model = file.model;
            let listed = |(index, job_file::Entry { length, reference, .. })| {
                let bytes = usize::try_from(length).map_err(io::Error::other)?;
                Ok(Listed { created, id: RequestId { job, index }, bytes, model, reference })
            };
            file.requests().map(listed).collect()
        });
        listed.ok().flatten().unwrap_or_default()
    }

    /// The proofs of the call that began with this request, in the caller's order.
    pub(crate) fn of_call(&self, first: RequestId) -> Result<Vec<Listed>> {
        let in_memory = lock(&self.memory).get(&Item::Call(first)).map(|(_, ids)| ids.clone());
        let lines = in_memory.or(read_if_present(&self.path(Item::Call(first)))?);
        let (lines, mut jobs) =
            (lines.unwrap_or_else(|| first.to_string().into()), BTreeMap::new());
        let find = |id: RequestId| {
            let kept = jobs.entry(id.job).or_insert_with(|| self.of_job(id.job));
            kept.binary_search_by_key(&id, |proof| proof.id).ok().map(|at| kept[at])
        };
        Ok(String::from_utf8_lossy(&lines)
            .lines()
            .filter_map(RequestId::parse)
            .filter_map(find)
            .collect())
    }

    /// Each job that has a proof, with the time when it was stored.
    pub(crate) fn jobs(&self) -> impl Iterator<Item = (SystemTime, JobId)> {
        let memory = lock(&self.memory);
        let in_memory = memory.times().filter_map(|(_, item)| match item {
            Item::Job(job) => Some((memory.get(item)?.0, *job)),
            Item::Call(_) => None,
        });
        let on_disk = files_in(&self.dir).filter_map(|path| {
            let job = path.file_name()?.to_str()?.parse().ok()?;
            Some((path.metadata().ok()?.modified().ok()?, job))
        });
        on_disk.chain(in_memory.collect::<Vec<_>>())
    }

    /// Erases one request. The job's file goes with its last one.
    pub(crate) fn delete(&self, id: RequestId) -> Result<()> {
        let path = self.path(Item::Job(id.job));
        let on_disk = if_present(&path, File::open(&path))?;
        let left = self.open(id.job, |file, created| {
            file.erase(id.index)?;
            // The file's time decides when the other requests expire.
            on_disk.iter().try_for_each(|file| file.set_modified(created))?;
            Ok(file.requests().count())
        })?;
        on_disk.iter().try_for_each(File::sync_all).map_err(|error| failed(&path, &error))?;
        if left == Some(0) {
            lock(&self.memory).remove(&Item::Job(id.job));
            remove_if_present(&path)?;
        }
        Ok(())
    }

    /// Drops what has expired in memory.
    pub(super) fn sweep(&self, now: SystemTime) {
        lock(&self.memory).remove_older_than(MEMORY_AGE_MAX, now);
    }

    fn path(&self, item: Item) -> PathBuf {
        self.dir.join(match item {
            Item::Job(job) => job.to_string(),
            Item::Call(first) => format!("{first}.ids"),
        })
    }

    /// Gives `action` the file of a job and the time of its creation; `None` if there is none.
    fn open<T>(
        &self,
        job: JobId,
        action: impl FnOnce(&mut JobFile<'_>, SystemTime) -> io::Result<T>,
    ) -> Result<Option<T>> {
        let (path, mut memory) = (self.path(Item::Job(job)), lock(&self.memory));
        let open = || {
            if let Some((created, bytes)) = memory.get_mut(&Item::Job(job)) {
                return action(&mut JobFile::open(&mut Cursor::new(bytes))?, *created);
            }
            let mut file = File::options().read(true).write(true).open(&path)?;
            let created = file.metadata()?.modified()?;
            action(&mut JobFile::open(&mut file)?, created)
        };
        if_present(&path, open())
    }

    fn write(&self, item: Item, mut bytes: Vec<u8>, retention: Retention) -> Result<()> {
        if retention == Retention::Disk {
            return write_private(&self.path(item), &bytes);
        }
        bytes.shrink_to_fit();
        let (length, now) = (bytes.len(), palisade_clock::file_time());
        lock(&self.memory).insert(item, (now, bytes), length, now);
        Ok(())
    }
}
