//! `ArgMax`, `ArgMin` and `TopK`: the indices of the largest or smallest elements along an axis.
//! A line is the elements whose indices differ only along that axis (see [`Lines`]).

use std::cmp::Ordering;

use super::merged_axes::charge_folds;
use crate::call::{Call, to_i64, to_usize};
use crate::convert::Number;
use crate::dtype::NUMBERS;
use crate::error::{Result, bad_model, trap};
use crate::kernels::{fold, read_lines, vectorised};
use crate::operator::{AttributeSpec, Kind, Operator, OperatorFn, attribute, operator};
use crate::shape::{Lines, normalize_axis};
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[
    arg_operator("ArgMax", |call| call.run_widened(|call| arg_extremum(call, true))),
    arg_operator("ArgMin", |call| call.run_widened(|call| arg_extremum(call, false))),
    operator("TopK", |call| call.run_widened(top_k))
        .until(9)
        .outputs(2)
        .attributes(&[attribute("axis", Kind::Int), attribute("k", Kind::Int)])
        .millifuel_per_read(3_000)
        .millifuel_per_write(1_000),
    operator("TopK", |call| call.run_widened(top_k))
        .since(10)
        .types(NUMBERS)
        .inputs(2, 2)
        .outputs(2)
        .attributes(&[
            attribute("axis", Kind::Int),
            attribute("largest", Kind::Int).since(11),
            // The output is always sorted: `sorted = 0` allows any order.
            attribute("sorted", Kind::Int).since(11),
        ])
        .millifuel_per_read(3_000)
        .millifuel_per_write(1_000),
];

const fn arg_operator(name: &'static str, run: OperatorFn) -> Operator {
    const ATTRIBUTES: &[AttributeSpec] = &[
        attribute("axis", Kind::Int),
        attribute("keepdims", Kind::Int),
        attribute("select_last_index", Kind::Int).since(12),
    ];
    operator(name, run)
        .types(NUMBERS)
        .attributes(ATTRIBUTES)
        .millifuel_per_read(700)
        .millifuel_per_write(10_000)
}

/// `ArgMax` if `largest`, else `ArgMin`: the index of the largest or smallest element of each line.
fn arg_extremum(call: &mut Call<'_>, largest: bool) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let axis = normalize_axis(call.int("axis").unwrap_or(0), input.rank())?;
    let lines = Lines::along(input.dims(), axis);
    let mut dims = input.dims().to_vec();
    match call.flag("keepdims", true) {
        true => dims[axis] = 1,
        false => drop(dims.remove(axis)),
    }
    let count = call.reserve_output(&dims, Dtype::I64)?;
    if lines.length == 0 && count > 0 {
        return Err(trap(format!("cannot reduce the empty axis {axis}")));
    }
    call.reserve_scratch(lines.scratch_elements(), input.dtype())?;
    // Each line is searched by itself, as if it were contiguous.
    charge_folds(call, Lines { outer: count, inner: 1, ..lines })?;
    let select_last = call.flag("select_last_index", false);
    let mut indices = Vec::with_capacity(count);
    by_type!(input.data(), numbers, elements => {
        read_lines(elements, lines, |line| indices.push(index_of_extremum(line, largest, select_last)));
    });
    let indices = indices.into_iter().map(to_i64).collect::<Result<Vec<_>>>()?;
    Ok(vec![Tensor::new(dims, indices)?])
}

/// The first or last index of the largest or smallest element. A NaN counts as both the largest and
/// the smallest element.
fn index_of_extremum<T: Number>(line: &[T], largest: bool, select_last: bool) -> usize {
    let best = vectorised(
        #[inline(always)]
        || match largest {
            true => fold(line, line[0], |x| x, T::larger),
            false => fold(line, line[0], |x| x, T::smaller),
        },
    );
    let same = |x: &T| *x == best || (Number::is_nan(best) && Number::is_nan(*x));
    let index = match select_last {
        true => line.iter().rposition(same),
        false => line.iter().position(same),
    };
    index.unwrap_or_default()
}

/// The first index of the largest element. A NaN counts as the largest.
pub(crate) fn arg_max<T: Number>(line: &[T]) -> usize {
    index_of_extremum(line, true, false)
}

/// Price of a comparison and a move while sorting.
const SORT_MILLIFUEL: u64 = 3_000;

/// Returns the `k` largest or smallest elements of each line in order, and their indices.
fn top_k(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    // Up to operator set 9, `k` is an attribute.
    let k = match call.optional(1) {
        Some(_) => call.scalar(1)?,
        None => call.int("k").ok_or_else(|| bad_model("k is missing"))?,
    };
    let k = to_usize(k)?;
    let axis = normalize_axis(call.int("axis").unwrap_or(-1), input.rank())?;
    let lines = Lines::along(input.dims(), axis);
    let mut dims = input.dims().to_vec();
    if k > lines.length {
        let length = lines.length;
        return Err(trap(format!("k is {k}, but axis {axis} has {length} elements")));
    }
    dims[axis] = k;
    let count = call.reserve_output(&dims, input.dtype())?;
    call.reserve_output(&dims, Dtype::I64)?;
    call.reserve_scratch(lines.scratch_elements(), input.dtype())?;
    call.reserve_scratch(lines.length, Dtype::I64)?;
    let sorting_steps = usize::try_from(k.checked_ilog2().unwrap_or(0)).unwrap_or_default();
    call.charge(count.saturating_mul(sorting_steps), SORT_MILLIFUEL)?;
    let largest = call.flag("largest", true);
    // The offset in the outputs of a line's `nth` best element. Output lines have `k` elements.
    let output_offset = |line: usize, nth: usize| {
        let outer = line / lines.inner;
        let inner = line % lines.inner;
        (outer * k + nth) * lines.inner + inner
    };
    by_type!(input.data(), numbers, elements => {
        let mut values = vec![Default::default(); count];
        let mut indices = vec![0; count];
        let mut line_number = 0;
        let mut best = Vec::new();
        read_lines(elements, lines, |line| {
            best_indices(line, k, largest, &mut best);
            for (nth, index) in best.iter().enumerate() {
                let to = output_offset(line_number, nth);
                values[to] = line[*index];
                indices[to] = *index;
            }
            line_number += 1;
        });
        let indices = indices.into_iter().map(to_i64).collect::<Result<Vec<_>>>()?;
        Ok(vec![Tensor::new(dims.clone(), values)?, Tensor::new(dims, indices)?])
    })
}

/// Sets `indices` to the indices of the `k` largest or smallest elements, in order. Equal elements
/// are ordered by index, and a NaN is larger than every number.
fn best_indices<T: Number>(line: &[T], k: usize, largest: bool, indices: &mut Vec<usize>) {
    let ascending = |a: T, b: T| {
        let nan_last = || Number::is_nan(a).cmp(&Number::is_nan(b));
        a.partial_cmp(&b).unwrap_or_else(nan_last)
    };
    let order = |a: &usize, b: &usize| -> Ordering {
        let by_value = match largest {
            true => ascending(line[*b], line[*a]),
            false => ascending(line[*a], line[*b]),
        };
        by_value.then(a.cmp(b))
    };
    indices.clear();
    indices.extend(0..line.len());
    if (1..line.len()).contains(&k) {
        indices.select_nth_unstable_by(k - 1, order);
    }
    indices.truncate(k);
    indices.sort_unstable_by(order);
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    const NAN: f32 = f32::NAN;

    #[test]
    fn a_nan_is_the_largest_and_the_smallest_element() {
        let input = tensor(&[2, 3], [1.0, NAN, NAN, 4.0, 4.0, 2.0]);
        let indices = |operator: &str, last: i64| {
            let node = node(operator).int("axis", -1).int("keepdims", 0);
            let output = node.int("select_last_index", last).output(std::slice::from_ref(&input));
            output.elements::<i64>().unwrap().to_vec()
        };
        assert_eq!(indices("ArgMax", 0), [1, 0]);
        assert_eq!(indices("ArgMax", 1), [2, 1]);
        assert_eq!(indices("ArgMin", 0), [1, 2]);
    }

    #[test]
    fn arg_max_along_an_empty_axis_traps() {
        let empty = tensor::<f32>(&[2, 0], []);
        let along = |axis| node("ArgMax").int("axis", axis).run(vec![Some(empty.clone())]);
        assert_eq!(along(1).unwrap_err().kind, ErrorKind::Trap);
        assert_eq!(along(0).unwrap()[0].dims(), [1, 0]);
    }

    #[test]
    fn top_k_orders_nans_and_equal_elements() {
        let input = tensor(&[5, 2], [2.0, 0.0, NAN, 0.0, 1.0, 1.0, 2.0, 0.0, NAN, 1.0]);
        let k = tensor(&[1], [3_i64]);
        let indices = |largest| {
            let node = node("TopK").int("axis", 0).int("largest", largest).outputs(2);
            let outputs = node.run(vec![Some(input.clone()), Some(k.clone())]).unwrap();
            outputs[1].elements::<i64>().unwrap().to_vec()
        };
        assert_eq!(indices(1), [1, 2, 4, 4, 0, 0]);
        assert_eq!(indices(0), [2, 0, 0, 1, 3, 3]);
    }

    #[test]
    fn k_must_be_between_zero_and_the_axis_length() {
        for (k, kind) in [(3, ErrorKind::Trap), (-1, ErrorKind::Trap), (i64::MIN, ErrorKind::Trap)]
        {
            let inputs = [tensor(&[2], [1_i32, 2]), tensor(&[1], [k])];
            let result = node("TopK").outputs(2).run(inputs.map(Some).into());
            assert_eq!(result.unwrap_err().kind, kind);
        }
        let none = [tensor(&[2], [1_i32, 2]), tensor(&[1], [0_i64])];
        assert_eq!(node("TopK").output(&none).dims(), [0]);
    }
}
