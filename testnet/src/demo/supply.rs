//! Check 7 of `palisade demo`: the total supply is unchanged, and all nodes have the same state.
//!
//! Every token is in exactly one compartment: account balances, bonded stake, unbonding stake,
//! escrow, the fee pool or burned tokens. Their sum must equal the supply at genesis.

use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::{Value, json};

use super::demo_net::DemoNet;
use super::{CheckResult, VALIDATORS};
use crate::client::{number, text};

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let chain = demo.api().get("/v1/chain")?;
    let supply = number(&chain, "genesis_supply")?;
    for name in VALIDATORS {
        let chain = demo.api_of(name)?.get("/v1/chain")?;
        let total = sum_compartments(&chain)?;
        ensure!(total == supply, "{name}: compartments hold {total} upal, genesis {supply}");
    }
    let height = demo.heights(&VALIDATORS).and_then(|heights| heights.into_iter().min());
    let height = height.context("a node does not answer")?;
    let roots = demo.wait("state roots of all nodes", Duration::from_secs(5), || {
        let root = |name| -> Option<String> {
            let block = demo.api_of(name).ok()?.get(&format!("/v1/blocks/{height}")).ok()?;
            Some(text(&block, "state_root").ok()?.to_owned())
        };
        VALIDATORS.into_iter().map(root).collect::<Option<Vec<String>>>()
    })?;
    let root = &roots[0];
    ensure!(roots.iter().all(|other| other == root), "state roots differ at height {height}");
    let detail = format!("{supply} upal in all compartments, root {} on all nodes", &root[..12]);
    Ok((detail, json!({ "height": height, "state_root": root, "total": supply.to_string() })))
}

/// Sums the `compartments` in a response of `/v1/chain`, in upal (a millionth of a PAL).
fn sum_compartments(chain: &Value) -> anyhow::Result<u64> {
    let parts = chain["compartments"].as_object().context("no compartments")?;
    parts.keys().try_fold(0_u64, |total, name| {
        total.checked_add(number(&chain["compartments"], name)?).context("overflow")
    })
}
