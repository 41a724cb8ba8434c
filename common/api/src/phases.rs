//! [`Phases`]: where the time of a job went (docs/concepts/jobs.md).

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Upper bounds of the buckets of all histograms of phases, in seconds.
pub const BUCKETS_SECONDS: [f64; 12] =
    [0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 900.0];

/// Where the time of a job went, in milliseconds. The phases add up to the time from the block that
/// included the job to the block that ended it. How they divide it is a validator's claim, and is not proven.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Phases {
    /// Waiting for validators with capacity, and then for a worker or a sandbox.
    pub queue_ms: u64,
    /// Waiting for validators that declined, stayed silent or disagreed.
    pub retry_ms: u64,
    /// Fetching the input, and the model if the validator lacked it.
    pub download_ms: u64,
    /// Loading the model into memory.
    pub load_ms: u64,
    /// Running the model.
    pub run_ms: u64,
    /// Committing the blocks that start and end the job.
    pub consensus_ms: u64,
}

impl Phases {
    /// The name and the milliseconds of each phase.
    #[must_use]
    pub const fn each(&self) -> [(&'static str, u64); 6] {
        [
            ("queue", self.queue_ms),
            ("retry", self.retry_ms),
            ("download", self.download_ms),
            ("load", self.load_ms),
            ("run", self.run_ms),
            ("consensus", self.consensus_ms),
        ]
    }

    /// The duration of the job.
    #[must_use]
    pub fn total_ms(&self) -> u64 {
        self.each().iter().map(|(_, ms)| *ms).fold(0, u64::saturating_add)
    }

    /// The name of the phase that took longest.
    #[must_use]
    pub fn longest(&self) -> &'static str {
        self.each().iter().max_by_key(|(_, ms)| *ms).map_or("", |(name, _)| name)
    }

    /// Shortens all phases in proportion if together they exceed `limit_ms`. Use it to fit somebody
    /// else's figures into a time that you have measured.
    #[must_use]
    pub fn within(self, limit_ms: u64) -> Self {
        let total: u128 = self.each().iter().map(|(_, ms)| u128::from(*ms)).sum();
        if total <= limit_ms.into() {
            return self;
        }
        let scaled = |(_, ms)| u128::from(ms) * u128::from(limit_ms) / total;
        let [queue_ms, retry_ms, download_ms, load_ms, run_ms, consensus_ms] =
            self.each().map(scaled).map(|ms| u64::try_from(ms).unwrap_or(limit_ms));
        Self { queue_ms, retry_ms, download_ms, load_ms, run_ms, consensus_ms }
    }
}

/// Lists the phases that took any time, such as `load 3.20 s, consensus 0.51 s`.
impl fmt::Display for Phases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let used = self.each().into_iter().filter(|(_, ms)| *ms > 0);
        let parts: Vec<_> =
            used.map(|(name, ms)| format!("{name} {}", format_seconds(ms))).collect();
        f.write_str(&parts.join(", "))
    }
}

/// Converts milliseconds to seconds.
#[must_use]
pub fn seconds(ms: u64) -> f64 {
    f64::from(u32::try_from(ms).unwrap_or(u32::MAX)) / 1_000.0
}

/// Formats milliseconds as seconds, such as `72.40 s`.
#[must_use]
pub fn format_seconds(ms: u64) -> String {
    format!("{:.2} s", seconds(ms))
}
