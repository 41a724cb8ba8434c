//! The rules for a request that need only the model's manifest, so that a client can apply them before it pays.

use std::collections::BTreeSet;
use std::fmt::Display;

use palisade_primitives::manifest::ModelManifest;
use thiserror::Error;

use crate::{
    Card, Chat, Generation, Prompt, Request, RequestBody, RequestError, Sampling, Side, Task,
    ToolChoice, Tools, Truncate,
};

/// Maximum length of a request's reference. The largest `metadata` of OpenAI's API fits.
pub const REFERENCE_BYTES_MAX: usize = 40 << 10;
/// Maximum number of tensors in a response.
pub const OUTPUTS_MAX: usize = 64;
/// Maximum number of documents that one request ranks.
pub const DOCUMENTS_MAX: usize = 2_048;
/// Maximum number of stop texts.
pub const STOPS_MAX: usize = 16;
/// Maximum length of a stop text.
pub const STOP_BYTES_MAX: usize = 1_024;
/// Maximum number of the most likely tokens that are listed at one position.
pub const ALTERNATIVES_MAX: u32 = 20;
/// Maximum number of messages in a chat.
pub const MESSAGES_MAX: usize = 4_096;
/// Maximum number of functions that a model is offered.
pub const FUNCTIONS_MAX: usize = 128;
const FUNCTION_NAME_BYTES_MAX: usize = 64;
/// The variables of each rendering, and the arguments that `apply_chat_template` acts on itself.
const RESERVED_VARIABLES: [&str; 9] = [
    "messages",
    "tools",
    "documents",
    "add_generation_prompt",
    "enable_thinking",
    "chat_template",
    "continue_final_message",
    "truncation",
    "max_length",
];

/// Why a model does not take a request.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("{message}")]
pub struct RequestRefusal {
    /// What validators would answer.
    pub error: RequestError,
    /// An explanation for the caller. It may quote the request and the manifest.
    pub message: String,
}

impl RequestRefusal {
    /// A JSON pointer to the member at fault.
    #[must_use]
    pub fn member(&self) -> Option<&str> {
        match &self.error {
            RequestError::Invalid { member } | RequestError::TooLong { member, .. } => Some(member),
            _ => None,
        }
    }

    pub(crate) fn invalid(member: &str, message: impl Display) -> Self {
        let error = RequestError::Invalid { member: member.to_owned() };
        Self { error, message: message.to_string() }
    }
}

macro_rules! require {
    ($condition:expr, $member:expr, $($message:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err(RequestRefusal::invalid($member, format_args!($($message)+)));
        }
    };
}

impl Request {
    /// The checks with which validators begin. `card` is that of the manifest. Whether a format is
    /// supported is checked by the crate `constraint`.
    ///
    /// # Errors
    /// For the first rule that the request breaks.
    pub fn check(
        &self,
        manifest: &ModelManifest,
        card: Option<&Card>,
    ) -> Result<(), RequestRefusal> {
        let bytes = self.reference.as_ref().map_or(0, String::len);
        require!(
            bytes <= REFERENCE_BYTES_MAX,
            "/reference",
            "the reference has {bytes} bytes, at most {REFERENCE_BYTES_MAX} allowed"
        );
        let task = self.body.task();
        let table = card.and_then(|card| card.table.as_ref());
        // A table's codes would give a proof whose numbers nobody can read, and tensors would bypass a policy.
        let takes_tensors = card.is_none_or(|card| card.table.is_none() && card.policy.is_none());
        match (&self.body, card.filter(|card| card.task == task)) {
            (RequestBody::Tensors { tensors, outputs }, _) if takes_tensors => {
                manifest
                    .accepts(tensors)
                    .map_err(|error| RequestRefusal::invalid("/tensors", error))?;
                check_outputs(outputs, manifest)?;
            }
            (_, None) => {
                let model_task = card.map_or(Task::Tensors, |card| card.task);
                let message = format!("the model's task is {model_task}, not {task}");
                return Err(RequestRefusal {
                    error: RequestError::WrongTask { model_task },
                    message,
                });
            }
            (RequestBody::Reranking { documents, document_tokens, .. }, _) => {
                check_count(documents.len(), DOCUMENTS_MAX, "/documents")?;
                let member = "/document_tokens";
                require!(*document_tokens != Some(0), member, "keep at least one token");
            }
            (RequestBody::Generation(generation), Some(card)) => generation.check(card)?,
            (RequestBody::Table { row }, _) => {
                table.map(|table| table.encode(row)).transpose()?;
            }
            _ => {}
        }
        let keeps_a_token = self.body.truncate().is_none_or(|truncate| truncate.tokens > 0);
        require!(keeps_a_token, "/truncate", "truncation must keep at least one token");
        Ok(())
    }
}

/// For a list that must not be empty.
fn check_count(count: usize, max: usize, member: &str) -> Result<(), RequestRefusal> {
    let items = member.rsplit('/').next().unwrap_or_default();
    require!((1..=max).contains(&count), member, "{count} {items}, 1 to {max} allowed");
    Ok(())
}

fn check_outputs(names: &[String], manifest: &ModelManifest) -> Result<(), RequestRefusal> {
    let member = "/outputs";
    let count = if names.is_empty() { manifest.outputs.len() } else { names.len() };
    require!(
        count <= OUTPUTS_MAX,
        member,
        "{count} outputs, at most {OUTPUTS_MAX} allowed; name those that you need"
    );
    for (index, name) in names.iter().enumerate() {
        let is_known = manifest.outputs.iter().any(|output| output.name == *name);
        require!(is_known, member, "the model has no output {name:?}");
        require!(!names[..index].contains(name), member, "output {name:?} is requested twice");
    }
    Ok(())
}

impl Generation {
    fn check(&self, card: &Card) -> Result<(), RequestRefusal> {
        match &self.prompt {
            Prompt::Chat(chat) => chat.check(card)?,
            Prompt::Text(_) => {}
            Prompt::Tokens(ids) => check_ids(ids, self.truncate, card)?,
        }
        if let Some(Sampling { temperature, top_p, .. }) = self.sampling {
            require!(
                temperature > 0.0 && temperature <= 2.0,
                "/sampling/temperature",
                "temperature must be above 0 and at most 2; without sampling, the most likely \
                 token is taken"
            );
            require!((0.0..=1.0).contains(&top_p), "/sampling/top_p", "top_p must be from 0 to 1");
        }
        let fits = |stop: &String| (1..=STOP_BYTES_MAX).contains(&stop.len());
        require!(
            self.stop.len() <= STOPS_MAX && self.stop.iter().all(fits),
            "/stop",
            "give at most {STOPS_MAX} stop texts, each of 1 to {STOP_BYTES_MAX} bytes"
        );
        require!(
            self.stop.is_empty() || !self.is_constrained(),
            "/stop",
            "a stop text could cut the answer so that it violates its format or the rules for \
             its tools; omit one of them"
        );
        require!(
            self.max_tokens > 0 || self.logprobs.is_some_and(|logprobs| logprobs.prompt),
            "/max_tokens",
            "max_tokens must be at least 1, unless the prompt's log-probabilities are asked for"
        );
        require!(
            self.logprobs.is_none_or(|logprobs| logprobs.alternatives <= ALTERNATIVES_MAX),
            "/logprobs/alternatives",
            "at most {ALTERNATIVES_MAX} alternatives can be listed for a token"
        );
        require!(
            self.truncate.is_none_or(|truncate| truncate.side == Side::Left),
            "/truncate",
            "a prompt can only be truncated on the left, because the model continues its end"
        );
        Ok(())
    }
}

fn check_ids(ids: &[u32], truncate: Option<Truncate>, card: &Card) -> Result<(), RequestRefusal> {
    let member = "/prompt/tokens";
    let size = card.vocabulary_size;
    let tokens_max = card.tokens_max;
    require!(!ids.is_empty(), member, "the prompt needs at least one token");
    require!(ids.iter().all(|id| *id < size), member, "this model's token ids are below {size}");
    let tokens = u32::try_from(ids.len()).unwrap_or(u32::MAX);
    if tokens > tokens_max && truncate.is_none() {
        let error = RequestError::TooLong { member: member.to_owned(), tokens, tokens_max };
        let message = format!("the prompt has {tokens} tokens, and the model takes {tokens_max}");
        return Err(RequestRefusal { error, message });
    }
    Ok(())
}

impl Chat {
    /// The first variable that would replace a part of the chat or one of the model's special tokens.
    #[must_use]
    pub fn reserved_variable(&self) -> Option<&str> {
        let mut names = self.variables.keys().map(String::as_str);
        names.find(|name| RESERVED_VARIABLES.contains(name) || name.ends_with("_token"))
    }

    fn check(&self, card: &Card) -> Result<(), RequestRefusal> {
        let features = card.chat.ok_or_else(|| {
            RequestRefusal::invalid(
                "/prompt/chat",
                "the model has no chat template; send a plain prompt",
            )
        })?;
        check_count(self.messages.len(), MESSAGES_MAX, "/prompt/chat/messages")?;
        require!(
            self.date.is_some() || !features.reads_date,
            "/prompt/chat/date",
            "the model's chat template needs a date, such as 2027-01-31"
        );
        require!(
            self.tools.is_none() || features.calls_tools,
            "/prompt/chat/tools",
            "the model writes tool calls in a syntax that is not supported; ask for a JSON schema"
        );
        if let Some(name) = self.reserved_variable() {
            let message = format!("the template's variable {name:.64} cannot be set; remove it");
            return Err(RequestRefusal::invalid("/prompt/chat/variables", message));
        }
        self.tools.as_ref().map_or(Ok(()), Tools::check)
    }
}

impl Tools {
    fn check(&self) -> Result<(), RequestRefusal> {
        let member = "/prompt/chat/tools/functions";
        check_count(self.functions.len(), FUNCTIONS_MAX, member)?;
        let mut names = BTreeSet::new();
        for name in self.functions.iter().map(|function| &function.name) {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
            require!(
                (1..=FUNCTION_NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed),
                member,
                "a function's name has 1 to {FUNCTION_NAME_BYTES_MAX} letters, digits and _-."
            );
            require!(names.insert(name), member, "two functions have the name {name}");
        }
        if let ToolChoice::Function(name) = &self.choice {
            let member = "/prompt/chat/tools/choice";
            require!(names.contains(name), member, "the chosen function is not among the tools");
        }
        Ok(())
    }
}
