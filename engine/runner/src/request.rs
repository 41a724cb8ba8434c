//! The task of a runner process. The node writes it, canonically encoded, to a file that the runner
//! inherits.

use bincode::{Decode, Encode};
use palisade_protocol::codec::Canonical;
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::engine::{ENGINE_PROTOCOL, THREADS_MAX};
use palisade_protocol::manifest::{
    FileDigest, INPUT_MANIFEST_BYTES_MAX, InputManifest, MANIFEST_BYTES_MAX, MANIFEST_VERSION,
    ModelManifest,
};
use palisade_protocol::statement::JobLimits;

/// Maximal length of a task: two manifests, and 256 bytes for the remaining fields.
pub(crate) const TASK_BYTES_MAX: usize = MANIFEST_BYTES_MAX + INPUT_MANIFEST_BYTES_MAX + 256;

/// The threads of a run on a client's machine: one for each core, within the sandbox's limit.
#[must_use]
pub fn local_threads() -> u16 {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    u16::try_from(cores).unwrap_or(u16::MAX).min(THREADS_MAX)
}

/// The manifests of a model and its input, and the limits of the run. The loaded model and the input
/// data are passed as separate files.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RunRequest {
    /// Enters the trace and the salts. Any value will do for a run outside the chain.
    pub job: JobId,
    pub model: ModelManifest,
    pub input: InputManifest,
    pub limits: JobLimits,
    /// The protocol of the job's chain, whose rules the run follows.
    pub protocol: u32,
    /// Threads of the run, which change neither results nor fuel.
    pub threads: u16,
    /// The memory that this host has for the run. It decides only how many requests run at once.
    pub host_memory_bytes: u64,
}

impl RunRequest {
    /// For a run on a client's machine.
    #[must_use]
    pub fn local(model: &ModelManifest, bundle: &[u8], limits: JobLimits) -> Self {
        let input = InputManifest { version: MANIFEST_VERSION, bundle: FileDigest::of(bundle) };
        Self {
            job: JobId::ZERO,
            model: model.clone(),
            input,
            limits,
            protocol: ENGINE_PROTOCOL,
            threads: local_threads(),
            host_memory_bytes: limits.memory_bytes,
        }
    }
}

/// The task of a runner process. Each process performs one task and exits.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum RunnerTask {
    /// Run a model on an input.
    Run(Box<RunRequest>),
    /// Run the [`conformance`](crate::conformance) vectors.
    CheckConformance,
    /// Run a fixed model, whose time the caller measures.
    MeasureSpeed,
    /// Report the [`TextFacts`](crate::report::TextFacts) of a loaded model, for its import.
    InspectText,
}

impl Canonical for RunnerTask {
    const BYTES_MAX: usize = TASK_BYTES_MAX;
}

/// The task of a loader process, which gets the file on standard input.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct LoadRequest {
    pub file_bytes: u64,
    pub sha256: Digest,
}

impl LoadRequest {
    /// The request to load the file of this manifest.
    #[must_use]
    pub fn of(model: &ModelManifest) -> Self {
        Self { file_bytes: model.file.size, sha256: model.file.sha256 }
    }
}

impl Canonical for LoadRequest {
    const BYTES_MAX: usize = 40;
}
