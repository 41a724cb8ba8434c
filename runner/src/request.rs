//! The task of a runner process. The node writes it, canonically encoded, to a file that the runner
//! inherits.

use bincode::{Decode, Encode};
use protocol::codec::Canonical;
use protocol::digest::JobId;
use protocol::limits::{OUTPUT_NAME_BYTES_MAX, OUTPUTS_MAX};
use protocol::manifest::{InputManifest, MANIFEST_BYTES_MAX, ModelManifest};
use protocol::units::Fuel;

/// Maximal length of a task: two manifests, the output names with a length prefix of 8 bytes each,
/// and 256 bytes for the remaining fields.
pub(crate) const TASK_BYTES_MAX: usize =
    2 * MANIFEST_BYTES_MAX + OUTPUTS_MAX * (OUTPUT_NAME_BYTES_MAX + 8) + 256;

/// The manifests of a model and its input, and the limits of the run. The model file and the input
/// data are passed as separate files.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct RunRequest {
    /// Enters the trace and the output salt. Any value will do for a run outside the chain.
    pub job: JobId,
    pub model: ModelManifest,
    pub input: InputManifest,
    /// Names of the requested outputs. If empty, all outputs in the order of the manifest.
    pub outputs: Vec<String>,
    pub fuel_limit: Fuel,
    /// Maximal length of the encoded outputs.
    pub out_bytes: u64,
    /// Maximal memory for the tensors of the model at one time.
    pub mem_bytes: u64,
}

/// The task of a runner process. Each process performs one task and exits.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum RunnerTask {
    /// Run a model on an input.
    Run(Box<RunRequest>),
    /// Run the [`conformance`](crate::conformance) vectors.
    CheckConformance,
}

impl Canonical for RunnerTask {
    const BYTES_MAX: usize = TASK_BYTES_MAX;
}
