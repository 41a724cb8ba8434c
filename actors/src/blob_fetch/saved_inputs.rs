//! The thread that saves the small inputs of this node's clients if their jobs take long, so that a
//! restart does not lose them. A job that ends within a second never causes a write.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use palisade_ledger::State;
use palisade_protocol::digest::JobId;
use palisade_storage::input_files::{InputExtent, InputFiles, InputSubmission, SavedInput};

use super::held_inputs::{InputJobStatus, InputSource};
use super::inputs::{SharedInputs, SmallInput, job_status};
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
        inputs: SharedInputs,
        audit: AuditTrail,
        state: &State,
    ) -> io::Result<Self> {
        let mut saved = SavedInputs::new(disk, inputs);
        saved.load(state);
        let (stop, stopped) = sync_channel(1);
        let thread = Builder::new().name("saved-inputs".into()).spawn(move || {
            while stopped.recv_timeout(ROUND) == Err(RecvTimeoutError::Timeout) {
                audit.inputs_deleted(saved.round());
            }
            saved.add_accepted();
            audit.inputs_deleted(saved.round());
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

struct SavedJob {
    submission: InputSubmission,
    /// The file that has its input.
    file: Option<u64>,
}

#[derive(Default)]
struct InputFileUsage {
    /// Length of all inputs that it ever had.
    bytes: usize,
    /// The inputs that are not erased yet.
    copies: Vec<(JobId, InputExtent)>,
}

impl InputFileUsage {
    fn is_sparse(&self) -> bool {
        self.copies.iter().map(|(_, extent)| extent.bytes).sum::<usize>() * 4 < self.bytes
    }
}

struct SavedInputs {
    disk: InputFiles,
    inputs: SharedInputs,
    /// The jobs whose input was held in the last round.
    jobs: BTreeMap<JobId, SavedJob>,
    files: BTreeMap<u64, InputFileUsage>,
    next_file: u64,
    /// Whether the last round could not save its inputs.
    has_failed: bool,
}

impl SavedInputs {
    fn new(disk: InputFiles, inputs: SharedInputs) -> Self {
        let (jobs, files) = Default::default();
        Self { disk, inputs, jobs, files, next_file: 0, has_failed: false }
    }

    /// A node that starts behind does not know the job yet, but is then also below `valid_until`.
    /// Only heights end an input, so it is kept however long the node takes to catch up.
    fn load(&mut self, state: &State) {
        for number in self.disk.list() {
            self.next_file = number.saturating_add(1);
            let records = self.disk.read(number).unwrap_or_else(|error| {
                tracing::warn!(number, %error, "saved_inputs_not_read");
                Vec::new()
            });
            let file = self.files.entry(number).or_default();
            for (extent, input) in records {
                file.bytes += extent.bytes;
                let Some(SavedInput { submission, manifest, bundle }) = input else { continue };
                let InputSubmission { client, nonce, ref spec, valid_until } = submission;
                let job = spec.job_id(&state.chain_id(), &client, nonce);
                file.copies.push((job, extent));
                let is_needed = match job_status(state, &job, None) {
                    InputJobStatus::Unknown => state.height() < valid_until,
                    status => status != InputJobStatus::Decided,
                };
                let input = Arc::new(SmallInput { manifest, bundle });
                let source = InputSource::Client(client);
                if is_needed && input.check(&client, spec).is_ok() {
                    self.inputs.held().insert_promised(job, input, source, valid_until);
                    self.jobs.insert(job, SavedJob { submission, file: Some(number) });
                }
            }
        }
    }

    /// Returns the jobs whose inputs it has deleted.
    fn round(&mut self) -> Vec<String> {
        self.jobs.retain(|job, _| self.inputs.holds(job));
        let outcome = self.save();
        if !self.has_failed
            && let Err(error) = &outcome
        {
            tracing::warn!(%error, "inputs_not_saved");
        }
        self.has_failed = outcome.is_err();
        let deleted = self.remove_obsolete();
        self.add_accepted();
        deleted
    }

    /// A job that was signed again with a later expiry is saved again.
    fn add_accepted(&mut self) {
        for (job, submission) in self.inputs.take_accepted() {
            let known = self.jobs.get(&job).map(|known| known.submission.valid_until);
            if known < Some(submission.valid_until) {
                self.jobs.insert(job, SavedJob { submission, file: None });
            }
        }
    }

    /// Removes the inputs that are no longer held, and the older copies of the others. Returns the
    /// jobs of the former.
    fn remove_obsolete(&mut self) -> Vec<String> {
        let jobs = &self.jobs;
        let mut deleted = Vec::new();
        self.files.retain(|number, file| {
            let is_needed = |(job, _): &(JobId, InputExtent)| {
                jobs.get(job).is_some_and(|job| job.file.is_none_or(|newest| newest == *number))
            };
            let (needed, obsolete): (Vec<_>, Vec<_>) =
                file.copies.iter().copied().partition(is_needed);
            let is_removed = if needed.is_empty() {
                self.disk.delete(*number)
            } else {
                self.disk.erase(*number, obsolete.iter().map(|(_, extent)| *extent))
            };
            if is_removed {
                let gone = obsolete.iter().filter(|(job, _)| !jobs.contains_key(job));
                deleted.extend(gone.map(|(job, _)| job.to_string()));
                file.copies = needed;
            }
            !is_removed || !file.copies.is_empty()
        });
        deleted
    }

    /// Writes the unsaved inputs, and those in files that are less than a quarter in use: otherwise
    /// a few jobs that wait long could keep any amount of the disk in use.
    fn save(&mut self) -> io::Result<()> {
        let sparse = self.files.iter().filter(|(_, file)| file.is_sparse());
        let sparse: BTreeSet<u64> = sparse.map(|(number, _)| *number).collect();
        let mut due = (self.jobs.iter_mut())
            .filter(|(_, job)| job.file.is_none_or(|number| sparse.contains(&number)))
            .filter_map(|(id, job)| Some((*id, job, self.inputs.small(id)?)))
            .peekable();
        while due.peek().is_some() {
            let number = self.next_file;
            let mut written = Vec::new();
            self.next_file = number.saturating_add(1);
            // Listed first, so that a partly written file is deleted.
            let file = self.files.entry(number).or_default();
            let inputs = due.by_ref().map(|(id, job, input)| {
                let manifest = input.manifest.clone();
                let bundle = input.bundle.clone();
                let input = SavedInput { submission: job.submission.clone(), manifest, bundle };
                written.push((id, job));
                input
            });
            let extents = self.disk.write(number, inputs)?;
            for ((id, job), extent) in written.into_iter().zip(extents) {
                job.file = Some(number);
                file.bytes += extent.bytes;
                file.copies.push((id, extent));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use palisade_protocol::digest::{Address, Digest};
    use palisade_protocol::job::{JobParams, JobSpec};
    use palisade_protocol::manifest::ManifestRef;
    use palisade_protocol::units::{Amount, ByteLen, Fuel, Height};

    use super::*;

    fn job(number: u8) -> JobId {
        JobId(Digest([number; 32]))
    }

    /// Holds the inputs of jobs 1 to 5. Each consists of the number of its job.
    fn five_inputs(dir: &Path, reserve: ByteLen) -> SavedInputs {
        let mut saved =
            SavedInputs::new(InputFiles::new(dir.to_owned(), reserve), SharedInputs::default());
        let client = Address([0; 20]);
        let file = ManifestRef::new(1, Digest::ZERO);
        let spec = JobSpec {
            model: file,
            engine: 1,
            input: file,
            input_proof: Digest::ZERO,
            params: JobParams::default(),
            fuel_limit: Fuel(1),
            priority_fee: Amount::ZERO,
            max_price: Amount(1),
            expiry: Height(9),
            listing: None,
        };
        let submission = InputSubmission { client, nonce: 0, spec, valid_until: Height(9) };
        for number in 1..=5 {
            let input = Arc::new(SmallInput { manifest: Vec::new(), bundle: vec![number; 16] });
            let source = InputSource::Client(client);
            saved.inputs.held().insert(job(number), input, source, Height(9)).unwrap();
            saved.inputs.note_accepted(job(number), submission.clone());
        }
        saved.add_accepted();
        saved
    }

    /// The inputs whose bytes are in a file.
    fn on_disk(dir: &Path) -> Vec<u8> {
        let read = |entry: io::Result<std::fs::DirEntry>| std::fs::read(entry?.path());
        let files = std::fs::read_dir(dir).unwrap().flat_map(|entry| read(entry).unwrap());
        let bytes: Vec<u8> = files.collect();
        (1..=5).filter(|number| bytes.windows(16).any(|part| part == [*number; 16])).collect()
    }

    #[test]
    fn a_saved_input_is_erased_without_waiting_for_the_others_in_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let mut saved = five_inputs(dir.path(), ByteLen::ZERO);
        assert!(saved.round().is_empty());
        let mut held = vec![1, 2, 3, 4, 5];
        for (ended, files) in [(2, &[0][..]), (5, &[0]), (1, &[0]), (3, &[1]), (4, &[])] {
            let status = |id: &JobId| {
                if *id == job(ended) { InputJobStatus::Decided } else { InputJobStatus::Queued }
            };
            saved.inputs.held().retain(Height(1), status);
            held.retain(|number| *number != ended);
            assert_eq!(saved.round(), [job(ended).to_string()]);
            assert_eq!(on_disk(dir.path()), held);
            // This round moves the last input of a sparse file, which is no deletion.
            assert!(saved.round().is_empty());
            assert_eq!(saved.disk.list(), files);
            let records = files.iter().flat_map(|number| saved.disk.read(*number).unwrap());
            let readable = records.filter_map(|(_, input)| Some(input?.bundle[0]));
            assert_eq!(readable.collect::<Vec<_>>(), held);
        }
    }

    #[test]
    fn saved_inputs_do_not_take_the_disk_reserve() {
        let dir = tempfile::tempdir().unwrap();
        let mut saved =
            five_inputs(dir.path(), palisade_storage::disk::space(dir.path()).unwrap().size);
        assert!(saved.round().is_empty());
        assert!(saved.disk.list().is_empty() && saved.inputs.holds(&job(1)));
        saved.disk = InputFiles::new(dir.path().to_owned(), ByteLen::ZERO);
        saved.round();
        assert_eq!(on_disk(dir.path()), [1, 2, 3, 4, 5]);
    }
}
