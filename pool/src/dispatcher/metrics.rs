//! The node's metrics about its pool. A node without a pool does not register them.

use palisade_metrics::{Error, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry};
use palisade_protocol::params::Lane;

use crate::messages::Refusal;
use crate::status::PoolStatus;

#[derive(Clone, Debug)]
pub(super) struct Metrics {
    connected: IntGauge,
    workers: IntGauge,
    slots: IntGauge,
    hosts: IntGauge,
    waiting: IntGaugeVec,
    running: IntGauge,
    oldest: IntGauge,
    expiry: IntGauge,
    redeliveries: IntCounter,
    pub(super) claims: IntCounter,
    pub(super) results: IntCounter,
    pub(super) abandoned: IntCounter,
    pub(super) refusals: IntCounterVec,
}

impl Metrics {
    pub(super) fn new(registry: &Registry) -> Result<Self, Error> {
        let lanes: Vec<&str> = Lane::ALL.iter().map(|lane| lane.name()).collect();
        Ok(Self {
            connected: registry
                .gauge("palisade_pool_broker_connected", "1 while the node can use its broker")?,
            workers: registry.gauge(
                "palisade_pool_workers",
                "Conforming worker processes heard in the last ten seconds",
            )?,
            slots: registry.gauge("palisade_pool_slots", "Slots that the workers announce")?,
            hosts: registry.gauge("palisade_pool_hosts", "Hosts that the node declares")?,
            waiting: registry.gauges(
                "palisade_pool_tickets_waiting",
                "Seats that wait for a worker",
                &[("lane", &lanes)],
            )?,
            running: registry.gauge("palisade_pool_seats_running", "Seats that workers hold")?,
            oldest: registry.gauge(
                "palisade_pool_oldest_ticket_seconds",
                "Age of the oldest seat that waits for a worker",
            )?,
            expiry: registry.gauge(
                "palisade_pool_certificate_expiry_timestamp_seconds",
                "Earliest expiry of the certificates of node, broker and the pool's authority",
            )?,
            redeliveries: registry.counter(
                "palisade_pool_redeliveries_total",
                "Claims of a seat that another worker has lost or failed",
            )?,
            claims: registry.counter("palisade_pool_claims_total", "Claims granted to workers")?,
            results: registry
                .counter("palisade_pool_results_total", "Results accepted from workers")?,
            abandoned: registry.counter(
                "palisade_pool_abandoned_seats_total",
                "Seats declined because no worker could run them",
            )?,
            refusals: registry.counters(
                "palisade_pool_refusals_total",
                "Requests of workers that the node refused",
                &[("reason", &Refusal::LABELS)],
            )?,
        })
    }

    pub(super) fn update(&self, status: &PoolStatus) {
        let set = |gauge: &IntGauge, value: u64| gauge.set(value.try_into().unwrap_or(i64::MAX));
        set(&self.connected, status.broker_problem.is_none().into());
        set(&self.workers, status.workers.len() as u64);
        set(&self.slots, status.workers.iter().map(|worker| u64::from(worker.slots)).sum());
        set(&self.hosts, status.hosts.into());
        for (lane, waiting) in Lane::ALL.iter().zip(status.tickets_waiting) {
            set(&self.waiting.with_label_values(&[lane.name()]), waiting);
        }
        set(&self.running, status.seats_running);
        set(&self.oldest, status.oldest_ticket_ms / 1_000);
        set(&self.expiry, status.certificate_expiry.unwrap_or(0));
        self.redeliveries.inc_by(status.redeliveries.saturating_sub(self.redeliveries.get()));
    }
}
