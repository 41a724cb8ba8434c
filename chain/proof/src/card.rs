//! Cards: what a model's author says that its tensors mean. The model's root covers its card.

use bincode::{Decode, Encode};
use palisade_primitives::byte_enum;
use palisade_primitives::codec::{Canonical, encode};
use palisade_primitives::digest::Digest;
use palisade_primitives::manifest::CARD_BYTES_MAX;

use crate::fuel::FuelFormula;
use crate::origin::Origin;
use crate::reader::decode;
use crate::vocabulary::Vocabulary;

const CARD_VERSION: u8 = 1;

/// Names of the inputs and outputs of a model with a card.
pub mod ports {
    /// Token ids of a model that does not generate, padded with 0 on the right: i64 `[rows, length]`.
    pub const INPUT_IDS: &str = "input_ids";
    /// 1 for a token and 0 for padding: i64 `[rows, length]`.
    pub const ATTENTION_MASK: &str = "attention_mask";
    /// 0, or 1 in the second text of a pair: i64 `[rows, length]`. Not every model takes it.
    pub const TOKEN_TYPE_IDS: &str = "token_type_ids";
    /// Output of an embedding model: f32 `[rows, dimensions]`.
    pub const EMBEDDING: &str = "embedding";
    /// Output of a model with a [`Head`](super::Head): f32 `[rows, labels]`, or `[rows, length, labels]`
    /// if it classifies tokens.
    pub const LOGITS: &str = "logits";
    /// The logits after the head's activation, in the same shape.
    pub const SCORES: &str = "scores";
    /// Token ids: i64 `[1, length]`.
    pub const PROMPT: &str = "prompt";
    /// A number in `[0, 1)` for each token that may be generated: f32 `[limit]`.
    pub const RANDOM: &str = "random";
    /// f32 `[1]`.
    pub const TEMPERATURE: &str = "temperature";
    /// f32 `[1]`.
    pub const TOP_P: &str = "top_p";
    /// At least one token id after which generation ends: i64 `[count]`.
    pub const STOP: &str = "stop";
    /// All 0: u8 `[scored, alternatives]`. Only its shape is read: how many of the prompt's last tokens
    /// get a log-probability, and how many alternatives are listed for each token.
    pub const SCORING: &str = "scoring";
    /// Only so many of the most likely tokens are sampled from, or all if it is 0: i64 `[1]`.
    pub const TOP_K: &str = "top_k";
    /// For each token its column in [`TRANSITIONS`]: u16 `[vocabulary]`, or `[0]` without a constraint.
    pub const TOKEN_CLASSES: &str = "token_classes";
    /// The automaton of a constraint, which starts in state 0: the state after a token of each class, or
    /// -1 if it is not allowed. i16 `[states, classes]`, or `[0, 0]` without a constraint.
    pub const TRANSITIONS: &str = "transitions";
    /// Output of a generation model: the new token ids, with the one that ended it. i64 `[count]`.
    pub const TOKENS: &str = "tokens";
    /// Log-probabilities of the scored and the new tokens, before temperature and constraint:
    /// f32 `[scored + count]`.
    pub const LOGPROBS: &str = "logprobs";
    /// The most likely tokens at those positions: i64 `[scored + count, max(alternatives, 1)]`. The
    /// model's own choice is always listed, so that no input can override it unseen.
    pub const TOP_TOKENS: &str = "top_tokens";
    /// Their log-probabilities: f32, in the same shape.
    pub const TOP_LOGPROBS: &str = "top_logprobs";
}

byte_enum! {
    /// What a model does with text. It fixes the meaning of the model's [`ports`].
    Task, "not a task" {
        Embedding = 1, "embedding";
        Generation = 2, "generation";
        Classification = 3, "classification";
        Reranking = 4, "reranking";
        TokenClassification = 5, "token-classification";
    }
}

byte_enum! {
    /// How a model computes its scores from its logits.
    Activation, "not an activation" {
        Identity = 0, "identity";
        /// Over all labels, of which one applies.
        Softmax = 1, "softmax";
        /// For each label by itself.
        Sigmoid = 2, "sigmoid";
    }
}

/// The meaning of the outputs of a model that classifies or ranks.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Head {
    /// A name for each position on the last axis of [`ports::SCORES`].
    pub labels: Vec<String>,
    pub activation: Activation,
}

/// The card of a text model, as its manifest has it.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Card {
    version: u8,
    pub task: Task,
    /// Size and Merkle root of its [`Vocabulary`].
    pub vocabulary_size: u32,
    pub vocabulary_root: Digest,
    /// The tokens with which the model ends an answer.
    pub end_tokens: Vec<u32>,
    /// For clients that submit jobs. Verifiers only decode it.
    pub fuel: FuelFormula,
    pub head: Option<Head>,
    /// `None` if the model came as an ONNX file.
    pub origin: Option<Origin>,
}

impl Canonical for Card {
    const BYTES_MAX: usize = CARD_BYTES_MAX;
}

impl Card {
    #[must_use]
    pub fn new(task: Task, vocabulary: &Vocabulary, end_tokens: Vec<u32>) -> Self {
        Self {
            version: CARD_VERSION,
            task,
            vocabulary_size: vocabulary.size(),
            vocabulary_root: vocabulary.root(),
            end_tokens,
            fuel: FuelFormula::default(),
            head: None,
            origin: None,
        }
    }

    #[must_use]
    pub fn with_fuel(self, fuel: FuelFormula) -> Self {
        Self { fuel, ..self }
    }

    #[must_use]
    pub fn with_head(self, head: Head) -> Self {
        Self { head: Some(head), ..self }
    }

    #[must_use]
    pub fn with_origin(self, origin: Origin) -> Self {
        Self { origin: Some(origin), ..self }
    }

    /// The value of a manifest's `card`.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        encode(self)
    }

    /// `None` if the bytes are not a card that this release knows. Proofs then show tensors.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        decode::<Self>(bytes).filter(|card| card.version == CARD_VERSION)
    }
}
