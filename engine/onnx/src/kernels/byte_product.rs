//! Products of matrices of 8-bit integers, for quantised models.
//!
//! Sums have 32 bits and wrap around, so the order of additions does not matter. A step is one index of the inner
//! dimension (k in `left[i][k] * right[k][j]`). One instruction adds the products of two steps; vector lanes hold
//! different columns. A strip is up to four rows of the left matrix, a panel sixteen columns of the right one.

use super::byte_panels::{BYTE_PANELS, ByteColumns, ByteRow, scratch_rows};
use super::byte_strips::{BYTE_STRIP, ByteStrips};
use super::instructions::{PairSums, Sums256, Sums512, vectorised_with, widest_with};
use super::packed::PANEL_WIDTH;
use super::{Instructions, share_pieces, vectorised};

/// Converts sums to output elements. Arguments: the row and first column, the sums, and the elements to write.
pub(crate) trait ConvertSums<T>: Fn([usize; 2], &[i32], &mut [T]) + Sync {}

impl<T, F: Fn([usize; 2], &[i32], &mut [T]) + Sync> ConvertSums<T> for F {}

/// The accumulators of one strip and one group of panels, indexed as `[row][column]`.
type TileSums = [[i32; BYTE_PANELS * PANEL_WIDTH]; BYTE_STRIP];

/// A product of packed matrices: `left · (right - zeros)`. A zero point is the integer that
/// represents 0.0 in a quantised tensor; those of `left` are already subtracted.
pub(crate) struct ByteProduct<'a, C> {
    pub(crate) left: &'a ByteStrips,
    pub(crate) right: &'a C,
    /// The zero point of all columns, or one for each. Like the packed elements, it must include
    /// `Byte::OFFSET`.
    pub(crate) zeros: &'a [i32],
}

impl<C: ByteColumns> ByteProduct<'_, C> {
    /// Writes the product row by row; `convert_sums` converts the sums to its elements.
    ///
    /// Threads get whole strips, so a product of up to four rows runs on one thread. There is no
    /// minimum of work per thread, so more threads can make a small product slower.
    pub(crate) fn write<T: Send>(
        &self,
        out: &mut [T],
        threads: usize,
        convert_sums: impl ConvertSums<T>,
    ) {
        self.write_with(Instructions::best(), out, threads, convert_sums);
    }

    /// As [`Self::write`], with a chosen instruction set, so that tests can cover each.
    pub(super) fn write_with<T: Send>(
        &self,
        instructions: Instructions,
        out: &mut [T],
        threads: usize,
        convert_sums: impl ConvertSums<T>,
    ) {
        if out.is_empty() {
            return;
        }
        let columns = out.len() / self.left.rows;
        let rows_per_thread = self.left.rows.div_ceil(threads.max(1)).next_multiple_of(BYTE_STRIP);
        let pieces: Vec<_> = out.chunks_mut(rows_per_thread * columns).enumerate().collect();
        share_pieces(pieces, threads.max(1), |pieces| {
            for (at, out) in pieces {
                let first = at * rows_per_thread;
                self.write_rows(instructions, first, columns, out, &convert_sums);
            }
        });
    }

    /// Computes the output rows that `out` holds; `first` is the index of the first of them.
    fn write_rows<T>(
        &self,
        instructions: Instructions,
        first: usize,
        columns: usize,
        out: &mut [T],
        convert_sums: &impl ConvertSums<T>,
    ) {
        let scratch_len = if C::IS_PACKED { 0 } else { scratch_rows(2 * self.left.pairs) };
        let mut scratch = vec![[0; PANEL_WIDTH]; scratch_len];
        let mut sums = [[0; BYTE_PANELS * PANEL_WIDTH]; BYTE_STRIP];
        let panels = columns.div_ceil(PANEL_WIDTH);
        for from in (0..panels).step_by(BYTE_PANELS) {
            let group = from..panels.min(from + BYTE_PANELS);
            let right = vectorised(
                #[inline(always)]
                || self.right.panels(group.clone(), &mut scratch),
            );
            let column = from * PANEL_WIDTH;
            let width = (group.len() * PANEL_WIDTH).min(columns - column);
            for (at, rows) in out.chunks_mut(BYTE_STRIP * columns).enumerate() {
                let row = first + at * BYTE_STRIP;
                let (height, left) = self.left.strip(row / BYTE_STRIP);
                compute_tile(instructions, height, left, &right[..group.len()], &mut sums);
                for (nth, out) in rows.chunks_exact_mut(columns).enumerate() {
                    let row = row + nth;
                    let sums = &mut sums[nth][..width];
                    vectorised(
                        #[inline(always)]
                        || {
                            self.subtract_zeros(row, column, sums);
                            convert_sums([row, column], sums, &mut out[column..][..width]);
                        },
                    );
                }
            }
        }
    }

    /// Corrects a row for the zero points: `Σ left · (right - zero) = Σ left · right - zero · Σ left`.
    #[inline(always)]
    fn subtract_zeros(&self, row: usize, column: usize, sums: &mut [i32]) {
        let left_sum = self.left.row_sums[row];
        if let [zero] = self.zeros {
            let excess = zero.wrapping_mul(left_sum);
            for sum in sums {
                *sum = sum.wrapping_sub(excess);
            }
        } else {
            for (sum, zero) in sums.iter_mut().zip(&self.zeros[column..]) {
                *sum = sum.wrapping_sub(zero.wrapping_mul(left_sum));
            }
        }
    }
}

/// Writes to `sums` the product of one strip, which has `height` rows, and a group of panels.
fn compute_tile(
    instructions: Instructions,
    height: usize,
    left: &[i32],
    right: &[&[ByteRow]],
    sums: &mut TileSums,
) {
    // Compiles `multiply_strip` for a fixed size, so that the sums stay in registers. `$run`
    // selects the instruction set. The closure is needed: a function passed by name would not be
    // inlined, and so not be compiled for that set.
    macro_rules! sized {
        ($run:ident, $sums:ty, $rows:expr, $panels:expr) => {
            for (at, right) in right.chunks_exact($panels).enumerate() {
                $run(
                    #[inline(always)]
                    |(left, right, column, sums)| {
                        multiply_strip::<$sums, { $rows }, { $panels }>(left, right, column, sums);
                    },
                    (left, right, at * right.len() * PANEL_WIDTH, &mut *sums),
                );
            }
        };
    }
    let is_full_group = right.len() == BYTE_PANELS;
    match (instructions, height) {
        (Instructions::Avx512, 1) if is_full_group => sized!(widest_with, Sums512, 1, BYTE_PANELS),
        (Instructions::Avx512, _) if is_full_group => {
            sized!(widest_with, Sums512, BYTE_STRIP, BYTE_PANELS);
        }
        (_, 1) if is_full_group => sized!(vectorised_with, Sums256, 1, BYTE_PANELS),
        (_, 1) => sized!(vectorised_with, Sums256, 1, 1),
        _ => sized!(vectorised_with, Sums256, BYTE_STRIP, 1),
    }
}

/// The innermost loop: multiplies a strip of `R` rows by `P` panels, and writes the sums to `out`
/// from `column` on.
#[inline(always)]
fn multiply_strip<S: PairSums, const R: usize, const P: usize>(
    left: &[i32],
    right: &[&[ByteRow]],
    column: usize,
    out: &mut TileSums,
) {
    let (step_pairs, _) = left.as_chunks::<R>();
    let mut panels: [&[ByteRow]; P] = [&[]; P];
    panels.copy_from_slice(right);
    let panels = panels.map(|panel| &panel[..step_pairs.len()]);
    let zero_sums = S::zeros();
    let mut sums = [[zero_sums; P]; R];
    for (pair, factors) in step_pairs.iter().enumerate() {
        let rows = panels.map(|panel| panel[pair]);
        let mut columns = [zero_sums; P];
        for (columns, row) in columns.iter_mut().zip(&rows) {
            // `pairs` uses `zero_sums` only as proof that the processor has the instructions.
            *columns = zero_sums.pairs(row);
        }
        for (factors, sums) in factors.iter().zip(&mut sums) {
            for (columns, sums) in columns.iter().zip(sums) {
                *sums = sums.add(*factors, *columns);
            }
        }
    }
    for (out, sums) in out.iter_mut().zip(&sums) {
        let (out, _) = out[column..].as_chunks_mut::<PANEL_WIDTH>();
        for (out, sums) in out.iter_mut().zip(sums) {
            *out = sums.to_array();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernels::byte_panels::{Byte, BytePanels, byte_rows, pack_bytes};
    use crate::kernels::{Matrix, Windows};

    fn numbers(count: usize, seed: usize) -> Vec<u8> {
        let number = |at: usize| u8::try_from((at * 97 + seed) % 256).unwrap();
        (0..count).map(number).collect()
    }

    /// An element of the left operand, between -255 and 255.
    fn factor(row: usize, step: usize) -> i16 {
        i16::try_from((row * 131 + step * 57) % 511).unwrap() - 255
    }

    /// Checks the product for every instruction set and several numbers of threads. `element(step, column)` is the
    /// expected value of the right operand.
    fn check(
        [rows, steps, columns]: [usize; 3],
        right: &impl ByteColumns,
        zeros: &[i32],
        element: impl Fn(usize, usize) -> i32,
    ) {
        let left = ByteStrips::new(rows, steps, |row, to| {
            for (step, to) in to.iter_mut().enumerate() {
                *to = factor(row, step);
            }
        });
        let product = ByteProduct { left: &left, right, zeros };
        for instructions in Instructions::available() {
            for threads in [1, 2, 7] {
                let mut out = vec![(0, [0; 2]); rows * columns];
                let convert_sums = |[row, column]: [usize; 2], sums: &[i32], out: &mut [_]| {
                    for (at, (out, sum)) in out.iter_mut().zip(sums).enumerate() {
                        *out = (*sum, [row, column + at]);
                    }
                };
                product.write_with(instructions, &mut out, threads, convert_sums);
                for (at, (found, position)) in out.into_iter().enumerate() {
                    let row = at / columns;
                    let column = at % columns;
                    let zero = zeros[if zeros.len() == 1 { 0 } else { column }];
                    let term = |step| i32::from(factor(row, step)) * (element(step, column) - zero);
                    let expected: i32 = (0..steps).map(term).sum();
                    let name = format!("{rows} x {steps} x {columns}, {instructions:?}");
                    assert_eq!((found, position), (expected, [row, column]), "{name}");
                }
            }
        }
    }

    #[test]
    fn products_follow_their_definition() {
        for sizes in [[1, 1, 1], [1, 40, 130], [2, 17, 64], [7, 300, 33], [9, 0, 5]] {
            let [_, steps, columns] = sizes;
            let zeros = (0..).step_by(7).take(columns).collect::<Vec<i32>>();
            let unsigned = numbers(steps * columns, 5);
            let signed: Vec<i8> = unsigned.iter().map(|byte| byte.cast_signed()).collect();
            let mut rows = vec![[0; PANEL_WIDTH]; byte_rows(steps, columns)];
            for zeros in [&zeros[..], &[77]] {
                pack_bytes(Matrix::new(&unsigned, steps, columns), &mut rows);
                let right = BytePanels::new(&rows, steps);
                check(sizes, &right, zeros, |step, column| {
                    unsigned[step * columns + column].into()
                });
                // A transposed matrix, whose bytes are stored with an offset.
                pack_bytes(Matrix::new(&signed, columns, steps).transposed(), &mut rows);
                let right = BytePanels::new(&rows, steps);
                check(sizes, &right, zeros, |step, column| {
                    i32::from(signed[column * steps + step]) + i32::from(i8::OFFSET)
                });
            }
        }
    }

    #[test]
    fn convolutions_follow_their_definition() {
        let input = numbers(900, 11);
        for taps in [&[0, 3, 17, 40, 41, 300, 301][..], &[5, 9]] {
            for (lines, width) in
                [(vec![0], 130), (vec![0, 50, 60, 70, 99], 7), (vec![5, 90, 560], 33)]
            {
                let windows = Windows { input: &input, taps, lines: &lines, width };
                let sizes = [6, taps.len(), lines.len() * width];
                check(sizes, &windows, &[9], |step, column| {
                    input[taps[step] + lines[column / width] + column % width].into()
                });
            }
        }
    }
}
