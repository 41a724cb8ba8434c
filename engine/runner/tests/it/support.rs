//! Shared test helpers: they build requests, run models in this process, and inspect the reports.

use std::sync::OnceLock;

use palisade_model_files::describe::{FREE_AXIS_MAX, create_manifest};
use palisade_model_files::npy::{Array, tensors};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::{DeclineReason, JobSecret, Outcome};
use palisade_protocol::job_files::{RequestLimits, RequestRecord, encode_input};
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::statement::JobLimits;
use palisade_protocol::units::Fuel;
use palisade_requests::{Dtype, Request, RequestBody, RequestError, Response, Tensor};
use palisade_runner::{
    ENGINE_ONNX, PreparedEngine, RefusalReason, RunRequest, RunnerReport, RunnerResult, prepare,
};

pub(crate) const JOB: JobId = JobId(Digest([1; 32]));
pub(crate) const SECRET: JobSecret = JobSecret([7; 32]);
/// Those of a real chain.
pub(crate) const LIMITS: JobLimits =
    JobLimits { fuel: Fuel(600_000_000_000), output_bytes: 16 << 20, memory_bytes: 4 << 30 };

pub(crate) fn engine() -> &'static PreparedEngine {
    static ENGINE: OnceLock<PreparedEngine> = OnceLock::new();
    ENGINE.get_or_init(|| prepare(ENGINE_ONNX).expect("this host has AVX2 and FMA"))
}

pub(crate) fn floats(dims: &[u64], values: &[f32]) -> Array {
    let elements = values.iter().flat_map(|value| value.to_le_bytes()).collect();
    Array { dtype: Dtype::F32, dims: dims.to_vec(), elements }
}

/// A request for these outputs, with arrays in the order of the model's inputs.
pub(crate) fn request(model: &ModelManifest, arrays: &[Array], outputs: &[&str]) -> Request {
    let names = model.inputs.iter().map(|input| Some(input.name.clone()));
    let tensors = tensors(model, names.zip(arrays.iter().cloned()).collect()).unwrap();
    RequestBody::Tensors {
        tensors,
        outputs: outputs.iter().map(|name| (*name).to_owned()).collect(),
    }
    .into()
}

/// The parts of a job, which a test can change before it runs.
#[derive(Clone, Debug)]
pub(crate) struct TestJob {
    pub(crate) model: ModelManifest,
    pub(crate) file: Vec<u8>,
    pub(crate) limits: JobLimits,
    pub(crate) requests: Vec<(RequestLimits, Vec<u8>)>,
}

impl TestJob {
    /// The limits allow for opening the model.
    pub(crate) fn new((model, file): (ModelManifest, Vec<u8>), requests: &[Request]) -> Self {
        let share = RequestLimits::share_of(LIMITS, u32::try_from(requests.len() + 1).unwrap());
        let requests = requests.iter().map(|request| (share, request.to_bytes())).collect();
        Self { model, file, limits: LIMITS, requests }
    }

    /// With one [`request`].
    pub(crate) fn of(file: &[u8], arrays: &[Array], outputs: &[&str]) -> Self {
        let model = manifest_of(file);
        let request = request(&model, arrays, outputs);
        Self::new((model, file.to_vec()), &[request])
    }

    /// Gives the job and its only request the same fuel, as clients do for tensors.
    pub(crate) fn with_fuel(mut self, fuel: u64) -> Self {
        self.limits.fuel = Fuel(fuel);
        self.requests[0].0.fuel = Fuel(fuel);
        self
    }

    pub(crate) fn bundle(&self) -> Vec<u8> {
        let records =
            self.requests.iter().map(|(limits, bytes)| RequestRecord { limits: *limits, bytes });
        encode_input(&SECRET, &records.collect::<Vec<_>>()).unwrap()
    }

    pub(crate) fn task(&self, bundle: &[u8]) -> RunRequest {
        RunRequest { job: JOB, threads: 1, ..RunRequest::local(&self.model, bundle, self.limits) }
    }

    pub(crate) fn run_on(&self, bundle: &[u8]) -> RunnerReport {
        engine().run(&self.task(bundle), self.file.clone(), bundle)
    }

    pub(crate) fn run(&self) -> RunnerReport {
        self.run_on(&self.bundle())
    }
}

pub(crate) fn manifest_of(file: &[u8]) -> ModelManifest {
    palisade_runner::check_model(std::io::Cursor::new(file))
        .unwrap()
        .expect("the engine accepts the model");
    create_manifest(&file.to_vec().into(), "test", "", FREE_AXIS_MAX)
        .expect("the model has a manifest")
}

/// Runs a model on arrays in the order of its inputs.
pub(crate) fn run(file: &[u8], arrays: &[Array]) -> RunnerReport {
    TestJob::of(file, arrays, &[]).run()
}

/// Runs `file`, which may be malformed, with the inputs and outputs that `model` declares.
pub(crate) fn run_as(model: &ModelManifest, file: &[u8], array: Array) -> RunnerReport {
    let mut model = model.clone();
    model.file = palisade_protocol::manifest::FileDigest::of(file);
    let request = request(&model, &[array], &[]);
    TestJob::new((model, file.to_vec()), &[request]).run()
}

/// The response to the first request.
pub(crate) fn response(report: &RunnerReport) -> Response {
    report.responses().unwrap_or_else(|| panic!("the job has no output: {report:?}")).remove(0)
}

pub(crate) fn outputs(report: &RunnerReport) -> Vec<Tensor> {
    assert_eq!(error(report), None, "{}", report.remark);
    response(report).tensors().to_vec()
}

pub(crate) fn error(report: &RunnerReport) -> Option<RequestError> {
    if let Response::Error(error) = response(report) { Some(error) } else { None }
}

pub(crate) fn invalid(member: &str) -> Option<RequestError> {
    Some(RequestError::Invalid { member: member.to_owned() })
}

pub(crate) fn outcome(report: &RunnerReport) -> Outcome {
    report.answer().expect("an answer").outcome
}

/// The exact fuel of the run. Panics if the run has no answer.
pub(crate) fn fuel(report: &RunnerReport) -> u64 {
    match &report.result {
        RunnerResult::Completed { fuel, .. } | RunnerResult::Failed { fuel, .. } => fuel.0,
        other => panic!("the run has no answer: {other:?}"),
    }
}

pub(crate) fn as_floats(output: &Tensor) -> Vec<f32> {
    assert_eq!(output.dtype, Dtype::F32);
    output.elements.chunks_exact(4).map(|e| f32::from_le_bytes(e.try_into().unwrap())).collect()
}

pub(crate) fn as_ints(output: &Tensor) -> Vec<i64> {
    assert_eq!(output.dtype, Dtype::I64);
    output.elements.chunks_exact(8).map(|e| i64::from_le_bytes(e.try_into().unwrap())).collect()
}

/// The reason of a refusal, or an explanation if the model was not refused.
pub(crate) fn refusal(report: &RunnerReport) -> Result<RefusalReason, String> {
    match &report.result {
        RunnerResult::Failed { outcome: Outcome::EngineRefused, code, .. } => {
            let known = RefusalReason::ALL.into_iter().find(|refusal| refusal.code() == *code);
            known.ok_or_else(|| format!("code {code}"))
        }
        other => Err(format!("{other:?}: {}", report.remark)),
    }
}

pub(crate) fn declined(report: &RunnerReport) -> Option<DeclineReason> {
    match report.result {
        RunnerResult::Declined { reason } => Some(reason),
        _ => None,
    }
}
