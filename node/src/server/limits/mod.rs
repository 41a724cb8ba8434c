//! What a client may use: rates, concurrent requests, request bodies, uploads.

pub(super) mod body;
pub(super) mod concurrency_limits;
pub(super) mod connections;
pub(super) mod rate_limits;
