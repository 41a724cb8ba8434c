//! Requests between nodes. [`outbound`] sends them and [`inbound`] answers them, both within rate
//! limits for each peer. [`crate::wire`] defines their encodings.

pub(crate) mod blob_relay;
pub(crate) mod fetch;
pub(crate) mod inbound;
pub(crate) mod input_batches;
pub(crate) mod outbound;
mod unstaked_queue;
