//! Check 9 of `palisade demo`: the total supply is unchanged, and all nodes have the same state.
//!
//! Every token is in exactly one compartment: account balances, bonded stake, unbonding stake,
//! escrow, deposits on models, the reward pool, the treasury or burned tokens. Their sum must equal the
//! supply at genesis.

use std::time::Duration;

use anyhow::{Context, ensure};
use palisade_protocol::units::Height;
use serde::Serialize;

use super::demo_net::DemoNet;
use super::{CheckResult, VALIDATORS, holds};
use crate::view::compartments_total;

#[derive(Serialize)]
struct SupplyFacts {
    height: u64,
    state_root: String,
    total: String,
}

pub(super) fn check(demo: &DemoNet) -> CheckResult {
    let supply = demo.api().chain()?.genesis_supply.0;
    for name in VALIDATORS {
        let total = compartments_total(&demo.api_of(name)?.chain()?).context("overflow")?;
        ensure!(total == supply, "{name}: compartments hold {total} upal, genesis {supply}");
    }
    let height = demo.heights(&VALIDATORS).and_then(|heights| heights.into_iter().min());
    let height = height.context("a node does not answer")?;
    let roots = demo.wait("state roots of all nodes", Duration::from_secs(5), || {
        let root = |name| Some(demo.api_of(name).ok()?.block(Height(height)).ok()?.state_root);
        VALIDATORS.into_iter().map(root).collect::<Option<Vec<_>>>()
    })?;
    ensure!(roots.iter().all(|root| *root == roots[0]), "state roots differ at height {height}");
    let root = roots[0].to_string();
    let detail = "no money was made or lost, and all four have one state".to_owned();
    holds(detail, SupplyFacts { height, state_root: root, total: supply.to_string() })
}
