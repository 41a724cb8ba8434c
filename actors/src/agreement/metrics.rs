//! Metrics of the consensus actor.

use palisade_metrics::{Histogram, IntCounter, IntGauge, Registry};
use palisade_protocol::block::Header;
use palisade_protocol::units::{Height, TimeMs};
use palisade_protocol::vote::CommitCertificate;

#[derive(Clone, Debug)]
pub(crate) struct ConsensusMetrics {
    height: IntGauge,
    interval: Histogram,
    rounds_failed: IntCounter,
    /// Header time of the last block that was committed since the start of the node.
    last_header_time: Option<TimeMs>,
}

fn to_i64(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Metrics are floats, so values above 2^53 are rounded.
#[expect(clippy::cast_precision_loss, reason = "graphs do not need the last bits")]
const fn to_f64(value: u64) -> f64 {
    value as f64
}

fn to_seconds(time: TimeMs) -> f64 {
    to_f64(time.0) / 1_000.0
}

impl ConsensusMetrics {
    pub(crate) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        Ok(Self {
            height: registry.gauge("palisade_consensus_height", "Current consensus height")?,
            interval: registry.histogram(
                "palisade_consensus_commit_interval_seconds",
                "Time between consecutive blocks, by their header timestamps",
                &[0.1, 0.25, 0.5, 0.75, 1.0, 2.0, 5.0, 10.0, 30.0],
            )?,
            rounds_failed: registry.counter(
                "palisade_consensus_rounds_failed_total",
                "Rounds that ended without a decision",
            )?,
            last_header_time: None,
        })
    }

    pub(crate) fn set_height(&self, height: Height) {
        self.height.set(to_i64(height.0));
    }

    /// Updates the metrics for a newly committed block.
    pub(crate) fn committed(&mut self, header: &Header, certificate: &CommitCertificate) {
        if let Some(before) = self.last_header_time.replace(header.time_ms) {
            let interval = header.time_ms.saturating_sub(before);
            self.interval.observe(to_seconds(interval));
        }
        self.rounds_failed.inc_by(u64::from(certificate.round.0));
    }
}
