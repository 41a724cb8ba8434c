//! Interface to the engine that runs the models of this validator's seats.
//!
//! The executor calls it from its slot threads. `sandboxed` implements it, and tests have their own.

use std::fmt;
use std::io::Read;

use palisade_protocol::attestation::{Answer, TraceHasher};
use palisade_protocol::digest::Digest;
use palisade_protocol::job::{DeclineReason, JobSecret, Outcome};
use palisade_protocol::manifest::{InputManifest, ModelManifest};
use palisade_protocol::units::Fuel;
use palisade_sandbox::{CancelToken, SharedFile};

use crate::capacity::{Allowance, Capacity};
use crate::seat::{RunAttempt, RunOrder, RunTimes, SeatResult};

/// A [`RunOrder`] with its model and input. The files match the hashes in their manifests.
#[derive(Clone)]
pub struct SeatWork {
    pub order: RunOrder,
    pub attempt: RunAttempt,
    pub allowance: Allowance,
    pub model: ModelManifest,
    pub input: InputManifest,
    /// The result of [`RunSlot::load`].
    pub loaded_model: SharedFile,
    /// The job secret and the encoded input tensors.
    pub bundle: Vec<u8>,
}

impl fmt::Debug for SeatWork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SeatWork({})", self.order.job)
    }
}

/// Result and resource usage of a run.
#[derive(Clone, Debug)]
pub struct RunEnd {
    /// The result to attest, or the reason to decline the seat.
    pub result: Result<SeatResult, DeclineReason>,
    /// Label in metrics: how the sandboxed process ended.
    pub outcome: &'static str,
    /// Name of the sandbox tier (level of isolation); empty if no process was started.
    pub tier: String,
    /// Time from the request to the sandbox until the sandboxed program starts.
    pub setup_seconds: f64,
    pub peak_memory_bytes: u64,
}

impl RunEnd {
    /// The end of a run that was not started because the client has not shown that it had the input.
    /// The trace has no samples.
    #[must_use]
    pub fn input_not_shown(work: &SeatWork) -> Self {
        let secret = JobSecret::of_bundle(&work.bundle).unwrap_or(JobSecret([0; JobSecret::LEN]));
        let trace = TraceHasher::new(&work.order.job, &secret).finish(&[]);
        let outcome = Outcome::InputNotShown;
        let answer = Answer {
            outcome,
            result_root: outcome.root(0).unwrap_or(Digest::ZERO),
            output_bytes: 0,
            fuel: Fuel(0),
            trace_hash: trace.hash(),
        };
        let result = SeatResult { answer, trace, output: Vec::new(), times: RunTimes::default() };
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
        Self { result, outcome, tier: String::new(), setup_seconds: 0.0, peak_memory_bytes: 0 }
    }
}

/// Whether this host's engine may run jobs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EngineStatus {
    /// No check has ended yet. Only validators check their engine.
    Unchecked,
    Conforming,
    /// The vectors have another digest, or this processor cannot run them, or is too slow for jobs.
    NotConforming(String),
    /// The sandbox cannot be opened, or has failed to run the vectors.
    SandboxFailed(String),
}

impl EngineStatus {
    /// Judges a run of the vectors. `expected` is the digest that the chain requires.
    #[must_use]
    pub fn of(results: Result<VectorResults, VectorsFailed>, expected: &Digest) -> Self {
        match results {
            Ok(results) if results.digest == *expected => Self::Conforming,
            Ok(VectorResults { digest, remark }) => Self::NotConforming(format!(
                "the conformance vectors have the digest {digest}, the chain requires {expected}; {remark}"
            )),
            Err(VectorsFailed::Engine(why)) => Self::NotConforming(why),
            Err(VectorsFailed::Sandbox(why)) => Self::SandboxFailed(why),
        }
    }

    /// The reason to decline every run; `None` unless a check has failed.
    #[must_use]
    pub const fn decline_reason(&self) -> Option<DeclineReason> {
        match self {
            Self::Unchecked | Self::Conforming => None,
            Self::NotConforming(_) => Some(DeclineReason::NotConforming),
            Self::SandboxFailed(_) => Some(DeclineReason::Unavailable),
        }
    }
}

impl fmt::Display for EngineStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unchecked => f.write_str("the conformance vectors have not run yet"),
            Self::Conforming => f.write_str("the conformance vectors have the required digest"),
            Self::NotConforming(why) => f.write_str(why),
            Self::SandboxFailed(why) => write!(f, "the sandbox has failed: {why}"),
        }
    }
}

/// What the conformance vectors gave on this host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VectorResults {
    pub digest: Digest,
    /// Which results differ from those that this release expects.
    pub remark: String,
}

/// Why the conformance vectors gave no digest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VectorsFailed {
    Engine(String),
    Sandbox(String),
}

/// Changes the digest of the conformance vectors, so that a testnet can imitate a faulty engine.
pub type DigestFault = Box<dyn Fn(Digest) -> Digest + Send>;

/// Loads or runs one model at a time, always on the thread that created it.
pub trait RunSlot {
    /// Checks a model's file against its manifest, and converts it to the form that runs use. Blocks
    /// until that has ended or is cancelled. `free_bytes` is the memory that this host has left for models.
    ///
    /// # Errors
    /// The reason to decline the seats that wait for the model. It is `ModelMissing` if the file may be
    /// damaged.
    fn load(
        &mut self,
        engine: u16,
        model: &ModelManifest,
        file: &mut dyn Read,
        free_bytes: u64,
        cancel: &CancelToken,
    ) -> Result<SharedFile, DeclineReason>;

    /// Blocks until the run has ended or is cancelled.
    fn run(&mut self, work: &SeatWork, cancel: &CancelToken) -> RunEnd;
}

/// Creates the slots in which models run.
pub trait Engine: Send + Sync + fmt::Debug + 'static {
    /// Number of slots; zero if this host cannot run models.
    fn slots(&self) -> usize;

    /// The memory and the cores of this host.
    fn capacity(&self) -> Capacity {
        Capacity::UNMEASURED
    }

    /// Creates a slot. Called on the slot's own thread, because the sandbox launcher dies with the thread
    /// that started it.
    ///
    /// # Errors
    /// The reason, as text; seats are declined then.
    fn slot(&self, index: u32) -> Result<Box<dyn RunSlot>, String>;

    /// Name of the sandbox tier, for status output.
    fn tier(&self) -> String;

    /// Result of the newest conformance check. After a failed one, the slots decline every run.
    fn status(&self) -> EngineStatus {
        EngineStatus::Conforming
    }

    /// Sets the digest that the conformance vectors must have.
    fn require(&self, conformance: Digest) {
        let _ = conformance;
    }

    /// Repeats the conformance check soon. From now on, `fault` may falsify the digest.
    fn check_again(&self, fault: Option<DigestFault>) {
        let _ = fault;
    }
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

    fn status(&self) -> EngineStatus {
        EngineStatus::SandboxFailed(self.reason.clone())
    }
}
