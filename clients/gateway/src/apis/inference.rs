//! The Open Inference Protocol v2 over HTTP, with Triton's extension for binary tensors.
//!
//! <https://github.com/kserve/open-inference-protocol>

pub(crate) mod datatype;
pub(crate) mod describe;
mod elements;
mod table;
mod tensors;

use std::collections::BTreeSet;
use std::sync::Arc;

use palisade_protocol::limits::INPUT_BYTES_MAX;
use palisade_protocol::tensor::Tensor;
use palisade_protocol::units::Fuel;
use palisade_records::RecordId;
use palisade_requests::{RequestBody, Response, Table};
use palisade_sdk::npy::Array;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::elements::Elements;
use self::tensors::{RequestInput, ResponseOutput};
use crate::apis::gateway::Gateway;
use crate::apis::metadata::Metadata;
use crate::apis::references::{Reference, References};
use crate::apis::tables;
use crate::calls::request::HttpRequest;
use crate::calls::{Call, Terms};
use crate::models::catalog::ServedModel;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::fields::Fields;
use crate::shared::json;
use crate::shared::response::HttpResponse;
use crate::shared::warning::ProofWarning;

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
    /// The outputs to return. The default is all.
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
    /// A fixed fuel limit instead of the gateway's estimate. The job is not retried with a higher
    /// one.
    fuel_limit: Option<u64>,
    #[serde(default)]
    metadata: Metadata,
    /// A reference for each row of a table, in place of `metadata` or an input named `reference`.
    references: Option<Vec<Reference>>,
    /// Whether the database keeps the input and the output.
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
    /// The `id` of the request, or the job's id if the request had none.
    id: String,
    parameters: InferenceJob,
    outputs: Vec<ResponseOutput<'a>>,
}

#[derive(Serialize, ToSchema)]
struct InferenceJob {
    job: String,
    model_root: String,
    /// The codes of what the proof warns of, separated by commas, because a parameter cannot be a list.
    #[serde(skip_serializing_if = "String::is_empty")]
    warnings: String,
}

/// The outputs of a call, with the ids of its requests and the warnings of their proofs.
struct InferenceResult {
    ids: Vec<RecordId>,
    tensors: Vec<Tensor>,
    warnings: BTreeSet<ProofWarning>,
}

pub(crate) fn body_bytes_max() -> usize {
    usize::try_from(INPUT_BYTES_MAX).unwrap_or(0) + (1 << 20)
}

fn model_name(http: &HttpRequest) -> &str {
    let name = http.parameter.as_str();
    name.strip_suffix(&format!("/versions/{VERSION}")).unwrap_or(name)
}

/// Run a model on tensors
///
/// With the header `Inference-Header-Content-Length`, a body is that many bytes of JSON, followed by the
/// elements of the tensors that have a `binary_data_size`. A model for tables takes an input for each column,
/// or one matrix.
#[utoipa::path(post, path = "/v2/models/{model}/infer", tag = "Inference protocol",
    request_body(content((InferenceRequest = "application/json"), ("application/octet-stream"))),
    responses((status = 200, description = "The verified outputs",
        content((InferenceResponse = "application/json"), ("application/octet-stream")))))]
pub(crate) async fn infer(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: Vec<u8>,
) -> Result<HttpResponse> {
    let model_name = model_name(http);
    let served = gateway.catalog.get(model_name).await?;
    let (text, binary) = split_body(http, &body)?;
    http.reserve(json::decoded_bytes_max(text, Some("data"))?).await?;
    let InferenceRequest { id, parameters, inputs, outputs: chosen, .. } = json::decode(text)?;
    let arrays = read_inputs(http, inputs, binary).await?;
    drop(body);

    let fuel_limit = parameters.fuel_limit.map(Fuel);
    let params = gateway.payer.params().await?;
    let terms = Terms { fuel_limit: fuel_limit.map(Fuel::rounded_up), ..Terms::default() };
    if terms.fuel_limit.is_some_and(|fuel| fuel == Fuel::ZERO || fuel > params.job_fuel_max) {
        let why = format!("must be between 1 and {}", params.job_fuel_max);
        return Err(HttpRefusal::invalid("parameters.fuel_limit", why));
    }
    let names = chosen.iter().map(|output| output.name.clone()).collect();
    let inference = Inference { gateway, http, served: &served, parameters: &parameters, terms };
    let InferenceResult { ids, tensors, warnings } =
        match served.card.as_ref().and_then(|card| card.table.as_ref()) {
            Some(table) => inference.of_rows(table, arrays, names).await?,
            None => inference.of_tensors(arrays, names).await?,
        };

    let job = ids[0].job;
    let mut outputs = Vec::new();
    let mut binary = Vec::new();
    for (at, tensor) in tensors.iter().enumerate() {
        let is_binary = chosen.get(at).and_then(|output| output.parameters.binary_data);
        if is_binary.unwrap_or(parameters.binary_data_output) {
            outputs.push(ResponseOutput::binary(tensor));
            binary.push(&tensor.elements[..]);
        } else {
            outputs.push(ResponseOutput::json(tensor));
        }
    }
    let id = id.unwrap_or_else(|| ids[0].short());
    // The input is gone, so the largest answer fits after the largest input.
    http.memory().set(2 * (id.len() + tensors.iter().map(|it| it.elements.len()).sum::<usize>()));
    let json_bytes = outputs.iter().flat_map(|it| &it.data).map(Elements::json_bytes_max).sum();
    http.reserve(json_bytes).await.map_err(|refusal| refusal.of_job(job))?;
    let warnings = Vec::from_iter(warnings.iter().map(|warning| warning.code)).join(",");
    let parameters =
        InferenceJob { job: job.to_string(), model_root: served.root.to_string(), warnings };
    let answer = InferenceResponse { model_name, model_version: VERSION, id, parameters, outputs };
    Ok(respond(&answer, &binary).of_requests(ids))
}

struct Inference<'a> {
    gateway: &'a Arc<Gateway>,
    http: &'a HttpRequest,
    served: &'a Arc<ServedModel>,
    parameters: &'a InferenceParameters,
    terms: Terms,
}

/// `of_tensors` and `of_rows` take the inputs and the names of the chosen outputs.
impl Inference<'_> {
    async fn of_tensors(
        &self,
        inputs: Vec<(Option<String>, Array)>,
        outputs: Vec<String>,
    ) -> Result<InferenceResult> {
        let tensors = self.served.model.tensors(inputs)?;
        self.served.model.check_outputs(&outputs)?;
        let bodies = vec![RequestBody::Tensors { tensors, outputs }];
        let requests = self.references().label(self.http, self.served, "inputs", bodies).await?;
        let answer = self.call(&|_, _| "inputs".to_owned()).await?.run(requests).await?.remove(0);
        match answer.response {
            Response::Tensors { tensors, .. } => Ok(InferenceResult {
                ids: vec![answer.id],
                tensors,
                warnings: answer.warnings.into_iter().collect(),
            }),
            _ => Err(HttpRefusal::unexpected(answer.id)),
        }
    }

    async fn of_rows(
        &self,
        table: &Table,
        inputs: Vec<(Option<String>, Array)>,
        chosen: Vec<String>,
    ) -> Result<InferenceResult> {
        let columns = table::columns(self.http, table, inputs).await?;
        let policy = self.served.card.as_ref().and_then(|card| card.policy.as_ref());
        let all = table::outputs(table, policy, columns.rows as u64);
        let names = Vec::from_iter(all.iter().map(|output| &output.name));
        let find = |name: &String| all.iter().find(|output| output.name == *name).cloned();
        let outputs = match chosen.len() {
            0 => Some(all.clone()),
            count => chosen.iter().map(find).collect::<Option<_>>().filter(|_| count <= all.len()),
        };
        let mut outputs = outputs
            .ok_or_else(|| HttpRefusal::invalid("outputs", format!("the model has {names:?}")))?;
        let place = |at| format!("inputs, row {at}");
        let rows = columns.into_rows().map(Ok);
        let requests =
            tables::requests_of(self.http, self.served, &self.references(), rows, &place).await?;
        let answers = self.call(&|at, _| place(at)).await?.run(requests).await?;
        for output in &mut outputs {
            answers.iter().try_for_each(|answer| table::append(output, table, answer))?;
        }
        Ok(InferenceResult {
            ids: answers.iter().map(|answer| answer.id).collect(),
            tensors: outputs,
            warnings: answers.into_iter().flat_map(|answer| answer.warnings).collect(),
        })
    }

    fn references(&self) -> References {
        References::new(self.parameters.metadata.clone(), self.parameters.references.clone())
    }

    async fn call<'a>(
        &'a self,
        name: &'a (dyn Fn(usize, &str) -> String + Sync),
    ) -> Result<Call<'a>> {
        let fields = Fields { name, truncation: "" };
        let call =
            Call::begin(&self.gateway.payer, self.http, self.served, self.parameters.store, fields);
        Ok(call.await?.with_terms(self.terms))
    }
}

/// Reserves the memory for the elements of inputs. The request, the job and the SDK's result have them
/// once each, and the job's file in Base64. Binary elements are already reserved once, as the body.
///
/// The database makes two more copies in Base64 while it writes the record. They are not counted, because
/// it writes one job at a time. Otherwise the largest input would not fit the budget.
pub(crate) async fn reserve_inputs(
    http: &HttpRequest,
    binary_bytes: usize,
    other_bytes: usize,
) -> Result<()> {
    let bytes = binary_bytes + other_bytes;
    http.reserve(3 * bytes + bytes * 4 / 3 - binary_bytes).await
}

/// The JSON of a request, and the elements of its binary tensors.
fn split_body<'a>(http: &HttpRequest, body: &'a [u8]) -> Result<(&'a [u8], &'a [u8])> {
    let length = http.header(HEADER_LENGTH).map_or(Ok(body.len()), str::parse);
    match length.ok().and_then(|length| body.split_at_checked(length)) {
        Some((text, _)) if text.len() > json::BYTES_MAX => {
            Err(HttpRefusal::too_large(json::BYTES_MAX))
        }
        Some(parts) => Ok(parts),
        None => Err(HttpRefusal::invalid(HEADER_LENGTH, "must be a length within the body")),
    }
}

async fn read_inputs(
    http: &HttpRequest,
    inputs: Vec<RequestInput<'_>>,
    mut binary: &[u8],
) -> Result<Vec<(Option<String>, Array)>> {
    let data_bytes = inputs.iter().map(RequestInput::data_bytes_max).sum();
    reserve_inputs(http, binary.len(), data_bytes).await?;
    let arrays = inputs.into_iter().enumerate().map(|(at, input)| input.read(at, &mut binary));
    let arrays = arrays.collect::<Result<_>>()?;
    match binary.len() {
        0 => Ok(arrays),
        bytes => Err(HttpRefusal::invalid("inputs", format!("{bytes} bytes belong to no tensor"))),
    }
}

fn respond(answer: &impl Serialize, binary: &[&[u8]]) -> HttpResponse {
    let response = HttpResponse::json(answer);
    if binary.is_empty() {
        return response;
    }
    let json_length = response.body.len();
    let mut body = response.body;
    binary.iter().for_each(|elements| body.extend_from_slice(elements));
    HttpResponse::new("application/octet-stream", body).with_header(HEADER_LENGTH, json_length)
}
