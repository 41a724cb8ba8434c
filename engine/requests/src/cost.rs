//! The runner's prices for work outside the graph, and the limits that follow for a text request.
//!
//! A unit of fuel stands for a nanosecond. A client has no tokenizer, so it estimates the tokens of its
//! request and derives limits from them. The runner evaluates the same [`Request::fuel`] with the true
//! numbers, and answers at once if the limit is lower. Only fuel that is used is paid for.

use palisade_primitives::units::Fuel;

use crate::encoding::to_json;
use crate::{
    Card, Chat, Generation, Json, Policy, Prompt, REASONS_MAX, Request, RequestBody, Response,
    Table, TokenCounts,
};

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

/// For finding and coding the value of a column, or finding its range, and for comparing the value with
/// one category or code.
const COLUMN_FUEL: u64 = 300;
const CATEGORY_FUEL: u64 = 20;
/// For starting the graph on a mixed row, and for the logarithm of its score.
const MIXED_ROW_FUEL: u64 = 1_000;
/// For copying a value into a mixed row, twice.
const MIXED_VALUE_FUEL: u64 = 2;
/// The longest form of a number in JSON.
const NUMBER_BYTES: usize = 24;
/// The JSON of a request or a response for a row, without its columns, labels and reference.
const ROW_FRAME_BYTES: usize = 64;
/// The JSON of a decision with its score, and of a band with its limit, without any names.
const DECISION_FRAME_BYTES: usize = 80 + NUMBER_BYTES;
const BAND_FRAME_BYTES: usize = 20 + NUMBER_BYTES;
/// The JSON around the list of reasons, and around the column and the value of each.
const REASONS_FRAME_BYTES: usize = 16;
const REASON_FRAME_BYTES: usize = 28;

/// For looking at a logit of a model that generates.
pub const LOGIT_FUEL: u64 = 3;
/// For turning a logit into a probability.
pub const PROBABILITY_FUEL: u64 = 12;
/// For comparing two logits while they are ranked.
pub const COMPARISON_FUEL: u64 = 6;
/// The comparisons that are charged for each logit when the largest ones are selected.
pub const SELECTION_COMPARISONS: u64 = 3;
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

// Estimates from which limits are derived. Nobody pays them, but the runner refuses a request whose
// fuel limit is below the result, so they are part of the rules.

/// The frame and the reference of a row are rounded up to a multiple of this.
const ROW_PADDING_STEP_BYTES: usize = 256;
/// The quotation marks, colon and comma around a column of a row.
const COLUMN_FRAME_BYTES: usize = 6;
/// The JSON of a label in the response to a row, with its score and without its name.
const LABEL_FRAME_BYTES: usize = 48;
/// The JSON of a response to a text, without its answer and its unread spans.
const RESPONSE_FRAME_BYTES: u64 = 1_024;
/// For each token of the input. This allows for an unread span at every second one.
const UNREAD_TOKEN_BYTES: u64 = 40;
/// The part of a response that is allowed for each generated token.
const GENERATED_TOKEN_BYTES: u64 = 4 * ENTRY_BYTES;
/// Choices repeat values of the request, and a list can have a choice in each item.
const REQUEST_COPIES: u64 = 4;
/// Models round the number of their logits up, beyond the size of the vocabulary.
const SPARE_LOGITS: u64 = 1_024;
/// The runner's work for a token that does not depend on the number of logits.
const STEP_FUEL: u64 = 50_000;
/// In addition, for listing a token with its alternatives.
const LOGPROBS_STEP_FUEL: u64 = 50_000;
/// For each byte of format and tools: each allowed value is tokenised once.
const FORMAT_VALUES_BYTE_FUEL: u64 = 20_000;
/// For each such byte and each generated token: a value is listed at each place that allows it.
const FORMAT_STEP_BYTE_FUEL: u64 = 400;
/// A token with the text that is forced after it, which is tokenised again up to twice.
const RETOKENISED_BYTES: u64 = 48;
/// The bytes that a format reads of a token. Published vocabularies have 6 to 8 in one.
const FORMAT_TOKEN_BYTES: u64 = 12;
// The next two are only for a client's guess in `estimate_tokens`. The runner counts the real tokens.

/// The default system message that a template may add.
const CHAT_TOKENS: u64 = 24;
/// The instructions for calling tools that a template may add.
const TOOLS_TOKENS: u64 = 192;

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
                let query = tokens_of(query);
                let most = document_tokens.map_or(u64::MAX, u64::from);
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
        let rest = frame_bytes(self.reference.as_deref()).next_multiple_of(ROW_PADDING_STEP_BYTES);
        let json = (longest_values_bytes(table) + rest) as u64;
        let runs = 1 + table.baseline.as_ref().map_or(0, |_| mixed_rows(table.columns.len()));
        Fuel(sum([
            REQUEST_FUEL + json * (REQUEST_BYTE_FUEL + JSON_BYTE_FUEL) + table_fuel(table),
            card.fuel.at(TokenCounts::default()).0,
            table.labels.len().max(1) as u64 * (runs * SCORE_FUEL + ENTRY_FUEL),
            card.policy.as_ref().map_or(0, decision_fuel),
            reasons_fuel(table),
            row_response_bytes(card, table) * (RESPONSE_BYTE_FUEL + LABEL_BYTE_FUEL),
        ]))
    }

    /// Whether both are rows for which [`Self::fuel`] and [`Self::response_bytes`] are the same. Computing these
    /// visits every column, and most rows of a batch have those of the row before.
    #[must_use]
    pub fn has_limits_of(&self, other: &Self) -> bool {
        let steps = |request: &Self| {
            let is_row = matches!(request.body, RequestBody::Table { .. });
            let frame = frame_bytes(request.reference.as_deref());
            is_row.then_some(frame.div_ceil(ROW_PADDING_STEP_BYTES))
        };
        steps(self).is_some_and(|own| Some(own) == steps(other))
    }

    /// The length that this request counts for in the size and the fuel of its job, unless it is longer. Both
    /// are public, so the row of a model with a policy counts as the longest that the card allows. For any
    /// other request it is 0.
    #[must_use]
    pub fn padded_bytes(&self, card: &Card) -> u64 {
        padded_row_bytes(card, self.reference.as_deref())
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
        let writing = bytes.saturating_mul(RESPONSE_BYTE_FUEL + LABEL_BYTE_FUEL);
        Fuel(sum(runs.chain([writing, card.policy.as_ref().map_or(0, decision_fuel)])))
    }

    /// A limit for the response to a text request, which only unusual texts exceed.
    #[must_use]
    pub fn response_bytes(&self, card: &Card, tokens: &[u32]) -> u64 {
        let input = sum(tokens.iter().copied().map(u64::from));
        let labels = labels(card).iter().map(|label| ENTRY_BYTES + label.len() as u64);
        let answer = match &self.body {
            RequestBody::Tensors { .. } => 0,
            RequestBody::Table { .. } => {
                return card.table.as_ref().map_or(0, |table| row_response_bytes(card, table));
            }
            RequestBody::Embedding { .. } => 4 * dimensions(card),
            RequestBody::Classification { .. } => classes_bytes(card),
            RequestBody::TokenClassification { .. } => {
                input.saturating_mul(labels.fold(0, u64::max))
            }
            RequestBody::Reranking { documents, .. } => 2 * ENTRY_BYTES * documents.len() as u64,
            RequestBody::Generation(generation) => {
                let TokenCounts { generated, scored, .. } = generation.token_counts(card, input);
                let listed = generation.logprobs.map_or(0, |one| 1 + u64::from(one.alternatives));
                let repeated = REQUEST_COPIES * to_json(generation).len() as u64;
                let logprobs = (generated + scored).saturating_mul(listed * ENTRY_BYTES);
                sum([GENERATED_TOKEN_BYTES * generated, repeated, logprobs])
            }
        };
        sum([RESPONSE_FRAME_BYTES, UNREAD_TOKEN_BYTES * input, answer])
    }
}

impl Response {
    /// As [`Request::padded_bytes`]: a decision counts as the longest that the card allows.
    #[must_use]
    pub fn padded_bytes(&self, card: &Card) -> u64 {
        match (self, &card.table) {
            (Self::Table { decision: Some(_), .. }, Some(table)) => row_response_bytes(card, table),
            (Self::Classification { decision: Some(_), input, .. }, _) => {
                ENTRY_BYTES + classes_bytes(card) + to_json(input).len() as u64
            }
            _ => 0,
        }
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
    let codes = table.ranges.values().map(|range| range.codes.len() as u64);
    sum(categories.chain(codes).map(|count| COLUMN_FUEL + count * CATEGORY_FUEL))
}

/// The fuel for comparing a score with the limits of a policy, and for copying that into the response.
#[must_use]
pub fn decision_fuel(policy: &Policy) -> u64 {
    ENTRY_FUEL * policy.bands.len() as u64 + LABEL_BYTE_FUEL * decision_bytes(policy) as u64
}

/// How often the graph runs to find the reasons for a row with this many columns: on the baseline, and three
/// times for each column.
#[must_use]
pub const fn mixed_rows(columns: usize) -> u64 {
    1 + 3 * columns as u64
}

/// The fuel for finding reasons, outside the graph. It is 0 without a baseline.
#[must_use]
pub fn reasons_fuel(table: &Table) -> u64 {
    let columns = table.columns.len();
    let mixing = mixed_rows(columns) * (MIXED_ROW_FUEL + MIXED_VALUE_FUEL * columns as u64);
    let listing = REASONS_MAX as u64 * ENTRY_FUEL;
    table.baseline.as_ref().map_or(0, |_| sum([table_fuel(table), mixing, listing]))
}

/// [`Request::padded_bytes`] of any request with this reference.
#[must_use]
pub fn padded_row_bytes(card: &Card, reference: Option<&str>) -> u64 {
    let table = card.table.as_ref().filter(|_| card.policy.is_some());
    table.map_or(0, |table| longest_values_bytes(table) + frame_bytes(reference)) as u64
}

/// The JSON of a request for a row, without its columns.
fn frame_bytes(reference: Option<&str>) -> usize {
    ROW_FRAME_BYTES + reference.map_or(0, escaped_bytes)
}

/// The JSON of a row with the longest value in each column.
fn longest_values_bytes(table: &Table) -> usize {
    let columns = table.columns.iter().map(|column| {
        let texts = column.categories().iter().filter_map(Json::as_str);
        escaped_bytes(&column.name)
            + COLUMN_FRAME_BYTES
            + texts.map(escaped_bytes).fold(NUMBER_BYTES, usize::max)
    });
    columns.sum()
}

/// The longest response to a row.
fn row_response_bytes(card: &Card, table: &Table) -> u64 {
    let labels: usize =
        table.labels.iter().map(|label| LABEL_FRAME_BYTES + escaped_bytes(label)).sum();
    let decision = card.policy.as_ref().map_or(0, decision_bytes);
    let reasons = table.baseline.as_ref().map_or(0, |baseline| {
        let lengths = baseline.iter().map(|(column, value)| {
            escaped_bytes(column) + value.as_str().map_or(NUMBER_BYTES, escaped_bytes)
        });
        REASONS_FRAME_BYTES + REASONS_MAX * (REASON_FRAME_BYTES + lengths.fold(0, usize::max))
    });
    (ROW_FRAME_BYTES + labels + decision + reasons) as u64
}

/// The longest labels and decision in the response of a text classifier.
fn classes_bytes(card: &Card) -> u64 {
    let labels = labels(card).iter().map(|label| ENTRY_BYTES + label.len() as u64);
    labels.sum::<u64>() + card.policy.as_ref().map_or(0, decision_bytes) as u64
}

/// The longest decision of a policy.
fn decision_bytes(policy: &Policy) -> usize {
    let names = || policy.bands.iter().map(|band| escaped_bytes(&band.name));
    let bands: usize = names().map(|name| BAND_FRAME_BYTES + name).sum();
    let label = policy.label.as_deref().map_or(0, escaped_bytes);
    DECISION_FRAME_BYTES + names().fold(0, usize::max) + label + bands
}

/// An upper bound on the length of a text in JSON, without its quotation marks.
fn escaped_bytes(text: &str) -> usize {
    let length = |byte| match byte {
        b'"' | b'\\' => 2,
        ..b' ' => 6,
        _ => 1,
    };
    text.bytes().map(length).sum()
}

/// An upper bound on the fuel for choosing and scoring tokens, outside the graph.
fn generation_fuel(generation: &Generation, card: &Card, counts: TokenCounts) -> u64 {
    let logits = u64::from(card.vocabulary_size) + SPARE_LOGITS;
    let mut once = 0;
    let mut scored = STEP_FUEL + logits * LOGIT_FUEL;
    if generation.logprobs.is_some() {
        scored += LOGPROBS_STEP_FUEL
            + logits * (PROBABILITY_FUEL + SELECTION_COMPARISONS * COMPARISON_FUEL);
    }
    let mut generated = scored;
    if generation.sampling.is_some() {
        // At worst all logits are selected and sorted. The logarithm is rounded up.
        let comparisons = SELECTION_COMPARISONS + u64::from(logits.ilog2() + 1);
        generated += logits * (PROBABILITY_FUEL + COMPARISON_FUEL * comparisons);
    }
    if generation.is_constrained() {
        let bytes = to_json(&(&generation.format, generation.tools())).len() as u64;
        once = FORMAT_FUEL_MAX + FORMAT_VALUES_BYTE_FUEL * bytes;
        generated += FORMAT_STEP_BYTE_FUEL * bytes;
        generated += 2 * (TEXT_FUEL + RETOKENISED_BYTES * TEXT_BYTE_FUEL);
        generated +=
            logits * (PROBABILITY_FUEL + FORMAT_TOKEN_FUEL + FORMAT_TOKEN_BYTES * FORMAT_BYTE_FUEL);
    }
    sum([once, counts.scored.saturating_mul(scored), counts.generated.saturating_mul(generated)])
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

fn tokens_of_chat(chat: &Chat) -> u64 {
    let tools = chat.tools.as_ref().map_or(0, |tools| TOOLS_TOKENS + tokens_of(to_json(tools)));
    CHAT_TOKENS + tokens_of(to_json(&(&chat.messages, &chat.variables))) + tools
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
