//! `Identity` and `Dropout`, which both return their input: dropout has no effect in inference.

use crate::call::Call;
use crate::convert::cast;
use crate::dtype::{ANY, SEQUENCE};
use crate::error::{Result, unsupported};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("Identity", identity).types(ANY.union(SEQUENCE)).millifuel_per_write(0),
    operator("Dropout", dropout)
        .until(11)
        .outputs(2)
        .millifuel_per_write(0)
        .attributes(&[attribute("ratio", Kind::Float)]),
    operator("Dropout", dropout)
        .since(12)
        .inputs(1, 3)
        .outputs(2)
        .millifuel_per_write(0)
        .attributes(&[attribute("seed", Kind::Int)]),
];

fn identity(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.take(0)?;
    call.reserve_output(input.dims(), input.dtype())?;
    Ok(vec![input])
}

/// Returns the input and, if the second output is used, a mask of ones. The optional inputs 1 and 2
/// are `ratio` and `training_mode`; training mode is supported only with a ratio of 0.
fn dropout(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let training_mode = call.optional(2).is_some() && call.scalar::<bool>(2)?;
    if training_mode && !is_ratio_zero(call)? {
        return Err(unsupported("training_mode"));
    }
    let wants_mask = call.is_output_used(1);
    let mut outputs = identity(call)?;
    if wants_mask {
        let dims = outputs[0].dims();
        // Up to operator set 9 the mask has the type of the input.
        let dtype = if call.opset() < 10 { outputs[0].dtype() } else { Dtype::Bool };
        let elements = call.reserve_output(dims, dtype)?;
        call.reserve_scratch(elements, Dtype::Bool)?;
        call.charge(elements, MASK_MILLIFUEL)?;
        let mask = Tensor::new(dims, vec![true; elements])?;
        outputs.push(cast(mask, dtype)?);
    }
    Ok(outputs)
}

/// Fuel price of one element of the dropout mask.
const MASK_MILLIFUEL: u64 = 500;

/// Whether the `ratio` input is a single 0. An omitted ratio defaults to 0.5.
fn is_ratio_zero(call: &Call<'_>) -> Result<bool> {
    match call.optional(1) {
        Some(ratio) if ratio.len() == 1 => {
            Ok(cast(ratio.clone(), Dtype::F64)?.elements::<f64>()? == [0.0])
        }
        _ => Ok(false),
    }
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn training_is_refused_unless_it_drops_nothing() {
        let run = |ratio: f32| {
            let input = tensor(&[2], [1.0_f32, 2.0]);
            let training = tensor(&[], [true]);
            let inputs = [input, tensor(&[], [ratio]), training].map(Some);
            node("Dropout").outputs(2).run(inputs.into())
        };
        assert_eq!(run(0.5).unwrap_err().kind, ErrorKind::UnsupportedOperator);
        assert_eq!(run(0.0).unwrap()[1], tensor(&[2], [true; 2]));
    }

    #[test]
    fn the_mask_has_the_input_type_up_to_opset_9() {
        let input = tensor(&[2], [1.0_f32, 2.0]);
        let outputs = node("Dropout").opset(9).outputs(2).run(vec![Some(input)]);
        assert_eq!(outputs.unwrap()[1], tensor(&[2], [1.0_f32; 2]));
    }
}
