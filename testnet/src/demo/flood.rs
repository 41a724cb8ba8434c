//! Check 8 of `palisade demo`: a peer that floods the network is rate limited and banned, the
//! validators neither drop nor penalize each other, and blocks are still committed.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use super::demo_net::DemoNet;
use super::{CheckResult, VALIDATORS, holds};
use crate::flooder::Flooder;
use crate::net::{height, metrics_page};

/// Number of blocks that must be committed from the start of this check, during or after the flood.
const MIN_BLOCKS: u64 = 5;
/// Time within which all nodes must ban the flooder.
const FLOOD_MAX: Duration = Duration::from_secs(25);
/// Counts the messages over a quota. It has no label for the peer, so only the bans show that they were
/// the flooder's.
const RATE_LIMITED: &str = "palisade_p2p_rate_limited_total";
const VALIDATOR_DISCONNECTS: &str = "palisade_p2p_validator_disconnects_total";
const VALIDATOR_PENALTIES: &str = "palisade_p2p_validator_penalties_total";

#[derive(Serialize)]
struct FloodFacts {
    peer_id: String,
    sent: u32,
    rate_limited: u64,
    banned_by: [&'static str; 4],
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let start_height = height(demo.api())?;
    let limited_before = total(demo, RATE_LIMITED)?;
    // An earlier check has killed a validator.
    let disconnects_before = total(demo, VALIDATOR_DISCONNECTS)?;
    let flooder = Flooder::start(&demo.net)?;
    demo.wait("the flooder to connect to all nodes", Duration::from_secs(10), || {
        (flooder.connections() == VALIDATORS.len()).then_some(())
    })?;
    let stop = AtomicBool::new(false);
    let limit = FLOOD_MAX.min(demo.deadline.remaining());
    let (sent, banned) = std::thread::scope(|scope| -> Result<_> {
        let flood = scope.spawn(|| flooder.flood(limit, &stop));
        let banned = demo.wait("a ban on every node", limit, || {
            let all = VALIDATORS
                .iter()
                .all(|name| banned_peers(demo, name).is_ok_and(|b| b.contains(&flooder.peer_id())));
            all.then_some(())
        });
        stop.store(true, std::sync::atomic::Ordering::Relaxed);
        let sent = flood.join().map_err(|_| anyhow::anyhow!("the flooder's thread panicked"))?;
        Ok((sent, banned))
    })?;
    banned.with_context(|| format!("{sent} messages sent"))?;
    for name in VALIDATORS {
        let others: Vec<String> =
            banned_peers(demo, name)?.into_iter().filter(|id| *id != flooder.peer_id()).collect();
        ensure!(others.is_empty(), "{name} banned honest peers: {others:?}");
    }
    demo.wait("blocks after the flood", Duration::from_secs(10), || {
        let heights = demo.heights(&VALIDATORS)?;
        heights.iter().all(|height| *height >= start_height + MIN_BLOCKS).then_some(())
    })?;
    let disconnects = total(demo, VALIDATOR_DISCONNECTS)?.saturating_sub(disconnects_before);
    ensure!(disconnects == 0, "validators lost {disconnects} connections to each other");
    let penalties = total(demo, VALIDATOR_PENALTIES)?;
    ensure!(penalties == 0, "validators penalized each other {penalties} times");
    let limited = total(demo, RATE_LIMITED)?.saturating_sub(limited_before);
    ensure!(limited > 0, "no node has rate limited a message");
    let detail = "a flooding peer was rate limited, and banned by all four".to_owned();
    holds(
        detail,
        FloodFacts {
            peer_id: flooder.peer_id(),
            sent,
            rate_limited: limited,
            banned_by: VALIDATORS,
        },
    )
}

fn banned_peers(demo: &DemoNet, node: &str) -> Result<Vec<String>> {
    Ok(demo.api_of(node)?.peers()?.bans.into_iter().map(|ban| ban.peer_id).collect())
}

/// The sum of a counter over all nodes and labels.
fn total(demo: &DemoNet, counter: &str) -> Result<u64> {
    let mut total = 0;
    for report in demo.net.nodes()? {
        let page = metrics_page(&report.metrics)?;
        ensure!(page.contains(counter), "{} has no metric {counter}", report.name);
        let counts = page
            .lines()
            .filter(|line| line.starts_with(counter))
            .filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
        total += counts.sum::<u64>();
    }
    Ok(total)
}
