//! The attention operators that onnxruntime's optimiser and model builder emit: `MultiHeadAttention`, and
//! `GroupQueryAttention` for decoders, which can apply rotary position embeddings and appends to a KV cache.

use std::ops::Range;

use super::attention::{Attention, attend, cached};
use super::heads::{Heads, appended, count};
use super::rotary::Angles;
use super::view::copy_strided;
use crate::budget::collect_exact;
use crate::call::{Call, to_i64, to_usize};
use crate::convert::Number;
use crate::dtype::Types;
use crate::error::{Result, bad_model, trap, unsupported};
use crate::operator::{Kind, Operator, attribute, operator};
use crate::tensor::{by_type, unshared};
use crate::{Dtype, Tensor};

const FLOATS: Types = Types::of(&[Dtype::F32, Dtype::F16, Dtype::BF16]);

pub(super) const OPERATORS: &[Operator] = &[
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
pub(super) fn heads_of(call: &Call<'_>, name: &str) -> Result<usize> {
    count(call, name)?.ok_or_else(|| bad_model(format!("{name} is missing")))
}

/// The `scale` attribute; `None` if it is absent or 0, both of which select the default.
pub(super) fn scale(call: &Call<'_>) -> Option<f32> {
    call.float("scale").filter(|scale| *scale != 0.0)
}

fn multi_head(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let heads = heads_of(call, "num_heads")?;
    add_biases(call)?;
    let (key, present_key) = cached(call, [1, 6, 1], Some(heads))?;
    let (value, present_value) = cached(call, [2, 7, 2], Some(heads))?;
    let past = call.optional(6).map_or(0, |past| past.dims()[2]);
    let (keys, causal) = (key.dims[2], call.flag("unidirectional", false));
    let mut masks: Vec<Tensor> = call.optional(5).cloned().into_iter().collect();
    if call.optional(4).is_some() {
        masks.push(padding(call, keys)?);
    }
    let attention = Attention {
        query: Heads::new(call.input(0)?, Some(heads))?,
        key,
        value,
        scale: scale(call),
        softcap: 0.0,
        masks,
        masked: keys,
        visible: &|_, query| match causal {
            true => 0..keys.min(past + query + 1),
            false => 0..keys,
        },
        joined: true,
        kept: None,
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
            return Err(unsupported("a bias with separate heads"));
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
fn padding(call: &Call<'_>, keys: usize) -> Result<Tensor> {
    let (given, dims) = (call.input(4)?.len(), call.input(4)?.dims());
    let batch = dims.first().copied().unwrap_or(0);
    let elements = batch.saturating_mul(keys);
    // Charged separately: with no queries there are no scores whose price would cover this work.
    call.charge(elements.max(given), MASK_MILLIFUEL)?;
    call.reserve_scratch(elements, Dtype::F32)?;
    let given = call.ints(4)?;
    let out = call.float("mask_filter_value").unwrap_or(-10_000.0);
    let number = |seen: bool| if seen { 0.0 } else { out };
    let mut numbers: Vec<f32> = Vec::with_capacity(elements);
    match *dims {
        [_] => {
            for count in &given {
                numbers.extend((0_i64..).take(keys).map(|at| number(at < *count)));
            }
        }
        [_, length] if length == keys => {
            numbers.extend(given.iter().map(|seen| number(*seen > 0)));
        }
        _ => return Err(unsupported(format!("a key_padding_mask of {dims:?}"))),
    }
    Tensor::new([batch, 1, 1, keys], numbers)
}

fn group_query(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let [heads, of_keys] = [
        heads_of(call, "num_heads")?,
        heads_of(call, "kv_num_heads")?,
    ];
    if call.optional(9).is_some() {
        return Err(unsupported("position_ids"));
    }
    let all = heads + 2 * of_keys;
    let (mut query, mut key, value) = if call.optional(1).is_some() {
        (
            part(call, 0, heads, 0..heads)?,
            part(call, 1, of_keys, 0..of_keys)?,
            part(call, 2, of_keys, 0..of_keys)?,
        )
    } else {
        (
            part(call, 0, all, 0..heads)?,
            part(call, 0, all, heads..heads + of_keys)?,
            part(call, 0, all, heads + of_keys..all)?,
        )
    };
    let used = lengths(call, [&query, &key, &value])?;
    let total = call.scalar::<i32>(6)?;
    if call.flag("do_rotary", false) {
        let angles = Angles {
            cosines: call.input(7)?,
            sines: call.input(8)?,
            interleaved: call.flag("rotary_interleaved", false),
        };
        let position = |batch: usize, at: usize| Ok(used[batch] + at);
        query = angles.rotated(call, query, None, position)?;
        key = angles.rotated(call, key, None, position)?;
    }
    let before = call
        .optional(3)
        .map_or(0, |past| past.dims().get(2).copied().unwrap_or(0));
    let length = to_usize(total.into())?.max(before);
    let [present_key, present_value] = [(3, key), (4, value)].map(|(past, new)| {
        let new = Heads::new(&new, None)?;
        appended(call, call.optional(past), &new, |batch| used[batch], length)
    });
    let (present_key, present_value) = (present_key?, present_value?);
    // The sliding window: how many of the latest keys a query can see, including the one at its own position.
    let window = call.int("local_window_size").filter(|size| *size > 0);
    let window = window.map_or(Ok(usize::MAX), to_usize)?;
    let attention = Attention {
        query: Heads::new(&query, None)?,
        key: Heads::new(&present_key, None)?,
        value: Heads::new(&present_value, None)?,
        scale: scale(call),
        softcap: call.float("softcap").unwrap_or(0.0),
        masks: call.optional(10).cloned().into_iter().collect(),
        masked: length,
        visible: &|batch, query| {
            // Clamp to `length`, because `appended` does not validate `used` if the cache has no elements.
            let end = length.min(used[batch] + query + 1);
            end.saturating_sub(window)..end
        },
        joined: true,
        kept: None,
    };
    let (output, _) = attend(call, attention)?;
    Ok(vec![output, present_key, present_value])
}

/// Copies a range of heads from an input `[batch, length, all · size]` to `[batch, heads, length, size]`.
fn part(call: &Call<'_>, input: usize, all: usize, heads: Range<usize>) -> Result<Tensor> {
    let input = call.input(input)?;
    if input.rank() != 3 {
        return Err(trap(format!(
            "an input of {:?} does not join heads",
            input.dims()
        )));
    }
    let Heads { dims, steps, .. } = Heads::new(input, Some(all))?;
    let [batch, _, length, size] = dims;
    let dims = [batch, heads.len(), length, size];
    copy_strided(call, input, &dims, heads.start * size, &steps)
}

/// The number of cached keys of each sequence: `seqlens_k + 1` minus the number of new tokens. `new` holds the query,
/// key and value as [`part`] returns them.
fn lengths(call: &Call<'_>, new: [&Tensor; 3]) -> Result<Vec<usize>> {
    call.charge(call.input(5)?.len(), LENGTH_MILLIFUEL)?;
    let (last, total) = (call.ints(5)?, call.scalar::<i32>(6)?);
    if new.iter().any(|new| new.dims()[0] != last.len()) {
        return Err(trap(
            "query, key, value and seqlens_k do not have the same batches",
        ));
    }
    let added = to_i64(new[0].dims()[2])?;
    // If all tokens are new (the prompt), the cache is empty. `seqlens_k` may then be smaller because of padding.
    let before = |last: &i64| match added == i64::from(total) {
        true => Ok(0),
        false => to_usize(last.saturating_add(1).saturating_sub(added)),
    };
    call.reserve_scratch(last.len(), Dtype::I64)?;
    collect_exact(last.iter().map(before))
}

#[cfg(test)]
mod tests {
    use crate::Tensor;
    use crate::error::{ErrorKind, Result};
    use crate::testing::{node, tensor};

    /// Runs one token with the batch sizes `[query, key]`, a head size of `size`, and `last` as `seqlens_k`.
    fn grouped(batches: [usize; 2], size: usize, last: i32) -> Result<Vec<Tensor>> {
        let new = |batch: usize| Some(tensor(&[batch, 1, size], vec![1.0_f32; batch * size]));
        let [query, key] = batches.map(new);
        let lengths = tensor(&[batches[0]], vec![last; batches[0]]);
        let total = tensor(&[1], [2_i32]);
        let case = node("GroupQueryAttention").domain("com.microsoft");
        let case = case.int("num_heads", 1).int("kv_num_heads", 1);
        let inputs = vec![
            query,
            key.clone(),
            key,
            None,
            None,
            Some(lengths),
            Some(total),
        ];
        case.run(inputs)
    }

    #[test]
    fn keys_and_lengths_must_fit_the_query() {
        assert!(grouped([1, 1], 1, 0).is_ok());
        for (batches, last) in [([1, 2], 0), ([2, 1], 0), ([1, 1], 5)] {
            let refused = grouped(batches, 1, last).unwrap_err();
            assert_eq!(refused.kind, ErrorKind::Trap, "{batches:?} {last}");
        }
        // Without elements, any length fits.
        assert!(grouped([1, 1], 0, 5).unwrap()[0].is_empty());
    }

    #[test]
    fn masks_are_paid_for_without_queries() {
        let empty = |length: usize| Some(tensor(&[1, length, 0], Vec::<f32>::new()));
        let (keys, mask) = (empty(1 << 20), tensor(&[1], [1_i32]));
        let case = node("MultiHeadAttention").domain("com.microsoft");
        let inputs = vec![empty(0), keys.clone(), keys, None, Some(mask)];
        assert!(case.int("num_heads", 1).fuel(inputs) > 1 << 20);
    }
}
