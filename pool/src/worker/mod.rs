//! A worker: a process without keys that runs the seats of one validator.
//!
//! ```text
//!  broker ── tickets ──▶ workflow ──▶ executor ──▶ sandboxes
//!                           │            ▲ files
//!  node ◀────── link ◀──────┴─ downloads ─▶ cache
//! ```
//! Reading order: `workflow`, which decides, then `event_loop`, which performs its intents on one thread.
//! The executor is the same as in a node without workers.
//!
//! Invariants: the event loop waits for neither disk nor network, so leases are renewed in time. Only
//! models are written to disk. Every file is checked against its root.

mod cache;
mod cache_plan;
mod downloads;
mod event_loop;
mod files;
mod link;
mod metrics;
mod session;
#[cfg(test)]
mod tests;
mod tickets;
mod workflow;

pub use cache::ModelCache;
pub use event_loop::{Worker, WorkerHealth, WorkerParts};
pub use metrics::WorkerMetrics;
