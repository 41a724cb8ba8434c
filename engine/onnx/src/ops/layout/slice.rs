//! `Slice` and `Split`. Both describe each output as a strided view of the input (an offset,
//! dimensions and strides), which `view::copy_strided` then copies.

use super::view;
use crate::Tensor;
use crate::budget::collect_exact;
use crate::call::{Call, to_i64, to_usize};
use crate::dtype::ANY;
use crate::error::{Result, bad_model, trap};
use crate::operator::{Kind, Operator, VARIADIC, attribute, operator};
use crate::shape::{normalize_axis, strides};

pub(crate) const OPERATORS: &[Operator] =
    &[
        operator("Slice", slice).until(9).types(ANY).attributes(&[
            attribute("starts", Kind::Ints),
            attribute("ends", Kind::Ints),
            attribute("axes", Kind::Ints),
        ]),
        operator("Slice", slice).since(10).types(ANY).inputs(3, 5),
        operator("Split", split)
            .until(12)
            .types(ANY)
            .outputs(VARIADIC)
            .attributes(&[attribute("axis", Kind::Int), attribute("split", Kind::Ints)]),
        operator("Split", split).since(13).types(ANY).inputs(1, 2).outputs(VARIADIC).attributes(&[
            attribute("axis", Kind::Int),
            attribute("num_outputs", Kind::Int).since(18),
        ]),
    ];

fn slice(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let missing = || bad_model("starts or ends are missing");
    let starts = call.ints_of("starts", 1)?.ok_or_else(missing)?;
    let ends = call.ints_of("ends", 2)?.ok_or_else(missing)?;
    let axes = match call.ints_of("axes", 3)? {
        Some(axes) => axes,
        None => (0..).take(starts.len()).collect(),
    };
    let steps = match call.ints_of("steps", 4)? {
        Some(steps) => steps,
        None => vec![1; starts.len()],
    };
    if [ends.len(), axes.len(), steps.len()] != [starts.len(); 3] {
        return Err(trap("starts, ends, axes and steps differ in length"));
    }
    let mut dims = input.dims().to_vec();
    let mut strides = strides(input.dims());
    let mut offset = 0_usize;
    let mut is_sliced = vec![false; dims.len()];
    for (((start, end), axis), step) in starts.iter().zip(&ends).zip(&axes).zip(&steps) {
        let axis = normalize_axis(*axis, dims.len())?;
        if std::mem::replace(&mut is_sliced[axis], true) {
            return Err(trap(format!("duplicate axis in {axes:?}")));
        }
        let (first, length) = range(dims[axis], *start, *end, *step)?;
        offset = offset.wrapping_add(first.wrapping_mul(strides[axis]));
        strides[axis] = strides[axis].wrapping_mul(twos_complement(*step));
        dims[axis] = length;
    }
    // A slice that selects every element in order needs no copy.
    if dims == input.dims() && steps.iter().all(|step| *step > 0) {
        call.reserve_output(&dims, input.dtype())?;
        return Ok(vec![call.take(0)?]);
    }
    Ok(vec![view::copy_strided(call, input, &dims, offset, &strides)?])
}

/// The first index and the number of indices that `start:end:step` selects on an axis of `length`.
/// `end` is exclusive. Negative bounds count from the end, and bounds out of range are clamped.
fn range(length: usize, start: i64, end: i64, step: i64) -> Result<(usize, usize)> {
    let length = to_i64(length)?;
    let from_start = |at: i64| {
        if at < 0 { at.saturating_add(length) } else { at }
    };
    let (first, span) = match step {
        0 => return Err(trap("steps must not contain 0")),
        1.. => {
            let first = from_start(start).clamp(0, length);
            (first, from_start(end).clamp(0, length) - first)
        }
        _ if length == 0 => (0, 0),
        _ => {
            let first = from_start(start).clamp(0, length - 1);
            (first, first - from_start(end).clamp(-1, length - 1))
        }
    };
    let count = span.max(0).unsigned_abs().div_ceil(step.unsigned_abs());
    Ok((to_usize(first)?, usize::try_from(count).unwrap_or(usize::MAX)))
}

/// Converts a step to two's complement, the form in which `view::copy_strided` takes negative
/// strides. Arithmetic on such strides must wrap.
fn twos_complement(step: i64) -> usize {
    let size = usize::try_from(step.unsigned_abs()).unwrap_or(0);
    if step < 0 { size.wrapping_neg() } else { size }
}

fn split(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let axis = normalize_axis(call.int("axis").unwrap_or(0), input.rank())?;
    let length = input.dims()[axis];
    let outputs = call.node.outputs.len();
    let lengths = match call.ints_of("split", 1)? {
        Some(lengths) => lengths.iter().map(|length| to_usize(*length)).collect::<Result<_>>()?,
        None => even_lengths(call, length, outputs)?,
    };
    if lengths.len() != outputs {
        let parts = lengths.len();
        return Err(trap(format!("{parts} split sizes for {outputs} outputs")));
    }
    parts(call, input, axis, &lengths)
}

/// Splits `tensor` along `axis` into parts of the given `lengths`, which must add up to the length
/// of the axis.
pub(crate) fn parts(
    call: &Call<'_>,
    tensor: &Tensor,
    axis: usize,
    lengths: &[usize],
) -> Result<Vec<Tensor>> {
    let mut dims = tensor.dims().to_vec();
    let strides = strides(tensor.dims());
    let length = dims[axis];
    let sum = lengths.iter().fold(0, |sum: usize, part| sum.saturating_add(*part));
    if sum != length {
        return Err(trap(format!(
            "the split sizes add up to {sum}, but the axis has size {length}"
        )));
    }
    let mut first = 0_usize;
    let parts = lengths.iter().map(|length| {
        dims[axis] = *length;
        let offset = first.wrapping_mul(strides[axis]);
        first += length;
        view::copy_strided(call, tensor, &dims, offset, &strides)
    });
    collect_exact(parts)
}

/// The lengths of `outputs` equal parts of an axis, for a `Split` that lists no lengths. With
/// `num_outputs`, the last part may be shorter.
fn even_lengths(call: &Call<'_>, length: usize, outputs: usize) -> Result<Vec<usize>> {
    let uneven =
        || trap(format!("an axis of size {length} cannot be split into {outputs} equal parts"));
    let part = match call.int("num_outputs") {
        Some(number) if to_usize(number)? == outputs => length.div_ceil(outputs.max(1)),
        Some(number) => {
            return Err(bad_model(format!(
                "num_outputs is {number}, but the node has {outputs} outputs"
            )));
        }
        None if call.opset() >= 18 => return Err(bad_model("split or num_outputs is missing")),
        None if length.is_multiple_of(outputs) => length / outputs.max(1),
        None => return Err(uneven()),
    };
    let mut lengths = vec![part; outputs];
    if let Some(last) = lengths.last_mut() {
        let before_last = part.saturating_mul(outputs - 1);
        *last = length.checked_sub(before_last).ok_or_else(uneven)?;
    }
    Ok(lengths)
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};
    use crate::{ErrorKind, Tensor};

    fn list(values: &[i64]) -> Option<Tensor> {
        Some(tensor(&[values.len()], values))
    }

    #[test]
    fn slices_clamp_and_step() {
        let min = i64::MIN;
        let max = i64::MAX;
        let cases: [(i64, i64, i64, &[u8]); 11] = [
            (1, max, 2, &[1, 3]),
            (max, min, -1, &[4, 3, 2, 1, 0]),
            (-1, -6, -2, &[4, 2, 0]),
            (3, 0, -1, &[3, 2, 1]),
            (min, max, max, &[0]),
            (max, min, min, &[4]),
            (2, 2, 1, &[]),
            (3, 1, 1, &[]),
            (1, 3, -1, &[]),
            (-2, max, 1, &[3, 4]),
            (9, 9, 1, &[]),
        ];
        for (start, end, step, expected) in cases {
            let input = Some(tensor(&[5], [0_u8, 1, 2, 3, 4]));
            let inputs = vec![input, list(&[start]), list(&[end]), list(&[-1]), list(&[step])];
            let output = node("Slice").run(inputs).unwrap().swap_remove(0);
            assert_eq!(output.elements::<u8>().unwrap(), expected, "{start}:{end}:{step}");
        }
    }

    #[test]
    fn invalid_slices_trap() {
        let cases: [[&[i64]; 4]; 4] = [
            [&[0], &[1], &[0], &[0]],
            [&[0, 0], &[1, 1], &[0, -2], &[1, 1]],
            [&[0], &[1, 2], &[0], &[1]],
            [&[0], &[1], &[2], &[1]],
        ];
        for case in cases {
            let mut inputs = vec![Some(tensor(&[2, 2], [0_u8; 4]))];
            inputs.extend(case.map(list));
            let error = node("Slice").run(inputs).unwrap_err();
            assert_eq!(error.kind, ErrorKind::Trap, "{case:?}");
        }
    }

    #[test]
    fn reversed_axes_of_an_empty_tensor_stay_empty() {
        let input = Some(tensor::<f32>(&[0, 3], []));
        let inputs = vec![input, list(&[-1]), list(&[i64::MIN]), list(&[0]), list(&[-1])];
        assert_eq!(node("Slice").run(inputs).unwrap()[0].dims(), [0, 3]);
    }

    #[test]
    fn split_lengths_must_add_up_to_the_axis_length() {
        let run = |parts: Option<Tensor>, number: Option<i64>, outputs: usize| {
            let case =
                number.map_or(node("Split"), |number| node("Split").int("num_outputs", number));
            let input = Some(tensor(&[5], [0_u8, 1, 2, 3, 4]));
            let outputs = case.outputs(outputs).run(vec![input, parts]);
            outputs.map(|all| all.iter().map(Tensor::len).collect()).map_err(|error| error.kind)
        };
        assert_eq!(run(None, Some(2), 2), Ok(vec![3, 2]));
        assert_eq!(run(None, Some(4), 4), Err(ErrorKind::Trap));
        assert_eq!(run(None, None, 1), Err(ErrorKind::BadModel));
        assert_eq!(run(list(&[5, 0]), None, 2), Ok(vec![5, 0]));
        assert_eq!(run(list(&[5, 1]), None, 2), Err(ErrorKind::Trap));
        assert_eq!(run(list(&[6, -1]), None, 2), Err(ErrorKind::Trap));
    }
}
