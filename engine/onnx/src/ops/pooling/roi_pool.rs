//! Pooling over regions of interest: `RoiAlign` and `MaxRoiPool`.
//!
//! Each region is a rectangle in one input image. It is divided into a grid of bins, and each bin
//! gives one output element per channel. `RoiAlign` pools bilinear samples within the bin;
//! `MaxRoiPool` takes the maximum of the elements that the bin covers.

use std::ops::Range;

use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::error::{Result, trap, unsupported};
use crate::math::Real;
use crate::operator::{AttributeSpec, Kind, Operator, attribute, operator};
use crate::shape::volume;
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("RoiAlign", |call| call.run_widened(roi_align)).since(10).inputs(3, 3).attributes(&[
        attribute("coordinate_transformation_mode", Kind::String).since(16),
        attribute("mode", Kind::String),
        attribute("output_height", Kind::Int),
        attribute("output_width", Kind::Int),
        attribute("sampling_ratio", Kind::Int),
        SCALE,
    ]),
    operator("MaxRoiPool", |call| call.run_widened(max_roi_pool))
        .inputs(2, 2)
        .attributes(&[attribute("pooled_shape", Kind::Ints), SCALE]),
];

const SCALE: AttributeSpec = attribute("spatial_scale", Kind::Float);

/// Prices of computing the position of a sample or bin, and of reading a sample.
const POSITION_MILLIFUEL: u64 = 10_000;
const SAMPLE_MILLIFUEL: u64 = 5_000;

/// The input images, `[image, channel, height, width]`, and the shape of the output.
struct FeatureMaps<'a, T> {
    elements: &'a [T],
    images: usize,
    channels: usize,
    /// The height and width of the images.
    sizes: [usize; 2],
    /// The shape `[region, channel, height, width]` of the output.
    out_dims: Vec<usize>,
}

impl<'a, T: Real> FeatureMaps<'a, T> {
    fn new(call: &Call<'_>, elements: &'a [T], output: [usize; 2]) -> Result<Self> {
        let input = call.input(0)?.dims();
        let regions = call.input(1)?.dims();
        let (&[images, channels, height, width], &[count, _]) = (input, regions) else {
            return Err(trap(format!(
                "rois must have rank 2 and the input rank 4, got {regions:?} and {input:?}"
            )));
        };
        let out_dims = vec![count, channels, output[0], output[1]];
        call.reserve_output(&out_dims, T::DTYPE)?;
        let sizes = [height, width];
        Ok(Self { elements, images, channels, sizes, out_dims })
    }

    /// Iterates over the channels of image `at`, each a plane of `height · width` elements.
    fn image(&self, at: i64) -> Result<impl Iterator<Item = &'a [T]>> {
        let at = to_usize(at)
            .ok()
            .filter(|at| *at < self.images)
            .ok_or_else(|| trap("the batch index of an ROI is out of range"))?;
        // An empty tensor may have huge axes. So the products saturate, and no channel is visited
        // if the output is empty.
        let plane = self.sizes[0].saturating_mul(self.sizes[1]);
        let size = plane.saturating_mul(self.channels);
        let image = &self.elements[at.saturating_mul(size)..][..size];
        let channels = if self.out_dims.contains(&0) { 0 } else { self.channels };
        Ok((0..channels).map(move |channel| &image[channel * plane..][..plane]))
    }
}

fn roi_align(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    by_type!(call.input(0)?.data(), [F32 F64], elements => roi_align_typed(call, elements))
}

fn roi_align_typed<T: Real>(call: &Call<'_>, elements: &[T]) -> Result<Vec<Tensor>> {
    let size = |name| to_usize(call.int(name).unwrap_or(1));
    let maps = FeatureMaps::new(call, elements, [size("output_height")?, size("output_width")?])?;
    let takes_max = match call.text("mode").unwrap_or("avg") {
        "avg" => false,
        "max" => true,
        other => return Err(unsupported(format!("the mode {other:?}"))),
    };
    let default = if call.opset() < 16 { "output_half_pixel" } else { "half_pixel" };
    let half_pixel = match call.text("coordinate_transformation_mode").unwrap_or(default) {
        "half_pixel" => true,
        "output_half_pixel" => false,
        other => {
            return Err(unsupported(format!("the coordinate_transformation_mode {other:?}")));
        }
    };
    let regions = call.elements::<T>(1)?;
    let images = call.elements::<i64>(2)?;
    if (images.len(), regions.len()) != (maps.out_dims[0], maps.out_dims[0].saturating_mul(4)) {
        return Err(trap("each ROI needs 4 coordinates and a batch index"));
    }
    let scale = T::from_f64(call.float("spatial_scale").unwrap_or(1.0).into());
    let shift = T::from_f64(if half_pixel { 0.5 } else { 0.0 });
    let sampling_ratio = to_usize(call.int("sampling_ratio").unwrap_or(0))?;
    let mut out = Vec::with_capacity(volume(&maps.out_dims)?);
    for (region, image) in regions.as_chunks::<4>().0.iter().zip(images) {
        let [left, top, right, bottom] = region.map(|edge| edge * scale - shift);
        let axis_samples = |axis: usize, from: T, to: T| {
            let size = if half_pixel { to - from } else { (to - from).larger(T::from_f64(1.0)) };
            AxisSamples::new(
                call,
                [from, size],
                maps.out_dims[2 + axis],
                sampling_ratio,
                maps.sizes[axis],
            )
        };
        let rows = axis_samples(0, top, bottom)?;
        let columns = axis_samples(1, left, right)?;
        let samples = rows.samples.len().saturating_mul(columns.samples.len());
        // A bin without samples is charged as one sample, because it is still written.
        let samples = samples.max(maps.out_dims[2].saturating_mul(maps.out_dims[3]));
        call.charge(samples.saturating_mul(maps.channels), SAMPLE_MILLIFUEL)?;
        for plane in maps.image(*image)? {
            for row in 0..maps.out_dims[2] {
                let rows = rows.of(row);
                out.extend((0..maps.out_dims[3]).map(|column| {
                    pool_samples(plane, maps.sizes[1], [rows, columns.of(column)], takes_max)
                }));
            }
        }
    }
    Ok(vec![Tensor::new(maps.out_dims, out)?])
}

/// The two elements along an axis between which a sample lies, with their weights; `None` outside of the image.
type Sample<T> = Option<([usize; 2], [T; 2])>;

/// The samples along one axis of a region, bin after bin.
struct AxisSamples<T> {
    per_bin: usize,
    samples: Vec<Sample<T>>,
}

impl<T: Real> AxisSamples<T> {
    /// Divides a region, given by its start and size, into `count` bins of `sampling_ratio` samples
    /// each. If `sampling_ratio` is 0, a bin has as many samples as it spans elements. `length` is
    /// the length of the image's axis.
    fn new(
        call: &Call<'_>,
        [start, size]: [T; 2],
        count: usize,
        sampling_ratio: usize,
        length: usize,
    ) -> Result<Self> {
        let number = |count: usize| T::from_f64(count as f64);
        let bin_size = size / number(count);
        let per_bin = match sampling_ratio {
            0 => to_usize(bin_size.to_f64().ceil().to_i64().max(0))?,
            _ => sampling_ratio,
        };
        let total = per_bin.saturating_mul(count);
        call.charge(total.max(1), POSITION_MILLIFUEL)?;
        // A sample takes five words: two indices, two weights, and whether it lies in the image.
        call.reserve_scratch(total.saturating_mul(5), Dtype::F64)?;
        let half = T::from_f64(0.5);
        let sample = |at: usize| {
            let bin = number(at / per_bin);
            let at = number(at % per_bin);
            let position = start + bin * bin_size + (at + half) * bin_size / number(per_bin);
            sample(position, length)
        };
        let samples = (0..total).map(sample).collect();
        Ok(Self { per_bin, samples })
    }

    /// The samples of one bin.
    fn of(&self, bin: usize) -> &[Sample<T>] {
        &self.samples[bin * self.per_bin..][..self.per_bin]
    }
}

/// The sample at position `at` along an axis of `length` elements. A position within `-1..=length`
/// is clamped to the image; any other gives `None`.
fn sample<T: Real>(at: T, length: usize) -> Sample<T> {
    let one = T::from_f64(1.0);
    let end = T::from_f64(length as f64);
    if length == 0 || !(at >= -one && at <= end) {
        return None;
    }
    let at = at.larger(T::default());
    let low = to_usize(at.to_i64()).ok()?;
    if low >= length - 1 {
        return Some(([length - 1; 2], [one, T::default()]));
    }
    let fraction = at - T::from_f64(low as f64);
    Some(([low, low + 1], [one - fraction, fraction]))
}

/// Returns the mean of a bin's bilinear samples, each a weighted sum of four neighbouring elements.
/// If `takes_max`, returns the largest weighted element of any sample instead, as onnxruntime does.
fn pool_samples<T: Real>(
    plane: &[T],
    width: usize,
    [rows, columns]: [&[Sample<T>]; 2],
    takes_max: bool,
) -> T {
    let value = |row: &Sample<T>, column: &Sample<T>| {
        let (Some((rows, row_weights)), Some((columns, column_weights))) = (row, column) else {
            return T::default();
        };
        let neighbour = |at: usize| {
            let row = at / 2;
            let column = at % 2;
            row_weights[row] * column_weights[column] * plane[rows[row] * width + columns[column]]
        };
        let [a, b, c, d] = [0, 1, 2, 3].map(neighbour);
        if takes_max { a.larger(b).larger(c).larger(d) } else { a + b + c + d }
    };
    let values = rows.iter().flat_map(|row| columns.iter().map(move |column| value(row, column)));
    if takes_max {
        return values.reduce(T::larger).unwrap_or_default();
    }
    let count = (rows.len() * columns.len()).max(1);
    values.fold(T::default(), T::plus) / T::from_f64(count as f64)
}

fn max_roi_pool(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    by_type!(call.input(0)?.data(), [F32 F64], elements => max_roi_pool_typed(call, elements))
}

fn max_roi_pool_typed<T: Real>(call: &Call<'_>, elements: &[T]) -> Result<Vec<Tensor>> {
    let [height, width] = call.int_list("pooled_shape").unwrap_or_default() else {
        return Err(trap("pooled_shape must be a height and a width"));
    };
    let maps = FeatureMaps::new(call, elements, [to_usize(*height)?, to_usize(*width)?])?;
    let regions = call.elements::<T>(1)?;
    if regions.len() != maps.out_dims[0].saturating_mul(5) {
        return Err(trap("each ROI needs a batch index and 4 coordinates"));
    }
    let scale = T::from_f64(call.float("spatial_scale").unwrap_or(1.0).into());
    let mut out = Vec::with_capacity(volume(&maps.out_dims)?);
    for [image, left, top, right, bottom] in regions.as_chunks::<5>().0 {
        let axis_bins = |axis: usize, from: T, to: T| {
            let [from, to] = [from, to].map(|edge| (edge * scale).to_f64().round().to_i64());
            bin_ranges([from, to], maps.out_dims[2 + axis], maps.sizes[axis])
        };
        let bins = maps.out_dims[2] + maps.out_dims[3];
        // Each bin is a range, with a start and an end.
        call.reserve_scratch(bins.saturating_mul(2), Dtype::U64)?;
        call.charge(bins.max(1), POSITION_MILLIFUEL)?;
        let rows = axis_bins(0, *top, *bottom);
        let columns = axis_bins(1, *left, *right);
        // The rows of a bin are visited even if it has no columns.
        let length = |ranges: &[Range<usize>]| {
            let lengths = ranges.iter().map(|range| range.len().max(1));
            lengths.fold(0, usize::saturating_add)
        };
        let reads = length(&rows).saturating_mul(length(&columns));
        call.charge(reads.saturating_mul(maps.channels), SAMPLE_MILLIFUEL)?;
        for plane in maps.image(image.to_i64())? {
            for rows in &rows {
                out.extend(columns.iter().map(|columns| {
                    let rows = rows.clone().map(|row| &plane[row * maps.sizes[1]..]);
                    let elements = rows.flat_map(|row| &row[columns.clone()]).copied();
                    elements.reduce(T::larger).unwrap_or_default()
                }));
            }
        }
    }
    Ok(vec![Tensor::new(maps.out_dims, out)?])
}

/// The range of elements along an axis for each bin: equal parts of the region from `first` to
/// `last`, widened to whole elements.
fn bin_ranges([first, last]: [i64; 2], count: usize, length: usize) -> Vec<Range<usize>> {
    let size = last.saturating_sub(first).saturating_add(1).max(1);
    let bin_size = size as f32 / count as f32;
    let index = |at: f32| {
        let index = first.saturating_add(at.to_i64()).max(0);
        to_usize(index).unwrap_or(0).min(length)
    };
    let range = |at: usize| {
        let from = index((at as f32 * bin_size).floor());
        let end = index(((at + 1) as f32 * bin_size).ceil());
        from..end.max(from)
    };
    (0..count).map(range).collect()
}
