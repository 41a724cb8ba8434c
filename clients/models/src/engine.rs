//! [`ImportEngine`]: where an import runs somebody else's graph, tokenizer and template.

use palisade_api::{ErrorCode, Problem, printable};
use palisade_protocol::job::JobSecret;
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::params::Params;
use palisade_protocol::statement::JobLimits;
use palisade_requests::{Request, Response};
use palisade_runner::report::TextFacts;
use palisade_runner::{RunRequest, RunnerReport, RunnerResult, RunnerTask, Trial};
use palisade_sdk::{JobInput, ModelHandle, Result};

/// Loads models as a validator does. The command line implements it with the sandbox.
pub trait ImportEngine {
    /// A model that validators refuse is no error here: the report of each task says so.
    ///
    /// # Errors
    /// If this host cannot load the model.
    fn load(&self, model: &ModelHandle) -> Result<Box<dyn LoadedModel + '_>>;
}

/// A model that an [`ImportEngine`] has loaded.
pub trait LoadedModel {
    /// `bundle` is the input file of a run, and empty for other tasks.
    ///
    /// # Errors
    /// If the runner has ended without a report.
    fn perform(&self, task: &RunnerTask, bundle: &[u8]) -> Result<RunnerReport>;
}

/// Runs models in the calling process, for a host without a sandbox.
#[derive(Clone, Copy, Debug)]
pub struct InProcess;

impl ImportEngine for InProcess {
    fn load(&self, model: &ModelHandle) -> Result<Box<dyn LoadedModel + '_>> {
        let trial = Trial::load(model.manifest.clone(), model.file.reader());
        Ok(Box::new(trial.map_err(|error| Problem::new(ErrorCode::CheckModels, error))?))
    }
}

impl LoadedModel for Trial {
    fn perform(&self, task: &RunnerTask, bundle: &[u8]) -> Result<RunnerReport> {
        Ok(Self::perform(self, task, bundle))
    }
}

/// Fails with `model.refused` if validators would refuse the model's tokenizer or template.
pub(crate) fn inspect(loaded: &dyn LoadedModel) -> Result<TextFacts> {
    let report = loaded.perform(&RunnerTask::InspectText, &[])?;
    let RunnerResult::Inspected { facts } = report.result else { return Err(problem_of(&report)) };
    Ok(facts)
}

/// The answer to a request with the highest limits of a chain, and the fuel of its job.
///
/// # Errors
/// `model.refused` if there would be no answer on any host.
pub(crate) fn answer(
    loaded: &dyn LoadedModel,
    manifest: &ModelManifest,
    request: Request,
) -> Result<(Response, u64)> {
    let params = Params::network();
    let limits = JobLimits {
        fuel: params.job_fuel_max,
        output_bytes: params.output_bytes_max,
        memory_bytes: params.job_mem_bytes_max,
    };
    let input = JobInput::new(&JobSecret([0; JobSecret::LEN]), &[request], limits)?;
    let task = RunnerTask::Run(Box::new(RunRequest::local(manifest, &input.bundle, limits)));
    let report = loaded.perform(&task, &input.bundle)?;
    let response = report.responses().unwrap_or_default().pop();
    match (response.filter(|response| !matches!(response, Response::Error(_))), &report.result) {
        (Some(response), RunnerResult::Completed { fuel, .. }) => Ok((response, fuel.0)),
        _ => Err(problem_of(&report)),
    }
}

fn problem_of(report: &RunnerReport) -> Problem {
    let code = match report.result {
        RunnerResult::Declined { .. } => ErrorCode::CheckModels,
        _ => ErrorCode::ModelRefused,
    };
    let problem = Problem::new(code, printable(report.remark.trim_start_matches("request 0: ")));
    problem.hint(if report.remark.contains("chat template") {
        "With --no-chat-template, the model serves only completions."
    } else {
        "Check that the model works in transformers. Then try another --revision, or correct a copy \
         of the source: palisade model import FOLDER"
    })
}
