//! Requests between nodes.

pub(crate) mod frame;
pub(crate) mod messages;
pub(crate) mod request_protocol;
pub(crate) mod wire;
