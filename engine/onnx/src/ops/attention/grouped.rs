//! `GroupQueryAttention`, the attention of decoders from onnxruntime's model builder. It can apply
//! rotary position embeddings, appends to a KV cache, and then computes [`TiledAttention`].

use std::ops::Range;

use super::fused::{FLOATS, heads_of};
use super::heads::{Heads, appended};
use super::rotary::Angles;
use super::tiled::TiledAttention;
use crate::budget::collect_exact;
use crate::call::{Call, to_i64, to_usize};
use crate::error::{Result, trap, unsupported};
use crate::graph::GraphNode;
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::layout::view::copy_strided;
use crate::{Dtype, Tensor};

pub(crate) const OPERATORS: &[Operator] = &[operator("GroupQueryAttention", |call| {
    let [cosines, sines] =
        [COSINES, SINES].map(|at| call.inputs.get_mut(at).and_then(Option::take));
    call.run_widened(|call| group_query(call, cosines.zip(sines)))
})
.microsoft()
.types(FLOATS)
.inputs(7, 17)
.outputs(4)
.attributes(&[
    attribute("causal", Kind::Int),
    attribute("do_rotary", Kind::Int),
    attribute("kv_num_heads", Kind::Int),
    attribute("local_window_size", Kind::Int),
    attribute("num_heads", Kind::Int),
    attribute("rotary_interleaved", Kind::Int),
    attribute("scale", Kind::Float),
    attribute("sliding_window_cache", Kind::Int),
    attribute("smooth_softmax", Kind::Int),
    attribute("softcap", Kind::Float),
    // These matter only together with what `check` rejects.
    attribute("k_norm_epsilon", Kind::Float),
    attribute("k_quant_type", Kind::String),
    attribute("kv_cache_bit_width", Kind::Int),
    attribute("q_norm_epsilon", Kind::Float),
    attribute("qk_norm_epsilon", Kind::Float),
    attribute("qk_output", Kind::Int),
    attribute("v_quant_type", Kind::String),
])
.check(check)];

/// Positions of the inputs after query, key and value. If the key is omitted, the first input holds
/// the query, key and value heads one after another.
const PAST_KEY: usize = 3;
const PAST_VALUE: usize = 4;
const SEQLENS: usize = 5;
const TOTAL_LENGTH: usize = 6;
const COSINES: usize = 7;
const SINES: usize = 8;
const POSITIONS: usize = 9;
const BIAS: usize = 10;
const SINKS: usize = 11;
const UNSUPPORTED_INPUTS: [&str; 5] =
    ["k_scale", "v_scale", "q_norm_weight", "k_norm_weight", "query_seqlens"];

/// Price per element of `seqlens_k` and `position_ids`.
const LENGTH_MILLIFUEL: u64 = 3_000;

fn check(node: &GraphNode) -> Result<()> {
    let mut rest = node.inputs.iter().skip(SINKS + 1).zip(UNSUPPORTED_INPUTS);
    if let Some((_, name)) = rest.find(|(input, _)| input.is_some()) {
        return Err(unsupported(format!("the input {name}")));
    }
    let is_quantised = |name| node.attributes.text(name).is_some_and(|kind| kind != "NONE");
    if is_quantised("k_quant_type") || is_quantised("v_quant_type") {
        return Err(unsupported("a quantised KV cache"));
    }
    match node.outputs.get(3) {
        Some(Some(_)) => Err(unsupported("the output output_qk")),
        _ => Ok(()),
    }
}

/// `angles` are the cosines and sines, in their own type.
fn group_query(call: &mut Call<'_>, angles: Option<(Tensor, Tensor)>) -> Result<Vec<Tensor>> {
    let heads = heads_of(call, "num_heads")?;
    let kv_heads = heads_of(call, "kv_num_heads")?;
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
    if call.flag("do_rotary", false) {
        let (cosines, sines) =
            angles.ok_or_else(|| trap("do_rotary needs cos_cache and sin_cache"))?;
        let interleaved = call.flag("rotary_interleaved", false);
        let angles = Angles { cosines: &cosines, sines: &sines, interleaved };
        let position = positions(call, &past_lengths, query.dims()[2])?;
        query = angles.rotated(call, query, None, &position)?;
        key = angles.rotated(call, key, None, &position)?;
    }
    let cache = Cache::new(call, &past_lengths, key.dims()[2])?;
    let [keys, values] = [(PAST_KEY, key), (PAST_VALUE, value)].map(|(past, new)| {
        let new = Heads::new(&new, None)?;
        let past = call.inputs.get_mut(past).and_then(Option::take);
        appended(call, past, &new, |batch| cache.kept(batch), cache.length)
    });
    let keys = keys?;
    let values = values?;
    let causal = call.flag("causal", true);
    let seqlens = call.ints(SEQLENS)?;
    let sinks = sinks(call, heads)?;
    let attention = TiledAttention {
        query: &query,
        keys: &keys,
        values: &values,
        bias: call.optional(BIAS),
        sinks: sinks.as_deref(),
        visible: &|batch, query_index| {
            let last = match causal {
                true => cache.kept(batch).saturating_add(query_index),
                false => usize::try_from(seqlens[batch]).unwrap_or(0),
            };
            // `appended` does not validate the lengths of an empty cache.
            let end = cache.length.min(last.saturating_add(1));
            end.saturating_sub(cache.window)..end
        },
    };
    let output = attention.attend(call)?;
    Ok(vec![output, cache.present(call, keys)?, cache.present(call, values)?])
}

/// The row of the cosines and sines for each batch entry and each of its `added` new tokens.
fn positions<'a>(
    call: &Call<'_>,
    past_lengths: &'a [usize],
    added: usize,
) -> Result<impl Fn(usize, usize) -> Result<usize> + use<'a>> {
    call.charge(call.optional(POSITIONS).map_or(0, Tensor::len), LENGTH_MILLIFUEL)?;
    let ids = call.optional(POSITIONS).map(|_| call.ints(POSITIONS)).transpose()?;
    let is_prompt = to_i64(added)? == i64::from(call.scalar::<i32>(TOTAL_LENGTH)?);
    Ok(move |batch: usize, token: usize| {
        let Some(ids) = &ids else {
            return Ok(past_lengths[batch].saturating_add(token));
        };
        // Of a prompt, only the first ID counts.
        let (at, offset) = if is_prompt { (0, token) } else { (batch * added + token, 0) };
        let id = ids.get(at).ok_or_else(|| trap("position_ids is too short"))?;
        Ok(to_usize(*id)?.saturating_add(offset))
    })
}

/// The attention sink of each head: `head_sink`, or 0 with `smooth_softmax`.
fn sinks(call: &Call<'_>, heads: usize) -> Result<Option<Vec<f32>>> {
    let given = call.optional(SINKS).map(Tensor::elements::<f32>).transpose()?;
    if given.is_some_and(|sinks| sinks.len() != heads) {
        return Err(trap(format!("head_sink must have {heads} elements")));
    }
    if given.is_none() && call.int("smooth_softmax") != Some(1) {
        return Ok(None);
    }
    call.reserve_output(&[heads], Dtype::F32)?;
    Ok(Some(given.map_or_else(|| vec![0.0; heads], <[f32]>::to_vec)))
}

/// Which tokens the KV cache holds: all, or with `sliding_window_cache` only the latest ones.
struct Cache<'a> {
    /// The number of earlier tokens of each batch entry.
    past_lengths: &'a [usize],
    added: usize,
    /// How many of the latest keys a query can see, including the one at its own position.
    window: usize,
    /// The rows of a cache that slides.
    capacity: Option<usize>,
    /// The rows of the keys that are attended to: the cache with the new tokens.
    length: usize,
}

impl<'a> Cache<'a> {
    fn new(call: &Call<'_>, past_lengths: &'a [usize], added: usize) -> Result<Self> {
        let window = call.int("local_window_size").filter(|size| *size > 0);
        let window = window.map_or(Ok(usize::MAX), to_usize)?;
        let rows =
            call.optional(PAST_KEY).and_then(|past| past.dims().get(2).copied()).unwrap_or(0);
        if !call.flag("sliding_window_cache", false) {
            // The past may be a preallocated buffer that is only partly used; the present keeps its size.
            let length = to_usize(call.scalar::<i32>(TOTAL_LENGTH)?.into())?.max(rows);
            return Ok(Self { past_lengths, added, window, capacity: None, length });
        }
        if call.optional(BIAS).is_some() {
            return Err(unsupported("attention_bias with sliding_window_cache"));
        }
        if rows < window {
            let why = format!(
                "with sliding_window_cache, past_key needs at least local_window_size rows, not {rows}"
            );
            return Err(trap(why));
        }
        let length = rows.saturating_add(added);
        Ok(Self { past_lengths, added, window, capacity: Some(rows), length })
    }

    /// How many of `tokens` tokens the cache holds. A full one evicts all that are outside of the window at once.
    fn resident(&self, tokens: usize) -> usize {
        match self.capacity {
            Some(capacity) if tokens > capacity => {
                self.window + (tokens - capacity - 1) % (capacity - self.window + 1)
            }
            _ => tokens,
        }
    }

    /// The rows of the past that a batch entry uses.
    fn kept(&self, batch: usize) -> usize {
        self.resident(self.past_lengths[batch])
    }

    /// The cache for the next step, from the keys or values that were attended to.
    fn present(&self, call: &Call<'_>, all: Tensor) -> Result<Tensor> {
        let (Some(capacity), &[batch, heads, _, size]) = (self.capacity, all.dims()) else {
            return Ok(all);
        };
        let dims = [batch, heads, capacity, size];
        let mut present = vec![0.0_f32; call.reserve_output(&dims, Dtype::F32)?];
        if !present.is_empty() {
            let from = all.elements::<f32>()?.chunks_exact(self.length * size);
            for (at, (to, from)) in present.chunks_exact_mut(capacity * size).zip(from).enumerate()
            {
                let end = self.kept(at / heads) + self.added;
                let rows = self.resident(self.past_lengths[at / heads].saturating_add(self.added));
                to[..rows * size].copy_from_slice(&from[(end - rows) * size..end * size]);
            }
        }
        Tensor::new(dims, present)
    }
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
    call.charge(call.input(SEQLENS)?.len(), LENGTH_MILLIFUEL)?;
    let seqlens = call.ints(SEQLENS)?;
    let total = call.scalar::<i32>(TOTAL_LENGTH)?;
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

    /// The bits of the outputs for 40 tokens that are read `piece` at a time, with a window of 11. Token 20
    /// is NaN. `rows` is the length of the first past.
    fn in_pieces(piece: usize, rows: usize, sliding_cache: i64) -> Vec<Option<u32>> {
        // Six query heads, two key heads and two value heads, each of size 5.
        let element = |at: usize| if at / 50 == 20 { f32::NAN } else { libm::sinf(at as f32) };
        let tokens: Vec<f32> = (0..40 * 50).map(element).collect();
        let mut cache = vec![tensor(&[1, 2, rows, 5], vec![0.0_f32; rows * 10]); 2];
        let mut bits = Vec::new();
        let mut total = 0;
        for piece in tokens.chunks(piece * 50) {
            total += i32::try_from(piece.len() / 50).unwrap();
            let mut inputs = vec![Some(tensor(&[1, piece.len() / 50, 50], piece)), None, None];
            inputs.extend(cache.into_iter().map(Some));
            inputs.extend([total - 1, total].map(|length| Some(tensor(&[1], [length]))));
            let case = node("GroupQueryAttention").domain("com.microsoft").outputs(3);
            let case = case.int("num_heads", 6).int("kv_num_heads", 2).int("local_window_size", 11);
            cache = case.int("sliding_window_cache", sliding_cache).run(inputs).unwrap();
            let output = cache.remove(0).into_elements::<f32>().unwrap();
            bits.extend(output.iter().map(|x| (!x.is_nan()).then_some(x.to_bits())));
        }
        bits
    }

    #[test]
    fn bits_depend_neither_on_pieces_nor_on_the_kind_of_cache() {
        let whole = in_pieces(40, 0, 0);
        for (at, bits) in whole.iter().enumerate() {
            assert_eq!(bits.is_none(), (20..31).contains(&(at / 30)), "token {}", at / 30);
        }
        for piece in [1, 3, 17] {
            for (rows, sliding_cache) in [(0, 0), (25, 0), (64, 0), (11, 1), (14, 1)] {
                assert!(in_pieces(piece, rows, sliding_cache) == whole, "{piece} {rows}");
            }
        }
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
}
