//! The attention of a few queries to the keys and values of one head, as decoders need it.
//!
//! Each vector lane holds another query, so the KV cache is read where it is, without packing. A lane
//! computes, over the keys `t` that its query sees and in their order:
//!
//! ```text
//! score[t]  = softcap(scale · Σ query[d] · key[t][d]) + bias[t]
//! weight[t] = exp(score[t] − the largest score)
//! out[d]    = (Σ weight[t] · value[t][d]) / Σ weight[t]
//! ```
//!
//! Hidden keys take no part, even if they are NaN. A result therefore depends neither on the other
//! queries nor on where the visible keys lie in the cache (batch invariance).

use std::array::from_fn;
use std::ops::Range;

use super::instructions::{prefetch, vectorised_with};
use super::packed::AlignedRows;
use super::tile::add_row;
use crate::math::{exp, tanh};

/// Maximum number of queries that are computed together.
pub(crate) const QUERIES_PER_TILE: usize = 16;
/// The lanes of a tile with few queries, such as those of a single token.
const NARROW: usize = 8;
/// Maximum number of keys whose scores are computed together.
const KEYS_AT_ONCE_MAX: usize = 8;
/// Values are read a few columns at a time, in blocks of this many rows, which stay in the L1 cache.
const VALUES_PER_BLOCK: usize = 48;

/// One head of one token.
pub(crate) struct Query<'a> {
    pub(crate) elements: &'a [f32],
    /// The rows of the cache that it attends to.
    pub(crate) visible: Range<usize>,
    /// Added to the scores: an element for each row of the cache, or one for all, or none.
    pub(crate) bias: &'a [f32],
    /// The score of a further key whose value is zero (Xiao et al. 2023, "attention sink").
    pub(crate) sink: Option<f32>,
}

/// Up to [`QUERIES_PER_TILE`] queries and the head of the cache that they share.
pub(crate) struct QueryTile<'a> {
    pub(crate) queries: &'a [Query<'a>],
    /// `[rows, size]`, where `size` is that of a query and not 0.
    pub(crate) keys: &'a [f32],
    /// `[rows, size]`.
    pub(crate) values: &'a [f32],
    pub(crate) size: usize,
    pub(crate) scale: f32,
    /// If positive, each score becomes `softcap · tanh(score / softcap)`.
    pub(crate) softcap: f32,
}

impl QueryTile<'_> {
    /// The number of lanes that are computed for a tile of this many queries.
    pub(crate) fn lanes(queries: usize) -> usize {
        queries.next_multiple_of(NARROW)
    }

    /// The rows of scratch memory that a tile needs, if its queries see `keys` keys together.
    pub(crate) fn scratch_rows(keys: usize, size: usize) -> usize {
        keys + KEYS_AT_ONCE_MAX + size
    }

    /// Writes the `[queries, size]` results. A query that sees no key gives zeros.
    pub(crate) fn write(&self, scratch: &mut AlignedRows, out: &mut [f32]) {
        macro_rules! sized {
            ($lanes:expr, $sums:expr) => {
                vectorised_with(
                    #[inline(always)]
                    |(scratch, out)| self.attend::<{ $lanes }, { $sums }>(scratch, out),
                    (scratch.get_mut().as_flattened_mut(), out),
                )
            };
        }
        // Not compiled for AVX-512, where the compiler turns `add_rows` into slow gathers and scatters.
        match Self::lanes(self.queries.len()) {
            NARROW => sized!(NARROW, KEYS_AT_ONCE_MAX),
            _ => sized!(QUERIES_PER_TILE, 6),
        }
    }

    /// Computes in `W` lanes, with `R` sums of each lane in registers.
    #[inline(always)]
    fn attend<const W: usize, const R: usize>(&self, scratch: &mut [f32], out: &mut [f32]) {
        // Spare lanes repeat the last query; their results are discarded.
        let queries: [&Query<'_>; W] =
            from_fn(|lane| &self.queries[lane.min(self.queries.len() - 1)]);
        let (any, all) = seen_by_any_and_all(self.queries);
        // `columns` holds first the queries and then their results, as `[size, W]`.
        let (columns, scores) = scratch.as_chunks_mut::<W>().0.split_at_mut(self.size);
        for (lane, query) in queries.iter().enumerate() {
            columns.iter_mut().zip(query.elements).for_each(|(to, from)| to[lane] = *from);
        }
        for (first, to) in any.clone().step_by(R).zip(scores.as_chunks_mut::<R>().0) {
            *to = self.products(columns, first, any.end - 1);
        }
        let scores = &mut scores[..any.len()];
        self.adjust(scores, &queries, &any);
        let totals = exponentiate(scores, queries.map(|query| query.sink));

        columns.fill([0.0; W]);
        let weights = |keys: &Range<usize>| &scores[keys.start - any.start..keys.end - any.start];
        let before = any.start..all.start;
        let after = all.end..any.end;
        self.add_visible_values(weights(&before), before.start, &queries, columns);
        let blocks = weights(&all).chunks(VALUES_PER_BLOCK);
        for (first, weights) in all.step_by(VALUES_PER_BLOCK).zip(blocks) {
            let values = &self.values[first * self.size..][..weights.len() * self.size];
            let done = add_values::<W, R>(weights, values, 0, columns);
            let done = add_values::<W, 4>(weights, values, done, columns);
            add_values::<W, 1>(weights, values, done, columns);
        }
        self.add_visible_values(weights(&after), after.start, &queries, columns);

        for sums in &mut *columns {
            *sums = from_fn(|at| if totals[at] == 0.0 { 0.0 } else { sums[at] / totals[at] });
        }
        for (lane, out) in (0..W).zip(out.chunks_exact_mut(self.size)) {
            out.iter_mut().zip(&*columns).for_each(|(to, from)| *to = from[lane]);
        }
    }

    /// The dot products of the queries with `R` keys from `first` on. Keys after `last` repeat it.
    #[inline(always)]
    fn products<const W: usize, const R: usize>(
        &self,
        queries: &[[f32; W]],
        first: usize,
        last: usize,
    ) -> [[f32; W]; R] {
        let mut keys: [&[f32]; R] = [&[]; R];
        for (at, key) in keys.iter_mut().enumerate() {
            *key = &self.keys[last.min(first + at) * self.size..][..queries.len()];
        }
        let mut sums = [[0.0; W]; R];
        let ahead = 2 * R * self.size;
        for (step, queries) in (0..queries.len()).zip(queries) {
            // A narrow tile is usually the only reader of its keys, which then come from main memory.
            if W == NARROW {
                prefetch(&keys[0][0], step.wrapping_mul(R).wrapping_add(ahead));
            }
            for (sums, key) in sums.iter_mut().zip(keys) {
                *sums = add_row(key[step], queries, *sums);
            }
        }
        sums
    }

    /// Turns the products with `keys` into scores. Those of hidden keys become -∞.
    #[inline(always)]
    fn adjust<const W: usize>(
        &self,
        scores: &mut [[f32; W]],
        queries: &[&Query<'_>; W],
        keys: &Range<usize>,
    ) {
        let scale = self.scale;
        let cap = self.softcap;
        for score in scores.as_flattened_mut() {
            *score *= scale;
        }
        if cap > 0.0 {
            for score in scores.as_flattened_mut() {
                *score = cap * tanh(*score / cap);
            }
        }
        for (lane, Query { visible, bias, .. }) in queries.iter().enumerate() {
            if let Some(last) = bias.len().checked_sub(1) {
                for (key, scores) in keys.clone().zip(&mut *scores) {
                    scores[lane] += bias[key.min(last)];
                }
            }
            for hidden in (keys.start..visible.start).chain(visible.end..keys.end) {
                scores[hidden - keys.start][lane] = f32::NEG_INFINITY;
            }
        }
    }

    /// Adds the weighted values from row `first` on, in the lanes that see them. A weight of 0 would
    /// not hide a value that is infinite or NaN.
    #[inline(always)]
    fn add_visible_values<const W: usize>(
        &self,
        weights: &[[f32; W]],
        first: usize,
        queries: &[&Query<'_>; W],
        columns: &mut [[f32; W]],
    ) {
        for (key, weights) in (first..).zip(weights) {
            let masks = queries.map(|it| if it.visible.contains(&key) { u32::MAX } else { 0 });
            for (sums, value) in columns.iter_mut().zip(&self.values[key * self.size..]) {
                let added = add_row(*value, weights, *sums);
                for ((sum, added), mask) in sums.iter_mut().zip(added).zip(masks) {
                    *sum = f32::from_bits(added.to_bits() & mask | sum.to_bits() & !mask);
                }
            }
        }
    }
}

/// The range that covers the visible keys of all queries, and the part of it that every query sees.
fn seen_by_any_and_all(queries: &[Query<'_>]) -> (Range<usize>, Range<usize>) {
    let mut any = queries[0].visible.clone();
    let mut all = queries[0].visible.clone();
    for Query { visible, .. } in queries {
        any = any.start.min(visible.start)..any.end.max(visible.end);
        all = all.start.max(visible.start)..all.end.min(visible.end);
    }
    (any, all.start..all.end.max(all.start))
}

/// Turns scores into weights, and returns the sum of each lane's weights, including its sink's.
#[inline(always)]
fn exponentiate<const W: usize>(scores: &mut [[f32; W]], sinks: [Option<f32>; W]) -> [f32; W] {
    let sinks = sinks.map(|sink| sink.unwrap_or(f32::NEG_INFINITY));
    let larger = |a: [f32; W], b: &[f32; W]| from_fn(|i| if b[i] > a[i] { b[i] } else { a[i] });
    // Starting from a finite number avoids ∞ − ∞ in a lane that sees nothing.
    let mut largest = larger([f32::MIN; W], &sinks);
    for scores in &*scores {
        largest = larger(largest, scores);
    }
    for scores in &mut *scores {
        *scores = from_fn(|lane| scores[lane] - largest[lane]);
    }
    for score in scores.as_flattened_mut() {
        *score = exp(*score);
    }
    let mut totals = [0.0; W];
    for lane in 0..W {
        totals[lane] = exp(sinks[lane] - largest[lane]);
    }
    for weights in &*scores {
        totals = from_fn(|lane| totals[lane] + weights[lane]);
    }
    // Otherwise the compiler splits the vectors above for the scalar code that follows.
    std::hint::black_box(totals)
}

/// Adds weighted rows of `values` to groups of `R` columns, from column `first` on. Returns the first
/// column that is left over.
#[inline(always)]
fn add_values<const W: usize, const R: usize>(
    weights: &[[f32; W]],
    values: &[f32],
    mut first: usize,
    columns: &mut [[f32; W]],
) -> usize {
    let size = columns.len();
    for group in columns[first..].as_chunks_mut::<R>().0 {
        *group = add_rows(weights, &values[first..], size, *group);
        first += R;
    }
    first
}

/// Adds the first `R` elements of rows that begin `size` apart, each row times its weights.
#[inline(always)]
fn add_rows<const W: usize, const R: usize>(
    weights: &[[f32; W]],
    values: &[f32],
    size: usize,
    start: [[f32; W]; R],
) -> [[f32; W]; R] {
    // A plain copy would be optimised away, and the sums be stored after each row.
    let mut sums: [[f32; W]; R] = from_fn(|column| from_fn(|lane| start[column][lane]));
    let mut at = 0;
    let ahead = VALUES_PER_BLOCK * size;
    for weights in weights {
        let row = &values[at..][..R];
        if W == NARROW {
            prefetch(&row[0], ahead);
        }
        for (sums, value) in sums.iter_mut().zip(row) {
            *sums = add_row(*value, weights, *sums);
        }
        at += size;
    }
    sums
}
