//! Checks the index tensors of the `Gather*` and `Scatter*` operators, and converts them to offsets
//! into the row-major elements of the data tensor.

use crate::budget::collect_exact;
use crate::call::Call;
use crate::convert::Number;
use crate::error::{Result, trap};
use crate::shape::{StridedSpan, strides, walk};
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

/// Fuel price of checking an index and computing its offset.
const INDEX_MILLIFUEL: u64 = 2_000;

/// Converts an index to the range `0..length`; a negative index counts from the end. Fails if the
/// index is out of range.
fn normalize_index(index: i64, length: usize) -> Result<usize> {
    let from_start = match usize::try_from(index) {
        Ok(at) => Some(at),
        Err(_) => {
            usize::try_from(index.unsigned_abs()).ok().and_then(|back| length.checked_sub(back))
        }
    };
    let within = from_start.filter(|at| *at < length);
    within
        .ok_or_else(|| trap(format!("index {index} is out of range for an axis of size {length}")))
}

/// Applies [`normalize_index`] to every element of `indices`.
pub(crate) fn normalize_indices(
    call: &Call<'_>,
    indices: &Tensor,
    length: usize,
) -> Result<Vec<usize>> {
    call.reserve_scratch(indices.len(), Dtype::I64)?;
    call.charge(indices.len(), INDEX_MILLIFUEL)?;
    by_type!(indices.data(), [I64 I32], indices => {
        collect_exact(indices.iter().map(|index| normalize_index(index.to_i64(), length)))
    })
}

/// Returns the offsets for `GatherElements` and `ScatterElements` in a tensor of shape `dims`. Each
/// element of `indices` addresses its own coordinates, with the coordinate along `axis` replaced by
/// its value: for `axis` 0, `indices[i][j]` addresses `data[indices[i][j]][j]`.
pub(crate) fn offsets_along_axis(
    call: &Call<'_>,
    indices: &Tensor,
    dims: &[usize],
    axis: usize,
) -> Result<Vec<usize>> {
    let index_dims = indices.dims();
    let fits = |at: usize| at == axis || index_dims[at] <= dims[at];
    if index_dims.len() != dims.len() || !(0..dims.len()).all(fits) {
        return Err(trap(format!(
            "indices shape {index_dims:?} is incompatible with data shape {dims:?}"
        )));
    }
    let mut offsets = normalize_indices(call, indices, dims[axis])?;
    let mut strides = strides(dims);
    // With a stride of 0 for `axis`, `walk` yields the offset that the other coordinates
    // contribute.
    let stride = std::mem::take(&mut strides[axis]);
    let mut remaining = offsets.iter_mut();
    walk(index_dims, [&strides], |StridedSpan { at: [at], step: [step], len }| {
        for (position, offset) in remaining.by_ref().take(len).enumerate() {
            // Before this assignment, `offset` holds the index along `axis`.
            *offset = *offset * stride + at + position * step;
        }
    });
    Ok(offsets)
}

/// Returns the offsets for `GatherND` and `ScatterND`, one for each tuple of `lengths.len()`
/// consecutive indices. `lengths` and `strides` describe the axes that a tuple indexes.
pub(crate) fn offsets_of_tuples(
    call: &Call<'_>,
    indices: &Tensor,
    lengths: &[usize],
    strides: &[usize],
) -> Result<Vec<usize>> {
    call.reserve_scratch(indices.len() / lengths.len(), Dtype::I64)?;
    call.charge(indices.len(), INDEX_MILLIFUEL)?;
    by_type!(indices.data(), [I64 I32], indices => {
        let offsets = indices.chunks_exact(lengths.len()).map(|tuple| {
            let mut axes = tuple.iter().zip(lengths).zip(strides);
            axes.try_fold(0_usize, |sum, ((index, length), stride)| {
                let index = normalize_index(index.to_i64(), *length)?;
                // The offset can overflow only for an empty tensor, where it is never used.
                Ok(sum.wrapping_add(index.wrapping_mul(*stride)))
            })
        });
        collect_exact(offsets)
    })
}
