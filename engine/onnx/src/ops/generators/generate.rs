//! `ConstantOfShape`, `Range` and `OneHot`: operators that generate a tensor from a shape, bounds
//! or class indices.

use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::dtype::{FLOATS, NUMBERS, Types};
use crate::error::{Result, bad_model, trap};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::shape::{Lines, normalize_axis};
use crate::tensor::{Element, by_dtype, by_type};
use crate::{Dtype, Tensor};

const RANGE_TYPES: Types = FLOATS.union(Types::of(&[Dtype::I16, Dtype::I32, Dtype::I64]));

pub(crate) const OPERATORS: &[Operator] = &[
    operator("ConstantOfShape", constant_of_shape)
        .since(9)
        .types(Types::of(&[Dtype::I64]))
        .attributes(&[attribute("value", Kind::Tensor)]),
    operator("Range", range)
        .since(11)
        .types(RANGE_TYPES)
        .inputs(3, 3)
        // Ignored: floating-point ranges are always computed in f64.
        .attributes(&[attribute("stash_type", Kind::Int).since(27)])
        .millifuel_per_write(1_000),
    operator("OneHot", one_hot)
        .since(9)
        .types(NUMBERS)
        .inputs(3, 3)
        .millifuel_per_read(3_000)
        .millifuel_per_write(250)
        .attributes(&[attribute("axis", Kind::Int)]),
];

fn constant_of_shape(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let dims = call
        .short_list(0)?
        .elements::<i64>()?
        .iter()
        .map(|length| to_usize(*length))
        .collect::<Result<Vec<_>>>()?;
    let zero = Tensor::scalar(0_f32);
    let value = call.tensor("value").unwrap_or(&zero);
    let elements = call.reserve_output(&dims, value.dtype())?;
    by_type!(value.data(), [F32 F64 F16 BF16 I8 I16 I32 I64 U8 U16 U32 U64 Bool], value => {
        match value.as_slice() {
            [value] => Ok(vec![Tensor::new(dims, vec![*value; elements])?]),
            other => Err(bad_model(format!("value must have one element, not {}", other.len()))),
        }
    })
}

fn range(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    by_dtype!(call.input(0)?.dtype(), numbers, T => typed_range::<T>(call))
}

/// Generates `start + i · delta` for i = 0, 1, … up to but excluding `limit`. Floating-point values
/// are computed in f64 and rounded once.
fn typed_range<T: Number>(call: &Call<'_>) -> Result<Vec<Tensor>> {
    let start: T = call.scalar(0)?;
    let limit: T = call.scalar(1)?;
    let delta: T = call.scalar(2)?;
    let steps = (limit.to_f64() - start.to_f64()) / delta.to_f64();
    if delta == T::default() || steps.is_nan() {
        return Err(trap("delta is 0, or the number of steps is undefined"));
    }
    let count = match T::IS_FLOAT {
        true => i64::from_f64(steps.ceil()),
        false => integer_steps(start.to_i64(), limit.to_i64(), delta.to_i64()),
    };
    let elements = call.reserve_output(&[to_usize(count.max(0))?], T::DTYPE)?;
    let element = |step: i64| match T::IS_FLOAT {
        true => T::from_f64(start.to_f64() + step.to_f64() * delta.to_f64()),
        false => start.plus(T::from_i64(step).times(delta)),
    };
    let out = (0..count).map(element).collect();
    Ok(vec![Tensor::new([elements], out)?])
}

/// `ceil((limit - start) / delta)`, computed without overflow. `delta` must not be 0.
fn integer_steps(start: i64, limit: i64, delta: i64) -> i64 {
    let span = i128::from(limit) - i128::from(start);
    let delta = i128::from(delta);
    let span = span * delta.signum();
    let delta = delta.abs();
    i64::try_from((span + delta - 1).div_euclid(delta)).unwrap_or(i64::MAX)
}

/// Inserts an axis of length `depth`, on which each index selects the position of the on value.
/// A negative index counts from the end.
fn one_hot(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let indices = call.input(0)?;
    let depth = call.input(1)?;
    let values = call.input(2)?;
    let depth = by_type!(depth.data(), numbers, depth => match depth.as_slice() {
        [depth] => depth.to_i64(),
        other => return Err(trap(format!("depth must have one element, not {}", other.len()))),
    });
    let axis = normalize_axis(call.int("axis").unwrap_or(-1), indices.rank() + 1)?;
    let mut dims = indices.dims().to_vec();
    dims.insert(axis, to_usize(depth)?);
    let elements = call.reserve_copies(&dims, values)?;
    call.reserve_scratch(indices.len(), Dtype::I64)?;
    let Lines { length, inner, .. } = Lines::along(&dims, axis);
    let mut hot = Vec::with_capacity(indices.len());
    by_type!(indices.data(), numbers, indices => {
        let offsets = indices.iter().enumerate().filter_map(|(index, class)| {
            let class = class.to_i64();
            let class = if class < 0 { class + depth } else { class };
            // A class out of range has no hot element.
            let class = usize::try_from(class).ok().filter(|class| *class < length)?;
            Some((index / inner * length + class) * inner + index % inner)
        });
        hot.extend(offsets);
    });
    by_type!(values.data(), any, values => {
        Ok(vec![Tensor::new(dims, fill_one_hot(values, elements, hot)?)?])
    })
}

/// Returns `elements` copies of the off value, with the on value at the `hot` offsets. `values` is
/// `[off, on]`.
fn fill_one_hot<T: Element>(values: &[T], elements: usize, hot: Vec<usize>) -> Result<Vec<T>> {
    let [off, on] = values else {
        return Err(trap(format!(
            "values must be [off_value, on_value], got {} elements",
            values.len()
        )));
    };
    let mut out = vec![off.clone(); elements];
    for index in hot {
        out[index] = on.clone();
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};
    use crate::{Element, ErrorKind, Tensor, f16};

    fn range<T: Element + Copy>(numbers: [T; 3]) -> Result<Tensor, ErrorKind> {
        let inputs = numbers.map(|number| Some(Tensor::scalar(number)));
        let outputs = node("Range").run(inputs.to_vec());
        outputs.map(|mut outputs| outputs.swap_remove(0)).map_err(|error| error.kind)
    }

    #[test]
    fn range_handles_extreme_bounds_and_steps() {
        let min = i64::MIN;
        let max = i64::MAX;
        assert_eq!(range([min, max, max]), Ok(tensor(&[3], [min, -1, max - 1])));
        assert_eq!(range([5, 0, -2]), Ok(tensor(&[3], [5, 3, 1])));
        assert_eq!(range([0_i16, 5, -2]), Ok(tensor::<i16>(&[0], [])));
        assert_eq!(range([0.0_f32, f32::INFINITY, -1.0]), Ok(tensor::<f32>(&[0], [])));
        assert_eq!(range([0, 1, 0]), Err(ErrorKind::Trap));
        assert_eq!(range([0.0, 1.0, -0.0]), Err(ErrorKind::Trap));
        assert_eq!(range([0.0, f32::NAN, 1.0]), Err(ErrorKind::Trap));
        assert_eq!(range([0.0, f32::INFINITY, f32::INFINITY]), Err(ErrorKind::Trap));
        assert_eq!(range([0.0, 1.0, f64::MIN_POSITIVE]), Err(ErrorKind::MemoryExceeded));
        assert_eq!(range([min, max, 1]), Err(ErrorKind::MemoryExceeded));
        // Each element is rounded to f16 separately, so rounding errors do not accumulate.
        let halves = range([2048.0, 2052.0, 1.0].map(f16::from_f32));
        let expected = [2048.0, 2048.0, 2050.0, 2052.0].map(f16::from_f32);
        assert_eq!(halves, Ok(tensor(&[4], expected)));
    }

    #[test]
    fn one_hot_ignores_classes_out_of_range() {
        let inputs = |depth: f32| {
            let classes = tensor(&[5], [0.9_f32, -1.0, 2.0, -3.0, f32::NAN]);
            let values = tensor(&[2], ["-".to_owned(), "x".to_owned()]);
            vec![Some(classes), Some(Tensor::scalar(depth)), Some(values)]
        };
        let output = node("OneHot").int("axis", 0).run(inputs(2.0)).unwrap().swap_remove(0);
        assert_eq!(output.elements::<String>().unwrap().concat(), "x---x-x---");
        assert_eq!(node("OneHot").run(inputs(0.0)).unwrap()[0].dims(), [5, 0]);
        assert_eq!(node("OneHot").run(inputs(-1.0)).unwrap_err().kind, ErrorKind::Trap);
        assert_eq!(node("OneHot").run(inputs(1e12)).unwrap_err().kind, ErrorKind::MemoryExceeded);
    }

    #[test]
    fn shapes_are_checked_before_they_are_filled() {
        let run = |lengths: &[i64]| {
            let outputs =
                node("ConstantOfShape").run(vec![Some(tensor(&[lengths.len()], lengths))]);
            outputs.map(|mut outputs| outputs.swap_remove(0)).map_err(|error| error.kind)
        };
        assert_eq!(run(&[]), Ok(Tensor::scalar(0_f32)));
        assert_eq!(run(&[1 << 40, 1 << 40, 0]).unwrap().len(), 0);
        assert_eq!(run(&[1 << 40, 1 << 40]), Err(ErrorKind::MemoryExceeded));
        assert_eq!(run(&[-1]), Err(ErrorKind::Trap));
    }
}
