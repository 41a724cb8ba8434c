//! The thread that saves the small inputs of this node's clients if their jobs take long, so that a
//! restart does not lose them. A job that ends within a second never causes a write.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use ledger::State;
use protocol::digest::JobId;
use storage::input_files::{InputFiles, SavedInput, Submission};

use super::held_inputs::{InputSource, JobStatus};
use super::inputs::{Inputs, SmallInput, job_status};
use crate::audit::AuditTrail;

/// An input is saved in the second round that sees it.
const ROUND: Duration = Duration::from_secs(1);

/// The running thread. Dropping it saves all unsaved inputs, and waits for that.
#[derive(Debug)]
pub(crate) struct InputSaver {
    stop: SyncSender<()>,
    thread: Option<JoinHandle<()>>,
}

impl InputSaver {
    /// Loads the saved inputs into `inputs`, and starts the thread.
    pub(crate) fn start(
        disk: InputFiles,
        inputs: Inputs,
        audit: AuditTrail,
        state: &State,
    ) -> io::Result<Self> {
        let (jobs, files) = Default::default();
        let mut saved = Saved { disk, inputs, audit, jobs, files, next_file: 0 };
        saved.load(state);
        let (stop, stopped) = sync_channel(1);
        let thread = Builder::new().name("saved-inputs".into()).spawn(move || {
            while stopped.recv_timeout(ROUND) == Err(RecvTimeoutError::Timeout) {
                saved.round(false);
            }
            saved.round(true);
        })?;
        Ok(Self { stop, thread: Some(thread) })
    }
}

impl Drop for InputSaver {
    fn drop(&mut self) {
        let _ended = self.stop.send(());
        let _panicked = self.thread.take().map(JoinHandle::join);
    }
}

struct Job {
    submission: Submission,
    /// The file that has its input, and the length of the input there.
    place: Option<(u64, usize)>,
}

struct Saved {
    disk: InputFiles,
    inputs: Inputs,
    audit: AuditTrail,
    /// The jobs whose input was held in the last round.
    jobs: BTreeMap<JobId, Job>,
    /// The inputs in each file with their lengths, whether they are still held or not.
    files: BTreeMap<u64, Vec<(JobId, usize)>>,
    next_file: u64,
}

impl Saved {
    /// A node that starts behind does not know the job yet, but is then also below `valid_until`.
    /// Only heights end an input, so it is kept however long the node takes to catch up.
    fn load(&mut self, state: &State) {
        for number in self.disk.list() {
            self.next_file = number.saturating_add(1);
            let saved = self.disk.read(number).unwrap_or_else(|| {
                tracing::warn!(number, "saved_inputs_damaged");
                Vec::new()
            });
            let file = self.files.entry(number).or_default();
            for input in saved {
                let (bytes, SavedInput { submission, manifest, bundle }) = (input.bytes(), input);
                let Submission { client, nonce, ref spec, valid_until } = submission;
                let job = spec.job_id(&state.chain_id(), &client, nonce);
                file.push((job, bytes));
                let is_needed = match job_status(state, &job, None) {
                    JobStatus::Unknown => state.height() < valid_until,
                    status => status != JobStatus::Decided,
                };
                let (input, source) =
                    (Arc::new(SmallInput { manifest, bundle }), InputSource::Client(client));
                if is_needed
                    && input.check(&client, spec).is_ok()
                    && self.inputs.held().insert(job, input, source, valid_until).is_ok()
                {
                    self.jobs.insert(job, Job { submission, place: Some((number, bytes)) });
                }
            }
        }
    }

    fn round(&mut self, is_last: bool) {
        if is_last {
            self.add_accepted();
        }
        self.jobs.retain(|job, _| self.inputs.holds(job));
        if let Err(error) = self.save() {
            tracing::warn!(%error, "inputs_not_saved");
        }
        let in_use = self.bytes_in_use();
        let unused = |number: &u64| !in_use.contains_key(number) && self.disk.delete(*number);
        let deleted = self.files.extract_if(.., |number, _| unused(number));
        let jobs = deleted.flat_map(|(_, file)| file).map(|(job, _)| job);
        let gone = jobs.filter(|job| !self.jobs.contains_key(job));
        self.audit.inputs_deleted(gone.map(|job| job.to_string()).collect());
        self.add_accepted();
    }

    /// A job that was signed again with a later expiry is saved again.
    fn add_accepted(&mut self) {
        for (job, submission) in self.inputs.take_accepted() {
            let known = self.jobs.get(&job).map(|known| known.submission.valid_until);
            if known < Some(submission.valid_until) {
                self.jobs.insert(job, Job { submission, place: None });
            }
        }
    }

    fn bytes_in_use(&self) -> BTreeMap<u64, usize> {
        let mut in_use = BTreeMap::new();
        for (number, bytes) in self.jobs.values().filter_map(|job| job.place) {
            *in_use.entry(number).or_default() += bytes;
        }
        in_use
    }

    /// Writes the unsaved inputs, and those in files that are less than a quarter in use: otherwise
    /// a few jobs that wait long could keep any amount of data on the disk.
    fn save(&mut self) -> io::Result<()> {
        let mut sparse = self.bytes_in_use();
        sparse.retain(|number, in_use| {
            let file = self.files.get(number).into_iter().flatten();
            *in_use * 4 < file.map(|(_, bytes)| bytes).sum()
        });
        let mut due = (self.jobs.iter_mut())
            .filter(|(_, job)| job.place.is_none_or(|(number, _)| sparse.contains_key(&number)))
            .filter_map(|(id, job)| Some((*id, job, self.inputs.small(id)?)))
            .peekable();
        while due.peek().is_some() {
            let (number, mut written) = (self.next_file, Vec::new());
            self.next_file = number.saturating_add(1);
            // Listed first, so that a partly written file is deleted.
            let file = self.files.entry(number).or_default();
            let inputs = due.by_ref().map(|(id, job, input)| {
                let (manifest, bundle) = (input.manifest.clone(), input.bundle.clone());
                let input = SavedInput { submission: job.submission.clone(), manifest, bundle };
                written.push((id, job, input.bytes()));
                input
            });
            self.disk.write(number, inputs)?;
            for (id, job, bytes) in written {
                job.place = Some((number, bytes));
                file.push((id, bytes));
            }
        }
        Ok(())
    }
}
