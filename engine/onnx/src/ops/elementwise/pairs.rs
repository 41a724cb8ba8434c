//! Shared code of operators that combine the elements of two broadcast tensors.
//!
//! The output is computed row by row (see `rows`). For f32, an operator's function is usually
//! inlined into a vectorised loop (`Pair::map`); so is i32 arithmetic, in which quantised models
//! add biases. Otherwise the function is called through a pointer (`Pair::map_each`).

use super::map::{PIECE, charge_calls};
use crate::call::Call;
use crate::error::Result;
use crate::kernels::vectorised_with;
use crate::shape::{StridedSpans, broadcast, broadcast_strides, volume};
use crate::tensor::Element;
use crate::{Dtype, Tensor};

/// Price of a row of broadcast tensors, besides its elements.
const ROW_MILLIFUEL: u64 = 10_000;
/// Price of each input after the second, for broadcasting it and for one more intermediate tensor.
const EXTRA_INPUT_MILLIFUEL: u64 = 200_000;

/// Splits an output of the shape `dims` into rows: contiguous ranges along which each of the two
/// inputs has stride 1, or stride 0 if its element is repeated.
pub(crate) fn rows(dims: &[usize], input_dims: [&[usize]; 2]) -> StridedSpans<2> {
    let strides = input_dims.map(|tensor_dims| broadcast_strides(tensor_dims, dims));
    StridedSpans::new(dims, [&strides[0], &strides[1]])
}

/// Returns the same as [`rows`], and charges fuel for each row.
pub(crate) fn charged_rows(
    call: &Call<'_>,
    dims: &[usize],
    input_dims: [&[usize]; 2],
) -> Result<StridedSpans<2>> {
    let rows = rows(dims, input_dims);
    call.charge(rows.total(), ROW_MILLIFUEL)?;
    Ok(rows)
}

/// A tensor's elements in a row, or a single one if it is repeated.
pub(crate) fn row_elements<T>(elements: &[T], from: usize, step: usize, len: usize) -> &[T] {
    &elements[from..from + if step == 0 { 1 } else { len }]
}

/// Computes a row of the output from the rows of two tensors.
type RowFn<'a, T, L, R> = &'a dyn Fn(&mut [T], &[L], &[R]);

/// Computes an output of `len` elements by calling `fill_row` for each of `rows`.
pub(crate) fn zip<L, R, T: Clone + Default>(
    rows: StridedSpans<2>,
    len: usize,
    left: &[L],
    right: &[R],
    fill_row: RowFn<'_, T, L, R>,
) -> Vec<T> {
    let mut out = vec![T::default(); len];
    let mut rest = out.as_mut_slice();
    for run in rows {
        let (out_row, later) = rest.split_at_mut(run.len);
        let left = row_elements(left, run.at[0], run.step[0], run.len);
        fill_row(out_row, left, row_elements(right, run.at[1], run.step[1], run.len));
        rest = later;
    }
    out
}

/// Fills a row with `f` of each pair of elements. For use in a vectorised loop, mark `f` `#[inline(always)]`
/// unless it is short. The arguments form one tuple, because `vectorised_with` passes only one.
#[inline(always)]
pub(crate) fn fill<L: Copy, R: Copy, T>(
    (out, left, right, f): (&mut [T], &[L], &[R], impl Fn(L, R) -> T),
) {
    match (left, right) {
        ([left], [right]) => out.iter_mut().for_each(|out| *out = f(*left, *right)),
        ([left], _) => {
            for (out, right) in out.iter_mut().zip(right) {
                *out = f(*left, *right);
            }
        }
        (_, [right]) => {
            for (out, left) in out.iter_mut().zip(left) {
                *out = f(*left, *right);
            }
        }
        _ => {
            for ((out, left), right) in out.iter_mut().zip(left).zip(right) {
                *out = f(*left, *right);
            }
        }
    }
}

/// Sets `target[i]` to `f(target[i], other[i])`. If `other` has one element, it is repeated.
#[inline(always)]
fn update<T: Copy>((target, other, f): (&mut [T], &[T], impl Fn(T, T) -> T)) {
    if let [other] = other {
        for target in target {
            *target = f(*target, *other);
        }
    } else {
        for (target, other) in target.iter_mut().zip(other) {
            *target = f(*target, *other);
        }
    }
}

/// As [`update`], with the arguments of `f` exchanged.
#[inline(always)]
fn update_swapped<T: Copy>((target, other, f): (&mut [T], &[T], impl Fn(T, T) -> T)) {
    update((target, other, |target, other| f(other, target)));
}

/// Updates a row of one tensor from that of another.
type UpdateFn<'a, T> = &'a dyn Fn(&mut [T], &[T]);

/// Two inputs of one type and the dimensions that they are broadcast to.
pub(crate) struct Pair {
    pub(crate) left: Tensor,
    pub(crate) right: Tensor,
    pub(crate) dims: Vec<usize>,
}

impl Pair {
    /// Combines elements in vectorised loops, in place if nothing else needs one of the tensors.
    pub(crate) fn map<T: Element + Copy>(self, f: impl Fn(T, T) -> T + Copy) -> Result<Tensor> {
        self.update_rows::<T>(
            &|left, right| vectorised_with(update, (left, right, f)),
            &|right, left| vectorised_with(update_swapped, (right, left, f)),
        )
    }

    /// Computes the output by updating one tensor, or a copy of it, row by row from the other.
    fn update_rows<T: Element + Copy>(
        self,
        update_left: UpdateFn<'_, T>,
        update_right: UpdateFn<'_, T>,
    ) -> Result<Tensor> {
        let dims = self.dims;
        // Prefers a tensor that can be overwritten, then one with the dimensions of the output.
        let preference = |tensor: &Tensor| {
            let has_output_dims = tensor.dims() == dims;
            (has_output_dims && !tensor.data().is_shared(), has_output_dims)
        };
        let (target, other, update_row) = if preference(&self.right) > preference(&self.left) {
            (self.right, self.left, update_right)
        } else {
            (self.left, self.right, update_left)
        };
        let rows = rows(&dims, [target.dims(), other.dims()]);
        let other = other.elements()?;
        let (can_overwrite, _) = preference(&target);
        if can_overwrite {
            let mut target = target.into_elements::<T>()?;
            for run in rows {
                let target = &mut target[run.at[0]..run.at[0] + run.len];
                update_row(target, row_elements(other, run.at[1], run.step[1], run.len));
            }
            return Tensor::new(dims, target);
        }
        // Otherwise `target` is copied to the output and updated there, in cache-sized pieces.
        let target = target.elements::<T>()?;
        let mut out = Vec::with_capacity(volume(&dims)?);
        for run in rows {
            for from in (0..run.len).step_by(PIECE) {
                let start = out.len();
                let len = PIECE.min(run.len - from);
                let [target, other] = [(target, 0), (other, 1)].map(|(elements, tensor)| {
                    let at = run.at[tensor];
                    let step = run.step[tensor];
                    row_elements(elements, at + from * step, step, len)
                });
                match target {
                    [target] => out.resize(start + len, *target),
                    target => out.extend_from_slice(target),
                }
                update_row(&mut out[start..], other);
            }
        }
        Tensor::new(dims, out)
    }

    /// Computes a new tensor by calling `fill_row` for each row. `left` holds the elements of
    /// `self.left`; callers have them from their match on its type, and `T` is inferred from them.
    pub(crate) fn map_rows<T: Element, U: Element>(
        &self,
        left: &[T],
        fill_row: RowFn<'_, U, T, T>,
    ) -> Result<Tensor> {
        let rows = rows(&self.dims, [self.left.dims(), self.right.dims()]);
        let elements = zip(rows, volume(&self.dims)?, left, self.right.elements()?, fill_row);
        Tensor::new(self.dims.clone(), elements)
    }

    /// Compares pairs of f32 elements in a vectorised loop. `left` is as in `map_rows`.
    pub(crate) fn compare_f32(
        &self,
        left: &[f32],
        f: impl Fn(f32, f32) -> bool + Copy,
    ) -> Result<Tensor> {
        self.map_rows(left, &|out, left, right| vectorised_with(fill, (out, left, right, f)))
    }

    /// Computes a new tensor by calling `f` for each pair of elements. `left` is as in `map_rows`.
    pub(crate) fn map_each<T: Element + Copy, U: Element>(
        &self,
        left: &[T],
        f: fn(T, T) -> U,
    ) -> Result<Tensor> {
        self.map_rows(left, &|out, left, right| fill((out, left, right, f)))
    }
}

/// Combines all inputs from left to right. They must have the same type, which is also that of the result unless
/// `to` specifies another.
pub(crate) fn combine(
    call: &mut Call<'_>,
    to: Option<Dtype>,
    f: fn(Pair) -> Result<Tensor>,
) -> Result<Vec<Tensor>> {
    call.run_widened(|call| {
        let mut dims = call.input(0)?.dims().to_vec();
        for at in 1..call.inputs.len() {
            dims = broadcast(&dims, call.input(at)?.dims())?;
        }
        let dtype = call.input(0)?.dtype();
        let elements = call.reserve_output(&dims, to.unwrap_or(dtype))?;
        let extra_inputs = call.inputs.len().saturating_sub(2);
        if extra_inputs > 0 {
            call.charge(extra_inputs, EXTRA_INPUT_MILLIFUEL)?;
            call.reserve_scratch(elements, dtype)?;
            call.charge(
                elements.saturating_mul(extra_inputs),
                call.node.operator.millifuel_per_write,
            )?;
        }
        let mut left = call.take(0)?;
        for at in 1..call.inputs.len() {
            let right = call.take(at)?;
            charged_rows(call, &dims, [left.dims(), right.dims()])?;
            charge_calls(call, elements, dtype)?;
            let dims = dims.clone();
            left = f(Pair { left, right, dims })?;
        }
        Ok(vec![left])
    })
}
