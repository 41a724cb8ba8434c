//! Reductions along axes: `ReduceSum`, `ReduceMean`, `ReduceMax` and others.
//!
//! Each operator passes a function to `reduce`, which groups the input into lines. A line is the
//! set of input elements that are reduced to one output element.

use crate::call::{Call, to_i64};
use crate::convert::Number;
use crate::dtype::{BOOL, FLOATS, Types};
use crate::error::Result;
use crate::kernels::{fold_lines, read_lines};
use crate::math::Real;
use crate::operator::{AttributeSpec, Kind, Operator, OperatorFn, attribute, operator};
use crate::shape::Lines;
use crate::tensor::{Element, TensorData, by_type};
use crate::{Dtype, Tensor};

use super::merged_axes::{charge_folds, marked_axes, merge_axes};
use super::softmax::{LINE_MILLIFUEL, charge_exponentials, exponentiate_and_sum, largest};

const INTEGERS: Types = Types::of(&[Dtype::I32, Dtype::I64, Dtype::U32, Dtype::U64]);
const BYTES: Types = Types::of(&[Dtype::I8, Dtype::U8]);

pub(crate) const OPERATORS: &[Operator] = &[
    axes_as_attribute("ReduceSum", |call| call.run_widened(sum)).until(12),
    axes_as_input("ReduceSum", |call| call.run_widened(sum)).since(13),
    axes_as_attribute("ReduceMean", |call| call.run_widened(mean)),
    axes_as_input("ReduceMean", |call| call.run_widened(mean)),
    axes_as_attribute("ReduceMax", |call| call.run_widened(max))
        .types(FLOATS.union(INTEGERS).union(BYTES)),
    axes_as_input("ReduceMax", |call| call.run_widened(max))
        .types(FLOATS.union(INTEGERS).union(BYTES).union(BOOL)),
    axes_as_attribute("ReduceMin", |call| call.run_widened(min))
        .types(FLOATS.union(INTEGERS).union(BYTES)),
    axes_as_input("ReduceMin", |call| call.run_widened(min))
        .types(FLOATS.union(INTEGERS).union(BYTES).union(BOOL)),
    axes_as_attribute("ReduceProd", |call| call.run_widened(product)),
    axes_as_input("ReduceProd", |call| call.run_widened(product)),
    axes_as_attribute("ReduceL1", |call| call.run_widened(l1)),
    axes_as_input("ReduceL1", |call| call.run_widened(l1)),
    axes_as_attribute("ReduceL2", |call| call.run_widened_to(Dtype::F64, l2)),
    axes_as_input("ReduceL2", |call| call.run_widened_to(Dtype::F64, l2)),
    axes_as_attribute("ReduceSumSquare", |call| call.run_widened(sum_square)),
    axes_as_input("ReduceSumSquare", |call| call.run_widened(sum_square)),
    // The standard lists integer types, too, but ONNX's `Log` is defined only for floats.
    axes_as_attribute("ReduceLogSum", |call| call.run_widened(log_sum))
        .types(FLOATS)
        .millifuel_per_write(6_000),
    axes_as_input("ReduceLogSum", |call| call.run_widened(log_sum))
        .types(FLOATS)
        .millifuel_per_write(6_000),
    axes_as_attribute("ReduceLogSumExp", |call| call.run_widened(log_sum_exp))
        .types(FLOATS)
        .millifuel_per_read(1_500)
        .millifuel_per_write(1_200),
    axes_as_input("ReduceLogSumExp", |call| call.run_widened(log_sum_exp))
        .types(FLOATS)
        .millifuel_per_read(1_500)
        .millifuel_per_write(1_200),
];

/// Declares a reduction that takes its axes as an attribute, which is the form up to operator set
/// 17 (for `ReduceSum`, up to 12).
const fn axes_as_attribute(name: &'static str, run: OperatorFn) -> Operator {
    const ATTRIBUTES: &[AttributeSpec] =
        &[attribute("axes", Kind::Ints), attribute("keepdims", Kind::Int)];
    operator(name, run)
        .types(FLOATS.union(INTEGERS))
        .attributes(ATTRIBUTES)
        .until(17)
        .millifuel_per_read(200)
        .millifuel_per_write(500)
}

/// Declares a reduction that takes its axes as an optional second input, as in later sets.
const fn axes_as_input(name: &'static str, run: OperatorFn) -> Operator {
    const ATTRIBUTES: &[AttributeSpec] =
        &[attribute("noop_with_empty_axes", Kind::Int), attribute("keepdims", Kind::Int)];
    operator(name, run)
        .types(FLOATS.union(INTEGERS))
        .inputs(1, 2)
        .attributes(ATTRIBUTES)
        .since(18)
        .millifuel_per_read(200)
        .millifuel_per_write(500)
}

fn sum(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    reduce(call, |data, lines| {
        by_type!(data, [F32 F64 I32 I64 U32 U64], elements => {
            wrap(fold_lines(elements, lines, Default::default(), |x| x, Number::plus))
        })
    })
}

fn mean(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    fn mean<T: Number>(elements: &[T], lines: Lines) -> Result<TensorData> {
        let mut sums = fold_lines(elements, lines, T::default(), |x| x, T::plus);
        let count = T::from_i64(to_i64(lines.length)?);
        for sum in &mut sums {
            *sum = sum.over(count);
        }
        wrap(sums)
    }
    reduce(
        call,
        |data, lines| by_type!(data, [F32 F64 I32 I64 U32 U64], elements => mean(elements, lines)),
    )
}

fn max(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    fn max<T: Number>(elements: &[T], lines: Lines) -> Result<TensorData> {
        let lowest = T::from_f64(f64::NEG_INFINITY);
        wrap(fold_lines(elements, lines, lowest, |x| x, T::larger))
    }
    reduce(call, |data, lines| match data {
        TensorData::Bool(elements) => wrap(fold_lines(elements, lines, false, |x| x, |a, b| a | b)),
        data => by_type!(data, [F32 F64 I32 I64 U32 U64 I8 U8], elements => max(elements, lines)),
    })
}

fn min(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    fn min<T: Number>(elements: &[T], lines: Lines) -> Result<TensorData> {
        let highest = T::from_f64(f64::INFINITY);
        wrap(fold_lines(elements, lines, highest, |x| x, T::smaller))
    }
    reduce(call, |data, lines| match data {
        TensorData::Bool(elements) => wrap(fold_lines(elements, lines, true, |x| x, |a, b| a & b)),
        data => by_type!(data, [F32 F64 I32 I64 U32 U64 I8 U8], elements => min(elements, lines)),
    })
}

fn product(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    reduce(call, |data, lines| {
        by_type!(data, [F32 F64 I32 I64 U32 U64], elements => {
            wrap(fold_lines(elements, lines, Number::from_i64(1), |x| x, Number::times))
        })
    })
}

fn l1(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    fn l1<T: Number>(elements: &[T], lines: Lines) -> Result<TensorData> {
        let zero = T::default();
        let absolute = |x: T| if x < zero { zero.minus(x) } else { x };
        wrap(fold_lines(elements, lines, zero, absolute, T::plus))
    }
    reduce(
        call,
        |data, lines| by_type!(data, [F32 F64 I32 I64 U32 U64], elements => l1(elements, lines)),
    )
}

/// The sum of squares is computed in f64: it can overflow f32 where the root does not.
fn l2(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    fn l2<T: Number>(elements: &[T], lines: Lines) -> Result<TensorData> {
        let square = |x: T| x.to_f64() * x.to_f64();
        let sums = fold_lines(elements, lines, 0.0, square, f64::plus);
        wrap(sums.iter().map(|sum| T::from_f64(sum.sqrt())).collect())
    }
    reduce(call, |data, lines| {
        // Reserves memory for the f64 sums of squares.
        call.reserve_scratch(lines.count(), Dtype::F64)?;
        by_type!(data, [F32 F64 I32 I64 U32 U64], elements => l2(elements, lines))
    })
}

fn sum_square(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    reduce(call, |data, lines| {
        by_type!(data, [F32 F64 I32 I64 U32 U64], elements => {
            wrap(fold_lines(elements, lines, Default::default(), |x| x.times(x), Number::plus))
        })
    })
}

fn log_sum(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    fn log_sum<T: Real>(elements: &[T], lines: Lines) -> Result<TensorData> {
        let sums = fold_lines(elements, lines, T::default(), |x| x, T::plus);
        wrap(sums.into_iter().map(T::log).collect())
    }
    reduce(call, |data, lines| by_type!(data, [F32 F64], elements => log_sum(elements, lines)))
}

fn log_sum_exp(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    fn log_sum_exp<T: Real>(elements: &[T], lines: Lines) -> Result<TensorData> {
        let mut out = Vec::with_capacity(lines.count());
        read_lines(elements, lines, |line| {
            let largest = largest(line);
            // Subtracting the largest element keeps `exp` from overflowing. An infinite one is not
            // subtracted, because ∞ − ∞ is NaN.
            let finite = largest.to_f64().is_finite();
            let shift = if finite { largest } else { T::default() };
            let sum = exponentiate_and_sum(&mut line.to_vec(), shift);
            out.push(T::log(sum) + shift);
        });
        // Lines without elements give -∞.
        out.resize(lines.count(), T::from_f64(f64::NEG_INFINITY));
        wrap(out)
    }
    reduce(call, |data, lines| {
        call.reserve_scratch(lines.scratch_elements().saturating_add(lines.length), data.dtype())?;
        call.charge(lines.count(), LINE_MILLIFUEL)?;
        charge_exponentials(call, data.dtype(), lines.count().saturating_mul(lines.length))?;
        by_type!(data, [F32 F64], elements => log_sum_exp(elements, lines))
    })
}

fn wrap<T: Element>(elements: Vec<T>) -> Result<TensorData> {
    Ok(T::wrap(elements.into()))
}

/// Reduces the first input along the node's axes. `f` returns one value for each line.
fn reduce(
    call: &Call<'_>,
    f: impl FnOnce(&TensorData, Lines) -> Result<TensorData>,
) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let reduced = reduced_axes(call, input.rank())?;
    let keep = call.flag("keepdims", true);
    let dims = input.dims().iter().zip(&reduced).filter_map(|(dim, reduced)| match reduced {
        true => keep.then_some(1),
        false => Some(*dim),
    });
    let dims: Vec<usize> = dims.collect();
    call.reserve_output(&dims, input.dtype())?;
    let (input, lines) = merge_axes(call, input, &reduced)?;
    charge_folds(call, lines)?;
    Ok(vec![Tensor::from_data(dims, f(input.data(), lines)?)?])
}

/// Whether each axis is reduced, according to the attribute `axes` or the second input. If no axis
/// is listed, all are reduced, or none if `noop_with_empty_axes` is set.
fn reduced_axes(call: &Call<'_>, rank: usize) -> Result<Vec<bool>> {
    let axes = match call.optional(1) {
        Some(_) => call.ints(1)?,
        None => call.short_int_list("axes")?.unwrap_or_default().to_vec(),
    };
    if axes.is_empty() {
        return Ok(vec![!call.flag("noop_with_empty_axes", false); rank]);
    }
    marked_axes(&axes, rank)
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn non_adjacent_axes_are_reduced_together() {
        let input = tensor(&[2, 2, 3], (0..12).collect::<Vec<i64>>());
        let axes = tensor(&[2], [-1_i64, 0]);
        let output = node("ReduceSum").int("keepdims", 0).output(&[input, axes]);
        assert_eq!(output, tensor(&[2], [24_i64, 42]));
    }

    #[test]
    fn max_and_min_propagate_nan() {
        let input = tensor(&[3, 2], [1.0, f32::NAN, 3.0, 2.0, f32::NEG_INFINITY, 5.0]);
        let axes = tensor(&[1], [0_i64]);
        for (operator, expected) in [("ReduceMax", 3.0), ("ReduceMin", f32::NEG_INFINITY)] {
            let output = node(operator).output(&[input.clone(), axes.clone()]);
            let elements = output.elements::<f32>().unwrap();
            assert!(elements[0] == expected && elements[1].is_nan());
        }
    }

    #[test]
    fn integers_wrap_around_and_means_are_truncated() {
        let input = tensor(&[2], [i32::MAX, 2]);
        let sum = node("ReduceSum").int("keepdims", 0).output(&[input]);
        assert_eq!(sum, tensor(&[], [i32::MIN + 1]));
        let mean = node("ReduceMean").output(&[tensor(&[3], [-4_i64, -5, 1])]);
        assert_eq!(mean, tensor(&[1], [-2_i64]));
    }

    #[test]
    fn an_axis_out_of_range_ends_the_run() {
        let input = tensor(&[2, 2], [0.0_f32; 4]);
        for axis in [2, -3, i64::MIN] {
            let axes = tensor(&[1], [axis]);
            let result = node("ReduceMean").run(vec![Some(input.clone()), Some(axes)]);
            assert_eq!(result.unwrap_err().kind, ErrorKind::Trap);
        }
    }

    #[test]
    fn an_empty_input_with_huge_axes_needs_memory_only_for_its_output() {
        let input = tensor::<f32>(&[0, 1 << 40, 1 << 40], []);
        let reduce = |axis: i64| {
            let axes = tensor(&[1], [axis]);
            node("ReduceSum").run(vec![Some(input.clone()), Some(axes)])
        };
        assert_eq!(reduce(0).unwrap_err().kind, ErrorKind::MemoryExceeded);
        assert_eq!(reduce(1).unwrap()[0].dims(), [0, 1, 1 << 40]);
    }
}
