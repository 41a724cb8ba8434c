//! Default of `palisade job submit --expiry`: the number of blocks that a job may wait for a
//! committee of validators before it expires.

use anyhow::Result;
use protocol::limits::JOB_EXPIRY_BLOCKS_MAX;
use protocol::units::Fuel;
use serde_json::json;

use crate::client::node_client::NodeClient;
use crate::client::number;

/// Expiry in blocks if no other job waits. Committees are usually drawn within a few blocks, but
/// validators may be busy with jobs that the node does not know yet.
pub(super) const EXPIRY_BLOCKS: u64 = 500;

/// The default expiry in blocks: `EXPIRY_BLOCKS` plus the wait that the node estimates for the
/// jobs already queued, up to the ledger's limit. `file_bytes` is the size of model and input.
pub(super) fn default_expiry(
    node: &NodeClient,
    fuel_limit: Fuel,
    seats: u16,
    file_bytes: u64,
) -> Result<u64> {
    let job = json!({"fuel_limit": fuel_limit.0, "k": seats, "file_bytes": file_bytes});
    let estimate = node.api.post_json("/v1/jobs/estimate", &job)?;
    Ok(expiry_with_queue(number(&estimate, "queue_blocks")))
}

fn expiry_with_queue(queue_blocks: u64) -> u64 {
    let expiry = EXPIRY_BLOCKS.saturating_add(queue_blocks);
    expiry.min(JOB_EXPIRY_BLOCKS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_extends_the_expiry_up_to_the_ledgers_limit() {
        for (queue, expiry) in [(0, 500), (60, 560), (500, 1_000), (u64::MAX, 1_000)] {
            assert_eq!(expiry_with_queue(queue), expiry, "{queue}");
        }
    }
}
