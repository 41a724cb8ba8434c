//! Elementwise operators on one tensor: signs, roots, rounding and `Clip`.

use super::map::{map_elements, map_floats, map_floats_with, take_input};
use crate::call::Call;
use crate::convert::Number;
use crate::dtype::{FLOATS, NUMBERS, SIGNED};
use crate::error::Result;
use crate::operator::{Kind, Operator, attribute, operator};
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("Abs", abs).types(NUMBERS),
    operator("Neg", negative).types(FLOATS.union(SIGNED)),
    operator("Sign", sign).since(9).types(NUMBERS),
    operator("Sqrt", |call| map_floats(call, f32::sqrt, f64::sqrt)).millifuel_per_write(400),
    operator("Reciprocal", |call| map_floats(call, |x| 1.0 / x, |x| 1.0 / x))
        .millifuel_per_write(400),
    operator("Ceil", |call| map_floats(call, f32::ceil, f64::ceil)),
    operator("Floor", |call| map_floats(call, f32::floor, f64::floor)),
    operator("Round", |call| map_floats(call, f32::round_ties_even, f64::round_ties_even))
        .since(11),
    operator("Clip", |call| call.run_widened(clip))
        .until(10)
        .attributes(&[attribute("min", Kind::Float), attribute("max", Kind::Float)]),
    operator("Clip", |call| call.run_widened(clip)).since(11).types(NUMBERS).inputs(1, 3),
];

/// Applies a generic function to each integer of the first input.
macro_rules! map_integers {
    ($call:expr, $f:expr) => {{
        let (dims, data) = take_input($call)?;
        by_type!(data, [I8 I16 I32 I64 U8 U16 U32 U64], elements => map_elements(dims, elements, &$f))
    }};
}

/// `Abs`. Integers wrap, so the minimum of a signed type is returned unchanged.
fn abs(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    fn abs<T: Number>(x: T) -> T {
        if x < T::default() { T::default().minus(x) } else { x }
    }
    if FLOATS.contains(call.input(0)?.dtype()) {
        return map_floats(call, f32::abs, f64::abs);
    }
    map_integers!(call, abs)
}

fn negative(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    if FLOATS.contains(call.input(0)?.dtype()) {
        return map_floats(call, |x| -x, |x| -x);
    }
    map_integers!(call, |x| Number::minus(Default::default(), x))
}

/// `Sign`: 1 or -1. Zeros and NaNs are returned unchanged.
fn sign(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    fn sign<T: Number>(x: T) -> T {
        let zero = T::default();
        let non_positive = if x < zero { T::from_i64(-1) } else { x };
        if x > zero { T::from_i64(1) } else { non_positive }
    }
    if FLOATS.contains(call.input(0)?.dtype()) {
        return map_floats(call, sign, sign);
    }
    map_integers!(call, sign)
}

/// `Clip`. If `min` is greater than `max`, every number becomes `max`. NaNs are kept.
fn clip(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    // f32 uses the vectorised loop; the other types use the generic one.
    if call.input(0)?.dtype() == Dtype::F32 {
        let limits = [limit(call, 1, "min", -1.0)?, limit(call, 2, "max", 1.0)?];
        return map_floats_with(call, limits, clipped, clipped);
    }
    let (dims, data) = take_input(call)?;
    by_type!(data, [F64 I8 I16 I32 I64 U8 U16 U32 U64], elements => {
        let limits = [limit(call, 1, "min", -1.0)?, limit(call, 2, "max", 1.0)?];
        map_elements(dims, elements, &|x| clipped(x, limits))
    })
}

#[inline(always)]
fn clipped<T: Number>(x: T, [low, high]: [T; 2]) -> T {
    x.larger(low).smaller(high)
}

/// Reads a limit of `Clip`; `sign` is -1 for the lower limit and 1 for the upper one.
///
/// Up to operator set 10 the limit is the attribute `name`, by default `sign * f32::MAX`. Later it
/// is input number `at`, by default unbounded.
fn limit<T: Number>(call: &Call<'_>, at: usize, name: &str, sign: f64) -> Result<T> {
    if call.opset() < 11 {
        let limit = call.float(name).map_or(sign * f64::from(f32::MAX), f64::from);
        return Ok(T::from_f64(limit));
    }
    match call.optional(at) {
        Some(_) => call.scalar(at),
        None => Ok(T::from_f64(sign * f64::INFINITY)),
    }
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn negating_the_minimum_integer_wraps() {
        let min = [tensor(&[1], [i8::MIN])];
        assert_eq!(node("Abs").output(&min), min[0]);
        assert_eq!(node("Neg").output(&min), min[0]);
        assert_eq!(node("Sign").output(&min), tensor(&[1], [-1_i8]));
    }

    #[test]
    fn clip_keeps_nans_and_applies_the_upper_limit_last() {
        let input = tensor(&[3], [f32::NAN, 5.0, f32::NEG_INFINITY]);
        let two = tensor(&[], [2.0_f32]);
        let one = tensor(&[], [1.0_f32]);
        let clipped = node("Clip").output(&[input.clone(), two, one]);
        let clipped = clipped.elements::<f32>().unwrap();
        assert!(clipped[0].is_nan() && clipped[1..] == [1.0, 1.0]);
        let clipped = node("Clip").opset(10).output(&[input]);
        assert_eq!(clipped.elements::<f32>().unwrap()[2], f32::MIN);
    }

    #[test]
    fn clip_limits_must_have_one_element() {
        let input = tensor(&[2], [0.0_f32; 2]);
        let result = node("Clip").run(vec![Some(input.clone()), Some(input)]);
        assert_eq!(result.unwrap_err().kind, ErrorKind::Trap);
    }
}
