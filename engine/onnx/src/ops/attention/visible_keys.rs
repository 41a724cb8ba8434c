//! Computes the range of keys that each query of an `Attention` node attends to. Causal masking,
//! sliding windows and padding limit the range; `attention` applies `attn_mask` separately.

use std::ops::Range;

use crate::Tensor;
use crate::call::{Call, to_i64};
use crate::error::{Result, bad_model, trap};

/// The keys that each query attends to. Each query has a position on the key axis and sees a window around it.
pub(crate) struct VisibleKeys<'a> {
    /// `nonpad_kv_seqlen`: the number of non-padding keys of each batch entry. The last query has
    /// the position of the last such key.
    lengths: Option<&'a [i64]>,
    /// The number of queries of each batch entry.
    queries: i64,
    /// The length of `past_key`, which is the position of the first query if `lengths` is `None`.
    past: i64,
    /// The number of leading keys that can be visible.
    keys: i64,
    /// How many keys a query sees to the left and to the right of its position; `None` is unlimited.
    window: [Option<i64>; 2],
}

impl<'a> VisibleKeys<'a> {
    /// `query_dims` is `[batch, heads, length, head size]`. Only the first `keys` keys can be
    /// visible; this excludes the keys past the end of a short `attn_mask`.
    pub(crate) fn new(call: &'a Call<'_>, query_dims: [usize; 4], keys: usize) -> Result<Self> {
        let [batch, _, queries, _] = query_dims;
        // Input 6 is `nonpad_kv_seqlen`. Input 4 is `past_key`, whose axis 2 is its length; the
        // caller has checked its shape in `append_to_cache`.
        let lengths = call.optional(6).map(Tensor::elements::<i64>).transpose()?;
        let past = call.optional(4).map(|past| past.dims()[2]);
        if lengths.is_some() && past.is_some() {
            return Err(bad_model("nonpad_kv_seqlen cannot be used with past_key"));
        }
        if lengths.is_some_and(|lengths| lengths.len() != batch) {
            return Err(trap("nonpad_kv_seqlen must have batch_size elements"));
        }
        let size = |name: &str| call.int(name).filter(|size| *size >= 0);
        let right = match call.flag("is_causal", false) {
            true => Some(0),
            false => size("right_window_size"),
        };
        Ok(Self {
            lengths,
            queries: to_i64(queries)?,
            past: to_i64(past.unwrap_or(0))?,
            keys: to_i64(keys)?,
            window: [size("left_window_size"), right],
        })
    }

    /// The keys that query number `query` of batch entry `batch` attends to.
    pub(crate) fn of(&self, batch: usize, query: usize) -> Range<usize> {
        let (first_position, keys) = match self.lengths.map(|lengths| lengths[batch]) {
            Some(length) => (length.saturating_sub(self.queries), length.min(self.keys)),
            None => (self.past, self.keys),
        };
        let position = first_position.saturating_add_unsigned(query as u64);
        let next = position.saturating_add(1);
        let [left, right] = self.window;
        let start = left.map_or(0, |left| position.saturating_sub(left));
        let end = right.map_or(keys, |right| next.saturating_add(right).min(keys));
        // Bounds are negative if the window starts before key 0, or if there are more queries than keys.
        let [start, end] = [start, end].map(|at| usize::try_from(at).unwrap_or(0));
        start.min(end)..end
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestNode, node, tensor};
    use crate::{ErrorKind, Tensor};

    /// Runs `Attention` on two batch entries of two queries each, with equal scores for all keys.
    /// Each output is then the mean of the query's visible values, and is returned rounded.
    fn means(case: TestNode, mask: Option<Tensor>, lengths: Option<Tensor>) -> Vec<f32> {
        let query = Some(tensor(&[2, 1, 2, 1], [0.0_f32; 4]));
        let key = Some(tensor(&[2, 1, 4, 1], [0.0_f32; 8]));
        let values = [12.0_f32, 24.0, 48.0, 96.0].repeat(2);
        let value = Some(tensor(&[2, 1, 4, 1], values));
        let outputs = case.run(vec![query, key, value, mask, None, None, lengths]);
        let means = outputs.unwrap().swap_remove(0).into_elements::<f32>();
        means.unwrap().into_iter().map(f32::round).collect()
    }

    #[test]
    fn queries_see_the_keys_around_their_position() {
        let attention = || node("Attention");
        let lengths = || Some(tensor(&[2], [3_i64, 1]));
        let causal = || attention().int("is_causal", 1);
        let left = |case: TestNode, size| case.int("left_window_size", size);
        let cases = [
            (attention(), None, [45.0, 45.0, 45.0, 45.0]),
            (attention(), lengths(), [28.0, 28.0, 12.0, 12.0]),
            (causal(), None, [12.0, 18.0, 12.0, 18.0]),
            (causal(), lengths(), [18.0, 28.0, 0.0, 12.0]),
            (left(causal(), 0), lengths(), [24.0, 48.0, 0.0, 12.0]),
            (left(attention(), 0).int("right_window_size", 1), None, [18.0, 36.0, 18.0, 36.0]),
        ];
        for (at, (case, lengths, expected)) in cases.into_iter().enumerate() {
            assert_eq!(means(case, None, lengths), expected, "case {at}");
        }
    }

    #[test]
    fn keys_past_the_end_of_the_mask_are_ignored() {
        let run = |mask| means(node("Attention"), Some(mask), None);
        assert_eq!(run(tensor(&[2], [true, true])), [18.0; 4]);
        assert_eq!(run(tensor(&[2, 1], [0.0_f32; 2])), [12.0; 4]);
        assert_eq!(run(tensor::<bool>(&[2, 0], [])), [0.0; 4]);
    }

    #[test]
    fn lengths_must_match_the_batch_and_exclude_past_key() {
        let heads = |length: usize| Some(tensor(&[1, 1, length, 1], vec![0.0_f32; length]));
        let run = |past: Option<Tensor>, lengths: &[i64]| {
            let lengths = Some(tensor(&[lengths.len()], lengths));
            let [query, key, value] = [1; 3].map(heads);
            let inputs = vec![query, key, value, None, past.clone(), past, lengths];
            node("Attention").run(inputs).map_err(|error| error.kind)
        };
        assert!(run(None, &[1]).is_ok());
        assert_eq!(run(None, &[1, 1]), Err(ErrorKind::Trap));
        assert_eq!(run(heads(1), &[1]), Err(ErrorKind::BadModel));
    }
}
