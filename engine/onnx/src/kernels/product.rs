//! Products of f32 matrices.
//!
//! Element (i, j) starts at 0 and is updated by `sum = fma(left[i][k], right[k][j], sum)` for
//! ascending k. Vector lanes hold different elements, so their number does not change a result.
//!
//! As in BLAS libraries, the left operand is packed in strips of rows and the right one in panels
//! of columns (`packed`). The loops here walk over cache-sized blocks of both, and pass one strip
//! and a few panels at a time to the micro-kernel (`tile`).
//!
//! A model's weights are packed once, and are too large to stay in the caches between two runs. So
//! while the strips pass over one group of their panels, the next group is prefetched.

use std::ops::Range;

use super::packed::{
    AlignedRows, Columns, PACKED_PANELS_MAX, PANEL_WIDTH, PanelRow, Panels, STRIP_HEIGHT, Strips,
};
use super::threads::{OutputPart, fill_in_parallel};
use super::tile::{Prefetch, Tile, leftover_panels_per_tile, panels_per_tile};
use super::{Instructions, Matrix, Windows, vectorised};

/// Steps (indices of the inner dimension) per block, chosen so that a block stays in the L1 and L2 caches.
const STEPS_PER_BLOCK: usize = 256;
/// The same for a right operand that is already packed. Each further block reads the output again.
const PACKED_STEPS_PER_BLOCK: usize = 384;
/// Maximum number of strips in a block; they are read again for every group of panels.
const STRIPS_PER_BLOCK: usize = 100;
/// Panels in a group of a right operand that is already packed, unless a tile is wider. Nothing prefetches the first
/// group, so it should be small; but with a single panel, tall products spend more time on reading the strips again.
const PREFETCHED_PANELS: usize = 2;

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
    write(left, &right, out, threads);
}

/// Writes `left × right` row by row, with a right operand that is already packed.
pub(crate) fn multiply_packed(
    left: Matrix<'_, f32>,
    right: &Panels,
    out: &mut [f32],
    threads: usize,
) {
    write(left, right, out, threads);
}

/// Convolution as a matrix product: writes `[filters, windows]` outputs, and adds each filter's bias to its row.
pub(crate) fn convolve(
    filters: &Strips<'_>,
    windows: &Windows<'_, f32>,
    bias: Option<&[f32]>,
    out: &mut [f32],
    threads: usize,
) {
    let left = filters;
    let right = windows;
    Product { left, right, bias }.write(Instructions::best(), out, threads);
}

pub(super) fn write(left: Matrix<'_, f32>, right: &impl Columns, out: &mut [f32], threads: usize) {
    // With an empty output the inner dimension can be arbitrarily large, so do not pack anything.
    if out.is_empty() {
        return;
    }
    let left = &Strips::new(left);
    let bias = None;
    Product { left, right, bias }.write(Instructions::best(), out, threads);
}

/// A product of packed matrices, with a bias for each row that is added after the last step.
pub(super) struct Product<'a, C> {
    pub(super) left: &'a Strips<'a>,
    pub(super) right: &'a C,
    pub(super) bias: Option<&'a [f32]>,
}

impl<C: Columns> Product<'_, C> {
    pub(super) fn write(&self, instructions: Instructions, out: &mut [f32], threads: usize) {
        let multiplications = self.left.steps.saturating_mul(out.len());
        let columns = out.len().checked_div(self.left.rows).unwrap_or(0);
        fill_in_parallel(out, columns, multiplications, threads, |part| {
            self.write_part(part, instructions);
        });
    }

    /// Computes one thread's part. The loops run over blocks of steps, then blocks of strips, then
    /// groups of panels.
    fn write_part(&self, mut part: OutputPart<'_>, instructions: Instructions) {
        let panels = part.rows.first().map_or(0, |row| row.len().div_ceil(PANEL_WIDTH));
        let strips = part.rows.len().div_ceil(STRIP_HEIGHT);
        let steps_max = if C::IS_PACKED { PACKED_STEPS_PER_BLOCK } else { STEPS_PER_BLOCK };
        let block_steps = self.left.steps.min(steps_max);
        let group_size_max = if C::IS_PACKED {
            PREFETCHED_PANELS.max(panels_per_tile(instructions, self.left.rows))
        } else {
            PACKED_PANELS_MAX
        };
        let group_size = panels.clamp(1, group_size_max);
        // `Columns::panels` needs one spare row per panel.
        let scratch_rows = group_size * (block_steps + 1);
        let mut scratch = AlignedRows::new(if C::IS_PACKED { 0 } else { scratch_rows });
        // The panels are packed again for every block of strips, so use the fewest such blocks, of
        // nearly equal size.
        let block_strips = strips.div_ceil(strips.div_ceil(STRIPS_PER_BLOCK).max(1)).max(1);
        // Without steps, one empty block still has to write the zeros and the bias.
        for start in (0..self.left.steps.max(1)).step_by(steps_max) {
            let steps = start..self.left.steps.min(start + steps_max);
            let blocks = part.rows.chunks_mut(block_strips * STRIP_HEIGHT);
            for (at, rows) in blocks.enumerate() {
                let strip = part.first_strip + at * block_strips;
                for first in (0..panels).step_by(group_size) {
                    let from = part.first_panel + first;
                    let group = from..from + group_size.min(panels - first);
                    let right = vectorised(
                        #[inline(always)]
                        || self.right.panels(group.clone(), steps.clone(), scratch.get_mut()),
                    );
                    let right = &right[..group.len()];
                    self.add(&steps, strip, right, rows, first * PANEL_WIDTH, instructions);
                }
            }
        }
    }

    /// Accumulates a range of steps in `rows`, which start at strip `strip`, from output column `column` on.
    fn add(
        &self,
        steps: &Range<usize>,
        strip: usize,
        panels: &[&[PanelRow]],
        rows: &mut [&mut [f32]],
        column: usize,
        instructions: Instructions,
    ) {
        let is_first_block = steps.start == 0;
        let bias = self.bias.filter(|_| steps.end == self.left.steps);
        let per_tile = panels_per_tile(instructions, self.left.rows);
        let (whole_tiles, rest) = panels.split_at(panels.len() / per_tile * per_tile);
        let strips = rows.len().div_ceil(STRIP_HEIGHT);
        for (at, rows) in (strip..).zip(rows.chunks_mut(STRIP_HEIGHT)) {
            let prefetch = self.prefetch_share(panels.len(), steps.len(), at - strip, strips);
            let (height, left) = self.left.strip(at, steps);
            let bias = bias.map(|bias| &bias[at * STRIP_HEIGHT..]);
            let mut column = column;
            let rest = rest.chunks(leftover_panels_per_tile(instructions, height));
            for right in whole_tiles.chunks(per_tile).chain(rest) {
                let tile = Tile {
                    instructions,
                    height,
                    left,
                    right,
                    rows: &mut *rows,
                    column,
                    is_first_block,
                    bias,
                    prefetch,
                };
                tile.write();
                column += right.len() * PANEL_WIDTH;
            }
        }
    }

    /// The part of the next group of `panels` panels that strip `index` of `strips` prefetches. Equal shares keep the
    /// memory busy for as long as the group is multiplied, and no strip waits for it.
    fn prefetch_share(&self, panels: usize, steps: usize, index: usize, strips: usize) -> Prefetch {
        if !C::IS_PACKED {
            // Packing has just brought the panels into the cache, and the next group replaces them.
            return Prefetch::default();
        }
        // Each panel of `Panels` has one spare row.
        let next_group = panels * (self.left.steps + 1) * PANEL_WIDTH;
        let share = steps * PANEL_WIDTH * index / strips;
        Prefetch { start: next_group + share, stride: PANEL_WIDTH.div_ceil(strips) }
    }
}
