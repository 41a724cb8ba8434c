//! Which keys the queries of an `Attention` can see.

use std::ops::Range;

use crate::Tensor;
use crate::call::{Call, to_i64};
use crate::error::{Result, bad_model, trap};

/// The keys that each query attends to. Each query has a position on the key axis and sees a window around it.
pub(super) struct VisibleKeys<'a> {
    /// `nonpad_kv_seqlen`: the number of non-padding keys in each batch. The last query is aligned with the last one.
    lengths: Option<&'a [i64]>,
    queries: i64,
    /// The length of `past_key`, which is the position of the first query if `lengths` is `None`.
    past: i64,
    keys: i64,
    /// How many keys a query sees to the left and to the right of its position; `None` is unlimited.
    window: [Option<i64>; 2],
}

impl<'a> VisibleKeys<'a> {
    /// `queries` is the shape `[batch, heads, length, head size]`. Only the first `keys` keys can be visible.
    pub(super) fn new(call: &'a Call<'_>, queries: [usize; 4], keys: usize) -> Result<Self> {
        let [batch, _, queries, _] = queries;
        let lengths = call.optional(6).map(Tensor::elements::<i64>).transpose()?;
        let past = call.optional(4).map(|past| past.dims()[2]);
        if lengths.is_some() && past.is_some() {
            return Err(bad_model("nonpad_kv_seqlen excludes a past_key"));
        }
        if lengths.is_some_and(|lengths| lengths.len() != batch) {
            return Err(trap("nonpad_kv_seqlen does not fit the batch"));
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

    /// The keys that a query of a batch can see.
    pub(super) fn of(&self, batch: usize, query: usize) -> Range<usize> {
        let (first, keys) = match self.lengths.map(|lengths| lengths[batch]) {
            Some(length) => (length.saturating_sub(self.queries), length.min(self.keys)),
            None => (self.past, self.keys),
        };
        let place = first.saturating_add_unsigned(query as u64);
        let next = place.saturating_add(1);
        let [left, right] = self.window;
        let start = left.map_or(0, |left| place.saturating_sub(left));
        let end = right.map_or(keys, |right| next.saturating_add(right).min(keys));
        // Bounds are negative if the window starts before key 0, or if there are more queries than keys.
        let [start, end] = [start, end].map(|at| usize::try_from(at).unwrap_or(0));
        start.min(end)..end
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{Case, node, tensor};
    use crate::{ErrorKind, Tensor};

    /// Runs two batches of two queries that weigh all keys alike. Returns the rounded means of the values they see.
    fn means(case: Case, mask: Option<Tensor>, lengths: Option<Tensor>) -> Vec<f32> {
        let query = Some(tensor(&[2, 1, 2, 1], [0.0_f32; 4]));
        let key = Some(tensor(&[2, 1, 4, 1], [0.0_f32; 8]));
        let values = [12.0_f32, 24.0, 48.0, 96.0].repeat(2);
        let value = Some(tensor(&[2, 1, 4, 1], values));
        let outputs = case.run(vec![query, key, value, mask, None, None, lengths]);
        let means = outputs.unwrap().swap_remove(0).into_elements::<f32>();
        means.unwrap().into_iter().map(f32::round).collect()
    }

    #[test]
    fn queries_see_the_keys_around_their_place() {
        let (attention, lengths) = (|| node("Attention"), || Some(tensor(&[2], [3_i64, 1])));
        let causal = || attention().int("is_causal", 1);
        let left = |case: Case, size| case.int("left_window_size", size);
        let cases = [
            (attention(), None, [45.0, 45.0, 45.0, 45.0]),
            (attention(), lengths(), [28.0, 28.0, 12.0, 12.0]),
            (causal(), None, [12.0, 18.0, 12.0, 18.0]),
            (causal(), lengths(), [18.0, 28.0, 0.0, 12.0]),
            (left(causal(), 0), lengths(), [24.0, 48.0, 0.0, 12.0]),
            (
                left(attention(), 0).int("right_window_size", 1),
                None,
                [18.0, 36.0, 18.0, 36.0],
            ),
        ];
        for (at, (case, lengths, expected)) in cases.into_iter().enumerate() {
            assert_eq!(means(case, None, lengths), expected, "case {at}");
        }
    }

    #[test]
    fn keys_behind_the_end_of_a_mask_are_left_out() {
        let run = |mask| means(node("Attention"), Some(mask), None);
        assert_eq!(run(tensor(&[2], [true, true])), [18.0; 4]);
        assert_eq!(run(tensor(&[2, 1], [0.0_f32; 2])), [12.0; 4]);
        assert_eq!(run(tensor::<bool>(&[2, 0], [])), [0.0; 4]);
    }

    #[test]
    fn lengths_must_fit_and_need_no_past() {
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
