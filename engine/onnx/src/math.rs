//! Elementary functions for f32. The standard library's results depend on the host, so these are
//! fixed polynomials of correctly rounded operations, which give the same bits on every processor.
//!
//! The largest errors over all 2³² inputs, in units in the last place of the result:
//!
//! |function|error|
//! |---|---|
//! |`exp`|0.99|
//! |`expm1`|1.40|
//! |`log`|1.09|
//! |`log1p`, from 0 to 1|1.40|
//! |`tanh`|2.46|
//! |`erf`|1.53|
//! |`sigmoid`|2.24|
//!
//! Subnormal results are kept, a NaN gives a NaN, and infinities give the mathematical limits.
//! Every `if` only selects a value and needs no branch, so loops over the functions vectorise.
//! Polynomials are minimax approximations on their interval, with coefficients rounded to f32.

mod real;

use std::f32::consts::{FRAC_1_SQRT_2, LN_2, LOG2_E};

pub(crate) use real::Real;

/// The rounding error of the f32 constant: `LN_2 - ln 2`.
const LN_2_EXCESS: f32 = 1.904_654_3e-9;
/// 1.5 · 2²³: adding it rounds a number below 2²² to an integer.
const ROUNDER: f32 = 12_582_912.0;

/// Evaluates a polynomial; the coefficient of the highest power comes first.
#[inline(always)]
fn polynomial<const N: usize>(x: f32, coefficients: [f32; N]) -> f32 {
    let mut value = coefficients[0];
    for coefficient in &coefficients[1..] {
        value = value.mul_add(x, *coefficient);
    }
    value
}

/// `e^x` for |x| ≤ 104 as `(1 + part) · 2^power`, where `part` lies between -0.3 and 0.5.
#[inline(always)]
fn exp_parts(x: f32) -> (f32, i32) {
    let shifted = x.mul_add(LOG2_E, ROUNDER);
    // The low bits of `shifted` now hold `x / ln 2`, rounded to an integer.
    let power = shifted.to_bits().wrapping_sub(ROUNDER.to_bits());
    let whole = shifted - ROUNDER;
    // Range reduction: `rest = x - whole · ln 2`. The inner multiply-add is exact.
    let rest = whole.mul_add(LN_2_EXCESS, whole.mul_add(-LN_2, x));
    let tail = polynomial(
        rest,
        [1.382_146_8e-3, 8.368_663e-3, 4.166_825_5e-2, 0.166_665_21, 0.499_999_94],
    );
    (tail.mul_add(rest * rest, rest), power.cast_signed())
}

/// `2^power` for -126 ≤ power ≤ 127, built from its exponent bits.
#[inline(always)]
fn power_of_two(power: i32) -> f32 {
    f32::from_bits((power.wrapping_add(127) << 23).cast_unsigned())
}

/// As `f32::clamp`, written as two selections that keep a NaN.
#[inline(always)]
pub(crate) fn clamp(x: f32, low: f32, high: f32) -> f32 {
    let x = if x < low { low } else { x };
    if x > high { high } else { x }
}

/// Rounds to the nearest integer, ties to even, clamped to the range from -2²² to 2²² - 1. A NaN gives -2²².
#[inline(always)]
pub(crate) fn nearest(x: f32) -> i32 {
    // 2²²: adding `ROUNDER` rounds correctly only up to this magnitude.
    const LIMIT: f32 = 4_194_304.0;
    let x = if x > -LIMIT { x } else { -LIMIT };
    let x = if x < LIMIT - 1.0 { x } else { LIMIT - 1.0 };
    (x + ROUNDER).to_bits().wrapping_sub(ROUNDER.to_bits()).cast_signed()
}

/// `e^x`. The input is clamped to where the result underflows to 0 or overflows to infinity.
#[inline(always)]
pub(crate) fn exp(x: f32) -> f32 {
    let (part, power) = exp_parts(clamp(x, -104.0, 89.0));
    // Two factors, because the power may exceed the exponent range of normal numbers.
    let half = power >> 1;
    (1.0 + part) * power_of_two(half) * power_of_two(power.wrapping_sub(half))
}

/// `e^x - 1`, accurate near 0.
#[inline(always)]
pub(crate) fn expm1(x: f32) -> f32 {
    // Below -20 the result rounds to -1. `2^power` is split into two factors as in `exp`.
    let (part, power) = exp_parts(clamp(x, -20.0, 89.0));
    let half = power >> 1;
    let rest = power.wrapping_sub(half);
    let scale = power_of_two(half);
    part.mul_add(scale, scale - power_of_two(rest.wrapping_neg())) * power_of_two(rest)
}

/// `e^x - 1` for -87 ≤ x ≤ 0.
#[inline(always)]
fn expm1_of_negative(x: f32) -> f32 {
    let (part, power) = exp_parts(x);
    let scale = power_of_two(power);
    part.mul_add(scale, scale - 1.0)
}

/// `1 / (1 + e^-x)`. For negative x it is computed as `e^x / (1 + e^x)`, so `exp` never overflows.
#[inline(always)]
pub(crate) fn sigmoid(x: f32) -> f32 {
    let small = exp(-x.abs());
    let numerator = if x < 0.0 { small } else { 1.0 };
    numerator / (1.0 + small)
}

/// The hyperbolic tangent, as `-m / (2 + m)` with `m = e^(-2|x|) - 1`. It rounds to 1 from 10 on.
#[inline(always)]
pub(crate) fn tanh(x: f32) -> f32 {
    let m = expm1_of_negative(-2.0 * clamp(x.abs(), 0.0, 10.0));
    (-m / (2.0 + m)).copysign(x)
}

/// The error function, by a polynomial for `log(1 - erf(|x|))`. It rounds to 1 from 4 on.
#[inline(always)]
pub(crate) fn erf(x: f32) -> f32 {
    let magnitude = clamp(x.abs(), 0.0, 4.0);
    let factor = polynomial(
        magnitude,
        [
            -9.388_096e-6,
            1.188_621_3e-4,
            -6.373_651e-4,
            1.675_677_8e-3,
            -1.695_047e-4,
            -1.914_782_3e-2,
            0.102_776_304,
            0.636_619_57,
            0.128_379_17,
        ],
    );
    (-expm1_of_negative(-factor.mul_add(magnitude, magnitude))).copysign(x)
}

/// The natural logarithm; -∞ for zero and NaN for negative numbers.
#[inline(always)]
pub(crate) fn log(x: f32) -> f32 {
    let subnormal = x < f32::MIN_POSITIVE;
    let (scaled, shift) = if subnormal {
        // Multiplied by 2²³, the number is normal.
        (x * 8_388_608.0, -23)
    } else {
        (x, 0)
    };
    // x = (1 + part) · 2^power, where 1 + part lies between √½ and √2.
    let bits = scaled.to_bits().cast_signed();
    let power = bits.wrapping_sub(FRAC_1_SQRT_2.to_bits().cast_signed()) >> 23;
    let part = f32::from_bits(bits.wrapping_sub(power << 23).cast_unsigned()) - 1.0;
    let power = power.wrapping_add(shift) as f32;
    let tail = polynomial(
        part,
        [
            8.700_401e-2,
            -0.142_669_32,
            0.149_145_08,
            -0.165_776_52,
            0.199_631,
            -0.250_013_35,
            0.333_339_1,
        ],
    );
    let square = part * part;
    let tail = (tail * part).mul_add(square, -0.5 * square);
    let value = power.mul_add(LN_2, part + power.mul_add(-LN_2_EXCESS, tail));
    // Special inputs: zero, then +∞ and NaN, which are returned as they are, then negative numbers.
    let value = if x == 0.0 { f32::NEG_INFINITY } else { value };
    let value = if x < f32::INFINITY { value } else { x };
    if x < 0.0 { f32::NAN } else { value }
}

/// `log(1 + x)` for x from 0 to 1, accurate near 0.
#[inline(always)]
pub(crate) fn log1p(x: f32) -> f32 {
    let sum = 1.0 + x;
    // `lost` is the rounding error of `sum`, and `lost / sum` its first-order effect on the result.
    let lost = x - (sum - 1.0);
    log(sum) + lost / sum
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Name, f32 function, f64 reference, range of inputs, and largest allowed error in ULP.
    type TestNode = (&'static str, fn(f32) -> f32, fn(f64) -> f64, (f32, f32), f64);

    const ALL: (f32, f32) = (f32::NEG_INFINITY, f32::INFINITY);
    const CASES: [TestNode; 7] = [
        ("exp", exp, libm::exp, ALL, 0.99),
        ("expm1", expm1, libm::expm1, ALL, 1.40),
        ("log", log, libm::log, ALL, 1.09),
        ("log1p", log1p, libm::log1p, (0.0, 1.0), 1.40),
        ("tanh", tanh, libm::tanh, ALL, 2.46),
        ("erf", erf, libm::erf, ALL, 1.53),
        ("sigmoid", sigmoid, Real::sigmoid, ALL, 2.24),
    ];

    /// The distance from the exact value in units of the last place of an `f32` of its size.
    fn error(value: f32, exact: f64) -> f64 {
        let same = f64::from(value) == exact || value.is_nan() && exact.is_nan();
        // Values at least half a ULP (2¹⁰³) above `f32::MAX` round to infinity.
        let overflows = exact.abs() >= f64::from(f32::MAX) + libm::exp2(103.0);
        if same || overflows && value.is_infinite() && f64::from(value) * exact > 0.0 {
            return 0.0;
        }
        let unit = libm::exp2(f64::from(libm::ilogb(exact).max(-126) - 23));
        let error = (f64::from(value) - exact).abs() / unit;
        if error.is_nan() { f64::INFINITY } else { error }
    }

    /// Checks every function on every `step`-th bit pattern of f32.
    fn check(step: usize) {
        for (name, function, exact, (low, high), max_error) in CASES {
            let mut worst = (0.0, 0.0);
            for x in (0..=u32::MAX).step_by(step).map(f32::from_bits) {
                if x < low || x > high {
                    continue;
                }
                let error = error(function(x), exact(f64::from(x)));
                if error > worst.0 {
                    worst = (error, x);
                }
            }
            println!("{name}: {worst:?}");
            assert!(worst.0 <= max_error, "{name} errs by {worst:?}");
        }
    }

    /// Checks a sample of the inputs. `EVERY=1 cargo test --release -p palisade-onnx errors_are` checks all 2³²,
    /// which takes some minutes.
    #[test]
    fn errors_are_as_documented() {
        let every = std::env::var("EVERY").map(|step| step.parse().unwrap());
        // The default step is a prime, so that the low bits of the samples vary.
        check(every.unwrap_or(65_521));
    }

    #[test]
    fn limits_are_exact() {
        let infinity = f32::INFINITY;
        assert_eq!([exp, log, expm1].map(|f| f(infinity)), [infinity; 3]);
        assert_eq!([tanh, erf, sigmoid].map(|f| f(infinity)), [1.0; 3]);
        assert_eq!([tanh, erf, expm1].map(|f| f(-infinity)), [-1.0; 3]);
        assert_eq!([exp, sigmoid].map(|f| f(-infinity)), [0.0; 2]);
        assert_eq!([log(0.0), log(-0.0)], [-infinity; 2]);
        assert!(log(-infinity).is_nan() && tanh(-0.0).is_sign_negative());
        assert!(CASES.iter().all(|case| case.1(f32::NAN).is_nan()));
    }
}
