//! `ConvTranspose`: every element of the input, times the kernel, is added to the output.
//!
//! For each input position and tap (position in the kernel), [`multiply`] computes the sum over the
//! input channels; the code calls these elements of the matrix product "products". They are then
//! added to the output, which starts at 0, in row-major order of the input positions. The bias is
//! added last.

use std::ops::Range;

use super::window::{Axis, TapRow, Window, kernel_of, lengths};
use crate::Tensor;
use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::error::{Result, trap, unsupported};
use crate::kernels::{Matrix, MatrixElement, multiply, vectorised};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::linear_algebra::product_cost::reserve_products;
use crate::shape::volume;
use crate::tensor::by_type;

pub(crate) const OPERATORS: &[Operator] =
    &[operator("ConvTranspose", |call| call.run_widened(run)).inputs(2, 3).attributes(&[
        attribute("auto_pad", Kind::String),
        attribute("dilations", Kind::Ints),
        attribute("group", Kind::Int),
        attribute("kernel_shape", Kind::Ints),
        attribute("output_padding", Kind::Ints),
        attribute("output_shape", Kind::Ints),
        attribute("pads", Kind::Ints),
        attribute("strides", Kind::Ints),
    ])];

/// Price of adding a product to the output.
const ADD_MILLIFUEL: u64 = 500;
/// Fixed price per tap, output channel and input row (along the last axis) that is added to the output.
const ROW_MILLIFUEL: u64 = 10_000;
/// Maximum number of products buffered before they are added to the output, unless one slice of the input along its
/// first spatial axis needs more.
const BLOCK: usize = 1 << 18;

/// The sizes of a transposed convolution.
struct Shape {
    /// Input and output channels of each group.
    in_channels: usize,
    out_channels: usize,
    /// Elements of one channel of the input, the kernel and the output.
    input: usize,
    kernel: usize,
    output: usize,
    /// The windows of the corresponding convolution, whose input is the output here. So an
    /// [`Axis`]'s `input` is a length of this operator's output, and its `output` one of the input.
    window: Window,
    /// [`Window::rows`] of `window`: a [`TapRow`]'s `window` is a row of this operator's input, and
    /// its `input_row` a row of the output.
    rows: Vec<TapRow>,
}

fn run(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    by_type!(call.input(0)?.data(), [F32 F64], elements => transposed(call, elements))
}

fn transposed<T: MatrixElement>(call: &Call<'_>, elements: &[T]) -> Result<Vec<Tensor>> {
    let (dims, window) = sizes(call)?;
    let mut out = vec![T::default(); call.reserve_output(&dims, T::DTYPE)?];
    if out.is_empty() {
        return Ok(vec![Tensor::new(dims, out)?]);
    }
    let weights = call.input(1)?;
    // The weights have the shape `[input channels, output channels per group, kernel…]`.
    let shape = Shape {
        in_channels: weights.dims()[0] * weights.dims()[1] / dims[1],
        out_channels: weights.dims()[1],
        input: volume(&window.output())?,
        kernel: volume(&weights.dims()[2..])?,
        output: volume(&dims[2..])?,
        rows: window.rows(call)?,
        window,
    };
    let multiplications =
        elements.len().saturating_mul(shape.out_channels.saturating_mul(shape.kernel));
    call.charge(multiplications / shape.in_channels.max(1), ADD_MILLIFUEL)?;
    if multiplications > 0 {
        shape.charge(call, elements.len())?;
        shape.add(call, elements, weights.elements()?, &mut out)?;
    }
    if call.optional(2).is_some() {
        add_bias(call.elements(2)?, &dims, &mut out)?;
    }
    Ok(vec![Tensor::new(dims, out)?])
}

/// The dimensions of the output, and the windows over it.
fn sizes(call: &Call<'_>) -> Result<(Vec<usize>, Window)> {
    let input = call.input(0)?.dims();
    let weights = call.input(1)?.dims();
    let groups = to_usize(call.int("group").unwrap_or(1))?;
    match (input, weights) {
        ([batch, channels, spatial @ ..], [weight_channels, outputs, ..])
            if channels == weight_channels && groups > 0 && channels % groups == 0 =>
        {
            let window = window(call, spatial, kernel_of(call, weights)?)?;
            let output = window.axes.iter().map(|axis| axis.input);
            let leading_dims = [*batch, outputs.saturating_mul(groups)];
            Ok((leading_dims.into_iter().chain(output).collect(), window))
        }
        _ => Err(trap(format!(
            "input shape {input:?} does not match weights {weights:?} with group={groups}"
        ))),
    }
}

/// Adds `bias[c]` to channel `c` of an output of shape `dims`, `[batch, channels, spatial…]`.
pub(crate) fn add_bias<T: Number>(bias: &[T], dims: &[usize], out: &mut [T]) -> Result<()> {
    let channels = dims[1];
    if bias.len() != channels {
        return Err(trap(format!("the bias has {} elements, expected {channels}", bias.len())));
    }
    let plane = dims[2..].iter().product::<usize>().max(1);
    for (plane, bias) in out.chunks_exact_mut(plane).zip(bias.iter().cycle()) {
        vectorised(
            #[inline(always)]
            || plane.iter_mut().for_each(|sum| *sum = sum.plus(*bias)),
        );
    }
    Ok(())
}

impl Shape {
    /// The size of a block of the input: `[slices along the first spatial axis, positions per slice]`.
    fn block(&self) -> [usize; 2] {
        let first = &self.window.axes[0];
        let slice_length = self.input / first.output;
        let products_per_position = self.out_channels * self.kernel;
        [(BLOCK / (products_per_position * slice_length)).clamp(1, first.output), slice_length]
    }

    /// Charges for the matrix products and for the rows that `scatter` visits, and reserves their
    /// working memory. The caller charges `ADD_MILLIFUEL`; `add` reserves the buffer of products.
    fn charge(&self, call: &Call<'_>, input_elements: usize) -> Result<()> {
        let [slices, slice_length] = self.block();
        let channels = self.in_channels;
        let outputs = self.out_channels;
        // The number of groups, counted over all images of the batch.
        let groups = input_elements / (channels * self.input);
        let blocks = groups * self.window.axes[0].output.div_ceil(slices);
        let sizes = [outputs * self.kernel, channels, slices * slice_length];
        reserve_products(call, call.input(0)?.dtype(), blocks, sizes)?;
        let last = self.window.axes[self.window.axes.len() - 1];
        // `scatter` lists each tap of the last axis with its range of windows.
        call.reserve_list::<(Range<usize>, usize)>(last.kernel)?;
        let rows = self.rows.len().saturating_mul(last.kernel);
        let rows = groups.saturating_mul(outputs).saturating_mul(rows);
        call.charge(rows, ROW_MILLIFUEL)
    }

    /// Adds the kernel times each element of the input to the output.
    fn add<T: MatrixElement>(
        &self,
        call: &Call<'_>,
        input: &[T],
        weights: &[T],
        out: &mut [T],
    ) -> Result<()> {
        let channels = self.in_channels;
        let outputs = self.out_channels;
        let products = outputs * self.kernel;
        let weights = weights.chunks_exact(channels * products).cycle();
        let input = input.chunks_exact(channels * self.input);
        let out = out.chunks_exact_mut(outputs * self.output);
        // Blocks are whole slices along the first spatial axis, so the block size does not affect the summation order.
        let [slices, slice_length] = self.block();
        call.reserve_scratch(products * slice_length * slices, T::DTYPE)?;
        let mut block = vec![T::default(); products * slice_length * slices];
        for ((input, weights), out) in input.zip(weights).zip(out) {
            let weights = Matrix::new(weights, channels, products).transposed();
            for from in (0..self.input).step_by(slices * slice_length) {
                let columns = (slices * slice_length).min(self.input - from);
                let input = Matrix { columns, ..Matrix::new(&input[from..], channels, self.input) };
                let block = &mut block[..products * columns];
                multiply(weights, input, block, call.budget().threads());
                self.scatter(block, from..from + columns, out);
            }
        }
        Ok(())
    }

    /// Adds products `[output channel, tap, position in the input]` to the output.
    fn scatter<T: MatrixElement>(&self, products: &[T], positions: Range<usize>, out: &mut [T]) {
        let last = self.window.axes[self.window.axes.len() - 1];
        let rows = self.rows_of(&positions, last.output);
        // Descending taps make each output element receive its terms in ascending input order.
        let last_axis_taps: Vec<_> =
            (0..last.kernel).rev().map(|tap| (tap, last.windows(tap))).collect();
        vectorised(
            #[inline(always)]
            || {
                for (channel, out) in out.chunks_exact_mut(self.output).enumerate() {
                    for row in rows {
                        let out = &mut out[row.input_row * last.input..][..last.input];
                        for (tap, windows) in &last_axis_taps {
                            let first = row.window * last.output;
                            let from = positions.start.max(first + windows.start);
                            let end = positions.end.min(first + windows.end);
                            if from >= end {
                                continue;
                            }
                            let product_row = channel * self.kernel + row.tap * last.kernel + tap;
                            let at = product_row * positions.len() + from - positions.start;
                            let products = &products[at..][..end - from];
                            let to =
                                (from - first) * last.stride + tap * last.dilation - last.before;
                            match last.stride {
                                1 => add(products, out[to..].iter_mut()),
                                stride => add(products, out[to..].iter_mut().step_by(stride)),
                            }
                        }
                    }
                }
            },
        );
    }

    /// The entries of `rows` whose `window` overlaps `positions`, a block of the input. `length`
    /// is the length of the input's last axis. `rows` is sorted only along the first spatial axis,
    /// which suffices for the binary search because a block consists of whole slices of that axis.
    fn rows_of(&self, positions: &Range<usize>, length: usize) -> &[TapRow] {
        let from = self.rows.partition_point(|row| (row.window + 1) * length <= positions.start);
        let end = self.rows.partition_point(|row| row.window * length < positions.end);
        &self.rows[from..end]
    }
}

#[inline(always)]
fn add<'a, T: MatrixElement>(products: &[T], sums: impl Iterator<Item = &'a mut T>) {
    for (sum, product) in sums.zip(products) {
        *sum = sum.plus(*product);
    }
}

/// Builds the windows over the output, one for each position of the input. Output elements that
/// no window covers get only the bias.
fn window(call: &Call<'_>, input: &[usize], kernel: &[usize]) -> Result<Window> {
    let rank = input.len();
    let mut window = Window::unpadded(call, input, kernel)?;
    let output_padding = lengths(call, "output_padding", rank, 0)?;
    let output_shape = match call.int_list("output_shape") {
        Some(shape) if !shape.is_empty() => Some(lengths(call, "output_shape", rank, 0)?),
        _ => None,
    };
    let auto_pad = call.text("auto_pad").unwrap_or("NOTSET");
    let pads = match auto_pad {
        "NOTSET" => lengths(call, "pads", 2 * rank, 0)?,
        "VALID" | "SAME_UPPER" | "SAME_LOWER" => vec![0; 2 * rank],
        other => return Err(unsupported(format!("auto_pad {other:?}"))),
    };
    for (at, axis) in window.axes.iter_mut().enumerate() {
        let scaled_length = axis.input * axis.stride;
        // The output length before any padding is removed.
        let full_length =
            (scaled_length + axis.extent() + output_padding[at]).saturating_sub(axis.stride);
        let length = match &output_shape {
            Some(shape) => Some(shape[at]),
            None if auto_pad.starts_with("SAME") => Some(scaled_length),
            None => None,
        };
        let (before, length) = match length {
            Some(length) => {
                let padding = full_length.saturating_sub(length);
                // If the padding is odd, the standard puts the extra element at the start, except for SAME_UPPER.
                let half = padding / 2;
                (if auto_pad == "SAME_UPPER" { half } else { padding - half }, length)
            }
            None => {
                let length = full_length.checked_sub(pads[at] + pads[at + rank]);
                (pads[at], length.ok_or_else(|| trap("pads are larger than the output"))?)
            }
        };
        *axis = Axis { input: length, output: axis.input, before, ..*axis };
    }
    Ok(window)
}
