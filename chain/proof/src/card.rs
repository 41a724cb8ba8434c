//! Cards: what a model's author says that its tensors mean. The model's root covers its card.

use bincode::{Decode, Encode};
use palisade_primitives::byte_enum;
use palisade_primitives::codec::{Canonical, encode};
use palisade_primitives::digest::Digest;
use palisade_primitives::manifest::CARD_BYTES_MAX;

use crate::fuel::FuelFormula;
use crate::reader::decode;
use crate::vocabulary::Vocabulary;

const CARD_VERSION: u8 = 1;

/// Names of the inputs and outputs of a model with a card.
pub mod ports {
    /// Token ids of an embedding model, padded with 0 on the right: i64 `[rows, length]`.
    pub const INPUT_IDS: &str = "input_ids";
    /// 1 for a token and 0 for padding: i64 `[rows, length]`.
    pub const ATTENTION_MASK: &str = "attention_mask";
    /// All 0: i64 `[rows, length]`. Not every model takes it.
    pub const TOKEN_TYPE_IDS: &str = "token_type_ids";
    /// Output of an embedding model: f32 `[rows, dimensions]`.
    pub const EMBEDDING: &str = "embedding";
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
    /// Output of a generation model: the new token ids, with the one that ended it. i64 `[count]`.
    pub const TOKENS: &str = "tokens";
}

byte_enum! {
    /// What a model does with text. It fixes the meaning of the model's [`ports`].
    Task, "not a task" {
        Embedding = 1, "embedding";
        Generation = 2, "generation";
    }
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
}

impl Canonical for Card {
    const BYTES_MAX: usize = CARD_BYTES_MAX;
}

impl Card {
    #[must_use]
    pub fn new(task: Task, vocabulary: &Vocabulary, end_tokens: Vec<u32>) -> Self {
        let (vocabulary_size, vocabulary_root) = (vocabulary.size(), vocabulary.root());
        let fuel = FuelFormula::default();
        Self { version: CARD_VERSION, task, vocabulary_size, vocabulary_root, end_tokens, fuel }
    }

    #[must_use]
    pub fn with_fuel(self, fuel: FuelFormula) -> Self {
        Self { fuel, ..self }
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
