//! [`Logits`]: chooses and scores the token at one position.
//!
//! Sums run in a fixed order and functions are those of `libm`, so all hosts get the same bits. Of equal
//! logits, that of the lower id counts as the larger.

use std::cmp::Ordering;

use palisade_protocol::digest::sha256;
use palisade_requests::cost::{
    COMPARISON_FUEL, LOGIT_FUEL, PROBABILITY_FUEL, SELECTION_COMPARISONS,
};
use palisade_requests::{Logprobs, RequestError, Sampling, ScoredToken};
use palisade_text::Vocabulary;

use super::answer::AnswerWriter;
use super::decoder::bad_output;
use super::spelling;
use crate::context::{RequestContext, RequestFailure};

/// OpenAI's value for an impossible token, because JSON has no infinity.
const LOGPROB_MIN: f32 = -9999.0;
/// Below this, `exp` is taken as 0. That changes no sum, and avoids slow subnormal numbers.
const EXPONENT_MIN: f32 = -80.0;

/// A token's id and its logit.
type Candidate = (u32, f32);

/// None is NaN or +∞, and at least one is finite.
pub(super) struct Logits {
    values: Vec<f32>,
    largest: Candidate,
    /// The logarithm of the softmax's denominator. Most answers never need it.
    log_total: Option<f32>,
}

impl Logits {
    pub(super) fn new(
        context: &mut RequestContext<'_>,
        values: &[f32],
    ) -> Result<Self, RequestFailure> {
        context.charge(LOGIT_FUEL * values.len() as u64)?;
        let largest = largest(candidates(values));
        if !largest.1.is_finite() || values.iter().any(|value| value.is_nan()) {
            return Err(bad_output("the model's logits are NaN or infinite"));
        }
        Ok(Self { values: values.to_vec(), largest, log_total: None })
    }

    /// The most likely token that may continue the answer.
    pub(super) fn best(
        &self,
        context: &mut RequestContext<'_>,
        answer: &AnswerWriter,
    ) -> Result<u32, RequestFailure> {
        if answer.allows(context, self.largest.0)? {
            return Ok(self.largest.0);
        }
        Ok(largest(self.allowed(context, answer)?).0)
    }

    /// Draws a token by inverting the cumulative distribution. With `top_p` below 1, that is nucleus
    /// sampling (Holtzman et al., 2020).
    pub(super) fn sample(
        &self,
        context: &mut RequestContext<'_>,
        answer: &AnswerWriter,
        Sampling { temperature, top_k, top_p, seed }: Sampling,
        step: u32,
    ) -> Result<u32, RequestFailure> {
        let mut candidates = self.allowed(context, answer)?;
        if top_k > 0 || top_p < 1.0 {
            keep_largest(context, &mut candidates, if top_k > 0 { top_k } else { u32::MAX })?;
        }
        context.charge(PROBABILITY_FUEL * candidates.len() as u64)?;
        // Relative to the best logit no exponent is positive, so no sum can overflow.
        let best = largest(candidates.iter().copied()).1;
        let mut total = 0.0;
        let add = |(_, logit): &Candidate| {
            total += exp(narrow(f64::from(logit - best) / temperature));
            total
        };
        let sums: Vec<f64> = candidates.iter().map(add).collect();
        let nucleus = sums[sums.partition_point(|sum| *sum < total * top_p)];
        let point = nucleus * uniform(seed, step);
        // `point` is below `nucleus`, which is one of the sums, so the index is in range.
        Ok(candidates[sums.partition_point(|sum| *sum <= point)].0)
    }

    pub(super) fn is_possible(&self, id: u32) -> bool {
        self.values.get(id as usize).is_some_and(|logit| logit.is_finite())
    }

    /// The natural logarithm of a token's probability, before sampling and format apply.
    pub(super) fn logprob(
        &mut self,
        context: &mut RequestContext<'_>,
        id: u32,
    ) -> Result<f32, RequestFailure> {
        if self.log_total.is_none() {
            context.charge(PROBABILITY_FUEL * self.values.len() as u64)?;
        }
        let best = self.largest.1;
        let log_total = self.log_total.get_or_insert_with(|| {
            narrow(libm::log(self.values.iter().map(|logit| exp(logit - best)).sum()))
        });
        let logprob = self.values.get(id as usize).map(|logit| logit - best - *log_total);
        Ok(logprob.filter(|logprob| *logprob > LOGPROB_MIN).unwrap_or(LOGPROB_MIN))
    }

    /// A token at this position, without its offset.
    pub(super) fn score(
        &mut self,
        context: &mut RequestContext<'_>,
        vocabulary: Vocabulary<'_>,
        id: u32,
        wanted: Logprobs,
    ) -> Result<ScoredToken, RequestFailure> {
        let mut top = match wanted.alternatives {
            0 | 1 => vec![self.largest],
            _ => candidates(&self.values).collect(),
        };
        keep_largest(context, &mut top, wanted.alternatives)?;
        let mut token = |id| {
            let logprob = self.logprob(context, id)?;
            spelling::token(context, vocabulary, id, Some(logprob))
        };
        let alternatives = top.iter().map(|(id, _)| token(*id)).collect::<Result<_, _>>()?;
        Ok(ScoredToken { token: token(id)?, offset: 0, alternatives })
    }

    /// The possible tokens that may continue the answer. There is at least one.
    fn allowed(
        &self,
        context: &mut RequestContext<'_>,
        answer: &AnswerWriter,
    ) -> Result<Vec<Candidate>, RequestFailure> {
        context.charge(LOGIT_FUEL * self.values.len() as u64)?;
        let mut allowed = Vec::with_capacity(self.values.len());
        for (id, logit) in candidates(&self.values) {
            if logit.is_finite() && answer.allows(context, id)? {
                allowed.push((id, logit));
            }
        }
        if allowed.is_empty() {
            let remark = "the model has no token with which the answer could continue";
            return Err(RequestFailure::new(RequestError::FormatRefused, remark));
        }
        Ok(allowed)
    }
}

fn candidates(logits: &[f32]) -> impl Iterator<Item = Candidate> {
    (0..u32::MAX).zip(logits.iter().copied())
}

fn largest(candidates: impl IntoIterator<Item = Candidate>) -> Candidate {
    let larger = |best: Candidate, other: Candidate| if other.1 > best.1 { other } else { best };
    candidates.into_iter().fold((0, f32::NEG_INFINITY), larger)
}

/// Keeps the `count` largest, in order. No two compare equal, so the sorting algorithm does not matter.
fn keep_largest(
    context: &mut RequestContext<'_>,
    candidates: &mut Vec<Candidate>,
    count: u32,
) -> Result<(), RequestFailure> {
    let kept = candidates.len().min(count as usize);
    // A formula, because the real number of comparisons could change with the compiler.
    let comparisons = SELECTION_COMPARISONS * candidates.len() as u64
        + kept as u64 * u64::from(kept.max(1).ilog2());
    context.charge(COMPARISON_FUEL * comparisons)?;
    let order = |left: &Candidate, right: &Candidate| {
        right.1.partial_cmp(&left.1).unwrap_or(Ordering::Equal).then(left.0.cmp(&right.0))
    };
    if kept < candidates.len() {
        candidates.select_nth_unstable_by(kept, order);
        candidates.truncate(kept);
    }
    candidates.sort_unstable_by(order);
    Ok(())
}

/// The random number of a step, in `[0, 1)`: the first 32 bits of the SHA-256 of seed and step.
fn uniform(seed: u32, step: u32) -> f64 {
    let [a, b, c, d, ..] = sha256([seed.to_le_bytes(), step.to_le_bytes()].as_flattened()).0;
    f64::from(u32::from_be_bytes([a, b, c, d])) / 4_294_967_296.0
}

fn exp(exponent: f32) -> f64 {
    if exponent < EXPONENT_MIN { 0.0 } else { libm::expf(exponent).into() }
}

#[expect(clippy::cast_possible_truncation, reason = "rounds alike on all hosts")]
pub(super) fn narrow(number: f64) -> f32 {
    number as f32
}
