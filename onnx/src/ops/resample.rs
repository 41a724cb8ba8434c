//! Linear and cubic interpolation: each element of the output is a weighted sum of adjacent input elements.
//!
//! Axes are resampled one at a time in ascending order of scale; of equal scales, the later axis comes first. The
//! products of a sum are added in ascending order of index.

use std::borrow::Cow;

use crate::call::Call;
use crate::convert::Number;
use crate::error::Result;
use crate::kernels::{sum, vectorised};
use crate::ops::interpolate::{Filter, Interpolation, interpolated};
use crate::ops::resize_axes::Axis;
use crate::shape::{Lines, volume};
use crate::{Dtype, Tensor};

/// Prices of one multiply-add: if the axes after the resampled one hold at least 8 elements, and otherwise.
const NEAR_MILLIFUEL: u64 = 150;
const FAR_MILLIFUEL: u64 = 700;
/// Price of computing a weight.
const WEIGHT_MILLIFUEL: u64 = 10_000;

/// One term of every weighted sum along an axis: for each output element the input index and the weight.
struct Tap<T> {
    indices: Vec<usize>,
    weights: Vec<T>,
}

fn taps<T: Number>(call: &Call<'_>, axis: &Axis, filter: Filter) -> Result<Vec<Tap<T>>> {
    let smooth = call.flag("antialias", false);
    let inside_only = call.flag("exclude_outside", false);
    // When shrinking, a stretched filter covers all elements that are merged into one.
    let stretch = if smooth {
        axis.scale.factor().min(1.0)
    } else {
        1.0
    };
    let reach = (f64::from(filter.reach()) / stretch).ceil();
    let count = usize::try_from(u64::from_f64(2.0 * reach)).unwrap_or(usize::MAX);
    let all = axis.to.saturating_mul(count);
    call.reserve_scratch(all, Dtype::I64)?;
    call.reserve_scratch(all, T::DTYPE)?;
    // Per tap: the struct, a minimum allocation of 32 bytes for each of its vectors, and its entry in `weights`.
    let each = size_of::<Tap<T>>() + 2 * 32 + size_of::<f64>();
    call.reserve_scratch(count.saturating_mul(each), Dtype::U8)?;
    call.charge(all, WEIGHT_MILLIFUEL)?;
    let last = axis.from as f64 - 1.0;
    let mut taps = Vec::new();
    taps.resize_with(count, || Tap {
        indices: Vec::with_capacity(axis.to),
        weights: Vec::with_capacity(axis.to),
    });
    let mut weights = vec![0.0; count];
    for index in 0..axis.to {
        let origin = axis.origin(index);
        let first = origin.floor() - reach + 1.0;
        for (at, (weight, tap)) in weights.iter_mut().zip(&mut taps).enumerate() {
            let neighbour = first + at as f64;
            let counts = !inside_only || (0.0..=last).contains(&neighbour);
            *weight = if counts {
                filter.weight((neighbour - origin) * stretch)
            } else {
                0.0
            };
            // Beyond its ends, the axis is extended with its first and last element.
            let index = u64::from_f64(neighbour.min(last));
            tap.indices.push(usize::try_from(index).unwrap_or(0));
        }
        let whole = match smooth || inside_only {
            true => sum(weights.iter().copied()),
            false => 1.0,
        };
        // If the sum is 0, so are all weights.
        let whole = if whole == 0.0 { 1.0 } else { whole };
        for (weight, tap) in weights.iter().zip(&mut taps) {
            tap.weights.push(T::from_f64(weight / whole));
        }
    }
    Ok(taps)
}

/// The axes of a tensor that are resampled.
struct Passes<'a> {
    call: &'a Call<'a>,
    dims: &'a [usize],
    axes: Vec<Axis>,
    filter: Filter,
}

/// Resamples these axes of a tensor.
pub(super) fn resampled(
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
    let passes = Passes {
        call,
        dims: input.dims(),
        axes,
        filter,
    };
    interpolated(call, input, dims, &passes)
}

impl Interpolation for Passes<'_> {
    fn apply<T: Number>(&self, elements: &[T]) -> Result<Vec<T>> {
        let (call, mut dims, mut elements) =
            (self.call, self.dims.to_vec(), Cow::Borrowed(elements));
        for (pass, axis) in self.axes.iter().enumerate() {
            let taps = taps(call, axis, self.filter)?;
            let lines = Lines::along(&dims, axis.at);
            dims[axis.at] = axis.to;
            let count = volume(&dims)?;
            if pass + 1 < self.axes.len() {
                call.reserve_scratch(count, T::DTYPE)?;
            }
            let price = if lines.inner < 8 {
                FAR_MILLIFUEL
            } else {
                NEAR_MILLIFUEL
            };
            call.charge(count.saturating_mul(taps.len()), price)?;
            elements = Cow::Owned(sums(&elements, lines, axis.to, &taps));
        }
        Ok(elements.into_owned())
    }
}

/// Computes the weighted sums along one axis, whose new length is `to`.
fn sums<T: Number>(elements: &[T], lines: Lines, to: usize, taps: &[Tap<T>]) -> Vec<T> {
    let Lines {
        outer,
        length,
        inner,
    } = lines;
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

#[inline(always)]
fn sums_of_elements<T: Number>(from: &[T], out: &mut [T], taps: &[Tap<T>]) {
    for tap in taps {
        for ((sum, index), weight) in out.iter_mut().zip(&tap.indices).zip(&tap.weights) {
            *sum = sum.plus(from[*index].times(*weight));
        }
    }
}

#[inline(always)]
fn sums_of_rows<T: Number>(from: &[T], out: &mut [T], inner: usize, taps: &[Tap<T>]) {
    for (at, out) in out.chunks_exact_mut(inner).enumerate() {
        for tap in taps {
            let (row, weight) = (&from[tap.indices[at] * inner..][..inner], tap.weights[at]);
            for (sum, element) in out.iter_mut().zip(row) {
                *sum = sum.plus(element.times(weight));
            }
        }
    }
}
