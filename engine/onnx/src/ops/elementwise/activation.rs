//! Elementwise activation functions such as `Relu`, `Sigmoid` and `Gelu`. Each is generic over f32
//! and f64, and computes f16 and bf16 in f32; `Relu`, `PRelu` and `Shrink` also accept integers.
//! The lists of types and the defaults of attributes are those of the ONNX standard.

use std::f64::consts::{FRAC_1_SQRT_2, FRAC_2_PI};

use super::map::{map_elements, map_floats, map_floats_with, take_input};
use super::pairs::{Pair, combine};
use crate::call::Call;
use crate::convert::Number;
use crate::dtype::{FLOATS, SIGNED, Types, UNSIGNED};
use crate::error::{Result, trap, unsupported};
use crate::math::Real;
use crate::operator::{AttributeSpec, Kind, Operator, attribute, operator};
use crate::tensor::{TensorData, by_type};
use crate::{Dtype, Tensor};

const ALPHA: AttributeSpec = attribute("alpha", Kind::Float);
const BETA: AttributeSpec = attribute("beta", Kind::Float);
const GAMMA: AttributeSpec = attribute("gamma", Kind::Float);
const PRELU_INTEGERS: Types = Types::of(&[Dtype::I32, Dtype::I64, Dtype::U32, Dtype::U64]);
const SHRINK_TYPES: Types =
    Types::of(&[Dtype::F32, Dtype::F64, Dtype::F16]).union(SIGNED).union(UNSIGNED);

pub(crate) const OPERATORS: &[Operator] = &[
    operator("Relu", relu).types(FLOATS.union(SIGNED)),
    operator("PRelu", |call| combine(call, None, prelu))
        .types(FLOATS.union(PRELU_INTEGERS))
        .inputs(2, 2),
    operator("LeakyRelu", |call| {
        map_with_attributes(call, [("alpha", 0.01), NONE], leaky_relu, leaky_relu)
    })
    .attributes(&[ALPHA]),
    operator("ThresholdedRelu", |call| {
        map_with_attributes(call, [("alpha", 1.0), NONE], thresholded_relu, thresholded_relu)
    })
    .since(10)
    .attributes(&[ALPHA]),
    operator("Elu", |call| map_with_attributes(call, [("alpha", 1.0), NONE], elu, elu))
        .attributes(&[ALPHA])
        .millifuel_per_write(800),
    operator("Celu", |call| map_with_attributes(call, [("alpha", 1.0), NONE], celu, celu))
        .since(12)
        .attributes(&[ALPHA])
        .millifuel_per_write(900),
    operator("Selu", |call| {
        map_with_attributes(call, [("alpha", 1.673_263_2), ("gamma", 1.050_701)], selu, selu)
    })
    .attributes(&[ALPHA, GAMMA])
    .millifuel_per_write(800),
    operator("Sigmoid", |call| map_floats(call, Real::sigmoid, Real::sigmoid))
        .millifuel_per_write(900),
    operator("HardSigmoid", |call| {
        map_with_attributes(call, [("alpha", 0.2), ("beta", 0.5)], hard_sigmoid, hard_sigmoid)
    })
    .attributes(&[ALPHA, BETA]),
    operator("HardSwish", |call| map_floats(call, hard_swish, hard_swish)).since(14),
    operator("Swish", run_swish).since(24).attributes(&[ALPHA]).millifuel_per_write(1_000),
    operator("Gelu", run_gelu)
        .since(20)
        .attributes(&[attribute("approximate", Kind::String)])
        .millifuel_per_write(1_300),
    operator("Mish", |call| map_floats(call, mish, mish)).since(18).millifuel_per_write(1_000),
    operator("Softplus", |call| map_floats(call, softplus, softplus)).millifuel_per_write(2_500),
    operator("Softsign", |call| map_floats(call, softsign, softsign)).millifuel_per_write(400),
    operator("Shrink", shrink)
        .since(9)
        .types(SHRINK_TYPES)
        .attributes(&[attribute("bias", Kind::Float), attribute("lambd", Kind::Float)]),
];

/// Placeholder for the second parameter of a function that has only one.
const NONE: (&str, f32) = ("", 0.0);

/// Applies a function with two parameters, given as `(attribute name, default)`. `single` is its f32 version and
/// `double` its f64 version.
fn map_with_attributes(
    call: &mut Call<'_>,
    parameters: [(&str, f32); 2],
    single: impl Fn(f32, [f32; 2]) -> f32 + Copy,
    double: fn(f64, [f64; 2]) -> f64,
) -> Result<Vec<Tensor>> {
    let parameters = parameters.map(|(name, default)| call.float(name).unwrap_or(default));
    map_floats_with(call, parameters, single, double)
}

/// `max(x, 0)`, except that NaN is propagated.
#[inline(always)]
pub(crate) fn rectified<T: Number>(x: T) -> T {
    if x < T::default() { T::default() } else { x }
}

#[inline(always)]
pub(crate) fn leaky_relu<T: Number>(x: T, [alpha, _]: [T; 2]) -> T {
    if x < T::default() { x.times(alpha) } else { x }
}

#[inline(always)]
pub(crate) fn thresholded_relu<T: Real>(x: T, [alpha, _]: [T; 2]) -> T {
    if x <= alpha { T::default() } else { x }
}

#[inline(always)]
pub(crate) fn elu<T: Real>(x: T, [alpha, _]: [T; 2]) -> T {
    let negative_branch = alpha * T::expm1(x);
    if x < T::default() { negative_branch } else { x }
}

#[inline(always)]
fn celu<T: Real>(x: T, [alpha, _]: [T; 2]) -> T {
    let negative_branch = alpha * T::expm1(x / alpha);
    x.larger(T::default()) + negative_branch.smaller(T::default())
}

#[inline(always)]
fn selu<T: Real>(x: T, [alpha, gamma]: [T; 2]) -> T {
    gamma * elu(x, [alpha, alpha])
}

#[inline(always)]
pub(crate) fn hard_sigmoid<T: Real>(x: T, [alpha, beta]: [T; 2]) -> T {
    let line = alpha * x + beta;
    line.smaller(T::from_f64(1.0)).larger(T::default())
}

#[inline(always)]
fn hard_swish<T: Real>(x: T) -> T {
    x * hard_sigmoid(x, [1.0 / 6.0, 0.5].map(T::from_f64))
}

/// `x · sigmoid(alpha · x)`.
#[inline(always)]
pub(crate) fn swish<T: Real>(x: T, [alpha, _]: [T; 2]) -> T {
    x * T::sigmoid(alpha * x)
}

pub(crate) fn run_swish(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    map_with_attributes(call, [("alpha", 1.0), NONE], swish, swish)
}

/// `log(1 + e^x)`, computed as `max(x, 0) + log(1 + e^-|x|)` so that it cannot overflow.
#[inline(always)]
pub(crate) fn softplus<T: Real>(x: T) -> T {
    x.larger(T::default()) + T::log1p(T::exp(-T::abs(x)))
}

#[inline(always)]
pub(crate) fn softsign<T: Real>(x: T) -> T {
    x / (T::from_f64(1.0) + T::abs(x))
}

/// `x · tanh(log(1 + e^x))`, computed as `x · p / (p + 2)` with `p = e^x · (e^x + 2)`.
#[inline(always)]
fn mish<T: Real>(x: T) -> T {
    let two = T::from_f64(2.0);
    // For x ≥ 20 the quotient rounds to 1; clamping x keeps `p` from overflowing.
    let exp_x = T::exp(x.smaller(T::from_f64(20.0)));
    let p = exp_x * (exp_x + two);
    x * (p / (p + two))
}

#[inline(always)]
fn gelu<T: Real>(x: T) -> T {
    let half = T::from_f64(0.5) * x;
    half + half * T::erf(x * T::from_f64(FRAC_1_SQRT_2))
}

/// The tanh approximation of GELU: `x / 2 · (1 + tanh(y))` with `y = √(2/π) · (x + 0.044715 · x³)`.
/// It is computed as `x · sigmoid(2y)`, which stays accurate where the tanh is close to -1.
#[inline(always)]
fn gelu_by_tanh<T: Real>(x: T) -> T {
    let cubic = x + T::from_f64(0.044_715) * x * x * x;
    x * T::sigmoid(T::from_f64(2.0 * FRAC_2_PI.sqrt()) * cubic)
}

pub(crate) fn run_gelu(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    match call.text("approximate").unwrap_or("none") {
        "none" => map_floats(call, gelu, gelu),
        "tanh" => map_floats(call, gelu_by_tanh, gelu_by_tanh),
        other => Err(unsupported(format!("the approximation {other:?}"))),
    }
}

fn relu(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    if FLOATS.contains(call.input(0)?.dtype()) {
        return map_floats(call, rectified, rectified);
    }
    let (dims, data) = take_input(call)?;
    by_type!(data, [I8 I16 I32 I64], elements => map_elements(dims, elements, &rectified))
}

fn prelu(pair: Pair) -> Result<Tensor> {
    if pair.dims != pair.left.dims() {
        let slopes = pair.right.dims();
        let dims = pair.left.dims();
        return Err(trap(format!("slope shape {slopes:?} does not broadcast to {dims:?}")));
    }
    // Only f32 gets the vectorised loop; the result is the same as with `map_each`.
    if let TensorData::F32(_) = pair.left.data() {
        return pair.map::<f32>(|x, slope| leaky_relu(x, [slope; 2]));
    }
    by_type!(pair.left.data(), [F64 I32 I64 U32 U64], left => {
        pair.map_each(left, |x, slope| leaky_relu(x, [slope; 2]))
    })
}

/// `x + bias` below `-lambd`, `x - bias` above `lambd`, and 0 in between. Integers are computed
/// in f64, then truncated and saturated.
fn shrink(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    #[inline(always)]
    fn shrunk<T: Real>(x: T, [limit, bias]: [T; 2]) -> T {
        let above = if x <= limit { T::default() } else { x - bias };
        if x < -limit { x + bias } else { above }
    }
    let parameters = [("lambd", 0.5), ("bias", 0.0)];
    if FLOATS.contains(call.input(0)?.dtype()) {
        return map_with_attributes(call, parameters, shrunk, shrunk);
    }
    let parameters = parameters.map(|(name, default)| call.float(name).unwrap_or(default).into());
    let (dims, data) = take_input(call)?;
    by_type!(data, [I8 I16 I32 I64 U8 U16 U32 U64], elements => {
        map_elements(dims, elements, &|x| Number::from_f64(shrunk(x.to_f64(), parameters)))
    })
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn activations_propagate_nan() {
        let input = tensor(&[1], [f32::NAN]);
        let operators = [
            "Relu",
            "LeakyRelu",
            "ThresholdedRelu",
            "Elu",
            "Celu",
            "Selu",
            "Sigmoid",
            "HardSigmoid",
            "HardSwish",
            "Swish",
            "Gelu",
            "Mish",
            "Softplus",
            "Softsign",
            "Shrink",
        ];
        for operator in operators {
            let output = node(operator).output(std::slice::from_ref(&input));
            assert!(output.elements::<f32>().unwrap()[0].is_nan(), "{operator}");
        }
    }

    #[test]
    fn large_numbers_do_not_overflow() {
        let input = tensor(&[4], [-200.0_f32, -30.0, 30.0, 200.0]);
        for operator in ["Softplus", "Mish", "Gelu", "HardSwish", "Swish"] {
            let output = node(operator).output(std::slice::from_ref(&input));
            let output = output.elements::<f32>().unwrap();
            assert!(output[..2].iter().all(|x| x.abs() < 1e-11), "{operator} {output:?}");
            assert_eq!(output[2..], [30.0, 200.0], "{operator}");
        }
    }

    #[test]
    fn celu_takes_every_floating_point_type() {
        let input = tensor(&[2], [-1.0_f64, 2.0]);
        let output = node("Celu").output(&[input]);
        assert_eq!(output, tensor(&[2], [libm::expm1(-1.0), 2.0]));
    }

    #[test]
    fn slopes_do_not_enlarge_the_input() {
        let input = tensor(&[2], [-1.0_f32, 1.0]);
        let slopes = tensor(&[2, 1], [0.5_f32; 2]);
        let result = node("PRelu").run(vec![Some(input), Some(slopes)]);
        assert_eq!(result.unwrap_err().kind, ErrorKind::Trap);
    }
}
