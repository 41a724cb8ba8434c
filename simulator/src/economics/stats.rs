//! Means and 95 % confidence intervals for the economics report. They use integer arithmetic, so
//! every machine computes the same values.

use serde::Serialize;

/// The two-sided 95 % quantile of Student's t with 19 degrees of freedom (twenty batches), in
/// thousandths. For the difference of two such means it gives a slightly too wide interval.
const T_PERMILLE: i128 = 2_093;

/// A mean with its 95 % interval, in thousandths of a upal (the smallest unit of money).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) struct Sample {
    pub(crate) mean: i64,
    /// Half the width of the interval.
    pub(crate) half: i64,
    /// Square of the standard error; `minus` needs it.
    #[serde(skip)]
    variance_of_mean: i128,
}

fn saturate(value: i128) -> i64 {
    i64::try_from(value).unwrap_or(if value < 0 { i64::MIN } else { i64::MAX })
}

/// Half the width of the 95 % interval: t times the standard error.
fn half_width(variance_of_mean: i128) -> i64 {
    let std_error = u128::try_from(variance_of_mean).unwrap_or(0).isqrt();
    saturate(i128::try_from(std_error).unwrap_or(i128::MAX / T_PERMILLE) * T_PERMILLE / 1_000)
}

impl Sample {
    /// Computes the mean of independent values. The interval always uses `T_PERMILLE`, so it is a
    /// 95 % interval only for twenty values, which is what the report passes (one per batch).
    pub(crate) fn of(values: &[i64]) -> Self {
        let count = i128::try_from(values.len()).unwrap_or(1).max(1);
        let total = values.iter().fold(0, |sum, value| sum + i128::from(*value));
        let mean = total / count;
        let squares = values.iter().fold(0, |sum, value| {
            let distance = i128::from(*value) - mean;
            sum + distance * distance
        });
        let variance_of_mean = squares / (count - 1).max(1) / count;
        Self { mean: saturate(mean), half: half_width(variance_of_mean), variance_of_mean }
    }

    /// The difference of two means. Its interval treats them as independent, although the report
    /// plays a strategy and its baseline on the same seeds. If the two profits rise and fall
    /// together, the interval is therefore too wide, and the report may call a real difference
    /// undecided. If they move in opposite directions, it is too narrow.
    pub(crate) fn minus(&self, other: &Self) -> Self {
        let variance_of_mean = self.variance_of_mean + other.variance_of_mean;
        Self {
            mean: self.mean.saturating_sub(other.mean),
            half: half_width(variance_of_mean),
            variance_of_mean,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2, 4, 4, 4, 5, 5, 7, 9: mean 5, sample variance 32/7. This checks only the arithmetic: a
    /// true 95 % interval for eight values would need a larger t.
    #[test]
    fn means_and_intervals_match_a_textbook_example() {
        let values: Vec<i64> = [2, 4, 4, 4, 5, 5, 7, 9].map(|v| v * 1_000).to_vec();
        let sample = Sample::of(&values);
        assert_eq!(sample.mean, 5_000);
        // The standard error is 1000 * sqrt(32 / 7 / 8), rounded down to 755; 755 * 2.093 = 1580.
        assert_eq!(sample.half, 1_580);
        let same = Sample::of(&[7; 20]);
        assert_eq!((same.mean, same.half), (7, 0));
        let difference = sample.minus(&sample);
        assert_eq!((difference.mean, difference.half), (0, 2_237));
    }
}
