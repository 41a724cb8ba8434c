//! `palisade run --local`: runs a model on this machine, in the sandbox and engine that validators use.

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_protocol::params::Params;
use palisade_protocol::units::Amount;
use palisade_sdk::requests::Task;
use palisade_sdk::{ModelHandle, Request, Response};
use serde::Serialize;

use super::RunArgs;
use super::answers::{self, AnsweredRequest};
use crate::cmd::Context;
use crate::cmd::job::answer::{self, AnswerDocument, Position};
use crate::estimate::{self, Estimate};

/// The output of `run --local`.
#[derive(Serialize)]
struct LocalRunDocument {
    schema: &'static str,
    model: String,
    results: Vec<AnswerDocument>,
    fuel: u64,
    /// The limit that the model's card gives for these texts.
    #[serde(skip_serializing_if = "Option::is_none")]
    fuel_limit: Option<u64>,
    cpu_ms: Option<u128>,
    memory_bytes: Option<u64>,
    /// What a job pays each of its seats, in upal.
    seat_price: String,
}

/// Runs the requests and prints their answers, resource usage and price. No chain is involved, so
/// limits and prices are those of the preset `Params::network`. There is no result root, because
/// that differs for each job.
pub(super) fn run(
    context: &Context,
    args: &RunArgs,
    model: &ModelHandle,
    requests: &[Request],
) -> Result<Exit> {
    let dir = args.save.output_dir.as_deref();
    let params = Params::network();
    let estimate = estimate::run(context, model, requests, &params)?;
    let count = estimate.responses.len();
    if count == 0 {
        refuse!(ErrorCode::ModelRefused, "{}: {}", estimate.outcome, estimate.remark)
    }
    let save = |(index, response): (usize, &Response)| {
        AnswerDocument::save(requests.get(index), response, Position { index, count }, dir, None)
    };
    let price = params.seat_price(estimate.fuel.rounded_up(), estimate.file_bytes);
    let document = LocalRunDocument {
        schema: "palisade.model-run/1",
        model: model.root().to_string(),
        results: estimate.responses.iter().enumerate().map(save).collect::<Result<_>>()?,
        fuel: estimate.fuel.0,
        fuel_limit: card_limit(model, requests, &estimate.responses),
        cpu_ms: estimate.usage.map(|usage| usage.cpu.as_millis()),
        memory_bytes: estimate.usage.map(|usage| usage.memory_bytes),
        seat_price: price.to_string(),
    };
    let answered: Vec<_> = requests
        .iter()
        .zip(&estimate.responses)
        .map(|(request, response)| AnsweredRequest { request, response, id: None })
        .collect();
    answers::print(context, args, &document, &answered, receipt(&estimate, price))?;
    let Some(error) = estimate.first_error() else { return Ok(Exit::Ok) };
    let problem = Problem::new(ErrorCode::RequestFailed, &estimate.remark)
        .hint("A job would get the same error. Change the request.");
    Err(answer::with_advice(problem, Some(error)).into())
}

/// `None` for tensors, and if a text got no answer.
fn card_limit(model: &ModelHandle, requests: &[Request], responses: &[Response]) -> Option<u64> {
    let card = model.card()?;
    requests.iter().zip(responses).try_fold(card.fuel.setup, |sum, (request, response)| {
        let tokens = match card.task {
            // A ranking counts only the tokens of all documents together.
            Task::Reranking | Task::Table => request.estimate_tokens(&card),
            _ => vec![response.input()?.tokens],
        };
        Some(sum.saturating_add(request.fuel(&card, &tokens).0))
    })
}

fn receipt(estimate: &Estimate, seat_price: Amount) -> String {
    let mut parts = vec![format!("{} fuel", estimate.fuel)];
    if let Some(usage) = estimate.usage {
        parts.push(format!("{} ms of one core", usage.cpu.as_millis()));
        parts.push(format!("{} MiB of memory", usage.memory_bytes >> 20));
    }
    parts.push(format!("{} for each validator at default prices", format_pal(seat_price.0)));
    parts.join(" · ")
}
