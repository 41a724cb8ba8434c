//! Exponential, logarithmic, trigonometric and hyperbolic functions.

use super::elementwise::{map_elements, map_floats, take_input};
use crate::call::Call;
use crate::convert::Number;
use crate::dtype::{FLOATS, NUMBERS};
use crate::error::Result;
use crate::math;
use crate::operator::{Operator, OperatorFn, operator};
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

pub(super) const OPERATORS: &[Operator] = &[
    operator("Exp", |call| map_floats(call, math::exp, libm::exp)).millifuel_per_write(700),
    operator("Log", |call| map_floats(call, math::log, libm::log)).millifuel_per_write(1_200),
    operator("Tanh", |call| map_floats(call, math::tanh, libm::tanh)).millifuel_per_write(900),
    operator("Erf", erf)
        .since(9)
        .until(12)
        .types(NUMBERS)
        .millifuel_per_write(1_200),
    operator("Erf", erf).since(13).millifuel_per_write(1_200),
    by_library("Sin", |call| rounded(call, libm::sin)),
    by_library("Cos", |call| rounded(call, libm::cos)),
    by_library("Tan", |call| rounded(call, libm::tan)),
    by_library("Asin", |call| rounded(call, libm::asin)),
    by_library("Acos", |call| rounded(call, libm::acos)),
    by_library("Atan", |call| rounded(call, libm::atan)),
    by_library("Sinh", |call| rounded(call, libm::sinh)).since(9),
    by_library("Cosh", |call| rounded(call, libm::cosh)).since(9),
    by_library("Asinh", |call| rounded(call, libm::asinh)).since(9),
    by_library("Acosh", |call| rounded(call, libm::acosh)).since(9),
    by_library("Atanh", |call| rounded(call, libm::atanh)).since(9),
    by_library("Expm1", |call| rounded(call, libm::expm1)).since(29),
    by_library("Log1p", |call| rounded(call, libm::log1p)).since(29),
];

const fn by_library(name: &'static str, run: OperatorFn) -> Operator {
    operator(name, run).millifuel_per_write(20_000)
}

/// A function that is computed in 64 bits and rounded once.
fn rounded(call: &mut Call<'_>, f: fn(f64) -> f64) -> Result<Vec<Tensor>> {
    call.run_widened_to(Dtype::F64, |call| {
        map_floats(call, |x| Number::from_f64(f(f64::from(x))), f)
    })
}

/// The error function. Some operator sets allow integers; their results are truncated.
fn erf(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    if FLOATS.contains(call.input(0)?.dtype()) {
        return map_floats(call, math::erf, libm::erf);
    }
    let (dims, data) = take_input(call)?;
    by_type!(data, [I8 I16 I32 I64 U8 U16 U32 U64], elements => {
        map_elements(dims, elements, &|x| Number::from_f64(libm::erf(x.to_f64())))
    })
}

#[cfg(test)]
mod tests {
    use crate::f16;
    use crate::testing::{node, tensor};

    /// Rounding to f32 first and then to f16 would change the last bit of each of these results.
    #[test]
    fn halves_are_rounded_once() {
        for (function, x, expected) in [
            ("Sin", 0x32b3, 0x32a7),
            ("Tan", 0x2894, 0x2895),
            ("Atan", 0x466e, 0x3dab),
            ("Cosh", 0x2800, 0x3c01),
        ] {
            let output = node(function).output(&[tensor(&[1], [f16::from_bits(x)])]);
            let found = output.elements::<f16>().unwrap()[0];
            assert_eq!(found.to_bits(), expected, "{function}");
        }
    }

    #[test]
    fn small_numbers_are_kept() {
        let numbers = [1e-8, -1e-40, f32::INFINITY];
        for (function, least, limit) in [
            ("Expm1", f32::NEG_INFINITY, -1.0),
            ("Log1p", -1.0, f32::NEG_INFINITY),
        ] {
            let output = node(function).output(&[tensor(&[3], numbers)]);
            assert_eq!(output, tensor(&[3], numbers), "{function}");
            let output = node(function).output(&[tensor(&[1], [least])]);
            assert_eq!(output, tensor(&[1], [limit]), "{function}");
        }
    }
}
