//! The node's metrics about its pool. A node without a pool does not register them.

use palisade_api::pool::{Worker, WorkerPool};
use palisade_metrics::{Error, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Registry};

use crate::messages::WorkerRefusal;

const OUTCOMES: [&str; 2] = ["attested", "missed"];

#[derive(Clone, Debug)]
pub(super) struct Metrics {
    workers: IntGauge,
    slots: IntGauge,
    recent_seats: IntGaugeVec,
    healthy: IntGaugeVec,
    waiting: IntGauge,
    running: IntGauge,
    oldest: IntGauge,
    expiry: IntGauge,
    redeliveries: IntCounter,
    pub(super) claims: IntCounter,
    pub(super) results: IntCounter,
    pub(super) refusals: IntCounterVec,
}

impl Metrics {
    pub(super) fn new(registry: &Registry) -> Result<Self, Error> {
        Ok(Self {
            workers: registry.gauge(
                "palisade_pool_workers",
                "Worker processes that passed the engine's self-test and reported in the last ten seconds",
            )?,
            slots: registry.gauge("palisade_pool_slots", "Jobs that all workers can run at once")?,
            recent_seats: registry.gauges(
                "palisade_pool_worker_recent_seats",
                "The last 20 jobs of a worker process, by whether the chain accepted its result",
                &[("worker", &[]), ("process", &[]), ("outcome", &[])],
            )?,
            healthy: registry.gauges(
                "palisade_pool_worker_healthy",
                "0 while a worker process keeps failing to finish jobs in time, otherwise 1",
                &[("worker", &[]), ("process", &[])],
            )?,
            waiting: registry.gauge("palisade_pool_tickets_waiting", "Jobs that wait for a worker")?,
            running: registry.gauge("palisade_pool_seats_running", "Jobs that workers are running")?,
            oldest: registry.gauge(
                "palisade_pool_oldest_ticket_seconds",
                "Age of the oldest job that waits for a worker",
            )?,
            expiry: registry.gauge(
                "palisade_pool_certificate_expiry_timestamp_seconds",
                "Earliest expiry of the certificates of node, broker and the pool's authority",
            )?,
            redeliveries: registry.counter(
                "palisade_pool_redeliveries_total",
                "Jobs handed out again because a worker was lost, failed or was too slow",
            )?,
            claims: registry.counter("palisade_pool_claims_total", "Jobs handed to workers")?,
            results: registry
                .counter("palisade_pool_results_total", "Results accepted from workers")?,
            refusals: registry.counters(
                "palisade_pool_refusals_total",
                "Requests of workers that the node refused",
                &[("reason", &WorkerRefusal::LABELS)],
            )?,
        })
    }

    pub(super) fn update(&self, previous: &WorkerPool, status: &WorkerPool) {
        let set = |gauge: &IntGauge, value: u64| gauge.set(value.try_into().unwrap_or(i64::MAX));
        set(&self.workers, status.workers.len() as u64);
        set(&self.slots, status.workers.iter().map(|worker| u64::from(worker.slots)).sum());
        set(&self.waiting, status.seats_waiting);
        set(&self.running, status.seats_running);
        set(&self.oldest, status.longest_wait_ms / 1_000);
        set(&self.expiry, status.certificate_expiry.map_or(0, |time| time.0 / 1_000));
        self.redeliveries.inc_by(status.redeliveries.saturating_sub(self.redeliveries.get()));
        for gone in previous.workers.iter().map(labels) {
            if !status.workers.iter().any(|worker| labels(worker) == gone) {
                self.healthy.remove_label_values(&gone).ok();
                for outcome in OUTCOMES {
                    self.recent_seats.remove_label_values(&[gone[0], gone[1], outcome]).ok();
                }
            }
        }
        for worker in &status.workers {
            let [name, process] = labels(worker);
            let seats = worker.recent_seats;
            set(&self.healthy.with_label_values(&[name, process]), (!seats.failing).into());
            for (outcome, count) in OUTCOMES.into_iter().zip([seats.attested, seats.missed]) {
                set(&self.recent_seats.with_label_values(&[name, process, outcome]), count);
            }
        }
    }
}

fn labels(worker: &Worker) -> [&str; 2] {
    [&worker.name, &worker.instance]
}
