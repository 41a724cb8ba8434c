//! Reads the tensors of a text model as tokens, and tokens as text.
//!
//! Text is shown only if it says everything that the tensors do. A mask that hides a word, or a number
//! outside its range, changes the answer without changing the text, so such a job is shown as tensors.

pub(crate) mod decision;
pub(crate) mod generation;
mod rows;

use serde::Serialize;

use self::decision::{Decision, Scores};
use self::generation::{Answer, Generation};
use self::rows::Rows;
use crate::card::{Card, Task};
use crate::caveat::Caveat;
use crate::escape::{escape, escape_lines};
use crate::proof::Proof;
use crate::vocabulary::Excerpt;

/// A text may have this many bytes for each token, and [`TEXT_BYTES_SPARE`] more. Real texts have about
/// four. Without a limit, a small file could repeat one long token until memory runs out.
const TEXT_BYTES_PER_TOKEN: usize = 16;
const TEXT_BYTES_SPARE: usize = 64 << 10;

/// A job in words. What is withheld, or belongs to another task, is `None`.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct Text {
    /// The name of the card's [`Task`].
    pub task: &'static str,
    /// The prompt, or each row of the input.
    pub read: Option<Vec<Vec<Piece>>>,
    #[serde(flatten)]
    pub answer: Answer,
    #[serde(flatten)]
    pub decision: Decision,
    /// Those that follow from the words of the input. A report lists them with all others.
    #[serde(skip)]
    pub(crate) caveats: Vec<Caveat>,
}

/// A part of a text. Show the two kinds so that no text can look like a control token.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Piece {
    Text(String),
    Control(String),
}

/// The tokens in the disclosed tensors of a job, with their scores.
pub(crate) enum TokenIds {
    Generation(Generation),
    Encoding(Option<Rows>, Option<Scores>),
}

impl TokenIds {
    /// `None` without a card, or if a disclosed tensor is not in the canonical form of its task.
    pub(crate) fn of(proof: &Proof) -> Option<Self> {
        let card = proof.card()?;
        if card.task == Task::Generation {
            return Generation::of(proof).map(Self::Generation);
        }
        let rows = if_disclosed(proof.inputs(), |inputs| Rows::of(inputs, card.task))?;
        let outputs = proof.outputs().filter(|_| card.task != Task::Embedding);
        let scores = if_disclosed(outputs, |outputs| Scores::of(outputs, &card, rows.as_ref()))?;
        Some(Self::Encoding(rows, scores))
    }

    pub(crate) fn read(&self) -> Option<&[Vec<u32>]> {
        match self {
            Self::Generation(job) => job.prompt().map(std::slice::from_ref),
            Self::Encoding(rows, _) => rows.as_ref().map(|rows| &rows.ids[..]),
        }
    }

    /// The tokens that an excerpt must have, as often as they occur.
    pub(crate) fn all(&self, card: &Card) -> impl Iterator<Item = u32> {
        let in_outputs = match self {
            Self::Generation(job) => Some(job.output_tokens(card)),
            Self::Encoding(..) => None,
        };
        self.read().into_iter().flatten().flatten().copied().chain(in_outputs.into_iter().flatten())
    }

    /// `None` if the excerpt lacks a token, or the text would be too long.
    pub(crate) fn into_text(self, card: &Card, excerpt: &Excerpt) -> Option<Text> {
        let budget = self.all(card).count().saturating_mul(TEXT_BYTES_PER_TOKEN);
        let spend = |left: usize, id| left.checked_sub(excerpt.get(id)?.bytes.len());
        self.all(card).try_fold(budget.saturating_add(TEXT_BYTES_SPARE), spend)?;
        let read = self.read().map(|rows| rows.iter().map(|row| pieces(row, excerpt)).collect());
        let mut text = Text { task: card.task.name(), read, ..Text::default() };
        match self {
            Self::Generation(job) => {
                text.caveats.extend(job.is_prefilled(card, excerpt).then_some(Caveat::Prefilled));
                text.answer = job.into_answer(card, excerpt);
            }
            Self::Encoding(rows, Some(scores)) => {
                text.caveats.extend(rows.iter().flat_map(|rows| rows.caveats(card.task, excerpt)));
                text.decision = scores.decision(card.task, rows.as_ref(), excerpt);
            }
            Self::Encoding(_, None) => {}
        }
        Some(text)
    }
}

/// Reads a part that may be withheld. The outer `None` means that it is disclosed and cannot be read.
fn if_disclosed<T, U>(part: Option<T>, read: impl FnOnce(T) -> Option<U>) -> Option<Option<U>> {
    part.map_or(Some(None), |part| read(part).map(Some))
}

fn is_control(id: u32, excerpt: &Excerpt) -> bool {
    excerpt.get(id).is_none_or(|token| token.is_control || token.bytes.is_empty())
}

/// A token without bytes would be invisible, so it is shown by its id.
fn piece(id: u32, excerpt: &Excerpt) -> Piece {
    match excerpt.get(id).filter(|token| !token.bytes.is_empty()) {
        None => Piece::Control(format!("#{id}")),
        Some(token) if token.is_control => Piece::Control(escape(&token.bytes)),
        Some(token) => Piece::Text(escape_lines(&token.bytes)),
    }
}

/// Joins adjacent tokens of text.
fn pieces(ids: &[u32], excerpt: &Excerpt) -> Vec<Piece> {
    let runs = ids.chunk_by(|one, next| !is_control(*one, excerpt) && !is_control(*next, excerpt));
    runs.map(|run| match run {
        [id] => piece(*id, excerpt),
        _ => {
            let tokens = run.iter().filter_map(|id| excerpt.get(*id));
            let bytes: Vec<u8> = tokens.flat_map(|token| &token.bytes).copied().collect();
            Piece::Text(escape_lines(&bytes))
        }
    })
    .collect()
}
