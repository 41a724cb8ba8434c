//! `Attention`: for each head, `softmax(scale · query · keyᵀ + masks) · value`.

use std::borrow::Cow;
use std::ops::Range;

use super::contraction::{View, product};
use super::heads::{Heads, appended, count};
use super::softmax::{LINE_MILLIFUEL, largest, softmax};
use super::view;
use super::visible_keys::VisibleKeys;
use crate::call::Call;
use crate::error::{Result, trap, unsupported};
use crate::kernels::vectorised;
use crate::math::Real;
use crate::operator::{Kind, Operator, attribute, operator};
use crate::shape::{broadcast, broadcast_strides};
use crate::tensor::{by_type, unshared};
use crate::{Data, Tensor};

pub(super) const OPERATORS: &[Operator] =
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
            // Ignored: scores are always computed in f32 or f64.
            attribute("softmax_precision", Kind::Int),
        ])];

/// Prices per score: of scaling, masking and the exponential together; and of the softcap.
const SCORE_MILLIFUEL: u64 = 2_000;
const CAP_MILLIFUEL: u64 = 1_000;
/// Price of converting a boolean of a mask, which is done even if there are no scores.
const TRUTH_MILLIFUEL: u64 = 250;

/// The operands and options of `Attention`, `MultiHeadAttention` or `GroupQueryAttention`.
pub(super) struct Attention<'a> {
    pub(super) query: Heads,
    pub(super) key: Heads,
    pub(super) value: Heads,
    /// The factor of the scores, by default `1 / √(head size)`.
    pub(super) scale: Option<f32>,
    /// If positive, each score becomes `softcap · tanh(score / softcap)`.
    pub(super) softcap: f32,
    /// Tensors that broadcast to the scores `[batch, heads, queries, keys]` and are added to them; false is -∞.
    pub(super) masks: Vec<Tensor>,
    /// The number of leading keys that the masks cover. Later keys are hidden from every query.
    pub(super) masked: usize,
    /// The keys that a query can see, by batch and position of the query.
    pub(super) visible: &'a dyn Fn(usize, usize) -> Range<usize>,
    /// Whether the output is `[batch, length, heads · size]` rather than `[batch, heads, length, size]`.
    pub(super) joined: bool,
    /// Which scores to return (`qk_matmul_output_mode`): 0 scaled, 1 after the softcap, 2 after the masks, 3 softmax.
    pub(super) kept: Option<i64>,
}

fn attention(call: &mut Call<'_>) -> Result<Vec<Tensor>> {
    let heads = count(call, "kv_num_heads")?;
    let (key, present_key) = cached(call, [1, 4, 1], heads)?;
    let (value, present_value) = cached(call, [2, 5, 2], heads)?;
    let mode = call.int("qk_matmul_output_mode").unwrap_or(0);
    if !(0..=3).contains(&mode) {
        return Err(unsupported(format!("the qk_matmul_output_mode {mode}")));
    }
    let joined = call.input(0)?.rank() == 3;
    let query = Heads::new(call.input(0)?, count(call, "q_num_heads")?)?;
    // From operator set 24 on, a mask may end before the last keys.
    let mask = call.optional(3).filter(|_| call.opset() >= 24);
    let length = mask.and_then(|mask| mask.dims().last().copied());
    let masked = length.unwrap_or(usize::MAX).min(key.dims[2]);
    let visible = VisibleKeys::new(call, query.dims, masked)?;
    let attention = Attention {
        query,
        key,
        value,
        scale: call.float("scale"),
        softcap: call.float("softcap").unwrap_or(0.0),
        masks: call.optional(3).cloned().into_iter().collect(),
        masked,
        visible: &|batch, query| visible.of(batch, query),
        joined,
        kept: call.is_output_used(3).then_some(mode),
    };
    let (output, scores) = attend(call, attention)?;
    let scores = scores.map_or_else(|| view::empty(call, &output, &[0]), Ok)?;
    Ok(vec![output, present_key, present_value, scores])
}

/// Appends new keys or values to the KV cache. Returns the result as `Heads` and as the `present` output, which is
/// empty if there is no cache and the output is unused. The array holds the positions of the new input, the `past`
/// input and the `present` output.
pub(super) fn cached(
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
    let before = past.map_or(0, |past| past.dims().get(2).copied().unwrap_or(0));
    let length = before.saturating_add(new.dims[2]);
    let all = appended(call, past, &new, |_| before, length)?;
    Ok((Heads::new(&all, None)?, all))
}

/// Computes the output, and the scores if `kept` asks for them. Axis labels: `b` batch, `h` key/value head, `g` query
/// head within the group that shares it, `s` query, `t` key, `d` element of a query or key, `e` element of a value.
pub(super) fn attend(
    call: &Call<'_>,
    attention: Attention<'_>,
) -> Result<(Tensor, Option<Tensor>)> {
    let (query, key, value) = (&attention.query, &attention.key, &attention.value);
    let [batch, heads, queries, size] = query.dims;
    let [_, of_keys, keys, _] = key.dims;
    let fits = key.dims == [batch, of_keys, keys, size]
        && value.dims[..3] == key.dims[..3]
        && heads > 0
        && heads.checked_rem(of_keys) == Some(0);
    if !fits {
        return Err(trap(format!(
            "a query, key and value of {:?}, {:?} and {:?} do not fit",
            query.dims, key.dims, value.dims
        )));
    }
    let together = heads / of_keys;
    let scores = product(
        call,
        query.view(Some(together), ['s', 'd']),
        key.view(None, ['t', 'd']),
        |label| label != 'd',
    )?;
    let dims = [batch, heads, queries, keys];
    let (scores, kept) = weights(call, scores.tensor, dims, &attention)?;
    let scores = scores.reshaped([batch, of_keys, together, queries, keys])?;
    let scores = View::new(scores, "bhgst".chars());
    let values = value.view(None, ['t', 'e']);
    let output = product(call, scores, values, |label| label != 't')?;
    let size = value.dims[3];
    let output = if attention.joined {
        let output = output.in_order(call, &['b', 's', 'h', 'g', 'e'])?.tensor;
        output.reshaped([batch, queries, heads.saturating_mul(size)])?
    } else {
        output.tensor.reshaped([batch, heads, queries, size])?
    };
    Ok((output, kept))
}

/// Turns `query · keyᵀ` into attention weights: scale, softcap, masks, softmax. Also returns the scores to keep.
fn weights(
    call: &Call<'_>,
    products: Tensor,
    dims: [usize; 4],
    attention: &Attention<'_>,
) -> Result<(Tensor, Option<Tensor>)> {
    let (elements, keys) = (products.len(), dims[3]);
    call.charge(elements, SCORE_MILLIFUEL)?;
    call.charge(elements / keys.max(1), LINE_MILLIFUEL)?;
    if attention.softcap > 0.0 {
        call.charge(elements, CAP_MILLIFUEL)?;
    }
    if attention.kept.is_some() {
        call.reserve_output(&dims, products.dtype())?;
    }
    let (_, data) = products.into_parts();
    by_type!(data, [F32 F64], scores => {
        let mut scores = unshared(scores);
        let kept = weigh(call, &mut scores, dims, attention)?;
        let kept = attention.kept.map(|_| Tensor::new(dims, kept)).transpose()?;
        Ok((Tensor::new(dims, scores)?, kept))
    })
}

/// An additive mask: its elements, and its strides along `[batch, heads, queries, keys]`.
type Mask<'a, T> = (Cow<'a, [T]>, Vec<usize>);

/// As [`weights`], in place; returns the scores that are kept.
fn weigh<T: Real>(
    call: &Call<'_>,
    scores: &mut [T],
    dims: [usize; 4],
    attention: &Attention<'_>,
) -> Result<Vec<T>> {
    let [batch, heads, queries, keys] = dims;
    let size = attention.query.dims[3] as f64;
    let scale = attention.scale.map_or(1.0 / size.sqrt(), f64::from);
    let (scale, cap) = (T::from_f64(scale), T::from_f64(attention.softcap.into()));
    let lowest = T::from_f64(f64::NEG_INFINITY);
    let covered = [batch, heads, queries, attention.masked];
    let masks = attention.masks.iter();
    let masks = masks.map(|mask| numbers(call, mask, covered));
    let masks = masks.collect::<Result<Vec<Mask<'_, T>>>>()?;
    let mut kept = Vec::with_capacity(attention.kept.map_or(0, |_| scores.len()));
    let mut keep = |mode: i64, row: &[T]| {
        if attention.kept == Some(mode) {
            kept.extend_from_slice(row);
        }
    };
    for (at, row) in scores.chunks_exact_mut(keys.max(1)).enumerate() {
        let (query, at) = (at % queries, at / queries);
        let (head, batch) = (at % heads, at / heads);
        change(row, |x| x * scale);
        keep(0, row);
        if cap > T::default() {
            change(row, |x| cap * T::tanh(x / cap));
        }
        keep(1, row);
        for (mask, steps) in &masks {
            let from = batch * steps[0] + head * steps[1] + query * steps[2];
            if steps[3] == 0 {
                let number = mask[from];
                change(row, |x| x + number);
            } else {
                // Keys beyond the mask's row read into its next rows. This is harmless: they are set to -∞ below.
                add(row, mask.get(from..).unwrap_or_default());
            }
        }
        let visible = (attention.visible)(batch, query);
        row[..visible.start].fill(lowest);
        row[visible.end..].fill(lowest);
        keep(2, row);
        // A query that sees no key gives zeros.
        match largest(row) == lowest {
            true => row.fill(T::default()),
            false => softmax(row),
        }
        keep(3, row);
    }
    Ok(kept)
}

/// Converts a mask to an additive one for scores of shape `dims`: true is 0 and false is -∞.
fn numbers<'a, T: Real>(
    call: &Call<'_>,
    mask: &'a Tensor,
    dims: [usize; 4],
) -> Result<Mask<'a, T>> {
    if broadcast(mask.dims(), &dims)? != dims {
        let given = mask.dims();
        return Err(trap(format!(
            "a mask of {given:?} does not fit scores of {dims:?}"
        )));
    }
    let steps = broadcast_strides(mask.dims(), &dims);
    let Data::Bool(truths) = mask.data() else {
        return Ok((Cow::Borrowed(mask.elements()?), steps));
    };
    call.charge(truths.len(), TRUTH_MILLIFUEL)?;
    call.reserve_scratch(truths.len(), T::DTYPE)?;
    let lowest = T::from_f64(f64::NEG_INFINITY);
    let number = |truth: &bool| if *truth { T::default() } else { lowest };
    Ok((Cow::Owned(truths.iter().map(number).collect()), steps))
}

fn change<T: Real>(row: &mut [T], f: impl Fn(T) -> T) {
    vectorised(
        #[inline(always)]
        || row.iter_mut().for_each(|x| *x = f(*x)),
    );
}

fn add<T: Real>(row: &mut [T], others: &[T]) {
    vectorised(
        #[inline(always)]
        || {
            for (x, other) in row.iter_mut().zip(others) {
                *x = *x + *other;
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
    fn heads_that_do_not_fit_end_the_run() {
        let run = |heads: [i64; 2], keys: &[usize]| {
            let [query, key] = [&[1, 2, 6][..], keys]
                .map(|dims| Some(tensor(dims, vec![1.0_f32; dims.iter().product()])));
            let case = node("Attention").int("q_num_heads", heads[0]);
            let case = case.int("kv_num_heads", heads[1]);
            case.run(vec![query, key.clone(), key])
                .map_err(|error| error.kind)
        };
        assert!(run([6, 2], &[1, 3, 2]).is_ok());
        for (heads, keys) in [
            ([6, 4], [1, 3, 4]),
            ([4, 2], [1, 3, 2]),
            ([3, 1], [1, 3, 1]),
            ([0, 0], [1, 3, 1]),
        ] {
            assert_eq!(run(heads, &keys).unwrap_err(), ErrorKind::Trap, "{heads:?}");
        }
    }
}
