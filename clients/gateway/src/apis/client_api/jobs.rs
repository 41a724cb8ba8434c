//! Passes requests to jobs, and returns their responses with their proofs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_protocol::digest::JobId;
use palisade_protocol::units::{Amount, Fuel};
use palisade_records::RecordId;
use palisade_requests::{Request, RequestBody, RequestError};
use palisade_sdk::npy::Array;
use palisade_sdk::{Client, PriorityFee, ProvenJob};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use super::check::{item_name, read_list, read_only_item, split_body};
use super::frame::FrameHeader;
use super::require_private;
use crate::apis::gateway::Gateway;
use crate::apis::generation::CHAT_TOKENS;
use crate::apis::metadata::Metadata;
use crate::apis::refused::refuse_any;
use crate::calls::finished::FinishedRequest;
use crate::calls::request::HttpRequest;
use crate::calls::{Call, SentJob, TENSOR_COPIES, Terms};
use crate::models::catalog::ServedModel;
use crate::shared::blocking;
use crate::shared::error::{HttpRefusal, Result};
use crate::shared::fields::Fields;
use crate::shared::json::{self, TextOr};
use crate::shared::memory::Reservation;
use crate::shared::receipt::Receipt;
use crate::shared::response::HttpResponse;
use crate::shared::warning::ProofWarning;

/// How long a job that another program has just sent may take to appear in a block.
const INCLUSION_WAIT: Duration = Duration::from_secs(15);
const INCLUSION_POLL_INTERVAL: Duration = Duration::from_millis(100);
pub(super) const FIELDS: Fields<'_> = Fields {
    name: &|_, member| format!("request{}", without_column(member)),
    truncation: "truncate",
};

/// The message about a column names it already.
fn without_column(member: &str) -> &str {
    if member.starts_with("/row/") { "" } else { member }
}

/// The query parameters of a job. Unlike its body, they may differ between retries.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct JobQuery {
    /// `submit` returns once a node has the job, `result` waits for a submitted job, and `run` does
    /// both.
    #[param(inline)]
    step: JobAction,
    /// The most to pay in upal for the model's fee, the priority fee and all attempts. Transaction fees
    /// and the model's deposit do not count.
    max_price: Option<u64>,
    /// An amount such as `500upal`, or `auto`.
    priority_fee: Option<String>,
}

#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = Step)]
enum JobAction {
    Submit,
    Result,
    Run,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct JobRequest<'a> {
    /// The root of an opened model, or its listing.
    model: String,
    /// The input as a single text. Give exactly one of `text`, `request`, `requests` and `frame`.
    text: Option<String>,
    /// A request as validators take it. Members that are null may be left out.
    #[serde(borrow)]
    #[schema(value_type = Option<Object>)]
    request: Option<&'a RawValue>,
    /// Several requests without tensors, which share as few jobs as possible.
    #[serde(borrow)]
    #[schema(value_type = Option<Vec<Object>>)]
    requests: Option<Vec<&'a RawValue>>,
    /// As `requests`, for rows of a table.
    #[serde(borrow)]
    frame: Option<FrameHeader<'a>>,
    /// Added to the index of a request in error messages, for callers that send a long list in
    /// batches.
    #[serde(default)]
    offset: u32,
    /// A fixed fuel limit instead of the gateway's estimate. The job is not retried with a higher
    /// one.
    fuel_limit: Option<u64>,
    #[schema(inline)]
    reference: Option<TextOr<Metadata>>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ResultRequest {
    /// `JOB` or `JOB-INDEX`.
    job: String,
}

#[derive(Serialize, ToSchema)]
struct JobSubmitted {
    job: String,
    /// Whether all requests have a recorded answer. Nothing was paid then, and `job` is that of the first.
    earlier: bool,
    /// What this request has paid to push the model, in upal.
    model_fee: u64,
    /// What it has locked for the model, in upal.
    model_deposit: u64,
    /// The part of the price limit that is still unspent. Pass it to the step `result`.
    max_price: Option<u64>,
    /// Whether further jobs would get better fuel limits by waiting for this one.
    is_fuel_guessed: bool,
}

/// This line is followed by the response, and then by the beginning of the proof file.
#[derive(Serialize, ToSchema)]
struct JobResponse {
    /// Its `proof` is only the end of the proof file.
    receipt: Receipt,
    /// The position of the request in its job.
    index: u32,
    /// Whether it is the recorded answer of an earlier call, and has cost nothing now.
    earlier: bool,
    response_bytes: usize,
    /// What the proof warns of. It is empty for nearly all answers.
    warnings: Vec<ProofWarning>,
}

/// The answer to `requests` or `frame`. Two parts follow this line for each request: its response, and the
/// beginning of its proof file.
#[derive(Default, Serialize, ToSchema)]
struct JobResponses {
    /// One for each job, and a second if only some of its answers are earlier ones. Its `proof` is only the
    /// end of a proof file.
    receipts: Vec<Receipt>,
    /// Of all jobs and attempts, in upal. Earlier answers have no part in it.
    cost: u64,
    /// For each request: the position of its receipt, its index in that job, and the bytes of its parts.
    answers: Vec<[usize; 4]>,
    /// For each request: whether it has the recorded answer of an earlier call.
    earlier: Vec<bool>,
    /// Why a response is an error, by the position of its request.
    errors: BTreeMap<usize, String>,
    /// For each request: what its proof warns of.
    warnings: Vec<Vec<ProofWarning>>,
}

/// Submit or run a job
///
/// The body is one line of JSON. With tensors or a frame, a line feed and their numbers follow.
/// All steps and retries of one job have the same body and the same `Idempotency-Key` header.
/// With the header `Palisade-Again: false`, a request with a reference gets its recorded answer if it has one.
#[utoipa::path(post, path = "/client/jobs", tag = "Python package", params(JobQuery),
    request_body(content((JobRequest = "application/octet-stream"))),
    responses(
        (status = 200, description = "The verified response", content((JobResponse = "application/octet-stream"), (JobResponses = "application/vnd.palisade.responses"))),
        (status = 202, description = "A node has accepted the job", body = JobSubmitted)))]
pub(crate) async fn submit_or_run(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: Vec<u8>,
) -> Result<HttpResponse> {
    let JobQuery { step, max_price, priority_fee } = http.query()?;
    let (line, elements) = split_body(http, &body).await?;
    let job: JobRequest<'_> = json::decode(line)?;
    let served = gateway.catalog.get(&job.model).await?;
    let fuel_limit = job.fuel_limit.map(Fuel);
    let is_list = job.is_list();
    let offset = job.offset as usize;
    let requests = job.read(http, &served, elements).await?;
    drop(body);

    let name = |at, member: &str| format!("inputs[{}]{}", offset + at, without_column(member));
    let fields = if is_list { Fields { name: &name, ..FIELDS } } else { FIELDS };
    let priority_fee = priority_fee.map(|fee| fee.parse::<PriorityFee>()).transpose()?;
    let terms = Terms { fuel_limit, max_price: max_price.map(Amount), priority_fee };
    let call = Call::begin(&gateway.payer, http, &served, None, fields).await?.with_terms(terms);
    let (all, cost) = match step {
        JobAction::Submit => return Ok(submitted(&call.send(requests).await?, terms.max_price)),
        JobAction::Result => call.collect(requests).await?,
        JobAction::Run => call.prove(requests).await?,
    };
    if is_list {
        return Ok(answers(all, cost.0, fields));
    }
    all[0].answer(0, fields)?;
    Ok(answer(&all[0]))
}

impl JobRequest<'_> {
    fn is_list(&self) -> bool {
        self.requests.is_some() || self.frame.is_some()
    }

    async fn read(
        self,
        http: &HttpRequest,
        served: &ServedModel,
        elements: &[u8],
    ) -> Result<Vec<Request>> {
        if !self.is_list() {
            return Ok(vec![self.read_one(served, elements)?]);
        }
        let has_more = self.text.is_some() || self.request.is_some() || self.reference.is_some();
        if has_more || self.requests.as_ref().is_some_and(Vec::is_empty) {
            let why = "must not be empty, and replaces text, request and reference";
            return Err(HttpRefusal::invalid("requests", why));
        }
        let offset = self.offset as usize;
        let items = read_list(http, served, self.requests, self.frame, offset, elements).await?;
        refuse_any(items.into_iter(), item_name)
    }

    fn read_one(self, served: &ServedModel, mut elements: &[u8]) -> Result<Request> {
        let mut request = match (self.text, self.request) {
            (Some(text), None) => {
                let of_text = |card| Request::of_text(card, &text, CHAT_TOKENS);
                let why = format!("a model for {} needs another input", served.task());
                served
                    .card
                    .as_ref()
                    .and_then(of_text)
                    .ok_or_else(|| HttpRefusal::invalid("text", why))?
            }
            (None, Some(request)) => read_only_item(served, request)?,
            _ => return Err(HttpRefusal::invalid("text", "give either this or request")),
        };
        let wrong = || HttpRefusal::invalid("body", "must end with the elements of its tensors");
        if let RequestBody::Tensors { tensors, outputs } = &mut request.body {
            let arrays = tensors.drain(..).map(|tensor| {
                let length = tensor.dtype.elements_len(&tensor.dims, elements)?;
                let elements = elements.split_off(..length)?.to_vec();
                Some((
                    Some(tensor.name),
                    Array { dtype: tensor.dtype, dims: tensor.dims, elements },
                ))
            });
            *tensors = served.model.tensors(arrays.collect::<Option<_>>().ok_or_else(wrong)?)?;
            served.model.check_outputs(outputs)?;
        }
        match self.reference {
            Some(TextOr::Text(text)) => request.reference = Some(text),
            Some(TextOr::Other(labels)) => request.reference = labels.reference(),
            None => {}
        }
        if elements.is_empty() { Ok(request) } else { Err(wrong()) }
    }
}

/// Wait for any job of the wallet
///
/// Only a private gateway does this. It costs nothing. The proof lacks the request, because nodes do not
/// keep that.
#[utoipa::path(post, path = "/client/results", tag = "Python package", request_body = ResultRequest,
    responses((status = 200, description = "The verified response", content((JobResponse = "application/octet-stream")))))]
pub(crate) async fn fetch_result(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    body: ResultRequest,
) -> Result<HttpResponse> {
    require_private(gateway, "fetch the results of other requests", "palisade job watch JOB")?;
    let wrong =
        || HttpRefusal::invalid("job", "must have 64 hexadecimal digits, and may end in -INDEX");
    let id: RecordId = body.job.parse().map_err(|_| wrong())?;
    let gateway = gateway.clone();
    let memory = http.memory().clone();
    blocking::on_nodes(move || download_result(&gateway, &memory, id)).await?
}

fn download_result(gateway: &Gateway, memory: &Reservation, id: RecordId) -> Result<HttpResponse> {
    let client = gateway.payer.client();
    let job = wait_for_end(client, &id.job)?;
    if !job.has_outputs() {
        return Err(FinishedRequest::of(job.proof().clone()).refusal_of_failed(&job));
    }
    let output_bytes = job.statement().run.map_or(0, |run| run.output_bytes as usize);
    memory.add_blocking(TENSOR_COPIES * output_bytes)?;
    let result = client.result(&job, gateway.payer.wallet())?;
    let Some(found) = result.answers().nth(id.index as usize) else {
        let why = format!("the index must be below {}", result.answers().len());
        return Err(HttpRefusal::invalid("job", why));
    };
    let finished = FinishedRequest::of(found.proof_without_request()?);
    finished.answer(0, FIELDS)?;
    Ok(answer(&finished))
}

fn wait_for_end(client: &Client, id: &JobId) -> Result<ProvenJob, Problem> {
    let deadline = Deadline::after(INCLUSION_WAIT);
    // The statement of an old job outlives the description that `wait` needs.
    let wait = |_| client.wait(id, |_| {}).map(|job| job.proven().clone());
    loop {
        match client.proven_job(id).or_else(wait) {
            Err(problem) if problem.code == ErrorCode::JobUnknown && !deadline.passed() => {
                std::thread::sleep(INCLUSION_POLL_INTERVAL);
            }
            end => return end,
        }
    }
}

fn submitted(sent: &SentJob, max_price: Option<Amount>) -> HttpResponse {
    let (id, new) = match sent {
        SentJob::New(job) => (job.id, Some(job)),
        SentJob::Joined(id) | SentJob::Earlier(id) => (*id, None),
    };
    let costs = new.map(|job| job.prior_costs).unwrap_or_default();
    let body = JobSubmitted {
        job: id.to_string(),
        earlier: matches!(sent, SentJob::Earlier(_)),
        model_fee: costs.model_fee().saturating_add(costs.model_tx_fee()).0,
        model_deposit: costs.model_deposit().0,
        max_price: max_price.map(|limit| limit.saturating_sub(costs.model_fee_max()).0),
        is_fuel_guessed: new.is_some_and(|job| job.quote.is_fuel_guessed),
    };
    HttpResponse::json(&body).with_status(202).of_job(id)
}

fn answer(finished: &FinishedRequest) -> HttpResponse {
    let proof = &finished.proof;
    let id = RecordId::of(proof);
    let response = proof.response().unwrap_or_default().to_vec();
    let receipt = finished.job_receipt();
    let line = HttpResponse::json(&JobResponse {
        receipt,
        index: id.index,
        earlier: finished.is_earlier,
        response_bytes: response.len(),
        warnings: ProofWarning::all_of(proof),
    })
    .body;
    let body = [line, b"\n".to_vec(), response, proof.request_part().into_bytes()].concat();
    HttpResponse::new("application/octet-stream", body).of_requests([id])
}

fn answers(all: Vec<FinishedRequest>, cost: u64, fields: Fields<'_>) -> HttpResponse {
    let ids = all.iter().map(|it| RecordId::of(&it.proof));
    let ids = Vec::from_iter(ids);
    let mut receipts = BTreeMap::new();
    let mut parts = Vec::new();
    let mut line = JobResponses { cost, ..JobResponses::default() };
    for (at, (finished, id)) in all.into_iter().zip(&ids).enumerate() {
        let response = finished.proof.response().unwrap_or_default();
        // The caller decodes the others.
        if RequestError::code_of(response).is_some()
            && let Err(refusal) = finished.answer(at, fields)
        {
            line.errors.insert(at, refusal.message);
        }
        let receipt = *receipts.entry((id.job, finished.is_earlier)).or_insert_with(|| {
            line.receipts.push(finished.job_receipt());
            line.receipts.len() - 1
        });
        line.earlier.push(finished.is_earlier);
        let beginning = finished.proof.request_part();
        line.answers.push([receipt, id.index as usize, response.len(), beginning.len()]);
        line.warnings.push(ProofWarning::all_of(&finished.proof));
        parts.extend_from_slice(response);
        parts.extend_from_slice(beginning.as_bytes());
    }
    let line = HttpResponse::json(&line).body;
    let body = [&line[..], b"\n", &parts].concat();
    HttpResponse::new("application/vnd.palisade.responses", body).of_requests(ids)
}
