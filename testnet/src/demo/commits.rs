//! Check 1 of `palisade demo`: four validators commit the same block.

use std::time::Duration;

use serde_json::json;

use super::demo_net::DemoNet;
use super::{CheckResult, VALIDATORS};

/// Height at which the blocks of the nodes are compared.
const HEIGHT: u64 = 3;

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    demo.wait("a third block on every node", Duration::from_secs(20), || {
        let heights = demo.heights(&VALIDATORS)?;
        heights.iter().all(|height| *height >= HEIGHT).then_some(())
    })?;
    let block = demo.common_block(HEIGHT, &VALIDATORS)?;
    let detail = format!("four validators agree on block {} at height {HEIGHT}", &block[..12]);
    Ok((detail, json!({ "height": HEIGHT, "block_id": block, "nodes": VALIDATORS })))
}
