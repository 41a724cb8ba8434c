//! `DeformConv`: a convolution whose taps (kernel positions) are displaced by offsets that the model computes.
//!
//! A displaced tap is interpolated linearly from the surrounding input elements, its corners. A
//! corner's weight is the mask value times one factor per axis. Corners are added in row-major
//! order, and those outside of the input are 0. [`multiply`] then multiplies the interpolated
//! values by the filters. The bias is added last.

use std::ops::Range;

use super::conv::Sizes;
use super::conv_transpose::add_bias;
use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::error::{Result, trap};
use crate::kernels::{Matrix, MatrixElement, multiply};
use crate::math::Real;
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::linear_algebra::product_cost::reserve_products;
use crate::run::RANK_MAX;
use crate::shape::volume;
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] =
    &[operator("DeformConv", |call| call.run_widened(run)).since(19).inputs(3, 5).attributes(&[
        attribute("dilations", Kind::Ints),
        attribute("group", Kind::Int),
        attribute("kernel_shape", Kind::Ints),
        attribute("offset_group", Kind::Int),
        attribute("pads", Kind::Ints),
        attribute("strides", Kind::Ints),
    ])];

/// Positions of the inputs after the images and the weights.
const OFFSET: usize = 2;
const BIAS: usize = 3;
const MASK: usize = 4;

/// Prices of computing a corner's index and weight, and of reading a corner for one channel.
const FIND_MILLIFUEL: u64 = 15_000;
const READ_MILLIFUEL: u64 = 1_500;
/// Maximum number of interpolated elements buffered for one matrix product, unless a single window needs more.
const BLOCK: usize = 1 << 18;

fn run(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    by_type!(call.input(0)?.data(), [F32 F64], elements => convolve(call, elements))
}

fn convolve<T: Real + MatrixElement>(call: &Call<'_>, elements: &[T]) -> Result<Vec<Tensor>> {
    let weights = call.input(1)?;
    let sizes = Sizes::new(call, call.input(0)?.dims(), weights.dims())?;
    let mut out = vec![T::default(); call.reserve_output(&sizes.dims, T::DTYPE)?];
    let taps = Taps::<T>::new(call, &sizes)?;
    if !out.is_empty() {
        let block_windows = (BLOCK / sizes.steps).clamp(1, taps.windows);
        let product_count = sizes.dims[0]
            .saturating_mul(sizes.groups)
            .saturating_mul(taps.windows.div_ceil(block_windows));
        let product_sizes = [sizes.group.filters, sizes.steps, block_windows];
        reserve_products(call, T::DTYPE, product_count, product_sizes)?;
        call.reserve_scratch(
            block_windows.saturating_mul(sizes.steps + sizes.group.filters),
            T::DTYPE,
        )?;
        // A corner takes two 64-bit words: its index and its weight.
        call.reserve_scratch(taps.corners(block_windows).saturating_mul(2), Dtype::I64)?;
        taps.convolve(call, elements, weights.elements()?, &mut out, block_windows);
    }
    if call.optional(BIAS).is_some() {
        add_bias(call.elements(BIAS)?, &sizes.dims, &mut out)?;
    }
    Ok(vec![Tensor::new(sizes.dims, out)?])
}

/// One of the `2^axes` input elements around a displaced tap: its index in the channel, or [`OUTSIDE`], and its
/// interpolation weight.
type Corner<T> = (usize, T);
const OUTSIDE: usize = usize::MAX;

/// The displaced taps of all windows.
struct Taps<'a, T> {
    sizes: &'a Sizes,
    /// Displacements along each axis: `[image, offset group, tap, axis, window]`.
    offsets: &'a [T],
    /// A factor per tap, `[image, offset group, tap, window]`; empty if the node has no mask.
    mask: &'a [T],
    /// Number of channel groups with their own offsets.
    offset_groups: usize,
    /// The number of taps and of windows.
    kernel: usize,
    windows: usize,
}

impl<'a, T: Real + MatrixElement> Taps<'a, T> {
    /// Checks the shapes of the offsets and the mask, and charges for all interpolation. Finding
    /// the corners is charged once per `group`, as an upper bound: each group recomputes its own.
    fn new(call: &'a Call<'_>, sizes: &'a Sizes) -> Result<Self> {
        let axes = sizes.window.axes.len();
        let offset_groups = to_usize(call.int("offset_group").unwrap_or(1))?;
        let channels = sizes.groups * sizes.group.channels;
        if offset_groups == 0 || !channels.is_multiple_of(offset_groups) {
            return Err(trap(format!(
                "{channels} channels are not divisible by offset_group {offset_groups}"
            )));
        }
        let kernel = sizes.steps / sizes.group.channels;
        let total_taps = offset_groups.saturating_mul(kernel);
        let checked_input = |at: usize, planes: usize| {
            let input = call.input(at)?;
            let dims = [&[sizes.dims[0], planes], &sizes.dims[2..]].concat();
            if input.dims() != dims {
                return Err(trap(format!(
                    "input {at} has the shape {:?}, not {dims:?}",
                    input.dims()
                )));
            }
            input.elements::<T>()
        };
        let windows = volume(&sizes.dims[2..])?;
        let offsets = checked_input(OFFSET, total_taps.saturating_mul(axes))?;
        let mask =
            if call.optional(MASK).is_some() { checked_input(MASK, total_taps)? } else { &[] };
        let corners = (offsets.len() / axes).saturating_mul(1 << axes);
        call.charge(corners.saturating_mul(sizes.groups), FIND_MILLIFUEL)?;
        call.charge(corners.saturating_mul(channels / offset_groups), READ_MILLIFUEL)?;
        Ok(Self { sizes, offsets, mask, offset_groups, kernel, windows })
    }

    /// The number of corners around all taps of this many windows.
    fn corners(&self, windows: usize) -> usize {
        let taps = self.kernel.saturating_mul(windows);
        taps.saturating_mul(1 << self.sizes.window.axes.len())
    }

    /// Convolves each group, `block_windows` windows at a time: interpolates their input, then
    /// multiplies it by the filters.
    fn convolve(
        &self,
        call: &Call<'_>,
        input: &[T],
        weights: &[T],
        out: &mut [T],
        block_windows: usize,
    ) {
        let Sizes { group, groups, steps, .. } = *self.sizes;
        let plane = self.sizes.window.input_elements();
        let channels_per_offset_group = groups * group.channels / self.offset_groups;
        let mut samples = vec![T::default(); steps * block_windows];
        let mut products = vec![T::default(); group.filters * block_windows];
        let mut corners = Vec::with_capacity(self.corners(block_windows));
        for (at, out) in out.chunks_exact_mut(group.filters * self.windows).enumerate() {
            let image = at / groups;
            let first_channel = at % groups * group.channels;
            let weights = &weights[at % groups * group.filters * steps..];
            let weights = Matrix::new(weights, group.filters, steps);
            for from in (0..self.windows).step_by(block_windows) {
                let windows = from..self.windows.min(from + block_windows);
                let samples = &mut samples[..steps * windows.len()];
                let channels = samples.chunks_exact_mut(self.kernel * windows.len());
                for (channel, samples) in (first_channel..).zip(channels) {
                    // The channels of an offset group share their corners.
                    if channel == first_channel || channel % channels_per_offset_group == 0 {
                        let offset_group = channel / channels_per_offset_group;
                        self.find_corners([image, offset_group], windows.clone(), &mut corners);
                    }
                    let start = (image * groups * group.channels + channel) * plane;
                    interpolate(&input[start..start + plane], &corners, samples);
                }
                let products = &mut products[..group.filters * windows.len()];
                let samples = Matrix::new(samples, steps, windows.len());
                multiply(weights, samples, products, call.budget().threads());
                let rows = products.chunks_exact(windows.len());
                for (out, products) in out.chunks_exact_mut(self.windows).zip(rows) {
                    out[windows.clone()].copy_from_slice(products);
                }
            }
        }
    }

    /// Fills `corners` for every tap of `windows`, in the order `[tap, window, corner]`.
    fn find_corners(
        &self,
        [image, offset_group]: [usize; 2],
        windows: Range<usize>,
        corners: &mut Vec<Corner<T>>,
    ) {
        let axes = &self.sizes.window.axes;
        corners.clear();
        for tap in 0..self.kernel {
            let row = (image * self.offset_groups + offset_group) * self.kernel + tap;
            for window in windows.clone() {
                let mut neighbours = [Neighbours::default(); AXES_MAX];
                // Split the row-major indices of the tap and the window into one index per axis.
                let mut tap = tap;
                let mut at = window;
                for (axis_index, axis) in axes.iter().enumerate().rev() {
                    let padded = at % axis.output * axis.stride + tap % axis.kernel * axis.dilation;
                    let offset =
                        self.offsets[(row * axes.len() + axis_index) * self.windows + window];
                    let coordinate = T::from_f64(padded as f64 - axis.before as f64) + offset;
                    neighbours[axis_index] = Neighbours::new(coordinate, axis.input);
                    tap /= axis.kernel;
                    at /= axis.output;
                }
                let mask =
                    self.mask.get(row * self.windows + window).copied().unwrap_or(T::from_f64(1.0));
                corners.extend((0..1_usize << axes.len()).map(|corner| {
                    let start = (0, mask);
                    (0..axes.len()).fold(start, |(at, weight), axis_index| {
                        // `corner` has one bit per axis: 0 selects the lower neighbour, 1 the upper one.
                        let side = corner >> (axes.len() - 1 - axis_index) & 1;
                        match neighbours[axis_index].indices[side] {
                            Some(index) if at != OUTSIDE => (
                                at * axes[axis_index].input + index,
                                weight * neighbours[axis_index].weights[side],
                            ),
                            _ => (OUTSIDE, weight),
                        }
                    })
                }));
            }
        }
    }
}

/// Maximum number of spatial axes: all axes but batch and channel.
const AXES_MAX: usize = RANK_MAX - 2;

/// The lower and upper neighbour of a coordinate on one axis (`None` if outside), and their interpolation weights.
#[derive(Clone, Copy, Default)]
struct Neighbours<T> {
    indices: [Option<usize>; 2],
    weights: [T; 2],
}

impl<T: Real> Neighbours<T> {
    fn new(coordinate: T, length: usize) -> Self {
        let low = coordinate.to_f64().floor();
        let fraction = coordinate - T::from_f64(low);
        let index = |at: f64| to_usize(at.to_i64()).ok().filter(|at| *at < length);
        // A NaN counts as outside.
        if !(low >= -1.0 && low < length as f64) {
            return Self::default();
        }
        Self {
            indices: [index(low), index(low + 1.0)],
            weights: [T::from_f64(1.0) - fraction, fraction],
        }
    }
}

/// Interpolates the value of each tap from its corners.
fn interpolate<T: Real>(channel: &[T], corners: &[Corner<T>], samples: &mut [T]) {
    let corners_per_tap = corners.len() / samples.len().max(1);
    for (sample, corners) in samples.iter_mut().zip(corners.chunks_exact(corners_per_tap.max(1))) {
        let values = corners.iter().map(|(at, weight)| match channel.get(*at) {
            Some(element) => *element * *weight,
            None => T::default(),
        });
        *sample = values.fold(T::default(), T::plus);
    }
}
