//! Interface to the engine that runs models for committee seats.
//!
//! A seat is this validator's place in a job's committee. A slot runs one model at a time on its
//! own thread (`slots`). The execution actor requests the runs, and `sandboxed` performs them.

mod run_limits;
pub mod sandboxed;
pub(crate) mod slots;

use std::fmt;

use protocol::digest::Digest;
use protocol::job::{DeclineReason, Outcome};
use protocol::manifest::{InputManifest, ModelManifest};
use protocol::units::Fuel;
use sandbox::CancelToken;

use crate::execution::workflow::RunOrder;
use crate::seat::SeatResult;

/// A [`RunOrder`] with its model and input. The files match the hashes in their manifests.
#[derive(Clone, Debug)]
pub struct SeatWork {
    pub order: RunOrder,
    pub model: ModelManifest,
    pub input: InputManifest,
    pub model_file: Vec<u8>,
    /// The encoded input tensors.
    pub bundle: Vec<u8>,
}

/// Result and resource usage of a run.
#[derive(Clone, Debug)]
pub struct RunEnd {
    /// The result to commit to, or the reason to decline the seat.
    pub result: Result<SeatResult, DeclineReason>,
    /// Label in metrics: how the sandboxed process ended.
    pub outcome: &'static str,
    /// Name of the sandbox tier (level of isolation); empty if no process was started.
    pub tier: String,
    pub wall_seconds: f64,
    /// Time from the request to the sandbox until the sandboxed program starts.
    pub setup_seconds: f64,
    pub peak_memory_bytes: u64,
}

impl RunEnd {
    /// The end of a run that was not started because the job is invalid. The seat commits to
    /// `outcome`, which must be a failure, with the error code 0.
    #[must_use]
    pub fn job_failed(outcome: Outcome) -> Self {
        let result = SeatResult {
            outcome,
            result_root: outcome.root(0).unwrap_or(Digest::ZERO),
            fuel: Fuel(0),
            output: Vec::new(),
            code: 0,
        };
        // Labelled "exited" like a normal run, because the alert on killed runs counts all other labels.
        Self::without_run(Ok(result), "exited")
    }

    /// The end of a run that failed because of this host. The seat is declined, and `outcome` is
    /// the label in metrics.
    #[must_use]
    pub const fn declined(reason: DeclineReason, outcome: &'static str) -> Self {
        Self::without_run(Err(reason), outcome)
    }

    const fn without_run(result: Result<SeatResult, DeclineReason>, outcome: &'static str) -> Self {
        Self {
            result,
            outcome,
            tier: String::new(),
            wall_seconds: 0.0,
            setup_seconds: 0.0,
            peak_memory_bytes: 0,
        }
    }
}

/// Runs one model at a time, always on the thread that created it.
pub trait RunSlot {
    /// Blocks until the run has ended or is cancelled.
    fn run(&mut self, work: &SeatWork, cancel: &CancelToken) -> RunEnd;
}

/// Creates the slots in which models run.
pub trait Engine: Send + Sync + fmt::Debug + 'static {
    /// Number of slots; zero if this host cannot run models.
    fn slots(&self) -> usize;

    /// Creates a slot. Called on the slot's own thread, because the sandbox launcher dies with the thread
    /// that started it.
    ///
    /// # Errors
    /// The reason, as text; seats are declined then.
    fn slot(&self, index: u32) -> Result<Box<dyn RunSlot>, String>;

    /// Name of the sandbox tier, for status output.
    fn tier(&self) -> String;
}

/// Engine of a host whose sandbox could not be opened. It has no slots and runs no models.
#[derive(Clone, Debug)]
pub struct ClosedEngine {
    pub reason: String,
}

impl Engine for ClosedEngine {
    fn slots(&self) -> usize {
        0
    }

    fn slot(&self, _: u32) -> Result<Box<dyn RunSlot>, String> {
        Err(self.reason.clone())
    }

    fn tier(&self) -> String {
        format!("closed: {}", self.reason)
    }
}
