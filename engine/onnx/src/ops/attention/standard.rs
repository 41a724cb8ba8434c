//! `Attention`: for each head, `softmax(scale · query · keyᵀ + masks) · value`.
//!
//! [`attend`] does the computation; the `com.microsoft` operators in `fused` call it too.

use std::borrow::Cow;
use std::ops::Range;

use super::by_head;
use super::heads::{Heads, appended, count};
use super::visible_keys::VisibleKeys;
use crate::call::Call;
use crate::error::{Result, trap, unsupported};
use crate::kernels::vectorised;
use crate::math::Real;
use crate::operator::{Kind, Operator, attribute, operator};
use crate::ops::layout::view;
use crate::ops::linear_algebra::contraction::{View, product};
use crate::ops::reduction::softmax::{LINE_MILLIFUEL, charge_exponentials, largest, softmax};
use crate::shape::{broadcast, broadcast_strides};
use crate::tensor::{by_type, unshared};
use crate::{Dtype, Tensor, TensorData};

pub(crate) const OPERATORS: &[Operator] =
    &[operator("Attention", |call| call.run_widened(attention))
        .since(23)
        .inputs(3, 7)
        .outputs(4)
        .attributes(&[
            attribute("is_causal", Kind::Int),
            attribute("kv_num_heads", Kind::Int),
            attribute("left_window_size", Kind::Int).since(25),
            attribute("q_num_heads", Kind::Int),
            attribute("qk_matmul_output_mode", Kind::Int),
            attribute("right_window_size", Kind::Int).since(25),
            attribute("scale", Kind::Float),
            attribute("softcap", Kind::Float),
            // Ignored: the softmax runs in f64 for f64 inputs and in f32 for all others, so a
            // model that asks for another precision gets differently rounded results.
            attribute("softmax_precision", Kind::Int),
        ])];

/// Price of arranging the heads and planning both products, even without any score.
const SETUP_MILLIFUEL: u64 = 2_000_000;
/// Price per score of scaling, masking and the exponential.
const SCORE_MILLIFUEL: u64 = 2_000;
/// Price per score of the softcap.
pub(super) const CAP_MILLIFUEL: u64 = 1_000;
/// Price per element of converting a boolean mask. The price per score cannot cover it: a mask is
/// converted even if there are no scores, as with zero queries.
const BOOL_MASK_MILLIFUEL: u64 = 250;

/// The operands and options of `Attention` or `MultiHeadAttention`.
pub(crate) struct Attention<'a> {
    pub(crate) query: Heads,
    pub(crate) key: Heads,
    pub(crate) value: Heads,
    /// The factor of the scores, by default `1 / √(head size)`.
    pub(crate) scale: Option<f32>,
    /// If positive, each score becomes `softcap · tanh(score / softcap)`.
    pub(crate) softcap: f32,
    /// Tensors that broadcast to the scores `[batch, heads, queries, keys]` and are added to them; false is -∞.
    pub(crate) masks: Vec<Tensor>,
    /// The number of leading keys that the masks cover. `visible` must exclude all later keys.
    pub(crate) mask_length: usize,
    /// The keys that a query can see, by batch and position of the query.
    pub(crate) visible: &'a dyn Fn(usize, usize) -> Range<usize>,
    /// Whether the output is `[batch, length, heads · size]` rather than `[batch, heads, length, size]`.
    pub(crate) joined: bool,
    /// The stage after which the scores are copied to an output (`qk_matmul_output_mode`):
    /// 0 scaling, 1 softcap, 2 masks, 3 softmax. `None` if the scores are not returned.
    pub(crate) scores_mode: Option<i64>,
}

/// Inputs: 0 query, 1 key, 2 value, 3 mask, 4 past key, 5 past value, 6 `nonpad_kv_seqlen`.
/// Outputs: 0 result, 1 present key, 2 present value, 3 scores.
fn attention(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let kv_heads = count(call, "kv_num_heads")?;
    let (key, present_key) = append_to_cache(call, [1, 4, 1], kv_heads)?;
    let (value, present_value) = append_to_cache(call, [2, 5, 2], kv_heads)?;
    let mode = call.int("qk_matmul_output_mode").unwrap_or(0);
    if !(0..=3).contains(&mode) {
        return Err(unsupported(format!("the qk_matmul_output_mode {mode}")));
    }
    let joined = call.input(0)?.rank() == 3;
    let query = Heads::new(call.input(0)?, count(call, "q_num_heads")?)?;
    // From operator set 24 on, a mask may be shorter than the key axis, and the keys past its end
    // are hidden. A last axis of length 1 is then not broadcast: only key 0 is visible.
    let mask = call.optional(3).filter(|_| call.opset() >= 24);
    let length = mask.and_then(|mask| mask.dims().last().copied());
    let mask_length = length.unwrap_or(usize::MAX).min(key.dims[2]);
    let visible = VisibleKeys::new(call, query.dims, mask_length)?;
    let attention = Attention {
        query,
        key,
        value,
        scale: call.float("scale"),
        softcap: call.float("softcap").unwrap_or(0.0),
        masks: call.optional(3).cloned().into_iter().collect(),
        mask_length,
        visible: &|batch, query| visible.of(batch, query),
        joined,
        scores_mode: call.is_output_used(3).then_some(mode),
    };
    let (output, scores) = attend(call, attention)?;
    let scores = scores.map_or_else(|| view::empty(call, &output, &[0]), Ok)?;
    Ok(vec![output, present_key, present_value, scores])
}

/// Appends new keys or values to the KV cache. Returns the result as `Heads` and as the `present`
/// output, which is empty if there is no cache and the output is unused.
///
/// `input` (the new keys or values) and `past` (the cache) are indices into the node's inputs;
/// `output` is the index of `present` among its outputs.
pub(crate) fn append_to_cache(
    call: &Call<'_>,
    [input, past, output]: [usize; 3],
    heads: Option<usize>,
) -> Result<(Heads, Tensor)> {
    let new = Heads::new(call.input(input)?, heads)?;
    let past = call.optional(past);
    if past.is_none() && !call.is_output_used(output) {
        let unused = view::empty(call, call.input(input)?, &[0])?;
        return Ok((new, unused));
    }
    let past_length = past.map_or(0, |past| past.dims().get(2).copied().unwrap_or(0));
    let length = past_length.saturating_add(new.dims[2]);
    let present = appended(call, past.cloned(), &new, |_| past_length, length)?;
    Ok((Heads::new(&present, None)?, present))
}

/// Computes the output, and the scores if `scores_mode` is set.
///
/// Axis labels: `b` batch, `h` key/value head, `g` query head within the group that shares one
/// key/value head, `s` query, `t` key, `d` element of a query or key, `e` element of a value.
pub(crate) fn attend(
    call: &Call<'_>,
    attention: Attention<'_>,
) -> Result<(Tensor, Option<Tensor>)> {
    let query = &attention.query;
    let key = &attention.key;
    let value = &attention.value;
    let [batch, heads, queries, size] = query.dims;
    let [_, kv_heads, keys, _] = key.dims;
    let fits = key.dims == [batch, kv_heads, keys, size]
        && value.dims[..3] == key.dims[..3]
        && heads > 0
        && heads.checked_rem(kv_heads) == Some(0);
    if !fits {
        return Err(trap(format!(
            "query, key and value shapes {:?}, {:?} and {:?} are incompatible",
            query.dims, key.dims, value.dims
        )));
    }
    let (output, saved_scores) = match by_head::applies(&attention) {
        true => (by_head::attend(call, &attention)?, None),
        false => attend_with_whole_scores(call, &attention)?,
    };
    let value_size = value.dims[3];
    let output = if attention.joined {
        let output = output.in_order(call, &['b', 's', 'h', 'g', 'e'])?.tensor;
        output.reshaped([batch, queries, heads.saturating_mul(value_size)])?
    } else {
        output.tensor.reshaped([batch, heads, queries, value_size])?
    };
    Ok((output, saved_scores))
}

/// Returns the output with the axes `bhgse`, and the scores that `scores_mode` selects.
fn attend_with_whole_scores(
    call: &Call<'_>,
    attention: &Attention<'_>,
) -> Result<(View<char>, Option<Tensor>)> {
    let Attention { query, key, value, .. } = attention;
    let [batch, heads, queries, _] = query.dims;
    let [_, kv_heads, keys, _] = key.dims;
    let group_size = heads / kv_heads;
    let scores = product(
        call,
        query.view(Some(group_size), ['s', 'd']),
        key.view(None, ['t', 'd']),
        |label| label != 'd',
    )?;
    let dims = [batch, heads, queries, keys];
    let (scores, saved_scores) = weights(call, scores.tensor, dims, attention)?;
    let scores = scores.reshaped([batch, kv_heads, group_size, queries, keys])?;
    let scores = View::new(scores, "bhgst".chars());
    let values = value.view(None, ['t', 'e']);
    Ok((product(call, scores, values, |label| label != 't')?, saved_scores))
}

/// Charges for turning `scores` products with `keys` keys into weights, apart from a softcap.
pub(super) fn charge_weights(
    call: &Call<'_>,
    dtype: Dtype,
    scores: usize,
    keys: usize,
) -> Result<()> {
    call.charge(1, SETUP_MILLIFUEL)?;
    call.charge(scores, SCORE_MILLIFUEL)?;
    charge_exponentials(call, dtype, scores)?;
    call.charge(scores / keys.max(1), LINE_MILLIFUEL)
}

impl Attention<'_> {
    pub(super) fn scale<T: Real>(&self) -> T {
        let size = self.query.dims[3] as f64;
        T::from_f64(self.scale.map_or(1.0 / size.sqrt(), f64::from))
    }

    pub(super) fn additive_masks<T: Real>(&self, call: &Call<'_>) -> Result<Vec<Mask<'_, T>>> {
        let [batch, heads, queries, _] = self.query.dims;
        let covered = [batch, heads, queries, self.mask_length];
        self.masks.iter().map(|mask| additive_mask(call, mask, covered)).collect()
    }
}

/// Turns `query · keyᵀ` into attention weights: scale, softcap, masks, softmax. Also returns the
/// scores that `scores_mode` selects.
fn weights(
    call: &Call<'_>,
    products: Tensor,
    dims: [usize; 4],
    attention: &Attention<'_>,
) -> Result<(Tensor, Option<Tensor>)> {
    let elements = products.len();
    charge_weights(call, products.dtype(), elements, dims[3])?;
    if attention.softcap > 0.0 {
        call.charge(elements, CAP_MILLIFUEL)?;
    }
    if attention.scores_mode.is_some() {
        call.reserve_output(&dims, products.dtype())?;
    }
    let (_, data) = products.into_parts();
    by_type!(data, [F32 F64], scores => {
        let mut scores = unshared(scores);
        let saved_scores = weights_in_place(call, &mut scores, dims, attention)?;
        let saved_scores = attention.scores_mode.map(|_| Tensor::new(dims, saved_scores)).transpose()?;
        Ok((Tensor::new(dims, scores)?, saved_scores))
    })
}

/// An additive mask: its elements, and its strides along `[batch, heads, queries, keys]`.
pub(super) type Mask<'a, T> = (Cow<'a, [T]>, Vec<usize>);

/// As [`weights`], in place. The returned scores are empty if `scores_mode` is `None`.
fn weights_in_place<T: Real>(
    call: &Call<'_>,
    scores: &mut [T],
    dims: [usize; 4],
    attention: &Attention<'_>,
) -> Result<Vec<T>> {
    let [_, heads, queries, keys] = dims;
    let scale: T = attention.scale();
    let cap = T::from_f64(attention.softcap.into());
    let neg_infinity = T::from_f64(f64::NEG_INFINITY);
    let masks = attention.additive_masks::<T>(call)?;
    let mut saved_scores = Vec::with_capacity(attention.scores_mode.map_or(0, |_| scores.len()));
    let mut save = |mode: i64, row: &[T]| {
        if attention.scores_mode == Some(mode) {
            saved_scores.extend_from_slice(row);
        }
    };
    for (at, row) in scores.chunks_exact_mut(keys.max(1)).enumerate() {
        let query = at % queries;
        let at = at / queries;
        let head = at % heads;
        let batch = at / heads;
        map_in_place(row, |x| x * scale);
        save(0, row);
        if cap > T::default() {
            map_in_place(row, |x| cap * T::tanh(x / cap));
        }
        save(1, row);
        for (mask, steps) in &masks {
            let from = batch * steps[0] + head * steps[1] + query * steps[2];
            if steps[3] == 0 {
                // The mask is broadcast along the keys.
                let offset = mask[from];
                map_in_place(row, |x| x + offset);
            } else {
                // If the mask is shorter than `row`, this reads on into the mask's next rows. That
                // is harmless: the affected scores are set to -∞ below.
                add(row, mask.get(from..).unwrap_or_default());
            }
        }
        let visible = (attention.visible)(batch, query);
        row[..visible.start].fill(neg_infinity);
        row[visible.end..].fill(neg_infinity);
        save(2, row);
        // A query that sees no key gives zeros.
        match largest(row) == neg_infinity {
            true => row.fill(T::default()),
            false => softmax(row),
        }
        save(3, row);
    }
    Ok(saved_scores)
}

/// Converts a mask to an additive one for scores of shape `dims`: true is 0 and false is -∞.
pub(super) fn additive_mask<'a, T: Real>(
    call: &Call<'_>,
    mask: &'a Tensor,
    dims: [usize; 4],
) -> Result<Mask<'a, T>> {
    if broadcast(mask.dims(), &dims)? != dims {
        let mask_dims = mask.dims();
        return Err(trap(format!("mask shape {mask_dims:?} does not broadcast to {dims:?}")));
    }
    let steps = broadcast_strides(mask.dims(), &dims);
    let TensorData::Bool(flags) = mask.data() else {
        return Ok((Cow::Borrowed(mask.elements()?), steps));
    };
    call.charge(flags.len(), BOOL_MASK_MILLIFUEL)?;
    call.reserve_scratch(flags.len(), T::DTYPE)?;
    let neg_infinity = T::from_f64(f64::NEG_INFINITY);
    let to_offset = |flag: &bool| if *flag { T::default() } else { neg_infinity };
    Ok((Cow::Owned(flags.iter().map(to_offset).collect()), steps))
}

fn map_in_place<T: Real>(row: &mut [T], f: impl Fn(T) -> T) {
    vectorised(
        #[inline(always)]
        || row.iter_mut().for_each(|x| *x = f(*x)),
    );
}

fn add<T: Real>(row: &mut [T], addends: &[T]) {
    vectorised(
        #[inline(always)]
        || {
            for (x, addend) in row.iter_mut().zip(addends) {
                *x = *x + *addend;
            }
        },
    );
}

#[cfg(test)]
mod tests {
    use crate::error::ErrorKind;
    use crate::testing::{node, tensor};

    #[test]
    fn a_query_that_sees_no_key_gives_zeros() {
        let ones = tensor(&[1, 1, 2, 1], [1.0_f32; 2]);
        let mask = tensor(&[2, 2], [false, false, true, false]);
        let output = node("Attention").output(&[ones.clone(), ones.clone(), ones, mask]);
        assert_eq!(output, tensor(&[1, 1, 2, 1], [0.0_f32, 1.0]));
    }

    #[test]
    fn mismatched_head_counts_trap() {
        let run = |heads: [i64; 2], keys: &[usize]| {
            let [query, key] = [&[1, 2, 6][..], keys]
                .map(|dims| Some(tensor(dims, vec![1.0_f32; dims.iter().product()])));
            let case = node("Attention").int("q_num_heads", heads[0]).int("kv_num_heads", heads[1]);
            case.run(vec![query, key.clone(), key]).map_err(|error| error.kind)
        };
        assert!(run([6, 2], &[1, 3, 2]).is_ok());
        for (heads, keys) in
            [([6, 4], [1, 3, 4]), ([4, 2], [1, 3, 2]), ([3, 1], [1, 3, 1]), ([0, 0], [1, 3, 1])]
        {
            assert_eq!(run(heads, &keys).unwrap_err(), ErrorKind::Trap, "{heads:?}");
        }
    }
}
