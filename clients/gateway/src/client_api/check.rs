//! Checks requests without paying, so that a client can list all bad rows of a frame before its first job.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CheckRequest {
    /// The root of an opened model, or its listing.
    model: String,
    /// As the `requests` of `/client/jobs`. The `row` of a table is sent as the user has it, with its
    /// other columns, spellings and `reference`. Both routes read it in the same way.
    #[schema(value_type = Vec<Object>)]
    requests: Vec<Box<RawValue>>,
    /// Added to each index, for callers that send a long list in batches.
    #[serde(default)]
    offset: u32,
}

#[derive(Serialize, ToSchema)]
struct CheckAnswer {
    /// Every request that `/client/jobs` would refuse, in their order.
    refused: Vec<RefusedItem>,
}

#[derive(Serialize, ToSchema)]
struct RefusedItem {
    /// Its position in `requests`, plus `offset`.
    index: usize,
    reference: Option<String>,
    message: String,
}

// POST /client/jobs/check: status 200 with a `CheckAnswer`, also if requests are refused.
