//! Operators of the domain `ai.onnx.ml`, to which scikit-learn and gradient boosting models are exported.
//!
//! Where the standard is ambiguous, or onnxruntime deviates from it, the engine mostly follows
//! onnxruntime, because converters test their models with it. The engine rejects some nodes for
//! which onnxruntime skips part of the work, such as the logistic transform of a regressor with one
//! target.

mod branch;
pub(super) mod columns;
pub(super) mod encoders;
pub(super) mod ensemble;
pub(super) mod features;
mod forest;
mod forest_bins;
mod forest_scores;
mod legacy_trees;
pub(super) mod linear;
mod pairwise_coupling;
mod scores;
pub(super) mod svm;
mod svm_kernel;
mod tree_classifier;
mod tree_ensemble;
mod tree_regressor;

use std::borrow::Cow;

use crate::call::Call;
use crate::convert::Number;
use crate::dtype::Types;
use crate::error::{Result, trap};
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

/// Element types of features.
const NUMBERS: Types = Types::of(&[Dtype::F32, Dtype::F64, Dtype::I32, Dtype::I64]);

/// Returns `[rows, columns]` of an input, which has one row per sample and one column per feature.
/// A tensor with one axis counts as one row.
fn matrix_dims(tensor: &Tensor) -> Result<[usize; 2]> {
    match *tensor.dims() {
        [columns] => Ok([1, columns]),
        [rows, columns] => Ok([rows, columns]),
        ref dims => Err(trap(format!("expected rank 1 or 2, got shape {dims:?}"))),
    }
}

/// The first input of a node as a row-major f32 matrix of features.
struct Rows<'a> {
    numbers: Cow<'a, [f32]>,
    rows: usize,
    columns: usize,
}

impl<'a> Rows<'a> {
    fn of(call: &'a Call<'_>) -> Result<Self> {
        let input = call.input(0)?;
        let [rows, columns] = matrix_dims(input)?;
        let numbers = if input.dtype() == Dtype::F32 {
            Cow::Borrowed(input.elements()?)
        } else {
            call.reserve_scratch(input.len(), Dtype::F32)?;
            by_type!(input.data(), [F64 I32 I64], numbers => {
                numbers.iter().map(|x| f32::from_f64(x.to_f64())).collect()
            })
        };
        Ok(Self { numbers, rows, columns })
    }
}

#[cfg(test)]
mod tests;
