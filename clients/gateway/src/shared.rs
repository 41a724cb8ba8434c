//! What all layers of the gateway use: errors, responses, memory, metrics, and threads for work that blocks.

pub(crate) mod blocking;
pub(crate) mod error;
pub(crate) mod fields;
pub(crate) mod json;
pub(crate) mod memory;
pub(crate) mod metrics;
pub(crate) mod mode;
pub(crate) mod receipt;
pub(crate) mod response;
pub(crate) mod roles;
pub(crate) mod timing;
pub(crate) mod warning;
