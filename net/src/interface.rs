//! The boundary to the rest of the node: commands come in through [`handle`], events go out through
//! [`event_queues`], and the network calls the node through the traits of [`node_interface`].

pub(crate) mod event;
pub(crate) mod event_queues;
pub(crate) mod handle;
pub(crate) mod node_interface;
pub(crate) mod peer_store;
pub(crate) mod store_order;
