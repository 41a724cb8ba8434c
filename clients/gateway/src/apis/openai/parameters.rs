//! The parameters that chats and completions share.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::apis::generation::{ParameterNames, Truncation};
use crate::shared::error::{HttpRefusal, Result};

pub(super) const CHAT_NAMES: ParameterNames = ParameterNames {
    prompt: "messages",
    max_tokens: "max_tokens",
    alternatives: "top_logprobs",
    reasoning: "reasoning_effort",
    truncation: "truncate_prompt_tokens",
};

/// `none` turns a reasoning model's thinking off. All other values turn it on, and are the same.
#[derive(Clone, Copy, PartialEq, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ReasoningEffort {
    None,
    Minimal,
    Low,
    Medium,
    High,
    Xhigh,
}

/// Declares a request with these fields and the shared ones. With serde's `flatten`, errors would not
/// name their field.
macro_rules! generation_request {
    ($(#[$doc:meta])* struct $name:ident { $($fields:tt)* }) => {
        $(#[$doc])*
        #[derive(serde::Deserialize, utoipa::ToSchema)]
        #[serde(deny_unknown_fields)]
        pub(crate) struct $name {
            /// The name or the root of a served model.
            model: String,
            $($fields)*
            /// The maximum number of tokens to generate. The default is up to 512 for a chat, and
            /// 16 for a completion.
            max_tokens: Option<u32>,
            /// Another name for `max_tokens`.
            max_completion_tokens: Option<u32>,
            /// The sampling temperature, from 0 to 2. The default is 0, which takes the most likely
            /// token.
            temperature: Option<f64>,
            /// Samples only from the most likely tokens that together have this probability, after `top_k`.
            top_p: Option<f64>,
            /// Samples only from this many of the most likely tokens. 0 and -1 allow all.
            top_k: Option<i64>,
            /// The same seed gives the same sample. Its lowest 32 bits count. By default it is random.
            seed: Option<i64>,
            /// The answer ends before the first of these texts, or at a control token of that name.
            #[serde(default)]
            stop: crate::shared::json::OneOrMany<String>,
            #[serde(default)]
            response_format: super::format::ResponseFormat,
            #[serde(default)]
            structured_outputs: super::format::StructuredOutputs,
            /// An older name for `structured_outputs.choice`.
            guided_choice: Option<Vec<String>>,
            /// An older name for `structured_outputs.regex`.
            guided_regex: Option<String>,
            /// An older name for `structured_outputs.json`.
            #[schema(value_type = Option<Value>)]
            guided_json: Option<palisade_requests::Json>,
            /// Keeps only this many of the prompt's last tokens, or with -1 as many as fit.
            truncate_prompt_tokens: Option<i64>,
            #[serde(default)]
            metadata: crate::apis::metadata::Metadata,
            /// Whether the database keeps the text and its answer.
            store: Option<bool>,
            /// Sends the answer as server-sent events. They begin only when the whole answer has
            /// been verified.
            #[serde(default)]
            stream: bool,
            #[serde(default)]
            stream_options: super::envelope::StreamOptions,
            /// Only 1 is supported.
            n: Option<u32>,
            /// Only 0 is supported.
            frequency_penalty: Option<f32>,
            /// Only 0 is supported.
            presence_penalty: Option<f32>,
            /// Only 1 is supported.
            repetition_penalty: Option<f32>,
            /// Must be empty.
            logit_bias: Option<std::collections::BTreeMap<String, f32>>,
            /// Accepted for compatibility, and ignored.
            #[serde(rename = "user")]
            _user: Option<String>,
        }

        impl $name {
            /// Moves the shared parameters out of the request.
            fn take_settings(&mut self) -> crate::shared::error::Result<crate::apis::generation::GenerationSettings> {
                use std::mem::take;

                use super::{format, parameters};
                use crate::shared::json::neutral;

                neutral("n", self.n, 1)?;
                neutral("frequency_penalty", self.frequency_penalty, 0.0)?;
                neutral("presence_penalty", self.presence_penalty, 0.0)?;
                neutral("repetition_penalty", self.repetition_penalty, 1.0)?;
                neutral("logit_bias", self.logit_bias.take(), [].into())?;
                let obfuscation = self.stream_options.include_obfuscation;
                neutral("stream_options.include_obfuscation", obfuscation, false)?;
                let guided = format::StructuredOutputs {
                    choice: self.guided_choice.take(),
                    regex: self.guided_regex.take(),
                    json: self.guided_json.take(),
                    json_object: None,
                };
                let structured = take(&mut self.structured_outputs);
                Ok(crate::apis::generation::GenerationSettings {
                    max_tokens: parameters::max_tokens(self.max_tokens, self.max_completion_tokens)?,
                    temperature: self.temperature,
                    top_p: self.top_p,
                    top_k: parameters::top_k(self.top_k)?,
                    seed: self.seed,
                    stop: take(&mut self.stop.0),
                    logprobs: None,
                    thinking: None,
                    format: format::constraint(take(&mut self.response_format), structured, guided)?,
                    truncation: parameters::truncation(self.truncate_prompt_tokens)?,
                    references: crate::apis::references::References::new(take(&mut self.metadata), None),
                    store: self.store,
                })
            }
        }
    };
}
pub(super) use generation_request;

pub(super) fn max_tokens(old: Option<u32>, new: Option<u32>) -> Result<Option<u32>> {
    if old.zip(new).is_some_and(|(old, new)| old != new) {
        return Err(HttpRefusal::invalid(
            "max_tokens",
            "differs from max_completion_tokens; omit it",
        ));
    }
    Ok(old.or(new))
}

pub(super) fn top_k(count: Option<i64>) -> Result<u32> {
    u32::try_from(count.filter(|count| *count != -1).unwrap_or(0)).map_err(|_| {
        HttpRefusal::invalid("top_k", "must be a number of tokens, or 0 or -1 for all")
    })
}

pub(super) fn truncation(count: Option<i64>) -> Result<Option<Truncation>> {
    match count {
        None => Ok(None),
        Some(-1) => Ok(Some(Truncation::ToFit)),
        Some(count @ 1..) => Ok(Some(Truncation::Last(count.try_into().unwrap_or(u32::MAX)))),
        Some(_) => Err(HttpRefusal::invalid(
            "truncate_prompt_tokens",
            "must be at least 1, or -1 to keep what fits",
        )),
    }
}
