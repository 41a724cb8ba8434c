//! `Col2Im`: the reverse of im2col. Each input column holds the elements of one sliding window; the
//! operator adds them to the pixels that the window covers.

use super::window::Window;
use crate::Tensor;
use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::dtype::NUMBERS;
use crate::error::{Result, trap};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::shape::{StridedSpan, strides, volume, walk};
use crate::tensor::by_type;

pub(crate) const OPERATORS: &[Operator] = &[operator("Col2Im", |call| call.run_widened(col2im))
    .since(18)
    .types(NUMBERS)
    .inputs(3, 3)
    .millifuel_per_read(1_000)
    .millifuel_per_write(100)
    .attributes(&[
        attribute("strides", Kind::Ints),
        attribute("dilations", Kind::Ints),
        attribute("pads", Kind::Ints),
    ])];

/// Fixed price per tap (position in the kernel) and image channel, on top of the price per element.
const TAP_MILLIFUEL: u64 = 200_000;

/// Maps `[batch, channels · kernel, windows]` to `[batch, channels, image…]`. Where windows
/// overlap, their elements are added in row-major order of the kernel.
fn col2im(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let lengths = |at: usize| -> Result<Vec<usize>> {
        let lengths = call.short_list(at)?.elements::<i64>()?.iter();
        lengths.map(|length| to_usize(*length)).collect()
    };
    let image = lengths(1)?;
    let kernel = lengths(2)?;
    let window = Window::new(call, &image, &kernel)?;
    let taps = volume(&kernel)?;
    let windows = window.output();
    let input = call.input(0)?;
    let &[batch, rows, columns] = input.dims() else {
        return Err(trap(format!("the input must have rank 3, got shape {:?}", input.dims())));
    };
    if !rows.is_multiple_of(taps) || columns != volume(&windows)? {
        let why = format!(
            "a {rows}x{columns} input does not match {windows:?} blocks of shape {kernel:?}"
        );
        return Err(trap(why));
    }
    let dims = [&[batch, rows / taps], image.as_slice()].concat();
    let elements = call.reserve_output(&dims, input.dtype())?;
    call.charge(if input.is_empty() { 0 } else { batch * rows }, TAP_MILLIFUEL)?;
    by_type!(input.data(), numbers, data => {
        let mut out = vec![Default::default(); elements];
        if !data.is_empty() && elements > 0 {
            let pixels = volume(&image)?;
            for tap in 0..taps {
                let source = data[tap * columns..].chunks(taps * columns);
                let target = out.chunks_exact_mut(pixels);
                let coordinates = tap_coordinates(&kernel, tap);
                add_tap(&window, &image, &windows, coordinates, source.zip(target));
            }
        }
        Ok(vec![Tensor::new(dims, out)?])
    })
}

/// Converts a tap's row-major index to its index on each axis of the kernel.
fn tap_coordinates(kernel: &[usize], tap: usize) -> Vec<usize> {
    let axes = kernel.iter().zip(strides(kernel));
    axes.map(|(length, stride)| tap / stride % length).collect()
}

/// Adds the element at `tap` of every window to the pixel that it covers. `image` and `windows`
/// hold the number of pixels and of windows along each axis. `images` yields the input and output
/// of each channel of each image.
fn add_tap<'a, T: Number>(
    window: &Window,
    image: &[usize],
    windows: &[usize],
    tap: Vec<usize>,
    images: impl Iterator<Item = (&'a [T], &'a mut [T])>,
) {
    let source_strides = strides(windows);
    let mut target_strides = strides(image);
    let mut dims = Vec::new();
    let mut source_start = 0;
    let mut target_start = 0;
    for (at, (axis, tap)) in window.axes.iter().zip(tap).enumerate() {
        let inside = axis.windows(tap);
        dims.push(inside.len());
        source_start += inside.start * source_strides[at];
        // The index is `None` only if `inside` is empty, and then the walk below adds nothing.
        target_start += axis.input_index(inside.start, tap).unwrap_or(0) * target_strides[at];
        target_strides[at] *= axis.stride;
    }
    for (source, target) in images {
        walk(&dims, [&source_strides, &target_strides], |StridedSpan { at, step, len }| {
            let from = source_start + at[0];
            let to = target_start + at[1];
            for nth in 0..len {
                let sum = &mut target[to + nth * step[1]];
                *sum = sum.plus(source[from + nth * step[0]]);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};
    use crate::{ErrorKind, Tensor};

    fn run(input: Tensor, image: &[i64], kernel: &[i64]) -> Result<Tensor, ErrorKind> {
        let [image, kernel] = [image, kernel].map(|lengths| tensor(&[lengths.len()], lengths));
        let outputs = node("Col2Im").run(vec![Some(input), Some(image), Some(kernel)]);
        outputs.map(|mut outputs| outputs.swap_remove(0)).map_err(|error| error.kind)
    }

    #[test]
    fn windows_overlap_on_one_axis() {
        let input = tensor(&[1, 2, 2], [1_u8, 2, 10, 250]);
        assert_eq!(run(input, &[3], &[2]), Ok(tensor(&[1, 1, 3], [1_u8, 12, 250])));
    }

    #[test]
    fn windows_must_fill_the_image() {
        let input = || tensor(&[1, 2, 2], [0_u8; 4]);
        for (image, kernel) in [(&[4][..], &[2][..]), (&[3], &[3]), (&[1], &[2]), (&[3, 1], &[2])] {
            assert_eq!(run(input(), image, kernel), Err(ErrorKind::Trap), "{image:?} {kernel:?}");
        }
        assert_eq!(run(input(), &[-1], &[2]), Err(ErrorKind::Trap));
        assert_eq!(run(input(), &[1 << 40], &[2]), Err(ErrorKind::LimitExceeded));
    }
}
