//! One head of the standard's attention, `softmax(scale · queries · keysᵀ + masks) · values`, with the bits of two
//! matrix products and a softmax between them.
//!
//! Each vector lane holds another query. So keys and values are read where they are, the scores of a few queries
//! stay in the L1 cache, and no sum crosses the lanes. Unlike in `attention`, a hidden key has the weight 0 and is
//! multiplied like any other.

use std::array::from_fn;
use std::ops::Range;

use super::Matrix;
use super::instructions::{Instructions, vectorised_with, widest_with};
use super::packed::{AlignedRows, PANEL_WIDTH, PanelRow};
use super::sum::{LANES, join_rows};
use super::tile::{Prefetch, add_products};
use crate::convert::Number;
use crate::math::exp;

/// The panels of queries that are computed together with 512-bit vectors.
const PANELS_MAX: usize = 2;
/// The values' columns are taken in groups of a divisor of this.
const VALUE_COLUMNS_MULTIPLE: usize = 8;

/// All matrices have the elements of a row adjacent, and none is empty.
pub(crate) struct Head<'a> {
    pub(crate) queries: Matrix<'a, f32>,
    pub(crate) keys: Matrix<'a, f32>,
    pub(crate) values: Matrix<'a, f32>,
    pub(crate) scale: f32,
    /// Added to the scores in this order. Each has a row for each query, and may leave out hidden keys at its end.
    pub(crate) masks: &'a [Matrix<'a, f32>],
    /// The keys that each query sees.
    pub(crate) visible: &'a [Range<usize>],
}

impl Head<'_> {
    /// The most queries that are computed together. The scratch memory has a score for each of them and each key.
    pub(crate) const QUERIES_AT_ONCE: usize = PANELS_MAX * PANEL_WIDTH;

    pub(crate) fn takes_values_of(size: usize) -> bool {
        size.is_multiple_of(VALUE_COLUMNS_MULTIPLE)
    }

    pub(crate) fn scratch(&self) -> AlignedRows {
        AlignedRows::new(PANELS_MAX * (self.keys.rows + self.widest()))
    }

    fn widest(&self) -> usize {
        self.queries.columns.max(self.values.columns)
    }

    /// Writes a row for each query. One that sees no key has weights of 0.
    pub(crate) fn write(
        &self,
        instructions: Instructions,
        scratch: &mut AlignedRows,
        out: &mut [f32],
    ) {
        macro_rules! sized {
            ($run:ident, $first:expr, $panels:expr, $keys:expr, $columns:expr) => {
                $run(
                    #[inline(always)]
                    |(scratch, out)| {
                        self.attend::<{ $panels }, { $keys }, { $columns }>($first, scratch, out)
                    },
                    (scratch.get_mut(), &mut *out),
                )
            };
        }
        let mut first = 0;
        while first < self.queries.rows {
            first += match (instructions, self.queries.rows - first) {
                (Instructions::Avx512, ..=PANEL_WIDTH) => sized!(widest_with, first, 1, 8, 8),
                (Instructions::Avx512, _) => sized!(widest_with, first, PANELS_MAX, 8, 8),
                _ => sized!(vectorised_with, first, 1, 6, 4),
            };
        }
    }

    /// Computes `P` panels of queries from number `first` on, with the sums of `K` keys or `C` columns of the values
    /// in registers. Returns the number of its lanes.
    #[inline(always)]
    fn attend<const P: usize, const K: usize, const C: usize>(
        &self,
        first: usize,
        scratch: &mut [PanelRow],
        out: &mut [f32],
    ) -> usize {
        let Self { queries, keys, values, .. } = *self;
        let last = queries.rows.min(first + P * PANEL_WIDTH);
        let queries_of = |panel: usize| {
            let start = first + panel * PANEL_WIDTH;
            start..last.min(start + PANEL_WIDTH)
        };
        // A panel has first the queries and then their results in `columns`. Spare lanes keep what they have.
        let (columns, scores) = scratch.split_at_mut(P * self.widest());
        let mut columns: [_; P] = split(columns, self.widest());
        let mut scores: [_; P] = split(scores, keys.rows);
        for (panel, columns) in columns.iter_mut().enumerate() {
            queries
                .rows_in(queries_of(panel))
                .transpose_into(columns.as_flattened_mut(), PANEL_WIDTH);
        }
        let nothing = Prefetch::default();
        for start in (0..keys.rows).step_by(K) {
            let left: [_; K] = from_fn(|at| keys.row((start + at).min(keys.rows - 1)));
            let right: [_; P] = from_fn(|panel| &*columns[panel]);
            let zeros = [[[0.0; PANEL_WIDTH]; P]; K];
            let sums =
                add_products(left, keys.columns, keys.columns, |step| step, right, zeros, nothing);
            for (key, sums) in (start..keys.rows).zip(&sums) {
                scores.iter_mut().zip(sums).for_each(|(scores, sums)| scores[key] = *sums);
            }
        }
        for (panel, scores) in scores.iter_mut().enumerate() {
            self.adjust(scores, queries_of(panel));
            softmax(scores);
        }
        let reach = (values.rows - 1) * values.row_stride + 1;
        for start in (0..values.columns).step_by(C) {
            let left: [_; C] = from_fn(|at| &values.data[start + at..][..reach]);
            let right: [_; P] = from_fn(|panel| &*scores[panel]);
            let zeros = [[[0.0; PANEL_WIDTH]; P]; C];
            let offset = |key: usize| key.wrapping_mul(values.row_stride);
            let sums = add_products(left, reach, values.rows, offset, right, zeros, nothing);
            for (column, sums) in (start..).zip(&sums) {
                columns.iter_mut().zip(sums).for_each(|(columns, sums)| columns[column] = *sums);
            }
        }
        for (panel, columns) in columns.iter().enumerate() {
            let results = Matrix::new(columns.as_flattened(), values.columns, PANEL_WIDTH);
            let results = Matrix { columns: queries_of(panel).len(), ..results };
            results.transpose_into(
                &mut out[queries_of(panel).start * values.columns..],
                values.columns,
            );
        }
        P * PANEL_WIDTH
    }

    /// Turns the products of these queries into scores. Those of hidden keys become -∞.
    #[inline(always)]
    fn adjust(&self, scores: &mut [PanelRow], queries: Range<usize>) {
        let scale = self.scale;
        scores.as_flattened_mut().iter_mut().for_each(|score| *score *= scale);
        for mask in self.masks {
            let addend = |query: usize, key: usize| {
                mask.data[query * mask.row_stride + key * mask.column_stride]
            };
            for (key, scores) in scores.iter_mut().enumerate().take(mask.columns) {
                if mask.row_stride == 0 {
                    let addend = addend(0, key);
                    *scores = lanes(|lane| scores[lane] + addend);
                } else {
                    let pairs = scores.iter_mut().zip(queries.clone());
                    pairs.for_each(|(score, query)| *score += addend(query, key));
                }
            }
        }
        for (lane, visible) in self.visible[queries].iter().enumerate() {
            for hidden in (0..visible.start).chain(visible.end..scores.len()) {
                scores[hidden][lane] = f32::NEG_INFINITY;
            }
        }
    }
}

#[inline(always)]
fn split<const P: usize>(rows: &mut [PanelRow], length: usize) -> [&mut [PanelRow]; P] {
    let mut panels = rows.chunks_exact_mut(length);
    from_fn(|_| panels.next().unwrap_or_default())
}

/// Computes one row in a loop over rows. Without the barrier, the compiler would put several rows into a 512-bit
/// vector, with slow gathers and scatters.
#[inline(always)]
fn lanes(lane: impl Fn(usize) -> f32) -> PanelRow {
    std::hint::black_box(());
    from_fn(lane)
}

/// The softmax of each lane, or zeros if all its scores are -∞.
#[inline(always)]
fn softmax(scores: &mut [PanelRow]) {
    let mut largest = [f32::NEG_INFINITY; PANEL_WIDTH];
    for scores in &*scores {
        largest = lanes(|lane| largest[lane].larger(scores[lane]));
    }
    let largest = std::hint::black_box(largest);
    // Such a lane then has the exponentials 0, and gets the total 1.
    let is_blind = |lane: usize| largest[lane] == f32::NEG_INFINITY;
    let shifts: PanelRow = from_fn(|lane| if is_blind(lane) { 0.0 } else { largest[lane] });
    for scores in &mut *scores {
        *scores = lanes(|lane| scores[lane] - shifts[lane]);
    }
    scores.as_flattened_mut().iter_mut().for_each(|score| *score = exp(*score));
    let mut sums = [[0.0; PANEL_WIDTH]; LANES];
    for weights in scores.chunks(LANES) {
        let pairs = sums.as_flattened_mut().iter_mut().zip(weights.as_flattened());
        pairs.for_each(|(sum, weight)| *sum += weight);
    }
    join_rows(sums.as_flattened_mut(), f32::plus);
    let totals: PanelRow = from_fn(|lane| if is_blind(lane) { 1.0 } else { sums[0][lane] });
    let totals = std::hint::black_box(totals);
    for weights in scores {
        *weights = lanes(|lane| weights[lane] / totals[lane]);
    }
}
