//! Writes a verified response as the server-sent events from which clients rebuild it.

use serde::Serialize;
use utoipa::ToSchema;

use super::output::{ItemBody, OutputItem, OutputText, ResponseObject, ResponseStatus};
use crate::apis::openai::logprobs::TokenLogprob;
use crate::shared::response::HttpResponse;

/// How often a stream contains the text and its log-probabilities.
pub(super) const COPIES: usize = 5;

#[derive(Serialize, ToSchema)]
pub(super) struct ResponseEvent<'a> {
    /// Such as `response.output_text.delta`.
    r#type: &'a str,
    sequence_number: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    output_index: Option<usize>,
    #[serde(flatten)]
    data: EventData<'a>,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum EventData<'a> {
    Whole {
        response: &'a ResponseObject,
    },
    Item {
        item: &'a OutputItem,
    },
    Part {
        item_id: &'a str,
        content_index: usize,
        part: &'a OutputText,
    },
    TextDelta {
        item_id: &'a str,
        content_index: usize,
        delta: &'a str,
        logprobs: &'a [TokenLogprob],
    },
    Text {
        item_id: &'a str,
        content_index: usize,
        text: &'a str,
        logprobs: &'a [TokenLogprob],
    },
    ReasoningDelta {
        item_id: &'a str,
        content_index: usize,
        delta: &'a str,
    },
    Reasoning {
        item_id: &'a str,
        content_index: usize,
        text: &'a str,
    },
    ArgumentsDelta {
        item_id: &'a str,
        delta: &'a str,
    },
    Arguments {
        item_id: &'a str,
        name: &'a str,
        arguments: &'a str,
    },
}

pub(super) fn stream(mut response: ResponseObject) -> HttpResponse {
    let mut body = Vec::new();
    let mut sequence_number = 0;
    let mut send = |name: &str, output_index, data: EventData<'_>| {
        let name = format!("response.{name}");
        body.extend(format!("event: {name}\ndata: ").bytes());
        let event = ResponseEvent { r#type: &name, sequence_number, output_index, data };
        serde_json::to_writer(&mut body, &event).expect("all keys are strings");
        body.extend(b"\n\n");
        sequence_number += 1;
    };
    let outcome = std::mem::take(&mut response.outcome);
    for name in ["created", "in_progress"] {
        send(name, None, EventData::Whole { response: &response });
    }
    for (at, item) in outcome.output.iter().enumerate() {
        send_item(item, |name, data| send(name, Some(at), data));
    }
    let last = if outcome.status == ResponseStatus::Completed { "completed" } else { "incomplete" };
    response.outcome = outcome;
    send(last, None, EventData::Whole { response: &response });
    HttpResponse::new("text/event-stream", body)
}

fn send_item(item: &OutputItem, mut send: impl FnMut(&str, EventData<'_>)) {
    let item_id = &*item.id;
    send("output_item.added", EventData::Item { item: &item.to_empty() });
    match &item.body {
        ItemBody::Reasoning { content, .. } => {
            for (content_index, text) in content.iter().map(|part| &part.text).enumerate() {
                let delta = EventData::ReasoningDelta { item_id, content_index, delta: text };
                send("reasoning_text.delta", delta);
                send("reasoning_text.done", EventData::Reasoning { item_id, content_index, text });
            }
        }
        ItemBody::Message { content, .. } => {
            let empty = &OutputText::new(String::new(), Vec::new());
            for (content_index, part @ OutputText { text, logprobs, .. }) in
                content.iter().enumerate()
            {
                send("content_part.added", EventData::Part { item_id, content_index, part: empty });
                send(
                    "output_text.delta",
                    EventData::TextDelta { item_id, content_index, delta: text, logprobs },
                );
                send(
                    "output_text.done",
                    EventData::Text { item_id, content_index, text, logprobs },
                );
                send("content_part.done", EventData::Part { item_id, content_index, part });
            }
        }
        ItemBody::FunctionCall { name, arguments, .. } => {
            send(
                "function_call_arguments.delta",
                EventData::ArgumentsDelta { item_id, delta: arguments },
            );
            send("function_call_arguments.done", EventData::Arguments { item_id, name, arguments });
        }
    }
    send("output_item.done", EventData::Item { item });
}
