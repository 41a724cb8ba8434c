//! `GridSample`: samples images `[batch, channels, lengths…]` at the coordinates in a grid
//! `[batch, samples…, axes]`, taking the nearest element or interpolating linearly or cubically.

use super::interpolate::{Filter, Interpolation, interpolated};
use crate::call::Call;
use crate::convert::Number;
use crate::dtype::ANY;
use crate::error::{Result, trap, unsupported};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::layout::view;
use crate::shape::volume;
use crate::tensor::{Element, by_type};
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] =
    &[operator("GridSample", grid_sample).since(16).types(ANY).inputs(2, 2).attributes(&[
        attribute("align_corners", Kind::Int),
        attribute("mode", Kind::String),
        attribute("padding_mode", Kind::String),
    ])];

/// Prices of locating a tap (an input element that a sample is interpolated from), and of adding it for one channel.
const LOCATE_MILLIFUEL: u64 = 10_000;
const TAP_MILLIFUEL: u64 = 1_500;

/// The standard's coefficient of the cubic filter.
const CUBIC_COEFFICIENT: f64 = -0.75;

/// The `padding_mode`: how positions outside of the image are sampled.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Padding {
    Zeros,
    Border,
    Reflection,
}

/// The grid, the image dimensions and the sampling options of one call.
struct Sampler<'a> {
    call: &'a Call<'a>,
    /// The spatial dimensions of an image.
    lengths: &'a [usize],
    channels: usize,
    /// The number of samples of each image.
    samples: usize,
    /// `[batch, samples, axes]`: coordinates, the last spatial axis first. The image spans -1 to 1.
    /// An f64 grid is rounded to f32, so it gives the same output as the rounded grid would.
    grid: Vec<f32>,
    /// Whether -1 and 1 are the centres of the outer pixels rather than their edges.
    align_corners: bool,
    padding: Padding,
    /// The interpolation filter; `None` takes the nearest element.
    filter: Option<Filter>,
}

fn grid_sample(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let grid = call.input(1)?;
    let misfit = || {
        trap(format!(
            "grid shape {:?} is incompatible with input shape {:?}",
            grid.dims(),
            input.dims()
        ))
    };
    let [batch, channels, lengths @ ..] = input.dims() else {
        return Err(misfit());
    };
    let [grid_batch, samples @ .., axes] = grid.dims() else {
        return Err(misfit());
    };
    // Up to operator set 19, images have two axes.
    let rank_supported = *axes == 2 || call.opset() >= 20 && *axes > 0;
    if batch != grid_batch || lengths.len() != *axes || samples.len() != *axes || !rank_supported {
        return Err(misfit());
    }
    let dims = [&[*batch, *channels], samples].concat();
    if dims.contains(&0) {
        return Ok(vec![view::empty(call, input, &dims)?]);
    }
    if input.is_empty() {
        return Err(trap("the input is empty"));
    }
    call.reserve_scratch(grid.len(), Dtype::F32)?;
    let grid = by_type!(grid.data(), [F32 F64 F16 BF16], grid => {
        grid.iter().map(|coordinate| f32::from_f64(coordinate.to_f64())).collect()
    });
    let sampler = Sampler {
        call,
        lengths,
        channels: *channels,
        samples: volume(samples)?,
        grid,
        align_corners: call.flag("align_corners", false),
        padding: match call.text("padding_mode").unwrap_or("zeros") {
            "zeros" => Padding::Zeros,
            "border" => Padding::Border,
            "reflection" => Padding::Reflection,
            mode => return Err(unsupported(format!("the padding_mode {mode:?}"))),
        },
        filter: filter(call)?,
    };
    if sampler.filter.is_some() {
        return Ok(vec![interpolated(call, input, &dims, &sampler)?]);
    }
    call.reserve_copies(&dims, input)?;
    by_type!(input.data(), any, data => Ok(vec![Tensor::new(dims, sampler.nearest(data)?)?]))
}

/// Reads `mode`. Operator set 20 renamed `bilinear` and `bicubic` to `linear` and `cubic`.
fn filter(call: &Call<'_>) -> Result<Option<Filter>> {
    let renamed = call.opset() >= 20;
    let (linear, cubic) = if renamed { ("linear", "cubic") } else { ("bilinear", "bicubic") };
    match call.text("mode").unwrap_or(linear) {
        "nearest" => Ok(None),
        mode if mode == linear => Ok(Some(Filter::Linear)),
        mode if mode == cubic => Ok(Some(Filter::Cubic(CUBIC_COEFFICIENT))),
        mode => Err(unsupported(format!("the mode {mode:?}"))),
    }
}

impl Sampler<'_> {
    /// Splits the grid into the sample coordinates of each image.
    fn image_grids(&self) -> impl Iterator<Item = &[f32]> {
        self.grid.chunks_exact(self.samples * self.lengths.len())
    }

    /// Converts a grid coordinate to a pixel position on an axis of this length, rounds it in
    /// nearest mode, and applies the padding mode.
    fn to_pixel(&self, coordinate: f32, length: usize) -> f64 {
        let pixels = length as f32;
        let coordinate = match self.align_corners {
            true => (coordinate + 1.0) / 2.0 * (pixels - 1.0),
            false => ((coordinate + 1.0) * pixels - 1.0) / 2.0,
        };
        let nearest = self.filter.is_none();
        let coordinate = if nearest { coordinate.round_ties_even() } else { coordinate };
        self.apply_padding(coordinate.into(), length)
    }

    /// Clamps or reflects a position outside of the image. Zero padding leaves it unchanged.
    fn apply_padding(&self, pixel: f64, length: usize) -> f64 {
        let last = length as f64 - 1.0;
        let margin = if self.align_corners { 0.0 } else { 0.5 };
        let start = -margin;
        let end = last + margin;
        match self.padding {
            Padding::Border if !(start..=end).contains(&pixel) => pixel.clamp(0.0, last),
            Padding::Reflection if !(start..=end).contains(&pixel) => reflected(pixel, start, end),
            _ => pixel,
        }
    }

    /// The index of the element at a pixel; `None` in zero padding.
    fn index_at(&self, pixel: f64, length: usize) -> Option<usize> {
        let pixel = self.apply_padding(pixel, length);
        let outside = !(0.0..=length as f64 - 1.0).contains(&pixel);
        if outside && self.padding == Padding::Zeros {
            return None;
        }
        let pixel = usize::try_from(u64::from_f64(pixel));
        Some(pixel.map_or(length - 1, |pixel| pixel.min(length - 1)))
    }

    /// Copies the nearest element for every sample and channel.
    fn nearest<T: Element>(&self, elements: &[T]) -> Result<Vec<T>> {
        let plane = volume(self.lengths)?;
        // An `Option<usize>` per sample takes two 64-bit words.
        self.call.reserve_scratch(self.samples.saturating_mul(2), Dtype::I64)?;
        self.call.charge(self.grid.len(), LOCATE_MILLIFUEL)?;
        let mut out = Vec::with_capacity(self.grid.len() / self.lengths.len() * self.channels);
        for (image, grid) in elements.chunks_exact(self.channels * plane).zip(self.image_grids()) {
            let indices = grid.chunks_exact(self.lengths.len()).map(|sample| {
                let mut axes = self.lengths.iter().zip(sample.iter().rev());
                axes.try_fold(0, |sum, (length, coordinate)| {
                    Some(
                        sum * length
                            + self.index_at(self.to_pixel(*coordinate, *length), *length)?,
                    )
                })
            });
            let indices: Vec<Option<usize>> = indices.collect();
            for plane in image.chunks_exact(plane) {
                let element = |index: &Option<usize>| index.map(|index| plane[index].clone());
                let elements = indices.iter().map(element);
                out.extend(elements.map(Option::unwrap_or_default));
            }
        }
        Ok(out)
    }

    /// Collects the taps of a sample as `(index, weight)`, recursing over the axes. `at` and `weight` are the index and
    /// weight accumulated over the preceding axes.
    fn add_taps<T: Number>(
        &self,
        (filter, lengths, sample): (Filter, &[usize], &[f32]),
        at: usize,
        weight: f64,
        taps: &mut Vec<(usize, T)>,
    ) {
        let ([length, lengths @ ..], [sample @ .., coordinate]) = (lengths, sample) else {
            taps.push((at, T::from_f64(weight)));
            return;
        };
        let origin = self.to_pixel(*coordinate, *length);
        for step in 1 - i16::from(filter.reach())..=filter.reach().into() {
            let coordinate = origin.floor() + f64::from(step);
            if let Some(index) = self.index_at(coordinate, *length) {
                let weight = weight * filter.weight(coordinate - origin);
                self.add_taps((filter, lengths, sample), at * length + index, weight, taps);
            }
        }
    }
}

impl Interpolation for Sampler<'_> {
    fn apply<T: Number>(&self, elements: &[T]) -> Result<Vec<T>> {
        let plane = volume(self.lengths)?;
        let axes = self.lengths.len();
        // `grid_sample` interpolates only if there is a filter, so the default is never used.
        let filter = self.filter.unwrap_or(Filter::Linear);
        let samples = self.grid.len() / axes;
        let tap_count = (0..axes)
            .fold(samples, |count, _| count.saturating_mul(2 * usize::from(filter.reach())));
        self.call.charge(tap_count, LOCATE_MILLIFUEL)?;
        self.call.charge(tap_count.saturating_mul(self.channels), TAP_MILLIFUEL)?;
        let mut out = vec![T::default(); samples * self.channels];
        let images = elements.chunks_exact(self.channels * plane).zip(self.image_grids());
        let mut taps = Vec::new();
        for ((image, grid), out) in images.zip(out.chunks_exact_mut(self.channels * self.samples)) {
            for (at, sample) in grid.chunks_exact(axes).enumerate() {
                taps.clear();
                self.add_taps((filter, self.lengths, sample), 0, 1.0, &mut taps);
                for (channel, plane) in image.chunks_exact(plane).enumerate() {
                    let products = taps.iter().map(|(index, weight)| plane[*index].times(*weight));
                    out[channel * self.samples + at] = products.fold(T::default(), Number::plus);
                }
            }
        }
        Ok(out)
    }
}

/// Reflects a position outside of `start..=end` at these bounds until it lies between them.
fn reflected(pixel: f64, start: f64, end: f64) -> f64 {
    let length = end - start;
    if length == 0.0 {
        return start;
    }
    let before = pixel < start;
    let overshoot = if before { start - pixel } else { pixel - end };
    let remainder = overshoot % length;
    // Each full traversal of the range reverses the direction.
    let even = ((overshoot - remainder) / length).round() % 2.0 == 0.0;
    if before == even { start + remainder } else { end - remainder }
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestNode, node, tensor};
    use crate::{ErrorKind, Tensor};

    fn run(case: TestNode, coordinates: &[f32]) -> Result<Vec<f32>, ErrorKind> {
        let input = tensor(&[1, 1, 4], [1.0_f32, 2.0, 4.0, 8.0]);
        let grid = tensor(&[1, coordinates.len(), 1], coordinates);
        let outputs = case.run(vec![Some(input), Some(grid)]).map_err(|error| error.kind)?;
        Ok(outputs[0].elements().unwrap().to_vec())
    }

    #[test]
    fn coordinates_outside_the_image_are_padded() {
        let far = [-1.0, 1.25, 4.25, f32::MAX];
        let padded = |padding: &str| {
            run(node("GridSample").text("mode", "nearest").text("padding_mode", padding), &far)
        };
        assert_eq!(padded("zeros"), Ok(vec![1.0, 0.0, 0.0, 0.0]));
        assert_eq!(padded("border"), Ok(vec![1.0, 8.0, 8.0, 8.0]));
        assert_eq!(padded("reflection").unwrap()[..3], [1.0, 8.0, 4.0]);
        assert_eq!(padded("wrap"), Err(ErrorKind::UnsupportedOperator));
    }

    #[test]
    fn non_finite_coordinates_terminate() {
        for mode in ["nearest", "linear", "cubic"] {
            for padding in ["zeros", "border", "reflection"] {
                let case = node("GridSample").text("mode", mode).text("padding_mode", padding);
                let coordinates = [f32::NAN, f32::INFINITY, f32::NEG_INFINITY];
                assert_eq!(run(case, &coordinates).unwrap().len(), 3);
            }
        }
    }

    #[test]
    fn mode_names_and_ranks_depend_on_the_operator_set() {
        let image = |opset: i64, mode: &str| {
            let input = tensor(&[1, 1, 1, 1], [3_u8]);
            let grid = tensor(&[1, 1, 1, 2], [0.0_f32; 2]);
            let case = node("GridSample").opset(opset).text("mode", mode);
            let outputs = case.run(vec![Some(input), Some(grid)]);
            outputs.map(|mut outputs| outputs.swap_remove(0)).map_err(|error| error.kind)
        };
        let three: Tensor = tensor(&[1, 1, 1, 1], [3_u8]);
        assert_eq!(image(16, "bicubic"), Ok(three.clone()));
        assert_eq!(image(20, "cubic"), Ok(three));
        assert_eq!(image(20, "bicubic"), Err(ErrorKind::UnsupportedOperator));
        assert_eq!(run(node("GridSample").opset(16), &[0.0]), Err(ErrorKind::Trap));
    }
}
