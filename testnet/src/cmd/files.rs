//! `testnet endpoints` and `testnet accounts`: print the addresses of the nodes and the development
//! accounts, from `endpoints.json` and `accounts.json` in the folder of the testnet.

use anyhow::Result;

use super::print_document;
use crate::cli::{Context, NetArgs};
use crate::error;
use crate::files::{Accounts, Endpoints, NetDir};
use crate::supervisor::{PoolProcessReport, PoolRole, running_pid};

pub(crate) fn endpoints(net_args: &NetArgs, context: &Context) -> Result<()> {
    let dir = NetDir::of(&net_args.name)?;
    // A killed supervisor leaves a stale `endpoints.json`, so check that it is still running.
    let found: Option<Endpoints> = match running_pid(&dir)? {
        Some(_) => dir.read("endpoints.json")?,
        None => None,
    };
    let endpoints = found.ok_or_else(|| {
        error::unavailable(
            format!("testnet `{}` is not running", net_args.name),
            "`palisade testnet up` starts it",
        )
    })?;
    print_document(context, &endpoints, || {
        let row = |node: &crate::files::Endpoint| {
            format!("{:<8} {}  {}  {}", node.name, node.api, node.metrics, node.p2p)
        };
        let pools = endpoints.pool_processes.iter().map(pool_row);
        endpoints.nodes.iter().map(row).chain(pools).collect::<Vec<_>>().join("\n")
    })
}

/// The name of a broker with its address, or of a worker with the URL of its metrics.
pub(super) fn pool_row(member: &PoolProcessReport) -> String {
    match member.role {
        PoolRole::Broker => format!("{:<17} {}", member.name, member.address),
        PoolRole::Worker => format!("{:<17} http://{}/metrics", member.name, member.address),
    }
}

pub(crate) fn accounts(net_args: &NetArgs, context: &Context) -> Result<()> {
    let found: Option<Accounts> = NetDir::of(&net_args.name)?.read("accounts.json")?;
    let accounts = found.ok_or_else(|| {
        error::not_found(
            format!("no testnet `{}`", net_args.name),
            "`palisade testnet up` creates one",
        )
    })?;
    print_document(context, &accounts, || {
        let row = |account: &crate::files::Account| {
            format!("{:<18} {}  {}", account.name, account.address, account.path)
        };
        let mut rows: Vec<String> = accounts.accounts.iter().map(row).collect();
        rows.push("DEV ONLY — publicly known keys".to_owned());
        rows.join("\n")
    })
}
