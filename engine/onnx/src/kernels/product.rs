//! Products of f32 matrices.
//!
//! Element (i, j) starts at 0 and is updated by `sum = fma(left[i][k], right[k][j], sum)` for
//! ascending k. Vector lanes hold different elements, so their number does not change a result, and neither do the
//! other rows of a product.
//!
//! The left operand is read where it is, and the right one is packed in panels of columns (`packed`). The loops here
//! walk over cache-sized blocks of both, and pass one strip and a few panels at a time to the micro-kernel (`tile`).
//!
//! A model's weights are packed once, and are too large to stay in the caches between two runs. So
//! while the strips pass over one block of their panels, the next block is prefetched.

use std::ops::Range;

use super::packed::{AlignedRows, Columns, PACKED_PANELS_MAX, PANEL_WIDTH, PanelRow};
use super::threads::{OutputPart, fill_in_parallel};
use super::tile::{
    Prefetch, STRIP_HEIGHT, Tile, leftover_panels_per_tile, panels_per_tile, strip_height,
};
use super::{Instructions, Matrix, Windows, vectorised};

/// Steps (indices of the inner dimension) per block, chosen so that a block stays in the L1 and L2 caches.
const STEPS_PER_BLOCK: usize = 256;
/// The same for a right operand that is already packed. Each further block reads the output again.
const PACKED_STEPS_PER_BLOCK: usize = 1_024;
/// Maximum number of rows in a block; they are read again for every group of panels.
const ROWS_PER_BLOCK: usize = 100 * STRIP_HEIGHT;
/// Panels in a group of a right operand that is already packed, unless a tile is wider. Nothing prefetches the first
/// group, so it should be small; but with a single panel, tall products spend more time on reading the strips again.
const PREFETCHED_PANELS: usize = 2;
/// If each step of a strip is in another cache line, a block of them stays in the L1 cache for this many panels.
const SCATTERED_STEPS_PER_BLOCK: usize = 128;
const SCATTERED_PANELS: usize = 8;
/// For so few rows, packing a long panel takes about as long as multiplying it. So it should not leave the L1 cache.
const FEW_ROWS: usize = 32;

/// The left operand.
#[derive(Clone, Copy)]
pub(super) enum Rows<'a> {
    /// One below the other. They have as many columns, and the elements of a row are adjacent.
    Matrices(&'a [Matrix<'a, f32>]),
    /// The windows of a convolution from number `first` on. `reach` is one more than their highest tap.
    Windows { windows: Windows<'a, f32>, first: usize, reach: usize },
}

impl<'a> Rows<'a> {
    fn steps(self) -> usize {
        match self {
            Self::Matrices(matrices) => matrices.first().map_or(0, |matrix| matrix.columns),
            Self::Windows { windows, .. } => windows.taps.len(),
        }
    }

    /// Where each step is in a row, unless they are adjacent.
    fn offsets(self) -> Option<&'a [usize]> {
        match self {
            Self::Matrices(_) => None,
            Self::Windows { windows, .. } => Some(windows.taps),
        }
    }

    /// Whether adjacent steps are in different cache lines, as those of a filter with one tap for each channel.
    fn is_scattered(self) -> bool {
        matches!(self.offsets(), Some([first, second, ..]) if first.abs_diff(*second) >= PANEL_WIDTH)
    }

    fn list(self, mut skipped: usize, count: usize) -> Vec<&'a [f32]> {
        let mut rows = Vec::with_capacity(count);
        match self {
            Self::Matrices(matrices) => {
                for matrix in matrices {
                    let wanted = (skipped..matrix.rows).take(count - rows.len());
                    rows.extend(wanted.map(|row| matrix.row(row)));
                    skipped = skipped.saturating_sub(matrix.rows);
                }
            }
            Self::Windows { windows, first, reach } => {
                let starts = windows.starts(first + skipped).take(count);
                rows.extend(starts.map(|start| &windows.input[start..][..reach]));
            }
        }
        rows
    }
}

/// Writes `left × right` row by row.
pub(super) fn multiply_f32(
    left: Matrix<'_, f32>,
    right: Matrix<'_, f32>,
    out: &mut [f32],
    threads: usize,
) {
    if right.columns == 1 && left.rows > 1 {
        // One column: compute the transposed product, which has one row.
        return multiply_f32(right.transposed(), left.transposed(), out, threads);
    }
    if let [sum] = out {
        // A single output element is a dot product, which needs no packing.
        let factors = |step| {
            let left = left.data[step * left.column_stride];
            (left, right.data[step * right.row_stride])
        };
        *sum = vectorised(
            #[inline(always)]
            || {
                (0..left.columns)
                    .map(factors)
                    .fold(0.0, |sum, (left, right)| left.mul_add(right, sum))
            },
        );
        return;
    }
    multiply_columns(left, &right, out, threads);
}

/// Writes `left × right` row by row. A left operand whose rows are not contiguous is copied.
pub(crate) fn multiply_columns(
    left: Matrix<'_, f32>,
    right: &dyn Columns,
    out: &mut [f32],
    threads: usize,
) {
    // With an empty output the inner dimension can be arbitrarily large, so do not copy anything.
    if out.is_empty() {
        return;
    }
    let copy = (left.column_stride != 1).then(|| left.to_row_major());
    let left = copy.as_ref().map_or(left, |copy| Matrix::new(copy, left.rows, left.columns));
    let rows = out.chunks_exact_mut(out.len() / left.rows).collect();
    multiply_stack(&[left], right, rows, threads);
}

/// Multiplies row-major matrices by one right operand, which is read only once. `out` has a slice for each row of
/// each of them.
pub(crate) fn multiply_stack(
    left: &[Matrix<'_, f32>],
    right: &dyn Columns,
    out: Vec<&mut [f32]>,
    threads: usize,
) {
    let product = Product { left: Rows::Matrices(left), right, bias: None };
    product.write(Instructions::best(), out, threads);
}

/// A product with a bias for each row that is added after the last step.
pub(super) struct Product<'a> {
    pub(super) left: Rows<'a>,
    pub(super) right: &'a dyn Columns,
    pub(super) bias: Option<&'a [f32]>,
}

/// Some rows of the left operand, some steps, and a group of panels.
struct Block<'a> {
    instructions: Instructions,
    left: &'a [&'a [f32]],
    steps: Range<usize>,
    panels: &'a [&'a [PanelRow]],
    /// The output column of the first panel.
    column: usize,
    /// From the first of its rows on, and only with the last steps.
    bias: Option<&'a [f32]>,
    /// The elements from the start of a panel's steps to those of the next block, if that should be prefetched.
    next: Option<usize>,
}

impl Product<'_> {
    /// `out` has the rows of the result, which are not empty.
    pub(super) fn write(&self, instructions: Instructions, out: Vec<&mut [f32]>, threads: usize) {
        fill_in_parallel(out, self.left.steps(), threads, |part| {
            self.write_part(part, instructions);
        });
    }

    /// Computes one thread's part. The loops run over blocks of rows, then groups of panels, then blocks of steps.
    fn write_part(&self, mut part: OutputPart<'_>, instructions: Instructions) {
        let all_steps = self.left.steps();
        let all_rows = part.rows.len();
        let panels = part.rows.first().map_or(0, |row| row.len().div_ceil(PANEL_WIDTH));
        let packed_rows = self.right.packed_rows();
        let per_tile = panels_per_tile(instructions, all_rows);
        let (steps_max, group_size_max) = match packed_rows {
            Some(_) if self.left.is_scattered() => (SCATTERED_STEPS_PER_BLOCK, SCATTERED_PANELS),
            Some(_) => (PACKED_STEPS_PER_BLOCK, PREFETCHED_PANELS.max(per_tile)),
            None if all_rows <= FEW_ROWS && all_steps >= STEPS_PER_BLOCK => {
                (STEPS_PER_BLOCK / per_tile.min(2), per_tile)
            }
            None => (STEPS_PER_BLOCK, PACKED_PANELS_MAX),
        };
        let group_size = panels.clamp(1, group_size_max);
        // Quantised weights can be read only from every sixteenth step on.
        let block_steps = block_length(all_steps, steps_max, 16);
        let block_rows = block_length(all_rows, ROWS_PER_BLOCK, STRIP_HEIGHT);
        // `Columns::panels` needs one spare row per panel.
        let scratch_rows = group_size * (block_steps.min(all_steps) + 1);
        let mut scratch = AlignedRows::new(if packed_rows.is_some() { 0 } else { scratch_rows });
        for (at, rows) in part.rows.chunks_mut(block_rows).enumerate() {
            let first_row = part.first_row + at * block_rows;
            let left = &self.left.list(first_row, rows.len());
            for first in (0..panels).step_by(group_size) {
                let from = part.first_panel + first;
                let group = from..from + group_size.min(panels - first);
                // Without steps, one empty block still has to write the zeros and the bias.
                for start in (0..all_steps.max(1)).step_by(block_steps) {
                    let steps = start..all_steps.min(start + block_steps);
                    let is_last = steps.end == all_steps;
                    let next = packed_rows.map(|packed_rows| match is_last {
                        true => (group.len() * packed_rows - start) * PANEL_WIDTH,
                        false => steps.len() * PANEL_WIDTH,
                    });
                    let right = self.right.panels(group.clone(), steps.clone(), scratch.get_mut());
                    let panels = &right[..group.len()];
                    let column = first * PANEL_WIDTH;
                    let bias = self.bias.filter(|_| is_last).map(|bias| &bias[first_row..]);
                    let block = Block { instructions, left, steps, panels, column, bias, next };
                    block.add_to(rows, self.left.offsets());
                }
            }
        }
    }
}

impl Block<'_> {
    fn add_to(&self, rows: &mut [&mut [f32]], offsets: Option<&[usize]>) {
        let instructions = self.instructions;
        let per_tile = panels_per_tile(instructions, rows.len());
        let (whole_tiles, rest) = self.panels.split_at(self.panels.len() / per_tile * per_tile);
        // Equal shares keep the memory busy for as long as the block is multiplied, and no strip waits for it.
        let stride = PANEL_WIDTH.div_ceil(rows.len().div_ceil(STRIP_HEIGHT));
        let share = (self.steps.len() * PANEL_WIDTH).div_ceil(rows.len().div_ceil(STRIP_HEIGHT));
        let mut prefetch = self.next.map(|start| Prefetch { start, stride });
        let mut done = 0;
        while done < rows.len() {
            let strip = done..done + strip_height(rows.len() - done);
            let mut tile = Tile {
                instructions,
                left: &self.left[strip.clone()],
                offsets,
                steps: self.steps.clone(),
                right: &[],
                rows: &mut rows[strip.clone()],
                column: self.column,
                bias: self.bias.map(|bias| &bias[done..]),
                prefetch: prefetch.unwrap_or_default(),
            };
            let mut write = |right| {
                tile.right = right;
                tile.write();
                tile.column += tile.right.len() * PANEL_WIDTH;
            };
            whole_tiles.chunks(per_tile).for_each(&mut write);
            rest.chunks(leftover_panels_per_tile(instructions, strip.len())).for_each(write);
            prefetch.iter_mut().for_each(|prefetch| prefetch.start += share);
            done = strip.end;
        }
    }
}

/// Divides `total` into the fewest blocks of at most `max`, of nearly equal length. Both `max` and the result are
/// multiples of `multiple`.
pub(super) fn block_length(total: usize, max: usize, multiple: usize) -> usize {
    total.div_ceil(total.div_ceil(max).max(1)).max(1).next_multiple_of(multiple)
}
