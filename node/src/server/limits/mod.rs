//! What a client may use: rates, concurrent requests, memory for bodies and responses, uploads.

pub(super) mod body;
pub(super) mod concurrency_limits;
pub(super) mod rate_limits;
pub(super) mod response_budget;
pub(super) mod upload_quotas;
