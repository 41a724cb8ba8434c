//! `palisade node upgrade`: tries the next release, puts it in place, and switches to it
//! ([`palisade_node::upgrade`]).

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use palisade_api::governance::Upgrade;
use palisade_api::{ErrorCode, Exit, Problem, refuse};
use palisade_node::run::HaltFile;
use palisade_node::upgrade::{Installation, own_hash, trial};
use palisade_operating::backup::progress;
use palisade_protocol::digest::{Digest, sha256};
use palisade_protocol::engine::CONFORMANCE_DIGEST;
use palisade_terminal::Task;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::context::Context;
use crate::release::{self, Release};

#[derive(clap::Args, Debug)]
pub(crate) struct UpgradeArgs {
    /// The new binary. It is run as your user, so name only one that you trust.
    #[arg(required_unless_present_any = ["dry_run", "switch"])]
    binary: Option<PathBuf>,
    /// Only try the release, and print the values by which a proposal names it. Without BINARY, this binary is
    /// tried.
    #[arg(long)]
    dry_run: bool,
    /// Prepare the release without trying it, which needs neither time nor space for the copy.
    #[arg(long, conflicts_with = "dry_run")]
    no_trial: bool,
    /// Install the prepared binary if the node has stopped for it. The systemd unit runs this before each start.
    ///
    /// The old binary is kept as palisade.previous. Exits with 74 if the node needs a binary that is not in place.
    #[arg(long, conflicts_with_all = ["binary", "dry_run", "no_trial"])]
    switch: bool,
}

#[derive(Serialize)]
struct InstalledDocument {
    schema: &'static str,
    /// `None` if nothing was to do.
    sha256: Option<String>,
}

/// The previous release reads this document, so a field must keep its name and meaning.
#[derive(Serialize, Deserialize)]
struct TrialDocument {
    schema: String,
    sha256: String,
    loaded_height: u64,
    replayed_through: u64,
    protocol: u32,
    conformance: String,
}

pub(super) fn run(context: &Context, args: &UpgradeArgs) -> Result<Exit> {
    match args.binary.as_deref() {
        None if args.switch => switch(context)?,
        None => print_trial(context, &try_itself(context)?),
        Some(binary) if args.dry_run => print_trial(context, &try_other(context, binary)?),
        Some(binary) => prepare(context, binary, args)?,
    }
    Ok(Exit::Ok)
}

fn print_installed(context: &Context, hash: Option<Digest>, text: String) {
    let sha256 = hash.map(|hash| hash.to_string());
    context.output.document(&InstalledDocument { schema: "palisade.upgrade/1", sha256 }, || text);
}

fn switch(context: &Context) -> Result<()> {
    let installation = Installation::own()?;
    let installed = installation.switch(&context.home)?;
    let text = match installed {
        Some(hash) => {
            let previous = installation.previous();
            format!("installed the binary {hash}; the old one is {}", previous.display())
        }
        None => "the installed binary stays".to_owned(),
    };
    print_installed(context, installed, text);
    Ok(())
}

fn print_trial(context: &Context, tried: &TrialDocument) {
    context.output.document(tried, || {
        format!(
            "{}\nSHA-256             {}\nconformance digest  {}",
            describe_trial(tried),
            tried.sha256,
            tried.conformance
        )
    });
}

fn describe_trial(tried: &TrialDocument) -> String {
    format!(
        "passed: the release has loaded the state of height {}, executed the blocks through {}, and then \
         empty ones with protocol {}",
        tried.loaded_height, tried.replayed_through, tried.protocol
    )
}

fn try_itself(context: &Context) -> Result<TrialDocument> {
    let _task = Task::new("trying the release");
    let config = context.checked_config()?.config;
    let scratch = scratch_dir()?;
    let trial = trial::run(&context.home, &config, scratch.path(), &mut progress())?;
    Ok(TrialDocument {
        schema: "palisade.upgrade-trial/1".to_owned(),
        sha256: own_hash()?.to_string(),
        loaded_height: trial.loaded.0,
        replayed_through: trial.replayed_through.0,
        protocol: trial.protocol,
        conformance: CONFORMANCE_DIGEST.to_string(),
    })
}

/// A private folder for a copy of the blocks.
fn scratch_dir() -> Result<TempDir, Problem> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("palisade-").permissions(Permissions::from_mode(0o700));
    builder.tempdir_in(crate::scratch::parent_dir()).map_err(|error| {
        Problem::new(ErrorCode::StorageFailed, error).hint("Set TMPDIR to a writable folder.")
    })
}

/// Has another binary try itself on this home.
fn try_other(context: &Context, binary: &Path) -> Result<TrialDocument, Problem> {
    let _task = Task::new("trying the release");
    let unusable = |cause: &dyn std::fmt::Display| {
        Problem::new(ErrorCode::UpgradeTrialFailed, format!("{}: {cause}", binary.display())).hint(
            "Check that the file is a release of Palisade for this processor, and executable.",
        )
    };
    // A bare name would be looked up in PATH.
    let mut command = Command::new(std::path::absolute(binary).map_err(|error| unusable(&error))?);
    command.arg("--home").arg(context.home.root());
    command.args(context.global.config.iter().flat_map(|path| [Path::new("--config"), path]));
    command.args(["--quiet", "--output", "json", "node", "upgrade", "--dry-run"]);
    let output = command.output().map_err(|error| unusable(&error))?;
    if let Some(tried) =
        serde_json::from_slice(&output.stdout).ok().filter(|_| output.status.success())
    {
        return Ok(tried);
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let reported = stderr.lines().last().and_then(|line| serde_json::from_str(line).ok());
    let silent = || unusable(&format!("it has reported no trial ({})\n{stderr}", output.status));
    Err(reported.unwrap_or_else(silent))
}

fn prepare(context: &Context, binary: &Path, args: &UpgradeArgs) -> Result<()> {
    let bytes = release::read_binary(binary)?;
    let hash = sha256(&bytes);
    let installation = Installation::own()?;
    let stopped_for = HaltFile::read(&context.home).and_then(|halt| halt.upgrade);
    let upgrade = stopped_for
        .clone()
        .or_else(|| context.node_client().ok()?.status().ok()?.governance.upgrade);
    let mut lines = Vec::new();
    // The copy is run rather than the original, which could have changed since it was hashed.
    installation.prepare(&bytes, |copy| {
        if let Some(upgrade) = &upgrade {
            check(copy, hash, upgrade)?;
        }
        if !args.no_trial {
            lines.push(describe_trial(&try_other(context, copy)?));
        }
        Ok(())
    })?;
    lines.push(format!("{} has the SHA-256 {hash}", installation.next().display()));
    lines.push(match (stopped_for, upgrade) {
        (Some(_), _) => "next: systemctl start palisade; without the unit, palisade node upgrade --switch".to_owned(),
        (None, Some(upgrade)) => format!("the unit switches to it at {}", upgrade.start()),
        (None, None) => "warning: no running node knows of an upgrade; the binary is used only if one names its hash".to_owned(),
    });
    print_installed(context, Some(hash), lines.join("\n"));
    Ok(())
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
    let mismatch = match release::describe(binary) {
        Err(_) => "it does not run on this host".to_owned(),
        Ok(Release { protocol, .. }) if protocol < upgrade.protocol => {
            format!("it has protocol {protocol}, not {}", upgrade.protocol)
        }
        Ok(Release { conformance, .. }) if conformance != upgrade.conformance => {
            format!("its conformance digest is {conformance}, not {}", upgrade.conformance)
        }
        Ok(_) => return Ok(()),
    };
    Err(Problem::new(ErrorCode::UpgradeWrongBinary, format!("the hash is approved, but {mismatch}"))
        .hint("If the proposal is wrong, tell the other operators. They vote no during its timelock, and afterwards use palisade gov propose --cancel-upgrade."))
}
