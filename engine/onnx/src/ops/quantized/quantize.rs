//! `QuantizeLinear`, `DequantizeLinear` and `DynamicQuantizeLinear`: conversion between
//! floating-point numbers and 8- or 16-bit integers with a scale and a zero point.

use super::scales::{Blocks, ScaleAndZero, apply_scales, read_scales};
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

pub(crate) const OPERATORS: &[Operator] = &[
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
    operator("DynamicQuantizeLinear", dynamic_quantize)
        .since(11)
        .types(Types::of(&[Dtype::F32]))
        .outputs(3)
        .millifuel_per_read(300)
        .millifuel_per_write(500),
];

/// Number of running minima and maxima that `range` keeps.
const RANGE_LANES: usize = 32;

/// `QuantizeLinear`: `round(x / scale) + zero`, clamped to the range of the output's type.
/// Ties round to even, and a NaN becomes the minimum of the type.
fn quantize(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.take(0)?;
    let scale_dtype = call.input(1)?.dtype();
    let zero_dtype = call.optional(2).map(Tensor::dtype);
    let to = call.dtype("output_dtype")?.or(zero_dtype).unwrap_or(Dtype::U8);
    if !INTEGERS.contains(to) || zero_dtype.is_some_and(|dtype| dtype != to) {
        return Err(unsupported_type(to));
    }
    // The quotient has the type of the scale, unless the node specifies another.
    let precision = call.dtype("precision")?.unwrap_or(if FLOATS.contains(scale_dtype) {
        scale_dtype
    } else {
        Dtype::F32
    });
    if !FLOATS.contains(precision) {
        return Err(unsupported_type(precision));
    }
    let elements = call.reserve_output(input.dims(), to)?;
    let (scale_dims, mut scales) = read_scales(call, Blocks::of(call), input.dims(), precision)?;
    if (input.dtype(), precision) == (Dtype::F32, Dtype::F32) {
        return Ok(vec![quantized(call, &input, &scale_dims, &scales, to)?]);
    }
    // Otherwise the inputs and the quotients are each rounded to `precision` and cast back to f32.
    // These copies need at most 16 bytes per element.
    call.reserve_scratch(elements.saturating_mul(2), Dtype::F64)?;
    let input = cast(cast(input, precision)?, Dtype::F32)?;
    let quotients =
        apply_scales(call, &input, &scale_dims, &scales, |x: f32, (scale, _)| x / scale)?;
    let quotients = cast(cast(quotients, precision)?, Dtype::F32)?;
    // The quotients are already divided by their scales.
    for (scale, _) in &mut scales {
        *scale = 1.0;
    }
    Ok(vec![quantized(call, &quotients, &scale_dims, &scales, to)?])
}

/// Quantises an f32 tensor to the type `to`.
fn quantized(
    call: &Call<'_>,
    input: &Tensor,
    scale_dims: &[usize],
    scales: &[ScaleAndZero],
    to: Dtype,
) -> Result<Tensor> {
    #[inline(always)]
    fn quantize_element<T: Number>(x: f32, (scale, zero): ScaleAndZero) -> T {
        // The conversion saturates, so the infinities give the minimum and maximum of `T`.
        let limits = [f64::NEG_INFINITY, f64::INFINITY];
        let [low, high] = limits.map(|limit| i32::from_i64(T::from_f64(limit).to_i64()));
        let integer = nearest(x / scale).wrapping_add(zero);
        T::from_i64(integer.max(low).min(high).into())
    }
    match to {
        Dtype::U8 => apply_scales(call, input, scale_dims, scales, quantize_element::<u8>),
        Dtype::I8 => apply_scales(call, input, scale_dims, scales, quantize_element::<i8>),
        Dtype::U16 => apply_scales(call, input, scale_dims, scales, quantize_element::<u16>),
        Dtype::I16 => apply_scales(call, input, scale_dims, scales, quantize_element::<i16>),
        _ => Err(unsupported_type(to)),
    }
}

/// `DequantizeLinear`: `(x - zero) · scale`.
fn dequantize(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    dequantize_blocks(call, Blocks::of(call))
}

pub(super) fn dequantize_blocks(call: &Call<'_>, blocks: Blocks) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let to = call.dtype("output_dtype")?.unwrap_or(call.input(1)?.dtype());
    let zero_dtype = call.optional(2).map_or(input.dtype(), Tensor::dtype);
    for (dtype, fits) in [(to, FLOATS.contains(to)), (zero_dtype, zero_dtype == input.dtype())] {
        if !fits {
            return Err(unsupported_type(dtype));
        }
    }
    let elements = call.reserve_output(input.dims(), to)?;
    call.reserve_scratch(elements, Dtype::F32)?;
    let (scale_dims, scales) = read_scales(call, blocks, input.dims(), Dtype::F32)?;
    let numbers = match input.dtype() {
        Dtype::I8 => apply_scales(call, input, &scale_dims, &scales, dequantize_element::<i8>),
        Dtype::U8 => apply_scales(call, input, &scale_dims, &scales, dequantize_element::<u8>),
        Dtype::I16 => apply_scales(call, input, &scale_dims, &scales, dequantize_element::<i16>),
        Dtype::U16 => apply_scales(call, input, &scale_dims, &scales, dequantize_element::<u16>),
        _ => apply_scales(call, input, &scale_dims, &scales, dequantize_element::<i32>),
    };
    Ok(vec![cast(numbers?, to)?])
}

#[inline(always)]
fn dequantize_element<T: Into<i32>>(x: T, (scale, zero): ScaleAndZero) -> f32 {
    x.into().wrapping_sub(zero) as f32 * scale
}

/// `DynamicQuantizeLinear`: returns the input as u8, and the scale and zero point that
/// `scale_for_range` chose for it.
fn dynamic_quantize(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    for (dims, dtype) in [(input.dims(), Dtype::U8), (&[], Dtype::F32), (&[], Dtype::U8)] {
        call.reserve_output(dims, dtype)?;
    }
    let (scale, zero) = scale_for_range(input.elements()?);
    let quantized = quantized(call, input, &[], &[(scale, zero)], Dtype::U8)?;
    let zero = cast(Tensor::scalar(zero), Dtype::U8)?;
    Ok(vec![quantized, Tensor::scalar(scale), zero])
}

/// The scale and zero point that map the range of the elements, widened to include 0, to `0..=255`.
/// If all elements are 0, the scale is 1, because quantising divides by it.
pub(crate) fn scale_for_range(elements: &[f32]) -> (f32, i32) {
    let (low, high) = vectorised_with(range, elements);
    let scale = if low == high { 1.0 } else { (high - low) / 255.0 };
    (scale, nearest(-low / scale).clamp(0, 255))
}

/// Returns `(min(0, elements), max(0, elements))`; both are NaN if any element is NaN.
///
/// The result does not depend on the order, so `RANGE_LANES` independent accumulators hide the comparison latency.
#[inline(always)]
fn range(elements: &[f32]) -> (f32, f32) {
    let mut low = [0.0_f32; RANGE_LANES];
    let mut high = [0.0_f32; RANGE_LANES];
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
    fn numbers_out_of_range_saturate() {
        let numbers = [f32::INFINITY, -1e30, f32::NAN, 2.5, 3.5, 1e9];
        let inputs = [tensor(&[6], numbers), tensor(&[], [1.0_f32]), tensor(&[], [-1_i8])];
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
        assert_eq!(blocked(2).unwrap()[0], tensor(&[1, 3, 2], [1.0_f32, 2.0, 1.0, 2.0, 3.0, 4.0]));
        for size in [1, 3, -1, i64::MIN, i64::MAX] {
            assert_eq!(blocked(size).unwrap_err().kind, ErrorKind::Trap);
        }
    }

    #[test]
    fn each_index_along_an_axis_has_its_scale() {
        let input = tensor(&[2, 3], [0_i8, 1, 2, 3, 4, 5]);
        let run = |axis, scales: &[f32]| {
            let scales = tensor(&[scales.len()], scales);
            node("DequantizeLinear").int("axis", axis).run(vec![Some(input.clone()), Some(scales)])
        };
        assert_eq!(
            run(-2, &[1.0, 10.0]).unwrap()[0],
            tensor(&[2, 3], [0.0_f32, 1.0, 2.0, 30.0, 40.0, 50.0])
        );
        assert_eq!(run(1, &[1.0, 10.0]).unwrap_err().kind, ErrorKind::Trap);
        assert_eq!(run(2, &[1.0, 10.0]).unwrap_err().kind, ErrorKind::Trap);
    }

    #[test]
    fn the_range_includes_elements_at_every_index() {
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
    fn all_zero_input_gets_the_scale_one() {
        let outputs =
            node("DynamicQuantizeLinear").outputs(3).run(vec![Some(tensor(&[2], [0.0_f32; 2]))]);
        let expected = [tensor(&[2], [0_u8; 2]), tensor(&[], [1.0_f32]), tensor(&[], [0_u8])];
        assert_eq!(outputs.unwrap(), expected);
    }
}
