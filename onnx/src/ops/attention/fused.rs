//! The attention operators that onnxruntime's optimiser and model builder emit: `MultiHeadAttention`, and
//! `GroupQueryAttention` for decoders, which can apply rotary position embeddings and appends to a KV cache.
//! Both prepare their inputs and then call [`attend`].

use std::ops::Range;

use super::heads::{Heads, appended, count};
use super::rotary::Angles;
use super::standard::{Attention, append_to_cache, attend};
use crate::budget::collect_exact;
use crate::call::{Call, to_i64, to_usize};
use crate::convert::Number;
use crate::dtype::Types;
use crate::error::{Result, bad_model, trap, unsupported};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::layout::view::copy_strided;
use crate::tensor::{by_type, unshared};
use crate::{Dtype, Tensor};

const FLOATS: Types = Types::of(&[Dtype::F32, Dtype::F16, Dtype::BF16]);

pub(crate) const OPERATORS: &[Operator] = &[
    operator("MultiHeadAttention", |call| call.run_widened(multi_head))
        .microsoft()
        .types(FLOATS)
        .inputs(3, 8)
        .outputs(3)
        .attributes(&[
            attribute("mask_filter_value", Kind::Float),
            attribute("num_heads", Kind::Int),
            attribute("scale", Kind::Float),
            attribute("unidirectional", Kind::Int),
        ]),
    operator("GroupQueryAttention", |call| call.run_widened(group_query))
        .microsoft()
        .types(FLOATS)
        .inputs(7, 11)
        .outputs(3)
        .attributes(&[
            attribute("do_rotary", Kind::Int),
            attribute("kv_num_heads", Kind::Int),
            attribute("local_window_size", Kind::Int),
            attribute("num_heads", Kind::Int),
            attribute("rotary_interleaved", Kind::Int),
            attribute("scale", Kind::Float),
            attribute("softcap", Kind::Float),
        ]),
];

/// Price of adding the bias to an element.
const BIAS_MILLIFUEL: u64 = 300;
/// Prices per element of `key_padding_mask` and per element of `seqlens_k`.
const MASK_MILLIFUEL: u64 = 1_000;
const LENGTH_MILLIFUEL: u64 = 3_000;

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
    let (keys, causal) = (key.dims[2], call.flag("unidirectional", false));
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
    let (mask_elements, dims) = (call.input(4)?.len(), call.input(4)?.dims());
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

/// Inputs: 0 query, 1 key, 2 value, 3 past key, 4 past value, 5 `seqlens_k`, 6 total sequence
/// length, 7 cosines, 8 sines, 9 `position_ids` (unsupported), 10 attention bias. If the key is
/// omitted, input 0 holds the query, key and value heads one after another.
fn group_query(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let [heads, kv_heads] = [heads_of(call, "num_heads")?, heads_of(call, "kv_num_heads")?];
    if call.optional(9).is_some() {
        return Err(unsupported("position_ids"));
    }
    let total_heads = heads + 2 * kv_heads;
    let (mut query, mut key, value) = if call.optional(1).is_some() {
        (
            copy_heads(call, 0, heads, 0..heads)?,
            copy_heads(call, 1, kv_heads, 0..kv_heads)?,
            copy_heads(call, 2, kv_heads, 0..kv_heads)?,
        )
    } else {
        (
            copy_heads(call, 0, total_heads, 0..heads)?,
            copy_heads(call, 0, total_heads, heads..heads + kv_heads)?,
            copy_heads(call, 0, total_heads, heads + kv_heads..total_heads)?,
        )
    };
    let past_lengths = cached_lengths(call, [&query, &key, &value])?;
    let total_length = call.scalar::<i32>(6)?;
    if call.flag("do_rotary", false) {
        let angles = Angles {
            cosines: call.input(7)?,
            sines: call.input(8)?,
            interleaved: call.flag("rotary_interleaved", false),
        };
        let position = |batch: usize, at: usize| Ok(past_lengths[batch] + at);
        query = angles.rotated(call, query, None, position)?;
        key = angles.rotated(call, key, None, position)?;
    }
    let past_capacity = call.optional(3).map_or(0, |past| past.dims().get(2).copied().unwrap_or(0));
    // `past` may be a preallocated buffer that is only partly used; `present` then keeps its size.
    let length = to_usize(total_length.into())?.max(past_capacity);
    let [present_key, present_value] = [(3, key), (4, value)].map(|(past, new)| {
        let new = Heads::new(&new, None)?;
        let past_length = |batch: usize| past_lengths[batch];
        appended(call, call.optional(past), &new, past_length, length)
    });
    let (present_key, present_value) = (present_key?, present_value?);
    // The sliding window: how many of the latest keys a query can see, including the one at its own position.
    let window =
        call.int("local_window_size").filter(|size| *size > 0).map_or(Ok(usize::MAX), to_usize)?;
    let attention = Attention {
        query: Heads::new(&query, None)?,
        key: Heads::new(&present_key, None)?,
        value: Heads::new(&present_value, None)?,
        scale: scale(call),
        softcap: call.float("softcap").unwrap_or(0.0),
        masks: call.optional(10).cloned().into_iter().collect(),
        mask_length: length,
        visible: &|batch, query_index| {
            // Clamp to `length`: `appended` does not validate `past_lengths` for an empty cache.
            let end = length.min(past_lengths[batch] + query_index + 1);
            end.saturating_sub(window)..end
        },
        joined: true,
        scores_mode: None,
    };
    let (output, _) = attend(call, attention)?;
    Ok(vec![output, present_key, present_value])
}

/// Copies a range of heads from an input `[batch, length, total_heads · size]` to
/// `[batch, heads, length, size]`.
fn copy_heads(
    call: &Call<'_>,
    input: usize,
    total_heads: usize,
    heads: Range<usize>,
) -> Result<Tensor> {
    let input = call.input(input)?;
    if input.rank() != 3 {
        return Err(trap(format!(
            "query, key and value must have rank 3, got shape {:?}",
            input.dims()
        )));
    }
    let Heads { dims, steps, .. } = Heads::new(input, Some(total_heads))?;
    let [batch, _, length, size] = dims;
    let dims = [batch, heads.len(), length, size];
    copy_strided(call, input, &dims, heads.start * size, &steps)
}

/// Returns the number of cached keys of each sequence. `seqlens_k` is the length of each sequence
/// minus 1, including the new tokens. `new` holds the query, key and value from [`copy_heads`].
fn cached_lengths(call: &Call<'_>, new: [&Tensor; 3]) -> Result<Vec<usize>> {
    call.charge(call.input(5)?.len(), LENGTH_MILLIFUEL)?;
    let (seqlens, total) = (call.ints(5)?, call.scalar::<i32>(6)?);
    if new.iter().any(|new| new.dims()[0] != seqlens.len()) {
        return Err(trap("query, key, value and seqlens_k must have the same batch size"));
    }
    let added = to_i64(new[0].dims()[2])?;
    // If all tokens are new (the prompt), the cache is empty. `seqlens_k` may then be smaller because of padding.
    let cached_length = |seqlen: &i64| match added == i64::from(total) {
        true => Ok(0),
        false => to_usize(seqlen.saturating_add(1).saturating_sub(added)),
    };
    call.reserve_scratch(seqlens.len(), Dtype::I64)?;
    collect_exact(seqlens.iter().map(cached_length))
}

#[cfg(test)]
mod tests {
    use crate::Tensor;
    use crate::error::{ErrorKind, Result};
    use crate::testing::{node, tensor};

    /// Runs one token with the batch sizes `[query, key]`, a head size of `size`, and `seqlen` as
    /// `seqlens_k`.
    fn grouped(batches: [usize; 2], size: usize, seqlen: i32) -> Result<Vec<Tensor>> {
        let new = |batch: usize| Some(tensor(&[batch, 1, size], vec![1.0_f32; batch * size]));
        let [query, key] = batches.map(new);
        let lengths = tensor(&[batches[0]], vec![seqlen; batches[0]]);
        let total = tensor(&[1], [2_i32]);
        let case = node("GroupQueryAttention")
            .domain("com.microsoft")
            .int("num_heads", 1)
            .int("kv_num_heads", 1);
        let inputs = vec![query, key.clone(), key, None, None, Some(lengths), Some(total)];
        case.run(inputs)
    }

    #[test]
    fn keys_and_lengths_must_fit_the_query() {
        assert!(grouped([1, 1], 1, 0).is_ok());
        for (batches, seqlen) in [([1, 2], 0), ([2, 1], 0), ([1, 1], 5)] {
            let error = grouped(batches, 1, seqlen).unwrap_err();
            assert_eq!(error.kind, ErrorKind::Trap, "{batches:?} {seqlen}");
        }
        // With a head size of 0 the cache is empty, so `seqlens_k` is not checked against it.
        assert!(grouped([1, 1], 0, 5).unwrap()[0].is_empty());
    }

    #[test]
    fn masks_are_charged_even_without_queries() {
        let empty = |length: usize| Some(tensor(&[1, length, 0], Vec::<f32>::new()));
        let (keys, mask) = (empty(1 << 20), tensor(&[1], [1_i32]));
        let case = node("MultiHeadAttention").domain("com.microsoft");
        let inputs = vec![empty(0), keys.clone(), keys, None, Some(mask)];
        assert!(case.int("num_heads", 1).fuel(inputs) > 1 << 20);
    }
}
