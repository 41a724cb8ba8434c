//! Evaluates the functions of the [`crate::expect`] language, such as `height` and `agree`, on a
//! running testnet.
//!
//! The data comes from the nodes' APIs, metrics and logs, and from the supervisor. A method returns
//! `None` if a node that it needs does not answer, which makes the term *unknown*.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::process::Command;
use std::rc::Rc;

use serde_json::Value;

use crate::client::{ApiClient, list, number, text};
use crate::expect::{NetView, TermValue};
use crate::files::NetDir;
use crate::histogram::{integer_part, percentile_ms};
use crate::log_line::is_event;
use crate::plan::Plan;
use crate::supervisor::{NodeReport, NodeState};

/// `agree` compares the last height that all nodes have, and this many heights below it.
const AGREE_DEPTH: u64 = 4;
/// Number of the last blocks from which `commit_interval_p95` is computed.
const INTERVAL_BLOCKS: u64 = 50;
/// Histogram from which `finality_p95` is computed.
const FINALITY_METRIC: &str = "palisade_consensus_commit_interval_seconds";

/// State of a running testnet, for one evaluation of an expression. Each API response is requested
/// once and cached, so that it cannot change during the evaluation.
#[derive(Debug)]
pub struct LiveView<'a> {
    dir: &'a NetDir,
    plan: &'a Plan,
    nodes: BTreeMap<String, NodeReport>,
    byzantine_nodes: Vec<String>,
    /// Cached API responses, keyed by node name and path.
    responses: RefCell<BTreeMap<String, Option<Rc<Value>>>>,
}

impl<'a> LiveView<'a> {
    /// Creates a new view. `byzantine_nodes` are the nodes that `testnet byzantine` has switched to
    /// a profile. The byzantine nodes of the plan are added to them.
    #[must_use]
    pub fn new(
        dir: &'a NetDir,
        plan: &'a Plan,
        nodes: Vec<NodeReport>,
        byzantine_nodes: &[String],
    ) -> Self {
        let planned = plan.nodes.iter().filter(|node| node.byzantine.is_some());
        let mut byzantine_nodes = byzantine_nodes.to_vec();
        byzantine_nodes.extend(planned.map(|node| node.name.clone()));
        let nodes = nodes.into_iter().map(|node| (node.name.clone(), node)).collect();
        Self { dir, plan, nodes, byzantine_nodes, responses: RefCell::default() }
    }

    /// Nodes whose processes run and that never had a byzantine profile.
    #[must_use]
    pub fn running_honest(&self) -> Vec<String> {
        let runs = |name: &String| self.state(name) == Some(NodeState::Running);
        self.plan
            .names()
            .into_iter()
            .filter(|n| runs(n) && !self.byzantine_nodes.contains(n))
            .collect()
    }

    /// The running honest nodes; `None` if there are none, so that no check passes without a node.
    fn nodes_to_check(&self) -> Option<Vec<String>> {
        Some(self.running_honest()).filter(|nodes| !nodes.is_empty())
    }

    fn state(&self, node: &str) -> Option<NodeState> {
        self.nodes.get(node).map(|report| report.state)
    }

    fn api(&self, node: &str) -> Option<ApiClient> {
        self.nodes.get(node).map(|report| ApiClient::new(report.api.clone()))
    }

    /// GET request to a node's API; `None` if it did not answer.
    fn get(&self, node: &str, path: &str) -> Option<Rc<Value>> {
        let key = format!("{node} {path}");
        if let Some(cached) = self.responses.borrow().get(&key) {
            return cached.clone();
        }
        let running = self.state(node) == Some(NodeState::Running);
        let answer = running.then(|| self.api(node)?.get(path).ok().map(Rc::new)).flatten();
        self.responses.borrow_mut().insert(key, answer.clone());
        answer
    }

    /// GET request for chain state, which is the same on every node, to the first honest node that
    /// answers.
    fn get_replicated(&self, path: &str) -> Option<Rc<Value>> {
        self.running_honest().iter().find_map(|node| self.get(node, path))
    }

    fn height_of(&self, node: &str) -> Option<u64> {
        number(self.get(node, "/v1/status")?.as_ref(), "height").ok()
    }

    /// The lowest height among the running honest nodes.
    fn height(&self) -> Option<u64> {
        let heights: Option<Vec<u64>> =
            self.running_honest().iter().map(|node| self.height_of(node)).collect();
        heights?.into_iter().min()
    }

    /// Whether the running honest nodes have the same block ids and state roots at recent heights.
    fn agree(&self) -> Option<bool> {
        let common = self.height()?;
        for height in common.saturating_sub(AGREE_DEPTH).max(1)..=common {
            let mut first: Option<(String, String)> = None;
            for node in self.running_honest() {
                let block = self.get(&node, &format!("/v1/blocks/{height}"))?;
                let found = (
                    text(&block, "id").ok()?.to_owned(),
                    text(&block, "state_root").ok()?.to_owned(),
                );
                if *first.get_or_insert_with(|| found.clone()) != found {
                    return Some(false);
                }
            }
        }
        Some(true)
    }

    fn validator(&self, node: &str) -> Option<Value> {
        let id = &self.plan.node(node)?.validator;
        let validators = self.get_replicated("/v1/validators")?;
        let found = list(&validators, "validators").ok()?.iter().find(|v| v["id"] == **id);
        found.cloned()
    }

    /// A validator's state on the chain: `active`, `jailed`, `tombstoned` and others; `None` while no
    /// honest node answers.
    #[must_use]
    pub(crate) fn validator_state(&self, node: &str) -> Option<String> {
        let validator = self.validator(node)?;
        text(&validator, "state").ok().map(str::to_owned)
    }

    fn has_state(&self, node: &str, state: &str) -> Option<bool> {
        Some(self.validator_state(node)? == state)
    }

    /// The slashes of a node, optionally only those for one offence.
    fn slashes(&self, node: &str, offence: Option<&String>) -> Option<Vec<Value>> {
        let id = &self.plan.node(node)?.validator;
        let slashes = self.get_replicated("/v1/slashes")?;
        let of_node = |slash: &&Value| {
            slash["validator"] == **id && offence.is_none_or(|o| slash["offence"] == **o)
        };
        Some(list(&slashes, "slashes").ok()?.iter().filter(of_node).cloned().collect())
    }

    /// Counts the items that `keep` accepts in the list `key` of the response for `path`.
    fn count(&self, path: &str, key: &str, keep: impl Fn(&Value) -> bool) -> Option<u64> {
        let found = self.get_replicated(path)?;
        let kept = list(&found, key).ok()?.iter().filter(|item| keep(item)).count();
        u64::try_from(kept).ok()
    }

    /// Number of jobs that ended as `paid`, `refunded` or `failed`. Jobs whose record the ledger
    /// has pruned are not counted.
    fn jobs(&self, outcome: &str) -> Option<u64> {
        let states: &[&str] = match outcome {
            "paid" => &["settled", "resolved"],
            "refunded" => &["cancelled", "expired", "ambiguous"],
            _ => &["failed"],
        };
        let has_outcome = |job: &&Value| {
            let state = job["state"].as_str().unwrap_or_default();
            let state = state.to_ascii_lowercase();
            states.iter().any(|wanted| state.starts_with(wanted))
        };
        let mut count = 0;
        let mut path = "/v1/jobs?limit=100".to_owned();
        loop {
            let page = self.get_replicated(&path)?;
            let jobs = list(&page, "jobs").ok()?;
            count += u64::try_from(jobs.iter().filter(has_outcome).count()).ok()?;
            match page["after"].as_str() {
                // Jobs come newest first, and a page of only pruned jobs is empty. Counting stops
                // there, so older jobs that still have a record are missed.
                Some(last) if !jobs.is_empty() => path = format!("/v1/jobs?limit=100&after={last}"),
                _ => return Some(count),
            }
        }
    }

    /// Whether any running honest node has banned `peer`, which is a node name or a peer id.
    fn banned(&self, peer: &str) -> Option<bool> {
        let id = self.plan.node(peer).map_or(peer, |node| &node.peer_id);
        let mut is_banned = false;
        for node in self.nodes_to_check()? {
            let peers = self.get(&node, "/v1/peers")?;
            is_banned |= list(&peers, "bans").ok()?.iter().any(|ban| ban["peer_id"] == *id);
        }
        Some(is_banned)
    }

    fn balance(&self, account: &str) -> Option<u64> {
        let accounts: crate::files::Accounts = self.dir.read("accounts.json").ok()??;
        let named = accounts.accounts.iter().find(|known| known.name == account);
        let address = named.map_or(account, |known| &known.address);
        number(self.get_replicated(&format!("/v1/accounts/{address}"))?.as_ref(), "balance").ok()
    }

    /// Whether the ledger's compartments, such as balances, bonds and escrow, add up to the genesis
    /// supply on every running honest node.
    fn supply_conserved(&self) -> Option<bool> {
        for node in self.nodes_to_check()? {
            let chain = self.get(&node, "/v1/chain")?;
            let parts = chain["compartments"].as_object()?;
            let amounts: Option<Vec<u64>> =
                parts.keys().map(|name| number(&chain["compartments"], name).ok()).collect();
            let supply = number(&chain, "genesis_supply").ok()?;
            if amounts?.into_iter().sum::<u64>() != supply {
                return Some(false);
            }
        }
        Some(true)
    }

    /// Whether `palisade audit verify` accepts the audit log of every running honest node.
    fn audit_ok(&self) -> Option<bool> {
        for node in self.nodes_to_check()? {
            let verify = Command::new(crate::palisade::OWN_BINARY)
                .arg("--home")
                .arg(self.dir.home(&node))
                .args(["--output", "json", "audit", "verify"])
                .output()
                .ok()?;
            match verify.status.code() {
                Some(0) => {}
                Some(code) if code == i32::from(api::Exit::CheckFailed.code()) => {
                    return Some(false);
                }
                _ => return None,
            }
        }
        Some(true)
    }

    /// 95th percentile of the intervals between the header times of recent blocks, in milliseconds.
    fn commit_interval_p95(&self) -> Option<u64> {
        let node = self.running_honest().into_iter().next()?;
        let top = self.height_of(&node)?;
        let from = top.saturating_sub(INTERVAL_BLOCKS).max(1);
        let times: Option<Vec<u64>> = (from..=top)
            .map(|h| number(self.get(&node, &format!("/v1/blocks/{h}"))?.as_ref(), "time_ms").ok())
            .collect();
        let times = times?;
        let mut gaps: Vec<u64> =
            times.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).collect();
        gaps.sort_unstable();
        gaps.get((gaps.len() * 95 / 100).min(gaps.len().checked_sub(1)?)).copied()
    }

    /// 95th percentile of the time to finality at the slowest node since its start, in
    /// milliseconds. A block is final when it is committed, so this is the time between commits.
    fn finality_p95(&self) -> Option<u64> {
        let p95 = |node: &String| percentile_ms(&self.metrics_page(node)?, FINALITY_METRIC, 95);
        let found: Option<Vec<u64>> = self.running_honest().iter().map(p95).collect();
        found?.into_iter().max()
    }

    fn metrics_page(&self, node: &str) -> Option<String> {
        let report = self.nodes.get(node).filter(|r| r.state == NodeState::Running)?;
        let (base, path) = report.metrics.rsplit_once('/')?;
        ApiClient::new(base).text(&format!("/{path}")).ok()
    }

    /// Integer part of the metric `palisade_<name>`; `name` includes its labels, if it has any.
    fn metric(&self, node: &str, name: &str) -> Option<u64> {
        let page = self.metrics_page(node)?;
        let metric = format!("palisade_{name}");
        let line =
            page.lines().find_map(|line| line.strip_prefix(metric.as_str())?.strip_prefix(' '));
        let value: f64 = line?.trim().parse().ok()?;
        Some(integer_part(value))
    }

    /// Number of lines for this event in the node's log.
    fn log(&self, node: &str, event: &str) -> Option<u64> {
        let text = std::fs::read_to_string(self.dir.log(node)).ok()?;
        let lines = text.lines().filter(|line| is_event(line, event));
        u64::try_from(lines.count()).ok()
    }
}

impl NetView for LiveView<'_> {
    fn call(&self, name: &str, arguments: &[String]) -> TermValue {
        let first = arguments.first().map(String::as_str).unwrap_or_default();
        let second = arguments.get(1);
        match name {
            "height" if arguments.is_empty() => self.height().into(),
            "height" => self.height_of(first).into(),
            "agree" => self.agree().into(),
            "up" => self.state(first).map(|state| state == NodeState::Running).into(),
            "synced" => self
                .get(first, "/v1/status")
                .map(|status| status["sync"]["state"] == "synced")
                .into(),
            "signing" => self.get(first, "/v1/status").and_then(|s| s["signing"].as_bool()).into(),
            "active" | "jailed" | "tombstoned" => self.has_state(first, name).into(),
            "slashed" => self.slashes(first, second).map(|found| !found.is_empty()).into(),
            "slashed_amount" => self
                .slashes(first, None)
                .and_then(|all| {
                    all.iter().map(|slash| number(slash, "amount").ok()).sum::<Option<u64>>()
                })
                .into(),
            "slashes" => self.count("/v1/slashes", "slashes", |_| true).into(),
            "stake" => self.validator(first).and_then(|v| number(&v, "stake").ok()).into(),
            "restarts" => self.nodes.get(first).map(|node| u64::from(node.restarts)).into(),
            "balance" => self.balance(first).into(),
            "jobs" => self.jobs(first).into(),
            // The optional argument `accepted` is ignored: all evidence on the chain is accepted.
            // Only double signing has evidence, so the count is 0 for other offences.
            "evidence" => self
                .count("/v1/evidence", "evidence", |item| {
                    item["kind"].as_str().is_some_and(|kind| to_snake_case(kind) == first)
                })
                .into(),
            "banned" => self.banned(first).into(),
            "metric" => second.and_then(|metric| self.metric(first, metric)).into(),
            "log" => second.and_then(|event| self.log(first, event)).into(),
            "supply_conserved" => self.supply_conserved().into(),
            "audit_ok" => self.audit_ok().into(),
            "commit_interval_p95" => self.commit_interval_p95().into(),
            "finality_p95" => self.finality_p95().into(),
            _ => TermValue::Unknown,
        }
    }

    fn set(&self, name: &str) -> Option<Vec<String>> {
        match name {
            "honest" => {
                let names = self.plan.names().into_iter();
                Some(names.filter(|node| !self.byzantine_nodes.contains(node)).collect())
            }
            "validators" => Some(self.plan.names()),
            _ => None,
        }
    }
}

/// Converts `DoubleVote` and `double-vote` to `double_vote`.
fn to_snake_case(name: &str) -> String {
    let mut text = String::new();
    for character in name.chars() {
        if character.is_ascii_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.push(if character == '-' { '_' } else { character.to_ascii_lowercase() });
    }
    text
}

#[cfg(test)]
mod tests;
