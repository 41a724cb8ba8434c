//! [`Response`]: what validators answer to one request.
//!
//! All numbers in its JSON are finite. Positions in a text count Unicode code points, as Python does.

use serde::{Deserialize, Serialize};

use crate::encoding::tensor_headers;
use crate::{Activation, Decision, Reason, RequestError, Task, Tensor};

/// The answer to a request, or why there is none. Only validators write it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub enum Response {
    Error(RequestError),
    Tensors {
        #[serde(with = "tensor_headers")]
        tensors: Vec<Tensor>,
        /// If this is a text task, the request has bypassed the model's tokenizer.
        model_task: Task,
    },
    Embedding {
        /// One tensor, `embedding`: f32 `[dimensions]`.
        #[serde(with = "tensor_headers")]
        tensors: Vec<Tensor>,
        input: InputUsage,
    },
    Classification {
        /// `None` if the card has no policy.
        #[serde(skip_serializing_if = "Option::is_none")]
        decision: Option<Decision>,
        /// All labels, the best first.
        labels: Vec<Label>,
        activation: Activation,
        input: InputUsage,
    },
    TokenClassification {
        /// In the order of the text, including the parts with the label `O`, which are no entity.
        entities: Vec<Entity>,
        input: InputUsage,
    },
    Reranking {
        /// All documents, the best first.
        ranking: Vec<Rank>,
        input: InputUsage,
    },
    Generation(Box<Generated>),
    Table {
        /// `None` if the card has no policy.
        #[serde(skip_serializing_if = "Option::is_none")]
        decision: Option<Decision>,
        /// What counted most against the row, the strongest first. `None` if the card has no baseline, or if
        /// the decision is the most favourable one. Empty if the model can give no reasons for this row.
        #[serde(skip_serializing_if = "Option::is_none")]
        reasons: Option<Vec<Reason>>,
        /// All classes, the most likely first. Empty if the model gives a number.
        labels: Vec<Probability>,
        value: Option<f32>,
    },
}

/// A class of a row.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Probability {
    pub label: String,
    /// From 0 to 1.
    pub score: f32,
}

/// How much of a request's text the model has read.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct InputUsage {
    /// The number of tokens that it has read.
    pub tokens: u32,
    /// Whether truncation has removed any token, even one of the chat template.
    pub truncated: bool,
    /// Every part of the texts that it did not get, except white space.
    pub unread: Vec<Unread>,
}

/// A part of a request that the model did not get.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Unread {
    /// A JSON pointer (RFC 6901) into the request, such as `/prompt/chat/messages/0/content`.
    pub member: String,
    /// Start and end within that string or list of token ids; `None` for the whole member.
    pub span: Option<[u32; 2]>,
    pub reason: UnreadReason,
}

/// Why a model did not get a part of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnreadReason {
    Truncated,
    /// The tokenizer has replaced it by the unknown token.
    Unknown,
    /// The tokenizer has removed it.
    Removed,
    /// The chat template has left it out.
    Omitted,
}

/// A class with its score.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Label {
    pub label: String,
    pub score: f32,
    pub logit: f32,
}

/// A part of a text with its label.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Entity {
    pub label: String,
    pub score: f32,
    /// As the tokenizer decodes it, so case and spaces may differ from the text.
    pub word: String,
    /// Start and end within the text.
    pub span: [u32; 2],
    /// The position of its first token among those that the model read.
    pub token: u32,
}

/// How well a document fits the query.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct Rank {
    /// The position of the document in the request.
    pub index: u32,
    /// The sigmoid of the logit, as rerank APIs return it.
    pub score: f32,
    pub logit: f32,
}

/// What a model has written.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Generated {
    /// Without reasoning, tool calls and the stop text. Control tokens appear by their names.
    pub text: String,
    pub reasoning_content: Option<String>,
    pub tool_calls: Vec<FunctionCall>,
    pub end: End,
    /// The places at which the request allowed only listed values.
    pub choices: Vec<Choice>,
    /// The other places at which not every value was allowed, as with a pattern or a range.
    /// They are pointers like [`Choice::member`].
    pub restricted: Vec<String>,
    /// The number of tokens that it has written, including the one that ended the answer.
    pub tokens: u32,
    pub input: InputUsage,
    pub logprobs: Option<ScoredTokens>,
}

/// A call that the model asks for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FunctionCall {
    pub name: String,
    /// JSON, as the model wrote it.
    pub arguments: String,
}

/// Why an answer has ended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// The model has ended it, or its format allows nothing more.
    Complete,
    /// The model wrote this one of the request's stop texts.
    Stop(String),
    MaxTokens,
    ContextFull,
}

/// A place in an answer at which only listed values were allowed, such as an `enum` of a schema.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Choice {
    /// A JSON pointer into the answer, such as `/decision`, or `/tool_calls/0/name` for a call. It is
    /// empty if the choice is the whole answer.
    pub member: String,
    /// The allowed values in their exact spelling, which is JSON inside JSON. There may be only one.
    pub allowed: Vec<String>,
    /// The position of the chosen value in `allowed`.
    pub chosen: u32,
    /// The probability of the chosen value among the allowed ones.
    pub probability: f32,
    /// Whether `probability` is only a lower bound, because there were too many values to score them all.
    pub at_least: bool,
    /// Its probability among everything that the model could have written there.
    pub unconstrained_probability: f32,
}

/// The tokens of a prompt and its answer.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ScoredTokens {
    /// Empty unless the request asks for them.
    pub prompt: Vec<ScoredToken>,
    /// All tokens before the stop text, also those of reasoning and tool calls. The end token is listed
    /// unless the prompt is a chat.
    pub answer: Vec<ScoredToken>,
}

/// A token at its place in a prompt or an answer.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ScoredToken {
    #[serde(flatten)]
    pub token: TokenWithLogprob,
    /// Where it begins in the text of the prompt or the answer.
    pub offset: u32,
    /// The most likely tokens at this place, the best first.
    pub alternatives: Vec<TokenWithLogprob>,
}

/// A token with its probability.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct TokenWithLogprob {
    pub id: u32,
    pub text: String,
    /// Its bytes if they are not UTF-8. `text` then has replacement characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<Vec<u8>>,
    /// The natural logarithm of its probability before sampling and format apply, and at least -9999.
    /// The first token of a prompt has none.
    pub logprob: Option<f32>,
}

impl Response {
    /// `None` for an error, and for a model without a policy.
    #[must_use]
    pub const fn decision(&self) -> Option<&Decision> {
        match self {
            Self::Classification { decision, .. } | Self::Table { decision, .. } => {
                decision.as_ref()
            }
            _ => None,
        }
    }

    /// `None` unless it answers a text.
    #[must_use]
    pub fn input(&self) -> Option<&InputUsage> {
        match self {
            Self::Error(_) | Self::Tensors { .. } | Self::Table { .. } => None,
            Self::Embedding { input, .. }
            | Self::Classification { input, .. }
            | Self::TokenClassification { input, .. }
            | Self::Reranking { input, .. } => Some(input),
            Self::Generation(generated) => Some(&generated.input),
        }
    }
}
