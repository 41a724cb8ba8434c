//! OpenAI's two forms of log-probabilities. All values are from before temperature and constraint.

use indexmap::IndexMap;
use palisade_requests::{Generated, ScoredToken, TokenWithLogprob};
use serde::Serialize;
use utoipa::ToSchema;

/// A token of a message, and the most likely tokens at its position.
#[derive(Clone, Serialize, ToSchema)]
pub(crate) struct TokenLogprob {
    #[serde(flatten)]
    chosen: TopLogprob,
    top_logprobs: Vec<TopLogprob>,
}

#[derive(Clone, Serialize, ToSchema)]
struct TopLogprob {
    token: String,
    logprob: f32,
    /// The token's UTF-8, which may be part of a character.
    #[schema(value_type = Vec<u32>)]
    bytes: Vec<u8>,
}

/// Lists with an item for each token. The first token of a prompt has null for its probabilities.
#[derive(Default, Serialize, ToSchema)]
pub(super) struct CompletionLogprobs {
    tokens: Vec<String>,
    token_logprobs: Vec<Option<f32>>,
    /// The most likely tokens, and the actual one.
    #[schema(value_type = Vec<Option<std::collections::BTreeMap<String, f32>>>)]
    top_logprobs: Vec<Option<IndexMap<String, f32>>>,
    /// The offset of each token, in characters from the start of the prompt.
    text_offset: Vec<usize>,
}

/// `None` if the request has not asked for them.
pub(super) fn of_message(generated: &Generated) -> Option<Vec<TokenLogprob>> {
    let describe = |token: &TokenWithLogprob| TopLogprob {
        token: name(token),
        logprob: token.logprob.unwrap_or_default(),
        bytes: bytes(token).to_vec(),
    };
    let tokens = generated.logprobs.as_ref()?.answer.iter().map(|scored| TokenLogprob {
        chosen: describe(&scored.token),
        top_logprobs: scored.alternatives.iter().map(describe).collect(),
    });
    Some(tokens.collect())
}

/// The tokens one after another, including the names of control tokens.
pub(super) fn text_of(tokens: &[ScoredToken]) -> String {
    let all: Vec<u8> = tokens.iter().flat_map(|scored| bytes(&scored.token)).copied().collect();
    String::from_utf8_lossy(&all).into_owned()
}

fn bytes(token: &TokenWithLogprob) -> &[u8] {
    token.bytes.as_deref().unwrap_or(token.text.as_bytes())
}

/// A token as OpenAI writes it: its text, or `bytes:\xe2\x80` if it has part of a character.
fn name(token: &TokenWithLogprob) -> String {
    match &token.bytes {
        Some(bytes) => format!("bytes:{}", bytes.escape_ascii()),
        None => token.text.clone(),
    }
}

impl CompletionLogprobs {
    /// Appends the tokens of a text that begins at the character `start`.
    pub(super) fn with(mut self, tokens: &[ScoredToken], start: usize) -> Self {
        for ScoredToken { token, offset, alternatives } in tokens {
            let mut top = IndexMap::new();
            for listed in alternatives.iter().chain([token]) {
                // Two tokens can have the same text. The more likely one is kept.
                top.entry(name(listed)).or_insert(listed.logprob.unwrap_or_default());
            }
            self.tokens.push(name(token));
            self.token_logprobs.push(token.logprob);
            self.top_logprobs.push(token.logprob.map(|_| top));
            self.text_offset.push(start + *offset as usize);
        }
        self
    }
}
