//! Listeners, TLS and connections: everything before a request is read.

pub(super) mod client_address;
pub(super) mod connections;
pub(super) mod listeners;
mod tls_server;
