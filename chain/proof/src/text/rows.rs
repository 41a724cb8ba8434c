//! [`Rows`]: the texts, or pairs of texts, that a model embeds, classifies or ranks.

use palisade_primitives::tensor::Dtype;

use super::{if_disclosed, is_control};
use crate::card::Task;
use crate::card::ports::{ATTENTION_MASK, INPUT_IDS, TOKEN_TYPE_IDS};
use crate::caveat::Caveat;
use crate::proof::Tensor;
use crate::tensors::{find, has_only, named, shaped, token_ids};
use crate::vocabulary::Excerpt;

pub(crate) struct Rows {
    /// Without their padding.
    pub(super) ids: Vec<Vec<u32>>,
    pub(super) padded_length: usize,
    /// Whether the model takes token types, and they do not mark the second text of a pair.
    has_unmarked_pair: bool,
}

impl Rows {
    pub(super) fn of(inputs: &[Tensor], task: Task) -> Option<Self> {
        let (_, shape @ [_, length]) = find(inputs, INPUT_IDS, Dtype::I64)?;
        let read = |name| token_ids(shaped(inputs, name, Dtype::I64, shape)?);
        let (ids, mask) = (read(INPUT_IDS)?, read(ATTENTION_MASK)?);
        let types = if_disclosed(named(inputs, TOKEN_TYPE_IDS), |_| read(TOKEN_TYPE_IDS))?;
        if ids.is_empty() || !has_only(inputs, &[INPUT_IDS, ATTENTION_MASK, TOKEN_TYPE_IDS]) {
            return None;
        }
        let rows = ids.chunks(length).zip(mask.chunks(length)).map(|(ids, mask)| {
            let count = mask.iter().take_while(|bit| **bit == 1).count();
            let (tokens, padding) = ids.split_at_checked(count)?;
            let is_padded = padding.iter().chain(mask.get(count..)?).all(|value| *value == 0);
            (count > 0 && is_padded).then(|| tokens.to_vec())
        });
        let ids: Vec<_> = rows.collect::<Option<_>>()?;
        let usual_types = ids.iter().flat_map(|row| {
            let second = split_pair(row).0.len()..row.len();
            (0..length).map(move |at| u32::from(task != Task::Embedding && second.contains(&at)))
        });
        // Some tokenizers mark no pairs, so all zeros are shown as text too, with a caveat.
        let other_types = types.filter(|types| !usual_types.eq(types.iter().copied()));
        let is_canonical = other_types.iter().flatten().all(|kind| *kind == 0);
        let has_unmarked_pair = other_types.is_some();
        is_canonical.then_some(Self { ids, padded_length: length, has_unmarked_pair })
    }

    /// The first text of each row, if it is the same in all.
    pub(super) fn query(&self) -> Option<&[u32]> {
        let mut queries = self.ids.iter().map(|row| split_pair(row).0);
        queries.next().filter(|first| queries.all(|query| query == *first))
    }

    pub(super) fn caveats(&self, task: Task, excerpt: &Excerpt) -> impl Iterator<Item = Caveat> {
        let is_framed = |row: &[u32]| match row {
            [first, .., last] => is_control(*first, excerpt) && is_control(*last, excerpt),
            _ => false,
        };
        let ranks = task == Task::Reranking;
        let is_unusual = self.has_unmarked_pair
            || self.ids.iter().any(|row| !is_framed(row) || ranks && split_pair(row).1.is_empty());
        let differ = (ranks && self.query().is_none()).then_some(Caveat::DifferentQueries);
        is_unusual.then_some(Caveat::UnusualInput).into_iter().chain(differ)
    }
}

/// Splits `[CLS] a [SEP] b [SEP]` after the first `[SEP]`. The separator is the token that ends the row.
fn split_pair(row: &[u32]) -> (&[u32], &[u32]) {
    let separator = row.iter().zip(1..).skip(1).find(|(id, _)| Some(*id) == row.last());
    separator.and_then(|(_, end)| row.split_at_checked(end)).unwrap_or((row, &[]))
}
