//! Converts the scores of classes to labels and probabilities.

use std::f32::consts::{PI, SQRT_2};

use crate::Tensor;
use crate::attributes::Attributes;
use crate::call::Call;
use crate::convert::Number;
use crate::error::{Result, bad_model, unsupported};
use crate::kernels::sum;
use crate::math::{exp, log, sigmoid};
use crate::tensor::by_type;

/// The transformation of a row of scores (`post_transform`).
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Transform {
    None,
    Logistic,
    Softmax,
    SoftmaxZero,
    Probit,
}

/// Price of transforming a score.
pub(super) const TRANSFORM_MILLIFUEL: u64 = 10_000;

impl Transform {
    /// Parses the attribute `post_transform`, for operators that have it as text.
    pub(super) fn of(attributes: &Attributes) -> Result<Self> {
        Ok(match attributes.text("post_transform").unwrap_or("NONE") {
            "NONE" => Self::None,
            "LOGISTIC" => Self::Logistic,
            "SOFTMAX" => Self::Softmax,
            "SOFTMAX_ZERO" => Self::SoftmaxZero,
            "PROBIT" => Self::Probit,
            other => return Err(unsupported(format!("the post_transform {other:?}"))),
        })
    }

    /// Fails for transforms that onnxruntime does not apply if there is only one target.
    pub(super) fn for_targets(self, targets: usize) -> Result<Self> {
        match self {
            Self::Logistic | Self::Softmax | Self::SoftmaxZero if targets == 1 => {
                Err(unsupported(format!("{self:?} with one target")))
            }
            _ => Ok(self),
        }
    }

    /// Transforms the scores of one row.
    pub(super) fn apply(self, scores: &mut [f32]) {
        match self {
            Self::None => {}
            Self::Logistic => scores.iter_mut().for_each(|score| *score = sigmoid(*score)),
            Self::Probit => scores.iter_mut().for_each(|score| *score = probit(*score)),
            Self::Softmax => soften(scores, |_| true),
            Self::SoftmaxZero => soften(scores, |score| score.abs() > 1e-7),
        }
    }

    /// The scores of both classes of a binary model that computes only the second. The first is `1 - score` with
    /// `share`, else `-score`. `Logistic` gives `[sigmoid(-score), sigmoid(score)]`; other transforms are ignored.
    pub(super) fn pair(self, score: f64, share: bool) -> [f32; 2] {
        let first = if share { 1.0 - score } else { -score };
        let [first, second] = [first, score].map(f32::from_f64);
        match self {
            Self::Logistic => [sigmoid(-second), sigmoid(second)],
            _ => [first, second],
        }
    }
}

/// Softmax, except that a score for which `counts` is false takes the place of `e^score` itself, so 0 stays 0.
fn soften(scores: &mut [f32], counts: impl Fn(f32) -> bool) {
    let larger = |a: f32, b: f32| if b > a { b } else { a };
    let largest = scores.iter().copied().fold(f32::NEG_INFINITY, larger);
    for score in scores.iter_mut() {
        *score = match counts(*score) {
            true => exp(*score - largest),
            false => *score * exp(-largest),
        };
    }
    let total = sum(scores.iter().copied());
    scores.iter_mut().for_each(|score| *score /= total);
}

/// The quantile function of the normal distribution, by Winitzki's approximation.
fn probit(probability: f32) -> f32 {
    const A: f32 = 0.147;
    let x = 2.0 * probability - 1.0;
    let log = log((1.0 - x) * (1.0 + x));
    let half = 2.0 / (PI * A) + 0.5 * log;
    let size = ((half * half - log / A).sqrt() - half).sqrt();
    SQRT_2 * if x < 0.0 { -size } else { size }
}

/// The index of the largest score, of equal ones the first.
pub(super) fn best<T: PartialOrd>(scores: &[T]) -> usize {
    let better = |best: usize, at: usize| if scores[at] > scores[best] { at } else { best };
    (1..scores.len()).fold(0, better)
}

/// Reads the labels of the classes from one of two attributes, for integers or texts.
pub(super) fn labels_of(attributes: &Attributes, numbers: &str, texts: &str) -> Result<Tensor> {
    let (numbers, texts) = (attributes.int_list(numbers), attributes.text_list(texts));
    // Some converters also write the other list, but empty.
    let (numbers, texts) = (numbers.unwrap_or_default(), texts.unwrap_or_default());
    match (numbers.len(), texts.len()) {
        (count, 0) if count > 0 => Tensor::new([count], numbers.to_vec()),
        (0, count) if count > 0 => Tensor::new([count], texts.to_vec()),
        _ => Err(bad_model("one list of class labels is needed")),
    }
}

/// Selects labels by index.
pub(super) fn select_labels(call: &Call<'_>, labels: &Tensor, indices: &[usize]) -> Result<Tensor> {
    call.reserve_copies(&[indices.len()], labels)?;
    by_type!(labels.data(), [I64 String], labels => {
        let chosen = indices.iter().map(|at| Clone::clone(&labels[*at])).collect::<Vec<_>>();
        Tensor::new([indices.len()], chosen)
    })
}
