//! OpenAI's two forms of log-probabilities. All values are from before temperature and constraint.

use indexmap::IndexMap;
use palisade_models::ScoredToken;
use palisade_proof::Vocabulary;
use serde::Serialize;
use utoipa::ToSchema;

use crate::generation::{Generated, Generator, spelling};

/// OpenAI's value for an impossible token, because JSON has no infinity.
const LOGPROB_MIN: f32 = -9999.0;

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
    /// In characters from the start of the prompt.
    text_offset: Vec<usize>,
}

pub(super) fn of_message(
    model: &Generator<'_>,
    generated: &Generated,
    alternatives: u32,
) -> Vec<TokenLogprob> {
    let describe = |&(id, logprob): &(u32, f32)| TopLogprob {
        token: spelling::name(&model.vocabulary, id),
        logprob: logprob.max(LOGPROB_MIN),
        bytes: spelling::bytes(&model.vocabulary, id).to_vec(),
    };
    let tokens = generated.continuation.tokens[..generated.text_tokens].iter();
    let tokens = tokens.map(|token| TokenLogprob {
        chosen: describe(&(token.id, token.logprob)),
        top_logprobs: token.top.iter().take(alternatives as usize).map(describe).collect(),
    });
    tokens.collect()
}

impl CompletionLogprobs {
    /// For a prompt that was scored, and reads as `text`.
    pub(super) fn of_prompt(
        vocabulary: &Vocabulary,
        generated: &Generated,
        text: &str,
        alternatives: u32,
    ) -> Self {
        let mut lists = Self {
            tokens: vec![spelling::name(vocabulary, generated.prompt[0])],
            token_logprobs: vec![None],
            top_logprobs: vec![None],
            text_offset: spelling::offsets(vocabulary, &generated.prompt, text),
        };
        lists.extend(vocabulary, &generated.continuation.scored, alternatives);
        lists
    }

    /// Appends the new tokens. An end token is listed too, because evaluation tools ask for one new token
    /// and then drop the last item.
    pub(super) fn with_answer(
        mut self,
        vocabulary: &Vocabulary,
        generated: &Generated,
        prompt: &str,
        alternatives: u32,
    ) -> Self {
        let Generated { continuation, text_tokens, text, .. } = generated;
        let is_cut = *text_tokens < continuation.text_ids().len();
        let tokens =
            if is_cut { &continuation.tokens[..*text_tokens] } else { &continuation.tokens };
        let ids: Vec<u32> = tokens.iter().map(|token| token.id).collect();
        let start = prompt.chars().count();
        self.text_offset
            .extend(spelling::offsets(vocabulary, &ids, text).iter().map(|at| start + at));
        self.extend(vocabulary, tokens, alternatives);
        self
    }

    fn extend(&mut self, vocabulary: &Vocabulary, tokens: &[ScoredToken], alternatives: u32) {
        for token in tokens {
            let mut top = IndexMap::new();
            for (id, logprob) in
                token.top.iter().take(alternatives as usize).chain([&(token.id, token.logprob)])
            {
                // Two tokens can have the same text. The more likely one is kept.
                top.entry(spelling::name(vocabulary, *id)).or_insert(logprob.max(LOGPROB_MIN));
            }
            self.tokens.push(spelling::name(vocabulary, token.id));
            self.token_logprobs.push(Some(token.logprob.max(LOGPROB_MIN)));
            self.top_logprobs.push(Some(top));
        }
    }
}
