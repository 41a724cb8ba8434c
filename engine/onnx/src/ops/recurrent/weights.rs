//! Weights of recurrent layers. They are packed (copied into the layout that the matrix kernel
//! reads) once, and then reused in the product of every time step.

use super::quantized::Quantized;
use super::sequence::Cell;
use crate::error::{Result, trap};
use crate::image::stored;
use crate::kernels::{Matrix, MatrixElement, Panels, multiply, multiply_columns};
use crate::math::Real;
use crate::operator::ReserveFn;
use crate::{Dtype, Tensor};

/// Positions of a layer's inputs, with the standard's names: the weights of the inputs and of the state,
/// biases, lengths of the sequences, initial states and cells, and peepholes.
pub(super) const W: usize = 1;
pub(super) const R: usize = 2;
pub(super) const B: usize = 3;
pub(super) const SEQUENCE_LENS: usize = 4;
pub(super) const INITIAL_H: usize = 5;
pub(super) const INITIAL_C: usize = 6;
pub(super) const P: usize = 7;

/// A matrix packed as the right operand of many products.
pub(super) trait PackedMatrix<T>: Send + Sync {
    /// Writes `left` times this matrix, row by row.
    fn multiply(&self, left: Matrix<'_, T>, out: &mut [T], threads: usize);
}

/// An element type of recurrent layers.
pub(super) trait StateElement: Real + MatrixElement {
    type Packed: PackedMatrix<Self>;

    /// Packs the transpose of a matrix.
    fn transposed(matrix: Matrix<'_, Self>, claim: ReserveFn<'_>) -> Result<Self::Packed>;
}

impl StateElement for f32 {
    type Packed = PackedForF32;

    fn transposed(matrix: Matrix<'_, Self>, claim: ReserveFn<'_>) -> Result<Self::Packed> {
        claim(Panels::elements(matrix.columns, matrix.rows), Dtype::F32)?;
        Ok(PackedForF32::Floats(Panels::new(matrix.transposed())))
    }
}

/// The weights of a layer that computes in f32.
pub(super) enum PackedForF32 {
    Floats(Panels),
    Bytes(Quantized),
}

stored!(PackedForF32 { 0: Floats, 1: Bytes });

impl PackedMatrix<f32> for PackedForF32 {
    fn multiply(&self, left: Matrix<'_, f32>, out: &mut [f32], threads: usize) {
        match self {
            Self::Floats(panels) => multiply_columns(left, &panels.as_slice(), out, threads),
            Self::Bytes(quantized) => quantized.multiply(left, out, threads),
        }
    }
}

impl StateElement for f64 {
    type Packed = RowMajor;

    fn transposed(matrix: Matrix<'_, Self>, claim: ReserveFn<'_>) -> Result<Self::Packed> {
        claim(matrix.rows.saturating_mul(matrix.columns), Dtype::F64)?;
        let rows = matrix.data.chunks_exact(matrix.columns.max(1)).take(matrix.rows);
        let by_column = (0..matrix.columns).flat_map(|at| rows.clone().map(move |row| row[at]));
        let columns = matrix.rows;
        let mut data = Vec::with_capacity(matrix.columns * columns);
        data.extend(by_column);
        Ok(RowMajor { data, columns })
    }
}

/// A plain row-major matrix. It is used for f64, which has no packed kernel.
pub(super) struct RowMajor {
    data: Vec<f64>,
    columns: usize,
}

impl PackedMatrix<f64> for RowMajor {
    fn multiply(&self, left: Matrix<'_, f64>, out: &mut [f64], threads: usize) {
        let right = Matrix::new(&self.data, left.columns, self.columns);
        multiply(left, right, out, threads);
    }
}

/// `W` or `R`, packed as transposed matrices. `dims` is `[directions, gates, depth]`, where `gates`
/// counts the gates of all hidden units, and `depth` is the inner dimension of the product (input
/// or hidden size).
pub(super) struct Weights<T: StateElement> {
    pub(super) dims: [usize; 3],
    /// One matrix for each direction, except that the `R` of a GRU has two (see `Cell::parts`).
    pub(super) matrices: Vec<T::Packed>,
}

stored!(Weights<f32> { dims, matrices });

/// The packed `[W, R]`. Constant weights can be packed at load time, and the rest is packed in each
/// run; both steps leave `None` for the weights that the other one packs.
pub(super) type LayerWeights<T> = [Option<Weights<T>>; 2];

/// Returns an input of a node by position, or an error if it is not available.
pub(super) type Inputs<'a, 't> = &'a dyn Fn(usize) -> Result<&'t Tensor>;

/// Packs the weights at the position [`W`] or [`R`].
pub(super) type Pack<T> = fn(usize, Cell, Inputs<'_, '_>, ReserveFn<'_>) -> Result<Weights<T>>;

impl<T: StateElement> Weights<T> {
    /// Packs the floating-point weights at input position `at`, which is `W` or `R`.
    pub(super) fn new(
        at: usize,
        cell: Cell,
        inputs: Inputs<'_, '_>,
        claim: ReserveFn<'_>,
    ) -> Result<Self> {
        let weights = inputs(at)?;
        let elements = weights.elements::<T>()?;
        let &[directions @ 0..=2, gates, depth] = weights.dims() else {
            return Err(trap(format!(
                "weights must have rank 3 and at most 2 directions, got shape {:?}",
                weights.dims()
            )));
        };
        let [input_parts, state_parts] = cell.parts();
        let parts = if at == W { input_parts } else { state_parts };
        let ratio_sum: usize = parts.iter().sum();
        let mut matrices = Vec::new();
        for of_direction in elements.chunks_exact(gates.saturating_mul(depth).max(1)) {
            let mut from = 0;
            for part in parts {
                let rows = gates / ratio_sum * part;
                let matrix = Matrix::new(&of_direction[from * depth..], rows, depth);
                matrices.push(T::transposed(matrix, claim)?);
                from += rows;
            }
        }
        let dims = [directions, gates, depth];
        Ok(Self { dims, matrices })
    }

    /// The matrices of one direction.
    pub(super) fn of(&self, direction: usize) -> &[T::Packed] {
        let parts = self.matrices.len() / self.dims[0].max(1);
        &self.matrices[direction * parts..][..parts]
    }
}
