//! The runner's prices for work outside the graph, and the limits that follow for a text request.
//!
//! A unit of fuel stands for a nanosecond. A client has no tokenizer, so it estimates the tokens of its
//! request and derives limits from them. The runner evaluates the same [`Request::fuel`] with the true
//! numbers, and answers at once if the limit is lower. Only fuel that is used is paid for.

use palisade_primitives::units::Fuel;

use crate::encoding::to_json;
use crate::{Card, Chat, Generation, Json, Prompt, Request, RequestBody, Table, TokenCounts};

/// For the salts and hashes of a request, and for an error as its response.
pub const REQUEST_FUEL: u64 = 12_000;
/// For hashing and copying a byte of a request.
pub const REQUEST_BYTE_FUEL: u64 = 2;
/// For parsing and checking a byte of JSON. Deeply nested lists are the slowest.
pub const JSON_BYTE_FUEL: u64 = 100;
/// For encoding, copying and hashing a byte of a response. That takes 16 ns on a 2.0 GHz Xeon without SHA
/// instructions, and the sandbox allows 5 ns for a unit of fuel.
pub const RESPONSE_BYTE_FUEL: u64 = 8;
/// For reading and comparing a number in the output of a model that embeds or classifies.
pub const SCORE_FUEL: u64 = 20;
/// For building a label, an entity or a rank.
pub const ENTRY_FUEL: u64 = 1_000;
/// For copying and escaping a byte of a label.
pub const LABEL_BYTE_FUEL: u64 = 8;

/// For finding and coding the value of a column, and for comparing it with one category.
const COLUMN_FUEL: u64 = 300;
const CATEGORY_FUEL: u64 = 20;
/// The longest form of a number in JSON.
const NUMBER_BYTES: usize = 24;

/// For looking at a logit of a model that generates.
pub const LOGIT_FUEL: u64 = 3;
/// For turning a logit into a probability.
pub const PROBABILITY_FUEL: u64 = 12;
/// For comparing two logits while they are ranked.
pub const COMPARISON_FUEL: u64 = 6;
/// For finding out whether a format allows a token, and in addition for each byte that this reads.
pub const FORMAT_TOKEN_FUEL: u64 = 20;
pub const FORMAT_BYTE_FUEL: u64 = 8;
/// The most that compiling a format and tools can take.
pub const FORMAT_FUEL_MAX: u64 = 1_010_000_000;
/// The tokens of a prompt that are read at once: enough to amortise reading the weights, and few enough
/// for the activations to stay in the processor's cache.
pub const PIECE_TOKENS: u32 = 128;
/// How many steps of the model beyond `max_tokens` may be spent on the probabilities of choices.
pub const CHOICE_STEPS: u32 = 48;

// Upper bounds on what the crate `text` charges for ordinary texts.
const TEXT_FUEL: u64 = 100_000;
const TEXT_BYTE_FUEL: u64 = 3_000;
const TEMPLATE_FUEL: u64 = 20_000_000;
const TEMPLATE_BYTE_FUEL: u64 = 20_000;

/// The length of an embedding that is assumed if the card has none.
const DIMENSIONS_ASSUMED: u32 = 8_192;
/// The JSON around a label, an entity, a rank or a token.
const ENTRY_BYTES: u64 = 128;

impl Request {
    /// A guess from bytes, which is above the true number for most texts and tokenizers. There is one
    /// number for each document that is ranked, none for tensors or a row, and otherwise one.
    #[must_use]
    pub fn estimate_tokens(&self, card: &Card) -> Vec<u32> {
        let estimates = match &self.body {
            RequestBody::Tensors { .. } | RequestBody::Table { .. } => Vec::new(),
            RequestBody::Embedding { text, .. } | RequestBody::TokenClassification { text, .. } => {
                vec![tokens_of(text)]
            }
            RequestBody::Classification { text, pair, .. } => {
                vec![tokens_of(text) + pair.as_ref().map_or(0, tokens_of)]
            }
            RequestBody::Reranking { query, documents, document_tokens, .. } => {
                let (query, most) = (tokens_of(query), document_tokens.map_or(u64::MAX, u64::from));
                documents.iter().map(|document| query + tokens_of(document).min(most)).collect()
            }
            RequestBody::Generation(generation) => vec![match &generation.prompt {
                Prompt::Chat(chat) => tokens_of_chat(chat),
                Prompt::Text(text) => tokens_of(text),
                Prompt::Tokens(ids) => ids.len() as u64,
            }],
        };
        let kept = self.body.truncate().map_or(u32::MAX, |truncate| truncate.tokens);
        let cap = |tokens| u32::try_from(tokens).unwrap_or(u32::MAX).min(kept).min(card.tokens_max);
        estimates.into_iter().map(cap).collect()
    }

    /// The fuel limit for a row, or for a text request with these numbers of tokens. More tokens never give less.
    /// The job also needs [`FuelFormula::setup`](crate::FuelFormula::setup), once.
    #[must_use]
    pub fn fuel(&self, card: &Card, tokens: &[u32]) -> Fuel {
        if let Some(table) = &card.table {
            return self.fuel_of_row(card, table);
        }
        let json = to_json(self).len() as u64;
        let text = |bytes: usize| TEXT_FUEL + TEXT_BYTE_FUEL * bytes as u64;
        let tokenising = match &self.body {
            RequestBody::Reranking { query, documents, .. } => {
                sum(documents.iter().map(|document| text(query.len() + document.len())))
            }
            RequestBody::Generation(generation) if matches!(generation.prompt, Prompt::Chat(_)) => {
                TEMPLATE_FUEL + TEMPLATE_BYTE_FUEL * to_json(&generation.prompt).len() as u64
            }
            _ => text(to_json(&self.body).len()),
        };
        let reading = REQUEST_FUEL + json * (REQUEST_BYTE_FUEL + JSON_BYTE_FUEL);
        Fuel(sum([reading, tokenising, self.fuel_after_tokenising(card, tokens).0]))
    }

    /// It allows for the longest value of each column. A proof shows the limits of its request and its
    /// job, which would otherwise tell how long the other rows are.
    fn fuel_of_row(&self, card: &Card, table: &Table) -> Fuel {
        let columns = table.columns.iter().map(|column| {
            let texts = column.categories().iter().filter_map(Json::as_str);
            column.name.len() + 6 + texts.map(str::len).fold(NUMBER_BYTES, usize::max)
        });
        let rest = (64 + self.reference.as_ref().map_or(0, String::len)).next_multiple_of(256);
        let json = (columns.sum::<usize>() + rest) as u64;
        Fuel(sum([
            REQUEST_FUEL + json * (REQUEST_BYTE_FUEL + JSON_BYTE_FUEL) + table_fuel(table),
            card.fuel.at(TokenCounts::default()).0,
            table.labels.len() as u64 * (SCORE_FUEL + ENTRY_FUEL),
            row_response_bytes(table) * (RESPONSE_BYTE_FUEL + LABEL_BYTE_FUEL),
        ]))
    }

    /// The part of [`Self::fuel`] that is for the graph and the response.
    #[must_use]
    pub fn fuel_after_tokenising(&self, card: &Card, tokens: &[u32]) -> Fuel {
        let labels = labels(card).len() as u64;
        let runs = tokens.iter().map(|&input| {
            let input = u64::from(input);
            let (scores, entries) = match &self.body {
                RequestBody::Generation(generation) => {
                    let counts = generation.token_counts(card, input);
                    return sum([
                        card.fuel.at(counts).0,
                        generation_fuel(generation, card, counts),
                    ]);
                }
                RequestBody::Embedding { .. } => (dimensions(card), 0),
                RequestBody::TokenClassification { .. } => (2 * labels * input, input),
                _ => (2 * labels, labels),
            };
            let graph = card.fuel.at(TokenCounts { input, ..TokenCounts::default() });
            sum([graph.0, scores * SCORE_FUEL, entries * ENTRY_FUEL])
        });
        let bytes = self.response_bytes(card, tokens);
        Fuel(sum(runs.chain([bytes.saturating_mul(RESPONSE_BYTE_FUEL + LABEL_BYTE_FUEL)])))
    }

    /// A limit for the response to a text request, which only unusual texts exceed.
    #[must_use]
    pub fn response_bytes(&self, card: &Card, tokens: &[u32]) -> u64 {
        let input = sum(tokens.iter().copied().map(u64::from));
        let labels = labels(card).iter().map(|label| ENTRY_BYTES + label.len() as u64);
        let answer = match &self.body {
            RequestBody::Tensors { .. } => 0,
            RequestBody::Table { .. } => return card.table.as_ref().map_or(0, row_response_bytes),
            RequestBody::Embedding { .. } => 4 * dimensions(card),
            RequestBody::Classification { .. } => labels.sum(),
            RequestBody::TokenClassification { .. } => {
                input.saturating_mul(labels.fold(0, u64::max))
            }
            RequestBody::Reranking { documents, .. } => 2 * ENTRY_BYTES * documents.len() as u64,
            RequestBody::Generation(generation) => {
                let TokenCounts { generated, scored, .. } = generation.token_counts(card, input);
                let listed = generation.logprobs.map_or(0, |one| 1 + u64::from(one.alternatives));
                // Choices repeat values of the request, and a list can have a choice in each item.
                let repeated = 4 * to_json(generation).len() as u64;
                let logprobs = (generated + scored).saturating_mul(listed * ENTRY_BYTES);
                sum([4 * ENTRY_BYTES * generated, repeated, logprobs])
            }
        };
        // This allows for an unread span at every second token.
        sum([1_024, 40 * input, answer])
    }
}

impl Generation {
    /// The answer is not shortened by the prompt, so that an estimate that is too high gives enough fuel.
    fn token_counts(&self, card: &Card, input: u64) -> TokenCounts {
        let scored = if self.logprobs.is_some_and(|logprobs| logprobs.prompt) { input } else { 0 };
        let choices = if self.is_constrained() { CHOICE_STEPS.into() } else { 0 };
        let generated = u64::from(self.max_tokens.min(card.tokens_max)) + choices;
        TokenCounts { input, generated, scored }
    }
}

/// The fuel for checking a row and turning it into numbers. It does not depend on the values.
#[must_use]
pub fn table_fuel(table: &Table) -> u64 {
    let categories = table.columns.iter().map(|column| column.categories().len() as u64);
    sum(categories.map(|count| COLUMN_FUEL + count * CATEGORY_FUEL))
}

fn row_response_bytes(table: &Table) -> u64 {
    64 + sum(table.labels.iter().map(|label| 48 + label.len() as u64))
}

/// An upper bound on the fuel for choosing and scoring tokens, outside the graph.
fn generation_fuel(generation: &Generation, card: &Card, counts: TokenCounts) -> u64 {
    // Models round the number of their logits up.
    let logits = u64::from(card.vocabulary_size) + 1_024;
    let (mut once, mut scored) = (0, 50_000 + logits * LOGIT_FUEL);
    if generation.logprobs.is_some() {
        scored += 50_000 + logits * (PROBABILITY_FUEL + 3 * COMPARISON_FUEL);
    }
    let mut generated = scored;
    if generation.sampling.is_some() {
        generated += logits * (PROBABILITY_FUEL + COMPARISON_FUEL * u64::from(logits.ilog2() + 4));
    }
    if generation.is_constrained() {
        // Each allowed value is tokenised once, and listed at each place that allows it. Published
        // vocabularies have 6 to 8 bytes in a token.
        let bytes = to_json(&(&generation.format, generation.tools())).len() as u64;
        once = FORMAT_FUEL_MAX + 20_000 * bytes;
        generated += 400 * bytes;
        // A token is tokenised again, up to twice, with the text that is forced after it.
        generated += 2 * (TEXT_FUEL + 48 * TEXT_BYTE_FUEL);
        generated += logits * (PROBABILITY_FUEL + FORMAT_TOKEN_FUEL + 12 * FORMAT_BYTE_FUEL);
    }
    let [scored, generated] = [(counts.scored, scored), (counts.generated, generated)]
        .map(|(tokens, fuel)| tokens.saturating_mul(fuel));
    sum([once, scored, generated])
}

/// English has four letters in a token. Digits, punctuation and other scripts have far fewer.
fn tokens_of(text: impl AsRef<[u8]>) -> u64 {
    const CONTROL_TOKENS: u64 = 8;
    let thirds = text.as_ref().iter().map(|byte| match byte {
        b'a'..=b'z' | b' ' => 1,
        b'A'..=b'Z' | 0x80.. => 2,
        _ => 3,
    });
    thirds.sum::<u64>() / 3 + CONTROL_TOKENS
}

/// Templates add a default system message, and instructions for calling tools.
fn tokens_of_chat(chat: &Chat) -> u64 {
    let tools = chat.tools.as_ref().map_or(0, |tools| 192 + tokens_of(to_json(tools)));
    24 + tokens_of(to_json(&(&chat.messages, &chat.variables))) + tools
}

fn labels(card: &Card) -> &[String] {
    card.head.as_ref().map_or(&[], |head| &head.labels)
}

fn dimensions(card: &Card) -> u64 {
    card.dimensions.unwrap_or(DIMENSIONS_ASSUMED).into()
}

/// It saturates, because a card's numbers are its author's.
fn sum(parts: impl IntoIterator<Item = u64>) -> u64 {
    parts.into_iter().fold(0, u64::saturating_add)
}
