//! The micro-kernel of an f32 matrix product: computes one tile of the output with its sums in
//! registers. A tile is the product of one strip (up to six rows of the left operand) and up to
//! four panels (16 columns each of the right operand). A step is one index of the inner dimension.

use std::array::from_fn;
use std::ops::Range;

use super::instructions::{Instructions, prefetch, vectorised_with, widest_with};
use super::packed::{PANEL_WIDTH, PanelRow};

/// Maximum number of rows in a strip.
pub(super) const STRIP_HEIGHT: usize = 6;

/// The rows of the next strip if `rows` remain. A strip of one or two has too few sums to hide the latency of an
/// addition, so seven or eight rows become two strips of four.
pub(super) fn strip_height(rows: usize) -> usize {
    match rows {
        7 | 8 => 4,
        _ => rows.min(STRIP_HEIGHT),
    }
}

/// The number of panels in a tile if the left operand has `rows` rows. A tile needs enough sums to
/// hide the latency of an addition, but all of them must fit in the registers.
pub(super) fn panels_per_tile(instructions: Instructions, rows: usize) -> usize {
    match (instructions, rows) {
        (Instructions::Avx512, _) | (Instructions::Avx2, 1) => 4,
        (Instructions::Avx2, 2) => 2,
        _ => 1,
    }
}

/// As [`panels_per_tile`], for the leftover panels that do not fill a tile. Tiles of two or three leftover panels are
/// compiled only for full-height strips with AVX-512.
pub(super) fn leftover_panels_per_tile(instructions: Instructions, height: usize) -> usize {
    match (instructions, height) {
        (Instructions::Avx512, 5..) => 3,
        _ => 1,
    }
}

/// What a tile prefetches: in each step, the element `start + step · stride` after the first of each of its panels.
/// That address need not be valid, and no result depends on it.
#[derive(Clone, Copy, Default)]
pub(super) struct Prefetch {
    pub(super) start: usize,
    pub(super) stride: usize,
}

/// The output elements of one strip and a few panels.
pub(super) struct Tile<'a, 'o> {
    pub(super) instructions: Instructions,
    /// The rows of the strip, which have equal lengths.
    pub(super) left: &'a [&'a [f32]],
    /// Where each step is in such a row; `None` if the steps are adjacent.
    pub(super) offsets: Option<&'a [usize]>,
    /// The sums start at 0 with step 0. Otherwise they continue from the partial sums in `rows`.
    pub(super) steps: Range<usize>,
    /// The rows of the panels for these steps.
    pub(super) right: &'a [&'a [PanelRow]],
    /// The output rows of the strip.
    pub(super) rows: &'a mut [&'o mut [f32]],
    /// First output column of the tile.
    pub(super) column: usize,
    /// One bias per row; set only for the last block of steps.
    pub(super) bias: Option<&'a [f32]>,
    pub(super) prefetch: Prefetch,
}

/// Runs [`Tile::add`] compiled for a number of rows and panels. `$run` selects the instruction
/// set. The closure is needed: a function passed by name would not be inlined, and so not be
/// compiled for that set.
macro_rules! sized {
    ($run:ident, $tile:expr, $rows:expr, $panels:expr) => {
        $run(
            #[inline(always)]
            |tile: &mut Self| tile.add::<{ $rows }, { $panels }>(),
            $tile,
        )
    };
}

impl Tile<'_, '_> {
    /// Accumulates `left × right` in `rows`. Sizes that call `widest_with` need AVX-512, see [`panels_per_tile`].
    pub(super) fn write(&mut self) {
        // Only the sizes from `panels_per_tile` and `leftover_panels_per_tile` occur, so each `_`
        // matches the remaining ones.
        match (self.right.len(), self.left.len()) {
            (1, 5..) if self.instructions == Instructions::Avx512 => {
                sized!(widest_with, self, STRIP_HEIGHT, 1);
            }
            (2, 5..) => sized!(widest_with, self, STRIP_HEIGHT, 2),
            (3, _) => sized!(widest_with, self, STRIP_HEIGHT, 3),
            (1, 1) => sized!(vectorised_with, self, 1, 1),
            (1, 2) => sized!(vectorised_with, self, 2, 1),
            (1, 3 | 4) => sized!(vectorised_with, self, 4, 1),
            (1, _) => sized!(vectorised_with, self, STRIP_HEIGHT, 1),
            (2, _) => sized!(vectorised_with, self, 2, 2),
            (_, 1) => sized!(vectorised_with, self, 1, 4),
            (_, 2) => sized!(widest_with, self, 2, 4),
            (_, 3 | 4) => sized!(widest_with, self, 4, 4),
            _ => sized!(widest_with, self, STRIP_HEIGHT, 4),
        }
    }

    /// Computes a tile of `R` rows and `P` panels: loads the partial sums, adds the products and
    /// the bias, and stores the sums.
    #[inline(always)]
    fn add<const R: usize, const P: usize>(&mut self) {
        let mut sums = [[[0.0_f32; PANEL_WIDTH]; P]; R];
        let width = (self.rows[0].len() - self.column).min(P * PANEL_WIDTH);
        if self.steps.start > 0 {
            for (sums, row) in sums.iter_mut().zip(&*self.rows) {
                copy::<P>(&row[self.column..], sums.as_flattened_mut(), width);
            }
        }
        // Padding rows repeat the last row; their results are discarded.
        let mut left: [&[f32]; R] = [&[]; R];
        for (at, row) in left.iter_mut().enumerate() {
            *row = self.left[at.min(self.left.len() - 1)];
        }
        let mut right: [&[PanelRow]; P] = [&[]; P];
        right.copy_from_slice(&self.right[..P]);
        let steps = self.steps.clone();
        let mut sums = match self.offsets {
            Some(offsets) => {
                let offsets = &offsets[steps];
                let offset = |step: usize| offsets[step];
                add_products(left, left[0].len(), offsets.len(), offset, right, sums, self.prefetch)
            }
            None => {
                let left = from_fn(|at| &left[at][steps.start..]);
                let length = steps.len();
                add_products(left, length, length, |step| step, right, sums, self.prefetch)
            }
        };
        if let Some(bias) = self.bias {
            for (sums, bias) in sums.iter_mut().zip(bias) {
                let sums = sums.as_flattened_mut().iter_mut();
                sums.for_each(|sum| *sum += bias);
            }
        }
        for (sums, row) in sums.iter().zip(&mut *self.rows) {
            copy::<P>(sums.as_flattened(), &mut row[self.column..], width);
        }
    }
}

/// Copies `width` elements. For whole panels the length is a constant, which avoids a call to `memcpy`.
#[inline(always)]
fn copy<const P: usize>(from: &[f32], to: &mut [f32], width: usize) {
    if width == P * PANEL_WIDTH {
        to[..P * PANEL_WIDTH].copy_from_slice(&from[..P * PANEL_WIDTH]);
    } else {
        to[..width].copy_from_slice(&from[..width]);
    }
}

/// The innermost loop, where most of the run time is spent. It reads the left operand where it is: each step at its
/// offset, which is below `length`.
#[inline(always)]
pub(super) fn add_products<const R: usize, const P: usize>(
    left: [&[f32]; R],
    length: usize,
    steps: usize,
    offset: impl Fn(usize) -> usize,
    right: [&[PanelRow]; P],
    mut sums: [[PanelRow; P]; R],
    ahead: Prefetch,
) -> [[PanelRow; P]; R] {
    // With equal lengths, at most one check of bounds remains in the loop.
    let left: [_; R] = from_fn(|at| &left[at][..length]);
    let right: [_; P] = from_fn(|at| &right[at][..steps]);
    for step in 0..steps {
        let at = offset(step);
        // Overflow checks would add branches to this loop.
        let distance = ahead.start.wrapping_add(step.wrapping_mul(ahead.stride));
        for panel in right {
            prefetch(&panel[0][0], distance);
        }
        let rows = right.map(|panel| panel[step]);
        for (factors, sums) in left.iter().zip(&mut sums) {
            for (row, sums) in rows.iter().zip(sums) {
                *sums = add_row(factors[at], row, *sums);
            }
        }
    }
    sums
}

/// Returns `factor · row + sums` by value: with AVX-512, sums updated in place would not stay in registers.
#[inline(always)]
pub(super) fn add_row<const W: usize>(factor: f32, row: &[f32; W], sums: [f32; W]) -> [f32; W] {
    from_fn(|at| factor.mul_add(row[at], sums[at]))
}
