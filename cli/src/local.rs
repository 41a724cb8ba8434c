//! Runs a model on this machine: for an import, `run --local`, a trial before a job, `verify --rerun` or an audit.
//!
//! Its graph, tokenizer and chat template are somebody else's programs, so they run in the sandbox that
//! validators use. Only a host that cannot have a sandbox runs them in this process, and says so. A sandbox
//! that is merely broken, for example by a full temporary folder, is an error.

#[cfg(node)]
mod sandboxed;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Once;
use std::time::Duration;

use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_models::{ImportEngine, LoadedModel};
use palisade_protocol::digest::Digest;
use palisade_protocol::job::DeclineReason;
use palisade_protocol::statement::JobLimits;
use palisade_protocol::units::Fuel;
use palisade_runner::{RunRequest, RunnerReport, RunnerResult, RunnerTask, Trial};
use palisade_sdk::{ModelHandle, Result};
use palisade_terminal::while_busy;
use parking_lot::Mutex;

use crate::output::Output;

/// What the sandbox has measured of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MeasuredUsage {
    /// CPU time on this machine, including the start of the engine.
    pub(crate) cpu: Duration,
    /// Peak memory.
    pub(crate) memory_bytes: u64,
    /// The fuel limit that gives a job enough time.
    pub(crate) fuel_for_time: Fuel,
}

/// The engine of imports, reruns and the gateway.
pub(crate) struct LocalEngine {
    output: Output,
    /// The models that have run, by their roots. They are only those that the user has imported or named.
    loaded: Mutex<BTreeMap<Digest, LocalModel>>,
}

/// A model that is loaded on this machine.
pub(crate) enum LocalModel {
    #[cfg(node)]
    Sandboxed(sandboxed::LoadedImage),
    InProcess(Box<Trial>),
}

/// Why this host cannot have a sandbox; `None` if it has one.
pub(crate) fn missing_sandbox() -> Result<Option<String>> {
    #[cfg(node)]
    return sandboxed::missing();
    #[cfg(not(node))]
    Ok(Some("this binary has none".to_owned()))
}

/// Checks that this host has the memory and the processor for a model.
pub(crate) fn check_host(model: &ModelHandle) -> Result<()> {
    palisade_runner::check_memory(model.manifest.file.size).map_err(|error| {
        Problem::new(ErrorCode::CheckMemory, error).hint(
            "Use a host with more memory, or a smaller model. To submit a job without a run on this \
             machine: palisade run --no-trial.",
        )
    })?;
    palisade_runner::check_cpu_features()
        .map_err(|error| declined(DeclineReason::UnsupportedCpu, &error.to_string()))
}

fn run_task(model: &ModelHandle, bundle: &[u8], limits: JobLimits) -> RunnerTask {
    RunnerTask::Run(Box::new(RunRequest::local(&model.manifest, bundle, limits)))
}

impl LocalModel {
    pub(crate) fn new(output: Output, model: &ModelHandle) -> Result<Self> {
        static ANNOUNCED: Once = Once::new();
        check_host(model)?;
        let missing = missing_sandbox()?;
        #[cfg(node)]
        if missing.is_none() {
            ANNOUNCED.call_once(|| sandboxed::announce(output));
            let load = || sandboxed::LoadedImage::load(model).map(Self::Sandboxed);
            return while_busy("loading the model", load);
        }
        ANNOUNCED.call_once(|| {
            let why = missing.unwrap_or_default();
            output.notice(&format!("running the model on this machine without a sandbox: {why}"));
        });
        let load = || Trial::load(model.manifest.clone(), model.file.reader());
        match while_busy("loading the model", load) {
            Ok(trial) => Ok(Self::InProcess(Box::new(trial))),
            Err(error) => refuse!(ErrorCode::ModelRefused, "{error}"),
        }
    }

    /// Runs the input file of a job. Returns what the run has used if there is a sandbox.
    pub(crate) fn run(
        &self,
        model: &ModelHandle,
        bundle: &[u8],
        limits: JobLimits,
    ) -> Result<(RunnerReport, Option<MeasuredUsage>)> {
        self.measure(&run_task(model, bundle, limits), bundle)
    }

    fn measure(
        &self,
        task: &RunnerTask,
        bundle: &[u8],
    ) -> Result<(RunnerReport, Option<MeasuredUsage>)> {
        let (report, usage) = match self {
            #[cfg(node)]
            Self::Sandboxed(image) => {
                image.perform(task, bundle).map(|(report, usage)| (report, Some(usage)))?
            }
            Self::InProcess(trial) => (Trial::perform(trial, task, bundle), None),
        };
        match report.result {
            RunnerResult::Declined { reason } => Err(declined(reason, &report.remark)),
            _ => Ok((report, usage)),
        }
    }
}

impl LoadedModel for LocalModel {
    fn perform(&self, task: &RunnerTask, bundle: &[u8]) -> Result<RunnerReport> {
        Ok(self.measure(task, bundle)?.0)
    }
}

impl LocalEngine {
    pub(crate) fn new(output: Output) -> Self {
        Self { output, loaded: Mutex::default() }
    }

    /// Runs the input file of a job. The model stays loaded for later runs.
    pub(crate) fn run_loaded(
        &self,
        model: &ModelHandle,
        bundle: &[u8],
        limits: JobLimits,
    ) -> Result<RunnerReport> {
        let mut models = self.loaded.lock();
        let loaded = match models.entry(model.root()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(LocalModel::new(self.output, model)?),
        };
        loaded.perform(&run_task(model, bundle, limits), bundle)
    }
}

impl ImportEngine for LocalEngine {
    fn load(&self, model: &ModelHandle) -> Result<Box<dyn LoadedModel + '_>> {
        Ok(Box::new(LocalModel::new(self.output, model)?))
    }
}

impl palisade_gateway::TrialEngine for LocalEngine {
    fn check(&self, model: &ModelHandle) -> Result<()> {
        palisade_models::check_runnable(&model.file)
    }

    fn run(
        &self,
        model: &ModelHandle,
        bundle: &[u8],
        limits: JobLimits,
    ) -> Result<(Fuel, Vec<u8>)> {
        let report = self.run_loaded(model, bundle, limits)?;
        match report.result {
            RunnerResult::Completed { fuel, blob } => Ok((fuel, blob)),
            RunnerResult::Failed { outcome, .. } => {
                refuse!(
                    ErrorCode::InputRefused,
                    "{}: {}",
                    outcome.name(),
                    printable(&report.remark)
                )
            }
            _ => refuse!(ErrorCode::Internal, "the runner sent an unexpected report"),
        }
    }
}

/// Builds the error for a run that the runner declined, meaning that this host could not finish it.
fn declined(reason: DeclineReason, remark: &str) -> Problem {
    let name = reason.name();
    let remark = printable(remark);
    let text = format!("this host could not finish the run ({name}): {remark}");
    match reason {
        DeclineReason::UnsupportedCpu => Problem::new(ErrorCode::CheckModels, text).hint(
            "Use ARM64, or x86-64 with AVX2 and FMA (palisade node check). To submit a job without a run on this \
             machine: palisade run --no-trial.",
        ),
        _ => Problem::new(ErrorCode::ModelRefused, text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unsupported_processor_is_not_blamed_on_the_model() {
        let code = |reason| declined(reason, "the processor lacks avx2").code;
        assert_eq!(code(DeclineReason::UnsupportedCpu), ErrorCode::CheckModels);
        assert_eq!(code(DeclineReason::Crashed), ErrorCode::ModelRefused);
    }
}
