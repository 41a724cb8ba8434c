//! `palisade upgrade …`: puts the next release in place, and switches to it ([`palisade_node::upgrade`]).

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use clap::Subcommand;
use palisade_api::governance::Upgrade;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_keystore::file::read_user_file;
use palisade_ledger::PROTOCOL_VERSION;
use palisade_node::run::HaltFile;
use palisade_node::upgrade::{Installation, own_hash, trial};
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::engine::CONFORMANCE_DIGEST;
use serde::{Deserialize, Serialize};

use super::Context;
use super::node::progress;
use super::sandbox::TempDir;

const BINARY_BYTES_MAX: u64 = 1 << 30;

#[derive(Subcommand, Debug)]
pub(crate) enum UpgradeCommand {
    /// Print the options of `palisade gov propose upgrade` that name this binary.
    Describe,
    /// Check a new binary against the upgrade, and put it beside the installed one.
    ///
    /// The node keeps running. Its systemd unit switches to the new binary at the upgrade's height.
    Prepare {
        /// The new binary.
        file: PathBuf,
    },
    /// Try a release on a copy of this node's data. The node keeps running, and nothing in its home changes.
    ///
    /// The release reads the configuration, loads a snapshot and executes the blocks after it. It then executes
    /// empty blocks by its own protocol. The copy is made in TMPDIR, and deleted afterwards.
    Try {
        /// The new binary, which is run as your user. By default this binary is tried.
        file: Option<PathBuf>,
    },
    /// Install the prepared binary if the node has stopped for it. The systemd unit runs this before each start.
    ///
    /// The old binary is kept as palisade.previous. Exits with 74 if the node needs a binary that is not in place.
    Switch,
}

#[derive(Serialize, Deserialize)]
struct ReleaseDocument {
    schema: String,
    protocol: u32,
    sha256: String,
    conformance: String,
}

#[derive(Serialize)]
struct InstalledDocument {
    schema: &'static str,
    /// `None` if nothing was to do.
    sha256: Option<String>,
}

pub(crate) fn run(context: &Context, command: &UpgradeCommand) -> Result<Exit> {
    let (hash, text) = match command {
        UpgradeCommand::Describe => return describe(context),
        UpgradeCommand::Try { file } => return try_release(context, file.as_deref()),
        UpgradeCommand::Prepare { file } => {
            prepare(context, file).map(|(hash, text)| (Some(hash), text))?
        }
        UpgradeCommand::Switch => match Installation::own()?.switch(&context.home)? {
            Some(hash) => (
                Some(hash),
                format!(
                    "installed the binary {hash}; the old one is {}",
                    Installation::own()?.previous().display()
                ),
            ),
            None => (None, "the installed binary stays".to_owned()),
        },
    };
    let document = InstalledDocument {
        schema: "palisade.upgrade/1",
        sha256: hash.map(|hash| hash.to_string()),
    };
    context.output.document(&document, || text);
    Ok(Exit::Ok)
}

fn describe(context: &Context) -> Result<Exit> {
    let sha256 = own_hash()?.to_string();
    let conformance = CONFORMANCE_DIGEST.to_string();
    let text =
        format!("--protocol {PROTOCOL_VERSION} --sha256 {sha256} --conformance {conformance}");
    let schema = "palisade.release/1".to_owned();
    context.output.document(
        &ReleaseDocument { schema, protocol: PROTOCOL_VERSION, sha256, conformance },
        || text,
    );
    Ok(Exit::Ok)
}

#[derive(Serialize, Deserialize)]
struct TrialDocument {
    schema: String,
    sha256: String,
    loaded_height: u64,
    replayed_through: u64,
    protocol: u32,
}

fn try_release(context: &Context, file: Option<&Path>) -> Result<Exit> {
    let tried = context.output.while_busy("trying the release", || match file {
        Some(file) => try_other(context, file),
        None => try_itself(context),
    })?;
    context.output.document(&tried, || {
        format!(
            "passed: the binary {} has loaded the state of height {}, executed the blocks through {}, and \
             then empty ones with protocol {}",
            tried.sha256, tried.loaded_height, tried.replayed_through, tried.protocol
        )
    });
    Ok(Exit::Ok)
}

fn try_itself(context: &Context) -> Result<TrialDocument> {
    let config = context.checked_config()?.config;
    let scratch = TempDir::new()?;
    let trial = trial::run(&context.home, &config, scratch.path(), &mut progress())?;
    Ok(TrialDocument {
        schema: "palisade.upgrade-trial/1".to_owned(),
        sha256: own_hash()?.to_string(),
        loaded_height: trial.loaded.0,
        replayed_through: trial.replayed_through.0,
        protocol: trial.protocol,
    })
}

/// Has another binary try itself on this home.
fn try_other(context: &Context, file: &Path) -> Result<TrialDocument> {
    let unusable = |cause: &dyn std::fmt::Display| {
        Problem::new(ErrorCode::UpgradeTrialFailed, format!("{}: {cause}", file.display())).hint(
            "Check that the file is a release of Palisade for this processor, and executable.",
        )
    };
    // A bare name would be looked up in PATH.
    let mut command = Command::new(std::path::absolute(file).map_err(|error| unusable(&error))?);
    command.arg("--home").arg(context.home.root());
    command.args(context.global.config.iter().flat_map(|path| [Path::new("--config"), path]));
    command.args(["--quiet", "--output", "json", "upgrade", "try"]);
    let output = command.output().map_err(|error| unusable(&error))?;
    if let Some(tried) =
        serde_json::from_slice(&output.stdout).ok().filter(|_| output.status.success())
    {
        return Ok(tried);
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let reported = stderr.lines().last().and_then(|line| serde_json::from_str(line).ok());
    let silent = || unusable(&format!("it has reported no trial ({})\n{stderr}", output.status));
    Err(reported.unwrap_or_else(silent).into())
}

/// Returns the binary's hash, and what happens next.
fn prepare(context: &Context, file: &Path) -> Result<(Digest, String)> {
    let binary = read_user_file(file, BINARY_BYTES_MAX, ErrorCode::UpgradeWrongBinary)?;
    let hash = sha256(&binary);
    let installation = Installation::own()?;
    let stopped_for = HaltFile::read(&context.home).and_then(|halt| halt.upgrade);
    let upgrade = stopped_for
        .clone()
        .or_else(|| context.node_client().ok()?.status().ok()?.governance.upgrade);
    installation.prepare(&binary, |copy| {
        upgrade.as_ref().map_or(Ok(()), |upgrade| check(copy, hash, upgrade))
    })?;
    let next = match (stopped_for, upgrade) {
        (Some(_), _) => "next: systemctl start palisade; without the unit, palisade upgrade switch".to_owned(),
        (None, Some(upgrade)) => format!("the unit switches to it at height {}\nnext: palisade upgrade try {}", upgrade.height, installation.next().display()),
        (None, None) => "warning: it is not checked, because no running node knows of an upgrade; it is used only if one names its hash".to_owned(),
    };
    Ok((hash, format!("{} has the SHA-256 {hash}\n{next}", installation.next().display())))
}

/// Checks that the validators have approved a binary, and only then that it runs on this host and is what the
/// proposal says. A mistake in a proposal would otherwise show when the chain has stopped.
fn check(binary: &Path, hash: Digest, upgrade: &Upgrade) -> Result<(), Problem> {
    if !upgrade.binary_hashes.contains(&hash) {
        refuse!(
            ErrorCode::UpgradeWrongBinary,
            "its SHA-256 is {hash}, and the upgrade is to {upgrade}"
        );
    }
    let output = Command::new(binary).args(["--output", "json", "upgrade", "describe"]).output();
    let release = output.ok().and_then(|output| serde_json::from_slice(&output.stdout).ok());
    let mismatch = match release {
        None => "it does not run on this host".to_owned(),
        Some(ReleaseDocument { protocol, .. }) if protocol < upgrade.protocol => {
            format!("it has protocol {protocol}, not {}", upgrade.protocol)
        }
        Some(ReleaseDocument { conformance, .. })
            if conformance != upgrade.conformance.to_string() =>
        {
            format!("its conformance digest is {conformance}, not {}", upgrade.conformance)
        }
        Some(_) => return Ok(()),
    };
    Err(Problem::new(ErrorCode::UpgradeWrongBinary, format!("the hash is approved, but {mismatch}"))
        .hint("If the proposal is wrong, tell the other operators. They vote no during its timelock, and afterwards use palisade gov propose cancel-upgrade."))
}
