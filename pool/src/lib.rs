//! Runs a validator's jobs on workers, so that it can use many machines and keep its keys on one
//! that runs no model. A *seat* is the validator's assignment to one job.
//!
//! ```text
//!  jobs actor ◀──▶ dispatcher ── tickets ──▶ NATS JetStream ── pull ──▶ worker ──▶ sandbox
//!                      ▲                                                  │
//!                      └──── heartbeats, claims, files, results ──────────┘
//! ```
//! The broker queues, leases and redelivers *tickets*, which name the open seats. It keeps them in
//! memory only: the chain is the durable queue, and the node publishes again what the broker has lost.
//! Inputs and outputs travel by request and reply, and are never stored by the broker.
//!
//! Reading order: [`subjects`] and [`messages`], then [`dispatcher`] for the node's side, `worker` for
//! the other, and `access` for certificates and the connection.
#![forbid(unsafe_code)]

pub mod dispatcher;
#[cfg(test)]
mod fixtures;
pub mod messages;
pub mod subjects;
pub mod worker;

pub mod access;
