//! `Expand` and `Tile`: operators that repeat a tensor.

use super::view;
use crate::Tensor;
use crate::call::{Call, to_usize};
use crate::dtype::ANY;
use crate::error::{Result, trap};
use crate::operator::{Operator, operator};
use crate::shape::{broadcast, broadcast_strides, strides};

pub(crate) const OPERATORS: &[Operator] = &[
    operator("Expand", expand).since(8).types(ANY).inputs(2, 2),
    operator("Tile", tile).types(ANY).inputs(2, 2),
];

/// Broadcasts the first input against the shape in the second input.
fn expand(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let shape = call
        .short_list(1)?
        .elements::<i64>()?
        .iter()
        .map(|length| to_usize(*length))
        .collect::<Result<Vec<_>>>()?;
    let input = call.input(0)?;
    let dims = broadcast(input.dims(), &shape)?;
    if dims == input.dims() {
        call.reserve_output(&dims, input.dtype())?;
        return Ok(vec![call.take(0)?]);
    }
    let strides = broadcast_strides(input.dims(), &dims);
    Ok(vec![view::copy_strided(call, input, &dims, 0, &strides)?])
}

fn tile(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let repeats: &[i64] = call.short_list(1)?.elements()?;
    if repeats.len() != input.rank() {
        return Err(trap(format!(
            "repeats {repeats:?} must have one value per axis of input shape {:?}",
            input.dims()
        )));
    }
    // Each axis becomes two: one of stride 0 for the repeats, and the original one.
    let mut split_dims = Vec::new();
    let mut steps = Vec::new();
    let mut dims = Vec::new();
    let axes = input.dims().iter().zip(strides(input.dims()));
    for ((length, stride), repeats) in axes.zip(repeats) {
        let repeats = to_usize(*repeats)?;
        split_dims.extend([repeats, *length]);
        steps.extend([0, stride]);
        dims.push(repeats.saturating_mul(*length));
    }
    if dims == input.dims() {
        call.reserve_output(&dims, input.dtype())?;
        return Ok(vec![call.take(0)?]);
    }
    Ok(vec![view::copy_strided(call, input, &split_dims, 0, &steps)?.reshaped(dims)?])
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};
    use crate::{ErrorKind, Tensor};

    /// Runs `operator` and returns the dimensions of its output or the kind of its error.
    fn run(operator: &str, input: Tensor, lengths: &[i64]) -> Result<Vec<usize>, ErrorKind> {
        let lengths = tensor(&[lengths.len()], lengths);
        let outputs = node(operator).run(vec![Some(input), Some(lengths)]);
        outputs.map(|outputs| outputs[0].dims().to_vec()).map_err(|error| error.kind)
    }

    #[test]
    fn nothing_is_allocated_beyond_the_budget() {
        let huge = 1 << 40;
        let one = || tensor(&[1, 1], [0_u8]);
        for operator in ["Expand", "Tile"] {
            assert_eq!(run(operator, one(), &[huge, 1]), Err(ErrorKind::MemoryExceeded));
            assert_eq!(run(operator, one(), &[huge, huge]), Err(ErrorKind::MemoryExceeded));
            assert_eq!(run(operator, one(), &[-1, 1]), Err(ErrorKind::Trap));
            let empty = [usize::try_from(huge).unwrap(), 0];
            assert_eq!(run(operator, one(), &[huge, 0]), Ok(empty.to_vec()), "{operator}");
        }
        let text = tensor(&[1], ["x".repeat(1 << 20)]);
        assert_eq!(run("Tile", text, &[1 << 20]), Err(ErrorKind::MemoryExceeded));
    }

    #[test]
    fn a_shape_may_be_shorter_than_the_input() {
        assert_eq!(run("Expand", tensor(&[2, 1], [0_u8; 2]), &[3]), Ok(vec![2, 3]));
        assert_eq!(run("Expand", tensor(&[2, 1], [0_u8; 2]), &[3, 1]), Err(ErrorKind::Trap));
        assert_eq!(run("Tile", tensor(&[2, 1], [0_u8; 2]), &[3]), Err(ErrorKind::Trap));
    }
}
