//! Prometheus metrics of the actors' mailboxes: depth, dropped messages and latency, by actor.

use palisade_metrics::{HistogramVec, IntCounterVec, IntGaugeVec, Label, Registry};

/// Metrics of all mailboxes of one node.
#[derive(Clone, Debug)]
pub(crate) struct MailboxMetrics {
    pub(super) depth: IntGaugeVec,
    pub(super) capacity: IntGaugeVec,
    pub(super) shed: IntCounterVec,
    pub(super) handle: HistogramVec,
}

impl MailboxMetrics {
    pub(crate) fn new(registry: &Registry) -> Result<Self, palisade_metrics::Error> {
        let actor: &[Label<'_>] = &[("actor", &[])];
        let seconds = &[0.0001, 0.001, 0.01, 0.1, 1.0, 10.0];
        Ok(Self {
            depth: registry.gauges(
                "palisade_actor_mailbox_depth",
                "Messages waiting in an actor's mailbox",
                actor,
            )?,
            capacity: registry.gauges(
                "palisade_actor_mailbox_capacity",
                "Maximum number of messages in an actor's mailbox",
                actor,
            )?,
            shed: registry.counters(
                "palisade_actor_shed_total",
                "Messages dropped by a full mailbox",
                &[("actor", &[]), ("message", &[])],
            )?,
            handle: registry.histograms(
                "palisade_actor_handle_seconds",
                "Time that an actor took to handle a message",
                seconds,
                actor,
            )?,
        })
    }
}
