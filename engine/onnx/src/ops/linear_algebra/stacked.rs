//! [`StackedProduct`]: multiplies the first inputs of several runs by the same weights, which are read only once.
//!
//! A row of a product does not depend on the other rows. Each run is checked and charged as if it were alone, and one
//! that fails is left out.

use crate::call::Call;
use crate::error::Result;
use crate::kernels::Matrix;
use crate::shape::volume;
use crate::{Dtype, Tensor};

/// Takes the arguments of [`multiply_stack`](crate::kernels::multiply_stack), without the weights.
type MultiplyFn<'a> = &'a dyn Fn(&[Matrix<'_, f32>], Vec<&mut [f32]>, usize);
/// Makes a call's outputs from the dimensions and the elements of its product.
type FinishFn = fn(&Call<'_>, Vec<usize>, Vec<f32>) -> Result<Vec<Tensor>>;

pub(crate) struct StackedProduct<'a> {
    /// The rows and columns of the weights, neither of which is 0.
    pub(crate) right_dims: [usize; 2],
    /// Checks that the last axis of a call's first input fits the weights, and charges for its product. Returns the
    /// dimensions of that.
    pub(crate) reserve: &'a dyn Fn(&Call<'_>) -> Result<Vec<usize>>,
    pub(crate) multiply: MultiplyFn<'a>,
    pub(crate) finish: FinishFn,
}

impl StackedProduct<'_> {
    /// Returns the result of each call, of which there is at least one.
    pub(crate) fn run(&self, calls: &[Call<'_>]) -> Vec<Result<Vec<Tensor>>> {
        let [steps, columns] = self.right_dims;
        let mut left = Vec::with_capacity(calls.len());
        let mut products = Vec::with_capacity(calls.len());
        for call in calls {
            products.push((self.reserve)(call).and_then(|dims| {
                let out = vec![0.0; volume(&dims)?];
                left.push(Matrix::new(call.elements(0)?, out.len() / columns, steps));
                Ok((dims, out))
            }));
        }
        let mut rows = Vec::with_capacity(left.iter().map(|matrix| matrix.rows).sum());
        for (_, out) in products.iter_mut().flatten() {
            rows.extend(out.chunks_exact_mut(columns));
        }
        (self.multiply)(&left, rows, calls[0].budget().threads());
        let finish = |(call, product): (_, Result<_>)| {
            product.and_then(|(dims, out)| (self.finish)(call, dims, out))
        };
        calls.iter().zip(products).map(finish).collect()
    }
}

/// Whether no call has an input that would be widened or refused for its type.
pub(crate) fn are_f32(calls: &[Call<'_>]) -> bool {
    calls.iter().flat_map(|call| call.inputs.iter().flatten()).all(|it| it.dtype() == Dtype::F32)
}
