//! `palisade node backup`: makes or checks a backup ([`palisade_node::backup`]).

use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::Exit;
use palisade_clock::timestamp::rfc3339;
use palisade_home::Home;
use palisade_keystore::{KeyRole, file};
use palisade_node::backup::{self, Backup, NewBackup};
use serde::Serialize;

use super::progress;
use crate::context::Context;

/// Keys in a home that no rotation replaces, besides those of accounts.
const LASTING_KEYS: [&str; 2] = ["keys/site.key", "tls/ca.key"];

#[derive(clap::Args, Debug)]
#[group(required = true, multiple = false)]
pub(crate) struct BackupArgs {
    /// Directory to create for the backup.
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,
    /// Check that this backup is whole, and change nothing. It needs no home.
    #[arg(long, value_name = "DIR")]
    check: Option<PathBuf>,
}

pub(super) fn run(context: &Context, args: &BackupArgs) -> Result<Exit> {
    args.to.iter().try_for_each(|dir| create(context, dir))?;
    args.check.iter().try_for_each(|dir| check(context, dir))?;
    Ok(Exit::Ok)
}

#[derive(Serialize)]
struct Copied {
    schema: &'static str,
    dir: String,
    bytes: u64,
    height: u64,
    /// The keys in the home that need a backup of their own.
    keys_left_out: Vec<String>,
}

fn create(context: &Context, dir: &Path) -> Result<()> {
    let home = &context.home;
    let output = context.output;
    let NewBackup { bytes, blocks, created } =
        backup::create(home, &context.checked_config()?, &Home::at(dir), &mut progress())?;
    for gap in &blocks.gaps {
        output.notice(&format!("warning: the node lacks the blocks {} to {}", gap.first, gap.last));
    }
    // A full or read-only disk is a reason for a backup, and must not fail it.
    if let Err(problem) = backup::record(home, created) {
        output
            .notice(&format!("warning: the metrics will not show this backup: {}", problem.detail));
    }
    let dir = dir.display().to_string();
    let height = blocks.height.0;
    let keys_left_out = lasting_keys(home);
    let mut text = format!(
        "{} MiB with the blocks up to height {height} written to {dir}, without keys and sign-state",
        bytes >> 20
    );
    if !keys_left_out.is_empty() {
        text += &format!("\nkeep your own copy of: {}", keys_left_out.join(", "));
    }
    let document = Copied { schema: "palisade.backup/1", dir, bytes, height, keys_left_out };
    output.document(&document, || text);
    Ok(())
}

/// The keys that are lost with the host, and that the operator's key cannot replace.
fn lasting_keys(home: &Home) -> Vec<String> {
    let keys = file::list(&home.keys_dir()).unwrap_or_default().into_iter();
    let of_accounts = keys.filter(|key| {
        matches!(key.label.role, KeyRole::Operator | KeyRole::Wallet) && !key.label.dev
    });
    let others = LASTING_KEYS.iter().map(|name| home.root().join(name)).filter(|it| it.exists());
    of_accounts.map(|key| key.path).chain(others).map(|path| path.display().to_string()).collect()
}

#[derive(Serialize)]
struct Checked<'a> {
    schema: &'static str,
    dir: String,
    chain_id: String,
    chain_name: &'a str,
    height: u64,
    /// Unix time in milliseconds; `None` for a backup without a manifest.
    created: Option<u64>,
}

fn check(context: &Context, dir: &Path) -> Result<()> {
    let Backup { chain, height, created, .. } = Backup::check(Home::at(dir), &mut progress())?;
    let dir = dir.display().to_string();
    let chain_name = &chain.genesis.chain_name;
    let text = match created {
        Some(time) => format!(
            "{dir} is whole: {chain_name} up to height {height}, made at {}",
            rfc3339(time.0 / 1_000)
        ),
        None => format!(
            "{dir} has intact records: {chain_name} up to height {height}. It has no manifest, so a missing \
             file can go unnoticed"
        ),
    };
    let document = Checked {
        schema: "palisade.backup-check/1",
        dir,
        chain_id: chain.id.to_string(),
        chain_name,
        height: height.0,
        created: created.map(|time| time.0),
    };
    context.output.document(&document, || text);
    Ok(())
}
