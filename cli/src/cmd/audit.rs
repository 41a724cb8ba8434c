//! `palisade audit verify`: checks the hash chain and the signed checkpoints of a node's audit log.
//!
//! The checks are in `storage::audit::verify`. This file finds the log and the key that must have
//! signed the checkpoints, and prints the verdict.

use std::path::{Path, PathBuf};

use anyhow::Result;
use api::{ErrorCode, Exit, Problem, refuse};
use clap::Subcommand;
use keystore::{KeyRole, file};
use protocol::digest::ChainId;
use protocol::keys::PublicKey;
use serde::Serialize;
use storage::audit::checkpoint::LogIdentity;
use storage::audit::verify::{AuditVerdict, verify_dir};

use super::Context;

/// Number of attempts to verify the log. While a node is writing, its log can briefly end with an
/// incomplete record.
const ATTEMPTS: u32 = 5;
const RETRY_INTERVAL: std::time::Duration = std::time::Duration::from_millis(100);
/// Maximum size of a segment file that is searched for the signer. A node writes far smaller ones.
const SEGMENT_BYTES_MAX: u64 = 64 << 20;

#[derive(Subcommand, Debug)]
pub(crate) enum AuditCommand {
    /// Check every record, checkpoint and signature; files are only read.
    Verify {
        /// Directory of the audit log, or of a copy; by default the log in the home directory.
        dir: Option<PathBuf>,
        /// Peer key that must have signed the checkpoints. By default it is taken from the home
        /// directory that contains the log, else from --home, else from the log itself.
        #[arg(long, value_name = "HEX")]
        signer: Option<PublicKey>,
    },
}

/// The expected signer of the checkpoints.
struct ExpectedSigner {
    key: PublicKey,
    /// Where the key was found.
    from: &'static str,
}

#[derive(Serialize)]
struct Verification {
    schema: &'static str,
    ok: bool,
    records: u64,
    first_bad: Option<u64>,
    cause: Option<&'static str>,
    signer: String,
    signer_from: &'static str,
    anchors: Anchors,
}

#[derive(Serialize)]
struct Anchors {
    checked: usize,
    missing: usize,
}

pub(crate) fn run(context: &Context, command: &AuditCommand) -> Result<Exit> {
    let AuditCommand::Verify { dir, signer } = command;
    let chain = crate::client::discovery::local_chain(&context.global, &context.home)?;
    let dir = dir.clone().unwrap_or_else(|| context.home.data_dir().join(storage::paths::AUDIT));
    let signer = find_signer(context, &dir, chain.id, *signer)?;
    let verdict = verify_with_retries(&dir, &LogIdentity { chain: chain.id, signer: signer.key })?;
    let (first_bad, cause) = match verdict.fault {
        Some((index, cause)) => (Some(index), Some(cause.name())),
        None => (None, None),
    };
    let document = Verification {
        schema: "palisade.audit-verify/1",
        ok: verdict.ok(),
        records: verdict.records,
        first_bad,
        cause,
        signer: signer.key.to_string(),
        signer_from: signer.from,
        anchors: Anchors { checked: verdict.anchors_checked, missing: verdict.anchors_missing },
    };
    context.output.document(&document, || match (first_bad, cause) {
        (Some(index), Some(cause)) => format!("BROKEN at record {index}: {cause}"),
        _ => format!(
            "ok: {} records, {} checkpoints, signer from the {}",
            verdict.records,
            verdict.checkpoints.len(),
            signer.from
        ),
    });
    Ok(match (first_bad, cause) {
        (Some(index), Some(cause)) => {
            let detail = format!("{}: record {index}: {cause}", dir.display());
            context.output.problem(&Problem::new(ErrorCode::AuditBroken, detail))
        }
        _ => Exit::Ok,
    })
}

/// Verifies the log, up to `ATTEMPTS` times while it appears broken. The log is not compared with
/// its anchors (the checkpoint hashes that the node has published on the chain). So a log that was
/// cut off at a record boundary passes, as does one that the holder of the peer key has rewritten,
/// and both `anchors` counts in the JSON output are always 0.
fn verify_with_retries(dir: &Path, identity: &LogIdentity) -> Result<AuditVerdict, Problem> {
    let anchors = [];
    let verify = || {
        verify_dir(dir, identity, &anchors)
            .map_err(|error| Problem::new(ErrorCode::AuditMissing, error))
    };
    for _ in 1..ATTEMPTS {
        let verdict = verify()?;
        if verdict.ok() {
            return Ok(verdict);
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
    verify()
}

/// Determines the expected signer. In order of preference, it is the key of `--signer`, the peer
/// key of the home directory that contains the log, that of `--home`, or the key named in the log.
fn find_signer(
    context: &Context,
    dir: &Path,
    chain: ChainId,
    signer_option: Option<PublicKey>,
) -> Result<ExpectedSigner> {
    if let Some(key) = signer_option {
        return Ok(ExpectedSigner { key, from: "argument" });
    }
    // The log of a node is in `HOME/data/audit`, and its keys are in `HOME/keys`.
    let log_home_keys = dir.parent().and_then(Path::parent).map(|home| home.join("keys"));
    for (keys, from) in [(log_home_keys, "log's home"), (Some(context.home.keys_dir()), "home")] {
        let Some(keys) = keys.filter(|keys| keys.is_dir()) else {
            continue;
        };
        let files = file::list(&keys)?;
        if let Some(peer) = files.iter().find(|key| key.label.role == KeyRole::Peer) {
            return Ok(ExpectedSigner { key: peer.public()?, from });
        }
    }
    match signer_in_log(dir, chain)? {
        Some(key) => Ok(ExpectedSigner { key, from: "log itself" }),
        None => refuse!(
            ErrorCode::AuditMissing,
            "{}: no checkpoint names its signer; pass --signer if the log has no checkpoint yet",
            dir.display()
        ),
    }
}

/// Reads the key from the first line of a checkpoint, `palisade/audit/<chain>/<hex key>`. Verifying
/// against this key proves only that the same key signed all checkpoints, not whose key it is.
fn signer_in_log(dir: &Path, chain: ChainId) -> Result<Option<PublicKey>> {
    let origin = format!("palisade/audit/{chain}/");
    let unreadable = |error: std::io::Error| {
        Problem::new(ErrorCode::AuditMissing, format!("{}: {error}", dir.display()))
    };
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(unreadable)? {
        paths.push(entry.map_err(unreadable)?.path());
    }
    paths.sort();
    for path in paths.iter().filter(|path| path.is_file()) {
        let bytes = file::read_user_file(path, SEGMENT_BYTES_MAX, ErrorCode::AuditBroken)?;
        let mut windows = bytes.windows(origin.len()).enumerate();
        let Some((start, _)) = windows.find(|(_, window)| *window == origin.as_bytes()) else {
            continue;
        };
        let start = start + origin.len();
        let key = bytes.get(start..start + 2 * PublicKey::LEN);
        if let Some(key) = key.and_then(|key| std::str::from_utf8(key).ok()?.parse().ok()) {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_with_an_oversized_segment_is_broken() {
        let dir = tempfile::tempdir().unwrap();
        let segment = std::fs::File::create(dir.path().join("segment")).unwrap();
        segment.set_len(SEGMENT_BYTES_MAX + 1).unwrap();
        let error = signer_in_log(dir.path(), ChainId::ZERO).unwrap_err();
        assert_eq!(node::problem::from_error(&error).code, ErrorCode::AuditBroken);
    }
}
