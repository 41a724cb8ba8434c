//! The usual case of `Attention` and `MultiHeadAttention`, as encoders have it: each head is computed in one pass, so
//! that the scores never exist as a whole. Bits, fuel and counted memory are those of the general way in `standard`.

use super::heads::Heads;
use super::standard::{Attention, charge_weights};
use crate::call::Call;
use crate::error::Result;
use crate::kernels::{Head, Instructions, Matrix, share_pieces, threads_for};
use crate::ops::linear_algebra::contraction::View;
use crate::ops::linear_algebra::product_cost::reserve_products;
use crate::{Dtype, Tensor};

/// With fewer queries, most vector lanes would be empty.
const QUERIES_MIN: usize = 4;
/// Scratch memory of this many elements for each lane is too little to count.
const SIZE_MAX: usize = 512;

/// The shapes of `attention` must fit each other.
pub(super) fn applies(attention: &Attention<'_>) -> bool {
    let Attention { query, key, value, .. } = attention;
    let [batch, heads, queries, size] = query.dims;
    let [_, kv_heads, keys, value_size] = value.dims;
    // The general way has other prices for sums of one term.
    [query, key, value].iter().all(|it| it.tensor.dtype() == Dtype::F32 && !it.tensor.is_empty())
        && [size, value_size].iter().all(|size| (2..=SIZE_MAX).contains(size))
        && keys > 1
        && queries >= QUERIES_MIN
        && batch * heads * queries >= Head::QUERIES_AT_ONCE
        && heads == kv_heads
        && Head::takes_values_of(value_size)
        && attention.scores_mode.is_none()
        && attention.softcap <= 0.0
}

/// Returns the output with the axes `bhgse`.
pub(super) fn attend(call: &Call<'_>, attention: &Attention<'_>) -> Result<View<char>> {
    let [batch, heads, queries, size] = attention.query.dims;
    let [_, _, keys, value_size] = attention.value.dims;
    let scores = call.reserve_output(&[batch, heads, 1, queries, keys], Dtype::F32)?;
    reserve_products(call, Dtype::F32, batch * heads, [queries, size, keys])?;
    charge_weights(call, Dtype::F32, scores, keys)?;
    let masks = attention.additive_masks::<f32>(call)?;
    let dims = [batch, heads, 1, queries, value_size];
    let elements = call.reserve_output(&dims, Dtype::F32)?;
    reserve_products(call, Dtype::F32, batch * heads, [queries, keys, value_size])?;

    let operands = [&attention.query, &attention.key, &attention.value];
    let numbers = [
        operands[0].tensor.elements()?,
        operands[1].tensor.elements()?,
        operands[2].tensor.elements()?,
    ];
    // The scratch memory of all threads fits in what is counted for the scores.
    let threads = call.budget().threads().min(batch * heads * queries / Head::QUERIES_AT_ONCE);
    let threads = threads_for(heads * queries * keys * (size + value_size), threads);
    let scale = attention.scale();
    let mask_length = attention.mask_length;
    let mut out = vec![0.0; elements];
    for (entry, out) in out.chunks_exact_mut(elements / batch).enumerate() {
        let visible = &Vec::from_iter((0..queries).map(|query| (attention.visible)(entry, query)));
        let pieces = out.chunks_exact_mut(queries * value_size).enumerate().collect();
        share_pieces(pieces, threads, |pieces| {
            let mut scratch = None;
            let mut own_masks = Vec::with_capacity(masks.len());
            for (head, out) in pieces {
                own_masks.clear();
                own_masks.extend(masks.iter().map(|(mask, steps)| Matrix {
                    data: mask.get(entry * steps[0] + head * steps[1]..).unwrap_or_default(),
                    rows: queries,
                    columns: mask_length,
                    row_stride: steps[2],
                    column_stride: steps[3],
                }));
                let [queries, keys, values] =
                    [0, 1, 2].map(|at| matrix_of(operands[at], numbers[at], entry, head));
                let head = Head { queries, keys, values, scale, masks: &own_masks, visible };
                head.write(
                    Instructions::best(),
                    scratch.get_or_insert_with(|| head.scratch()),
                    out,
                );
            }
        });
    }
    Ok(View::new(Tensor::new(dims, out)?, "bhgse".chars()))
}

fn matrix_of<'a>(heads: &Heads, numbers: &'a [f32], entry: usize, head: usize) -> Matrix<'a, f32> {
    let [_, _, rows, columns] = heads.dims;
    let [entry_stride, head_stride, row_stride, column_stride] = heads.steps;
    let data = &numbers[entry * entry_stride + head * head_stride..];
    Matrix { data, rows, columns, row_stride, column_stride }
}

#[cfg(test)]
mod tests {
    use crate::testing::{graph, model, node, tensor};
    use crate::{Budget, Tensor};

    fn floats(dims: &[usize], seed: usize) -> Tensor {
        let numbers = (seed..).take(dims.iter().product()).map(|at| libm::sinf(at as f32) * 3.0);
        tensor(dims, Vec::from_iter(numbers))
    }

    #[test]
    fn bits_fuel_and_memory_are_those_of_the_general_way() {
        for (queries, keys, value_size) in [(8, 8, 8), (17, 2, 16), (21, 45, 8), (50, 19, 40)] {
            let mut infinite = floats(&[2, keys, 2 * value_size], 3).into_elements().unwrap();
            infinite[2 * value_size] = f32::INFINITY;
            let flags = (0..queries * keys).map(|at| at % 3 > 0 && at / keys != 2);
            let masks = [
                tensor(&[queries, keys], Vec::from_iter(flags)),
                floats(&[2, 1, 1, keys], 4),
                floats(&[2, 2, queries, keys], 5),
                floats(&[queries, keys - 1], 6),
            ];
            for (at, mask) in masks.into_iter().enumerate() {
                let values = tensor(&[2, keys, 2 * value_size], infinite.clone());
                let inputs =
                    vec![floats(&[2, queries, 10], 1), floats(&[2, keys, 10], 2), values, mask];
                // A softcap of NaN caps nothing, but takes the general way.
                let [by_head, general] = [0.0, f32::NAN].map(|softcap| {
                    let case = node("Attention").int("q_num_heads", 2).int("kv_num_heads", 2);
                    let case = case.float("softcap", softcap).int("is_causal", i64::from(at == 1));
                    let graph = graph("q k v mask", vec![case.wired("q k v mask", "y")], "y");
                    let mut budget = Budget::new(1 << 30, 1 << 30).on_threads(1 + at);
                    let outputs =
                        model(graph, Vec::new()).unwrap().run(inputs.clone(), &mut budget);
                    (outputs.unwrap()[0].to_bytes(), budget.fuel_used(), budget.peak_bytes())
                });
                assert!(by_head == general, "{queries} queries, {keys} keys, mask {at}");
            }
        }
    }
}
