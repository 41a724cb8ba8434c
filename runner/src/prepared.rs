//! Checks that this release has a job's engine ([`protocol::engine`]) and that the processor can
//! run it. The runner does this first, before it reads untrusted data.

use protocol::job::DeclineReason;
use thiserror::Error;

use crate::report::RunnerReport;
use crate::request::RunRequest;
use crate::{ENGINE_ONNX, ENGINE_PROBE, conformance, run};

/// Why this host cannot run jobs.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum PrepareError {
    /// This release has no such engine.
    #[error("unknown engine {0}")]
    UnknownEngine(u16),
    /// The processor lacks a feature, or has another architecture.
    #[error("the processor lacks {0}")]
    UnsupportedCpu(&'static str),
}

/// An engine that can run jobs on this host.
#[derive(Debug)]
pub struct PreparedEngine {
    engine: u16,
}

/// Checks that this release has the engine, and that the processor supports it.
///
/// # Errors
/// [`PrepareError`] if this host cannot run jobs with it.
pub fn prepare(engine: u16) -> Result<PreparedEngine, PrepareError> {
    match engine {
        // This test engine runs attacks on the sandbox instead of models, on any processor.
        ENGINE_PROBE => {}
        ENGINE_ONNX => check_cpu_features()?,
        other => return Err(PrepareError::UnknownEngine(other)),
    }
    Ok(PreparedEngine { engine })
}

/// Checks that the processor has AVX2 and FMA. Without them, the engine panics.
///
/// # Errors
/// [`PrepareError::UnsupportedCpu`] with the name of a missing feature.
#[cfg(target_arch = "x86_64")]
pub fn check_cpu_features() -> Result<(), PrepareError> {
    if !std::is_x86_feature_detected!("avx2") {
        return Err(PrepareError::UnsupportedCpu("avx2"));
    }
    if !std::is_x86_feature_detected!("fma") {
        return Err(PrepareError::UnsupportedCpu("fma"));
    }
    Ok(())
}

/// Rejects every processor that is not x86-64.
///
/// # Errors
/// Always [`PrepareError::UnsupportedCpu`], because it is unknown whether jobs would finish in
/// time on this architecture.
#[cfg(not(target_arch = "x86_64"))]
pub fn check_cpu_features() -> Result<(), PrepareError> {
    Err(PrepareError::UnsupportedCpu("x86-64"))
}

impl PreparedEngine {
    /// The number of the engine ([`protocol::engine`]).
    #[must_use]
    pub fn engine(&self) -> u16 {
        self.engine
    }

    /// Runs the ONNX file `model` on `bundle`, the encoded input tensors. Never panics: a panic of
    /// the engine is reported as declined.
    #[must_use]
    pub fn run(&self, request: &RunRequest, model: Vec<u8>, bundle: &[u8]) -> RunnerReport {
        if self.engine != ENGINE_ONNX {
            let (reason, remark) = (DeclineReason::Unavailable, "this engine runs no models");
            return RunnerReport::declined(self.engine, reason, remark);
        }
        run::run(self.engine, request, model, bundle)
    }

    /// Runs the [`conformance`] vectors and reports the digest of their results.
    #[must_use]
    pub fn check_conformance(&self) -> RunnerReport {
        conformance::check(self.engine)
    }
}
