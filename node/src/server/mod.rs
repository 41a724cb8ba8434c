//! The HTTP API: reading the chain, submitting signed transactions, administering the node.
//!
//! ```text
//! listeners -> dispatch (routes, limits, access) -> handlers -> response
//! ```
//! The API runs on its own threads. Handlers read immutable snapshots of the state and the chain
//! index; blocks and files are read on a blocking pool. With a certificate the API uses TLS.
//! Without a certificate, listening on an address other than loopback needs `api.allow_plain` and a
//! TLS proxy in front. IP addresses grant no access: private data needs a signed request or the
//! admin listener. Each row of [`routes`] names the [`access::roles`] that may use the route.

mod access;
mod api_state;
mod dispatch;
mod handlers;
mod health;
mod limits;
mod listeners;
mod metrics;
#[cfg(test)]
mod openapi_tests;
mod request;
mod response;
mod routes;
#[cfg(test)]
mod test_chain;
mod worker;

pub(crate) use api_state::{ApiState, Budgets};
pub(crate) use handlers::events::FrameCache;
pub(crate) use handlers::models::ModelSummaries;
pub(crate) use health::checks::HostInfo;
pub(crate) use limits::rate_limits::RateLimits;
pub(crate) use listeners::{Listeners, admin_socket, serve};
pub(crate) use metrics::ApiMetrics;
pub use metrics::metric_families;
pub(crate) use worker::serve_worker;
