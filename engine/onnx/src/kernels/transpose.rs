//! Transposes f32 matrices in blocks of 8 × 8.

use super::instructions::transposed;
use super::{Matrix, vectorised_with};

const BLOCK: usize = 8;

impl Matrix<'_, f32> {
    /// Writes each column as a row of `out`, in which rows begin `stride` elements apart. The elements of this
    /// matrix's rows must be adjacent.
    pub(crate) fn transpose_into(self, out: &mut [f32], stride: usize) {
        transpose_adding(self, None, out, stride);
    }

    /// The elements in row-major order.
    pub(super) fn to_row_major(self) -> Vec<f32> {
        if self.row_stride == 1 {
            let mut out = vec![0.0; self.rows * self.columns];
            self.transposed().transpose_into(&mut out, self.columns);
            return out;
        }
        let mut out = Vec::with_capacity(self.rows * self.columns);
        for start in (0..self.rows).map(|row| row * self.row_stride) {
            out.extend((0..self.columns).map(|at| self.data[start + at * self.column_stride]));
        }
        out
    }
}

/// As [`Matrix::transpose_into`], and adds an addend to each row of the output.
pub(super) fn transpose_adding(
    matrix: Matrix<'_, f32>,
    addends: Option<&[f32]>,
    out: &mut [f32],
    stride: usize,
) {
    match addends {
        Some(addends) => vectorised_with(
            #[inline(always)]
            |out| transpose(matrix, |x, row| x + addends[row], out, stride),
            out,
        ),
        None => vectorised_with(
            #[inline(always)]
            |out| transpose(matrix, |x, _| x, out, stride),
            out,
        ),
    }
}

/// `change` gets each element with its row of the output.
#[inline(always)]
fn transpose(
    matrix: Matrix<'_, f32>,
    change: impl Fn(f32, usize) -> f32,
    out: &mut [f32],
    stride: usize,
) {
    let Matrix { data, rows, columns, row_stride, .. } = matrix;
    if rows < BLOCK || columns < BLOCK {
        for column in 0..columns {
            for row in 0..rows {
                out[column * stride + row] = change(data[row * row_stride + column], column);
            }
        }
        return;
    }
    // A last block overlaps the one before it.
    for column in (0..columns).step_by(BLOCK).map(|column| column.min(columns - BLOCK)) {
        let mut targets = out[column * stride..].chunks_mut(stride);
        let mut targets: [&mut [f32]; BLOCK] = std::array::from_fn(
            #[inline(always)]
            |_| &mut targets.next().unwrap_or_default()[..rows],
        );
        for row in (0..rows).step_by(BLOCK).map(|row| row.min(rows - BLOCK)) {
            let mut block = [[0.0; BLOCK]; BLOCK];
            let mut source = &data[row * row_stride + column..];
            for (at, line) in block.iter_mut().enumerate() {
                line.copy_from_slice(&source[..BLOCK]);
                source = if at + 1 < BLOCK { &source[row_stride..] } else { source };
            }
            for (at, (target, line)) in targets.iter_mut().zip(transposed(block)).enumerate() {
                let line: [f32; BLOCK] = std::array::from_fn(|nth| change(line[nth], column + at));
                target[row..][..BLOCK].copy_from_slice(&line);
            }
        }
    }
}
