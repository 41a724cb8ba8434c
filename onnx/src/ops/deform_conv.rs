//! `DeformConv`: a convolution whose taps (kernel positions) are displaced by offsets that the model computes.
//!
//! A tap between elements is interpolated linearly along all axes; the mask is the first factor of the interpolation
//! weights, the terms are added in row-major order, and elements outside of the input are 0. The results are
//! multiplied by the filters as [`multiply`] defines it. The bias is added last.

use std::ops::Range;

use super::conv_transpose::add_bias;
use super::convolution::Sizes;
use super::product_cost::reserve_products;
use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::error::{Result, trap};
use crate::kernels::{Matrix, MatrixElement, multiply};
use crate::math::Real;
use crate::operator::{Kind, Operator, attribute, operator};
use crate::run::RANK_MAX;
use crate::shape::volume;
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

pub(super) const OPERATORS: &[Operator] = &[operator("DeformConv", |call| call.run_widened(run))
    .since(19)
    .inputs(3, 5)
    .attributes(&[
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
        let together = (BLOCK / sizes.steps).clamp(1, taps.windows);
        let count = sizes.dims[0].saturating_mul(sizes.groups);
        let count = count.saturating_mul(taps.windows.div_ceil(together));
        let product = [sizes.group.filters, sizes.steps, together];
        reserve_products(call, T::DTYPE, count, product)?;
        call.reserve_scratch(
            together.saturating_mul(sizes.steps + sizes.group.filters),
            T::DTYPE,
        )?;
        // A corner takes two 64-bit words: its index and its weight.
        call.reserve_scratch(taps.corners(together).saturating_mul(2), Dtype::I64)?;
        taps.convolve(call, elements, weights.elements()?, &mut out, together);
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
    /// Displacements along each axis: `[image, group, tap, axis, window]`.
    offsets: &'a [T],
    /// `[image, group, tap, window]`, or empty.
    mask: &'a [T],
    /// Number of channel groups with their own offsets.
    groups: usize,
    /// The number of taps and of windows.
    kernel: usize,
    windows: usize,
}

impl<'a, T: Real + MatrixElement> Taps<'a, T> {
    fn new(call: &'a Call<'_>, sizes: &'a Sizes) -> Result<Self> {
        let axes = sizes.window.axes.len();
        let groups = to_usize(call.int("offset_group").unwrap_or(1))?;
        let channels = sizes.groups * sizes.group.channels;
        if groups == 0 || !channels.is_multiple_of(groups) {
            return Err(trap(format!(
                "{channels} channels do not divide into {groups} groups of offsets"
            )));
        }
        let kernel = sizes.steps / sizes.group.channels;
        let all = groups.saturating_mul(kernel);
        let given = |at: usize, planes: usize| {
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
        let offsets = given(OFFSET, all.saturating_mul(axes))?;
        let mask = if call.optional(MASK).is_some() {
            given(MASK, all)?
        } else {
            &[]
        };
        let corners = (offsets.len() / axes).saturating_mul(1 << axes);
        call.charge(corners.saturating_mul(sizes.groups), FIND_MILLIFUEL)?;
        call.charge(corners.saturating_mul(channels / groups), READ_MILLIFUEL)?;
        Ok(Self {
            sizes,
            offsets,
            mask,
            groups,
            kernel,
            windows,
        })
    }

    /// The number of corners around all taps of this many windows.
    fn corners(&self, windows: usize) -> usize {
        let taps = self.kernel.saturating_mul(windows);
        taps.saturating_mul(1 << self.sizes.window.axes.len())
    }

    /// Convolves each group block by block: interpolates the input of some windows, then multiplies by the filters.
    fn convolve(
        &self,
        call: &Call<'_>,
        input: &[T],
        weights: &[T],
        out: &mut [T],
        together: usize,
    ) {
        let Sizes {
            group,
            groups,
            steps,
            ..
        } = *self.sizes;
        let plane = self.sizes.window.input_elements();
        let own = groups * group.channels / self.groups;
        let mut read = vec![T::default(); steps * together];
        let mut products = vec![T::default(); group.filters * together];
        let mut corners = Vec::with_capacity(self.corners(together));
        for (at, out) in out
            .chunks_exact_mut(group.filters * self.windows)
            .enumerate()
        {
            let (image, first) = (at / groups, at % groups * group.channels);
            let weights = &weights[at % groups * group.filters * steps..];
            let weights = Matrix::new(weights, group.filters, steps);
            for from in (0..self.windows).step_by(together) {
                let windows = from..self.windows.min(from + together);
                let read = &mut read[..steps * windows.len()];
                let channels = read.chunks_exact_mut(self.kernel * windows.len());
                for (channel, read) in (first..).zip(channels) {
                    if channel == first || channel % own == 0 {
                        self.find_corners([image, channel / own], windows.clone(), &mut corners);
                    }
                    let from = (image * groups * group.channels + channel) * plane;
                    gather(&input[from..from + plane], &corners, read);
                }
                let products = &mut products[..group.filters * windows.len()];
                let read = Matrix::new(read, steps, windows.len());
                multiply(weights, read, products, call.budget().threads());
                let rows = products.chunks_exact(windows.len());
                for (out, products) in out.chunks_exact_mut(self.windows).zip(rows) {
                    out[windows.clone()].copy_from_slice(products);
                }
            }
        }
    }

    /// Finds the corners around every tap of some windows.
    fn find_corners(
        &self,
        [image, group]: [usize; 2],
        windows: Range<usize>,
        corners: &mut Vec<Corner<T>>,
    ) {
        let axes = &self.sizes.window.axes;
        corners.clear();
        for tap in 0..self.kernel {
            let row = (image * self.groups + group) * self.kernel + tap;
            for window in windows.clone() {
                let mut sides = [Side::default(); AXES_MAX];
                let (mut tap, mut at) = (tap, window);
                for (number, axis) in axes.iter().enumerate().rev() {
                    let padded = at % axis.output * axis.stride + tap % axis.kernel * axis.dilation;
                    let offset = self.offsets[(row * axes.len() + number) * self.windows + window];
                    let coordinate = T::from_f64(padded as f64 - axis.before as f64) + offset;
                    sides[number] = Side::new(coordinate, axis.input);
                    (tap, at) = (tap / axis.kernel, at / axis.output);
                }
                let mask = self.mask.get(row * self.windows + window);
                let mask = mask.copied().unwrap_or(T::from_f64(1.0));
                corners.extend((0..1_usize << axes.len()).map(|corner| {
                    let start = (0, mask);
                    (0..axes.len()).fold(start, |(at, weight), number| {
                        // `corner` has one bit per axis: 0 selects the lower neighbour, 1 the upper one.
                        let side = corner >> (axes.len() - 1 - number) & 1;
                        match sides[number].indices[side] {
                            Some(index) if at != OUTSIDE => (
                                at * axes[number].input + index,
                                weight * sides[number].weights[side],
                            ),
                            _ => (OUTSIDE, weight),
                        }
                    })
                }));
            }
        }
    }
}

/// The most spatial axes that a tensor has.
const AXES_MAX: usize = RANK_MAX - 2;

/// The lower and upper neighbour of a coordinate on one axis (`None` if outside), and their interpolation weights.
#[derive(Clone, Copy, Default)]
struct Side<T> {
    indices: [Option<usize>; 2],
    weights: [T; 2],
}

impl<T: Real> Side<T> {
    fn new(at: T, length: usize) -> Self {
        let low = at.to_f64().floor();
        let rest = at - T::from_f64(low);
        let index = |at: f64| to_usize(at.to_i64()).ok().filter(|at| *at < length);
        // A NaN counts as outside.
        if !(low >= -1.0 && low < length as f64) {
            return Self::default();
        }
        Self {
            indices: [index(low), index(low + 1.0)],
            weights: [T::from_f64(1.0) - rest, rest],
        }
    }
}

/// Interpolates the value of each tap from its corners.
fn gather<T: Real>(channel: &[T], corners: &[Corner<T>], read: &mut [T]) {
    let each = corners.len() / read.len().max(1);
    for (read, corners) in read.iter_mut().zip(corners.chunks_exact(each.max(1))) {
        let values = corners.iter().map(|(at, weight)| match channel.get(*at) {
            Some(element) => *element * *weight,
            None => T::default(),
        });
        *read = values.fold(T::default(), T::plus);
    }
}
