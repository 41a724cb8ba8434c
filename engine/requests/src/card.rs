//! [`Card`]: the task of a model, and what a client needs to use it without its file.

use std::collections::BTreeMap;
use std::fmt;

use palisade_primitives::units::Fuel;
use serde::{Deserialize, Serialize};

use crate::policy::ScoreRange;
use crate::{Policy, Table};

/// Names of the inputs and outputs of the graph of a model with a card.
pub mod ports {
    /// Token ids: i64 `[1, length]`.
    pub const INPUT_IDS: &str = "input_ids";
    /// All 1: i64 `[1, length]`.
    pub const ATTENTION_MASK: &str = "attention_mask";
    /// 0, or 1 in the second text of a pair: i64 `[1, length]`. Not every model takes it.
    pub const TOKEN_TYPE_IDS: &str = "token_type_ids";
    /// f32 `[1, dimensions]`.
    pub const EMBEDDING: &str = "embedding";
    /// f32 `[1, labels]`, or `[1, length, labels]` if the model classifies tokens.
    pub const LOGITS: &str = "logits";
    /// The logits after the head's activation, in the same shape. For a table, the probabilities.
    pub const SCORES: &str = "scores";
    /// The only input of a model of tables: f64 `[1, columns]`.
    pub const ROW: &str = "row";
    /// What a model of tables without labels gives: f32 `[1, 1]`.
    pub const VALUE: &str = "value";
    /// A decoder gives this name to the length of its token ids if it cannot read a prompt in pieces.
    pub const WHOLE_PROMPT: &str = "whole_prompt";
}

/// What a model does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Task {
    /// The task of a model without a card.
    Tensors,
    Embedding,
    Generation,
    Classification,
    Reranking,
    TokenClassification,
    Table,
}

/// The card of a model of texts or tables. Its manifest holds it as JSON, so the model's root covers it.
/// That of a table has only `task`, `table`, `policy` and `fuel`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Card {
    pub task: Task,
    /// The most tokens of one text or pair, or of a prompt and its answer.
    #[serde(default)]
    pub tokens_max: u32,
    #[serde(default)]
    pub vocabulary_size: u32,
    /// The length of an embedding.
    pub dimensions: Option<u32>,
    pub head: Option<Head>,
    /// `None` for a model without a chat template.
    pub chat: Option<ChatFeatures>,
    /// The tokens with which the model ends an answer.
    #[serde(default)]
    pub end_tokens: Vec<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<Table>,
    /// Only for a table or a text classifier. Without one, no response has a decision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<Policy>,
    pub fuel: FuelFormula,
    /// The SHA-256 of each file that the import has read, by its path.
    #[serde(default)]
    pub sources: BTreeMap<String, String>,
}

/// The meaning of the outputs of a model that classifies or ranks.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Head {
    /// A name for each position on the last axis of [`ports::SCORES`].
    pub labels: Vec<String>,
    pub activation: Activation,
}

/// How a model computes its scores from its logits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Activation {
    Identity,
    /// Over all labels, of which one applies.
    Softmax,
    /// For each label by itself.
    Sigmoid,
}

/// What the import has found out about a chat template.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChatFeatures {
    /// Whether the model can think before it answers.
    pub thinks: bool,
    /// Whether it writes tool calls in a syntax that validators can parse.
    pub calls_tools: bool,
    /// Whether the template tells the model the date.
    pub reads_date: bool,
}

/// An upper bound on the fuel of a model's graph, according to its author.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FuelFormula {
    /// The fuel for opening graph, tokenizer and template, which a job pays once.
    pub setup: u64,
    /// A polynomial for one text, pair or prompt, or for one row with the runs for its reasons.
    pub terms: Vec<FuelTerm>,
}

/// The product of a coefficient and some numbers of tokens. A factor that is named twice is squared.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FuelTerm {
    pub coefficient: u64,
    pub factors: Vec<Factor>,
}

/// Names a field of [`TokenCounts`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Factor {
    Input,
    Generated,
    Scored,
}

/// The numbers of tokens on which fuel depends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TokenCounts {
    pub input: u64,
    pub generated: u64,
    /// The tokens of the input that get a log-probability.
    pub scored: u64,
}

impl Card {
    /// The value of a manifest's `card`.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all keys are strings")
    }

    /// Bounds the lists that the runner reads for every request without charging for it.
    ///
    /// # Errors
    /// The rule by which validators refuse a model with this card.
    pub fn check(&self) -> Result<(), &'static str> {
        let terms = &self.fuel.terms;
        if terms.len() > 32 || terms.iter().any(|term| term.factors.len() > 4) {
            return Err("a fuel formula has at most 32 terms of at most 4 factors");
        }
        if self.end_tokens.len() > 256 {
            return Err("a model has at most 256 end tokens");
        }
        if self.task == Task::Tensors {
            return Err("a model that takes only tensors has no card");
        }
        if self.table.is_some() != (self.task == Task::Table) {
            return Err("a card has columns exactly if its task is a table");
        }
        self.table.as_ref().map_or(Ok(()), Table::check)?;
        self.check_policy()
    }

    /// The lowest version of the protocol whose validators run a model with this card.
    #[must_use]
    pub fn protocol(&self) -> u32 {
        if self.table.as_ref().is_some_and(|table| !table.ranges.is_empty()) { 2 } else { 1 }
    }

    fn check_policy(&self) -> Result<(), &'static str> {
        let Some(policy) = &self.policy else {
            let has_baseline = self.table.as_ref().is_some_and(|table| table.baseline.is_some());
            return if has_baseline { Err("a baseline needs a policy") } else { Ok(()) };
        };
        match (self.task, &self.table, &self.head) {
            (Task::Table, Some(table), _) if table.labels.is_empty() => {
                policy.check(&[], ScoreRange::Unbounded)
            }
            (Task::Table, Some(table), _) => policy.check(&table.labels, ScoreRange::Probability),
            (Task::Classification, _, Some(head)) => match head.activation {
                Activation::Identity => policy.check(&head.labels, ScoreRange::Unbounded),
                _ => policy.check(&head.labels, ScoreRange::Probability),
            },
            _ => Err("only a model of tables or a text classifier can have a policy"),
        }
    }

    /// `None` if the bytes are empty or not a card.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}

impl FuelFormula {
    /// The value of the polynomial, without [`Self::setup`]. It saturates.
    #[must_use]
    pub fn at(&self, tokens: TokenCounts) -> Fuel {
        let value = |factor: &Factor| match factor {
            Factor::Input => tokens.input,
            Factor::Generated => tokens.generated,
            Factor::Scored => tokens.scored,
        };
        let product = |term: &FuelTerm| {
            term.factors.iter().map(value).fold(term.coefficient, u64::saturating_mul)
        };
        Fuel(self.terms.iter().map(product).fold(0, u64::saturating_add))
    }
}

impl fmt::Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
