//! `palisade node backup`: makes or checks a backup ([`palisade_operating::backup`]).

use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::Exit;
use palisade_clock::timestamp::rfc3339;
use palisade_home::Home;
use palisade_node::backup::Backup;
use palisade_operating::backup::{self, BackupSummary, progress};
use serde::Serialize;

use crate::context::Context;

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
    let BackupSummary { bytes, height, keys_left_out } = backup::create(context.host(), dir)?;
    let dir = dir.display().to_string();
    let height = height.0;
    let mut text = format!(
        "{} MiB with the blocks up to height {height} written to {dir}, without keys and sign-state",
        bytes >> 20
    );
    if !keys_left_out.is_empty() {
        text += &format!("\nkeep your own copy of: {}", keys_left_out.join(", "));
    }
    let document = Copied { schema: "palisade.backup/1", dir, bytes, height, keys_left_out };
    context.output.document(&document, || text);
    Ok(())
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
