//! Compares `Conv` with a naive reference implementation that computes one output element at a
//! time.

use crate::shape::strides;
use crate::testing::{node, tensor};

#[derive(Debug)]
struct Geometry {
    input_dims: &'static [usize],
    weight_dims: &'static [usize],
    groups: usize,
    strides: &'static [i64],
    dilations: &'static [i64],
    /// Padding at the start of each spatial axis, then at the end of each.
    pads: &'static [i64],
}

const GEOMETRIES: &[Geometry] = &[
    Geometry {
        input_dims: &[2, 3, 11],
        weight_dims: &[5, 3, 4],
        groups: 1,
        strides: &[3],
        dilations: &[2],
        pads: &[4, 1],
    },
    Geometry {
        input_dims: &[1, 4, 7, 9],
        weight_dims: &[4, 1, 3, 3],
        groups: 4,
        strides: &[2, 2],
        dilations: &[1, 1],
        pads: &[1, 1, 1, 1],
    },
    Geometry {
        input_dims: &[1, 4, 7, 19],
        weight_dims: &[8, 1, 3, 2],
        groups: 4,
        strides: &[1, 3],
        dilations: &[2, 4],
        pads: &[0, 0, 0, 0],
    },
    Geometry {
        input_dims: &[2, 4, 8, 9],
        weight_dims: &[6, 2, 1, 1],
        groups: 2,
        strides: &[2, 3],
        dilations: &[1, 1],
        pads: &[0, 0, 0, 0],
    },
    Geometry {
        input_dims: &[1, 5, 6, 7],
        weight_dims: &[9, 5, 1, 1],
        groups: 1,
        strides: &[1, 1],
        dilations: &[1, 1],
        pads: &[0, 0, 0, 0],
    },
    Geometry {
        input_dims: &[1, 2, 6, 7],
        weight_dims: &[7, 2, 3, 1],
        groups: 1,
        strides: &[1, 1],
        dilations: &[1, 1],
        pads: &[0, 0, 0, 0],
    },
    Geometry {
        input_dims: &[1, 2, 4, 5, 6],
        weight_dims: &[4, 2, 2, 3, 2],
        groups: 1,
        strides: &[1, 2, 1],
        dilations: &[2, 1, 2],
        pads: &[1, 0, 2, 0, 3, 1],
    },
    Geometry {
        input_dims: &[1, 1, 1, 1],
        weight_dims: &[1, 1, 3, 3],
        groups: 1,
        strides: &[5, 1],
        dilations: &[1, 1],
        pads: &[9, 1, 0, 1],
    },
];

/// Converts a row-major offset to an index for each axis.
fn unravel(at: usize, dims: &[usize]) -> Vec<usize> {
    let steps = strides(dims);
    (0..dims.len()).map(|axis| at / steps[axis] % dims[axis]).collect()
}

/// Computes the output element at the index `output`: batch, filter, then the spatial axes.
fn reference(geometry: &Geometry, input: &[f32], weights: &[f32], output: &[usize]) -> f32 {
    let dims = geometry.input_dims;
    let weight_dims = geometry.weight_dims;
    let group = output[1] / (weight_dims[0] / geometry.groups);
    let steps = weight_dims[1..].iter().product::<usize>();
    (0..steps).fold(0.0, |sum, step| {
        // The input channel within the group, then the position within the kernel.
        let tap = unravel(step, &weight_dims[1..]);
        let position = (2..dims.len()).map(|axis| {
            let stride = geometry.strides[axis - 2];
            let dilation = geometry.dilations[axis - 2];
            output[axis] as i64 * stride + tap[axis - 1] as i64 * dilation - geometry.pads[axis - 2]
        });
        let position: Vec<i64> = position.collect();
        let inside = position
            .iter()
            .zip(&dims[2..])
            .all(|(position, len)| (0..*len as i64).contains(position));
        let mut at = output[0] * dims[1] + group * weight_dims[1] + tap[0];
        for (position, len) in position.iter().zip(&dims[2..]) {
            at = at.wrapping_mul(*len).wrapping_add_signed(isize::try_from(*position).unwrap());
        }
        let element = if inside { input[at] } else { 0.0 };
        weights[output[1] * steps + step].mul_add(element, sum)
    })
}

#[test]
fn outputs_match_the_reference() {
    for geometry in GEOMETRIES {
        let dims = geometry.input_dims;
        let weight_dims = geometry.weight_dims;
        let numbers = |dims: &[usize]| -> Vec<f32> {
            let numbers = 0..dims.iter().product::<usize>();
            numbers.map(|at| (at * 7919 % 1013) as f32 / 512.0 - 1.0).collect()
        };
        let input = numbers(dims);
        let weights = numbers(weight_dims);
        let conv = || {
            node("Conv")
                .ints("strides", geometry.strides)
                .ints("dilations", geometry.dilations)
                .ints("pads", geometry.pads)
                .int("group", geometry.groups as i64)
        };
        let output = conv().output(&[tensor(dims, &input[..]), tensor(weight_dims, &weights[..])]);
        for (at, found) in output.elements::<f32>().unwrap().iter().enumerate() {
            let position = unravel(at, output.dims());
            assert_eq!(
                *found,
                reference(geometry, &input, &weights, &position),
                "{geometry:?} {position:?}"
            );
        }
        // The same convolution in f64 must agree up to rounding.
        let widen = |numbers: &[f32]| numbers.iter().map(|x| f64::from(*x)).collect::<Vec<_>>();
        let wide =
            conv().output(&[tensor(dims, widen(&input)), tensor(weight_dims, widen(&weights))]);
        assert_eq!(wide.dims(), output.dims());
        let wide = wide.elements::<f64>().unwrap().iter();
        for (wide, narrow) in wide.zip(output.elements::<f32>().unwrap()) {
            assert!((wide - f64::from(*narrow)).abs() < 1e-4);
        }
    }
}
