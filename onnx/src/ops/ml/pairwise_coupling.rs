//! Class probabilities by pairwise coupling: the second method of Wu, Lin and Weng, "Probability estimates for
//! multi-class classification by pairwise coupling", 2004.

use crate::Dtype;
use crate::call::Call;
use crate::convert::Number;
use crate::error::Result;
use crate::math::sigmoid;

/// Most iterations of the minimisation.
const ROUNDS: usize = 100;

/// Prices: of setting up one matrix entry, of one entry per iteration, and of one class per iteration.
const PREPARE_MILLIFUEL: u64 = 8_000;
const PAIR_MILLIFUEL: u64 = 2_000;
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
    let mut against = vec![0.0; classes * classes];
    let pairs = (0..classes).flat_map(|one| (one + 1..classes).map(move |other| (one, other)));
    for ((one, other), (score, [a, b])) in pairs.zip(scores.iter().zip(sigmoids)) {
        let wins = sigmoid(-(score * a + b)).clamp(PROBABILITY_MIN, 1.0 - PROBABILITY_MIN);
        against[one * classes + other] = wins;
        against[other * classes + one] = 1.0 - wins;
    }
    let mut matrix = vec![0.0; classes * classes];
    for one in 0..classes {
        for other in (0..classes).filter(|other| *other != one) {
            let (loses, wins) = (
                against[other * classes + one],
                against[one * classes + other],
            );
            matrix[one * classes + one] += loses * loses;
            matrix[one * classes + other] = -loses * wins;
        }
    }
    coupled(call, &matrix, classes)
}

/// Reserves the two `[classes, classes]` matrices of [`probabilities`]. One reservation covers all rows.
pub(super) fn reserve_matrices(call: &Call<'_>, classes: usize) -> Result<()> {
    let pairs = classes.saturating_mul(classes);
    call.reserve_scratch(pairs.saturating_mul(2), Dtype::F32)
}

/// The probabilities p with sum 1 that minimise pᵀ·matrix·p.
///
/// Fuel is charged per iteration, because the loop usually ends long before `ROUNDS`. The number of iterations depends
/// only on the matrix, so it is the same on every host.
fn coupled(call: &Call<'_>, matrix: &[f32], classes: usize) -> Result<Vec<f32>> {
    let count = f32::from_f64(classes as f64);
    let mut p = vec![1.0 / count; classes];
    for _ in 0..ROUNDS {
        call.charge(matrix.len(), PAIR_MILLIFUEL)?;
        call.charge(classes, CLASS_MILLIFUEL)?;
        let rows = matrix.chunks(classes);
        let product = |row: &[f32]| row.iter().zip(&p).fold(0.0, |sum, (q, p)| sum + q * p);
        let mut products: Vec<f32> = rows.map(product).collect();
        let mut total = p.iter().zip(&products).fold(0.0, |sum, (p, q)| sum + p * q);
        if products
            .iter()
            .all(|product| (product - total).abs() < TOLERANCE / count)
        {
            break;
        }
        for at in 0..classes {
            let row = &matrix[at * classes..][..classes];
            let step = (total - products[at]) / row[at];
            p[at] += step;
            let scale = 1.0 + step;
            total = (total + step * (step * row[at] + 2.0 * products[at])) / scale / scale;
            for ((product, p), q) in products.iter_mut().zip(&mut p).zip(row) {
                *product = (*product + step * q) / scale;
                *p /= scale;
            }
        }
    }
    Ok(p)
}
