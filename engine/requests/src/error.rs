//! [`RequestError`]: why a request has no answer.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::Task;

/// Validators sign it, so it consists of our own codes and numbers. A library's message could differ
/// between hosts.
#[derive(Clone, PartialEq, Eq, Debug, Error, Serialize, Deserialize)]
#[serde(tag = "code", rename_all = "snake_case")]
pub enum RequestError {
    #[error("the bytes are not the encoding of a request")]
    Malformed,
    /// `member` is a JSON pointer into the request.
    #[error("the model does not take this value of {member}")]
    Invalid { member: String },
    #[error("the model's task is {model_task}")]
    WrongTask { model_task: Task },
    /// Counting may stop early, so the text can have more tokens.
    #[error("{member} has {tokens} tokens or more, and the model takes {tokens_max}")]
    TooLong { member: String, tokens: u32, tokens_max: u32 },
    /// `message` is the start of the template's own, such as "roles must alternate".
    #[error("the chat template refuses this chat: {message}")]
    ChatRefused { message: String },
    #[error("the chat template has failed")]
    TemplateFailed,
    #[error("the tokenizer has failed")]
    TokenizerFailed,
    #[error("the format is not supported, or the model's tokens cannot spell it")]
    FormatRefused,
    #[error("an operator of the model has failed on this input")]
    ModelTrap,
    #[error("the model's output is not finite, or does not fit its task")]
    BadOutput,
    /// `needed` is a limit that is enough by the model's card, if the tokens have been counted.
    #[error("the request needs more fuel than its limit")]
    FuelExhausted { needed: Option<u64> },
    #[error("the request needs more memory than its limit")]
    MemoryExceeded,
    #[error("the response has {bytes} bytes, which is more than its limit")]
    ResponseTooLarge { bytes: u64 },
}
