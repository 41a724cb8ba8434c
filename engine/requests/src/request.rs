//! [`Request`]: one question to a model.

use serde::{Deserialize, Serialize};

use crate::encoding::tensor_headers;
use crate::{Card, Chat, Json, Message, MessageRole, Row, Task, Tensor, ToolChoice, Tools};

/// One question to a model, which runs apart from the other requests of its job.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Request {
    #[serde(flatten)]
    pub body: RequestBody,
    /// The client's own label, such as a case number. Proofs show it, and the model does not read it.
    pub reference: Option<String>,
}

/// What the model gets. It must be for the task in the model's card, or tensors for any model that
/// has neither a table nor a policy.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "task", rename_all = "kebab-case", deny_unknown_fields)]
pub enum RequestBody {
    Tensors {
        /// In the order of the model's inputs.
        #[serde(with = "tensor_headers")]
        tensors: Vec<Tensor>,
        /// Names of the outputs to return, in this order; empty for all.
        #[serde(default)]
        outputs: Vec<String>,
    },
    Embedding {
        text: String,
        truncate: Option<Truncate>,
    },
    Classification {
        text: String,
        /// A second text, such as the hypothesis after a premise.
        pair: Option<String>,
        truncate: Option<Truncate>,
    },
    TokenClassification {
        text: String,
        #[serde(default)]
        aggregation: Aggregation,
        truncate: Option<Truncate>,
    },
    Reranking {
        query: String,
        documents: Vec<String>,
        /// Applies to the query together with one document.
        truncate: Option<Truncate>,
        /// Also truncates each document by itself to this many tokens.
        document_tokens: Option<u32>,
    },
    Generation(Box<Generation>),
    Table {
        row: Row,
    },
}

/// Allows validators to shorten a text. Without it, a text that is too long is an error: an insult after
/// 512 harmless tokens would otherwise be proven harmless.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Truncate {
    /// The tokens that are kept, including control tokens. Of a pair, the longer text is cut first.
    pub tokens: u32,
    pub side: Side,
}

/// The end of a text from which tokens are removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Side {
    #[serde(alias = "Left")]
    Left,
    #[default]
    #[serde(alias = "Right")]
    Right,
}

/// How classified tokens are grouped into entities: the `aggregation_strategy` of `transformers`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Aggregation {
    /// Each token is reported by itself.
    None,
    /// Each token keeps its label, so an entity may end inside a word.
    #[default]
    Simple,
    /// A word has the scores of its first token.
    First,
    /// A word has the mean scores of its tokens.
    Average,
    /// A word has the scores of its most confident token.
    Max,
}

/// Continues or scores a prompt.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Generation {
    pub prompt: Prompt,
    /// With 0, the prompt is only scored. The answer also ends when the model's context is full.
    pub max_tokens: u32,
    /// `None` takes the most likely token at each step.
    pub sampling: Option<Sampling>,
    /// The answer ends before the first of these texts, or at a control token with such a name.
    #[serde(default)]
    pub stop: Vec<String>,
    pub format: Option<Format>,
    pub logprobs: Option<Logprobs>,
    /// Its side must be [`Side::Left`].
    pub truncate: Option<Truncate>,
}

/// What a model continues.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Prompt {
    Chat(Chat),
    Text(String),
    /// Token ids, which are taken as they are. Verifiers show them as numbers, with a warning.
    Tokens(Vec<u32>),
}

/// Draws each token at random.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sampling {
    /// Above 0, and at most 2.
    pub temperature: f64,
    /// Only this many of the most likely tokens are considered, or all if it is 0.
    pub top_k: u32,
    /// Of those, only the most likely are considered that together have this probability.
    pub top_p: f64,
    /// The random numbers follow from it.
    pub seed: u32,
}

/// Restricts the answers that the model can give. The model does not read it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Format {
    /// JSON that validates against the schema.
    JsonSchema(Json),
    /// Any JSON object, to a bounded depth.
    JsonObject,
    /// Exactly one of these texts.
    Choices(Vec<String>),
    /// Text that the regular expression matches from start to end.
    Regex(String),
}

/// Asks for the tokens of the answer with their log-probabilities.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Logprobs {
    /// How many of the most likely tokens are listed at each position.
    pub alternatives: u32,
    /// Whether the prompt's tokens are listed too.
    pub prompt: bool,
}

impl Request {
    /// What the model's task does with one text; `None` if it needs more. A language model gets the
    /// text as a user's message if it has a chat template, and writes at most `max_tokens`.
    #[must_use]
    pub fn of_text(card: &Card, text: &str, max_tokens: u32) -> Option<Self> {
        let text = text.to_owned();
        let truncate = None;
        let aggregation = Aggregation::default();
        Some(match card.task {
            Task::Tensors | Task::Reranking | Task::Table => return None,
            Task::Embedding => RequestBody::Embedding { text, truncate }.into(),
            Task::Classification => {
                RequestBody::Classification { text, pair: None, truncate }.into()
            }
            Task::TokenClassification => {
                RequestBody::TokenClassification { text, aggregation, truncate }.into()
            }
            Task::Generation if card.chat.is_some() => {
                let chat = vec![Message::new(MessageRole::User, text)].into();
                Generation::new(Prompt::Chat(chat), max_tokens).into()
            }
            Task::Generation => Generation::new(Prompt::Text(text), max_tokens).into(),
        })
    }
}

impl RequestBody {
    /// How validators may shorten its text.
    #[must_use]
    pub fn truncate(&self) -> Option<Truncate> {
        match self {
            Self::Tensors { .. } | Self::Table { .. } => None,
            Self::Embedding { truncate, .. }
            | Self::Classification { truncate, .. }
            | Self::TokenClassification { truncate, .. }
            | Self::Reranking { truncate, .. } => *truncate,
            Self::Generation(generation) => generation.truncate,
        }
    }

    #[must_use]
    pub const fn task(&self) -> Task {
        match self {
            Self::Tensors { .. } => Task::Tensors,
            Self::Embedding { .. } => Task::Embedding,
            Self::Classification { .. } => Task::Classification,
            Self::TokenClassification { .. } => Task::TokenClassification,
            Self::Reranking { .. } => Task::Reranking,
            Self::Generation(_) => Task::Generation,
            Self::Table { .. } => Task::Table,
        }
    }
}

impl Generation {
    /// Takes the most likely tokens, without any restriction.
    #[must_use]
    pub const fn new(prompt: Prompt, max_tokens: u32) -> Self {
        let sampling = None;
        let format = None;
        let logprobs = None;
        let truncate = None;
        Self { prompt, max_tokens, sampling, stop: Vec::new(), format, logprobs, truncate }
    }

    /// The functions that a chat offers.
    #[must_use]
    pub const fn tools(&self) -> Option<&Tools> {
        if let Prompt::Chat(chat) = &self.prompt { chat.tools.as_ref() } else { None }
    }

    /// Whether some answers are not allowed. Tools restrict the model only if the request asks for a
    /// guarantee: that there is a call, that there is at most one, or that its arguments are valid.
    #[must_use]
    pub fn is_constrained(&self) -> bool {
        let has_guarantee = |tools: &Tools| {
            let is_strict = tools.functions.iter().any(|function| function.strict);
            tools.choice != ToolChoice::Auto || !tools.parallel || is_strict
        };
        self.format.is_some() || self.tools().is_some_and(has_guarantee)
    }
}

impl From<RequestBody> for Request {
    fn from(body: RequestBody) -> Self {
        Self { body, reference: None }
    }
}

impl From<Generation> for Request {
    fn from(generation: Generation) -> Self {
        RequestBody::Generation(Box::new(generation)).into()
    }
}

impl From<Row> for Request {
    fn from(row: Row) -> Self {
        RequestBody::Table { row }.into()
    }
}

/// Asks for all outputs.
impl From<Vec<Tensor>> for Request {
    fn from(tensors: Vec<Tensor>) -> Self {
        RequestBody::Tensors { tensors, outputs: Vec::new() }.into()
    }
}
