//! `Concat`: joins tensors along an axis.

use crate::Tensor;
use crate::call::Call;
use crate::dtype::ANY;
use crate::error::{Result, bad_model, trap};
use crate::operator::{Kind, Operator, VARIADIC, attribute, operator};
use crate::shape::{normalize_axis, volume};
use crate::tensor::by_type;

pub(crate) const OPERATORS: &[Operator] = &[operator("Concat", concat)
    .types(ANY)
    .inputs(1, VARIADIC)
    .attributes(&[attribute("axis", Kind::Int)])];

/// Fixed price per contiguous block copied from an input, on top of the price per element.
const BLOCK_MILLIFUEL: u64 = 4_000;

pub(crate) fn concat(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let first = call.input(0)?;
    let axis = call.int("axis");
    let axis = axis.ok_or_else(|| bad_model("the attribute axis is missing"))?;
    let axis = normalize_axis(axis, first.rank())?;
    let mut dims = first.dims().to_vec();
    dims[axis] = 0;
    for at in 0..call.inputs.len() {
        let input = call.input(at)?;
        // Every axis except `axis` must have the same length as in the first input.
        let mut input_dims = input.dims().to_vec();
        if let Some(length) = input_dims.get_mut(axis) {
            dims[axis] = dims[axis].saturating_add(*length);
            *length = first.dims()[axis];
        }
        if input_dims != first.dims() {
            let first = first.dims();
            let other = input.dims();
            return Err(trap(format!(
                "cannot concatenate shapes {first:?} and {other:?} along axis {axis}"
            )));
        }
        call.reserve_texts(input.len(), input)?;
    }
    let elements = call.reserve_output(&dims, first.dtype())?;
    // Each input contributes one contiguous block per index of the axes before `axis`.
    let blocks = if elements == 0 { 0 } else { volume(&dims[..axis])? };
    call.charge(blocks.saturating_mul(call.inputs.len()), BLOCK_MILLIFUEL)?;
    by_type!(first.data(), any, first_elements => {
        let mut parts = vec![first_elements.as_slice()];
        for at in 1..call.inputs.len() {
            parts.push(call.elements(at)?);
        }
        let mut out = Vec::with_capacity(elements);
        for block in 0..blocks {
            for part in &parts {
                let length = part.len() / blocks;
                out.extend_from_slice(&part[block * length..][..length]);
            }
        }
        Ok(vec![Tensor::new(dims, out)?])
    })
}

#[cfg(test)]
mod tests {
    use crate::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn only_the_axis_may_differ() {
        let run = |dims: &[usize], axis: i64| {
            let other = tensor(dims, vec![1_u8; dims.iter().product()]);
            let inputs = vec![Some(tensor(&[2, 2], [0_u8; 4])), Some(other)];
            let outputs = node("Concat").int("axis", axis).run(inputs);
            outputs.map(|outputs| outputs[0].dims().to_vec()).map_err(|error| error.kind)
        };
        assert_eq!(run(&[2, 0], -1), Ok(vec![2, 2]));
        assert_eq!(run(&[1, 2], 0), Ok(vec![3, 2]));
        for (dims, axis) in [(&[1, 2][..], 1), (&[2], 0), (&[2, 2, 1], 0), (&[2, 2], 2)] {
            assert_eq!(run(dims, axis), Err(ErrorKind::Trap), "{dims:?} along {axis}");
        }
    }

    #[test]
    fn inputs_of_different_types_are_rejected() {
        let inputs = vec![Some(tensor(&[1], [0_u8])), Some(tensor(&[1], [0_i8]))];
        let error = node("Concat").int("axis", 0).run(inputs).unwrap_err();
        assert_eq!(error.kind, ErrorKind::UnsupportedType);
    }
}
