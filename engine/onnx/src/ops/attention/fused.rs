//! `MultiHeadAttention`, which onnxruntime's optimiser emits. It prepares its inputs and then calls [`attend`].

use super::heads::{Heads, count};
use super::standard::{Attention, append_to_cache, attend};
use crate::call::Call;
use crate::convert::Number;
use crate::dtype::Types;
use crate::error::{Result, bad_model, trap, unsupported};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::tensor::{by_type, unshared};
use crate::{Dtype, Tensor};

pub(super) const FLOATS: Types = Types::of(&[Dtype::F32, Dtype::F16, Dtype::BF16]);

pub(crate) const OPERATORS: &[Operator] =
    &[operator("MultiHeadAttention", |call| call.run_widened(multi_head))
        .microsoft()
        .types(FLOATS)
        .inputs(3, 8)
        .outputs(3)
        .attributes(&[
            attribute("mask_filter_value", Kind::Float),
            attribute("num_heads", Kind::Int),
            attribute("scale", Kind::Float),
            attribute("unidirectional", Kind::Int),
        ])];

/// Price of adding the bias to an element.
const BIAS_MILLIFUEL: u64 = 300;
/// Price per element of `key_padding_mask`.
const MASK_MILLIFUEL: u64 = 1_000;

/// Reads a required attribute that gives a number of heads.
pub(crate) fn heads_of(call: &Call<'_>, name: &str) -> Result<usize> {
    count(call, name)?.ok_or_else(|| bad_model(format!("{name} is missing")))
}

/// The `scale` attribute; `None` if it is absent or 0, both of which select the default.
pub(crate) fn scale(call: &Call<'_>) -> Option<f32> {
    call.float("scale").filter(|scale| *scale != 0.0)
}

/// Inputs: 0 query, 1 key, 2 value, 3 bias, 4 `key_padding_mask`, 5 attention bias, 6 past key,
/// 7 past value. Outputs: 0 result, 1 present key, 2 present value.
fn multi_head(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let heads = heads_of(call, "num_heads")?;
    add_biases(call)?;
    // Each array holds the positions of the new input, the past input and the present output.
    let (key, present_key) = append_to_cache(call, [1, 6, 1], Some(heads))?;
    let (value, present_value) = append_to_cache(call, [2, 7, 2], Some(heads))?;
    let past_length = call.optional(6).map_or(0, |past| past.dims()[2]);
    let keys = key.dims[2];
    let causal = call.flag("unidirectional", false);
    let mut masks: Vec<Tensor> = call.optional(5).cloned().into_iter().collect();
    if call.optional(4).is_some() {
        masks.push(padding_mask(call, keys)?);
    }
    let attention = Attention {
        query: Heads::new(call.input(0)?, Some(heads))?,
        key,
        value,
        scale: scale(call),
        softcap: 0.0,
        masks,
        mask_length: keys,
        visible: &|_, query_index| match causal {
            true => 0..keys.min(past_length + query_index + 1),
            false => 0..keys,
        },
        joined: true,
        scores_mode: None,
    };
    let (output, _) = attend(call, attention)?;
    Ok(vec![output, present_key, present_value])
}

/// Splits the `bias` input into three consecutive parts and adds them to query, key and value.
fn add_biases(call: &mut Call<'_>) -> Result<()> {
    let Some(biases) = call.optional(3).cloned() else {
        return Ok(());
    };
    let mut from = 0_usize;
    for at in 0..3 {
        let input = call.take(at)?;
        let &[_, _, width] = input.dims() else {
            return Err(unsupported("a bias with a query, key or value not of rank 3"));
        };
        call.charge(input.len(), BIAS_MILLIFUEL)?;
        call.reserve_scratch(input.len(), input.dtype())?;
        let (dims, data) = input.into_parts();
        call.inputs[at] = Some(by_type!(data, [F32 F64], elements => {
            let mut elements = unshared(elements);
            let bias = biases.elements()?.get(from..from.saturating_add(width));
            let bias = bias.ok_or_else(|| trap("the bias is too short"))?;
            for row in elements.chunks_exact_mut(width.max(1)) {
                for (x, bias) in row.iter_mut().zip(bias) {
                    *x = x.plus(*bias);
                }
            }
            Tensor::new(dims, elements)?
        }));
        from = from.saturating_add(width);
    }
    Ok(())
}

/// Converts `key_padding_mask` to an additive mask `[batch, 1, 1, keys]`. The input is either `[batch, keys]`, positive
/// for valid keys, or `[batch]`, the number of valid keys in each sequence.
fn padding_mask(call: &Call<'_>, keys: usize) -> Result<Tensor> {
    let mask_elements = call.input(4)?.len();
    let dims = call.input(4)?.dims();
    let batch = dims.first().copied().unwrap_or(0);
    let elements = batch.saturating_mul(keys);
    // Charged separately: with no queries there are no scores whose price would cover this work.
    call.charge(elements.max(mask_elements), MASK_MILLIFUEL)?;
    call.reserve_scratch(elements, Dtype::F32)?;
    let mask = call.ints(4)?;
    let filter_value = call.float("mask_filter_value").unwrap_or(-10_000.0);
    let offset = |valid: bool| if valid { 0.0 } else { filter_value };
    let mut offsets: Vec<f32> = Vec::with_capacity(elements);
    match *dims {
        [_] => {
            for count in &mask {
                offsets.extend((0_i64..).take(keys).map(|at| offset(at < *count)));
            }
        }
        [_, length] if length == keys => {
            offsets.extend(mask.iter().map(|valid| offset(*valid > 0)));
        }
        _ => return Err(unsupported(format!("key_padding_mask shape {dims:?}"))),
    }
    Tensor::new([batch, 1, 1, keys], offsets)
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};

    #[test]
    fn masks_are_charged_even_without_queries() {
        let empty = |length: usize| Some(tensor(&[1, length, 0], Vec::<f32>::new()));
        let keys = empty(1 << 20);
        let mask = tensor(&[1], [1_i32]);
        let case = node("MultiHeadAttention").domain("com.microsoft");
        let inputs = vec![empty(0), keys.clone(), keys, None, Some(mask)];
        assert!(case.int("num_heads", 1).fuel(inputs) > 1 << 20);
    }
}
