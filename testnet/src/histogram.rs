//! Computes percentiles of a histogram in a node's metrics, as Prometheus does.

/// Returns a percentile in milliseconds, rounded up. `page` is the text of `/metrics`, and `name`
/// is a histogram of seconds in it.
///
/// Interpolates linearly within a bucket, like `histogram_quantile`. Returns `u64::MAX` if the
/// percentile is above the last finite bound, and `None` without observations.
#[must_use]
pub(crate) fn percentile_ms(page: &str, name: &str, percent: u32) -> Option<u64> {
    let buckets = buckets(page, name)?;
    let total = buckets.last().map(|bucket| bucket.count)?;
    if total <= 0.0 {
        return None;
    }
    let rank = total * f64::from(percent) / 100.0;
    let mut lower_bound = 0.0;
    let mut count_below = 0.0;
    for bucket in buckets {
        if bucket.count >= rank {
            if bucket.bound.is_infinite() {
                return Some(u64::MAX);
            }
            let share = (rank - count_below) / (bucket.count - count_below);
            let seconds = lower_bound + (bucket.bound - lower_bound) * share;
            return Some(integer_part((seconds * 1000.0).ceil()));
        }
        lower_bound = bucket.bound;
        count_below = bucket.count;
    }
    None
}

/// Number of observations up to a bound in seconds.
struct Bucket {
    bound: f64,
    count: f64,
}

/// Parses lines like `NAME_bucket{le="0.5"} 12`, sorted by bound. Returns `None` if a line is invalid.
fn buckets(page: &str, name: &str) -> Option<Vec<Bucket>> {
    let lines = page.lines().filter_map(|line| {
        line.strip_prefix(name)?.strip_prefix("_bucket{le=\"")?.split_once("\"} ")
    });
    let read = |(bound, count): (&str, &str)| {
        Some(Bucket {
            // `+Inf` reads as infinity.
            bound: bound.parse().ok()?,
            count: count.trim().parse().ok()?,
        })
    };
    let mut buckets: Vec<Bucket> = lines.map(read).collect::<Option<_>>()?;
    buckets.sort_by(|a, b| a.bound.total_cmp(&b.bound));
    Some(buckets)
}

/// Truncates a sample, because the expressions of [`crate::expect`] compare only integers.
#[must_use]
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "saturates")]
pub(crate) const fn integer_part(sample: f64) -> u64 {
    sample as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: &str = "palisade_x_seconds";

    fn page(counts: [u32; 4]) -> String {
        let rows = ["0.5", "1", "2", "+Inf"].iter().zip(counts);
        let rows: String = rows
            .map(|(bound, count)| format!("{NAME}_bucket{{le=\"{bound}\"}} {count}\n"))
            .collect();
        let [.., all] = counts;
        format!(
            "# TYPE {NAME} histogram\n{rows}{NAME}_sum 4.5\n{NAME}_count {all}\n\
             {NAME}_of_another_bucket{{le=\"0.5\"}} 900\n"
        )
    }

    #[test]
    fn percentiles_are_interpolated_within_their_bucket() {
        // All observations are in the first bucket, so the result is 95 % of its bound.
        assert_eq!(percentile_ms(&page([100, 100, 100, 100]), NAME, 95), Some(475));
        assert_eq!(percentile_ms(&page([90, 100, 100, 100]), NAME, 95), Some(750));
        assert_eq!(percentile_ms(&page([90, 100, 100, 100]), NAME, 90), Some(500));
        assert_eq!(percentile_ms(&page([0, 0, 1, 1]), NAME, 95), Some(1950));
    }

    #[test]
    fn percentile_in_the_infinite_bucket_is_u64_max() {
        assert_eq!(percentile_ms(&page([90, 90, 90, 100]), NAME, 95), Some(u64::MAX));
    }

    #[test]
    fn empty_or_malformed_histogram_has_no_percentile() {
        assert_eq!(percentile_ms(&page([0; 4]), NAME, 95), None);
        assert_eq!(percentile_ms("", NAME, 95), None);
        assert_eq!(percentile_ms(&page([1; 4]), "palisade_y_seconds", 95), None);
        let broken = page([1; 4]).replace("le=\"1\"} 1", "le=\"1\"} many");
        assert_eq!(percentile_ms(&broken, NAME, 95), None);
    }
}
