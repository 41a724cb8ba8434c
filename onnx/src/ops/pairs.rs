//! Shared code of operators that combine the elements of two broadcast tensors.
//!
//! Functions are inlined into vectorised loops for f32, as in `elementwise`, and for i32, in which
//! quantised models add biases.

use std::sync::Arc;

use super::elementwise::{PIECE, charge_calls};
use crate::call::Call;
use crate::error::Result;
use crate::kernels::vectorised_with;
use crate::shape::{Runs, broadcast, broadcast_strides, volume};
use crate::tensor::Element;
use crate::{Dtype, Tensor};

/// Price of a row of broadcast tensors, besides its elements.
const ROW_MILLIFUEL: u64 = 10_000;

/// Iterates over two broadcast tensors in rows, which are contiguous ranges of the output. Along a row, each tensor has
/// stride 1, or stride 0 if its element is repeated.
pub(super) fn rows(dims: &[usize], tensors: [&[usize]; 2]) -> Runs<2> {
    let strides = tensors.map(|own| broadcast_strides(own, dims));
    Runs::new(dims, [&strides[0], &strides[1]])
}

/// As [`rows`], and charges for them.
pub(super) fn charged_rows(
    call: &Call<'_>,
    dims: &[usize],
    tensors: [&[usize]; 2],
) -> Result<Runs<2>> {
    let rows = rows(dims, tensors);
    call.charge(rows.total(), ROW_MILLIFUEL)?;
    Ok(rows)
}

/// A tensor's elements in a row, or a single one if it is repeated.
pub(super) fn row_elements<T>(elements: &[T], from: usize, step: usize, len: usize) -> &[T] {
    &elements[from..from + if step == 0 { 1 } else { len }]
}

/// Computes a row of the output from the rows of two tensors.
type Row<'a, T, L, R> = &'a dyn Fn(&mut [T], &[L], &[R]);

/// Computes new elements from those of two tensors, row by row.
pub(super) fn zip<L, R, T: Clone + Default>(
    rows: Runs<2>,
    elements: usize,
    left: &[L],
    right: &[R],
    row: Row<'_, T, L, R>,
) -> Vec<T> {
    let mut out = vec![T::default(); elements];
    let mut rest = out.as_mut_slice();
    for run in rows {
        let (now, later) = rest.split_at_mut(run.len);
        let left = row_elements(left, run.at[0], run.step[0], run.len);
        row(
            now,
            left,
            row_elements(right, run.at[1], run.step[1], run.len),
        );
        rest = later;
    }
    out
}

/// Fills a row with `f` of each pair of elements. For use in a vectorised loop, mark `f` `#[inline(always)]`
/// unless it is short.
#[inline(always)]
pub(super) fn fill<L: Copy, R: Copy, T>(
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

/// Replaces each element of a row by `f` of it and the other tensor's element.
#[inline(always)]
fn change<T: Copy>((own, other, f): (&mut [T], &[T], impl Fn(T, T) -> T)) {
    if let [other] = other {
        for own in own {
            *own = f(*own, *other);
        }
    } else {
        for (own, other) in own.iter_mut().zip(other) {
            *own = f(*own, *other);
        }
    }
}

/// As [`change`], with the arguments of `f` exchanged.
#[inline(always)]
fn change_second<T: Copy>((own, other, f): (&mut [T], &[T], impl Fn(T, T) -> T)) {
    change((own, other, |own, other| f(other, own)));
}

/// Updates a row of one tensor from that of another.
type Change<'a, T> = &'a dyn Fn(&mut [T], &[T]);

/// Two inputs of one type and the dimensions that they are broadcast to.
pub(super) struct Pair {
    pub(super) left: Tensor,
    pub(super) right: Tensor,
    pub(super) dims: Vec<usize>,
}

impl Pair {
    /// Combines elements in vectorised loops, in place if nothing else needs one of the tensors.
    pub(super) fn map<T: Element + Copy>(self, f: impl Fn(T, T) -> T + Copy) -> Result<Tensor> {
        self.change_rows::<T>(
            &|left, right| vectorised_with(change, (left, right, f)),
            &|right, left| vectorised_with(change_second, (right, left, f)),
        )
    }

    fn change_rows<T: Element + Copy>(
        self,
        left: Change<'_, T>,
        right: Change<'_, T>,
    ) -> Result<Tensor> {
        let dims = self.dims;
        let free = |tensor: &Tensor| T::shared(tensor.data()).map(Arc::strong_count) == Some(1);
        // Prefers a tensor that can be overwritten, then one with the dimensions of the output.
        let fits = |tensor: &Tensor| {
            let whole = tensor.dims() == dims;
            (whole && free(tensor), whole)
        };
        let (own, other, row) = if fits(&self.right) > fits(&self.left) {
            (self.right, self.left, right)
        } else {
            (self.left, self.right, left)
        };
        let rows = rows(&dims, [own.dims(), other.dims()]);
        let other = other.elements()?;
        if fits(&own).0 {
            let mut own = own.into_elements::<T>()?;
            for run in rows {
                let own = &mut own[run.at[0]..run.at[0] + run.len];
                row(own, row_elements(other, run.at[1], run.step[1], run.len));
            }
            return Tensor::new(dims, own);
        }
        let own = own.elements::<T>()?;
        let mut out = Vec::with_capacity(volume(&dims)?);
        for run in rows {
            for from in (0..run.len).step_by(PIECE) {
                let (start, len) = (out.len(), PIECE.min(run.len - from));
                let [own, other] = [(own, 0), (other, 1)].map(|(elements, tensor)| {
                    let (at, step) = (run.at[tensor], run.step[tensor]);
                    row_elements(elements, at + from * step, step, len)
                });
                match own {
                    [own] => out.resize(start + len, *own),
                    own => out.extend_from_slice(own),
                }
                row(&mut out[start..], other);
            }
        }
        Tensor::new(dims, out)
    }

    /// Computes new elements from `left`, the elements of the first tensor, and those of the second.
    pub(super) fn map_rows<T: Element, U: Element>(
        &self,
        left: &[T],
        row: Row<'_, U, T, T>,
    ) -> Result<Tensor> {
        let rows = rows(&self.dims, [self.left.dims(), self.right.dims()]);
        let elements = zip(rows, volume(&self.dims)?, left, self.right.elements()?, row);
        Tensor::new(self.dims.clone(), elements)
    }

    /// Compares pairs of f32 elements.
    pub(super) fn compare_f32(
        &self,
        left: &[f32],
        f: impl Fn(f32, f32) -> bool + Copy,
    ) -> Result<Tensor> {
        self.map_rows(left, &|out, left, right| {
            vectorised_with(fill, (out, left, right, f))
        })
    }

    /// Computes new elements by a function that is called for each pair.
    pub(super) fn map_each<T: Element + Copy, U: Element>(
        &self,
        left: &[T],
        f: fn(T, T) -> U,
    ) -> Result<Tensor> {
        self.map_rows(left, &|out, left, right| fill((out, left, right, f)))
    }
}

/// Combines all inputs from left to right. They must have the same type, which is also that of the result unless
/// `to` specifies another.
pub(super) fn combine(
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
        let more = call.inputs.len().saturating_sub(2);
        if more > 0 {
            call.reserve_scratch(elements, dtype)?;
            call.charge(
                elements.saturating_mul(more),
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
