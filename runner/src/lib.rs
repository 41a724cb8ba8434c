//! Runs one ONNX model on one input inside the sandbox.
//!
//! Every honest validator must get the same result, byte for byte, or the same error. Neither the model
//! nor the input is trusted. The node starts a runner process for each job, which calls [`entry::serve`]:
//!
//! 1. [`prepare`] checks the CPU and the job's engine number ([`protocol::engine`]).
//! 2. The sandbox installs a stricter seccomp filter. Only then are task, model and input read.
//! 3. `run` loads and runs the model with the `onnx` crate.
//! 4. The [`RunnerReport`] with the outputs or the error, and the trace, is written to stdout.
//!
//! Reading order: [`request`], [`report`], [`entry`], `run`, `tensor`. [`describe`], [`external`] and
//! [`npy`] are for clients. [`conformance`] checks that a host computes correct results.
//!
//! Invariants: a validator signs only outcomes that follow from the model and the input. Errors that the
//! host may have caused are reported as [`RunnerResult::Declined`] and not signed.
#![forbid(unsafe_code)]

pub mod conformance;
pub mod describe;
pub mod entry;
pub mod external;
pub mod npy;
mod prepared;
pub mod report;
pub mod request;
mod run;
mod tensor;

pub use prepared::{PrepareError, PreparedEngine, check_cpu_features, prepare};
pub use protocol::engine::{ENGINE_ONNX, ENGINE_PROBE};
pub use report::{RefusalReason, RunnerReport, RunnerResult};
pub use request::{RunRequest, RunnerTask};
