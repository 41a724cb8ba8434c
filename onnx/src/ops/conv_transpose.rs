//! `ConvTranspose`: every element of the input, times the kernel, is added to the output.
//!
//! For each input position and tap (position in the kernel), the sum over the input channels is computed as
//! [`multiply`] defines it. An output element adds up these sums from 0, in row-major order of the input positions. The
//! bias is added last.

use std::ops::Range;

use super::product_cost::reserve_products;
use super::window::{Axis, Row, Window, kernel_of, lengths};
use crate::Tensor;
use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::error::{Result, trap, unsupported};
use crate::kernels::{Matrix, MatrixElement, multiply, vectorised};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::shape::volume;
use crate::tensor::by_type;

pub(super) const OPERATORS: &[Operator] =
    &[operator("ConvTranspose", |call| call.run_widened(run))
        .inputs(2, 3)
        .attributes(&[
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
    channels: [usize; 2],
    /// Elements of one channel of the input, the kernel and the output.
    input: usize,
    kernel: usize,
    output: usize,
    /// The windows of the corresponding convolution, whose input is the output here.
    window: Window,
    rows: Vec<Row>,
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
    let shape = Shape {
        channels: [
            weights.dims()[0] * weights.dims()[1] / dims[1],
            weights.dims()[1],
        ],
        input: volume(&window.output())?,
        kernel: volume(&weights.dims()[2..])?,
        output: volume(&dims[2..])?,
        rows: window.rows(call)?,
        window,
    };
    let added = elements
        .len()
        .saturating_mul(shape.channels[1].saturating_mul(shape.kernel));
    call.charge(added / shape.channels[0].max(1), ADD_MILLIFUEL)?;
    if added > 0 {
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
    let (input, weights) = (call.input(0)?.dims(), call.input(1)?.dims());
    let groups = to_usize(call.int("group").unwrap_or(1))?;
    match (input, weights) {
        ([batch, channels, spatial @ ..], [of_weights, outputs, ..])
            if channels == of_weights && groups > 0 && channels % groups == 0 =>
        {
            let window = window(call, spatial, kernel_of(call, weights)?)?;
            let output = window.axes.iter().map(|axis| axis.input);
            let planes = [*batch, outputs.saturating_mul(groups)];
            Ok((planes.into_iter().chain(output).collect(), window))
        }
        _ => Err(trap(format!(
            "an input of {input:?} does not fit weights of {weights:?} in {groups} groups"
        ))),
    }
}

/// Adds `bias[c]` to channel `c` of an output of shape `dims`, `[batch, channels, spatial…]`.
pub(super) fn add_bias<T: Number>(bias: &[T], dims: &[usize], out: &mut [T]) -> Result<()> {
    let channels = dims[1];
    if bias.len() != channels {
        return Err(trap(format!(
            "{} biases for {channels} channels",
            bias.len()
        )));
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
        let row = self.input / first.output;
        let products = self.channels[1] * self.kernel;
        [(BLOCK / (products * row)).clamp(1, first.output), row]
    }

    /// Charges for the products of an input with `input` elements and for adding them to the output, and reserves the
    /// memory for both.
    fn charge(&self, call: &Call<'_>, input: usize) -> Result<()> {
        let ([together, row], [channels, outputs]) = (self.block(), self.channels);
        let groups = input / (channels * self.input);
        let blocks = groups * self.window.axes[0].output.div_ceil(together);
        let sizes = [outputs * self.kernel, channels, together * row];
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
        let [channels, outputs] = self.channels;
        let products = outputs * self.kernel;
        let weights = weights.chunks_exact(channels * products).cycle();
        let input = input.chunks_exact(channels * self.input);
        let out = out.chunks_exact_mut(outputs * self.output);
        // Blocks are whole slices along the first spatial axis, so the block size does not affect the summation order.
        let [together, row] = self.block();
        call.reserve_scratch(products * row * together, T::DTYPE)?;
        let mut block = vec![T::default(); products * row * together];
        for ((input, weights), out) in input.zip(weights).zip(out) {
            let weights = Matrix::new(weights, channels, products).transposed();
            for from in (0..self.input).step_by(together * row) {
                let columns = (together * row).min(self.input - from);
                let input = Matrix {
                    columns,
                    ..Matrix::new(&input[from..], channels, self.input)
                };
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
        let lines: Vec<_> = (0..last.kernel)
            .rev()
            .map(|tap| (tap, last.windows(tap)))
            .collect();
        vectorised(
            #[inline(always)]
            || {
                for (channel, out) in out.chunks_exact_mut(self.output).enumerate() {
                    for row in rows {
                        let out = &mut out[row.input_row * last.input..][..last.input];
                        for (tap, windows) in &lines {
                            let first = row.window * last.output;
                            let from = positions.start.max(first + windows.start);
                            let end = positions.end.min(first + windows.end);
                            if from >= end {
                                continue;
                            }
                            let tap_of_all = channel * self.kernel + row.tap * last.kernel + tap;
                            let at = tap_of_all * positions.len() + from - positions.start;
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

    /// The entries of `rows` whose windows overlap these input positions. `length` is that of the input's last axis.
    fn rows_of(&self, positions: &Range<usize>, length: usize) -> &[Row] {
        let from = self
            .rows
            .partition_point(|row| (row.window + 1) * length <= positions.start);
        let end = self
            .rows
            .partition_point(|row| row.window * length < positions.end);
        &self.rows[from..end]
    }
}

#[inline(always)]
fn add<'a, T: MatrixElement>(products: &[T], sums: impl Iterator<Item = &'a mut T>) {
    for (sum, product) in sums.zip(products) {
        *sum = sum.plus(*product);
    }
}

/// The windows over the output, one for each position of the input. Output elements that no window covers are 0.
fn window(call: &Call<'_>, input: &[usize], kernel: &[usize]) -> Result<Window> {
    let rank = input.len();
    let mut window = Window::unpadded(call, input, kernel)?;
    let more = lengths(call, "output_padding", rank, 0)?;
    let wanted = match call.int_list("output_shape") {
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
        let steps = axis.input * axis.stride;
        let reach = (steps + axis.extent() + more[at]).saturating_sub(axis.stride);
        let length = match &wanted {
            Some(shape) => Some(shape[at]),
            None if auto_pad.starts_with("SAME") => Some(steps),
            None => None,
        };
        let (before, length) = match length {
            Some(length) => {
                let padding = reach.saturating_sub(length);
                // If the padding is odd, the standard puts the extra element at the start, except for SAME_UPPER.
                let less = padding / 2;
                (
                    if auto_pad == "SAME_UPPER" {
                        less
                    } else {
                        padding - less
                    },
                    length,
                )
            }
            None => {
                let length = reach.checked_sub(pads[at] + pads[at + rank]);
                (
                    pads[at],
                    length.ok_or_else(|| trap("pads are larger than the output"))?,
                )
            }
        };
        *axis = Axis {
            input: length,
            output: axis.input,
            before,
            ..*axis
        };
    }
    Ok(window)
}
