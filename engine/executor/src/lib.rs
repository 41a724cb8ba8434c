//! Runs the models of a validator's jobs on one host. A node without workers owns an [`Executor`], and
//! so does each worker.
//!
//! ```text
//!  RunOrder ──▶ Executor ──▶ slot thread ──▶ sandbox ──▶ runner ──▶ SeatResult
//!                  │              ▲
//!              Scheduler      SlotFiles (models and inputs)
//! ```
//! A *seat* is a validator's duty to run one job. A *slot* is a thread that loads or runs one model at
//! a time. The modules are listed in reading order, and each imports only those before it.
//!
//! | module | contains |
//! |---|---|
//! | `seat` | the order to run a job, and its result |
//! | `model_memory`, `capacity`, `run_limits` | the memory, cores and time that models and runs get |
//! | [`workflow`] | the pure scheduler: which model is loaded, and which run is next |
//! | `engine` | the interface through which a slot runs a model, which tests replace |
//! | `sandboxed` | its real implementation, with the conformance check |
//! | `executor` | performs the scheduler's decisions on the slots |
//! | `backend` | the interface between a node and its executors, on its own host or on workers |
//!
//! The scheduler performs nothing itself. It answers each input with what its owner must do:
//!
//! ```
//! use palisade_executor::workflow::{Input, Intent, Scheduler};
//! use palisade_executor::{ModelKey, ModelUse};
//! use palisade_protocol::digest::sha256;
//! use palisade_protocol::engine::ENGINE_ONNX;
//! use palisade_protocol::params::Lane;
//!
//! let slots = 2;
//! let mut scheduler = Scheduler::new(slots);
//! let model = ModelKey { engine: ENGINE_ONNX, root: sha256(b"a manifest") };
//! let usage = ModelUse { model, file_bytes: 1 << 20, lane: Lane::Short, model_memory: 64 << 20 };
//! assert_eq!(scheduler.step(Input::Preload(usage)), [Intent::Load(model)]);
//!
//! scheduler.step(Input::LoadEnded { model, end: Ok(1 << 20) });
//! assert!(!scheduler.is_loading());
//! ```
//!
//! This crate knows nothing of actors, the network or the node's storage.
#![forbid(unsafe_code)]

mod backend;
mod capacity;
mod engine;
mod executor;
mod model_memory;
mod run_limits;
mod sandboxed;
mod seat;
pub mod workflow;

pub use backend::{
    Backend, NodeLink, Offer, POOL_TIER, PoolBackend, Requirements, SeatOutcome, StoredFile,
};
pub use capacity::{Allowance, Capacity};
pub use engine::{
    ClosedEngine, DigestFault, Engine, EngineStatus, RunEnd, RunSlot, SeatWork, VectorResults,
    VectorsFailed,
};
pub use executor::{
    Executor, ExecutorMetrics, MemoryPolicy, RunProgress, SlotFiles, TaskEnd, abnormal_end,
};
pub use palisade_runner::{RequestError, request_errors};
pub use run_limits::{Speed, fuel_limit_for, load_limits};
pub use sandboxed::{
    EXIT_HOST_FAILED, HostRequirements, LOADER_MODE, RUNNER_MODE, Resources, Runner, SLOTS_MIN,
    SandboxEngine, sandboxes,
};
pub use seat::{ModelKey, ModelUse, RunAttempt, RunOrder, RunTimes, SeatResult};
