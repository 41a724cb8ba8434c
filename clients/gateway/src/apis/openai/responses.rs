//! `POST /v1/responses`: a chat in OpenAI's newer form, without stored conversations.

mod events;
mod input;
mod output;
mod parameters;

use std::sync::Arc;

use palisade_requests::Chat;

use self::events::ResponseEvent;
use self::output::{ResponseObject, ResponseOutcome};
use self::parameters::ResponsesRequest;
use crate::apis::gateway::Gateway;
use crate::apis::generation::{Generator, ParameterNames};
use crate::calls::request::HttpRequest;
use crate::shared::error::Result;
use crate::shared::response::HttpResponse;

const NAMES: ParameterNames = ParameterNames {
    prompt: "input",
    max_tokens: "max_output_tokens",
    alternatives: "top_logprobs",
    reasoning: "reasoning",
    truncation: "truncation to auto",
};

/// Create a response
#[utoipa::path(
    post, path = "/v1/responses", tag = "OpenAI", request_body = ResponsesRequest,
    responses((status = 200, description = "The verified answer", content(
        (ResponseObject = "application/json"),
        (ResponseEvent = "text/event-stream"),
    )))
)]
pub(crate) async fn responses(
    gateway: &Arc<Gateway>,
    http: &HttpRequest,
    mut body: ResponsesRequest,
) -> Result<HttpResponse> {
    let settings = body.settings()?;
    let tools = body.tools()?;
    let messages = input::read(http, body.instructions.clone(), body.input.take()).await?;
    let chat = Chat {
        tools,
        variables: std::mem::take(&mut body.chat_template_kwargs),
        ..messages.into()
    };
    let reply =
        Generator::open(gateway, http, &body.model, NAMES).await?.chat(chat, &settings).await?;

    let job = reply.id.job;
    let outcome = ResponseOutcome::of(&reply);
    body.store = http.storage.get().map(|storage| storage.is_stored());
    let is_stream = body.stream;
    let object = ResponseObject::new(job, body, outcome);
    let mut response = HttpResponse::json(&object);
    if is_stream {
        http.reserve(events::COPIES * response.body.len())
            .await
            .map_err(|refusal| refusal.of_job(job))?;
        response = events::stream(object);
    }
    Ok(response.of_job(job))
}
