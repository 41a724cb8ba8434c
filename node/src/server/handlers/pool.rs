//! The part of the status about the node's workers.

use palisade_api::pool::{RefusedWorker, Worker, WorkerPool};
use palisade_pool::status::PoolStatus;
use palisade_protocol::units::TimeMs;

pub(super) fn api_pool(status: PoolStatus) -> WorkerPool {
    let workers = status.workers.into_iter().map(|worker| Worker {
        name: worker.name,
        instance: format!("{:016x}", worker.instance),
        slots: worker.slots,
        seats_running: worker.seats_running,
        models: worker.models,
    });
    let refused = status.refused.into_iter();
    let expiry = status.certificate_expiry;
    WorkerPool {
        broker_problem: status.broker_problem,
        certificate_expiry: expiry.map(|seconds| TimeMs(seconds.saturating_mul(1_000))),
        workers: workers.collect(),
        refused: refused.map(|it| RefusedWorker { name: it.name, message: it.message }).collect(),
        hosts: status.hosts,
        seats_waiting: status.tickets_waiting.iter().sum(),
        longest_wait_ms: status.oldest_ticket_ms,
        seats_running: status.seats_running,
        redeliveries: status.redeliveries,
    }
}
