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
//! A node uses a [`dispatcher::Dispatcher`] as its [`palisade_executor::Backend`]. The dispatcher connects
//! to the broker only when it is started, and knows a worker from its first heartbeat:
//!
//! ```
//! use palisade_metrics::Registry;
//! use palisade_pool::dispatcher::{Dispatcher, DispatcherSettings};
//!
//! let settings = DispatcherSettings {
//!     broker: "broker.example.com:4222".parse()?,
//!     credentials: "pool/node.pem".into(),
//!     hosts_max: 4,
//! };
//! let dispatcher = Dispatcher::new(settings, &Registry::new())?;
//! assert!(dispatcher.status().workers.is_empty());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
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
