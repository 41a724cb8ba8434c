//! Class probabilities by pairwise coupling: the second method of Wu, Lin and Weng, "Probability estimates for
//! multi-class classification by pairwise coupling", 2004.
//!
//! `SVMClassifier` computes one score for each pair of classes. A sigmoid turns it into `r[i][j]`,
//! the probability that class `i` beats class `j`. The class probabilities `p` then minimise
//! `pᵀ·Q·p`, where `Q[i][j] = -r[j][i] · r[i][j]`, and `Q[i][i]` is the sum of `r[j][i]²` over all
//! `j ≠ i`.

use crate::Dtype;
use crate::call::Call;
use crate::convert::Number;
use crate::error::Result;
use crate::math::sigmoid;

/// Maximum number of iterations, as in onnxruntime. Without convergence, the last estimate is used.
const ITERATIONS_MAX: usize = 100;

/// Fuel price of setting up one entry of `Q`.
const PREPARE_MILLIFUEL: u64 = 8_000;
/// Fuel prices per entry of `Q` and per class, in each iteration.
const ENTRY_MILLIFUEL: u64 = 2_000;
const CLASS_MILLIFUEL: u64 = 18_000;

/// Lowest probability of a class in a pair, and the tolerance of the minimisation, as in libsvm.
const PROBABILITY_MIN: f32 = 1e-7;
const TOLERANCE: f32 = 0.005;

/// The probability of each class. `scores` and `sigmoids` (the parameters a and b of `1 / (1 + e^(a · score + b))`)
/// are listed by pair of classes: (0, 1), (0, 2) and so on.
pub(super) fn probabilities(
    call: &Call<'_>,
    scores: &[f32],
    sigmoids: &[[f32; 2]],
    classes: usize,
) -> Result<Vec<f32>> {
    call.charge(classes * classes, PREPARE_MILLIFUEL)?;
    let mut r = vec![0.0; classes * classes];
    let pairs = (0..classes).flat_map(|i| (i + 1..classes).map(move |j| (i, j)));
    for ((i, j), (score, [a, b])) in pairs.zip(scores.iter().zip(sigmoids)) {
        let wins = sigmoid(-(score * a + b)).clamp(PROBABILITY_MIN, 1.0 - PROBABILITY_MIN);
        r[i * classes + j] = wins;
        r[j * classes + i] = 1.0 - wins;
    }
    let mut matrix = vec![0.0; classes * classes];
    for i in 0..classes {
        for j in (0..classes).filter(|j| *j != i) {
            let loses = r[j * classes + i];
            let wins = r[i * classes + j];
            matrix[i * classes + i] += loses * loses;
            matrix[i * classes + j] = -loses * wins;
        }
    }
    minimize(call, &matrix, classes)
}

/// Reserves the two `[classes, classes]` matrices of [`probabilities`]. One reservation covers all rows.
pub(super) fn reserve_matrices(call: &Call<'_>, classes: usize) -> Result<()> {
    let pairs = classes.saturating_mul(classes);
    call.reserve_scratch(pairs.saturating_mul(2), Dtype::F32)
}

/// Finds the probabilities `p` with sum 1 that minimise `pᵀ·Q·p`, where `matrix` is `Q`. As in
/// libsvm, it updates one class at a time until every element of `Q·p` is close to `pᵀ·Q·p`.
///
/// Fuel is charged per iteration, because the loop usually ends long before `ITERATIONS_MAX`. The
/// number of iterations depends only on the matrix, so it is the same on every host.
fn minimize(call: &Call<'_>, matrix: &[f32], classes: usize) -> Result<Vec<f32>> {
    let count = f32::from_f64(classes as f64);
    let mut p = vec![1.0 / count; classes];
    for _ in 0..ITERATIONS_MAX {
        call.charge(matrix.len(), ENTRY_MILLIFUEL)?;
        call.charge(classes, CLASS_MILLIFUEL)?;
        let rows = matrix.chunks(classes);
        let product = |row: &[f32]| row.iter().zip(&p).fold(0.0, |sum, (q, p)| sum + q * p);
        let mut qp: Vec<f32> = rows.map(product).collect();
        let mut pqp = p.iter().zip(&qp).fold(0.0, |sum, (p, q)| sum + p * q);
        if qp.iter().all(|product| (product - pqp).abs() < TOLERANCE / count) {
            break;
        }
        for at in 0..classes {
            let row = &matrix[at * classes..][..classes];
            let step = (pqp - qp[at]) / row[at];
            p[at] += step;
            // Renormalise `p` to sum 1, and update `pᵀ·Q·p` and `Q·p` to match.
            let scale = 1.0 + step;
            pqp = (pqp + step * (step * row[at] + 2.0 * qp[at])) / scale / scale;
            for ((product, p), q) in qp.iter_mut().zip(&mut p).zip(row) {
                *product = (*product + step * q) / scale;
                *p /= scale;
            }
        }
    }
    Ok(p)
}
