//! Access to the inputs of jobs, whether they are in memory or on disk.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use palisade_ledger::State;
use palisade_ledger::jobs::{JobPhase, SeatState};
use palisade_net::BlobChunk;
use palisade_protocol::codec::decode_canonical;
use palisade_protocol::digest::{Address, JobId, ValidatorId};
use palisade_protocol::job::JobSpec;
use palisade_protocol::limits::SMALL_INPUT_BYTES_MAX;
use palisade_protocol::manifest::{CHUNK_BYTES, FileDigest, InputManifest};
use palisade_storage::blobs::{BlobClass, FileChunk};
use palisade_storage::handle::StorageHandle;
use palisade_storage::input_files::InputSubmission;
use parking_lot::{Mutex, MutexGuard};
use thiserror::Error;

use super::held_inputs::{HeldInputs, InputJobStatus};

const _: () = assert!(SMALL_INPUT_BYTES_MAX <= CHUNK_BYTES);

/// Why bytes are not the small input of a job.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SmallInputError {
    #[error("manifest and input have {0} bytes, at most {SMALL_INPUT_BYTES_MAX} allowed")]
    TooLong(usize),
    #[error("input manifest: {0}")]
    Manifest(String),
    #[error("manifest or input are not those that the job names")]
    NotOfJob,
    #[error("the job's input_proof is not that of its client and this input")]
    Proof,
}

/// The encoded manifest and the bundle of an input that is kept in memory.
pub(crate) struct SmallInput {
    pub(crate) manifest: Vec<u8>,
    pub(crate) bundle: Vec<u8>,
}

/// Omits the input, which is private.
impl fmt::Debug for SmallInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SmallInput").finish_non_exhaustive()
    }
}

impl SmallInput {
    pub(crate) const fn bytes(&self) -> usize {
        self.manifest.len() + self.bundle.len()
    }

    /// Checks that this is the input of a job, and that its client had it.
    pub(crate) fn check(&self, client: &Address, spec: &JobSpec) -> Result<(), SmallInputError> {
        if self.bytes() > SMALL_INPUT_BYTES_MAX {
            return Err(SmallInputError::TooLong(self.bytes()));
        }
        let manifest: InputManifest = decode_canonical(&self.manifest)
            .map_err(|error| SmallInputError::Manifest(error.to_string()))?;
        manifest.check().map_err(|error| SmallInputError::Manifest(error.to_string()))?;
        if manifest.reference() != spec.input || manifest.bundle != FileDigest::of(&self.bundle) {
            return Err(SmallInputError::NotOfJob);
        }
        spec.proves_input(client, &self.bundle).then_some(()).ok_or(SmallInputError::Proof)
    }
}

/// The status of a job for the node of validator `own`.
pub(crate) fn job_status(state: &State, job: &JobId, own: Option<ValidatorId>) -> InputJobStatus {
    let Some(head) = state.jobs.get(job) else { return InputJobStatus::Unknown };
    match head.phase {
        JobPhase::Queued => InputJobStatus::Queued,
        JobPhase::Running => {
            let seat = own.and_then(|own| head.seat(&own));
            InputJobStatus::Running {
                has_seat: seat.is_some_and(|it| it.state != SeatState::Dropped),
            }
        }
        _ => InputJobStatus::Decided,
    }
}

/// The inputs that this node has. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct SharedInputs {
    held: Arc<Mutex<HeldInputs>>,
    /// Jobs of this node's clients that the thread which saves inputs has not seen yet.
    accepted: Arc<Mutex<Vec<(JobId, InputSubmission)>>>,
    /// Unfinished jobs of this node's clients whose input is on disk.
    uploaded: Arc<Mutex<BTreeSet<JobId>>>,
    /// For running jobs whose input was loaded, whether it matches their proof of possession.
    proven: Arc<Mutex<BTreeMap<JobId, bool>>>,
}

impl SharedInputs {
    /// Whether the input of a job is in memory.
    #[must_use]
    pub fn holds(&self, job: &JobId) -> bool {
        self.small(job).is_some()
    }

    /// Whether this node has the input of a job that has not started in `state`.
    pub(crate) fn awaits_start(&self, state: &State, job: &JobId) -> bool {
        matches!(job_status(state, job, None), InputJobStatus::Unknown | InputJobStatus::Queued)
            && (self.holds(job) || self.uploaded.lock().contains(job))
    }

    pub(super) fn note_uploaded(&self, job: JobId) {
        self.uploaded.lock().insert(job);
    }

    pub(super) fn retain_uploaded(&self, is_unfinished: impl FnMut(&JobId) -> bool) {
        self.uploaded.lock().retain(is_unfinished);
    }

    /// Returns manifest and bundle of a job's input. Blocks if they are on disk.
    #[must_use]
    pub fn load(
        &self,
        storage: &StorageHandle,
        job: &JobId,
        spec: &JobSpec,
    ) -> Option<(InputManifest, Vec<u8>)> {
        if let Some(input) = self.small(job) {
            return Some((decode_canonical(&input.manifest).ok()?, input.bundle.clone()));
        }
        let blobs = storage.blobs();
        let root = spec.input_root();
        let manifest = decode_canonical(&blobs.manifest(BlobClass::Input, root).ok()?).ok()?;
        Some((manifest, blobs.file(BlobClass::Input, root).ok()?))
    }

    /// Records whether a job's proof of possession matches the input that [`Self::load`] returned.
    pub(crate) fn note_proof(&self, job: JobId, is_proven: bool) {
        self.proven.lock().insert(job, is_proven);
    }

    /// Whether this node has verified a job's proof of possession.
    pub(crate) fn is_proven(&self, job: &JobId) -> bool {
        self.holds(job) || self.proven.lock().get(job) == Some(&true)
    }

    pub(crate) fn small(&self, job: &JobId) -> Option<Arc<SmallInput>> {
        self.held().get(job)
    }

    /// Notes that a client relies on this node for a held input.
    pub(crate) fn note_accepted(&self, job: JobId, submission: InputSubmission) {
        self.accepted.lock().push((job, submission));
    }

    pub(super) fn take_accepted(&self) -> Vec<(JobId, InputSubmission)> {
        std::mem::take(&mut self.accepted.lock())
    }

    pub(crate) fn held(&self) -> MutexGuard<'_, HeldInputs> {
        self.held.lock()
    }

    /// Drops what the node of validator `own` does not need in this state.
    pub(crate) fn retain(&self, state: &State, own: Option<ValidatorId>) {
        self.held().retain(state.height(), |job| job_status(state, job, own));
        self.proven
            .lock()
            .retain(|job, _| matches!(job_status(state, job, own), InputJobStatus::Running { .. }));
    }

    /// Reads a piece of an input for a seat ([`palisade_net::BlobRequest::input`]). Anybody can name the root
    /// of another client's input, so the job must prove that its client had the bundle. Blocks.
    pub(crate) fn piece(
        &self,
        storage: &StorageHandle,
        state: &State,
        job: &JobId,
        piece: u64,
    ) -> Option<BlobChunk> {
        let whole = |bytes: Vec<u8>| Some(BlobChunk { size: bytes.len() as u64, bytes });
        if let Some(input) = self.small(job) {
            return match piece {
                0 => whole(input.manifest.clone()),
                1 => whole(input.bundle.clone()),
                _ => None,
            };
        }
        let client = state.jobs.get(job)?.client;
        let spec = &state.requests.get(job)?.spec;
        let checked = self.proven.lock().get(job).copied();
        let is_proven = checked.or_else(|| {
            let is_proven = spec.proves_input(&client, &self.load(storage, job, spec)?.1);
            self.note_proof(*job, is_proven);
            Some(is_proven)
        });
        if is_proven != Some(true) {
            return None;
        }
        let blobs = storage.blobs();
        let root = spec.input_root();
        let Some(chunk) = piece.checked_sub(1) else {
            return whole(blobs.manifest(BlobClass::Input, root).ok()?);
        };
        let offset = chunk.checked_mul(CHUNK_BYTES as u64)?;
        let FileChunk { size, bytes } = blobs.chunk(BlobClass::Input, root, offset).ok()?;
        Some(BlobChunk { size, bytes })
    }
}
