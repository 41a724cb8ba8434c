//! Scales and zero points for whole tensors, axes or blocks.

use super::pairs::{charged_rows, fill, zip};
use crate::call::{Call, to_usize};
use crate::convert::cast;
use crate::error::{Result, trap};
use crate::kernels::vectorised_with;
use crate::shape::{Lines, normalize_axis, volume};
use crate::tensor::Element;
use crate::{Dtype, Tensor};

/// Price of repeating a scale for an element.
const REPEAT_MILLIFUEL: u64 = 2_000;

/// A scale with its zero point.
pub(super) type ScaleAndZero = (f32, i32);

/// Applies a function to each element and its scale. Mark the function `#[inline(always)]`.
pub(super) fn apply_scales<T: Element + Copy, U: Element>(
    call: &Call<'_>,
    input: &Tensor,
    dims: &[usize],
    steps: &[ScaleAndZero],
    f: impl Fn(T, ScaleAndZero) -> U + Copy,
) -> Result<Tensor> {
    let rows = charged_rows(call, input.dims(), [input.dims(), dims])?;
    let row = |out: &mut [U], input: &[T], steps: &[ScaleAndZero]| {
        vectorised_with(fill, (out, input, steps, f))
    };
    Tensor::new(
        input.dims(),
        zip(rows, input.len(), input.elements()?, steps, &row),
    )
}

/// Reads the node's scales and zero points, with dimensions that broadcast to the input: one for all elements,
/// one for each index of an axis, or one for each block of indices.
pub(super) fn read_scales(
    call: &Call<'_>,
    dims: &[usize],
    precision: Dtype,
) -> Result<(Vec<usize>, Vec<ScaleAndZero>)> {
    let scale = call.input(1)?;
    call.reserve_scratch(scale.len().saturating_mul(3), Dtype::F64)?;
    if dims.contains(&0) {
        // The price of an empty output does not cover the scales.
        call.charge(scale.len(), REPEAT_MILLIFUEL)?;
    }
    let scales = cast(cast(scale.clone(), precision)?, Dtype::F32)?;
    let misfit = || {
        trap(format!(
            "scales of {:?} do not fit a tensor of {dims:?}",
            scale.dims()
        ))
    };
    let zeros = match call.optional(2) {
        Some(zeros) if zeros.len() != scales.len() => return Err(misfit()),
        Some(zeros) => cast(zeros.clone(), Dtype::I32)?,
        None => Tensor::new(scale.dims(), vec![0_i32; scale.len()])?,
    };
    let steps = scales
        .elements::<f32>()?
        .iter()
        .copied()
        .zip(zeros.elements::<i32>()?.iter().copied());
    let steps: Vec<ScaleAndZero> = steps.collect();
    if steps.len() == 1 {
        return Ok((Vec::new(), steps));
    }
    let along = normalize_axis(call.int("axis").unwrap_or(1), dims.len())?;
    let block = to_usize(call.int("block_size").unwrap_or(0))?;
    let mut of_scales = vec![1; dims.len()];
    if block == 0 {
        of_scales[along] = dims[along];
        let fits = scale.dims() == [dims[along]];
        return if fits {
            Ok((of_scales, steps))
        } else {
            Err(misfit())
        };
    }
    of_scales.copy_from_slice(dims);
    of_scales[along] = dims[along].div_ceil(block);
    if scale.dims() != of_scales {
        return Err(misfit());
    }
    let elements = volume(dims)?;
    call.reserve_scratch(elements, Dtype::F64)?;
    call.charge(elements, REPEAT_MILLIFUEL)?;
    Ok((
        dims.to_vec(),
        repeated(&steps, Lines::along(dims, along), block, elements),
    ))
}

/// Repeats each scale for the indices of its block.
fn repeated(
    steps: &[ScaleAndZero],
    lines: Lines,
    block: usize,
    elements: usize,
) -> Vec<ScaleAndZero> {
    let mut out = Vec::with_capacity(elements);
    let blocks = lines.length.div_ceil(block);
    if elements > 0 {
        for (outer, index) in
            (0..lines.outer).flat_map(|outer| (0..lines.length).map(move |index| (outer, index)))
        {
            let from = (outer * blocks + index / block) * lines.inner;
            out.extend_from_slice(&steps[from..from + lines.inner]);
        }
    }
    out
}
