//! Converts the indices of gathering and scattering operators to offsets.

use crate::budget::collect_exact;
use crate::call::Call;
use crate::convert::Number;
use crate::error::{Result, trap};
use crate::shape::{Run, strides, walk};
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

/// Price of checking an index and computing its offset.
const INDEX_MILLIFUEL: u64 = 2_000;

/// Converts an index of an axis, which may count from the end as a negative number, to one from the start.
fn normalize_index(index: i64, length: usize) -> Result<usize> {
    let from_start = match usize::try_from(index) {
        Ok(at) => Some(at),
        Err(_) => usize::try_from(index.unsigned_abs())
            .ok()
            .and_then(|back| length.checked_sub(back)),
    };
    let within = from_start.filter(|at| *at < length);
    within.ok_or_else(|| {
        trap(format!(
            "index {index} is out of range for an axis of {length}"
        ))
    })
}

/// Converts all indices of an axis as [`normalize_index`] does.
pub(super) fn normalize_indices(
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

/// For each element of `indices`, the offset in a tensor of `dims`: the element's own position, but along
/// `axis` the index that it holds.
pub(super) fn offsets_along_axis(
    call: &Call<'_>,
    indices: &Tensor,
    dims: &[usize],
    axis: usize,
) -> Result<Vec<usize>> {
    let own = indices.dims();
    let fits = |at: usize| at == axis || own[at] <= dims[at];
    if own.len() != dims.len() || !(0..dims.len()).all(fits) {
        return Err(trap(format!(
            "indices of {own:?} do not fit a tensor of {dims:?}"
        )));
    }
    let mut offsets = normalize_indices(call, indices, dims[axis])?;
    let mut strides = strides(dims);
    let stride = std::mem::take(&mut strides[axis]);
    let mut next = offsets.iter_mut();
    walk(
        own,
        [&strides],
        |Run {
             at: [at],
             step: [step],
             len,
         }| {
            for (position, offset) in next.by_ref().take(len).enumerate() {
                // Before this assignment, `offset` holds the index along `axis`.
                *offset = *offset * stride + at + position * step;
            }
        },
    );
    Ok(offsets)
}

/// The offset for each tuple of `lengths.len()` indices.
pub(super) fn offsets_of_tuples(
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
                Ok(sum.wrapping_add(index.wrapping_mul(*stride)))
            })
        });
        collect_exact(offsets)
    })
}
