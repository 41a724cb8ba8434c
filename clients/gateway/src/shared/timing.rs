//! [`OrderTiming`]: where the time of a request went, for the header `Server-Timing` and the metrics.
//!
//! To the phases of a job it adds three that only the gateway sees (docs/run/production.md).

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use palisade_api::phases::{Phases, seconds};
use palisade_metrics::Histogram;
use palisade_sdk::{ProvenJob, SubmittedJob};

/// The header of <https://www.w3.org/TR/server-timing/>.
pub(crate) const SERVER_TIMING: &str = "server-timing";
const HEADER_BYTES: usize = 256;

/// The time that the jobs of one order took, which run one after the other.
#[derive(Clone, Default)]
pub(crate) struct OrderTiming {
    distribution_ms: u64,
    submit_ms: u64,
    jobs: Vec<Phases>,
}

/// Measures a [`OrderTiming`] from what the SDK reports about an order.
pub(crate) struct OrderClock {
    timing: OrderTiming,
    /// When the current job was signed.
    since: Instant,
    is_job_open: bool,
}

pub(crate) fn in_ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl OrderClock {
    pub(crate) fn start() -> Self {
        Self { timing: OrderTiming::default(), since: palisade_clock::now(), is_job_open: false }
    }

    pub(crate) fn job_signed(&mut self) {
        self.since = palisade_clock::now();
        self.is_job_open = true;
    }

    pub(crate) fn job_ended(&mut self, job: &SubmittedJob, end: &ProvenJob) {
        self.timing.distribution_ms += in_ms(job.distribution);
        self.add_phases(end.phases().unwrap_or_default());
    }

    /// The node's figures may be false, or cover time before this request arrived.
    fn add_phases(&mut self, claimed: Phases) {
        let waited_ms = in_ms(self.since.elapsed());
        let phases = claimed.within(waited_ms);
        self.timing.submit_ms += waited_ms - phases.total_ms();
        self.timing.jobs.push(phases);
        self.is_job_open = false;
    }

    /// `None` if no job was signed or has ended.
    pub(crate) fn stop(&mut self) -> Option<OrderTiming> {
        if self.is_job_open {
            self.add_phases(Phases::default());
        }
        (!self.timing.jobs.is_empty()).then(|| self.timing.clone())
    }
}

impl OrderTiming {
    /// The values of the label `phase`.
    pub(crate) fn names() -> Vec<&'static str> {
        Self::default().phases(0).into_iter().map(|(name, _)| name).collect()
    }

    /// Counts the phases of a request that took `total`, and returns the value of its header. `histograms` are
    /// in the order of [`Self::names`].
    pub(crate) fn report(&self, total: Duration, histograms: &[Histogram]) -> String {
        let mut header = String::with_capacity(HEADER_BYTES);
        for ((name, ms), histogram) in self.phases(in_ms(total)).into_iter().zip(histograms) {
            histogram.observe(seconds(ms));
            let separator = if header.is_empty() { "" } else { ", " };
            write!(header, "{separator}{name};dur={ms}").expect("a string takes any text");
        }
        header
    }

    fn phases(&self, total_ms: u64) -> Vec<(&'static str, u64)> {
        let mut of_jobs = Phases::default().each();
        for job in &self.jobs {
            of_jobs.iter_mut().zip(job.each()).for_each(|((_, sum), (_, ms))| *sum += ms);
        }
        let mut all = vec![("distribution", self.distribution_ms), ("submit", self.submit_ms)];
        all.extend(of_jobs);
        all.push(("gateway", total_ms.saturating_sub(all.iter().map(|(_, ms)| ms).sum())));
        all
    }
}
