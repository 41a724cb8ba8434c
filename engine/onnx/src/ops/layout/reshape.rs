//! Operators that change a tensor's shape without moving its elements (`Reshape`, `Flatten`,
//! `Squeeze`, `Unsqueeze`), or that return its shape or size (`Shape`, `Size`).

use crate::Tensor;
use crate::call::{Call, to_i64, to_usize};
use crate::dtype::ANY;
use crate::error::{Result, bad_model, trap};
use crate::operator::{Kind, Operator, OperatorFn, attribute, operator};
use crate::ops::reduction::merged_axes::marked_axes;
use crate::shape::{normalize_axis, volume};

pub(crate) const OPERATORS: &[Operator] = &[
    constant_cost("Reshape", reshape)
        .inputs(2, 2)
        .attributes(&[attribute("allowzero", Kind::Int).since(14)]),
    constant_cost("Flatten", flatten).attributes(&[attribute("axis", Kind::Int)]),
    constant_cost("Squeeze", squeeze).until(12).attributes(&[attribute("axes", Kind::Ints)]),
    constant_cost("Squeeze", squeeze).since(13).inputs(1, 2),
    constant_cost("Unsqueeze", unsqueeze).until(12).attributes(&[attribute("axes", Kind::Ints)]),
    constant_cost("Unsqueeze", unsqueeze).since(13).inputs(2, 2),
    constant_cost("Shape", shape).attributes(&[
        attribute("start", Kind::Int).since(15),
        attribute("end", Kind::Int).since(15),
    ]),
    constant_cost("Size", size),
];

/// Builds an operator whose cost does not depend on the number of elements.
const fn constant_cost(name: &'static str, run: OperatorFn) -> Operator {
    operator(name, run).types(ANY).millifuel_per_write(0)
}

/// Returns the first input with the shape `dims`; fails if the number of elements differs.
fn reshaped(call: &mut Call<'_>, dims: Vec<usize>) -> Result<Vec<Tensor>> {
    let input = call.take(0)?;
    if volume(&dims).ok() != Some(input.len()) {
        let why = format!("cannot reshape an input of shape {:?} to {dims:?}", input.dims());
        return Err(trap(why));
    }
    call.reserve_output(&dims, input.dtype())?;
    Ok(vec![input.reshaped(dims)?])
}

/// In the requested shape, one -1 stands for the length that makes the number of elements match. A
/// 0 copies the input's length on that axis, unless `allowzero` is set.
fn reshape(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let requested: &[i64] = call.short_list(1)?.elements()?;
    let keeps_zero = call.flag("allowzero", false);
    let mut dims = Vec::new();
    let mut inferred = None;
    for (at, length) in requested.iter().enumerate() {
        dims.push(match length {
            -1 if inferred.is_none() => {
                inferred = Some(at);
                1
            }
            0 if !keeps_zero => *input.dims().get(at).ok_or_else(|| {
                trap(format!(
                    "shape[{at}] is 0, but input shape {:?} has no such axis to copy",
                    input.dims()
                ))
            })?,
            length => to_usize(*length)?,
        });
    }
    if let Some(at) = inferred {
        let known = volume(&dims)?;
        let length = input.len().checked_div(known);
        dims[at] = length.ok_or_else(|| trap(format!("cannot infer the -1 in {requested:?}")))?;
    }
    reshaped(call, dims)
}

fn flatten(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let dims = call.input(0)?.dims();
    // `axis` is a position between axes, so it may equal the rank.
    let at = match call.int("axis").unwrap_or(1) {
        at if to_usize(at).is_ok_and(|at| at == dims.len()) => dims.len(),
        at => normalize_axis(at, dims.len())?,
    };
    let dims = vec![volume(&dims[..at])?, volume(&dims[at..])?];
    reshaped(call, dims)
}

fn squeeze(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let dims = call.input(0)?.dims();
    let removed = match call.ints_of("axes", 1)? {
        Some(axes) => marked_axes(&axes, dims.len())?,
        None => dims.iter().map(|length| *length == 1).collect(),
    };
    if let Some(axis) = (0..dims.len()).find(|axis| removed[*axis] && dims[*axis] != 1) {
        return Err(trap(format!("cannot squeeze axis {axis} of {dims:?}")));
    }
    let kept = dims
        .iter()
        .zip(removed)
        .filter(|(_, removed)| !removed)
        .map(|(length, _)| *length)
        .collect();
    reshaped(call, kept)
}

fn unsqueeze(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let dims = call.input(0)?.dims();
    let axes = call.ints_of("axes", 1)?;
    let axes = axes.ok_or_else(|| bad_model("the attribute axes is missing"))?;
    let added = marked_axes(&axes, dims.len().saturating_add(axes.len()))?;
    let mut old = dims.iter();
    let expanded = added.iter().map_while(|added| match added {
        true => Some(1),
        false => old.next().copied(),
    });
    let expanded: Vec<usize> = expanded.collect();
    if expanded.len() != added.len() {
        return Err(trap(format!("duplicate axis in {axes:?}")));
    }
    reshaped(call, expanded)
}

fn shape(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let dims = call.input(0)?.dims();
    // `start` and `end` are clamped to the rank; negative values count from the last axis.
    let position = |name: &str, default: usize| match call.int(name) {
        None => default,
        Some(at) if at < 0 => normalize_axis(at, dims.len()).unwrap_or(0),
        Some(at) => normalize_axis(at, dims.len()).unwrap_or(dims.len()),
    };
    let start = position("start", 0);
    let end = position("end", dims.len());
    let lengths = dims
        .get(start..end)
        .unwrap_or_default()
        .iter()
        .map(|length| to_i64(*length))
        .collect::<Result<Vec<_>>>()?;
    call.reserve_output(&[lengths.len()], crate::Dtype::I64)?;
    Ok(vec![Tensor::new([lengths.len()], lengths)?])
}

pub(crate) fn size(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    call.reserve_output(&[], crate::Dtype::I64)?;
    Ok(vec![Tensor::scalar(to_i64(call.input(0)?.len())?)])
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};
    use crate::{ErrorKind, Tensor};

    fn zeros(dims: &[usize]) -> Tensor {
        tensor(dims, vec![0_u8; dims.iter().product()])
    }

    fn list(values: &[i64]) -> Tensor {
        tensor(&[values.len()], values)
    }

    #[test]
    fn reshape_infers_and_keeps_lengths() {
        let run = |dims: &[usize], requested: &[i64], allowzero: i64| {
            let case = node("Reshape").int("allowzero", allowzero);
            let outputs = case.run(vec![Some(zeros(dims)), Some(list(requested))]);
            outputs.map(|outputs| outputs[0].dims().to_vec()).ok()
        };
        assert_eq!(run(&[2, 3], &[0, -1], 0), Some(vec![2, 3]));
        assert_eq!(run(&[1], &[], 0), Some(vec![]));
        assert_eq!(run(&[0, 3], &[3, 0], 1), Some(vec![3, 0]));
        assert_eq!(run(&[0, 3], &[0, -1], 1), None);
        assert_eq!(run(&[2], &[1, 1, 0], 0), None);
        let invalid_shapes: [&[i64]; 5] =
            [&[], &[-1, -1], &[-2, -3], &[4, -1], &[i64::MAX, i64::MAX, -1]];
        for requested in invalid_shapes {
            assert_eq!(run(&[2, 3], requested, 0), None, "{requested:?}");
        }
    }

    #[test]
    fn axes_are_checked() {
        let run = |operator: &str, axes: &[i64]| {
            let outputs = node(operator).run(vec![Some(zeros(&[1, 2])), Some(list(axes))]);
            outputs.map(|outputs| outputs[0].dims().to_vec()).map_err(|error| error.kind)
        };
        assert_eq!(run("Squeeze", &[-2, 0]), Ok(vec![2]));
        assert_eq!(run("Squeeze", &[]), Ok(vec![1, 2]));
        assert_eq!(run("Squeeze", &[1]), Err(ErrorKind::Trap));
        assert_eq!(run("Unsqueeze", &[-1, 0]), Ok(vec![1, 1, 2, 1]));
        assert_eq!(run("Unsqueeze", &[0, -4]), Err(ErrorKind::Trap));
        assert_eq!(run("Unsqueeze", &[i64::MIN]), Err(ErrorKind::Trap));
        assert_eq!(run("Unsqueeze", &[0, 1, 2, 3, 4, 5, 6]), Err(ErrorKind::LimitExceeded));
    }

    #[test]
    fn squeeze_checks_the_axes_of_an_empty_tensor() {
        let run = |dims: &[usize]| {
            let outputs = node("Squeeze").run(vec![Some(zeros(dims)), Some(list(&[1]))]);
            outputs.map_err(|error| error.kind)
        };
        assert_eq!(run(&[0, 1]), Ok(vec![zeros(&[0])]));
        assert_eq!(run(&[0, 3]), Err(ErrorKind::Trap));
        assert_eq!(run(&[0, 0]), Err(ErrorKind::Trap));
    }

    #[test]
    fn older_operator_sets_have_attributes() {
        let input = || vec![Some(zeros(&[2, 1]))];
        let dims = |case: crate::testing::TestNode| case.run(input()).unwrap()[0].dims().to_vec();
        assert_eq!(dims(node("Squeeze").opset(12).ints("axes", &[1])), [2]);
        assert_eq!(dims(node("Unsqueeze").opset(11).ints("axes", &[-1])), [2, 1, 1]);
        let refused = node("Squeeze").ints("axes", &[1]).run(input()).unwrap_err();
        assert_eq!(refused.kind, ErrorKind::UnsupportedOperator);
    }
}
