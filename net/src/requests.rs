//! Requests between nodes. [`outbound`] sends them and [`inbound`] answers them, both within rate
//! limits for each peer. [`messages`] defines their encodings.

pub(crate) mod blob_relay;
pub(crate) mod fetch;
pub(crate) mod frame;
pub(crate) mod inbound;
pub(crate) mod input_batches;
pub(crate) mod messages;
pub(crate) mod outbound;
pub(crate) mod request_protocol;
mod stranger_queue;
pub(crate) mod wire;
