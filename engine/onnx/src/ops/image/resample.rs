//! The linear and cubic modes of `Resize`: each element of the output is a weighted sum of adjacent
//! input elements.
//!
//! Axes are resampled one at a time in ascending order of scale, which keeps intermediate tensors
//! small. If two scales are equal, the later axis comes first. The terms of each sum are added in
//! ascending order of input index. Changing either order would change the rounding of results.

use std::borrow::Cow;

use super::interpolate::{Filter, Interpolation, interpolated};
use super::resize_axes::Axis;
use crate::call::Call;
use crate::convert::Number;
use crate::error::Result;
use crate::kernels::{sum, vectorised};
use crate::shape::{Lines, volume};
use crate::{Dtype, Tensor};

/// Prices of one multiply-add in a long row, which is vectorised, and in a short one. A row is the
/// elements of the axes after the resampled one.
const LONG_ROW_MILLIFUEL: u64 = 150;
const SHORT_ROW_MILLIFUEL: u64 = 700;
/// The minimum number of elements of a long row.
const LONG_ROW_MIN: usize = 8;
/// Price of computing a weight.
const WEIGHT_MILLIFUEL: u64 = 10_000;

/// One term of every weighted sum along an axis: for each output element the input index and the weight.
struct Tap<T> {
    indices: Vec<usize>,
    weights: Vec<T>,
}

/// Computes the taps of one axis: one for each input element that the filter covers around the
/// input coordinate of an output element.
fn taps<T: Number>(call: &Call<'_>, axis: &Axis, filter: Filter) -> Result<Vec<Tap<T>>> {
    let antialias = call.flag("antialias", false);
    let exclude_outside = call.flag("exclude_outside", false);
    // When shrinking, a stretched filter covers all elements that are merged into one.
    let stretch = if antialias { axis.scale.factor().min(1.0) } else { 1.0 };
    let reach = (f64::from(filter.reach()) / stretch).ceil();
    let count = usize::try_from(u64::from_f64(2.0 * reach)).unwrap_or(usize::MAX);
    let weight_count = axis.to.saturating_mul(count);
    call.reserve_scratch(weight_count, Dtype::I64)?;
    call.reserve_scratch(weight_count, T::DTYPE)?;
    // Per tap: the struct, a minimum allocation of 32 bytes for each of its vectors, and its entry in `weights`.
    let bytes_per_tap = size_of::<Tap<T>>() + 2 * 32 + size_of::<f64>();
    call.reserve_scratch(count.saturating_mul(bytes_per_tap), Dtype::U8)?;
    call.charge(weight_count, WEIGHT_MILLIFUEL)?;
    let last = axis.from as f64 - 1.0;
    let mut taps = Vec::new();
    taps.resize_with(count, || Tap {
        indices: Vec::with_capacity(axis.to),
        weights: Vec::with_capacity(axis.to),
    });
    let mut weights = vec![0.0; count];
    for index in 0..axis.to {
        let centre = axis.input_coordinate(index);
        let first = centre.floor() - reach + 1.0;
        for (at, (weight, tap)) in weights.iter_mut().zip(&mut taps).enumerate() {
            let neighbour = first + at as f64;
            let included = !exclude_outside || (0.0..=last).contains(&neighbour);
            *weight = if included { filter.weight((neighbour - centre) * stretch) } else { 0.0 };
            // Beyond its ends, the axis is extended with its first and last element.
            let clamped = u64::from_f64(neighbour.min(last));
            tap.indices.push(usize::try_from(clamped).unwrap_or(0));
        }
        // A stretched or truncated filter no longer sums to 1, so its weights are normalised.
        let total = match antialias || exclude_outside {
            true => sum(weights.iter().copied()),
            false => 1.0,
        };
        // Avoids dividing by 0 when all neighbours are excluded.
        let total = if total == 0.0 { 1.0 } else { total };
        for (weight, tap) in weights.iter().zip(&mut taps) {
            tap.weights.push(T::from_f64(weight / total));
        }
    }
    Ok(taps)
}

/// The resampling of a tensor of the shape `dims`, with one pass for each of `axes`, in order.
struct Passes<'a> {
    call: &'a Call<'a>,
    dims: &'a [usize],
    axes: Vec<Axis>,
    filter: Filter,
}

/// Resamples `axes` of `input`, which gives a tensor of the shape `dims`.
pub(crate) fn resampled(
    call: &Call<'_>,
    input: &Tensor,
    dims: &[usize],
    mut axes: Vec<Axis>,
    filter: Filter,
) -> Result<Tensor> {
    axes.sort_by(|one, other| {
        let [first, second] = [one, other].map(|axis| axis.scale.factor());
        first.total_cmp(&second).then(other.at.cmp(&one.at))
    });
    let passes = Passes { call, dims: input.dims(), axes, filter };
    interpolated(call, input, dims, &passes)
}

impl Interpolation for Passes<'_> {
    fn apply<T: Number>(&self, elements: &[T]) -> Result<Vec<T>> {
        let call = self.call;
        let mut dims = self.dims.to_vec();
        let mut elements = Cow::Borrowed(elements);
        for (pass, axis) in self.axes.iter().enumerate() {
            let taps = taps(call, axis, self.filter)?;
            let lines = Lines::along(&dims, axis.at);
            dims[axis.at] = axis.to;
            let count = volume(&dims)?;
            if pass + 1 < self.axes.len() {
                call.reserve_scratch(count, T::DTYPE)?;
            }
            let price =
                if lines.inner < LONG_ROW_MIN { SHORT_ROW_MILLIFUEL } else { LONG_ROW_MILLIFUEL };
            call.charge(count.saturating_mul(taps.len()), price)?;
            elements = Cow::Owned(sums(&elements, lines, axis.to, &taps));
        }
        Ok(elements.into_owned())
    }
}

/// Computes the weighted sums along one axis, whose new length is `to`.
fn sums<T: Number>(elements: &[T], lines: Lines, to: usize, taps: &[Tap<T>]) -> Vec<T> {
    let Lines { outer, length, inner } = lines;
    let mut out = vec![T::default(); outer * to * inner];
    let blocks = elements.chunks_exact(length * inner);
    for (from, out) in blocks.zip(out.chunks_exact_mut(to * inner)) {
        vectorised(
            #[inline(always)]
            || match inner {
                1 => sums_of_elements(from, out, taps),
                _ => sums_of_rows(from, out, inner, taps),
            },
        );
    }
    out
}

/// Adds the weighted input elements to `out`, for an axis whose rows have one element.
#[inline(always)]
fn sums_of_elements<T: Number>(from: &[T], out: &mut [T], taps: &[Tap<T>]) {
    for tap in taps {
        for ((sum, index), weight) in out.iter_mut().zip(&tap.indices).zip(&tap.weights) {
            *sum = sum.plus(from[*index].times(*weight));
        }
    }
}

/// Adds the weighted input rows of `inner` elements to the rows of `out`.
#[inline(always)]
fn sums_of_rows<T: Number>(from: &[T], out: &mut [T], inner: usize, taps: &[Tap<T>]) {
    for (at, out) in out.chunks_exact_mut(inner).enumerate() {
        for tap in taps {
            let row = &from[tap.indices[at] * inner..][..inner];
            let weight = tap.weights[at];
            for (sum, element) in out.iter_mut().zip(row) {
                *sum = sum.plus(element.times(weight));
            }
        }
    }
}
