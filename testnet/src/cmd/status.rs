//! `testnet status`: shows the state of all nodes.

use std::time::Duration;

use anyhow::Result;
use palisade_api::validators::ValidatorState;
use serde::{Deserialize, Serialize};

use super::print_document;
use crate::cli::{Context, StatusArgs};
use crate::expect::{NetView, TermValue};
use crate::files::NetDir;
use crate::net::Net;
use crate::supervisor::{
    ControlRequest, GatewayReport, NodeState, PoolProcessReport, last_problem,
};

/// The document of `testnet status`, schema `palisade.testnet-status/1`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct StatusReport {
    schema: String,
    /// Absolute path of the testnet's folder.
    folder: String,
    /// Lowest height of the running honest nodes; `None` if one of them does not answer.
    height: Option<u64>,
    /// Value of the expression `agree`; `None` if a node does not answer.
    agree: Option<bool>,
    jobs: JobCounts,
    slashes: Option<u64>,
    nodes: Vec<NodeRow>,
    gateway: Option<GatewayReport>,
    /// Brokers and workers.
    pool_processes: Vec<PoolProcessReport>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct JobCounts {
    queued: Option<u64>,
    running: Option<u64>,
    succeeded: Option<u64>,
    failed: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct NodeRow {
    name: String,
    state: NodeState,
    pid: Option<u32>,
    /// Base URL of the API and the explorer.
    api: String,
    /// URL of the metrics.
    metrics: String,
    height: Option<u64>,
    block_id: Option<String>,
    signing: Option<bool>,
    restarts: u32,
    exit_code: Option<i32>,
    /// Last error in the log of a node that has halted.
    reason: Option<String>,
    /// State of the validator on the chain, such as `active` or `jailed`.
    validator: Option<ValidatorState>,
}

impl NodeRow {
    /// Unusual facts about a node, to be printed after its height. Empty for a healthy node.
    fn remarks(&self) -> String {
        let validator = self.validator.filter(|state| *state != ValidatorState::Active);
        let exit = self.exit_code.map(|code| match &self.reason {
            Some(reason) => format!("exit {code}: {reason}"),
            None => format!("exit {code}"),
        });
        let remarks: Vec<String> =
            validator.map(|state| state.to_string()).into_iter().chain(exit).collect();
        remarks.join(", ")
    }
}

impl StatusReport {
    fn summary_line(&self) -> String {
        let number = |value: Option<u64>| value.map_or("?".to_owned(), |value| value.to_string());
        let signing = self.nodes.iter().filter(|node| node.signing == Some(true)).count();
        format!(
            "height {} · {signing}/{} signing · jobs {} queued {} running {} succeeded {} failed · slashes {}",
            number(self.height),
            self.nodes.len(),
            number(self.jobs.queued),
            number(self.jobs.running),
            number(self.jobs.succeeded),
            number(self.jobs.failed),
            number(self.slashes),
        )
    }
}

/// Queries the supervisor and the nodes. The totals are terms of the expression language
/// ([`crate::expect`]), such as `height` and `jobs(failed)`.
fn collect_status(net: &Net) -> Result<StatusReport> {
    let view = net.view()?;
    let count = |name: &str, argument: &str| {
        let arguments = if argument.is_empty() { vec![] } else { vec![argument.to_owned()] };
        match view.call(name, &arguments) {
            TermValue::Number(number) => Some(number),
            _ => None,
        }
    };
    let processes = net.request(&ControlRequest::Status)?;
    let rows = processes.nodes.into_iter().map(|node| {
        let status = view.status(&node.name);
        let halted = node.state == NodeState::Halted;
        let reason = halted.then(|| last_problem(&net.dir.log(&node.name)));
        let reason = reason.flatten();
        let validator = view.validator_state(&node.name);
        NodeRow {
            name: node.name,
            state: node.state,
            pid: node.pid,
            api: node.api,
            metrics: node.metrics,
            height: status.as_ref().map(|status| status.height.0),
            block_id: status.as_ref().map(|status| status.block_id.to_string()),
            signing: status.as_ref().map(|status| status.signing),
            restarts: node.restarts,
            exit_code: node.exit_code,
            reason,
            validator,
        }
    });
    Ok(StatusReport {
        schema: "palisade.testnet-status/1".into(),
        folder: net.dir.path().canonicalize()?.display().to_string(),
        nodes: rows.collect(),
        gateway: processes.gateway,
        pool_processes: processes.pool_processes,
        height: count("height", ""),
        agree: match view.call("agree", &[]) {
            TermValue::Bool(agree) => Some(agree),
            _ => None,
        },
        jobs: JobCounts {
            queued: count("jobs", "queued"),
            running: count("jobs", "running"),
            succeeded: count("jobs", "succeeded"),
            failed: count("jobs", "failed"),
        },
        slashes: count("slashes", ""),
    })
}

pub(crate) fn run(args: &StatusArgs, context: &Context) -> Result<()> {
    let net = Net::open(NetDir::of(&args.net_args.name)?)?;
    let mut last = None;
    loop {
        let status = collect_status(&net)?;
        if last.as_ref() != Some(&status) {
            print_document(context, &status, || table(&status))?;
        }
        if !args.watch {
            return Ok(());
        }
        last = Some(status);
        std::thread::park_timeout(Duration::from_millis(250));
    }
}

fn table(status: &StatusReport) -> String {
    let agree = match status.agree {
        Some(true) if status.nodes.iter().any(|node| node.state != NodeState::Running) => {
            "the running nodes agree; they make blocks only with over two thirds of the voting power"
        }
        Some(true) => "all nodes agree",
        Some(false) => "NODES DISAGREE",
        None => "agreement unknown: a node does not answer",
    };
    let mut text = format!("{}\n{agree}\n", status.summary_line());
    for node in &status.nodes {
        let height = node.height.map_or("-".to_owned(), |height| height.to_string());
        let state = node.state.name();
        text.push_str(&format!(
            "  {:<8} {state:<8} {:<23} height {height:<6} restarts {} {}\n",
            node.name,
            node.api,
            node.restarts,
            node.remarks()
        ));
        for member in status.pool_processes.iter().filter(|member| member.node == node.name) {
            let PoolProcessReport { name, state, restarts, .. } = member;
            text.push_str(&format!("    {name:<17} {:<8} restarts {restarts}", state.name()));
            text.extend(member.pid.map(|pid| format!(" pid {pid}")));
            text.extend(member.exit_code.map(|code| format!(" exit {code}")));
            text.push('\n');
        }
    }
    if let Some(GatewayReport { name, state, url, .. }) = &status.gateway {
        text.push_str(&format!("  {name:<8} {:<8} {url}", state.name()));
    }
    text.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(exit_code: Option<i32>, reason: Option<&str>, validator: ValidatorState) -> NodeRow {
        NodeRow {
            name: "bob".into(),
            state: NodeState::Halted,
            pid: None,
            api: String::new(),
            metrics: String::new(),
            height: None,
            block_id: None,
            signing: None,
            restarts: 0,
            exit_code,
            reason: reason.map(str::to_owned),
            validator: Some(validator),
        }
    }

    #[test]
    fn remarks_name_the_exit_and_the_validator_state() {
        assert_eq!(row(None, None, ValidatorState::Active).remarks(), "");
        assert_eq!(row(Some(1), None, ValidatorState::Active).remarks(), "exit 1");
        let remarks = row(Some(76), Some("no space"), ValidatorState::Jailed).remarks();
        assert_eq!(remarks, "jailed, exit 76: no space");
    }
}
