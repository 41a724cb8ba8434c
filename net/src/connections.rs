//! Connections to peers: transports, limits and dialling.

pub(crate) mod abortable_upgrade;
pub(crate) mod behaviour;
pub(crate) mod connection_limits;
pub(crate) mod dial_targets;
pub(crate) mod dns;
pub(crate) mod ip_guard;
pub(crate) mod peers;
pub(crate) mod transport;
