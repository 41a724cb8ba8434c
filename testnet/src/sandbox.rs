//! Checks that a testnet that has started can run models. Without a sandbox its nodes still make
//! blocks, and would accept jobs that nobody runs.

use std::net::SocketAddr;

use anyhow::Result;
use palisade_api::sandbox::Sandbox;
use palisade_api::{ErrorCode, Problem};
use palisade_node::run::tier_warning;
use serde::Deserialize;

use crate::net::{Net, connect, metrics_page};
use crate::palisade::PalisadeCli;
use crate::supervisor::{ControlRequest, NodeReport, NodeState, PoolRole};

/// The output of `palisade node check --sandbox`.
#[derive(Deserialize)]
struct HostReport {
    checks: Vec<HostCheck>,
}

#[derive(Deserialize)]
struct HostCheck {
    check: String,
    remedy: String,
    ok: bool,
}

/// Returns a line about what the sandbox of a running testnet lacks, if anything.
///
/// # Errors
/// If none of the nodes that answer can run a model, with the cause and its remedy.
pub(crate) fn check(net: &Net) -> Result<Option<String>> {
    let reports = net.request(&ControlRequest::Status)?;
    let mut workers = reports.pool_processes.iter().filter(|it| it.role == PoolRole::Worker);
    // A worker without a sandbox exits, and all share one host, so any that answers speaks for them.
    if let Some(tier) = workers.find_map(|worker| tier_of_worker(worker.address)) {
        return Ok(tier_warning(&tier));
    }
    let runs_its_jobs = |node: &&NodeReport| {
        node.state == NodeState::Running
            && net.plan.node(&node.name).is_some_and(|node| node.pool.is_none())
    };
    let ask = |node: &NodeReport| connect(&node.api).ok()?.sandbox().ok();
    let mut first_unable = None;
    for node in reports.nodes.iter().filter(runs_its_jobs) {
        let Some(sandbox) = ask(node) else { continue };
        if !sandbox.open || !sandbox.runs_models {
            first_unable.get_or_insert((node, sandbox));
            continue;
        }
        return Ok(match first_unable {
            Some((node, unable)) => {
                Some(format!("warning: {} declines all jobs: {}", node.name, cause(&unable)))
            }
            None => tier_warning(&sandbox.tier),
        });
    }
    let Some((node, sandbox)) = first_unable else { return Ok(None) };
    let detail = format!("testnet {} cannot run models: {}", net.plan.name, cause(&sandbox));
    let problem = if sandbox.open {
        Problem::new(ErrorCode::CheckModels, detail).hint("Use ARM64, or x86-64 with AVX2 and FMA.")
    } else {
        Problem::new(ErrorCode::CheckSandbox, detail).hint(remedy(net, node))
    };
    Err(problem.into())
}

/// As [`check`], for a testnet that the caller has just started. It is stopped if the check fails.
pub(crate) fn check_or_stop(net: &Net) -> Result<Option<String>> {
    check(net).or_else(|error| net.stop().and(Err(error)))
}

fn cause(sandbox: &Sandbox) -> &str {
    sandbox.closed_because.as_deref().or(sandbox.unfit_because.as_deref()).unwrap_or_default()
}

/// The remedy for the first requirement of a node's sandbox that this host fails.
fn remedy(net: &Net, node: &NodeReport) -> String {
    const DETAILS: &str = "`palisade node check --sandbox` lists what this host has and lacks.";
    let client = PalisadeCli::new(&node.api, &net.dir).with_home(net.dir.home(&node.name));
    let report = client.json::<HostReport>(&["node", "check", "--sandbox"]);
    let mut checks = report.iter().flat_map(|report| &report.checks);
    // The self-test fails whenever another row does, and has no remedy of its own.
    match checks.find(|row| !row.ok && row.check != "self-test") {
        Some(row) => format!("{}: {}. {DETAILS}", row.check, row.remedy),
        None => DETAILS.to_owned(),
    }
}

/// The isolation tier of the worker that serves its metrics at this address.
fn tier_of_worker(worker: SocketAddr) -> Option<String> {
    let page = metrics_page(&format!("http://{worker}")).ok()?;
    let mut tiers =
        page.lines().filter_map(|line| line.strip_prefix("palisade_sandbox_tier{tier=\""));
    tiers.find_map(|rest| rest.strip_suffix("\"} 1")).map(str::to_owned)
}
