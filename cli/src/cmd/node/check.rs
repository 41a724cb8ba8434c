//! `palisade node check`: checks whether a host and its configuration are fit to run a node.
//!
//! The checks are in [`palisade_node::doctor`]. Those of the sandbox run first, then those of the configuration
//! and the host, and depending on the profile those of a deployment and of a running validator. One failed
//! check fails the command. For a node with workers, the checks of its pool replace those of the sandbox.

mod attacks;

use anyhow::Result;
use clap::{ArgGroup, ValueEnum};
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_executor::POOL_TIER;
use palisade_node::config::load::LoadedConfig;
use palisade_node::doctor::{CheckRow, DoctorVerdict, deployment, host, pool, production, signer};
use palisade_node::home::NodeHome as _;
use palisade_node::tls::ApiCertificate;
use palisade_operating::health;
use palisade_sandbox::SandboxConfig;
use palisade_terminal::{BAD, GOOD, Task, Text, WARNING};
use serde::Serialize;
use tempfile::TempDir;

use self::attacks::JobProfile;
use super::config::ConfigDocument;
use crate::context::Context;
use crate::output::from_error;

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("only").conflicts_with_all(["profile", "genesis_hash"]))]
pub(crate) struct CheckArgs {
    /// Check only that the settings are valid, and suit the node's role and its chain. This takes no time, and
    /// fails with the error that would stop the node.
    #[arg(long, group = "only")]
    config_only: bool,
    /// Check only the sandbox.
    #[arg(long, group = "only")]
    sandbox: bool,
    /// Only run every built-in attack inside the sandbox, and check that it fails.
    #[arg(long, group = "only", value_enum, value_name = "PROFILE")]
    #[arg(num_args = 0..=1, default_missing_value = "runner")]
    attacks: Option<JobProfile>,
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
    /// Check this machine: configuration, sandbox, engine, processor, ports, descriptors, clock, disk, and a validator's keys.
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

pub(super) fn run(context: &Context, args: &CheckArgs) -> Result<Exit> {
    if args.genesis_hash.is_some() && args.profile == CheckProfile::Local {
        let problem =
            Problem::new(ErrorCode::Usage, "the profile `local` does not compare --genesis-hash");
        return Err(problem.hint("Add --profile deploy.").into());
    }
    match args.attacks {
        Some(profile) => attacks::run(context, profile),
        None if args.config_only => check_config(context),
        None => check_host(context, args),
    }
}

/// Loads the configuration, and checks it and the TLS certificate that it names.
fn valid_config(context: &Context) -> Result<LoadedConfig> {
    let loaded = context.checked_config()?;
    ApiCertificate::open(&context.home, &loaded.config.api)?;
    Ok(loaded)
}

fn check_config(context: &Context) -> Result<Exit> {
    let loaded = valid_config(context)?;
    let root = context.home.root();
    // Without this test, a mistyped home would pass, because the defaults are valid.
    if loaded.file.is_none() && !root.exists() {
        refuse!(ErrorCode::HomeMissing, "{}: no configuration", root.display());
    }
    let document = ConfigDocument::new(context, &loaded);
    context.output.document(&document, || {
        let warnings = document.warnings.iter().map(|warning| format!("warning: {warning}\n"));
        format!("{}ok: {}", warnings.collect::<String>(), document.source())
    });
    Ok(Exit::Ok)
}

fn config_row(context: &Context) -> CheckRow {
    let row = |verdict, found, remedy| CheckRow {
        check: "configuration".to_owned(),
        found,
        needed: "settings that suit the node's role and its chain".to_owned(),
        remedy,
        verdict,
    };
    let loaded = match valid_config(context) {
        Ok(loaded) => loaded,
        Err(error) => {
            let problem = from_error(&error);
            return row(DoctorVerdict::Fail, problem.detail, problem.hint);
        }
    };
    let document = ConfigDocument::new(context, &loaded);
    let remedy =
        "change node.toml; palisade node print default-config describes every key".to_owned();
    match document.warnings.is_empty() {
        true => row(DoctorVerdict::Pass, document.source().to_owned(), remedy),
        false => row(DoctorVerdict::Degraded, document.warnings.join("; "), remedy),
    }
}

/// Builds the sandbox configuration from `node.toml`, with a temporary directory for the sandbox's
/// files. The [`TempDir`] must outlive the sandbox, because dropping it removes the directory.
fn sandbox_config(context: &Context) -> Result<(SandboxConfig, TempDir)> {
    let config = context.home.load_config(context.global.config.as_deref())?.config.sandbox;
    let dir = TempDir::with_prefix("palisade-")?;
    let mut sandbox = SandboxConfig::new(dir.path());
    sandbox.uid_base = config.uid_base;
    sandbox.allow_degraded = palisade_node::run::parse_degradations(&config.allow_degraded)?;
    Ok((sandbox, dir))
}

/// Runs the checks of the chosen profile on this host and home.
fn check_host(context: &Context, args: &CheckArgs) -> Result<Exit> {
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
        rows.push(config_row(context));
        let running =
            context.home.api_file().exists().then(|| context.node_client().ok()).flatten();
        let required =
            running.as_ref().and_then(|node| Some(node.transport.governance().ok()?.conformance));
        rows.extend(sandbox_config.clone().and_then(host::speed));
        rows.extend(sandbox_config.map(|it| host::conformance(&context.home, required, it)));
        let status = running.and_then(|node| health::fetch(context.host(), &node.transport).ok());
        if let Some(workers) = &config.workers {
            rows.extend(pool::rows(&context.home, workers, status.as_ref()));
        }
        rows.extend(signer::row(&context.home, status.as_ref()));
        rows.extend(status.as_ref().map(host::history));
        rows.extend(status.as_ref().and_then(host::statements));
        // Only a validator that runs models itself has a sandbox.
        let sandbox = status.as_ref().map(|status| &status.sandbox).filter(|sandbox| sandbox.open);
        let running_tier = sandbox.map(|sandbox| sandbox.tier.clone());
        rows.extend(host::upgrade(&context.home, status));
        rows.extend(host::rows(&context.home, &config));
        if args.profile >= CheckProfile::Deploy {
            let expected = args.genesis_hash.as_ref();
            let tier = running_tier.as_deref();
            rows.extend(deployment::rows(&context.home, &config, expected, &sandbox_rows, tier));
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
