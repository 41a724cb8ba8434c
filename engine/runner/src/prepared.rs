//! Checks that this release has a job's engine ([`palisade_protocol::engine`]) and that the processor can
//! run it. The runner does this first, before it reads untrusted data.

use std::io::{self, Read, Write};

use palisade_onnx::Image;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::units::Fuel;
use thiserror::Error;

use crate::graph_runs::CpuClock;
use crate::report::{RefusalReason, RunnerReport, RunnerResult, TextFacts};
use crate::request::{LoadRequest, RunRequest, RunnerTask};
use crate::run::{AcceptedModel, RunFailure};
use crate::{ENGINE_ONNX, ENGINE_PROBE, conformance, load, run, speed};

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

/// Accepts every ARM64 processor: all have the instructions that the engine uses.
///
/// # Errors
/// [`PrepareError::UnsupportedCpu`] on any other architecture, whose results nobody has compared.
#[cfg(not(target_arch = "x86_64"))]
pub fn check_cpu_features() -> Result<(), PrepareError> {
    if cfg!(target_arch = "aarch64") {
        Ok(())
    } else {
        Err(PrepareError::UnsupportedCpu("x86-64 or ARM64"))
    }
}

impl PreparedEngine {
    /// The number of the engine ([`palisade_protocol::engine`]).
    #[must_use]
    pub fn engine(&self) -> u16 {
        self.engine
    }

    /// Loads the ONNX file `model` and runs it on `bundle`, the input file, as a loader and
    /// a runner would. The loaded model is never freed, so this is for tests and short programs.
    #[must_use]
    pub fn run(&self, request: &RunRequest, model: Vec<u8>, bundle: &[u8]) -> RunnerReport {
        let mut loaded = Vec::new();
        match self.load(&LoadRequest::of(&request.model), &mut io::Cursor::new(model), &mut loaded)
        {
            Ok(()) => {
                let task = RunnerTask::Run(Box::new(request.clone()));
                perform(&task, load::read(Image::leak(&loaded)), bundle, None)
            }
            Err(error) => {
                RunnerReport::declined(self.engine, DeclineReason::Unavailable, &error.to_string())
            }
        }
    }

    /// Checks a model's file, and writes what runners map.
    pub(crate) fn load(
        &self,
        request: &LoadRequest,
        file: &mut dyn Read,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        match self.engine {
            ENGINE_ONNX => load::write(load::load(request, file)?, out),
            _ => load::verified(request, file, |file| io::copy(file, out).map(drop)),
        }
    }

    /// Runs the [`conformance`] vectors and reports the digest of their results.
    #[must_use]
    pub fn check_conformance(&self) -> RunnerReport {
        conformance::check(self.engine)
    }
}

/// Performs a task of [`ENGINE_ONNX`]. `model` is `None` if it is missing or damaged.
pub(crate) fn perform(
    task: &RunnerTask,
    model: Option<Result<AcceptedModel<'_>, RunFailure>>,
    bundle: &[u8],
    clock: Option<CpuClock>,
) -> RunnerReport {
    match (task, model) {
        (RunnerTask::CheckConformance, _) => conformance::check(ENGINE_ONNX),
        (RunnerTask::MeasureSpeed, _) => speed::run(ENGINE_ONNX),
        (RunnerTask::Run(request), Some(model)) => run::run(request, model, bundle, clock),
        (RunnerTask::InspectText, Some(model)) => {
            model.and_then(inspect).unwrap_or_else(|failure| failure.report(Fuel(0)))
        }
        (_, None) => {
            let remark = "the loaded model is missing or damaged";
            RunnerReport::declined(ENGINE_ONNX, DeclineReason::Unavailable, remark)
        }
    }
}

fn inspect(AcceptedModel { graph, text }: AcceptedModel<'_>) -> Result<RunnerReport, RunFailure> {
    let text = text.ok_or_else(|| {
        RunFailure::refused(RefusalReason::UnsupportedText, "the model has no tokenizer")
    })?;
    let chat = text.chat_features().unwrap_or_default();
    let facts = TextFacts {
        graph_fuel: graph.opening_fuel(),
        text_fuel: text.setup_fuel(),
        vocabulary_size: text.vocabulary().len(),
        prompt_tokens: text.prompt_tokens(),
        thinks: chat.thinks,
        calls_tools: chat.calls_tools,
        reads_date: chat.reads_date,
    };
    Ok(RunnerReport::new(ENGINE_ONNX, RunnerResult::Inspected { facts }, ""))
}
