//! Sliding-window reduction for the pooling operators in `pool`.
//!
//! Windows are reduced in one pass per spatial axis, so a `k × k` window takes `2k` operations
//! instead of `k²`. The loops are vectorised across adjacent windows. A tap is a position in the
//! kernel; a plane is one channel of one image.

use std::iter::StepBy;
use std::ops::Range;

use crate::Dtype;
use crate::call::Call;
use crate::convert::Number;
use crate::error::Result;
use crate::kernels::vectorised;
use crate::ops::convolution::window::{Axis, Window};
use crate::shape::volume;

/// Price of combining two elements, or of reading one.
const STEP_MILLIFUEL: u64 = 150;
/// Fixed price per pair of rows that is combined, on top of the price per element.
const ROW_MILLIFUEL: u64 = 3_000;

/// Reduces every window of `elements`, which have the shape of the first input,
/// `[batch, channel, spatial…]`.
///
/// Along the first spatial axis `f` folds the elements in ascending order, beginning with `start`; the results
/// are folded along the next axis in the same way. Padding is skipped.
pub(crate) fn fold_windows<T: Number>(
    call: &Call<'_>,
    window: &Window,
    elements: &[T],
    start: T,
    f: impl Fn(T, T) -> T + Copy,
) -> Result<Vec<T>> {
    let input = call.input(0)?.dims();
    let planes = volume(&input[..2])?;
    let mut dims = [&[planes], &input[2..]].concat();
    // The product can overflow only if there are no planes, and then the output is empty.
    let output_plane_len = window.output().into_iter().fold(1, usize::saturating_mul);
    let mut out = vec![start; planes * output_plane_len];
    if out.is_empty() {
        return Ok(out);
    }
    // Results of each pass but the last, for one plane.
    let mut buffers = Vec::with_capacity(window.axes.len());
    let last = window.axes.len() - 1;
    for (at, axis) in window.axes.iter().enumerate() {
        // `reads` counts the input elements that all windows along this axis read.
        let steps = axis.reads() + axis.kernel;
        // `dims` tracks the shape between passes; a length of 1 excludes this axis from `volume`.
        dims[at + 1] = 1;
        call.charge(volume(&dims)?.saturating_mul(steps), STEP_MILLIFUEL)?;
        let row_pairs = match at == last {
            true => volume(&dims)?.saturating_mul(axis.kernel),
            false => volume(&dims[..=at])?.saturating_mul(axis.reads()),
        };
        call.charge(row_pairs.saturating_add(axis.output), ROW_MILLIFUEL)?;
        // An entry of `read_indices` or `taps` takes up to four 64-bit words.
        let entries = if at == last { axis.kernel.min(axis.reads()) } else { axis.output };
        call.reserve_scratch(entries.saturating_mul(4), Dtype::I64)?;
        dims[at + 1] = axis.output;
        if at < last {
            let buffer_length = volume(&dims[1..])?;
            call.reserve_scratch(buffer_length, T::DTYPE)?;
            buffers.push(vec![start; buffer_length]);
        }
    }
    let indices: Vec<_> = window.axes[..last].iter().map(read_indices).collect();
    let taps = taps(&window.axes[last]);
    let plane_len = elements.len() / planes;
    vectorised(
        #[inline(always)]
        || {
            for (at, out) in out.chunks_exact_mut(output_plane_len).enumerate() {
                let mut from = &elements[at * plane_len..][..plane_len];
                let passes = window.axes.iter().zip(&indices).zip(&mut buffers);
                let mut inner: usize = plane_len;
                for ((axis, indices), to) in passes {
                    inner = inner.checked_div(axis.input).unwrap_or(0);
                    to.fill(start);
                    fold_axis(indices, axis.input, inner, from, to, f);
                    from = to;
                }
                out.fill(start);
                fold_rows(&window.axes[last], &taps, from, out, f);
            }
        },
    );
    Ok(out)
}

/// The indices that each window along an axis reads.
fn read_indices(axis: &Axis) -> Vec<StepBy<Range<usize>>> {
    let indices = (0..axis.output).map(|window| {
        let taps = axis.taps(window);
        let index =
            |tap: usize| (window * axis.stride + tap * axis.dilation).saturating_sub(axis.before);
        let end = if taps.is_empty() { index(taps.start) } else { index(taps.end - 1) + 1 };
        (index(taps.start)..end).step_by(axis.dilation)
    });
    indices.collect()
}

/// Folds `from`, `[outer, length, inner]`, along its middle axis into `to`. `indices` is the result
/// of [`read_indices`] for that axis.
#[inline(always)]
fn fold_axis<T: Copy>(
    indices: &[StepBy<Range<usize>>],
    length: usize,
    inner: usize,
    from: &[T],
    to: &mut [T],
    f: impl Fn(T, T) -> T + Copy,
) {
    let blocks = from.chunks_exact((length * inner).max(1));
    for (from, to) in blocks.zip(to.chunks_exact_mut((indices.len() * inner).max(1))) {
        for (indices, to) in indices.iter().zip(to.chunks_exact_mut(inner.max(1))) {
            for index in indices.clone() {
                combine_rows::<_, 1>(to, &from[index * inner..][..inner], f);
            }
        }
    }
}

/// Lists, for each tap, the windows in which it reads input rather than padding, and the input
/// index that it reads in the first of them. Taps that read only padding are omitted.
fn taps(axis: &Axis) -> Vec<(Range<usize>, usize)> {
    let taps = (0..axis.kernel)
        .map(|tap| (axis.windows(tap), tap * axis.dilation))
        .filter(|(windows, _)| !windows.is_empty());
    let mut spans = Vec::with_capacity(axis.kernel.min(axis.reads()));
    spans.extend(taps.map(|(windows, offset)| {
        let index = windows.start * axis.stride + offset - axis.before;
        (windows, index)
    }));
    spans
}

/// Folds windows along the last axis. `taps` is the result of [`taps`] for that axis.
#[inline(always)]
fn fold_rows<T: Copy>(
    axis: &Axis,
    taps: &[(Range<usize>, usize)],
    from: &[T],
    to: &mut [T],
    f: impl Fn(T, T) -> T + Copy,
) {
    let rows = from.chunks_exact(axis.input.max(1));
    for (from, to) in rows.zip(to.chunks_exact_mut(axis.output)) {
        for (windows, index) in taps {
            let to = &mut to[windows.clone()];
            let from = &from[*index..];
            match axis.stride {
                1 => combine_rows::<_, 1>(to, from, f),
                2 => combine_rows::<_, 2>(to, from, f),
                stride => {
                    for (to, from) in to.iter_mut().zip(from.iter().step_by(stride)) {
                        *to = f(*to, *from);
                    }
                }
            }
        }
    }
}

/// Sets `to[i] = f(to[i], from[i * STRIDE])`.
#[inline(always)]
fn combine_rows<T: Copy, const STRIDE: usize>(to: &mut [T], from: &[T], f: impl Fn(T, T) -> T) {
    let (groups, rest) = from.as_chunks::<STRIDE>();
    for (to, group) in to.iter_mut().zip(groups) {
        *to = f(*to, group[0]);
    }
    if let (Some(to), Some(from)) = (to.get_mut(groups.len()), rest.first()) {
        *to = f(*to, *from);
    }
}
