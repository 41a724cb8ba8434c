//! Strided matrix views, the operands of the matrix product kernels. Transposing a view only swaps
//! its strides and copies no elements.

use std::ops::Range;

/// A view of a matrix: element (r, c) is `data[r * row_stride + c * column_stride]`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Matrix<'a, T> {
    pub(crate) data: &'a [T],
    pub(crate) rows: usize,
    pub(crate) columns: usize,
    pub(crate) row_stride: usize,
    pub(crate) column_stride: usize,
}

impl<'a, T: Copy> Matrix<'a, T> {
    /// A matrix in row-major order.
    pub(crate) fn new(data: &'a [T], rows: usize, columns: usize) -> Self {
        let row_stride = columns;
        let column_stride = 1;
        Self { data, rows, columns, row_stride, column_stride }
    }

    /// A row whose elements are adjacent.
    #[inline(always)]
    pub(super) fn row(self, at: usize) -> &'a [T] {
        // A matrix without columns has no elements, whatever its strides are.
        &self.data.get(at * self.row_stride..).unwrap_or_default()[..self.columns]
    }

    /// The view of some rows, of which there is at least one.
    #[inline(always)]
    pub(super) fn rows_in(self, rows: Range<usize>) -> Self {
        Self { data: &self.data[rows.start * self.row_stride..], rows: rows.len(), ..self }
    }

    /// The transposed view of the same elements.
    pub(crate) fn transposed(self) -> Self {
        Self {
            rows: self.columns,
            columns: self.rows,
            row_stride: self.column_stride,
            column_stride: self.row_stride,
            ..self
        }
    }
}
