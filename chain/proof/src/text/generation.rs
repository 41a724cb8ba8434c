//! [`Answer`]: what a model wrote or scored, how likely it found each token, and the client's settings.

use std::collections::BTreeSet;

use palisade_primitives::tensor::Dtype;
use serde::Serialize;

use super::{Piece, if_disclosed, is_control, piece, pieces};
use crate::card::{Card, ports};
use crate::content::{Integer, Value};
use crate::proof::{Proof, Tensor};
use crate::steering::is_sampled;
use crate::tensors::{SCORES_MAX, find, floats, has_only, integers, named, shaped, token_ids};
use crate::vocabulary::Excerpt;

const INPUT_COUNT: usize = 9;
const OUTPUTS: [&str; 4] = [ports::TOKENS, ports::LOGPROBS, ports::TOP_TOKENS, ports::TOP_LOGPROBS];
/// The words with which chat templates open the model's turn.
const TURN_WORDS: [&str; 5] = ["", "assistant", "model", "<think>", "</think>"];

/// A generation job in words, without its prompt.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct Answer {
    /// All generated tokens.
    pub written: Option<Vec<Piece>>,
    /// `None` also if the job only scored its prompt.
    pub end: Option<End>,
    pub settings: Option<Settings>,
    /// The generated tokens one by one. `None` unless the client requested all outputs.
    pub tokens: Option<Vec<ScoredToken>>,
    /// The last tokens of the prompt, which the client had scored. They also need the input.
    pub scored: Option<Vec<ScoredToken>>,
}

/// A token with the model's confidence in it, before temperature and constraint.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct ScoredToken {
    #[serde(flatten)]
    pub actual: Candidate,
    /// Whether it is less likely than the first of the alternatives.
    pub overridden: bool,
    /// The most likely tokens at its position. The first is the model's own choice.
    pub alternatives: Vec<Candidate>,
}

/// A token and the natural logarithm of its probability.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Candidate {
    pub token: Piece,
    #[serde(serialize_with = "Value::serialize_single")]
    pub logprob: f32,
}

/// Why generation ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// The model wrote an end token of its card.
    EndToken,
    /// The last token is an end token, but the model preferred another.
    Overridden,
    /// It wrote another token, at which the client had told it to stop.
    StopToken,
    /// It reached the client's limit.
    MaxTokens,
    /// It wrote no end token, and the proof does not show why it stopped.
    Unknown,
}

/// The inputs of a generation job besides its prompt.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Settings {
    pub max_tokens: usize,
    pub temperature: f32,
    pub top_p: f32,
    /// 0 for no limit.
    pub top_k: Integer,
    /// Whether the client's random numbers could affect the answer.
    pub sampled: bool,
    /// Whether an automaton limited the tokens that the model could write.
    pub constrained: bool,
    pub stop_tokens: Vec<u32>,
}

/// The disclosed tensors of a generation job.
pub(crate) struct Generation {
    request: Option<Request>,
    written: Option<Vec<u32>>,
    logprobs: Option<Logprobs>,
}

struct Request {
    prompt: Vec<u32>,
    settings: Settings,
    /// The shape of `scoring`.
    scored: usize,
    alternatives: usize,
}

/// The outputs that have a row for each scored token, and then for each generated one.
struct Logprobs {
    scored: usize,
    actual: Vec<f32>,
    columns: usize,
    top: Vec<(u32, f32)>,
}

impl Generation {
    pub(super) fn of(proof: &Proof) -> Option<Self> {
        let request = if_disclosed(proof.inputs(), Request::of)?;
        let written = if_disclosed(proof.outputs(), |outputs| {
            let (tokens, [_]) = find(outputs, ports::TOKENS, Dtype::I64)?;
            token_ids(tokens).filter(|_| has_only(outputs, &OUTPUTS))
        })?;
        let has_all =
            |outputs: &&[Tensor]| OUTPUTS.iter().all(|name| named(outputs, name).is_some());
        let logprobs = if_disclosed(proof.outputs().filter(has_all), Logprobs::of)?;
        let agree = request.as_ref().zip(logprobs.as_ref()).is_none_or(|(request, logprobs)| {
            (request.scored, request.alternatives.max(1)) == (logprobs.scored, logprobs.columns)
        });
        agree.then_some(Self { request, written, logprobs })
    }

    pub(super) fn prompt(&self) -> Option<&Vec<u32>> {
        self.request.as_ref().map(|request| &request.prompt)
    }

    /// The generated tokens and the alternatives, except those for the tokens of a withheld prompt.
    /// A model can have more logits than its tokenizer has tokens; such an alternative is shown by id.
    pub(super) fn output_tokens(&self, card: &Card) -> impl Iterator<Item = u32> {
        let rows = self.logprobs.iter().flat_map(|logprobs| {
            let withheld = if self.request.is_some() { 0 } else { logprobs.scored };
            logprobs.top.chunks(logprobs.columns).skip(withheld)
        });
        let alternatives =
            rows.flatten().map(|(id, _)| *id).filter(|id| *id < card.vocabulary_size);
        self.written.iter().flatten().copied().chain(alternatives)
    }

    /// Whether the model continued the client's text, instead of beginning a turn of its own. The last
    /// turn begins after the last end token, or, in a prompt without one, the last control token.
    pub(super) fn is_prefilled(&self, card: &Card, excerpt: &Excerpt) -> bool {
        let (Some(prompt), Some([_, ..])) = (self.prompt(), self.written.as_deref()) else {
            return false;
        };
        let end_tokens = BTreeSet::from_iter(&card.end_tokens);
        let start = prompt.iter().rposition(|id| end_tokens.contains(id));
        let start = start.or_else(|| prompt.iter().rposition(|id| is_control(*id, excerpt)));
        let turn = prompt.get(start.unwrap_or(0)..).unwrap_or_default();
        pieces(turn, excerpt).iter().any(|piece| match piece {
            Piece::Text(text) => text.split([' ', '\n']).any(|word| !TURN_WORDS.contains(&word)),
            Piece::Control(_) => false,
        })
    }

    pub(super) fn into_answer(self, card: &Card, excerpt: &Excerpt) -> Answer {
        let (written, logprobs) = (self.written.as_deref(), self.logprobs.as_ref());
        let tokens = written.zip(logprobs).map(|(ids, all)| all.show(all.scored, ids, excerpt));
        let scored = self.prompt().zip(logprobs).and_then(|(prompt, all)| {
            Some(all.show(0, prompt.get(prompt.len().checked_sub(all.scored)?..)?, excerpt))
        });
        let settings = self.request.map(|request| request.settings);
        let is_scored = logprobs.is_some_and(|logprobs| logprobs.scored > 0);
        let last = tokens.as_ref().and_then(|tokens| tokens.last());
        let answer = written.filter(|ids| !ids.is_empty() || !is_scored);
        let end = answer.map(|ids| match end(ids, card, settings.as_ref()) {
            End::EndToken if last.is_some_and(|token| token.overridden) => End::Overridden,
            end => end,
        });
        Answer { written: written.map(|ids| pieces(ids, excerpt)), end, settings, tokens, scored }
    }
}

impl Request {
    fn of(inputs: &[Tensor]) -> Option<Self> {
        let single = |name| floats(shaped(inputs, name, Dtype::F32, [1])?).next();
        let (temperature, top_p) = (single(ports::TEMPERATURE)?, single(ports::TOP_P)?);
        let top_k = integers(shaped(inputs, ports::TOP_K, Dtype::I64, [1])?).next()?;
        let (prompt, [prompts, length]) = find(inputs, ports::PROMPT, Dtype::I64)?;
        let (random, [max_tokens]) = find(inputs, ports::RANDOM, Dtype::F32)?;
        let (stop, [_]) = find(inputs, ports::STOP, Dtype::I64)?;
        let (_, [scored, alternatives]) = find(inputs, ports::SCORING, Dtype::U8)?;
        let (_, [tokens]) = find(inputs, ports::TOKEN_CLASSES, Dtype::U16)?;
        let (_, [states, classes]) = find(inputs, ports::TRANSITIONS, Dtype::I16)?;
        let constrained = [tokens, states, classes] != [0; 3];
        let is_canonical = inputs.len() == INPUT_COUNT
            && prompts == 1
            && scored < length
            && !(constrained && [tokens, states, classes].contains(&0))
            && (0.0..f32::INFINITY).contains(&temperature)
            && (0.0..=1.0).contains(&top_p)
            && floats(random).all(|number| (0.0..1.0).contains(&number));
        // The list must not be empty, so clients add -1, which is not a token.
        let stop = integers(stop).filter(|id| *id != -1);
        let settings = Settings {
            max_tokens,
            temperature,
            top_p,
            top_k: u64::try_from(top_k).ok()?.into(),
            sampled: is_sampled(inputs),
            constrained,
            stop_tokens: stop.map(|id| u32::try_from(id).ok()).collect::<Option<_>>()?,
        };
        is_canonical.then_some(Self { prompt: token_ids(prompt)?, settings, scored, alternatives })
    }
}

impl Logprobs {
    fn of(outputs: &[Tensor]) -> Option<Self> {
        let (_, [written]) = find(outputs, ports::TOKENS, Dtype::I64)?;
        let (top_tokens, [rows, columns]) = find(outputs, ports::TOP_TOKENS, Dtype::I64)?;
        let top = shaped(outputs, ports::TOP_LOGPROBS, Dtype::F32, [rows, columns])?;
        let actual = shaped(outputs, ports::LOGPROBS, Dtype::F32, [rows])?;
        let has_nan = floats(actual).chain(floats(top)).any(f32::is_nan);
        if columns == 0 || floats(top).len() > SCORES_MAX || has_nan {
            return None;
        }
        Some(Self {
            scored: rows.checked_sub(written)?,
            actual: floats(actual).collect(),
            columns,
            top: token_ids(top_tokens)?.into_iter().zip(floats(top)).collect(),
        })
    }

    /// The rows from `first_row` on, which belong to `ids`.
    fn show(&self, first_row: usize, ids: &[u32], excerpt: &Excerpt) -> Vec<ScoredToken> {
        let candidate = |(id, logprob)| Candidate { token: piece(id, excerpt), logprob };
        let rows = self.actual.iter().zip(self.top.chunks(self.columns)).skip(first_row);
        let tokens = ids.iter().zip(rows).map(|(id, (logprob, top))| ScoredToken {
            actual: candidate((*id, *logprob)),
            overridden: top.first().is_some_and(|(_, best)| logprob < best),
            alternatives: top.iter().copied().map(candidate).collect(),
        });
        tokens.collect()
    }
}

fn end(written: &[u32], card: &Card, settings: Option<&Settings>) -> End {
    let ends_with = |ids: &[u32]| written.last().is_some_and(|last| ids.contains(last));
    match settings {
        _ if ends_with(&card.end_tokens) => End::EndToken,
        Some(settings) if ends_with(&settings.stop_tokens) => End::StopToken,
        Some(settings) if settings.max_tokens == written.len() => End::MaxTokens,
        _ => End::Unknown,
    }
}
