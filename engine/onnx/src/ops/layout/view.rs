//! Copies strided views of tensors. A view is an offset, dimensions and a stride for each axis.
//! Operators that slice, transpose or repeat a tensor describe their output as such a view.

use crate::Tensor;
use crate::call::Call;
use crate::error::Result;
use crate::kernels::vectorised;
use crate::shape::{StridedSpan, gather, joined, strides, walk};
use crate::tensor::by_type;

/// Fixed price of a run: one pass along the innermost axis, after contiguous axes are merged.
const RUN_MILLIFUEL: u64 = 4_000;
/// Additional price of an element if consecutive reads are not adjacent.
const STRIDED_MILLIFUEL: u64 = 1_000;
/// A transposed matrix is charged for at least this many elements: each may miss the cache.
const MATRIX_ELEMENTS_MIN: usize = 32;
/// Rows and columns of a block for transposing: a cache line of 32-bit elements.
const BLOCK: usize = 16;

/// Copies the elements at `offset + steps · index` for each index in `dims`, in row-major order.
///
/// `steps` are strides in elements, negative ones in two's complement. The caller must have checked that every index
/// lies in the tensor.
pub(crate) fn copy_strided(
    call: &Call<'_>,
    tensor: &Tensor,
    dims: &[usize],
    offset: usize,
    steps: &[usize],
) -> Result<Tensor> {
    if dims.contains(&0) {
        return empty(call, tensor, dims);
    }
    let elements = call.reserve_copies(dims, tensor)?;
    let (lengths, steps) = joined(dims, [steps]);
    let steps: Vec<usize> = steps.into_iter().flatten().collect();
    let inner = lengths.len() - 1;
    call.charge(elements / lengths[inner], RUN_MILLIFUEL)?;
    // The copy is a transpose if the innermost stride is above 1 and another axis has stride 1.
    // The upper bound excludes negative strides, which are huge as `usize`.
    let skips_forward = steps[inner] > 1 && steps[inner] < tensor.len();
    let unit_axis = steps.iter().position(|step| *step == 1);
    let abs_inner_step = steps[inner].min(steps[inner].wrapping_neg());
    let transposed_axis = unit_axis.filter(|_| skips_forward);
    if let Some(axis) = transposed_axis {
        let matrix = lengths[axis] * lengths[inner];
        call.charge(elements / matrix * matrix.max(MATRIX_ELEMENTS_MIN), STRIDED_MILLIFUEL)?;
    } else if abs_inner_step > 1 {
        call.charge(elements, STRIDED_MILLIFUEL)?;
    }
    by_type!(tensor.data(), any, source => {
        let copied = match transposed_axis {
            Some(axis) => gather_transposed(source, &lengths, offset, &steps, axis),
            None => gather(source, &lengths, offset, &steps),
        };
        Tensor::new(dims, copied)
    })
}

/// A tensor with the type of `tensor` and the dimensions `dims`, of which at least one is 0.
pub(crate) fn empty(call: &Call<'_>, tensor: &Tensor, dims: &[usize]) -> Result<Tensor> {
    call.reserve_output(dims, tensor.dtype())?;
    by_type!(tensor.data(), any, source => Tensor::new(dims, source[..0].to_vec()))
}

/// Like [`gather`], for a view in which `unit_axis` has stride 1 and the last axis a larger stride.
/// The matrices that these two axes span are transposed block by block.
fn gather_transposed<T: Clone + Default>(
    elements: &[T],
    lengths: &[usize],
    offset: usize,
    steps: &[usize],
    unit_axis: usize,
) -> Vec<T> {
    let mut out = vec![T::default(); lengths.iter().product()];
    let out_strides = strides(lengths);
    let last = lengths.len() - 1;
    let rows = lengths[unit_axis];
    let columns = lengths[last];
    let mut outer_lengths = lengths.to_vec();
    outer_lengths[unit_axis] = 1;
    outer_lengths[last] = 1;
    walk(&outer_lengths, [&out_strides, steps], |run: StridedSpan<2>| {
        for at in 0..run.len {
            // Index 0 of a run refers to the output, and index 1 to the input.
            let out_start = run.at[0] + at * run.step[0];
            let start = offset.wrapping_add(run.at[1].wrapping_add(at.wrapping_mul(run.step[1])));
            let from = &elements[start..];
            let to = &mut out[out_start..];
            vectorised(
                #[inline(always)]
                || transpose(from, steps[last], to, out_strides[unit_axis], rows, columns),
            );
        }
    });
    out
}

/// Writes `to[row · to_step + column] = from[column · from_step + row]` block by block, so that
/// the source and the target of each block stay in the cache.
#[inline(always)]
fn transpose<T: Clone>(
    from: &[T],
    from_step: usize,
    to: &mut [T],
    to_step: usize,
    rows: usize,
    columns: usize,
) {
    for row in (0..rows).step_by(BLOCK) {
        for column in (0..columns).step_by(BLOCK) {
            let height = BLOCK.min(rows - row);
            let width = BLOCK.min(columns - column);
            let from = &from[column * from_step + row..];
            let to = &mut to[row * to_step + column..];
            // With constant sizes the compiler unrolls the loops.
            if (height, width) == (BLOCK, BLOCK) {
                transpose_block(from, from_step, to, to_step, BLOCK, BLOCK);
            } else {
                transpose_block(from, from_step, to, to_step, height, width);
            }
        }
    }
}

#[inline(always)]
fn transpose_block<T: Clone>(
    from: &[T],
    from_step: usize,
    to: &mut [T],
    to_step: usize,
    height: usize,
    width: usize,
) {
    // `lines[column]` holds the source elements of one output column. The array has a fixed size,
    // so a narrow block repeats its last line; the repeats are not read.
    let lines: [&[T]; BLOCK] =
        std::array::from_fn(|line| &from[line.min(width - 1) * from_step..][..height]);
    for row in 0..height {
        let written = &mut to[row * to_step..][..width];
        for (written, line) in written.iter_mut().zip(&lines) {
            *written = line[row].clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};

    #[test]
    fn blocks_of_every_size_are_transposed() {
        for (rows, columns) in [(1, 1), (3, 5), (16, 16), (17, 33), (40, 2)] {
            let elements: Vec<i32> = (0..).take(2 * rows * columns).collect();
            let input = tensor(&[2, rows, columns], elements.clone());
            let output = node("Transpose").ints("perm", &[0, 2, 1]).output(&[input]);
            let offset = |at: usize| {
                let matrix = at / (rows * columns);
                let at = at % (rows * columns);
                (matrix * rows + at % rows) * columns + at / rows
            };
            let expected: Vec<i32> = (0..elements.len()).map(|at| elements[offset(at)]).collect();
            assert_eq!(output.elements::<i32>().unwrap(), expected, "{rows} by {columns}");
        }
    }
}
