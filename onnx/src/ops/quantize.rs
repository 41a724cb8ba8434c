//! Conversion between floating-point numbers and 8- or 16-bit integers with a scale and a zero point.

use super::quantization_scales::{ScaleAndZero, apply_scales, read_scales};
use crate::call::Call;
use crate::convert::{Number, cast};
use crate::dtype::Types;
use crate::error::{Result, unsupported_type};
use crate::kernels::vectorised_with;
use crate::math::nearest;
use crate::operator::{Kind, Operator, attribute, operator};
use crate::{Dtype, Tensor};

const FLOATS: Types = Types::of(&[Dtype::F32, Dtype::F16, Dtype::BF16]);
const INTEGERS: Types = Types::of(&[Dtype::I8, Dtype::U8, Dtype::I16, Dtype::U16]);
const I32: Types = Types::of(&[Dtype::I32]);

pub(super) const OPERATORS: &[Operator] = &[
    operator("QuantizeLinear", quantize)
        .since(10)
        .types(FLOATS.union(I32))
        .inputs(2, 3)
        .millifuel_per_write(500)
        .attributes(&[
            attribute("axis", Kind::Int).since(13),
            // Affects only 8-bit floating-point types, which the engine does not support.
            attribute("saturate", Kind::Int).since(19),
            attribute("block_size", Kind::Int).since(21),
            attribute("output_dtype", Kind::Int).since(21),
            attribute("precision", Kind::Int).since(23),
        ]),
    operator("DequantizeLinear", dequantize)
        .since(10)
        .types(INTEGERS.union(I32))
        .inputs(2, 3)
        .millifuel_per_write(400)
        .attributes(&[
            attribute("axis", Kind::Int).since(13),
            attribute("block_size", Kind::Int).since(21),
            attribute("output_dtype", Kind::Int).since(23),
        ]),
    // onnxruntime emits these variants for 16-bit integers, which the standard supports only since set 21.
    operator("QuantizeLinear", quantize)
        .microsoft()
        .types(FLOATS)
        .inputs(2, 3)
        .millifuel_per_write(500)
        .attributes(&[attribute("axis", Kind::Int)]),
    operator("DequantizeLinear", dequantize)
        .microsoft()
        .types(INTEGERS.union(I32))
        .inputs(2, 3)
        .millifuel_per_write(400)
        .attributes(&[attribute("axis", Kind::Int)]),
    operator("DynamicQuantizeLinear", quantize_by_range)
        .since(11)
        .types(Types::of(&[Dtype::F32]))
        .outputs(3)
        .millifuel_per_read(300)
        .millifuel_per_write(500),
];

const RANGE_LANES: usize = 32;

/// `round(x / scale) + zero`, limited to the range of the output's type.
fn quantize(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let (input, scale) = (call.take(0)?, call.input(1)?.dtype());
    let zero_point = call.optional(2).map(Tensor::dtype);
    let to = call.dtype("output_dtype")?.or(zero_point);
    let to = to.unwrap_or(Dtype::U8);
    if !INTEGERS.contains(to) || zero_point.is_some_and(|dtype| dtype != to) {
        return Err(unsupported_type(to));
    }
    // The quotient has the type of the scale, unless the node specifies another.
    let precision = call
        .dtype("precision")?
        .unwrap_or(if FLOATS.contains(scale) {
            scale
        } else {
            Dtype::F32
        });
    if !FLOATS.contains(precision) {
        return Err(unsupported_type(precision));
    }
    let elements = call.reserve_output(input.dims(), to)?;
    let (dims, mut steps) = read_scales(call, input.dims(), precision)?;
    if (input.dtype(), precision) == (Dtype::F32, Dtype::F32) {
        return Ok(vec![quantized(call, &input, &dims, &steps, to)?]);
    }
    // 16 bytes an element cover the rounded inputs and quotients below; none of them is an f64.
    call.reserve_scratch(elements.saturating_mul(2), Dtype::F64)?;
    let input = cast(cast(input, precision)?, Dtype::F32)?;
    let quotients = apply_scales(call, &input, &dims, &steps, |x: f32, (scale, _)| x / scale)?;
    let quotients = cast(cast(quotients, precision)?, Dtype::F32)?;
    // The quotients are already divided by their scales.
    for (scale, _) in &mut steps {
        *scale = 1.0;
    }
    Ok(vec![quantized(call, &quotients, &dims, &steps, to)?])
}

fn quantized(
    call: &Call<'_>,
    input: &Tensor,
    dims: &[usize],
    steps: &[ScaleAndZero],
    to: Dtype,
) -> Result<Tensor> {
    #[inline(always)]
    fn limited<T: Number>(x: f32, (scale, zero): ScaleAndZero) -> T {
        // Infinities are converted to the ends of the range.
        let limits = [f64::NEG_INFINITY, f64::INFINITY];
        let [low, high] = limits.map(|limit| i32::from_i64(T::from_f64(limit).to_i64()));
        let whole = nearest(x / scale).wrapping_add(zero);
        T::from_i64(whole.max(low).min(high).into())
    }
    match to {
        Dtype::U8 => apply_scales(call, input, dims, steps, limited::<u8>),
        Dtype::I8 => apply_scales(call, input, dims, steps, limited::<i8>),
        Dtype::U16 => apply_scales(call, input, dims, steps, limited::<u16>),
        Dtype::I16 => apply_scales(call, input, dims, steps, limited::<i16>),
        _ => Err(unsupported_type(to)),
    }
}

/// `(x - zero) · scale`.
pub(super) fn dequantize(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let to = call
        .dtype("output_dtype")?
        .unwrap_or(call.input(1)?.dtype());
    let zero = call.optional(2).map_or(input.dtype(), Tensor::dtype);
    for (dtype, fits) in [(to, FLOATS.contains(to)), (zero, zero == input.dtype())] {
        if !fits {
            return Err(unsupported_type(dtype));
        }
    }
    let elements = call.reserve_output(input.dims(), to)?;
    call.reserve_scratch(elements, Dtype::F32)?;
    let (dims, steps) = read_scales(call, input.dims(), Dtype::F32)?;
    let numbers = match input.dtype() {
        Dtype::I8 => apply_scales(call, input, &dims, &steps, dequantized::<i8>),
        Dtype::U8 => apply_scales(call, input, &dims, &steps, dequantized::<u8>),
        Dtype::I16 => apply_scales(call, input, &dims, &steps, dequantized::<i16>),
        Dtype::U16 => apply_scales(call, input, &dims, &steps, dequantized::<u16>),
        _ => apply_scales(call, input, &dims, &steps, dequantized::<i32>),
    };
    Ok(vec![cast(numbers?, to)?])
}

#[inline(always)]
fn dequantized<T: Into<i32>>(x: T, (scale, zero): ScaleAndZero) -> f32 {
    x.into().wrapping_sub(zero) as f32 * scale
}

/// Quantises to u8 with the scale that just covers all elements and zero.
fn quantize_by_range(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    for (dims, dtype) in [
        (input.dims(), Dtype::U8),
        (&[], Dtype::F32),
        (&[], Dtype::U8),
    ] {
        call.reserve_output(dims, dtype)?;
    }
    let (scale, zero) = scale_for_range(input.elements()?);
    let quantized = quantized(call, input, &[], &[(scale, zero)], Dtype::U8)?;
    let zero = cast(Tensor::scalar(zero), Dtype::U8)?;
    Ok(vec![quantized, Tensor::scalar(scale), zero])
}

/// The scale and zero point that map the range of the elements, extended to zero, to u8.
pub(super) fn scale_for_range(elements: &[f32]) -> (f32, i32) {
    let (low, high) = vectorised_with(range, elements);
    let scale = if low == high {
        1.0
    } else {
        (high - low) / 255.0
    };
    (scale, nearest(-low / scale).clamp(0, 255))
}

/// The smallest and largest of the elements and zero, or a NaN if there is one.
///
/// The result does not depend on the order, so `RANGE_LANES` independent accumulators hide the comparison latency.
#[inline(always)]
fn range(elements: &[f32]) -> (f32, f32) {
    let (mut low, mut high) = ([0.0_f32; RANGE_LANES], [0.0_f32; RANGE_LANES]);
    let (chunks, rest) = elements.as_chunks::<RANGE_LANES>();
    for chunk in chunks {
        for ((low, high), x) in low.iter_mut().zip(&mut high).zip(chunk) {
            *low = low.smaller(*x);
            *high = high.larger(*x);
        }
    }
    let smallest = |low: f32, x: &f32| low.smaller(*x);
    let largest = |high: f32, x: &f32| high.larger(*x);
    let low = low.iter().chain(rest).fold(0.0, smallest);
    (low, high.iter().chain(rest).fold(0.0, largest))
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn numbers_out_of_range_are_limited() {
        let numbers = [f32::INFINITY, -1e30, f32::NAN, 2.5, 3.5, 1e9];
        let inputs = [
            tensor(&[6], numbers),
            tensor(&[], [1.0_f32]),
            tensor(&[], [-1_i8]),
        ];
        let output = node("QuantizeLinear").output(&inputs);
        assert_eq!(output, tensor(&[6], [127_i8, -128, -128, 1, 3, 127]));
    }

    #[test]
    fn the_last_block_may_be_shorter() {
        let input = tensor(&[1, 3, 2], [1_u8; 6]);
        let scales = tensor(&[1, 2, 2], [1.0_f32, 2.0, 3.0, 4.0]);
        let blocked = |size| {
            node("DequantizeLinear")
                .int("block_size", size)
                .run(vec![Some(input.clone()), Some(scales.clone())])
        };
        assert_eq!(
            blocked(2).unwrap()[0],
            tensor(&[1, 3, 2], [1.0_f32, 2.0, 1.0, 2.0, 3.0, 4.0])
        );
        for size in [1, 3, -1, i64::MIN, i64::MAX] {
            assert_eq!(blocked(size).unwrap_err().kind, ErrorKind::Trap);
        }
    }

    #[test]
    fn each_place_along_an_axis_has_its_scale() {
        let input = tensor(&[2, 3], [0_i8, 1, 2, 3, 4, 5]);
        let run = |axis, scales: &[f32]| {
            let scales = tensor(&[scales.len()], scales);
            node("DequantizeLinear")
                .int("axis", axis)
                .run(vec![Some(input.clone()), Some(scales)])
        };
        assert_eq!(
            run(-2, &[1.0, 10.0]).unwrap()[0],
            tensor(&[2, 3], [0.0_f32, 1.0, 2.0, 30.0, 40.0, 50.0])
        );
        assert_eq!(run(1, &[1.0, 10.0]).unwrap_err().kind, ErrorKind::Trap);
        assert_eq!(run(2, &[1.0, 10.0]).unwrap_err().kind, ErrorKind::Trap);
    }

    #[test]
    fn the_range_covers_every_place() {
        for at in [0, 31, 32, 70] {
            let mut numbers = vec![0.25_f32; 71];
            numbers[at] = 255.0;
            let scale = |numbers: Vec<f32>| {
                let outputs = node("DynamicQuantizeLinear")
                    .outputs(3)
                    .run(vec![Some(tensor(&[71], numbers))]);
                outputs.unwrap()[1].elements::<f32>().unwrap()[0]
            };
            assert_eq!(scale(numbers.clone()), 1.0);
            numbers[at] = f32::NAN;
            assert!(scale(numbers).is_nan());
        }
    }

    #[test]
    fn a_range_without_extent_has_the_scale_one() {
        let outputs = node("DynamicQuantizeLinear")
            .outputs(3)
            .run(vec![Some(tensor(&[2], [0.0_f32; 2]))]);
        let expected = [
            tensor(&[2], [0_u8; 2]),
            tensor(&[], [1.0_f32]),
            tensor(&[], [0_u8]),
        ];
        assert_eq!(outputs.unwrap(), expected);
    }
}
