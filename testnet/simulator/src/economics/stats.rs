//! Means and 95 % confidence intervals, in integer arithmetic.

use serde::Serialize;

/// The two-sided 95 % quantile of Student's t with 19 degrees of freedom (twenty batches), in
/// thousandths.
const T_PERMILLE: i128 = 2_093;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(super) struct Observations {
    pub(super) mean: i64,
    /// Half the width of the interval.
    pub(super) half: i64,
}

impl Observations {
    /// The mean of independent values. Its interval has 95 % only for twenty of them.
    pub(super) fn of(values: impl Iterator<Item = i64>) -> Self {
        let values: Vec<i128> = values.map(i128::from).collect();
        let count = (values.len() as i128).max(2);
        let mean = values.iter().sum::<i128>() / count;
        let squares: i128 = values.iter().map(|value| (value - mean).pow(2)).sum();
        let half = (squares / (count - 1) / count).isqrt() * T_PERMILLE / 1_000;
        let [mean, half] = [mean, half].map(|value| i64::try_from(value).unwrap_or(i64::MAX));
        Self { mean, half }
    }

    pub(super) const fn is_positive(self) -> bool {
        self.mean > self.half
    }

    pub(super) const fn is_negative(self) -> bool {
        self.mean < -self.half
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2, 4, 4, 4, 5, 5, 7, 9: mean 5, sample variance 32/7. This checks only the arithmetic: a
    /// true 95 % interval for eight values would need a larger t.
    #[test]
    fn means_and_intervals_match_a_textbook_example() {
        let sample =
            Observations::of([2, 4, 4, 4, 5, 5, 7, 9].into_iter().map(|value| value * 1_000));
        // The standard error is 1000 * sqrt(32 / 7 / 8), rounded down to 755; 755 * 2.093 = 1580.
        assert_eq!(sample, Observations { mean: 5_000, half: 1_580 });
        assert_eq!(Observations::of([7; 20].into_iter()), Observations { mean: 7, half: 0 });
    }
}
