//! Operators of `com.microsoft` that onnxruntime's quantiser emits in its `QOperator` format.
//!
//! Each operator is defined by its equivalent in the QDQ (quantise/dequantise) format: dequantise
//! the inputs by `(x - zero) · scale`, run the standard operator in f32, and quantise the result by
//! `round(y / scale) + zero`, clamped to the range of the output's type. `zero` is the zero point.

use crate::call::Call;
use crate::convert::{Number, cast};
use crate::dtype::{BOOL, Types};
use crate::error::{Result, trap, unsupported};
use crate::kernels::vectorised_with;
use crate::math::{nearest, sigmoid};
use crate::operator::{Kind, Operator, OperatorFn, VARIADIC, attribute, operator};
use crate::ops::elementwise::logic::select;
use crate::ops::elementwise::pairs::{charged_rows, fill, zip};
use crate::ops::layout::concat::concat;
use crate::ops::pooling::pool::{average, global_average};
use crate::ops::reduction::softmax::softmax_of_opset;
use crate::shape::broadcast;
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

use super::integer::BYTES;
use crate::ops::elementwise::activation::leaky_relu;

const F32: Types = Types::of(&[Dtype::F32]);

pub(crate) const OPERATORS: &[Operator] = &[
    quantized("QLinearAdd", |call| combine(call, |a, b| a + b)).inputs(7, 8),
    quantized("QLinearMul", |call| combine(call, |a, b| a * b)).inputs(7, 8),
    quantized("QLinearLeakyRelu", |call| {
        let alpha = call.float("alpha").unwrap_or(0.01);
        // `leaky_relu` ignores its second parameter.
        map_input(call, |x| leaky_relu(x, [alpha, 0.0]))
    })
    .attributes(&[attribute("alpha", Kind::Float)]),
    quantized("QLinearSigmoid", |call| map_input(call, sigmoid)),
    quantized("QLinearSoftmax", |call| {
        let opset = call.int("opset").unwrap_or(13);
        run_dequantized(call, |call| softmax_of_opset(call, opset))
    })
    .inputs(5, 5)
    .attributes(&[attribute("axis", Kind::Int), attribute("opset", Kind::Int)]),
    quantized("QLinearAveragePool", |call| run_dequantized(call, average)).attributes(&[
        attribute("auto_pad", Kind::String),
        attribute("ceil_mode", Kind::Int),
        attribute("channels_last", Kind::Int),
        attribute("count_include_pad", Kind::Int),
        attribute("kernel_shape", Kind::Ints),
        attribute("pads", Kind::Ints),
        attribute("strides", Kind::Ints),
    ]),
    quantized("QLinearGlobalAveragePool", |call| run_dequantized(call, global_average))
        .inputs(5, 5)
        .attributes(&[attribute("channels_last", Kind::Int)]),
    quantized("QLinearConcat", concat_quantized)
        // The first input is the output's scale.
        .types(F32)
        .inputs(5, VARIADIC)
        .attributes(&[attribute("axis", Kind::Int)]),
    quantized("QLinearWhere", select_quantized).types(BOOL).inputs(9, 9),
];

/// A row of the operator table. By default the inputs are a tensor (0), its scale (1) and zero
/// point (2), and the output's scale (3) and zero point (4).
const fn quantized(name: &'static str, run: OperatorFn) -> Operator {
    operator(name, run).microsoft().types(BYTES).inputs(4, 5).millifuel_per_write(1_000)
}

/// Fuel price of computing a lookup table for all 256 values of an 8-bit type.
const TABLE_MILLIFUEL: u64 = 2_000_000;
/// Fuel price of converting an element of an input that may be larger than the output.
const READ_MILLIFUEL: u64 = 200;

/// The scale and zero point of a quantised tensor, whose values are `(x - zero) · scale`.
#[derive(Clone, Copy, Debug)]
struct Quantization {
    scale: f32,
    zero: i32,
}

impl Quantization {
    /// Reads the scale from input `scale_at` and the optional zero point from the next input.
    fn new(call: &Call<'_>, scale_at: usize) -> Result<Self> {
        let scale = call.scalar(scale_at)?;
        let zero = match call.optional(scale_at + 1) {
            Some(zero) if zero.len() == 1 => cast(zero.clone(), Dtype::I32)?.elements::<i32>()?[0],
            Some(_) => return Err(trap("a zero point must have one element")),
            None => 0,
        };
        Ok(Self { scale, zero })
    }

    #[inline(always)]
    fn dequantize<T: Number>(self, element: T) -> f32 {
        (element.to_i64() - i64::from(self.zero)) as f32 * self.scale
    }

    /// Computes `round(value / scale) + zero`, clamped to the range of `T`.
    #[inline(always)]
    fn quantize<T: Number>(self, value: f32) -> T {
        // The conversion saturates, so the infinities give the minimum and maximum of `T`.
        let [low, high] = [f64::NEG_INFINITY, f64::INFINITY].map(|end| T::from_f64(end).to_i64());
        let rounded = nearest(value / self.scale).wrapping_add(self.zero);
        T::from_i64(i64::from(rounded).max(low).min(high))
    }
}

/// Applies `f` to the dequantised elements of two tensors (inputs 0 and 3). Each tensor is followed
/// by its scale and zero point; the output's scale and zero point are inputs 6 and 7.
fn combine(call: &mut Call<'_>, f: impl Fn(f32, f32) -> f32 + Copy) -> Result<Vec<Tensor>> {
    by_type!(call.input(0)?.data(), [I8 U8], left => combine_typed(call, left, f))
}

fn combine_typed<T: Number>(
    call: &Call<'_>,
    left: &[T],
    f: impl Fn(f32, f32) -> f32 + Copy,
) -> Result<Vec<Tensor>> {
    let right = call.input(3)?;
    let dims = [call.input(0)?.dims(), right.dims()];
    let out_dims = broadcast(dims[0], dims[1])?;
    let elements = call.reserve_output(&out_dims, T::DTYPE)?;
    let rows = charged_rows(call, &out_dims, dims)?;
    let from_left = Quantization::new(call, 1)?;
    let from_right = Quantization::new(call, 4)?;
    let to = Quantization::new(call, 6)?;
    let element = move |left: T, right: T| {
        to.quantize::<T>(f(from_left.dequantize(left), from_right.dequantize(right)))
    };
    let row = |out: &mut [T], left: &[T], right: &[T]| {
        vectorised_with(fill, (out, left, right, element));
    };
    let combined = zip(rows, elements, left, right.elements::<T>()?, &row);
    Ok(vec![Tensor::new(out_dims, combined)?])
}

/// Applies a function to the dequantised elements of the first input.
fn map_input(call: &mut Call<'_>, f: impl Fn(f32) -> f32) -> Result<Vec<Tensor>> {
    call.reserve_output(call.input(0)?.dims(), call.input(0)?.dtype())?;
    Ok(vec![map_by_table(call, 0, Quantization::new(call, 3)?, f)?])
}

/// Dequantises input `at` with the scale and zero point that follow it, applies `f`, and quantises
/// the results with `to`.
fn map_by_table(
    call: &Call<'_>,
    at: usize,
    to: Quantization,
    f: impl Fn(f32) -> f32,
) -> Result<Tensor> {
    let input = call.input(at)?;
    let from = Quantization::new(call, at + 1)?;
    call.charge(1, TABLE_MILLIFUEL)?;
    by_type!(input.data(), [I8 U8], elements => {
        let mapped = by_table(elements, |element| to.quantize(f(from.dequantize(element))));
        Tensor::new(input.dims(), mapped)
    })
}

/// Applies `f` to 8-bit elements through a lookup table of its results for all 256 values.
fn by_table<T: Number>(elements: &[T], f: impl Fn(T) -> T) -> Vec<T> {
    let table: Vec<T> = (0..256).map(|bits| f(T::from_i64(bits))).collect();
    let bits = |element: &T| usize::from(u8::from_i64(element.to_i64()));
    elements.iter().map(|element| table[bits(element)]).collect()
}

/// Runs a standard operator on the dequantised first input, and quantises its output.
fn run_dequantized(
    call: &mut Call<'_>,
    run: impl Fn(&mut Call<'_>) -> Result<Vec<Tensor>>,
) -> Result<Vec<Tensor>> {
    if call.flag("channels_last", false) {
        return Err(unsupported("channels_last"));
    }
    let from = Quantization::new(call, 1)?;
    let to = Quantization::new(call, 3)?;
    let input = call.take(0)?;
    call.reserve_scratch(input.len(), Dtype::F32)?;
    call.charge(input.len(), READ_MILLIFUEL)?;
    let values: Vec<f32> = by_type!(input.data(), [I8 U8], elements => {
        elements.iter().map(|element| from.dequantize(*element)).collect()
    });
    call.inputs[0] = Some(Tensor::new(input.dims(), values)?);
    let outputs = run(call)?;
    let output = outputs.first().ok_or_else(|| trap("the operator returned no output"))?;
    call.reserve_scratch(output.len(), input.dtype())?;
    let dims = output.dims();
    let values = output.elements::<f32>()?.iter();
    Ok(vec![match input.dtype() {
        Dtype::I8 => Tensor::new(dims, values.map(|value| to.quantize::<i8>(*value)).collect()),
        _ => Tensor::new(dims, values.map(|value| to.quantize::<u8>(*value)).collect()),
    }?])
}

/// Concatenates tensors. The inputs are the output's scale and zero point, then a triple of tensor,
/// scale and zero point for each tensor.
fn concat_quantized(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let to = Quantization::new(call, 0)?;
    if !(call.inputs.len() - 2).is_multiple_of(3) {
        return Err(trap("each input needs a scale and a zero point"));
    }
    let tensors = (2..call.inputs.len()).step_by(3).map(|at| {
        call.reserve_scratch(call.input(at)?.len(), Dtype::U8)?;
        map_by_table(call, at, to, |value| value).map(Some)
    });
    call.inputs = tensors.collect::<Result<_>>()?;
    concat(call)
}

/// Quantised `Where`. The inputs are the condition and two tensors (inputs 1 and 4), each followed
/// by its scale and zero point; the output's scale and zero point are inputs 7 and 8.
fn select_quantized(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let to = Quantization::new(call, 7)?;
    // `select` takes the tensors as its inputs 1 and 2.
    for (at, select_input) in [(1, 1), (4, 2)] {
        call.reserve_scratch(call.input(at)?.len(), Dtype::U8)?;
        call.charge(call.input(at)?.len(), READ_MILLIFUEL)?;
        let requantized = map_by_table(call, at, to, |value| value)?;
        call.inputs[select_input] = Some(requantized);
    }
    call.inputs.truncate(3);
    select(call)
}
