//! Listeners, TLS and connections: how the bytes of requests and responses move.

pub(super) mod client_address;
pub(super) mod connections;
pub(super) mod exchange;
pub(super) mod gate;
pub(super) mod listeners;
mod metered_socket;
mod tcp_server;
