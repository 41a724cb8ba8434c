//! `POST /v1/responses`: a chat in OpenAI's newer form, without stored conversations.

mod events;
mod input;
mod output;
mod parameters;

use palisade_text::Chat;

use self::events::ResponseEvent;
use self::output::{Outcome, ResponseObject};
use self::parameters::ResponsesRequest;
use super::logprobs;
use super::reply::Reply;
use crate::Gateway;
use crate::error::{Refusal, Result};
use crate::generation::Generator;
use crate::request::Request;
use crate::response::Response;

/// Create a response
#[utoipa::path(
    post, path = "/v1/responses", tag = "OpenAI", request_body = ResponsesRequest,
    responses((status = 200, description = "The verified answer", content(
        (ResponseObject = "application/json"),
        (ResponseEvent = "text/event-stream"),
    )))
)]
pub(crate) fn responses(
    gateway: &Gateway,
    request: &Request,
    mut body: ResponsesRequest,
) -> Result<Response> {
    let (settings, tools) = (body.settings()?, body.tools()?);
    let messages = input::read(body.instructions.clone(), body.input.take())?;
    let chat =
        Chat { variables: std::mem::take(&mut body.chat_template_kwargs), ..messages.into() };
    let model = Generator::open(gateway, &body.model)?;
    let reply = Reply::generate(&model, request, chat, &tools, settings).map_err(rename)?;

    let job = reply.generated.job;
    let logprobs = body
        .wants_logprobs()
        .then(|| logprobs::of_message(&model, &reply.generated, body.top_logprobs));
    let outcome = Outcome::of(reply, logprobs.unwrap_or_default());
    body.store = Some(gateway.payer.stores(body.store));
    let is_stream = body.stream;
    let object = ResponseObject::new(job, body, outcome);
    let mut response = Response::json(&object);
    if is_stream {
        request
            .reserve(events::COPIES * response.body.len())
            .map_err(|refusal| refusal.of_job(job))?;
        response = events::stream(object);
    }
    Ok(response.of_job(job))
}

/// The generator names parameters as chat completions do.
fn rename(refusal: Refusal) -> Refusal {
    let (old, new) = match refusal.param.as_deref() {
        Some("messages") => ("messages", "input"),
        Some("max_tokens") => ("max_tokens", "max_output_tokens"),
        _ => return refusal,
    };
    let message = refusal.message.replace(old, new).replace("truncate_prompt_tokens", "truncation");
    Refusal { message, ..refusal }.of_param(new)
}
