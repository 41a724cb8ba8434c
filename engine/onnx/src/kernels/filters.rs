//! Convolution as a product of f32 matrices, in one of two ways that give the same bits.
//!
//! With filters in the vector lanes, each window is a row of the left operand, and is read where it is. The result has
//! its channels last, so it must be transposed. With windows in the lanes, they must be packed first (im2col). So one
//! way copies the output, and the other the input once for each tap.

use std::ops::Range;

use super::packed::{PANEL_WIDTH, PanelSlice};
use super::product::{Product, Rows, block_length};
use super::transpose::transpose_adding;
use super::{Instructions, Matrix, Windows};
use crate::Buffer;
use crate::image::stored;

/// With this many weights in a filter, transposing an output takes little of the time for computing it.
const LONG_FILTER_STEPS: usize = 128;
/// Layers with so many channels have few windows, which would leave lanes empty, and weights that need prefetching.
const MANY_CHANNELS: usize = 256;
/// The results for a block of windows and filters stay in the L2 cache until they are transposed.
const WINDOWS_PER_BLOCK: usize = 144;
const FILTERS_PER_BLOCK: usize = 512;
/// Whole strips, and whole blocks of the transposition.
const WINDOWS_MULTIPLE: usize = 24;

/// What the vector lanes hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lanes {
    Filters,
    Windows,
}

impl Lanes {
    /// The faster way for `filters` constant filters, each with `steps` weights for `channels` channels.
    pub(crate) fn of(filters: usize, channels: usize, steps: usize) -> Self {
        let pays = steps > channels || filters.min(channels) >= MANY_CHANNELS;
        match filters.is_multiple_of(PANEL_WIDTH) && steps >= LONG_FILTER_STEPS && pays {
            true => Self::Filters,
            false => Self::Windows,
        }
    }
}

/// The constant filters of one group.
#[derive(Debug)]
pub(crate) struct Filters {
    count: usize,
    /// The weights of a filter.
    steps: usize,
    /// `[count / 16, steps, 16]` for [`Lanes::Filters`], and else `[count, steps]`.
    weights: Buffer<f32>,
}

stored!(Filters { count, steps, weights });

impl Filters {
    /// Takes a row-major matrix with a row for each filter. Zeros fill it up to `elements`.
    pub(crate) fn new(filters: Matrix<'_, f32>, lanes: Lanes, elements: usize) -> Self {
        let count = filters.rows;
        let steps = filters.columns;
        let mut weights = vec![0.0; elements];
        let used = &mut weights[..count * steps];
        if lanes == Lanes::Filters {
            let panel = steps * PANEL_WIDTH;
            for (from, to) in filters.data.chunks(panel).zip(used.chunks_mut(panel)) {
                Matrix::new(from, PANEL_WIDTH, steps).transpose_into(to, PANEL_WIDTH);
            }
        } else {
            used.copy_from_slice(filters.data);
        }
        Self { count, steps, weights: weights.into() }
    }

    /// As [`convolve`], with the `lanes` that [`Self::new`] got.
    pub(crate) fn convolve(
        &self,
        instructions: Instructions,
        lanes: Lanes,
        windows: Windows<'_, f32>,
        bias: Option<&[f32]>,
        out: &mut [f32],
        threads: usize,
    ) {
        if lanes == Lanes::Windows {
            let filters = Matrix::new(&self.weights, self.count, self.steps);
            return convolve(instructions, filters, windows, bias, out, threads);
        }
        let count = out.len() / self.count;
        let reach = windows.taps.iter().max().map_or(0, |tap| tap + 1);
        let block_windows = block_length(count, WINDOWS_PER_BLOCK, WINDOWS_MULTIPLE);
        // Rows that are a power of two apart would evict one another from the L1 cache.
        let row_stride = self.count.min(FILTERS_PER_BLOCK) + PANEL_WIDTH;
        let mut results = vec![0.0; block_windows.min(count) * row_stride];
        for filters in blocks(self.count, FILTERS_PER_BLOCK) {
            let panels = self.weights[filters.start * self.steps..].as_chunks().0;
            let right = &PanelSlice { rows: panels, rows_per_panel: self.steps };
            let out = &mut out[filters.start * count..];
            let columns = filters.len();
            for block in blocks(count, block_windows) {
                let left = Rows::Windows { windows, first: block.start, reach };
                let rows = results.chunks_exact_mut(row_stride).take(block.len());
                let rows = rows.map(|row| &mut row[..columns]).collect();
                Product { left, right, bias: None }.write(instructions, rows, threads);
                let results = Matrix { row_stride, ..Matrix::new(&results, block.len(), columns) };
                let bias = bias.map(|bias| &bias[filters.clone()]);
                transpose_adding(results, bias, &mut out[block.start..], count);
            }
        }
    }
}

/// Writes `[filters, windows]` outputs, and adds each filter's bias to its row. The output is not empty.
pub(crate) fn convolve(
    instructions: Instructions,
    filters: Matrix<'_, f32>,
    windows: Windows<'_, f32>,
    bias: Option<&[f32]>,
    out: &mut [f32],
    threads: usize,
) {
    let rows = out.chunks_exact_mut(out.len() / filters.rows).collect();
    let product = Product { left: Rows::Matrices(&[filters]), right: &windows, bias };
    product.write(instructions, rows, threads);
}

fn blocks(total: usize, length: usize) -> impl Iterator<Item = Range<usize>> {
    (0..total).step_by(length).map(move |start| start..total.min(start + length))
}
