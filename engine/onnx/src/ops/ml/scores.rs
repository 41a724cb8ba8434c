//! The last step of the linear, SVM and tree models: applies `post_transform` to raw scores, and
//! selects class labels.

use std::f32::consts::{PI, SQRT_2};

use crate::Tensor;
use crate::attributes::Attributes;
use crate::call::Call;
use crate::convert::Number;
use crate::error::{Result, bad_model, unsupported};
use crate::image::stored;
use crate::kernels::sum;
use crate::math::{exp, log, sigmoid};
use crate::tensor::by_type;

/// The transformation of a row of scores (`post_transform`).
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Transform {
    None,
    Logistic,
    Softmax,
    /// Softmax in which scores of 0 stay 0.
    SoftmaxZero,
    Probit,
}
stored!(Transform [0: None, 1: Logistic, 2: Softmax, 3: SoftmaxZero, 4: Probit]);

/// How a binary classifier that computes only the second class's score derives the first class's.
#[derive(Clone, Copy, Debug)]
pub(super) enum FirstScore {
    /// The first class gets `1 - score`.
    Complement,
    /// The first class gets `-score`.
    Negated,
}
stored!(FirstScore [0: Complement, 1: Negated]);

/// `SoftmaxZero` treats scores up to this magnitude as 0, as onnxruntime does.
const ZERO_TOLERANCE: f32 = 1e-7;

/// Fuel price of transforming a score.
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

    /// Checks the transform of a regressor with `targets` output columns. With a single column,
    /// onnxruntime skips the logistic and softmax transforms, so the engine rejects them.
    pub(super) fn for_targets(self, targets: usize) -> Result<Self> {
        match self {
            Self::Logistic | Self::Softmax | Self::SoftmaxZero if targets == 1 => {
                Err(unsupported(format!("post_transform {self:?} with one target")))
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
            Self::Softmax => softmax(scores, |_| true),
            Self::SoftmaxZero => softmax(scores, |score| score.abs() > ZERO_TOLERANCE),
        }
    }

    /// Returns the scores of both classes of a binary classifier from the `score` of the second
    /// class. `Logistic` gives `[sigmoid(-score), sigmoid(score)]`. The softmax transforms are
    /// ignored, as in onnxruntime. Callers reject `Probit` at load time: with it, onnxruntime
    /// computes only one of the two scores.
    pub(super) fn binary_scores(self, score: f64, first_score: FirstScore) -> [f32; 2] {
        let first = match first_score {
            FirstScore::Complement => 1.0 - score,
            FirstScore::Negated => -score,
        };
        let [first, second] = [first, score].map(f32::from_f64);
        match self {
            Self::Logistic => [sigmoid(-second), sigmoid(second)],
            _ => [first, second],
        }
    }
}

/// Computes the softmax in place. If `exponentiate` is false for a score, its term is `score`
/// instead of `e^score`, so a score of 0 stays 0.
fn softmax(scores: &mut [f32], exponentiate: impl Fn(f32) -> bool) {
    let larger = |a: f32, b: f32| if b > a { b } else { a };
    let largest = scores.iter().copied().fold(f32::NEG_INFINITY, larger);
    for score in scores.iter_mut() {
        *score = match exponentiate(*score) {
            true => exp(*score - largest),
            false => *score * exp(-largest),
        };
    }
    let total = sum(scores.iter().copied());
    scores.iter_mut().for_each(|score| *score /= total);
}

/// The quantile function of the standard normal distribution, `√2 · erf⁻¹(2p - 1)`, with Winitzki's
/// approximation `|erf⁻¹(x)| ≈ √(√(t² - ln(1 - x²) / A) - t)`, where
/// `t = 2 / (π · A) + ln(1 - x²) / 2`.
fn probit(probability: f32) -> f32 {
    const A: f32 = 0.147;
    let x = 2.0 * probability - 1.0;
    let log = log((1.0 - x) * (1.0 + x));
    let t = 2.0 / (PI * A) + 0.5 * log;
    let magnitude = ((t * t - log / A).sqrt() - t).sqrt();
    SQRT_2 * if x < 0.0 { -magnitude } else { magnitude }
}

/// Returns the index of the largest score; the first index wins a tie.
pub(super) fn argmax<T: PartialOrd>(scores: &[T]) -> usize {
    let better = |best: usize, at: usize| if scores[at] > scores[best] { at } else { best };
    (1..scores.len()).fold(0, better)
}

/// Reads the class labels. `numbers` and `texts` name the attributes for integer and string labels,
/// exactly one of which must be non-empty.
pub(super) fn labels_of(attributes: &Attributes, numbers: &str, texts: &str) -> Result<Tensor> {
    let numbers = attributes.int_list(numbers);
    let texts = attributes.text_list(texts);
    // Some converters also write the unused attribute, as an empty list.
    let numbers = numbers.unwrap_or_default();
    let texts = texts.unwrap_or_default();
    match (numbers.len(), texts.len()) {
        (count, 0) if count > 0 => Tensor::new([count], numbers.to_vec()),
        (0, count) if count > 0 => Tensor::new([count], texts.to_vec()),
        _ => Err(bad_model("exactly one list of class labels is required")),
    }
}

/// Builds a classifier's label output from the class index of each row.
pub(super) fn select_labels(call: &Call<'_>, labels: &Tensor, indices: &[usize]) -> Result<Tensor> {
    call.reserve_copies(&[indices.len()], labels)?;
    by_type!(labels.data(), [I64 String], labels => {
        let chosen = indices.iter().map(|at| Clone::clone(&labels[*at])).collect::<Vec<_>>();
        Tensor::new([indices.len()], chosen)
    })
}
