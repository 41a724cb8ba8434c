//! [`Decision`]: the scores of a model that classifies or ranks, with their labels and texts.

use std::cmp::Ordering;

use palisade_primitives::tensor::Dtype;
use serde::Serialize;

use super::rows::Rows;
use super::{Piece, is_control, pieces};
use crate::card::{Card, Head, Task, ports};
use crate::escape::escape;
use crate::proof::Tensor;
use crate::tensors::{SCORES_MAX, find, floats, has_only};
use crate::vocabulary::Excerpt;

/// Limits the longest label times the number of scores. A report repeats a label with each score, so a
/// long one could expand a small file.
const LABEL_BYTES_MAX: usize = 4 << 20;
/// The label of a token that belongs to no entity.
const OUTSIDE: &str = "O";

/// What a model with a [`Head`] decided.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct Decision {
    /// The name of the head's [`Activation`](crate::Activation). With `identity`, the scores are not
    /// probabilities.
    pub activation: Option<&'static str>,
    /// Classification: all labels for each row, best first.
    pub labels: Option<Vec<Vec<Label>>>,
    /// Token classification: the entities of each row. `None` if the input is withheld.
    pub entities: Option<Vec<Vec<Entity>>>,
    /// Reranking: the first text of the rows, if it is the same in all.
    pub query: Option<Vec<Piece>>,
    /// Reranking: all rows, best first.
    pub ranking: Option<Vec<Ranked>>,
}

/// A label of the model's card, with its score for one text.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Label {
    pub label: String,
    pub score: f32,
}

/// Adjacent tokens with one label, as the `simple` strategy of `transformers` groups them.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Entity {
    pub text: Vec<Piece>,
    /// Without `B-` or `I-`.
    pub label: String,
    /// The mean over its tokens.
    pub score: f32,
}

/// A document's place in a ranking.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub struct Ranked {
    /// From 1. Equal scores share a rank, because the client chose the order of the rows.
    pub rank: usize,
    /// Its row of the input, from 0.
    pub index: usize,
    pub score: f32,
    /// The row after [`Decision::query`], or all of it if the queries differ.
    pub document: Option<Vec<Piece>>,
}

/// The output `scores`. It is finite and not empty, and its shape fits the head and the input.
pub(crate) struct Scores {
    head: Head,
    values: Vec<f32>,
}

impl Scores {
    pub(super) fn of(outputs: &[Tensor], card: &Card, rows: Option<&Rows>) -> Option<Self> {
        let head = card.head.clone()?;
        let (scores, count, shown_per_row, labels) = if card.task == Task::TokenClassification {
            let (scores, [count, length, labels]) = find(outputs, ports::SCORES, Dtype::F32)?;
            let fits = rows.is_none_or(|rows| rows.padded_length == length);
            fits.then_some((scores, count, length, labels))?
        } else {
            let (scores, [count, labels]) = find(outputs, ports::SCORES, Dtype::F32)?;
            (scores, count, labels, labels)
        };
        let shown = count.checked_mul(shown_per_row)?;
        let is_canonical = has_only(outputs, &[ports::LOGITS, ports::SCORES])
            && rows.is_none_or(|rows| rows.ids.len() == count)
            && labels == head.labels.len()
            && (labels == 1 || card.task != Task::Reranking)
            && (1..=SCORES_MAX).contains(&shown)
            && shown.checked_mul(head.labels.iter().map(String::len).max()?)? <= LABEL_BYTES_MAX
            && floats(scores).all(f32::is_finite);
        is_canonical.then(|| Self { head, values: floats(scores).collect() })
    }

    pub(super) fn decision(&self, task: Task, rows: Option<&Rows>, excerpt: &Excerpt) -> Decision {
        let base =
            Decision { activation: Some(self.head.activation.name()), ..Decision::default() };
        match task {
            Task::Classification => Decision { labels: Some(self.labels()), ..base },
            Task::TokenClassification => {
                Decision { entities: rows.map(|rows| self.entities(rows, excerpt)), ..base }
            }
            Task::Reranking => Decision {
                query: rows.and_then(Rows::query).map(|query| pieces(query, excerpt)),
                ranking: Some(self.ranking(rows, excerpt)),
                ..base
            },
            Task::Embedding | Task::Generation => base,
        }
    }

    /// The labels with their scores, for each row or token.
    fn labelled(&self) -> impl Iterator<Item = impl Iterator<Item = (&str, f32)>> {
        let labels = self.head.labels.iter().map(String::as_str);
        self.values.chunks(labels.len()).map(move |row| labels.clone().zip(row.iter().copied()))
    }

    fn labels(&self) -> Vec<Vec<Label>> {
        let rows = self.labelled().map(|row| {
            let mut row: Vec<_> = row.collect();
            row.sort_by(best_first);
            row.into_iter().map(|(label, score)| Label { label: escape(label), score }).collect()
        });
        rows.collect()
    }

    fn entities(&self, rows: &Rows, excerpt: &Excerpt) -> Vec<Vec<Entity>> {
        let best: Vec<_> = self.labelled().filter_map(|token| token.min_by(best_first)).collect();
        let rows = rows.ids.iter().zip(best.chunks(rows.padded_length));
        rows.map(|(ids, best)| entities(ids, best, excerpt)).collect()
    }

    fn ranking(&self, rows: Option<&Rows>, excerpt: &Excerpt) -> Vec<Ranked> {
        let query_length = rows.and_then(Rows::query).map_or(0, <[u32]>::len);
        let document =
            |index: usize| Some(pieces(rows?.ids.get(index)?.get(query_length..)?, excerpt));
        let mut order: Vec<_> = self.values.iter().copied().enumerate().collect();
        order.sort_by(best_first);
        let ranked = order.iter().map(|&(index, score)| {
            let rank = order.partition_point(|(_, other)| *other > score).saturating_add(1);
            Ranked { rank, index, score, document: document(index) }
        });
        ranked.collect()
    }
}

/// The entities of one row, from the best label of each token.
fn entities(ids: &[u32], best: &[(&str, f32)], excerpt: &Excerpt) -> Vec<Entity> {
    let is_frame = |at, id| (at == 1 || at == ids.len()) && is_control(id, excerpt);
    let tokens = (1..).zip(ids).zip(best).filter(|((at, id), _)| !is_frame(*at, **id));
    let tokens: Vec<_> = tokens.map(|((_, id), (label, score))| (*id, *label, *score)).collect();
    let groups = tokens
        .chunk_by(|(_, one, _), (_, next, _)| kind(one) == kind(next) && !next.starts_with("B-"));
    let entities = groups.filter_map(|group| {
        let label =
            group.first().map(|(_, label, _)| kind(label)).filter(|kind| *kind != OUTSIDE)?;
        let (ids, scores): (Vec<_>, Vec<_>) =
            group.iter().map(|(id, _, score)| (*id, *score)).unzip();
        Some(Entity { text: pieces(&ids, excerpt), label: escape(label), score: mean(&scores) })
    });
    entities.collect()
}

fn kind(label: &str) -> &str {
    label.strip_prefix("B-").or_else(|| label.strip_prefix("I-")).unwrap_or(label)
}

#[expect(
    clippy::float_arithmetic,
    clippy::as_conversions,
    clippy::cast_possible_truncation,
    reason = "IEEE 754 fixes these operations, so all verifiers get the same bits"
)]
fn mean(scores: &[f32]) -> f32 {
    let add = |(sum, count), score: &f32| (sum + f64::from(*score), count + 1.0);
    let (sum, count): (f64, f64) = scores.iter().fold((0.0, 0.0), add);
    (sum / count) as f32
}

fn best_first<T>((_, one): &(T, f32), (_, other): &(T, f32)) -> Ordering {
    other.partial_cmp(one).unwrap_or(Ordering::Equal)
}
