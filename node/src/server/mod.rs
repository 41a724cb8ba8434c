//! The HTTP API: reading the chain, submitting signed transactions, administering the node.
//!
//! ```text
//! socket -> connections -> dispatch (checks, route, signature, body) -> handler -> response
//! ```
//! The API runs on its own threads. Handlers read immutable snapshots of the state and the chain
//! index; blocks and files are read on a blocking pool. With a certificate the API uses TLS.
//! Without a certificate, listening on an address other than loopback needs `api.allow_plain` and a
//! TLS proxy in front. IP addresses grant no access: private data needs a signed request or the
//! admin listener. Each row of [`routes`] names the [`roles`] that may use the route.

mod accounts;
mod admin;
mod api_state;
mod audit;
mod authorization;
mod blobs;
mod blocks;
mod body;
mod browser;
mod chain;
mod checks;
mod client_address;
mod concurrency_limits;
mod connections;
mod dispatch;
mod events;
mod evidence;
mod faucet;
mod health;
mod job_output;
mod job_price;
mod jobs;
mod listeners;
mod metrics;
mod models;
mod network;
mod new_jobs;
#[cfg(test)]
mod openapi_tests;
mod pages;
mod peer_heights;
mod rate_limits;
mod request;
mod response;
mod response_budget;
mod roles;
mod routes;
mod sandbox;
mod search;
mod seat_pay;
mod signature;
mod sync_state;
mod tls_server;
mod txs;
mod upload_quotas;
mod validators;

pub(crate) use api_state::{ApiState, Budgets};
pub(crate) use checks::HostInfo;
pub(crate) use listeners::{Listeners, admin_socket, serve};
pub(crate) use metrics::ApiMetrics;
pub(crate) use models::ModelList;
pub(crate) use rate_limits::RateLimits;
