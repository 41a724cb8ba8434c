//! Resizing of images: `Resize` and `Upsample`.
//!
//! `resize_axes` computes the new lengths and maps output indices to input coordinates. The nearest
//! mode is implemented here, the linear and cubic modes in `resample`.

use super::interpolate::Filter;
use super::resample::resampled;
use super::resize_axes::{Axis, axes};
use crate::Tensor;
use crate::call::Call;
use crate::convert::Number;
use crate::dtype::ANY;
use crate::error::{Result, trap, unsupported};
use crate::operator::{AttributeSpec, Kind, Operator, attribute, operator};
use crate::ops::layout::{offset_tables, view};
use crate::shape::{Lines, strides, volume};
use crate::tensor::{by_type, unshared};

const MODE: AttributeSpec = attribute("mode", Kind::String);

pub(crate) const OPERATORS: &[Operator] = &[
    operator("Upsample", resize)
        .until(8)
        .types(ANY)
        .attributes(&[MODE, attribute("scales", Kind::Floats)]),
    operator("Upsample", resize).since(9).until(9).types(ANY).inputs(2, 2).attributes(&[MODE]),
    operator("Resize", resize).since(10).until(10).types(ANY).inputs(2, 2).attributes(&[MODE]),
    operator("Resize", resize).since(11).until(12).types(ANY).inputs(3, 4).attributes(ATTRIBUTES),
    operator("Resize", resize).since(13).types(ANY).inputs(1, 4).attributes(ATTRIBUTES),
];

const ATTRIBUTES: &[AttributeSpec] = &[
    MODE,
    attribute("coordinate_transformation_mode", Kind::String),
    attribute("cubic_coeff_a", Kind::Float),
    attribute("exclude_outside", Kind::Int),
    attribute("extrapolation_value", Kind::Float),
    attribute("nearest_mode", Kind::String),
    attribute("antialias", Kind::Int).since(18),
    attribute("axes", Kind::Ints).since(18),
    attribute("keep_aspect_ratio_policy", Kind::String).since(18),
];

/// Price of writing `extrapolation_value`, per output element and resized axis.
const OUTSIDE_MILLIFUEL: u64 = 500;

fn resize(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let axes = axes(call)?;
    let input = call.input(0)?;
    let mut dims = input.dims().to_vec();
    for axis in &axes {
        dims[axis.at] = axis.to;
    }
    let changed: Vec<Axis> = axes.into_iter().filter(Axis::changes).collect();
    if dims.contains(&0) {
        return Ok(vec![view::empty(call, input, &dims)?]);
    }
    if input.is_empty() {
        return Err(trap(format!("an empty input cannot be resized to {dims:?}")));
    }
    if changed.is_empty() {
        call.reserve_output(&dims, input.dtype())?;
        return Ok(vec![call.take(0)?]);
    }
    let filter = match call.text("mode").unwrap_or("nearest") {
        "nearest" => None,
        "linear" => Some(Filter::Linear),
        "cubic" if call.opset() >= 11 => {
            Some(Filter::Cubic(call.float("cubic_coeff_a").unwrap_or(-0.75).into()))
        }
        mode => return Err(unsupported(format!("the mode {mode:?}"))),
    };
    let output = match filter {
        None if call.flag("antialias", false) => {
            return Err(unsupported("antialias with the mode nearest"));
        }
        None => nearest(call, input, &dims, &changed)?,
        Some(filter) => resampled(call, input, &dims, changed.clone(), filter)?,
    };
    let cropped = call.text("coordinate_transformation_mode") == Some("tf_crop_and_resize");
    let output = if cropped { extrapolated(call, output, &changed)? } else { output };
    Ok(vec![output])
}

/// Copies to each output position the input element at its rounded input coordinate.
fn nearest(call: &Call<'_>, input: &Tensor, dims: &[usize], changed: &[Axis]) -> Result<Tensor> {
    let round: fn(&Axis, f64) -> f64 = match call.text("nearest_mode") {
        // Before operator set 11, coordinates are rounded up when shrinking and down otherwise.
        None if call.opset() < 11 => |axis, x| match axis.scale.factor() {
            ..1.0 => x.ceil(),
            _ => x.floor(),
        },
        None | Some("round_prefer_floor") => |_, x| (x - 0.5).ceil(),
        Some("round_prefer_ceil") => |_, x| x.round(),
        Some("floor") => |_, x| x.floor(),
        Some("ceil") => |_, x| x.ceil(),
        Some(mode) => return Err(unsupported(format!("the nearest_mode {mode:?}"))),
    };
    // Axes after the last one that changes are copied as blocks.
    let table_axes = changed.iter().map(|axis| axis.at + 1).max().unwrap_or(0);
    let block = volume(&dims[table_axes..])?;
    let mut tables = Vec::new();
    for (at, stride) in strides(input.dims())[..table_axes].iter().enumerate() {
        let table = match changed.iter().find(|axis| axis.at == at) {
            None => offset_tables::build_table(call, dims[at], |index| index * stride)?,
            Some(axis) => offset_tables::build_table(call, axis.to, |index| {
                // Negative numbers and a NaN become 0.
                let nearest = u64::from_f64(round(axis, axis.input_coordinate(index)));
                usize::try_from(nearest).map_or(axis.from - 1, |at| at.min(axis.from - 1)) * stride
            })?,
        };
        tables.push(table);
    }
    offset_tables::copy_blocks(call, input, dims, &tables, block)
}

/// Replaces all elements whose coordinates lie outside of the input by the extrapolation value.
fn extrapolated(call: &Call<'_>, output: Tensor, changed: &[Axis]) -> Result<Tensor> {
    let value = call.float("extrapolation_value").unwrap_or(0.0).into();
    call.charge(output.len().saturating_mul(changed.len()), OUTSIDE_MILLIFUEL)?;
    let (dims, data) = output.into_parts();
    by_type!(data, numbers, elements => {
        let mut elements = unshared(elements);
        for axis in changed {
            let last = axis.from as f64 - 1.0;
            let outside = |index: &usize| !(0.0..=last).contains(&axis.input_coordinate(*index));
            let Lines { outer, length, inner } = Lines::along(&dims, axis.at);
            for index in (0..length).filter(outside) {
                for outer in 0..outer {
                    elements[(outer * length + index) * inner..][..inner].fill(Number::from_f64(value));
                }
            }
        }
        Tensor::new(dims, elements)
    })
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestNode, node, tensor};
    use crate::{ErrorKind, Tensor};

    fn run(case: TestNode, input: Tensor, scale: f32) -> Result<Tensor, ErrorKind> {
        let scales = tensor(&[1], [scale]);
        let outputs = case.run(vec![Some(input), None, Some(scales)]);
        outputs.map(|mut outputs| outputs.swap_remove(0)).map_err(|error| error.kind)
    }

    #[test]
    fn scales_are_checked_before_anything_is_allocated() {
        let input = || tensor(&[3], [1_u8, 2, 3]);
        for (scale, kind) in [
            (0.0, ErrorKind::Trap),
            (-1.0, ErrorKind::Trap),
            (f32::NAN, ErrorKind::Trap),
            (f32::INFINITY, ErrorKind::MemoryExceeded),
            (1e12, ErrorKind::MemoryExceeded),
        ] {
            for mode in ["nearest", "linear", "cubic"] {
                assert_eq!(run(node("Resize").text("mode", mode), input(), scale), Err(kind));
            }
        }
        assert_eq!(run(node("Resize"), input(), 0.1), Ok(tensor::<u8>(&[0], [])));
        let empty = run(node("Resize"), tensor::<u8>(&[0], []), 2.0);
        assert_eq!(empty, Ok(tensor::<u8>(&[0], [])));
    }

    #[test]
    fn pytorch_half_pixel_maps_a_single_output_to_the_first_input() {
        let case = node("Resize")
            .text("mode", "cubic")
            .text("coordinate_transformation_mode", "pytorch_half_pixel");
        let input = tensor(&[3], [1.0_f32, 2.0, 4.0]);
        assert_eq!(run(case, input, 0.34), Ok(tensor(&[1], [1.0_f32])));
    }

    #[test]
    fn integers_are_rounded_and_saturate() {
        let case = || node("Resize").text("mode", "linear");
        assert_eq!(
            run(case(), tensor(&[3], [0_u8, 5, 9]), 2.0),
            Ok(tensor(&[6], [0_u8, 1, 4, 6, 8, 9]))
        );
        let output =
            run(node("Resize").text("mode", "cubic"), tensor(&[4], [0_u8, 255, 255, 0]), 2.0);
        assert_eq!(output.unwrap().elements::<u8>().unwrap()[3..5], [255, 255]);
    }

    #[test]
    fn operator_set_10_rounds_down_when_it_enlarges() {
        let input = || tensor(&[10], (0..10).collect::<Vec<i32>>());
        let run = |scale: f32| {
            let inputs = vec![Some(input()), Some(tensor(&[1], [scale]))];
            node("Resize").opset(10).run(inputs).unwrap().swap_remove(0)
        };
        assert_eq!(run(0.6), tensor(&[6], [0, 2, 4, 5, 7, 9]));
        assert_eq!(run(1.5).elements::<i32>().unwrap()[..5], [0, 0, 1, 2, 2]);
    }

    /// In each case, rounding the ratio of the two lengths to f32 would select another element.
    #[test]
    fn sizes_do_not_round_coordinates() {
        for (mode, nearest, from, to, index, expected) in [
            ("asymmetric", "round_prefer_ceil", 7, 2_i64, 1, 4),
            ("half_pixel", "round_prefer_ceil", 14, 1, 0, 7),
            ("half_pixel", "round_prefer_floor", 14, 19, 9, 6),
            ("asymmetric", "floor", 14, 2, 1, 7),
        ] {
            let case = node("Resize")
                .text("coordinate_transformation_mode", mode)
                .text("nearest_mode", nearest);
            let input = tensor(&[from], (0_i64..).take(from).collect::<Vec<_>>());
            let inputs = vec![Some(input), None, None, Some(tensor(&[1], [to]))];
            let output = case.run(inputs).unwrap().swap_remove(0);
            let found = output.elements::<i64>().unwrap()[index];
            assert_eq!(found, expected, "{mode} {nearest} {from} to {to}");
        }
    }

    #[test]
    fn operator_set_11_requires_the_roi_input() {
        let input = tensor(&[1], [1_u8]);
        let refused = run(node("Resize").opset(11), input, 2.0);
        assert_eq!(refused, Err(ErrorKind::BadModel));
    }
}
