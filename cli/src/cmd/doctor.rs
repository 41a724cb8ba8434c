//! `palisade doctor`: checks whether a host and its configuration are fit to run a node.
//!
//! The checks are in [`palisade_node::doctor`]. Those of the sandbox run first, then those of the host, and
//! depending on the profile those of a deployment and of a running validator. One failed check
//! fails the command. For a node with workers, the checks of its pool replace those of the sandbox.

use anyhow::Result;
use clap::ValueEnum;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_executor::POOL_TIER;
use palisade_node::doctor::{CheckRow, DoctorVerdict, deployment, host, pool, production, signer};
use palisade_node::home::NodeHome as _;
use palisade_terminal::{BAD, GOOD, Task, Text, WARNING};
use serde::Serialize;

use super::Context;
use super::sandbox::sandbox_config;

#[derive(clap::Args, Debug)]
pub(crate) struct DoctorArgs {
    /// Check only the sandbox.
    #[arg(long, conflicts_with_all = ["profile", "genesis_hash"])]
    sandbox: bool,
    /// Set of checks to run.
    #[arg(long, value_enum, default_value_t = CheckProfile::Local)]
    profile: CheckProfile,
    /// Agreed hash of the genesis file, for the profiles `deploy` and `production`.
    #[arg(long, value_name = "HEX")]
    genesis_hash: Option<palisade_protocol::digest::ChainId>,
}

/// Sets of checks; each includes the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum CheckProfile {
    /// Check this machine: sandbox, engine, processor, ports, descriptors, clock, disk, and a validator's keys.
    Local,
    /// Also go through the checklist for a deployment.
    Deploy,
    /// Also go through the checklist for a running validator.
    Production,
}

#[derive(Serialize)]
struct DoctorDocument<'a> {
    schema: &'static str,
    ok: bool,
    tier: String,
    checks: Vec<ReportRow<'a>>,
}

#[derive(Serialize)]
struct ReportRow<'a> {
    check: &'a str,
    found: &'a str,
    needed: &'a str,
    remedy: &'a str,
    verdict: &'static str,
    ok: bool,
}

fn append_row(text: Text, row: &CheckRow) -> Text {
    let style = match row.verdict {
        DoctorVerdict::Pass => GOOD,
        DoctorVerdict::Waived | DoctorVerdict::Degraded | DoctorVerdict::Manual => WARNING,
        DoctorVerdict::Fail => BAD,
    };
    let text = text
        .styled(style, format!("{:<9}", row.verdict.name()))
        .plain(format!(" {:<18} {}\n", row.check, row.found));
    if row.verdict == DoctorVerdict::Pass {
        return text;
    }
    text.plain(format!("{0:10}needed: {1}\n{0:10}remedy: {2}\n", "", row.needed, row.remedy))
}

/// Runs the checks of the chosen profile on this host and home.
pub(crate) fn run(context: &Context, args: &DoctorArgs) -> Result<Exit> {
    let task = Task::new("checking this host");
    let load = || context.home.load_config(context.global.config.as_deref());
    let config = (!args.sandbox).then(load).transpose()?.map(|loaded| loaded.config);
    let runs_models = config.as_ref().is_none_or(|config| config.workers.is_none());
    let (sandbox_config, _dir) = runs_models.then(|| sandbox_config(context)).transpose()?.unzip();
    let sandbox_rows: Vec<CheckRow> =
        sandbox_config.iter().flat_map(palisade_sandbox::doctor).map(CheckRow::from).collect();
    // The tier is `full`, or names the isolation layers that the sandbox lacks on this host.
    let tier = sandbox_rows
        .iter()
        .find(|row| row.check == "tier")
        .map_or_else(String::new, |row| row.found.clone());
    let mut rows = sandbox_rows.clone();
    if let Some(config) = config {
        let running =
            context.home.api_file().exists().then(|| context.node_client().ok()).flatten();
        let required =
            running.as_ref().and_then(|node| Some(node.transport.governance().ok()?.conformance));
        rows.extend(sandbox_config.clone().and_then(host::speed));
        rows.extend(sandbox_config.map(|it| host::conformance(&context.home, required, it)));
        let status = running.and_then(|node| super::status::fetch(context, &node).ok());
        if let Some(workers) = &config.workers {
            rows.extend(pool::rows(&context.home, workers, status.as_ref()));
        }
        rows.extend(signer::row(&context.home, status.as_ref()));
        rows.extend(status.as_ref().map(host::history));
        rows.extend(host::upgrade(&context.home, status));
        rows.extend(host::rows(&context.home, &config));
        if args.profile >= CheckProfile::Deploy {
            let expected = args.genesis_hash.as_ref();
            rows.extend(deployment::rows(&context.home, &config, expected, &sandbox_rows));
        } else {
            rows.extend(deployment::signer_rows(&context.home, &config));
        }
        if args.profile == CheckProfile::Production {
            let node = context.node_client().map_err(|error| error.to_string());
            let node = node.as_ref().map_err(String::clone);
            let status =
                node.clone().and_then(|node| node.status().map_err(|error| error.to_string()));
            let validators = node
                .and_then(|node| node.transport.validators().map_err(|error| error.to_string()));
            rows.extend(production::rows(status, validators));
        }
    }
    let failed: Vec<&str> = rows
        .iter()
        .filter(|row| row.verdict == DoctorVerdict::Fail)
        .map(|row| row.check.as_str())
        .collect();
    let checks = rows.iter().map(|row| ReportRow {
        check: &row.check,
        found: &row.found,
        needed: &row.needed,
        remedy: &row.remedy,
        verdict: row.verdict.name(),
        ok: row.verdict != DoctorVerdict::Fail,
    });
    let document = DoctorDocument {
        schema: "palisade.doctor/1",
        ok: failed.is_empty(),
        tier: if runs_models { tier } else { POOL_TIER.to_owned() },
        checks: checks.collect(),
    };
    drop(task);
    context.output.styled_document(&document, || rows.iter().fold(Text::default(), append_row));
    if failed.is_empty() {
        return Ok(Exit::Ok);
    }
    let problem = Problem::new(ErrorCode::DoctorFailed, failed.join(", "));
    Ok(context.output.problem(&problem))
}
