//! The libp2p swarm: its transports and behaviours, and the limits that apply inside them.

pub(crate) mod abortable_upgrade;
pub(crate) mod behaviour;
pub(crate) mod gossip_filter;
pub(crate) mod gossip_settings;
pub(crate) mod ip_guard;
mod muxer;
mod throttle;
pub(crate) mod transport;
