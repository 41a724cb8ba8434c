//! Shared test helpers: they build requests, run models in this process, and inspect the reports.

use std::sync::OnceLock;

use palisade_model_files::describe::{FREE_AXIS_MAX, create_manifest};
use palisade_model_files::npy::{Array, bundle};
use palisade_protocol::digest::{Digest, JobId};
use palisade_protocol::job::{DeclineReason, JobSecret, Outcome};
use palisade_protocol::manifest::ModelManifest;
use palisade_protocol::params::Params;
use palisade_protocol::tensor::{Dtype, Tensor, decode_blob};
use palisade_protocol::units::Fuel;
use palisade_runner::{
    ENGINE_ONNX, PreparedEngine, RefusalReason, RunRequest, RunnerReport, RunnerResult, prepare,
};

pub(crate) const JOB: JobId = JobId(Digest([1; 32]));
pub(crate) const SECRET: JobSecret = JobSecret([7; 32]);

pub(crate) fn engine() -> &'static PreparedEngine {
    static ENGINE: OnceLock<PreparedEngine> = OnceLock::new();
    ENGINE.get_or_init(|| prepare(ENGINE_ONNX).expect("this host has AVX2 and FMA"))
}

pub(crate) fn floats(dims: &[u64], values: &[f32]) -> Array {
    let elements = values.iter().flat_map(|value| value.to_le_bytes()).collect();
    Array { dtype: Dtype::F32, dims: dims.to_vec(), elements }
}

/// Returns a request for all outputs with generous limits, and the bytes of the bundled inputs.
pub(crate) fn request(
    model: ModelManifest,
    arrays: Vec<(Option<String>, Array)>,
) -> (RunRequest, Vec<u8>) {
    let (input, bytes) = bundle(&model, &SECRET, arrays).expect("inputs fit the model");
    let outputs = Vec::new();
    (
        RunRequest {
            job: JOB,
            model,
            input,
            outputs,
            fuel_limit: Fuel(u64::MAX),
            out_bytes: 1 << 20,
            mem_bytes: Params::network().job_mem_bytes_max,
            threads: 1,
        },
        bytes,
    )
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
    let model = manifest_of(file);
    let names = model.inputs.iter().map(|input| Some(input.name.clone()));
    let arrays = names.zip(arrays.iter().cloned()).collect();
    let (request, bytes) = request(model, arrays);
    engine().run(&request, file.to_vec(), &bytes)
}

/// Runs `file`, which may be malformed, with the inputs and outputs that `model` declares.
pub(crate) fn run_as(model: &ModelManifest, file: &[u8], array: Array) -> RunnerReport {
    let mut model = model.clone();
    model.file = palisade_protocol::manifest::FileDigest::of(file);
    let (request, bytes) = request(model, vec![(None, array)]);
    engine().run(&request, file.to_vec(), &bytes)
}

pub(crate) fn outputs(report: &RunnerReport) -> Vec<Tensor> {
    match &report.result {
        RunnerResult::Completed { blob, .. } => {
            decode_blob(blob).expect("the output blob is valid")
        }
        other => panic!("the run did not complete: {other:?}: {}", report.remark),
    }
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
