//! Finds the columns that have counted most against a row.
//!
//! The row is compared with the card's *baseline*, a row that gets the most favourable decision. Starting
//! from the baseline, the request's values are put in, and the model scores each such mixed row. A column's
//! *share* is the sum of three changes of the score: when the columns go in one after the other, when they
//! do so in reverse, and when that column goes in alone.
//!
//! For a linear scorecard each of the three is the column's lost points. With several knock-out rules, each
//! order blames only the first that it meets, which is why the third is needed.

use std::iter::once;
use std::ops::Range;

use palisade_requests::{Direction, Policy, REASONS_MAX};

/// A probability is kept this far from 0 and 1, where its log-odds are infinite.
const PROBABILITY_MARGIN: f64 = 1e-6;

/// The scale on which changes of a score are added up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scale {
    /// For a probability. A logistic model is linear on it.
    LogOdds,
    Plain,
}

impl Scale {
    fn of(self, score: f32) -> f64 {
        match self {
            Self::Plain => score.into(),
            Self::LogOdds => {
                let chance = f64::from(score).clamp(PROBABILITY_MARGIN, 1.0 - PROBABILITY_MARGIN);
                // Unlike the host's C library, the crate `libm` gives the same bits everywhere.
                libm::log(chance / (1.0 - chance))
            }
        }
    }
}

/// A request's row and the baseline, as the graph takes them.
pub(crate) struct Comparison<'a> {
    pub(crate) policy: &'a Policy,
    pub(crate) scale: Scale,
    pub(crate) baseline: &'a [f64],
    pub(crate) row: &'a [f64],
}

/// The rows that [`Comparison::reasons`] scores, in that order.
pub(crate) fn mixed_rows(baseline: &[f64], row: &[f64]) -> impl Iterator<Item = Vec<f64>> {
    let replaced = replacements(row.len()).map(|(_, replaced)| replaced);
    once(0..0).chain(replaced).map(|Range { start, end }| {
        [&baseline[..start], &row[start..end], &baseline[end..]].concat()
    })
}

/// For each mixed row after the baseline: the column that has just gone in, and all that have the request's values.
fn replacements(columns: usize) -> impl Iterator<Item = (usize, Range<usize>)> {
    let forward = (0..columns).map(|column| (column, 0..column + 1));
    let backward = (0..columns).rev().map(move |column| (column, column..columns));
    let alone = (0..columns).map(|column| (column, column..column + 1));
    forward.chain(backward).chain(alone)
}

impl Comparison<'_> {
    /// The positions of the columns that count against the row, the strongest first. There are none if the
    /// baseline is not favourable, or if `score` gives NaN for any row.
    ///
    /// `score` is called [equally often](palisade_requests::cost::mixed_rows) for all rows, because the fuel of
    /// a job is public.
    pub(crate) fn reasons<E>(
        &self,
        mut score: impl FnMut(&[f64]) -> Result<f32, E>,
    ) -> Result<Vec<usize>, E> {
        let columns = self.row.len();
        let baseline_score = score(self.baseline)?;
        let start = self.scale.of(baseline_score);
        let mut shares = vec![0.0; columns];
        let mut before = start;
        let mixed = mixed_rows(self.baseline, self.row).skip(1);
        for ((column, replaced), mixed) in replacements(columns).zip(mixed) {
            let after = self.scale.of(score(&mixed)?);
            shares[column] += after - if replaced.len() == 1 { start } else { before };
            before = after;
        }
        let is_explained = shares.iter().all(|share| share.is_finite())
            && self.policy.is_most_favourable(baseline_score);
        Ok(if is_explained { self.strongest_columns(&shares) } else { Vec::new() })
    }

    /// Of columns with equal shares, the first in the card comes first.
    fn strongest_columns(&self, shares: &[f64]) -> Vec<usize> {
        let harm = |column: usize| match self.policy.favourable() {
            Direction::Low => shares[column],
            Direction::High => -shares[column],
        };
        let mut columns: Vec<usize> = (0..shares.len()).filter(|at| harm(*at) > 0.0).collect();
        columns.sort_by(|one, other| harm(*other).total_cmp(&harm(*one)));
        columns.truncate(REASONS_MAX);
        columns
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use palisade_requests::cost;

    use super::*;

    const RISK: &str = "bad:approved=0,declined=0.3";

    /// The reasons against `row` for a baseline of zeros.
    fn reasons(policy: &str, row: &[f64], model: impl Fn(&[f64]) -> f64) -> Vec<usize> {
        let policy: Policy = policy.parse().unwrap();
        let scale = if policy.label.is_some() { Scale::LogOdds } else { Scale::Plain };
        let baseline = vec![0.0; row.len()];
        let mut runs = 0;
        let found =
            Comparison { policy: &policy, scale, baseline: &baseline, row }.reasons(|row| {
                runs += 1;
                #[expect(clippy::cast_possible_truncation, reason = "scores are float32")]
                Ok::<_, Infallible>(model(row) as f32)
            });
        assert_eq!(runs, cost::mixed_rows(row.len()));
        found.unwrap()
    }

    fn logistic(row: &[f64]) -> f64 {
        1.0 / (1.0 + libm::exp(2.0 - row.iter().sum::<f64>()))
    }

    #[test]
    fn a_scorecard_gives_its_four_largest_losses() {
        let row = [0.5, -1.0, 2.0, 0.0, 0.7, 0.1, 0.6];
        assert_eq!(reasons(RISK, &row, logistic), [2, 4, 6, 0]);
        let points = |row: &[f64]| 700.0 - 100.0 * row.iter().sum::<f64>();
        assert_eq!(reasons("approved=600,declined=0", &row, points), [2, 4, 6, 0]);
    }

    #[test]
    fn a_value_that_helps_or_equals_the_baseline_is_no_reason() {
        assert_eq!(reasons(RISK, &[0.0, -0.5, 3.0], logistic), [2]);
    }

    #[test]
    fn each_of_three_knock_out_rules_is_named() {
        let knock_out = |row: &[f64]| f64::from(row[..3].iter().any(|value| *value > 0.0));
        assert_eq!(reasons(RISK, &[1.0; 4], knock_out), [0, 2, 1]);
    }

    #[test]
    fn there_are_no_reasons_without_a_favourable_baseline_or_a_score_for_each_row() {
        assert_eq!(reasons("bad:approved=0,declined=0.1", &[1.0, 2.0], logistic), [0; 0]);
        for unscored in [[0.0, 0.0], [0.0, 2.0], [1.0, 0.0]] {
            let model = |row: &[f64]| if row == unscored { f64::NAN } else { logistic(row) };
            assert_eq!(reasons(RISK, &[1.0, 2.0], model), [0; 0]);
        }
    }
}
