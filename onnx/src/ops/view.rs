//! Copies strided views of tensors, for slices, transposes and repeats.

use crate::Tensor;
use crate::call::Call;
use crate::error::Result;
use crate::kernels::vectorised;
use crate::shape::{Run, gather, joined, strides, walk};
use crate::tensor::by_type;

/// Fixed price of a run: one pass along the innermost axis, after contiguous axes are merged.
const RUN_MILLIFUEL: u64 = 4_000;
/// Additional price of an element if reads are not contiguous.
const CROSSED_MILLIFUEL: u64 = 1_000;
/// Rows and columns of a block for transposing: a cache line of 32-bit elements.
const BLOCK: usize = 16;

/// Copies the elements at `from + steps · index` for every index within `dims`, in row-major order.
///
/// `steps` are strides in elements, negative ones in two's complement. The caller must have checked that every index
/// lies in the tensor.
pub(super) fn copy_strided(
    call: &Call<'_>,
    tensor: &Tensor,
    dims: &[usize],
    from: usize,
    steps: &[usize],
) -> Result<Tensor> {
    if dims.contains(&0) {
        return empty(call, tensor, dims);
    }
    let elements = call.reserve_copies(dims, tensor)?;
    let (lengths, joined) = joined(dims, [steps]);
    let inner = lengths.len() - 1;
    call.charge(elements / lengths[inner], RUN_MILLIFUEL)?;
    // In a transpose, reads are contiguous along another axis than writes.
    let crossed = joined[inner][0] > 1 && joined[inner][0] < tensor.len();
    let near = joined.iter().position(|step| *step == [1]);
    // Reads are not contiguous either for a step below -1.
    if joined[inner][0].min(joined[inner][0].wrapping_neg()) > 1 {
        call.charge(elements, CROSSED_MILLIFUEL)?;
    }
    let steps: Vec<usize> = joined.into_iter().flatten().collect();
    by_type!(tensor.data(), any, all => {
        let copied = match near {
            Some(near) if crossed => transposed(all, &lengths, from, &steps, near),
            _ => gather(all, &lengths, from, &steps),
        };
        Tensor::new(dims, copied)
    })
}

/// An empty tensor of the same type as another one.
pub(super) fn empty(call: &Call<'_>, tensor: &Tensor, dims: &[usize]) -> Result<Tensor> {
    call.reserve_output(dims, tensor.dtype())?;
    by_type!(tensor.data(), any, all => Tensor::new(dims, all[..0].to_vec()))
}

/// As [`gather`], but by a blocked transpose: the axis `near` has stride 1, and the last axis a larger one.
fn transposed<T: Clone + Default>(
    elements: &[T],
    lengths: &[usize],
    from: usize,
    steps: &[usize],
    near: usize,
) -> Vec<T> {
    let mut out = vec![T::default(); lengths.iter().product()];
    let out_strides = strides(lengths);
    let last = lengths.len() - 1;
    let (rows, columns) = (lengths[near], lengths[last]);
    let mut others = lengths.to_vec();
    (others[near], others[last]) = (1, 1);
    walk(&others, [&out_strides, steps], |run: Run<2>| {
        for at in 0..run.len {
            let to = run.at[0] + at * run.step[0];
            let first = from.wrapping_add(run.at[1].wrapping_add(at.wrapping_mul(run.step[1])));
            let (from, to) = (&elements[first..], &mut out[to..]);
            vectorised(
                #[inline(always)]
                || transpose(from, steps[last], to, out_strides[near], rows, columns),
            );
        }
    });
    out
}

/// Writes `to[row · to_step + column] = from[column · from_step + row]` block by block, so that what is
/// read and what is written stays in the cache.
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
            let (height, width) = (BLOCK.min(rows - row), BLOCK.min(columns - column));
            let (from, to) = (
                &from[column * from_step + row..],
                &mut to[row * to_step + column..],
            );
            // With constant sizes the compiler unrolls the loops.
            if (height, width) == (BLOCK, BLOCK) {
                block(from, from_step, to, to_step, BLOCK, BLOCK);
            } else {
                block(from, from_step, to, to_step, height, width);
            }
        }
    }
}

#[inline(always)]
fn block<T: Clone>(
    from: &[T],
    from_step: usize,
    to: &mut [T],
    to_step: usize,
    height: usize,
    width: usize,
) {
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
                let (matrix, at) = (at / (rows * columns), at % (rows * columns));
                (matrix * rows + at % rows) * columns + at / rows
            };
            let expected: Vec<i32> = (0..elements.len()).map(|at| elements[offset(at)]).collect();
            assert_eq!(
                output.elements::<i32>().unwrap(),
                expected,
                "{rows} by {columns}"
            );
        }
    }
}
