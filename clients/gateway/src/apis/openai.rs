//! The routes of the OpenAI API. A field that is not supported is refused by its name.

pub(crate) mod chat;
pub(crate) mod completions;
pub(crate) mod embeddings;
mod envelope;
mod format;
mod logprobs;
pub(crate) mod models;
mod parameters;
pub(crate) mod responses;
mod tools;

/// The text of a message with several parts. Without a separator, `Debt: 900` and `52000 income` would
/// become one number. vLLM uses the same one.
fn join_parts(parts: &[String]) -> String {
    parts.join("\n")
}
