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

impl RequestError {
    /// The code of each variant.
    pub const CODES: [&'static str; 13] = [
        "malformed",
        "invalid",
        "wrong_task",
        "too_long",
        "chat_refused",
        "template_failed",
        "tokenizer_failed",
        "format_refused",
        "model_trap",
        "bad_output",
        "fuel_exhausted",
        "memory_exceeded",
        "response_too_large",
    ];

    /// The code of an encoded response; `None` unless it is an error. It only compares the first bytes, so
    /// a validator can use it outside the sandbox, and nothing of the response's content is returned.
    #[must_use]
    pub fn code_of(response: &[u8]) -> Option<&'static str> {
        let rest = response.strip_prefix(br#"{"type":"error","code":""#)?;
        let code = rest.split(|byte| *byte == b'"').next()?;
        Self::CODES.into_iter().find(|known| known.as_bytes() == code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Response;

    /// Method: serde lists all variants when it meets an unknown one.
    #[test]
    fn every_variant_has_its_code() {
        let error =
            serde_json::from_str::<RequestError>(r#"{"code":"?"}"#).unwrap_err().to_string();
        let variants: Vec<_> = error.split('`').skip(3).step_by(2).collect();
        assert_eq!(variants, RequestError::CODES);
    }

    #[test]
    fn only_an_error_has_a_code() {
        let code = |response: Response| RequestError::code_of(&response.to_bytes());
        let refused = RequestError::ChatRefused { message: "private".to_owned() };
        assert_eq!(code(Response::Error(refused)), Some("chat_refused"));
        let answer =
            Response::Table { decision: None, reasons: None, labels: Vec::new(), value: None };
        assert_eq!(code(answer), None);
    }
}
