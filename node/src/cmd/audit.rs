//! `palisade audit verify`: checks the hash chain and the signed checkpoints of an audit log.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Subcommand;
use protocol::digest::ChainId;
use protocol::keys::PublicKey;
use serde_json::json;
use storage::audit::checkpoint::LogIdentity;
use storage::audit::verify::{AuditVerdict, verify_dir};

use super::Context;
use crate::exit::Exit;
use crate::keys::{KeyRole, file};
use crate::problem::{Problem, refuse};

/// Number of attempts to verify the log. While a node is writing, its log can briefly end with an incomplete
/// record.
const ATTEMPTS: u32 = 5;
const RETRY_INTERVAL: std::time::Duration = std::time::Duration::from_millis(100);
/// Larger files are not read; a node starts a new segment of the log after 16 MiB.
const SEGMENT_BYTES_MAX: u64 = 64 << 20;

#[derive(Subcommand, Debug)]
pub(crate) enum AuditCommand {
    /// Check every record, checkpoint and signature; files are only read.
    Verify {
        /// A directory with the log, such as a copy; the home's own by default.
        dir: Option<PathBuf>,
        /// Peer key that must have signed the checkpoints. By default it is taken from the home of
        /// the log, else from --home, else from the log itself.
        #[arg(long, value_name = "HEX")]
        signer: Option<PublicKey>,
    },
}

/// The expected signer of the checkpoints.
struct CheckpointSigner {
    key: PublicKey,
    /// Where the key was found.
    from: &'static str,
}

pub(crate) fn run(context: &Context, command: &AuditCommand) -> Result<Exit> {
    let AuditCommand::Verify { dir, signer } = command;
    let chain = crate::client::discovery::local_chain(&context.global, &context.home)?;
    let own = context.home.data_dir().join(storage::paths::AUDIT);
    let dir = dir.clone().unwrap_or(own);
    let signer = find_signer(context, &dir, chain.id, *signer)?;
    let verdict = verify_with_retries(
        &dir,
        &LogIdentity {
            chain: chain.id,
            signer: signer.key,
        },
    )?;
    let (first_bad, cause) = match verdict.fault {
        Some((index, cause)) => (Some(index), Some(cause.name())),
        None => (None, None),
    };
    let document = json!({
        "schema": "palisade.audit-verify/1", "ok": verdict.ok(), "records": verdict.records,
        "first_bad": first_bad, "cause": cause, "signer": signer.key.to_string(),
        "signer_from": signer.from,
        "anchors": {"checked": verdict.anchors_checked, "missing": verdict.anchors_missing},
    });
    context
        .output
        .document(&document, || match (first_bad, cause) {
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
            context
                .output
                .problem(&Problem::new("audit.broken", detail))
        }
        _ => Exit::Ok,
    })
}

/// Verifies the log alone, without its anchors: hashes of checkpoints that transactions carry on the chain.
fn verify_with_retries(dir: &Path, identity: &LogIdentity) -> Result<AuditVerdict, Problem> {
    let anchors = [];
    let verify = || {
        verify_dir(dir, identity, &anchors).map_err(|error| Problem::new("audit.missing", error))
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

fn find_signer(
    context: &Context,
    dir: &Path,
    chain: ChainId,
    given: Option<PublicKey>,
) -> Result<CheckpointSigner> {
    if let Some(key) = given {
        return Ok(CheckpointSigner {
            key,
            from: "argument",
        });
    }
    let log_home_keys = dir
        .parent()
        .and_then(Path::parent)
        .map(|home| home.join("keys"));
    for (keys, from) in [
        (log_home_keys, "log's home"),
        (Some(context.home.keys_dir()), "home"),
    ] {
        let Some(keys) = keys.filter(|keys| keys.is_dir()) else {
            continue;
        };
        let found = file::list(&keys)?;
        if let Some(peer) = found.iter().find(|found| found.label.role == KeyRole::Peer) {
            return Ok(CheckpointSigner {
                key: peer.public()?,
                from,
            });
        }
    }
    match signer_in_log(dir, chain)? {
        Some(key) => Ok(CheckpointSigner {
            key,
            from: "log itself",
        }),
        None => refuse!(
            "audit.missing",
            "{}: no checkpoint names its signer; give --signer if the log is too young to have one",
            dir.display()
        ),
    }
}

/// The key in the first line of a checkpoint, `palisade/audit/<chain>/<key>`. It proves only that one
/// key signed all checkpoints.
fn signer_in_log(dir: &Path, chain: ChainId) -> Result<Option<PublicKey>> {
    let origin = format!("palisade/audit/{chain}/");
    let unreadable = |error: std::io::Error| {
        Problem::new("audit.missing", format!("{}: {error}", dir.display()))
    };
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(unreadable)? {
        paths.push(entry.map_err(unreadable)?.path());
    }
    paths.sort();
    for path in paths.iter().filter(|path| path.is_file()) {
        let bytes = file::read_user_file(path, SEGMENT_BYTES_MAX, "audit.broken")?;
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
        assert_eq!(crate::problem::from_error(&error).code, "audit.broken");
    }
}
