//! The Open Inference Protocol v2 over HTTP, with Triton's extension for binary tensors.
//!
//! <https://github.com/kserve/open-inference-protocol>

pub(crate) mod datatype;
pub(crate) mod describe;
mod elements;
pub(crate) mod tensors;

use palisade_protocol::job::JobSecret;
use palisade_protocol::limits::INPUT_BYTES_MAX;
use palisade_protocol::params::Params;
use palisade_protocol::units::Fuel;
use palisade_sdk::Input;
use palisade_sdk::npy::Array;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::elements::Elements;
use self::tensors::{RequestInput, ResponseOutput};
use crate::error::{Refusal, Result};
use crate::metadata::Metadata;
use crate::openai::job_of;
use crate::payer::Job;
use crate::request::Request;
use crate::response::Response;
use crate::{Gateway, json};

/// The one version of every model.
const VERSION: &str = "1";
/// The length of the JSON with which a body with binary tensors begins.
const HEADER_LENGTH: &str = "inference-header-content-length";

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct InferenceRequest<'a> {
    id: Option<String>,
    #[serde(default)]
    parameters: InferenceParameters,
    #[serde(default, borrow)]
    inputs: Vec<RequestInput<'a>>,
    /// All by default.
    #[serde(default)]
    outputs: Vec<RequestOutput>,
    /// KServe's client repeats the name in the path.
    #[serde(rename = "model_name")]
    _model_name: Option<String>,
}

#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct InferenceParameters {
    #[serde(default)]
    binary_data_output: bool,
    /// Replaces the limit that the gateway would find, and is never raised.
    fuel_limit: Option<u64>,
    metadata: Option<Metadata>,
    /// Whether the proof, with the input, is kept on disk.
    store: Option<bool>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct RequestOutput {
    name: String,
    #[serde(default)]
    parameters: OutputParameters,
}

#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct OutputParameters {
    binary_data: Option<bool>,
}

#[derive(Serialize, ToSchema)]
struct InferenceResponse<'a> {
    model_name: &'a str,
    model_version: &'static str,
    /// That of the request, or else that of the job.
    id: String,
    parameters: InferenceJob,
    outputs: Vec<ResponseOutput<'a>>,
}

#[derive(Serialize, ToSchema)]
struct InferenceJob {
    job: String,
    model_root: String,
}

pub(crate) fn body_bytes_max() -> usize {
    usize::try_from(INPUT_BYTES_MAX).unwrap_or(0) + (1 << 20)
}

fn model_name(request: &Request) -> &str {
    let name = request.path("model");
    name.strip_suffix(&format!("/versions/{VERSION}")).unwrap_or(name)
}

/// Run a model on tensors
///
/// With the header `Inference-Header-Content-Length`, a body is that many bytes of JSON, followed by the
/// elements of the tensors that have a `binary_data_size`.
#[utoipa::path(post, path = "/v2/models/{model}/infer", tag = "Inference protocol",
    request_body(content((InferenceRequest = "application/json"), ("application/octet-stream"))),
    responses((status = 200, description = "The verified outputs",
        content((InferenceResponse = "application/json"), ("application/octet-stream")))))]
pub(crate) fn infer(gateway: &Gateway, request: &Request, body: Vec<u8>) -> Result<Response> {
    let model_name = model_name(request);
    let served = gateway.catalog.get(model_name)?;
    let (text, binary) = split_body(request, &body)?;
    request.reserve(json::decoded_bytes_max(text, Some("data"))?)?;
    let InferenceRequest { id, parameters, inputs, outputs: chosen, .. } = json::decode(text)?;
    let arrays = read_inputs(request, inputs, binary)?;
    drop(body);

    let (input, params) = (Input::new(&served.model.manifest, arrays)?, gateway.payer.params()?);
    input.check_size(&params)?;
    let outputs: Vec<String> = chosen.iter().map(|output| output.name.clone()).collect();
    served.model.check_outputs(&outputs)?;
    let fuel_limit = parameters.fuel_limit.map(|fuel| Fuel(fuel).rounded_up());
    if fuel_limit.is_some_and(|fuel| fuel == Fuel::ZERO || fuel > params.job_fuel_max) {
        let why = format!("must be between 1 and {}", params.job_fuel_max);
        return Err(Refusal::invalid("parameters.fuel_limit", why));
    }
    let reserve = |bytes| reserve_outputs(request, &params, bytes);
    let (attempt, store) = (request.attempt(), parameters.store);
    let proven = gateway.payer.run_reserving(attempt, &served, store, &reserve, move |salt| {
        Ok(vec![match parameters.metadata {
            Some(labels) => {
                Job { outputs, fuel_limit, ..job_of(&input, labels.note_entries(), salt, 0) }
            }
            None => {
                let input = input.with_secret(&JobSecret(salt.derive("job 0")));
                Job { input, outputs, fuel_limit, note: None }
            }
        }])
    })?;

    let (job, mut outputs, mut binary) = (proven[0].id, Vec::new(), Vec::new());
    for (at, tensor) in proven[0].outputs.iter().enumerate() {
        let is_binary = chosen.get(at).and_then(|output| output.parameters.binary_data);
        if is_binary.unwrap_or(parameters.binary_data_output) {
            outputs.push(ResponseOutput::binary(tensor));
            binary.push(&tensor.elements[..]);
        } else {
            outputs.push(ResponseOutput::json(tensor));
        }
    }
    let id = id.unwrap_or_else(|| job.to_string());
    // The input is gone, so the largest answer fits after the largest input.
    request.hold_only(
        2 * (id.len() + proven[0].outputs.iter().map(|it| it.elements.len()).sum::<usize>()),
    );
    let json_bytes = outputs.iter().flat_map(|it| &it.data).map(Elements::json_bytes_max).sum();
    request.reserve(json_bytes).map_err(|refusal| refusal.of_job(job))?;
    let parameters =
        InferenceJob { job: job.to_string(), model_root: served.model.root().to_string() };
    let answer = InferenceResponse { model_name, model_version: VERSION, id, parameters, outputs };
    Ok(respond(&answer, &binary).of_job(job))
}

/// Reserves the memory for outputs of this size. The SDK's result has them twice, and so has the proof;
/// its file has them in Base64.
pub(crate) fn reserve_outputs(request: &Request, params: &Params, bytes: u64) -> Result<()> {
    let bytes = bytes.min(params.output_bytes_max);
    request.reserve(usize::try_from(4 * bytes + bytes * 4 / 3).unwrap_or(usize::MAX))
}

/// The JSON of a request, and the elements of its binary tensors.
pub(crate) fn split_body<'a>(request: &Request, body: &'a [u8]) -> Result<(&'a [u8], &'a [u8])> {
    let length = request.header(HEADER_LENGTH).map_or(Ok(body.len()), str::parse);
    match length.ok().and_then(|length| body.split_at_checked(length)) {
        Some((text, _)) if text.len() > json::BYTES_MAX => Err(Refusal::too_large(json::BYTES_MAX)),
        Some(parts) => Ok(parts),
        None => Err(Refusal::invalid(HEADER_LENGTH, "must be a length within the body")),
    }
}

pub(crate) fn read_inputs(
    request: &Request,
    inputs: Vec<RequestInput<'_>>,
    mut binary: &[u8],
) -> Result<Vec<(Option<String>, Array)>> {
    // The job has the elements once, its proof twice, and the proof's file in Base64. Binary elements
    // are already reserved once, as the body.
    let bytes = binary.len() + inputs.iter().map(RequestInput::data_bytes_max).sum::<usize>();
    request.reserve(3 * bytes + bytes * 4 / 3 - binary.len())?;
    let arrays = inputs.into_iter().enumerate().map(|(at, input)| input.read(at, &mut binary));
    let arrays = arrays.collect::<Result<_>>()?;
    match binary.len() {
        0 => Ok(arrays),
        bytes => Err(Refusal::invalid("inputs", format!("{bytes} bytes belong to no tensor"))),
    }
}

pub(crate) fn respond(answer: &impl Serialize, binary: &[&[u8]]) -> Response {
    let response = Response::json(answer);
    if binary.is_empty() {
        return response;
    }
    let (json_length, mut body) = (response.body.len(), response.body);
    binary.iter().for_each(|elements| body.extend_from_slice(elements));
    Response::new("application/octet-stream", body).with_header(HEADER_LENGTH, json_length)
}
