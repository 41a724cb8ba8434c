//! `TfIdfVectorizer`: counts or weights known n-grams of words or numbers.
//!
//! The known n-grams are concatenated in the attribute `pool_strings` or `pool_int64s`, called the
//! pool. They are put in a hash map at load time; a run looks up every n-gram of each input row.

use std::collections::HashMap;
use std::sync::Arc;

use crate::attributes::Attributes;
use crate::call::{BYTE_MILLIFUEL, Call, to_usize};
use crate::dtype::{STRING, Types};
use crate::error::{Result, bad_model, trap, unsupported};
use crate::graph::GraphNode;
use crate::operator::{Kind, Operator, Prepared, attribute, operator};
use crate::ops::lookup::Lookup;
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[operator("TfIdfVectorizer", vectorize)
    .since(9)
    .types(STRING.union(Types::of(&[Dtype::I32, Dtype::I64])))
    .attributes(&[
        attribute("mode", Kind::String),
        attribute("min_gram_length", Kind::Int),
        attribute("max_gram_length", Kind::Int),
        attribute("max_skip_count", Kind::Int),
        attribute("ngram_counts", Kind::Ints),
        attribute("ngram_indexes", Kind::Ints),
        attribute("pool_int64s", Kind::Ints),
        attribute("pool_strings", Kind::Strings),
        attribute("weights", Kind::Floats),
    ])
    .prepare(prepare_vocabulary)
    .millifuel_per_read(30_000)
    .millifuel_per_write(250)];

/// Price of looking up an n-gram, for each of its items.
const ITEM_MILLIFUEL: u64 = 15_000;

/// The n-grams that a node counts, prepared for lookups.
struct Vocabulary {
    /// Maps an item (a word or number) to its id: the index of its last occurrence in the pool.
    items: Lookup,
    /// Maps the item ids of an n-gram to its index in `columns`. Holds only the n-grams of
    /// `min_gram_length` to `max_gram_length` items.
    ngrams: HashMap<Vec<usize>, usize>,
    /// The distinct lengths of the n-grams in `ngrams`, ascending.
    lengths: Vec<usize>,
    /// For each n-gram its output column and weight.
    columns: Vec<(usize, f32)>,
    /// Number of output columns.
    width: usize,
    /// Largest distance between consecutive items of an n-gram (`max_skip_count` + 1).
    max_distance: usize,
    /// Whether each count is capped at 1, as in the mode `IDF`.
    ignores_repeats: bool,
}

fn prepare_vocabulary(node: &GraphNode) -> Result<Prepared> {
    let attributes = &node.attributes;
    let pool = pool_of(attributes)?;
    let items = Lookup::new(&pool)?;
    let item_indices = items.indices_of(&pool)?.into_iter().flatten().collect::<Vec<_>>();
    let size_attribute = |name: &str| to_usize(attributes.int(name).unwrap_or(0));
    let wanted_lengths =
        size_attribute("min_gram_length")?.max(1)..=size_attribute("max_gram_length")?;
    let starts = attributes
        .int_list("ngram_counts")
        .unwrap_or_default()
        .iter()
        .map(|start| to_usize(*start))
        .collect::<Result<Vec<_>>>()?;
    // Despite its name, `ngram_counts[i - 1]` is the pool offset at which n-grams of i items begin.
    let ends = starts.iter().skip(1).copied().chain([item_indices.len()]);
    let mut ngrams = HashMap::new();
    let mut lengths = Vec::new();
    let mut count = 0;
    for (length, (start, end)) in (1..).zip(starts.iter().zip(ends)) {
        let part = item_indices
            .get(*start..end)
            .filter(|part| part.len().is_multiple_of(length))
            .ok_or_else(|| {
            let why = format!("ngram_counts: invalid range {start} to {end} for {length}-grams");
            bad_model(why)
        })?;
        if wanted_lengths.contains(&length) && !part.is_empty() {
            lengths.push(length);
            ngrams.extend(part.chunks(length).map(<[usize]>::to_vec).zip(count..));
        }
        count += part.len() / length;
    }
    let (columns, ignores_repeats) = columns_of(attributes)?;
    if columns.len() != count || count == 0 {
        let why = format!("{} ngram_indexes given for {count} n-grams", columns.len());
        return Err(bad_model(why));
    }
    let last_column = columns.iter().map(|(column, _)| *column).max();
    let max_distance = size_attribute("max_skip_count")?.saturating_add(1);
    Ok(Some(Arc::new(Vocabulary {
        items,
        ngrams,
        lengths,
        columns,
        width: last_column.unwrap_or(0).saturating_add(1),
        max_distance,
        ignores_repeats,
    })))
}

/// The items of all n-grams, one after the other.
fn pool_of(attributes: &Attributes) -> Result<Tensor> {
    let numbers = attributes.int_list("pool_int64s").unwrap_or_default();
    let texts = attributes.text_list("pool_strings").unwrap_or_default();
    match (numbers.len(), texts.len()) {
        (count, 0) => Tensor::new([count], numbers.to_vec()),
        (0, count) => Tensor::new([count], texts.to_vec()),
        _ => Err(bad_model("both pool_int64s and pool_strings are set")),
    }
}

/// The column and weight of each n-gram, and whether repeated occurrences are ignored.
fn columns_of(attributes: &Attributes) -> Result<(Vec<(usize, f32)>, bool)> {
    let columns = attributes.int_list("ngram_indexes").unwrap_or_default();
    let weights = attributes.float_list("weights").unwrap_or_default();
    let (weighted, ignores_repeats) = match attributes.text("mode").unwrap_or_default() {
        "TF" => (false, false),
        "IDF" => (true, true),
        "TFIDF" => (true, false),
        other => return Err(unsupported(format!("the mode {other:?}"))),
    };
    if ![0, columns.len()].contains(&weights.len()) {
        let why = format!("{} weights given for {} n-grams", weights.len(), columns.len());
        return Err(bad_model(why));
    }
    let weights = weights.iter().copied().filter(|_| weighted).chain(std::iter::repeat(1.0));
    let pairs =
        columns.iter().zip(weights).map(|(column, weight)| Ok((to_usize(*column)?, weight)));
    Ok((pairs.collect::<Result<_>>()?, ignores_repeats))
}

/// Returns the weighted count of each known n-gram in each input row, with the shape `[rows, width]`.
fn vectorize(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let vocabulary = call.prepared::<Vocabulary>()?;
    let input = call.input(0)?;
    let (rows, len, dims) = match *input.dims() {
        [len] => (1, len, vec![vocabulary.width]),
        [rows, len] => (rows, len, vec![rows, vocabulary.width]),
        ref dims => return Err(trap(format!("expected rank 1 or 2, got shape {dims:?}"))),
    };
    let total = call.reserve_output(&dims, Dtype::F32)?;
    // Memory for `item_indices` (two words each), the counts of a row, and the current n-gram.
    call.reserve_scratch(input.len().saturating_mul(2), Dtype::I64)?;
    call.reserve_scratch(vocabulary.columns.len(), Dtype::U32)?;
    call.reserve_scratch(vocabulary.longest(), Dtype::U64)?;
    if input.dtype() == Dtype::String {
        // The lookup hashes every byte of the strings.
        let bytes = call.budget().bytes_of(input)?;
        call.budget().charge(bytes, BYTE_MILLIFUEL)?;
    }
    // `counts` loops over every start and distance, so `max(1)` charges even if `lengths` is empty.
    let steps = vocabulary
        .lengths
        .iter()
        .sum::<usize>()
        .max(1)
        .saturating_mul(vocabulary.max_distance.min(len));
    call.charge(input.len().saturating_mul(steps), ITEM_MILLIFUEL)?;
    call.charge(rows.saturating_mul(vocabulary.columns.len()), ITEM_MILLIFUEL)?;
    let item_indices = match input.dtype() {
        Dtype::I32 => vocabulary.items.indices_of(&Tensor::new(input.dims(), call.ints(0)?)?)?,
        _ => vocabulary.items.indices_of(input)?,
    };
    let mut out = vec![0.0; total];
    for (row, out) in (0..rows).zip(out.chunks_mut(vocabulary.width)) {
        let counts = vocabulary.counts(&item_indices[row * len..][..len]);
        for (count, (column, weight)) in counts.into_iter().zip(&vocabulary.columns) {
            let count = if vocabulary.ignores_repeats { count.min(1) } else { count };
            out[*column] += (count as f32) * weight;
        }
    }
    Ok(vec![Tensor::new(dims, out)?])
}

impl Vocabulary {
    /// The length of the longest known n-gram.
    fn longest(&self) -> usize {
        self.lengths.last().copied().unwrap_or(0)
    }

    /// Counts each known n-gram in one input row, where `None` is an item that is not in the pool.
    /// The items of an occurrence are evenly spaced, at most `max_distance` apart.
    fn counts(&self, items: &[Option<usize>]) -> Vec<u32> {
        let mut counts = vec![0_u32; self.columns.len()];
        let mut ngram = Vec::with_capacity(self.longest());
        for distance in 1..=self.max_distance.min(items.len()) {
            for start in 0..items.len() {
                ngram.clear();
                let mut following = items[start..].iter().step_by(distance);
                // Unigrams do not depend on the distance, so only the first pass counts them.
                for length in self.lengths.iter().filter(|length| distance == 1 || **length > 1) {
                    let missing = length - ngram.len();
                    ngram.extend(following.by_ref().take(missing).map_while(|item| *item));
                    if ngram.len() < *length {
                        break;
                    }
                    if let Some(index) = self.ngrams.get(&ngram) {
                        counts[*index] = counts[*index].saturating_add(1);
                    }
                }
            }
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{TestNode, node, tensor};

    fn vectorizer(indexes: &[i64]) -> TestNode {
        node("TfIdfVectorizer")
            .text("mode", "TFIDF")
            .int("min_gram_length", 1)
            .int("max_gram_length", 2)
            .int("max_skip_count", 1)
            .ints("ngram_counts", &[0, 2])
            .ints("ngram_indexes", indexes)
            .ints("pool_int64s", &[1, 2, 1, 3])
            .floats("weights", &[0.5, 2.0, 3.0])
    }

    #[test]
    fn weights_apply_per_ngram_and_counts_are_summed_over_distances() {
        let items = tensor(&[1, 5], [1_i64, 2, 3, 1, 3]);
        let output = vectorizer(&[0, 2, 1]).output(&[items]);
        assert_eq!(output, tensor(&[1, 3], [1.0_f32, 6.0, 2.0]));
    }

    #[test]
    fn invalid_ngram_indexes_are_rejected() {
        let kind = |indexes: &[i64]| {
            let items = tensor(&[1], [1_i64]);
            vectorizer(indexes).run(vec![Some(items)]).unwrap_err().kind
        };
        assert_eq!(kind(&[0, 1]), ErrorKind::BadModel);
        assert_eq!(kind(&[0, 1, -1]), ErrorKind::Trap);
        assert_eq!(kind(&[0, 1, i64::MAX]), ErrorKind::MemoryExceeded);
    }
}
