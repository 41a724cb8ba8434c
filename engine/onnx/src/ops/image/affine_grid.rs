//! `AffineGrid`: applies an affine transformation to the coordinates of every pixel of an image.
//! The result is a sampling grid for `GridSample`.

use crate::Tensor;
use crate::call::{Call, to_usize};
use crate::convert::Number;
use crate::error::{Result, trap};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::shape::strides;
use crate::tensor::by_type;

pub(crate) const OPERATORS: &[Operator] = &[operator("AffineGrid", affine_grid)
    .since(20)
    .inputs(2, 2)
    .millifuel_per_write(5_000)
    .attributes(&[attribute("align_corners", Kind::Int)])];

/// Maps `theta`, `[batch, axes, axes + 1]`, and the image size `[batch, channels, lengths…]` to a grid
/// `[batch, lengths…, axes]`. Each pixel gets `theta · (x, y, …, 1)`, where x is its coordinate on the last axis.
/// Products are added in ascending order in f64 and rounded once.
fn affine_grid(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let theta = call.input(0)?;
    let size = call
        .short_list(1)?
        .elements::<i64>()?
        .iter()
        .map(|length| to_usize(*length))
        .collect::<Result<Vec<_>>>()?;
    let misfit = || trap(format!("theta shape {:?} does not match size {size:?}", theta.dims()));
    let [batch, _, lengths @ ..] = size.as_slice() else {
        return Err(misfit());
    };
    let axes = lengths.len();
    if !(2..=3).contains(&axes) || theta.dims() != [*batch, axes, axes + 1] {
        return Err(misfit());
    }
    let dims = [&[*batch], lengths, &[axes]].concat();
    let elements = call.reserve_output(&dims, theta.dtype())?;
    let aligned = call.flag("align_corners", false);
    by_type!(theta.data(), [F32 F64 F16 BF16], theta => {
        let mut out = Vec::with_capacity(elements);
        // Skip an empty output: the product of its other axis lengths could overflow.
        for matrix in theta.chunks_exact(axes * (axes + 1)).take_while(|_| elements > 0) {
            transform_pixels(matrix, lengths, aligned, &mut out);
        }
        Ok(vec![Tensor::new(dims, out)?])
    })
}

/// Appends `matrix · (x, y, …, 1)` for each pixel of an image, where x is the coordinate on the last axis.
fn transform_pixels<T: Number>(matrix: &[T], lengths: &[usize], aligned: bool, out: &mut Vec<T>) {
    let axes = lengths.len();
    let steps = strides(lengths);
    for pixel in 0..lengths.iter().product() {
        let coordinate_on =
            |at: usize| coordinate(pixel / steps[at] % lengths[at], lengths[at], aligned);
        out.extend(matrix.chunks_exact(axes + 1).map(|row| {
            let products = row
                .iter()
                .zip((0..axes).rev().map(coordinate_on).chain([1.0]))
                .map(|(factor, value)| factor.to_f64() * value);
            T::from_f64(products.fold(0.0, |sum, product| sum + product))
        }));
    }
}

/// The coordinate of a pixel's centre. -1 and 1 are the outer edges of the first and last pixel or, if
/// `aligned`, their centres. A single pixel lies in the middle.
fn coordinate(index: usize, length: usize, aligned: bool) -> f64 {
    let index = index as f64;
    let length = length as f64;
    match aligned {
        true if length == 1.0 => 0.0,
        true => 2.0 * index / (length - 1.0) - 1.0,
        false => (2.0 * index + 1.0) / length - 1.0,
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};
    use crate::{ErrorKind, Tensor};

    fn run(size: &[i64]) -> Result<Tensor, ErrorKind> {
        let identity = tensor(&[1, 2, 3], [1.0_f32, 0.0, 0.0, 0.0, 1.0, 0.0]);
        let case = node("AffineGrid").int("align_corners", 1);
        let outputs = case.run(vec![Some(identity), Some(tensor(&[size.len()], size))]);
        outputs.map(|mut outputs| outputs.swap_remove(0)).map_err(|error| error.kind)
    }

    #[test]
    fn one_pixel_lies_in_the_middle() {
        assert_eq!(run(&[1, 7, 1, 2]), Ok(tensor(&[1, 1, 2, 2], [-1.0_f32, 0.0, 1.0, 0.0])));
    }

    #[test]
    fn sizes_are_checked() {
        for size in [&[1, 1][..], &[2, 1, 1, 1], &[1, 1, 1, 1, 1], &[1, 1, -1, 1], &[]] {
            assert_eq!(run(size), Err(ErrorKind::Trap), "{size:?}");
        }
        assert_eq!(run(&[1, 1, 1 << 30, 1 << 30]), Err(ErrorKind::MemoryExceeded));
        assert_eq!(run(&[1, 1, 1 << 40, 0]).unwrap().len(), 0);
    }
}
