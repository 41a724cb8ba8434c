//! Products of f32 matrices.
//!
//! An element is the fold of `sum = fma(left[k], right[k], sum)` from 0 over ascending k. Vector lanes hold
//! different elements, so their number does not change a result.

use std::ops::Range;

use super::packed::{
    AlignedRows, Columns, PACKED_PANELS_MAX, PANEL_WIDTH, Panels, Row, STRIP_HEIGHT, Strips,
};
use super::threads::{Part, share};
use super::tile::{Tile, panels_per_tile, rest_per_tile};
use super::{Instructions, Matrix, Windows, vectorised};

/// Steps (indices of the inner dimension) per block, chosen so that a block stays in the L1 and L2 caches.
const STEPS_PER_BLOCK: usize = 256;
/// Most strips in a block; they are read again for every group of panels.
const STRIPS_PER_BLOCK: usize = 100;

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
        let factors = |step| {
            let left = left.data[step * left.column_step];
            (left, right.data[step * right.row_step])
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
    let (left, right) = (filters, windows);
    Product { left, right, bias }.write(Instructions::best(), out, threads);
}

fn write(left: Matrix<'_, f32>, right: &impl Columns, out: &mut [f32], threads: usize) {
    // With an empty output the inner dimension can be arbitrarily large, so do not pack anything.
    if out.is_empty() {
        return;
    }
    let (left, bias) = (&Strips::new(left), None);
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
        share(out, columns, multiplications, threads, |part| {
            self.write_part(part, instructions);
        });
    }

    fn write_part(&self, mut part: Part<'_>, instructions: Instructions) {
        let panels = part
            .rows
            .first()
            .map_or(0, |row| row.len().div_ceil(PANEL_WIDTH));
        let strips = part.rows.len().div_ceil(STRIP_HEIGHT);
        let (block, group) = (
            self.left.steps.min(STEPS_PER_BLOCK),
            panels.clamp(1, PACKED_PANELS_MAX),
        );
        let mut scratch = AlignedRows::new(if C::IS_PACKED { 0 } else { group * (block + 1) });
        // Strips per block: as equal as possible, because every block has to pack the panels again.
        let strips = strips
            .div_ceil(strips.div_ceil(STRIPS_PER_BLOCK).max(1))
            .max(1);
        for start in (0..self.left.steps.max(1)).step_by(STEPS_PER_BLOCK) {
            let steps = start..self.left.steps.min(start + STEPS_PER_BLOCK);
            for (at, rows) in part.rows.chunks_mut(strips * STRIP_HEIGHT).enumerate() {
                let strip = part.first_strip + at * strips;
                for first in (0..panels).step_by(group) {
                    let from = part.first_panel + first;
                    let group = from..from + group.min(panels - first);
                    let right = vectorised(
                        #[inline(always)]
                        || {
                            self.right
                                .panels(group.clone(), steps.clone(), scratch.get_mut())
                        },
                    );
                    let right = &right[..group.len()];
                    self.add(
                        &steps,
                        strip,
                        right,
                        rows,
                        first * PANEL_WIDTH,
                        instructions,
                    );
                }
            }
        }
    }

    /// Accumulates a range of steps in `rows`, which start at strip `strip`, from output column `column` on.
    fn add(
        &self,
        steps: &Range<usize>,
        strip: usize,
        panels: &[&[Row]],
        rows: &mut [&mut [f32]],
        column: usize,
        instructions: Instructions,
    ) {
        let begins = steps.start == 0;
        let bias = self.bias.filter(|_| steps.end == self.left.steps);
        let together = panels_per_tile(instructions, self.left.rows);
        let (groups, rest) = panels.split_at(panels.len() / together * together);
        for (at, rows) in (strip..).zip(rows.chunks_mut(STRIP_HEIGHT)) {
            let (height, left) = self.left.strip(at, steps);
            let bias = bias.map(|bias| &bias[at * STRIP_HEIGHT..]);
            let mut column = column;
            let rest = rest.chunks(rest_per_tile(instructions, height));
            for right in groups.chunks(together).chain(rest) {
                let tile = Tile {
                    instructions,
                    height,
                    left,
                    right,
                    rows: &mut *rows,
                    column,
                    begins,
                    bias,
                };
                tile.write();
                column += right.len() * PANEL_WIDTH;
            }
        }
    }
}
