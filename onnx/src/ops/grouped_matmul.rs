//! `GroupedMatMul`: multiplies each row by some of several matrices, as a mixture of experts does.

use super::index_offsets::normalize_indices;
use super::product_cost::reserve_products;
use crate::call::Call;
use crate::convert::Number;
use crate::error::{Result, trap};
use crate::kernels::{Matrix, multiply};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::tensor::by_type;
use crate::{Dtype, Tensor};

pub(super) const OPERATORS: &[Operator] =
    &[operator("GroupedMatMul", |call| call.run_widened(grouped))
        .since(29)
        .inputs(3, 4)
        .attributes(&[attribute("transB", Kind::Int)])];

/// Prices per choice (one row paired with one matrix), and per element that is copied for a choice.
const CHOICE_MILLIFUEL: u64 = 100_000;
const COPY_MILLIFUEL: u64 = 500;

/// The inputs are `[rows, steps]`, matrices `[count, steps, columns]` (transposed if `transB`), the indices of the
/// matrices that each row chooses `[rows, each]`, and an optional bias `[count, columns]`. The output is
/// `[rows, each, columns]`.
fn grouped(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let (input, matrices, choices) = (call.input(0)?, call.input(1)?, call.input(2)?);
    let dims = (input.dims(), matrices.dims(), choices.dims());
    let misfit = || trap(format!("inputs of {dims:?} do not fit each other"));
    let (&[rows, steps], &[count, height, width], &[choosing, each]) = dims else {
        return Err(misfit());
    };
    let transposed = call.flag("transB", false);
    let (inner, columns) = match transposed {
        true => (width, height),
        false => (height, width),
    };
    let bias = call.optional(3);
    let fits = bias.is_none_or(|bias| bias.dims() == [count, columns]);
    if !fits || (choosing, inner) != (rows, steps) {
        return Err(misfit());
    }
    let dims = [rows, each, columns];
    let elements = call.reserve_output(&dims, input.dtype())?;
    let chosen = normalize_indices(call, choices, count)?;
    call.charge(chosen.len(), CHOICE_MILLIFUEL)?;
    call.reserve_scratch(chosen.len().saturating_mul(2), Dtype::I64)?;
    // Rows that choose the same matrix are multiplied together. Without columns, there is nothing to compute.
    let mut places: Vec<usize> = (0..chosen.len().min(elements)).collect();
    places.sort_by_key(|place| chosen[*place]);
    let groups = || places.chunk_by(|one, other| chosen[*one] == chosen[*other]);
    let copied = places.len().saturating_mul(steps.saturating_add(columns));
    call.charge(copied, COPY_MILLIFUEL)?;
    call.reserve_scratch(copied, input.dtype())?;
    for places in groups() {
        reserve_products(call, input.dtype(), 1, [places.len(), steps, columns])?;
    }
    by_type!(input.data(), [F32 F64], input => {
        let bias = bias.map(Tensor::elements).transpose()?;
        let mut out = vec![Default::default(); elements];
        for places in groups() {
            let at = chosen[places[0]];
            let right = &call.elements(1)?[at * steps * columns..][..steps * columns];
            let right = Matrix::new(right, height, width);
            let right = if transposed { right.transposed() } else { right };
            let mut left = Vec::with_capacity(places.len() * steps);
            for place in places {
                left.extend_from_slice(&input[place / each * steps..][..steps]);
            }
            let mut products = vec![Default::default(); places.len() * columns];
            let left = Matrix::new(&left, places.len(), steps);
            multiply(left, right, &mut products, call.budget().threads());
            for (place, product) in places.iter().zip(products.chunks_exact_mut(columns)) {
                if let Some(bias) = bias {
                    let bias = &bias[at * columns..];
                    product.iter_mut().zip(bias).for_each(|(x, bias)| *x = x.plus(*bias));
                }
                out[place * columns..][..columns].copy_from_slice(product);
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
    fn choices_must_fit() {
        let run = |choices: Tensor| {
            let matrices = tensor(&[1, 2, 1], [1.0_f32; 2]);
            let inputs = [tensor(&[1, 2], [1.0_f32; 2]), matrices, choices];
            let outputs = node("GroupedMatMul").run(inputs.map(Some).into());
            outputs
                .map(|outputs| outputs[0].dims().to_vec())
                .map_err(|error| error.kind)
        };
        assert_eq!(run(tensor::<i64>(&[1, 0], [])), Ok(vec![1, 0, 1]));
        assert_eq!(run(tensor(&[1, 1], [1_i64])), Err(ErrorKind::Trap));
        assert_eq!(run(tensor(&[2, 1], [0_i64; 2])), Err(ErrorKind::Trap));
    }
}
