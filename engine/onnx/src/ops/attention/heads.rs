//! Helpers of the attention operators: split queries, keys and values into attention heads, and
//! append to a decoder's key-value (KV) cache.

use crate::call::{Call, to_usize};
use crate::error::{Result, trap, unsupported};
use crate::ops::linear_algebra::contraction::{Axis, View};
use crate::shape::strides;
use crate::tensor::by_type;
use crate::{Element, Tensor, TensorData};

/// Limit on the attributes that [`count`] reads: far above any real model, and low enough that
/// their sums cannot overflow.
const COUNT_MAX: usize = 1 << 20;

/// Fixed price per head that is copied to the KV cache, on top of the price per element.
const HEAD_MILLIFUEL: u64 = 10_000;

/// A cache that grows gets this fraction of its size as spare capacity, so that most tokens need no
/// allocation. The budget does not count it, so it must stay small.
const SPARE_DIVISOR: usize = 64;

/// A tensor viewed as `[batch, heads, length, size]`, where `length` counts tokens and `size` is
/// the head size. It is stored either in that shape or as `[batch, length, heads · size]`.
pub(crate) struct Heads {
    pub(super) tensor: Tensor,
    /// The dimensions `[batch, heads, length, size]`.
    pub(crate) dims: [usize; 4],
    /// The stride of each axis of `dims`, in elements.
    pub(crate) steps: [usize; 4],
}

impl Heads {
    /// `heads` is required for a tensor of rank 3 and ignored for one of rank 4.
    pub(crate) fn new(tensor: &Tensor, heads: Option<usize>) -> Result<Self> {
        let steps = strides(tensor.dims());
        let (dims, steps) = match (tensor.dims(), &steps[..], heads) {
            (&[batch, heads, length, size], &[a, b, c, d], _) => {
                ([batch, heads, length, size], [a, b, c, d])
            }
            (&[batch, length, width], &[batch_step, token_step, element_step], Some(heads)) => {
                if width.checked_rem(heads) != Some(0) {
                    return Err(trap(format!(
                        "hidden size {width} is not divisible by {heads} heads"
                    )));
                }
                let size = width / heads;
                let steps = [batch_step, size, token_step, element_step];
                ([batch, heads, length, size], steps)
            }
            (dims, ..) => {
                return Err(trap(format!("cannot split shape {dims:?} into heads")));
            }
        };
        let tensor = tensor.clone();
        Ok(Self { tensor, dims, steps })
    }

    /// Returns a view with the axis labels `b` (batch), `h` (head), `length` and `size`. If
    /// `group_size` is set, the heads are split into groups for grouped-query attention: `h` then
    /// indexes the group, and an extra axis `g` after it indexes the head within the group.
    pub(crate) fn view(&self, group_size: Option<usize>, [length, size]: [char; 2]) -> View<char> {
        let [batch, heads, rows, columns] = self.dims;
        let steps = self.steps;
        let heads_per_group = group_size.unwrap_or(1);
        let axis = |label, length, step| Axis { label, length, step };
        let mut axes = vec![
            axis('b', batch, steps[0]),
            axis('h', heads / heads_per_group, steps[1].wrapping_mul(heads_per_group)),
        ];
        axes.extend(group_size.map(|group_size| axis('g', group_size, steps[1])));
        axes.extend([axis(length, rows, steps[2]), axis(size, columns, steps[3])]);
        View { tensor: self.tensor.clone(), axes }
    }
}

/// Reads an attribute that holds a head count or a rotary dimension; `None` if it is absent or 0.
pub(crate) fn count(call: &Call<'_>, name: &str) -> Result<Option<usize>> {
    let count = call.int(name).filter(|count| *count != 0).map(to_usize).transpose()?;
    if count.is_some_and(|count| count > COUNT_MAX) {
        return Err(unsupported(format!("a {name} above {COUNT_MAX}")));
    }
    Ok(count)
}

/// Builds a KV cache `[batch, heads, length, size]`. Batch entry `b` holds the first `used(b)`
/// tokens of `past`, then all tokens of `new`, then zeros. It reuses the memory of `past` if it can.
pub(crate) fn appended(
    call: &Call<'_>,
    past: Option<Tensor>,
    new: &Heads,
    used: impl Fn(usize) -> usize,
    length: usize,
) -> Result<Tensor> {
    let [batch, heads, added, size] = new.dims;
    // Bring `new` into the layout of the cache: batch, head, token (`t`), element (`d`).
    let new = new.view(None, ['t', 'd']).in_order(call, &['b', 'h', 't', 'd'])?.tensor;
    let dims = [batch, heads, length, size];
    let past_length = past.as_ref().map_or(0, |past| past.dims().get(2).copied().unwrap_or(0));
    let fits = past.as_ref().is_none_or(|past| past.dims() == [batch, heads, past_length, size]);
    let elements = call.reserve_output(&dims, new.dtype())?;
    if fits && elements == 0 {
        return Tensor::from_data(dims, TensorData::zeros(new.dtype(), 0));
    }
    if !fits
        || (0..batch).any(|at| used(at) > past_length || used(at).saturating_add(added) > length)
    {
        return Err(trap(format!(
            "cannot append {added} tokens to a cache of length {past_length} to get shape {dims:?}"
        )));
    }
    call.charge(batch.saturating_mul(heads), HEAD_MILLIFUEL)?;
    by_type!(new.data(), [F32 F64], new => {
        let kept = |head: usize| used(head / heads) * size;
        let mut out = spread(past, batch * heads, length * size, kept)?;
        for (at, out) in out.chunks_exact_mut(length * size).enumerate() {
            let (appended, rest) = out[kept(at)..].split_at_mut(added * size);
            appended.copy_from_slice(&new[at * added * size..][..added * size]);
            rest.fill(0.0);
        }
        Tensor::new(dims, out)
    })
}

/// Returns `[heads, stride]` elements, in which each head begins with its first `kept(head)` elements of
/// `past`. The others have any value. `stride` must be at least that of `past`.
fn spread<T: Element + Copy>(
    past: Option<Tensor>,
    heads: usize,
    stride: usize,
    kept: impl Fn(usize) -> usize,
) -> Result<Vec<T>> {
    let elements = heads * stride;
    let Some(past) = past else {
        return Ok(vec![T::default(); elements]);
    };
    let past_stride = past.len() / heads;
    let source = |head: usize| head * past_stride..head * past_stride + kept(head);
    if past.data().is_shared() {
        let past = past.elements::<T>()?;
        let mut out = Vec::with_capacity(elements);
        for head in 0..heads {
            out.extend_from_slice(&past[source(head)]);
            out.resize((head + 1) * stride, T::default());
        }
        return Ok(out);
    }
    let mut out = past.into_elements::<T>()?;
    if out.capacity() < elements {
        out.reserve_exact(elements - out.len() + out.len() / SPARE_DIVISOR);
    }
    out.resize(elements, T::default());
    if stride > past_stride {
        (1..heads).rev().for_each(|head| out.copy_within(source(head), head * stride));
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use crate::testing::{node, tensor};

    #[test]
    fn copying_heads_to_the_cache_costs_fuel_even_without_queries() {
        let heads = 1 << 16;
        let query = Some(tensor(&[1, heads, 0, 1], Vec::<f32>::new()));
        let keys = Some(tensor(&[1, heads, 1, 1], vec![1.0_f32; heads]));
        let [key, value, past_key] = std::array::from_fn(|_| keys.clone());
        let inputs = vec![query, key, value, None, past_key, keys];
        assert!(node("Attention").fuel(inputs) > 20 << 16);
    }
}
