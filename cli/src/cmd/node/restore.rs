//! `palisade node restore`: replaces a node's data by a backup, or by what its peers have.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::ArgGroup;
use palisade_api::Exit;
use palisade_home::Home;
use palisade_node::backup::Backup;
use palisade_operating::address::PublicAddress;
use palisade_operating::backup::progress;
use palisade_operating::recovery::{self, BlockBackup, Restored};
use palisade_sdk::CheckpointSource;
use palisade_storage::paths::SIGN_STATE;
use serde::Serialize;

use crate::client::checkpoint::fetch_checkpoint;
use crate::context::Context;

#[derive(clap::Args, Debug)]
#[command(group = ArgGroup::new("source").required(true))]
pub(crate) struct RestoreArgs {
    /// Directory that `palisade node backup` has written. If there is no home, one is created from it.
    #[arg(value_name = "DIR", group = "source")]
    backup: Option<PathBuf>,
    /// Use no backup. The node gets the chain from its peers when it starts.
    #[arg(long, group = "source")]
    from_peers: bool,
    /// With --from-peers: a recent checkpoint, or the URL of a node that you trust to give one, to start from
    /// a snapshot. It is needed if the peers have pruned the first blocks, and is written to the configuration.
    #[arg(long, value_name = "SIZE:ROOT|URL", conflicts_with = "backup")]
    checkpoint: Option<CheckpointSource>,
    /// Address at which other nodes reach this host, to announce instead of the one in the backup. By default a
    /// new home keeps a host name, and drops an IP address that this host does not have.
    #[arg(long, value_name = "HOST[:PORT]", conflicts_with = "from_peers")]
    address: Option<PublicAddress>,
    /// Do not check the backup, and restore those of its blocks that are intact.
    #[arg(long, conflicts_with = "from_peers")]
    force: bool,
}

#[derive(Serialize)]
struct RestoreDocument {
    schema: &'static str,
    height: u64,
    kept: Option<BlockBackup>,
}

fn describe(kept: &Option<BlockBackup>) -> String {
    kept.as_ref().map_or_else(String::new, |BlockBackup { dir, height }| {
        format!("\n{dir} is a backup of the former blocks: delete it once the node has passed height {height}")
    })
}

#[derive(Serialize)]
struct Reset {
    schema: &'static str,
    checkpoint: Option<String>,
    kept: Option<BlockBackup>,
}

pub(super) fn run(context: &Context, args: &RestoreArgs) -> Result<Exit> {
    match &args.backup {
        Some(dir) => from_backup(context, dir, args),
        None => from_peers(context, args),
    }
}

fn from_backup(context: &Context, dir: &Path, args: &RestoreArgs) -> Result<Exit> {
    let home = &context.home;
    let backup = match args.force {
        true => Backup::unchecked(Home::at(dir))?,
        false => Backup::check(Home::at(dir), &mut progress())?,
    };
    let Restored { height, kept } =
        recovery::from_backup(context.host(), &backup, args.address.as_ref())?;
    let height = height.0;
    let dir = dir.display();
    let next = match (home.peer_id()?, home.data_dir().join(SIGN_STATE).exists()) {
        (None, _) => {
            "palisade keys new --node for new keys, or import those of a validator that moves"
        }
        (Some(_), true) => "palisade node run",
        (Some(_), false) => "palisade node check",
    };
    let text = format!(
        "blocks up to height {height} restored from {dir}{}\nnext: {next}",
        describe(&kept)
    );
    context
        .output
        .document(&RestoreDocument { schema: "palisade.restore/1", height, kept }, || text);
    Ok(Exit::Ok)
}

fn from_peers(context: &Context, args: &RestoreArgs) -> Result<Exit> {
    let checkpoint = fetch_checkpoint(&context.global, &context.home, args.checkpoint.as_ref())?;
    let kept = recovery::from_peers(context.host(), checkpoint.as_ref())?;
    let checkpoint = checkpoint.map(|checkpoint| checkpoint.to_string());
    let start = checkpoint
        .as_ref()
        .map_or("genesis".to_owned(), |at| format!("a snapshot that is verified by {at}"));
    let text = format!(
        "keys and sign-state are kept; the node starts from {start}{}\nnext: palisade node run",
        describe(&kept)
    );
    context.output.document(&Reset { schema: "palisade.reset/1", checkpoint, kept }, || text);
    Ok(Exit::Ok)
}
