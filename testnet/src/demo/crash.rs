//! Check 6 of `palisade demo`: a killed validator catches up after its restart, and does not sign
//! twice.

use std::time::Duration;

use anyhow::ensure;
use serde::Serialize;

use super::demo_net::DemoNet;
use super::{CheckResult, VALIDATORS, holds};
use crate::net::height;
use crate::supervisor::{ControlRequest, ProcessFault};

const VICTIM: &str = "carol";
const OTHERS: [&str; 3] = ["alice", "bob", "dave"];
/// Number of blocks that the others commit while the node is down.
const MISSED_BLOCKS: u64 = 5;

#[derive(Serialize)]
struct CrashFacts {
    node: &'static str,
    killed_at: u64,
    restarted_at: u64,
    caught_up_at: u64,
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let killed_at = height(demo.api())?;
    let nodes = vec![VICTIM.to_owned()];
    demo.net.request(&ControlRequest::Fault { kind: ProcessFault::Kill, nodes: nodes.clone() })?;
    demo.wait("new blocks while the killed node is down", Duration::from_secs(25), || {
        let heights = demo.heights(&OTHERS)?;
        heights.iter().all(|height| *height >= killed_at + MISSED_BLOCKS).then_some(())
    })?;
    let restarted_at = height(demo.api())?;
    demo.net.request(&ControlRequest::Fault { kind: ProcessFault::Resume, nodes })?;
    let caught_up_at = demo.wait("the node to catch up", Duration::from_secs(15), || {
        let heights = demo.heights(&VALIDATORS)?;
        let lowest = heights.iter().min().copied()?;
        (lowest > restarted_at).then_some(lowest)
    })?;
    for height in [killed_at, restarted_at, caught_up_at] {
        demo.common_block(height, &VALIDATORS)?;
    }
    // If the node had signed twice, the chain would contain evidence against it.
    let evidence = demo.api().evidence_list()?.evidence;
    ensure!(evidence.is_empty(), "evidence after a crash: {evidence:?}");
    let detail = format!("{VICTIM} was killed, caught up, and signed nothing twice");
    holds(detail, CrashFacts { node: VICTIM, killed_at, restarted_at, caught_up_at })
}
