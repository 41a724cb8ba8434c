//! Backs up a running node, and says what the backup leaves out. The format is that of [`palisade_node::backup`].

use std::path::Path;

use anyhow::Result;
use palisade_home::Home;
use palisade_keystore::{KeyRole, file};
use palisade_node::backup::{self, NewBackup};
use palisade_protocol::units::Height;
use palisade_terminal::{Task, notice};

use crate::host::Host;

/// Shows how many bytes have been copied or checked, until the function is dropped.
pub fn progress() -> impl FnMut(u64) {
    let task = Task::new("working on the chain's data");
    move |bytes| task.detail(format!("{} MiB", bytes >> 20))
}

/// Keys in a home that no rotation replaces, besides those of accounts.
const LASTING_KEYS: [&str; 2] = ["keys/site.key", "tls/ca.key"];

/// The keys that are lost with the host, and that the operator's key cannot replace.
fn lasting_keys(home: &Home) -> Vec<String> {
    let keys = file::list(&home.keys_dir()).unwrap_or_default().into_iter();
    let of_accounts = keys.filter(|key| {
        matches!(key.label.role, KeyRole::Operator | KeyRole::Wallet) && !key.label.dev
    });
    let others = LASTING_KEYS.iter().map(|name| home.root().join(name)).filter(|it| it.exists());
    of_accounts.map(|key| key.path).chain(others).map(|path| path.display().to_string()).collect()
}

/// What [`create`] has written.
#[derive(Debug)]
pub struct BackupSummary {
    pub bytes: u64,
    /// That of the last block.
    pub height: Height,
    /// The keys in the home that need a backup of their own.
    pub keys_left_out: Vec<String>,
}

/// Copies the node's data and configuration into a new folder.
pub fn create(host: Host<'_>, dir: &Path) -> Result<BackupSummary> {
    let home = host.home;
    let NewBackup { bytes, blocks, created } =
        backup::create(home, &host.config()?, &Home::at(dir), &mut progress())?;
    for gap in &blocks.gaps {
        notice(&format!("warning: the node lacks the blocks {} to {}", gap.first, gap.last));
    }
    // A full or read-only disk is a reason for a backup, and must not fail it.
    if let Err(problem) = backup::record(home, created) {
        notice(&format!("warning: the metrics will not show this backup: {}", problem.detail));
    }
    Ok(BackupSummary { bytes, height: blocks.height, keys_left_out: lasting_keys(home) })
}
