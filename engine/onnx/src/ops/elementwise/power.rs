//! `Pow`: raises each element to a power, with broadcasting.
//!
//! Squares and cubes are computed by multiplication, and other powers by `libm`. The result is that
//! of f64 arithmetic, rounded to the type of the base. Integer powers of integers are computed in
//! the type of the base and wrap around.

use super::map::map_floats;
use super::pairs::{charged_rows, fill, zip};
use crate::call::Call;
use crate::convert::{Number, cast};
use crate::dtype::{FLOATS, Types};
use crate::error::Result;
use crate::operator::{Operator, operator};
use crate::shape::broadcast;
use crate::tensor::{TensorData, by_type};
use crate::{Dtype, Tensor};

const INTEGERS: Types = Types::of(&[Dtype::I32, Dtype::I64]);

pub(crate) const OPERATORS: &[Operator] = &[
    operator("Pow", power).until(11).inputs(2, 2),
    operator("Pow", power).since(12).types(FLOATS.union(INTEGERS)).inputs(2, 2),
];

/// Price of a power computed by `libm`.
const POWER_MILLIFUEL: u64 = 60_000;
/// Price of converting an exponent.
const CAST_MILLIFUEL: u64 = 1_000;

fn power(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let exponent = call.take(1)?;
    let base_is_float = FLOATS.contains(call.input(0)?.dtype());
    let exponent_is_float = FLOATS.contains(exponent.dtype());
    // The exponent is cast on its own, because the result keeps the type of the base.
    let exponent_dtype = if !base_is_float && !exponent_is_float { Dtype::I64 } else { Dtype::F64 };
    call.reserve_scratch(exponent.len(), exponent_dtype)?;
    if matches!(exponent.dtype(), Dtype::F16 | Dtype::BF16) {
        // 16-bit floats are cast through an f32 copy.
        call.reserve_scratch(exponent.len(), Dtype::F32)?;
    }
    if call.input(0)?.is_empty() {
        // The price of an empty output does not cover the cast.
        call.charge(exponent.len(), CAST_MILLIFUEL)?;
    }
    let exponent = cast(exponent, exponent_dtype)?;
    // A 16-bit base is widened to f64, or for squaring to f32, which is faster and also exact.
    let widened_dtype = match exponent.elements::<f64>() {
        Ok([2.0]) => Dtype::F32,
        _ => Dtype::F64,
    };
    call.run_widened_to(widened_dtype, |call| {
        // An exponent of more axes than the base would add them to the output.
        if base_is_float
            && exponent.rank() <= call.input(0)?.rank()
            && let Ok([only_exponent]) = exponent.elements::<f64>()
            && let Some(powers) = square_or_cube(call, *only_exponent)
        {
            return powers;
        }
        broadcast_powers(call, &exponent)
    })
}

/// Squares or cubes all elements by multiplication; `None` if `exponent` is neither 2 nor 3.
fn square_or_cube(call: &mut Call<'_>, exponent: f64) -> Option<Result<Vec<Tensor>>> {
    match exponent {
        2.0 => Some(map_floats(call, |x| x * x, |x| x * x)),
        3.0 => Some(map_floats(call, |x| Number::from_f64(cube(x.into())), cube)),
        _ => None,
    }
}

#[inline(always)]
fn cube(x: f64) -> f64 {
    x * x * x
}

/// The general case: raises each base to its own exponent, which is already cast to i64 or f64.
fn broadcast_powers(call: &mut Call<'_>, exponent: &Tensor) -> Result<Vec<Tensor>> {
    let base = call.input(0)?;
    let dims = broadcast(base.dims(), exponent.dims())?;
    let elements = call.reserve_output(&dims, base.dtype())?;
    call.charge(elements, POWER_MILLIFUEL)?;
    let rows = charged_rows(call, &dims, [base.dims(), exponent.dims()])?;
    if let TensorData::I64(exponents) = exponent.data() {
        return by_type!(base.data(), [I32 I64], bases => {
            let powers = zip(rows, elements, bases, exponents, &|out, x, y| fill((out, x, y, power_of_integer)));
            Ok(vec![Tensor::new(dims, powers)?])
        });
    }
    let exponents = exponent.elements()?;
    by_type!(base.data(), [F32 F64 I32 I64], bases => {
        let powers = zip(rows, elements, bases, exponents, &|out, x, y| fill((out, x, y, power_of)));
        Ok(vec![Tensor::new(dims, powers)?])
    })
}

fn power_of<T: Number>(x: T, y: f64) -> T {
    let x = x.to_f64();
    T::from_f64(match y {
        2.0 => x * x,
        3.0 => cube(x),
        y => libm::pow(x, y),
    })
}

/// Wrapping integer power, by repeated squaring. With a negative exponent, the result is truncated towards zero.
fn power_of_integer<T: Number>(x: T, y: i64) -> T {
    if y < 0 {
        return T::from_f64(libm::pow(x.to_f64(), y as f64));
    }
    let mut power = T::from_i64(1);
    let mut square = x;
    let mut remaining_bits = y;
    while remaining_bits > 0 {
        if remaining_bits & 1 == 1 {
            power = power.times(square);
        }
        square = square.times(square);
        remaining_bits >>= 1;
    }
    power
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};

    #[test]
    fn a_square_does_not_depend_on_how_the_exponent_is_given() {
        let bases: Vec<f32> =
            (0_u32..2_000).map(|at| f32::from_bits(at.wrapping_mul(0x9e37_79b9))).collect();
        for exponent in [2.0_f32, 3.0] {
            let base = tensor(&[2_000], bases.clone());
            let scalar = node("Pow").output(&[base.clone(), tensor(&[], [exponent])]);
            let per_element = node("Pow").output(&[base, tensor(&[2_000], vec![exponent; 2_000])]);
            let bits = |tensor: crate::Tensor| {
                tensor.elements::<f32>().unwrap().iter().map(|x| x.to_bits()).collect::<Vec<_>>()
            };
            assert_eq!(bits(scalar), bits(per_element));
        }
    }

    #[test]
    fn the_result_has_the_type_of_the_base() {
        let exponent = tensor(&[], [half::f16::from_f32(0.5)]);
        let power = node("Pow").output(&[tensor(&[1], [4.0_f32]), exponent.clone()]);
        assert_eq!(power, tensor(&[1], [2.0_f32]));
        assert_eq!(node("Pow").output(&[tensor(&[1], [17_i32]), exponent]), tensor(&[1], [4_i32]));
    }

    #[test]
    fn integers_wrap_around() {
        let power = node("Pow").output(&[tensor(&[2], [3_i32, -3]), tensor(&[2], [i64::MAX, -1])]);
        let mut expected = 1_i32;
        for _ in 0..63 {
            expected = expected.wrapping_mul(expected).wrapping_mul(3);
        }
        assert_eq!(power, tensor(&[2], [expected, 0]));
    }
}
