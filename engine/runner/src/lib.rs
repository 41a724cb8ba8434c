//! Loads a model, or answers the requests of one job with it, inside the sandbox.
//!
//! Every honest validator must get the same result, byte for byte, or the same error. Neither the model
//! nor the input is trusted. The node loads a model once, in a process that calls [`entry::load`]. For each job
//! it starts a runner process, which maps the loaded model and calls [`entry::serve`]:
//!
//! 1. [`prepare`] checks the CPU and the job's engine number ([`palisade_protocol::engine`]).
//! 2. The sandbox installs a stricter seccomp filter. Only then are task, model and input read.
//! 3. `run` opens the model, and `task` answers each request as if it were the only one.
//! 4. The [`RunnerReport`] with the responses or the error, and the trace, is written to stdout.
//!
//! A client runs the same code in its own process, with the same responses and fuel:
//!
//! ```no_run
//! use palisade_model_files::{ModelFile, describe};
//! use palisade_protocol::statement::JobLimits;
//! use palisade_protocol::units::Fuel;
//! use palisade_runner::Trial;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let file = ModelFile::open("model.onnx")?;
//! let manifest = describe::create_manifest(&file, "digits", "MIT", 64)?;
//! let model = Trial::load(manifest, file.reader())?;
//!
//! // The input file of a job, as `palisade_protocol::job_files::encode_input` writes it.
//! let input = std::fs::read("input.bin")?;
//! let limits = JobLimits { fuel: Fuel(1_000_000_000), output_bytes: 1 << 20, memory_bytes: 1 << 30 };
//! println!("{:?}", model.run(&input, limits).responses());
//! # Ok(())
//! # }
//! ```
//!
//! Reading order: [`request`], [`report`], [`entry`], `load`, `run`, `responses`, `context`, `task`.
//! [`check_model`] and [`Trial`] are for clients. [`conformance`] checks that a host computes correct
//! results.
//!
//! Invariants: a validator signs only outcomes that follow from the model and the input. Errors that the
//! host may have caused are reported as [`RunnerResult::Declined`] and not signed. A response does
//! not depend on the other requests of its job.
#![forbid(unsafe_code)]

pub mod conformance;
mod context;
mod encoder;
pub mod entry;
mod generation;
mod graph_runs;
mod host_memory;
mod load;
mod prepared;
mod reasons;
pub mod report;
pub mod request;
mod responses;
mod row_runs;
mod run;
mod speed;
mod table;
mod task;
mod tensor;
mod trace;
mod trial;

pub use host_memory::{check_memory, host_memory};
pub use load::check_model;
pub use palisade_protocol::engine::{ENGINE_ONNX, ENGINE_PROBE};
pub use palisade_requests::RequestError;
pub use prepared::{PrepareError, PreparedEngine, check_cpu_features, prepare};
pub use report::{RefusalReason, RunnerReport, RunnerResult, request_errors};
pub use request::{LoadRequest, RunRequest, RunnerTask, local_threads};
pub use trial::Trial;
