//! [`Decoder`]: runs the graph of a language model, and keeps its cache of keys and values.
//!
//! ```text
//! inputs, in this order                         outputs
//! i64 [1, n]  the next tokens                   f32 [rows, vocabulary]  logits of the last `rows` tokens
//! i64 [1]     the number of tokens before them
//! i64 [1]     `rows`, which may be 0
//! [1, heads, tokens, size]  each cache          each cache, with the new tokens
//! ```

use palisade_onnx::{Dim, Dtype, Element, ModelError, Tensor, ValueInfo, bf16, f16};
use palisade_requests::cost::PIECE_TOKENS;
use palisade_requests::{RequestError, ports};

use super::count;
use super::logits::Logits;
use crate::context::{RequestContext, RequestFailure};

/// The number of inputs before the caches.
const FIRST_CACHE: usize = 3;
/// For passing one tensor to the graph, or shortening one.
const TENSOR_FUEL: u64 = 100;
/// For starting to move one head when a cache is shortened.
const HEAD_FUEL: u64 = 10;
/// The bytes of that cache that are moved for a unit of fuel.
const CACHE_BYTES_PER_FUEL: u64 = 8;
/// A logit is copied, and becomes a candidate with an id and a weight.
const LOGIT_BYTES: u64 = 32;

pub(super) struct Decoder {
    /// The most tokens that it should read at once.
    pub(super) piece_tokens: usize,
    /// The tokens that are in the caches.
    tokens: Vec<u32>,
    /// Nothing else refers to them, so the engine can extend them in place.
    caches: Vec<Tensor>,
    /// The number of logits in a row for which memory is reserved.
    width: usize,
}

impl Decoder {
    pub(super) fn new(context: &mut RequestContext<'_>) -> Result<Self, RequestFailure> {
        let inputs = context.graph.inputs();
        let outputs = context.graph.outputs();
        context.charge(TENSOR_FUEL * inputs.len() as u64)?;
        let caches = inputs.get(FIRST_CACHE..).filter(|caches| caches.len() + 1 == outputs.len());
        let caches = caches.and_then(|caches| caches.iter().map(empty_cache).collect());
        let caches = caches.ok_or_else(|| bad_output("the graph is not one step of a decoder"))?;
        let piece_tokens = match inputs[0].dims.as_deref() {
            Some([_, Dim::Free(Some(name))]) if name == ports::WHOLE_PROMPT => usize::MAX,
            _ => PIECE_TOKENS as usize,
        };
        Ok(Self { piece_tokens, tokens: Vec::new(), caches, width: 0 })
    }

    /// Reads a piece, and passes on the logits after each of its last `rows` tokens.
    pub(super) async fn read(
        &mut self,
        context: &mut RequestContext<'_>,
        piece: &[u32],
        rows: usize,
        mut each: impl FnMut(&mut RequestContext<'_>, Logits) -> Result<(), RequestFailure>,
    ) -> Result<(), RequestFailure> {
        context.charge(TENSOR_FUEL * (FIRST_CACHE + self.caches.len()) as u64)?;
        let number = |number| Tensor::new([1], vec![i64::from(count(number))]);
        let ids = Tensor::new([1, piece.len()], piece.iter().copied().map(i64::from).collect())?;
        let mut inputs = vec![ids, number(self.tokens.len())?, number(rows)?];
        inputs.append(&mut self.caches);
        self.caches = context.run_step(inputs).await?;
        self.tokens.extend(piece);
        let logits = self.caches.remove(0);
        let (values, width) = match (logits.elements::<f32>(), logits.dims()) {
            _ if rows == 0 => return Ok(()),
            (Ok(values), &[found, width]) if found == rows && width > 0 => (values, width),
            _ => return Err(bad_output("the graph does not give the logits of the scored tokens")),
        };
        context.reserve(LOGIT_BYTES * width.saturating_sub(self.width) as u64)?;
        self.width = self.width.max(width);
        values.chunks(width).try_for_each(|row| {
            let logits = Logits::new(context, row)?;
            each(context, logits)
        })
    }

    /// Reads one token, and returns the logits after it.
    pub(super) async fn step(
        &mut self,
        context: &mut RequestContext<'_>,
        id: u32,
    ) -> Result<Logits, RequestFailure> {
        let mut found = None;
        self.read(context, &[id], 1, |_, logits| {
            found = Some(logits);
            Ok(())
        })
        .await?;
        Ok(found.ok_or(RequestError::BadOutput)?)
    }

    /// The logits after `tokens`, which must not be empty. It goes back to where they differ from those
    /// that it has read, which counts as a step. `None` if all that takes more than `steps_left`.
    pub(super) async fn seek(
        &mut self,
        context: &mut RequestContext<'_>,
        tokens: &[u32],
        steps_left: &mut usize,
    ) -> Result<Option<Logits>, RequestFailure> {
        context.charge(tokens.len() as u64)?;
        let equal = self.tokens.iter().zip(tokens).take_while(|(read, wanted)| read == wanted);
        // At least the last token is read again, because logits are not kept.
        let kept = equal.count().min(tokens.len() - 1);
        let goes_back = kept < self.tokens.len();
        let steps = tokens.len() - kept + usize::from(goes_back);
        let Some(left) = steps_left.checked_sub(steps) else { return Ok(None) };
        *steps_left = left;
        if goes_back {
            self.truncate(context, kept)?;
        }
        let mut logits = None;
        for id in &tokens[kept..] {
            logits = Some(self.step(context, *id).await?);
        }
        Ok(logits)
    }

    fn truncate(
        &mut self,
        context: &mut RequestContext<'_>,
        tokens: usize,
    ) -> Result<(), RequestFailure> {
        self.tokens.truncate(tokens);
        for cache in std::mem::take(&mut self.caches) {
            // An empty tensor can declare any number of heads.
            let heads = cache.dims().get(1).map_or(0, |heads| cache.len().min(*heads)) as u64;
            context
                .charge(TENSOR_FUEL + HEAD_FUEL * heads + cache.bytes() / CACHE_BYTES_PER_FUEL)?;
            self.caches.push(match cache.dtype() {
                Dtype::F16 => truncated::<f16>(cache, tokens),
                Dtype::BF16 => truncated::<bf16>(cache, tokens),
                _ => truncated::<f32>(cache, tokens),
            }?);
        }
        Ok(())
    }
}

fn empty_cache(input: &ValueInfo) -> Option<Tensor> {
    let &[_, Dim::Fixed(heads), _, Dim::Fixed(size)] = input.dims.as_deref()? else { return None };
    let dtype =
        input.dtype.filter(|dtype| [Dtype::F32, Dtype::F16, Dtype::BF16].contains(dtype))?;
    Tensor::read(dtype, [1, heads, 0, size], &mut &[][..]).ok()
}

/// The first `tokens` of each head, in the same memory.
fn truncated<T: Element + Copy>(cache: Tensor, tokens: usize) -> Result<Tensor, ModelError> {
    let &[1, heads, length, size] = cache.dims() else { return Ok(cache) };
    if length <= tokens || cache.is_empty() {
        return Ok(cache);
    }
    let mut elements = cache.into_elements::<T>()?;
    let kept = tokens * size;
    for head in 1..heads {
        let start = head * length * size;
        elements.copy_within(start..start + kept, head * kept);
    }
    elements.truncate(heads * kept);
    // The engine counts only the elements, so spare capacity would be memory beyond the limit.
    elements.shrink_to_fit();
    Tensor::new([1, heads, tokens, size], elements)
}

pub(super) fn bad_output(remark: &str) -> RequestFailure {
    RequestFailure::new(RequestError::BadOutput, remark)
}
