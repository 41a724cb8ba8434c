//! `palisade run --local`: runs a model on this machine, in the sandbox and engine that validators use.

use std::borrow::Cow;
use std::ops::ControlFlow;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_protocol::params::Params;
use palisade_protocol::units::{Amount, Fuel};
use palisade_sdk::requests::Task;
use palisade_sdk::{ModelHandle, Request, Response};
use serde::Serialize;

use super::RunArgs;
use super::answers::{Answer, Layout};
use super::batch::Batch;
use super::check::CheckedInput;
use super::estimate::{self, Estimate};
use super::pipeline::in_order;
use super::printer::{Page, Printer};
use crate::answers::answer;
use crate::context::Context;
use crate::local::LocalModel;
use crate::output::as_text;

/// The sandbox runs one batch while the others are read or laid out.
const BATCHES_AT_ONCE: usize = 3;

/// The members of the JSON output that follow `results`. The figures are those of all batches together.
#[derive(Serialize)]
struct LocalRunDocument {
    schema: &'static str,
    model: String,
    refused_rows: usize,
    #[serde(flatten)]
    usage: Usage,
}

#[derive(Serialize)]
struct Usage {
    fuel: u64,
    /// The limit that the model's card gives for these texts.
    #[serde(skip_serializing_if = "Option::is_none")]
    fuel_limit: Option<u64>,
    cpu_ms: Option<u64>,
    /// The peak.
    memory_bytes: Option<u64>,
    /// What a job pays each of its seats, in upal.
    #[serde(serialize_with = "as_text")]
    seat_price: Amount,
}

/// What has become of a batch.
struct BatchEnd {
    page: Page,
    usage: Usage,
    request_error: Option<Problem>,
}

/// Runs the requests and prints their answers, resource usage and price. No chain is involved, so
/// limits and prices are those of the preset `Params::network`. There is no result root, because
/// that differs for each job.
pub(super) fn run(context: &Context, args: &RunArgs, input: &CheckedInput<'_>) -> Result<Exit> {
    let model = input.model;
    let params = Params::network();
    let loaded = LocalModel::new(context.output, model)?;
    let layout = args.layout(context, input);
    let progress =
        (input.rows > 1).then(|| palisade_terminal::Task::items("deciding", input.rows as u64));
    let mut printer = Printer::new(context.output, layout.style, progress);
    let mut usage = Usage::NONE;
    let mut request_error = None;
    let mut obstacle = None;
    let run_batch = |batch: Batch| {
        let estimate = (!batch.requests.is_empty())
            .then(|| estimate::run(context, &loaded, model, &batch.requests, &params));
        let Some(estimate) = estimate.transpose()? else {
            let page = layout.page(&batch, Vec::new())?;
            return Ok(BatchEnd { page, usage: Usage::NONE, request_error: None });
        };
        BatchEnd::of(&batch, &estimate, model, &params, &layout)
    };
    let work = |batch: Result<Batch>| match batch.and_then(run_batch) {
        Ok(end) => ControlFlow::Continue(Ok(end)),
        Err(error) => ControlFlow::Break(Err(error)),
    };
    in_order(input.local_batches(&params), BATCHES_AT_ONCE, work, |end| match end {
        // Answers after a gap could be taken for those of the missing rows.
        _ if obstacle.is_some() => {}
        Ok(end) => {
            printer.print(end.page);
            usage.add(&end.usage);
            request_error = request_error.take().or(end.request_error);
        }
        Err(error) => obstacle = Some(error),
    });
    if !printer.is_empty() {
        let receipt = usage.receipt();
        let document = LocalRunDocument {
            schema: "palisade.model-run/1",
            model: model.root().to_string(),
            refused_rows: input.bad_rows,
            usage,
        };
        printer.finish(&document, &receipt)?;
    }
    obstacle.or(request_error.map(Into::into)).map_or_else(|| input.exit(), Err)
}

impl BatchEnd {
    fn of(
        batch: &Batch,
        estimate: &Estimate,
        model: &ModelHandle,
        params: &Params,
        layout: &Layout<'_>,
    ) -> Result<Self> {
        if estimate.responses.is_empty() {
            refuse!(ErrorCode::ModelRefused, "{}: {}", estimate.outcome, estimate.remark)
        }
        let answers = estimate.responses.iter().map(|response| Answer {
            response: Cow::Borrowed(response),
            id: None,
            earlier: None,
            proof: None,
        });
        let usage = Usage {
            fuel: estimate.fuel.0,
            fuel_limit: card_limit(model, &batch.requests, &estimate.responses),
            cpu_ms: estimate.usage.and_then(|usage| usage.cpu.as_millis().try_into().ok()),
            memory_bytes: estimate.usage.map(|usage| usage.memory_bytes),
            seat_price: params.seat_price(estimate.fuel.rounded_up(), estimate.file_bytes),
        };
        let request_error = estimate.first_error().map(|error| {
            let problem = Problem::new(ErrorCode::RequestFailed, &estimate.remark)
                .hint("A job would get the same error. Change the request.");
            answer::with_advice(problem, Some(error))
        });
        Ok(Self { page: layout.page(batch, answers.collect())?, usage, request_error })
    }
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

impl Usage {
    const NONE: Self = Self {
        fuel: 0,
        fuel_limit: Some(0),
        cpu_ms: Some(0),
        memory_bytes: None,
        seat_price: Amount::ZERO,
    };

    fn add(&mut self, other: &Self) {
        let sum = |one: Option<u64>, other: Option<u64>| Some(one?.saturating_add(other?));
        self.fuel = self.fuel.saturating_add(other.fuel);
        self.fuel_limit = sum(self.fuel_limit, other.fuel_limit);
        self.cpu_ms = sum(self.cpu_ms, other.cpu_ms);
        self.memory_bytes = self.memory_bytes.max(other.memory_bytes);
        self.seat_price = self.seat_price.saturating_add(other.seat_price);
    }

    fn receipt(&self) -> String {
        let mut parts = vec![format!("{} fuel", Fuel(self.fuel))];
        parts.extend(self.cpu_ms.map(|time| format!("{time} ms of one core")));
        parts.extend(self.memory_bytes.map(|bytes| format!("{} MiB of memory", bytes >> 20)));
        let price = format_pal(self.seat_price.0);
        parts.push(format!("{price} for each validator at default prices"));
        parts.join(" · ")
    }
}
