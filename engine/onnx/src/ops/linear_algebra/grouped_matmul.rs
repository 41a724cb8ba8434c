//! `GroupedMatMul`: multiplies each input row by the matrices that an index tensor chooses for it,
//! as in a mixture-of-experts layer. A choice is one pair of a row and a matrix.

use super::product_cost::{charge_transposed, reserve_products};
use crate::call::Call;
use crate::convert::Number;
use crate::error::{Result, trap};
use crate::kernels::{Matrix, multiply};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::indexing::index_offsets::normalize_indices;
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] =
    &[operator("GroupedMatMul", |call| call.run_widened(run))
        .since(29)
        .inputs(3, 4)
        .attributes(&[attribute("transB", Kind::Int)])];

/// Fuel prices per choice, and per element that is copied for a choice.
const CHOICE_MILLIFUEL: u64 = 100_000;
const COPY_MILLIFUEL: u64 = 500;

/// The inputs are the rows `[rows, inner]`, the matrices `[count, inner, columns]` (each transposed
/// if `transB` is set), the indices of the chosen matrices `[rows, per_row]`, and an optional bias
/// `[count, columns]`. The output is `[rows, per_row, columns]`.
fn run(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let input = call.input(0)?;
    let matrices = call.input(1)?;
    let choices = call.input(2)?;
    let dims = (input.dims(), matrices.dims(), choices.dims());
    let mismatch = || trap(format!("incompatible input shapes {dims:?}"));
    let (&[rows, inner], &[count, height, width], &[choice_rows, per_row]) = dims else {
        return Err(mismatch());
    };
    let transposed = call.flag("transB", false);
    let (matrix_rows, columns) = match transposed {
        true => (width, height),
        false => (height, width),
    };
    let bias = call.optional(3);
    let fits = bias.is_none_or(|bias| bias.dims() == [count, columns]);
    if !fits || (choice_rows, matrix_rows) != (rows, inner) {
        return Err(mismatch());
    }
    let dims = [rows, per_row, columns];
    let elements = call.reserve_output(&dims, input.dtype())?;
    let chosen = normalize_indices(call, choices, count)?;
    call.charge(chosen.len(), CHOICE_MILLIFUEL)?;
    call.reserve_scratch(chosen.len().saturating_mul(2), Dtype::I64)?;
    // Sort the choices by matrix, so that each matrix needs one product for all of its rows. If the
    // output is empty, `min` leaves no choices.
    let mut order: Vec<usize> = (0..chosen.len().min(elements)).collect();
    order.sort_by_key(|choice| chosen[*choice]);
    let groups = || order.chunk_by(|a, b| chosen[*a] == chosen[*b]);
    let copied = order.len().saturating_mul(inner.saturating_add(columns));
    call.charge(copied, COPY_MILLIFUEL)?;
    call.reserve_scratch(copied, input.dtype())?;
    for group in groups() {
        let sizes = [group.len(), inner, columns];
        reserve_products(call, input.dtype(), 1, sizes)?;
        if transposed {
            charge_transposed(call, input.dtype(), 1, sizes)?;
        }
    }
    by_type!(input.data(), [F32 F64], input => {
        let bias = bias.map(Tensor::elements).transpose()?;
        let mut out = vec![Default::default(); elements];
        for group in groups() {
            let matrix = chosen[group[0]];
            let right = &call.elements(1)?[matrix * inner * columns..][..inner * columns];
            let right = Matrix::new(right, height, width);
            let right = if transposed { right.transposed() } else { right };
            let mut left = Vec::with_capacity(group.len() * inner);
            for choice in group {
                left.extend_from_slice(&input[choice / per_row * inner..][..inner]);
            }
            let mut products = vec![Default::default(); group.len() * columns];
            let left = Matrix::new(&left, group.len(), inner);
            multiply(left, right, &mut products, call.budget().threads());
            for (choice, product) in group.iter().zip(products.chunks_exact_mut(columns)) {
                if let Some(bias) = bias {
                    let bias = &bias[matrix * columns..];
                    product.iter_mut().zip(bias).for_each(|(x, bias)| *x = x.plus(*bias));
                }
                out[choice * columns..][..columns].copy_from_slice(product);
            }
        }
        Ok(vec![Tensor::new(dims, out)?])
    })
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};
    use crate::{ErrorKind, Tensor};

    #[test]
    fn rows_are_multiplied_by_the_matrices_they_choose() {
        let input = tensor(&[3, 2], [1.0_f32, 2.0, 3.0, 4.0, 5.0, 6.0]);
        let matrices = tensor(&[2, 2, 1], [1.0_f32, 10.0, 100.0, 1_000.0]);
        let transposed = matrices.clone().reshaped([2, 1, 2]).unwrap();
        let choices = tensor(&[3, 2], [1_i32, 0, 0, 0, 0, 1]);
        let bias = tensor(&[2, 1], [0.5_f32, -0.5]);
        let sums = [2_099.5_f32, 21.5, 43.5, 43.5, 65.5, 6_499.5];
        for (flag, matrices) in [(0, matrices), (1, transposed)] {
            let inputs = [input.clone(), matrices, choices.clone(), bias.clone()];
            let output = node("GroupedMatMul").int("transB", flag).output(&inputs);
            assert_eq!(output, tensor(&[3, 2, 1], sums));
        }
    }

    #[test]
    fn the_shape_and_indices_of_choices_are_checked() {
        let run = |choices: Tensor| {
            let matrices = tensor(&[1, 2, 1], [1.0_f32; 2]);
            let inputs = [tensor(&[1, 2], [1.0_f32; 2]), matrices, choices];
            let outputs = node("GroupedMatMul").run(inputs.map(Some).into());
            outputs.map(|outputs| outputs[0].dims().to_vec()).map_err(|error| error.kind)
        };
        assert_eq!(run(tensor::<i64>(&[1, 0], [])), Ok(vec![1, 0, 1]));
        assert_eq!(run(tensor(&[1, 1], [1_i64])), Err(ErrorKind::Trap));
        assert_eq!(run(tensor(&[2, 1], [0_i64; 2])), Err(ErrorKind::Trap));
    }
}
