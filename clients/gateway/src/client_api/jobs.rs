//! Submits jobs, and returns their outputs with their proofs.

use std::time::Duration;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::Deadline;
use palisade_protocol::digest::JobId;
use palisade_protocol::job::JobSecret;
use palisade_protocol::units::{Amount, Fuel};
use palisade_sdk::{Client, Input, PriorityFee, ProvenJob, SentJob};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::require_private;
use crate::error::{Code, Refusal, Result};
use crate::inference::tensors::{RequestInput, ResponseOutput};
use crate::inference::{read_inputs, reserve_outputs, respond, split_body};
use crate::metadata::Metadata;
use crate::openai::job_of;
use crate::payer::{Finished, Job, Single, Terms};
use crate::receipt::Receipt;
use crate::request::Request;
use crate::response::Response;
use crate::{Gateway, json};

/// How long a job that another program has just sent may take to appear in a block.
const INCLUSION_WAIT: Duration = Duration::from_secs(15);
const INCLUSION_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// These may differ between the attempts at one request.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct JobQuery {
    /// `submit` returns once a node has the job, `result` waits for a submitted job, and `run` does both.
    #[param(inline)]
    step: Step,
    /// The most to pay in upal for rent, priority fee and all attempts, without transaction fees.
    max_price: Option<u64>,
    /// An amount such as `500upal`, or `auto`.
    priority_fee: Option<String>,
}

#[derive(Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum Step {
    Submit,
    Result,
    Run,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct JobRequest<'a> {
    /// The root of an opened model.
    model: String,
    #[serde(borrow)]
    inputs: Vec<RequestInput<'a>>,
    /// All by default.
    #[serde(default)]
    outputs: Vec<String>,
    /// Replaces the limit that the gateway would find, and is never raised.
    fuel_limit: Option<u64>,
    note: Option<Metadata>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ResultRequest {
    job: String,
}

#[derive(Serialize, ToSchema)]
struct JobSubmitted {
    job: String,
    /// What this request has paid to register the model, in upal.
    rent: u64,
    /// What is left of the limit for the step `result`.
    max_price: Option<u64>,
    /// Whether further jobs would get better fuel limits by waiting for this one.
    is_fuel_guessed: bool,
}

/// This JSON is followed by the elements of the outputs, and then by the proof file with input and note,
/// if the gateway has those.
#[derive(Serialize, ToSchema)]
struct JobResponse<'a> {
    receipt: Receipt,
    outputs: Vec<ResponseOutput<'a>>,
}

/// Submit or run a job
///
/// Bodies have binary tensors as in the inference protocol. All steps and retries of one job have the
/// same body and the same `Idempotency-Key` header.
#[utoipa::path(post, path = "/client/jobs", tag = "Python package", params(JobQuery),
    request_body(content((JobRequest = "application/octet-stream"))),
    responses(
        (status = 200, description = "The verified outputs", content((JobResponse = "application/octet-stream"))),
        (status = 202, description = "A node has accepted the job", body = JobSubmitted)))]
pub(crate) fn submit_or_run(
    gateway: &Gateway,
    request: &Request,
    body: Vec<u8>,
) -> Result<Response> {
    let JobQuery { step, max_price, priority_fee } = request.query()?;
    let (text, binary) = split_body(request, &body)?;
    request.reserve(json::decoded_bytes_max(text, Some("data"))?)?;
    let JobRequest { model, inputs, outputs, fuel_limit, note } = json::decode(text)?;
    let served = gateway.catalog.get(&model)?;
    let input = Input::new(&served.model.manifest, read_inputs(request, inputs, binary)?)?;
    drop(body);

    let priority_fee = priority_fee.map(|fee| fee.parse::<PriorityFee>()).transpose()?;
    let terms = Terms { max_price: max_price.map(Amount), priority_fee };
    let fuel_limit = fuel_limit.map(Fuel);
    let job =
        Single::begin(&gateway.payer, request.attempt(), &served, terms, move |salt| match note {
            Some(note) => {
                Job { outputs, fuel_limit, ..job_of(&input, note.into_entries(), salt, 0) }
            }
            None => {
                let input = input.with_secret(&JobSecret(salt.derive("job 0")));
                Job { input, outputs, fuel_limit, note: None }
            }
        })?;
    match step {
        Step::Submit => Ok(submitted(job.send()?)),
        Step::Result if !job.is_signed() => {
            let text =
                "the gateway no longer knows this request; palisade job watch JOB asks the nodes";
            Err(Refusal::new(Code::AnswerNotStored, text))
        }
        Step::Result | Step::Run => {
            let params = gateway.payer.params()?;
            Ok(answer(gateway, job.run(&|bytes| reserve_outputs(request, &params, bytes))?))
        }
    }
}

/// Wait for any job of the wallet
///
/// Only a private gateway does this. It costs nothing.
#[utoipa::path(post, path = "/client/results", tag = "Python package", request_body = ResultRequest,
    responses((status = 200, description = "The verified outputs", content((JobResponse = "application/octet-stream")))))]
pub(crate) fn fetch_result(
    gateway: &Gateway,
    request: &Request,
    body: ResultRequest,
) -> Result<Response> {
    require_private(gateway, "fetch the results of other requests", "palisade job watch JOB")?;
    let id =
        body.job.parse().map_err(|_| Refusal::invalid("job", "must have 64 hexadecimal digits"))?;
    let payer = &gateway.payer;
    let job = wait_for_end(payer.client(), &id)?;
    if !job.has_outputs() {
        let refusal = Refusal::of_outcome(id, &job.statement().outcome, job.cost());
        return Err(refusal.with_receipt(&job, payer.receipt(Finished::of(job.proof().clone()))));
    }
    let bytes = job.statement().run.map_or(0, |run| run.output_bytes.into());
    reserve_outputs(request, &payer.params()?, bytes)?;
    let proof = payer.client().result(&job, payer.wallet())?.proof().clone();
    Ok(answer(gateway, Finished::of(proof)))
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

fn submitted(SentJob { id, rent, max_price, is_fuel_guessed }: SentJob) -> Response {
    let max_price = max_price.map(|limit| limit.0);
    let body = JobSubmitted { job: id.to_string(), rent: rent.0, max_price, is_fuel_guessed };
    Response::json(&body).with_status(202).of_job(id)
}

fn answer(gateway: &Gateway, finished: Finished) -> Response {
    let proof = &finished.proof;
    let (job, tensors) = (proof.statement().job, proof.outputs().unwrap_or_default().to_vec());
    let with_input = proof.inputs().map(|_| proof.to_bytes());
    let outputs = tensors.iter().map(ResponseOutput::binary).collect();
    let elements = tensors.iter().map(|tensor| &tensor.elements[..]);
    let binary: Vec<&[u8]> = elements.chain(with_input.as_deref()).collect();
    respond(&JobResponse { receipt: gateway.payer.receipt(finished), outputs }, &binary).of_job(job)
}
