//! Runs a model on an input and reports the result.
//!
//! A failure that depends only on the model and the input is a [`RunFailure`], which validators
//! sign like a result. A failure that this host may have caused is reported as declined.
//!
//! The *bundle* is the file with the job secret and the elements of all inputs. [`Fuel`] meters
//! computation, like gas.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bincode::{Decode, Encode};
use palisade_model_files::describe::list_output_sizes;
use palisade_onnx::{Budget, ErrorKind, Image, Model, Tensor};
use palisade_protocol::attestation::TraceHasher;
use palisade_protocol::digest::Digest;
use palisade_protocol::job::{DeclineReason, JobSecret, Outcome};
use palisade_protocol::limits::{OUTPUT_BYTES_MAX, OUTPUTS_MAX};
use palisade_protocol::manifest::{ManifestError, ModelKind};
use palisade_protocol::tensor::{blob_len, encode_blob};
use palisade_protocol::units::Fuel;

use crate::report::{MEMORY_EXCEEDED, OPERATOR_FAILED, RefusalReason, RunnerReport, RunnerResult};
use crate::request::RunRequest;
use crate::tensor;

/// Fuel for each byte of the encoded outputs, which are copied and hashed on their way out. That takes
/// 16 ns on a 2.0 GHz Xeon without SHA instructions, and the sandbox allows 5 ns for a unit of fuel.
const FUEL_PER_OUTPUT_BYTE: u64 = 8;

/// A failed run. Outcome and code follow from the model and the input alone.
#[derive(Debug, Encode, Decode)]
pub(crate) struct RunFailure {
    pub(crate) outcome: Outcome,
    pub(crate) code: u32,
    pub(crate) remark: String,
}

impl RunFailure {
    pub(crate) fn refused(reason: RefusalReason, remark: impl Into<String>) -> Self {
        Self { outcome: Outcome::EngineRefused, code: reason.code(), remark: remark.into() }
    }

    /// A failure with an outcome that has no codes.
    fn without_code(outcome: Outcome, remark: String) -> Self {
        Self { outcome, code: 0, remark }
    }
}

impl From<palisade_onnx::ModelError> for RunFailure {
    fn from(error: palisade_onnx::ModelError) -> Self {
        let remark = error.to_string();
        let refused = |reason: RefusalReason| (Outcome::EngineRefused, reason.code());
        let (outcome, code) = match error.kind {
            ErrorKind::BadModel => refused(RefusalReason::BadModel),
            ErrorKind::UnsupportedOperator => refused(RefusalReason::UnsupportedOp),
            ErrorKind::UnsupportedType => refused(RefusalReason::UnsupportedType),
            ErrorKind::BadInput => refused(RefusalReason::ShapeMismatch),
            ErrorKind::LimitExceeded => refused(RefusalReason::LimitExceeded),
            ErrorKind::Trap => (Outcome::ModelTrap, OPERATOR_FAILED),
            ErrorKind::MemoryExceeded => (Outcome::ModelTrap, MEMORY_EXCEEDED),
            ErrorKind::FuelExhausted => (Outcome::FuelExhausted, 0),
        };
        Self { outcome, code, remark }
    }
}

/// A model that the engine has accepted. Both forms give the same reports.
#[derive(Clone, Copy)]
pub(crate) enum Loaded<'a> {
    Image(Image),
    /// A model in this process, and the fuel for opening its image.
    Model(&'a Model, u64),
}

/// A request with what its bundle contains.
struct Job<'a> {
    request: &'a RunRequest,
    /// The elements of all inputs.
    elements: &'a [u8],
    salt: Digest,
}

/// The fuel of a job: that of the engine's run, and that for the work before and after it.
struct Meter {
    limit: u64,
    used: u64,
}

impl Meter {
    /// Work over the limit is not done, but uses up the remaining fuel.
    fn charge(&mut self, fuel: u64, work: &str) -> Result<(), RunFailure> {
        let left = self.limit - self.used;
        self.used += fuel.min(left);
        if fuel <= left {
            return Ok(());
        }
        let remark = format!("{work} takes {fuel} fuel, and {left} is left");
        Err(RunFailure::without_code(Outcome::FuelExhausted, remark))
    }
}

/// Runs a loaded model on an input. Declines if the engine panics, or if the length or SHA-256 of the
/// bundle differs from that in its manifest: this host's copy may be damaged.
pub(crate) fn run(
    engine: u16,
    request: &RunRequest,
    model: Result<Loaded<'_>, RunFailure>,
    bundle: &[u8],
) -> RunnerReport {
    if !request.input.bundle.matches(bundle) {
        let remark = "the input does not match its manifest";
        return RunnerReport::declined(engine, DeclineReason::Unavailable, remark);
    }
    // A shorter bundle is refused below, because its manifest cannot be valid.
    let secret = JobSecret::of_bundle(bundle).unwrap_or(JobSecret([0; JobSecret::LEN]));
    let job = Job {
        request,
        elements: bundle.get(JobSecret::LEN..).unwrap_or_default(),
        salt: secret.output_salt(&request.job),
    };
    let mut trace = TraceHasher::new(&request.job, &secret);
    match catch_unwind(AssertUnwindSafe(|| run_metered(&job, model, &mut trace))) {
        Ok((result, remark)) => RunnerReport {
            trace: Some(trace.finish(result.blob())),
            ..RunnerReport::new(engine, result, &remark)
        },
        Err(panic) => {
            let text = panic
                .downcast_ref::<String>()
                .map(String::as_str)
                .or_else(|| panic.downcast_ref::<&str>().copied());
            let remark = format!("the engine panicked: {}", text.unwrap_or("unknown reason"));
            RunnerReport::declined(engine, DeclineReason::Crashed, &remark)
        }
    }
}

/// Runs the model within the fuel limit. Returns the result and a remark for the log. The result
/// includes the fuel used even if the run fails.
fn run_metered(
    job: &Job<'_>,
    model: Result<Loaded<'_>, RunFailure>,
    trace: &mut TraceHasher,
) -> (RunnerResult, String) {
    let mut meter = Meter { limit: job.request.fuel_limit.0, used: 0 };
    let outputs = model.and_then(|model| compute_outputs(job, model, &mut meter, trace));
    let fuel = Fuel(meter.used);
    match outputs {
        Ok(blob) => (RunnerResult::Completed { fuel, blob }, String::new()),
        Err(failure) => {
            let result =
                RunnerResult::Failed { outcome: failure.outcome, code: failure.code, fuel };
            (result, failure.remark)
        }
    }
}

/// Runs the model and encodes the requested outputs.
fn compute_outputs(
    job: &Job<'_>,
    model: Loaded<'_>,
    meter: &mut Meter,
    trace: &mut TraceHasher,
) -> Result<Vec<u8>, RunFailure> {
    let Job { request, elements, salt } = job;
    let opened;
    let model = match model {
        Loaded::Image(image) => {
            meter.charge(image.fuel(), "opening the model")?;
            opened = image.open()?;
            &opened
        }
        Loaded::Model(model, fuel) => meter.charge(fuel, "opening the model").map(|()| model)?,
    };
    check_request(request, model)?;
    let requested = requested_outputs(request, model)?;
    check_memory(request, elements)?;
    let inputs = tensor::decode_inputs(&request.input.inputs, elements)?;
    let mut budget =
        Budget::new(meter.limit - meter.used, request.mem_bytes).on_threads(request.threads.into());
    let outputs = model.run_sampled(inputs, &mut budget, &mut |samples| trace.update(samples));
    meter.charge(budget.fuel_used(), "the run")?;
    let outputs = outputs?;
    let outputs: Vec<(&str, &Tensor)> =
        requested.iter().map(|(index, name)| (*name, &outputs[*index])).collect();
    let sizes = outputs.iter().map(|(name, output)| {
        let bytes = tensor::encoded_bytes(output);
        (*name, output.rank(), bytes)
    });
    let (bytes, bytes_max) = (blob_len(sizes.clone()), request.out_bytes.min(OUTPUT_BYTES_MAX));
    if bytes > bytes_max {
        let each = list_output_sizes(sizes.map(|(name, _, bytes)| (name, bytes)));
        let remark = format!("the outputs take {bytes} bytes, {bytes_max} allowed: {each}");
        return Err(RunFailure::without_code(Outcome::OutputTooLarge, remark));
    }
    meter.charge(bytes * FUEL_PER_OUTPUT_BYTE, "encoding the outputs")?;
    let mismatch = |remark: String| RunFailure::refused(RefusalReason::OutputMismatch, remark);
    let encoded = outputs.iter().map(|(name, output)| {
        // The engine has stacked every sequence that it could into one tensor.
        let unstackable = || {
            mismatch(format!(
                "output {name:?} is a sequence that is empty or whose tensors differ in shape"
            ))
        };
        tensor::encode_output(name, output).ok_or_else(unstackable)
    });
    let encoded = encoded.collect::<Result<Vec<_>, _>>()?;
    encode_blob(salt, &encoded).map_err(|error| mismatch(error.to_string()))
}

/// Checks the manifests, and that they name the inputs of the model. The command line checks
/// this before it submits a job, but clients are not trusted.
fn check_request(request: &RunRequest, model: &Model) -> Result<(), RunFailure> {
    let bad_model = |remark: String| RunFailure::refused(RefusalReason::BadModel, remark);
    if request.model.kind != ModelKind::Onnx {
        return Err(bad_model("the manifest does not name an ONNX model".to_owned()));
    }
    let manifest = request.model.check();
    manifest.map_err(|error| bad_model(error.to_string()))?;
    let mismatch =
        |error: ManifestError| RunFailure::refused(RefusalReason::ShapeMismatch, error.to_string());
    request.input.check().map_err(mismatch)?;
    request.model.accepts(&request.input).map_err(mismatch)?;
    let names = request.input.inputs.iter().map(|input| &input.name);
    if !names.eq(model.inputs().iter().map(|input| &input.name)) {
        let remark = "the inputs in the manifest are not those of the model";
        return Err(RunFailure::refused(RefusalReason::ShapeMismatch, remark));
    }
    Ok(())
}

/// Checks that the decoded inputs fit the job's memory limit, and fails with the same outcome as
/// the run would. The check precedes decoding, which could exceed the memory of the sandbox.
fn check_memory(request: &RunRequest, elements: &[u8]) -> Result<(), RunFailure> {
    let bytes = tensor::decoded_bytes(&request.input.inputs, elements);
    let bytes_max = request.mem_bytes;
    if bytes <= bytes_max {
        return Ok(());
    }
    Err(RunFailure {
        outcome: Outcome::ModelTrap,
        code: MEMORY_EXCEEDED,
        remark: format!("the inputs take {bytes} bytes, {bytes_max} allowed"),
    })
}

/// Returns the index in the model and the name of each requested output. An empty request selects
/// all outputs of the manifest.
fn requested_outputs<'r>(
    request: &'r RunRequest,
    model: &Model,
) -> Result<Vec<(usize, &'r str)>, RunFailure> {
    let listed = request.model.outputs.iter().map(|output| &output.name);
    let names: Vec<&String> = match request.outputs.as_slice() {
        [] => listed.collect(),
        names => names.iter().collect(),
    };
    let refused = |remark: String| RunFailure::refused(RefusalReason::OutputMismatch, remark);
    if names.len() > OUTPUTS_MAX {
        return Err(refused(format!("{} outputs, at most {OUTPUTS_MAX} allowed", names.len())));
    }
    let mut requested: Vec<(usize, &str)> = Vec::new();
    for name in names {
        let index = model
            .outputs()
            .iter()
            .position(|output| output.name == *name)
            .ok_or_else(|| refused(format!("unknown output {name:?}")))?;
        if requested.iter().any(|(other, _)| *other == index) {
            return Err(refused(format!("output {name:?} is requested twice")));
        }
        requested.push((index, name));
    }
    Ok(requested)
}
