//! Check 1 of `palisade demo`: four validators commit the same block.

use std::time::Duration;

use serde::Serialize;

use super::demo_net::DemoNet;
use super::{CheckResult, VALIDATORS, holds};

/// Height at which the blocks of the nodes are compared.
const HEIGHT: u64 = 3;

#[derive(Serialize)]
struct CommitFacts {
    height: u64,
    block_id: String,
    nodes: [&'static str; 4],
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    demo.wait("a third block on every node", Duration::from_secs(20), || {
        let heights = demo.heights(&VALIDATORS)?;
        heights.iter().all(|height| *height >= HEIGHT).then_some(())
    })?;
    let block = demo.common_block(HEIGHT, &VALIDATORS)?.to_string();
    let detail = format!("four validators have the same block at height {HEIGHT}");
    holds(detail, CommitFacts { height: HEIGHT, block_id: block, nodes: VALIDATORS })
}
