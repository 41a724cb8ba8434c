//! `palisade tx …`: looks up transactions, and simulates and sends signed ones.

use std::path::{Path, PathBuf};

use anyhow::Result;
use api::id_prefix::IdRange;
use api::{ErrorCode, Exit, Problem, refuse};
use clap::Subcommand;
use keystore::file::read_user_file;
use node::home::Chain;
use protocol::digest::{JobId, TxId};
use protocol::limits::SIGNED_TX_BYTES_MAX;
use serde_json::Value;

use super::Context;
use crate::client::node_client::NodeClient;
use crate::client::text;

#[derive(Subcommand, Debug)]
pub(crate) enum TxCommand {
    /// Show the status of a transaction.
    Show {
        /// Id of the transaction; once it is included, its first 8 digits are enough.
        id: String,
        /// Wait until the transaction is included or can no longer be; the exit code tells whether
        /// it took effect. If it was sent from this user account and a node has lost it, it is
        /// resent.
        #[arg(long)]
        wait: bool,
    },
    /// Check a signed transaction against the current state without sending it.
    Simulate {
        /// File with the signed transaction, binary or hexadecimal.
        file: PathBuf,
    },
    /// Send a signed transaction.
    Send {
        /// File with the signed transaction, binary or hexadecimal.
        file: PathBuf,
    },
}

pub(crate) fn run(context: &Context, command: &TxCommand) -> Result<Exit> {
    let node = context.node_client()?;
    let (document, text_output) = match command {
        TxCommand::Show { id, wait } => {
            let path = format!("/v1/tx/{}", check_id(id, ErrorCode::TxUnknown)?);
            let found = match *wait {
                true => wait_for(&node, &node.chain()?, id)?,
                false => node.api.get(&path)?,
            };
            if text(&found, "status") == "unknown" {
                let id = id.parse().map_err(|_| Problem::new(ErrorCode::TxUnknown, id))?;
                return Err(node.unknown_tx_error(&id));
            }
            let text_output = format_tx(&found);
            (found, text_output)
        }
        TxCommand::Simulate { file } => {
            let response = node.api.post("/v1/tx/simulate", &read_tx(file)?)?;
            let text_output = format!("{} would be admitted now", text(&response, "id"));
            (response, text_output)
        }
        TxCommand::Send { file } => {
            let response = node.send_signed(&read_tx(file)?)?;
            let text_output = format!(
                "{id} accepted\nnext: palisade tx show {id} --wait",
                id = text(&response, "id")
            );
            (response, text_output)
        }
    };
    context.output.document(&document, || text_output);
    Ok(Exit::Ok)
}

/// Waits for the transaction with this id or id prefix, and fails unless it took effect. A node
/// finds only included transactions by a prefix.
pub(crate) fn wait_for(node: &NodeClient, chain: &Chain, prefix: &str) -> Result<Value> {
    if let Ok(id) = prefix.parse::<TxId>() {
        return node.resume(chain, &id);
    }
    let range = IdRange::parse(prefix, ErrorCode::TxUnknown)?;
    let found = node.api.get(&format!("/v1/tx/{prefix}"))?;
    match text(&found, "id").parse::<TxId>() {
        Ok(id) if range.contains(&id.0) => node.resume(chain, &id),
        _ => {
            refuse!(ErrorCode::TxUnknown, "the node returned a different transaction for {prefix}")
        }
    }
}

/// Formats the status of a transaction as text. If the transaction has submitted a job, a second
/// line suggests `palisade job watch`.
fn format_tx(tx: &Value) -> String {
    let status = format!("{} {}", text(tx, "id"), text(tx, "status"));
    let Some(height) = tx["height"].as_u64() else {
        return status;
    };
    let job = text(tx, "job").parse::<JobId>().ok();
    let next = job.map(|job| format!("\nnext: palisade job watch {job}"));
    format!("{status} at height {height}{}", next.unwrap_or_default())
}

/// Returns `id` if it is an id or an id prefix, and therefore safe to use in a URL path. Otherwise
/// fails with `error_code`.
pub(crate) fn check_id(id: &str, error_code: ErrorCode) -> Result<&str> {
    IdRange::parse(id, error_code)?;
    Ok(id)
}

/// Reads a transaction from a file. Its length is checked here so that every oversized file gets
/// the same error; the node's error would depend on the size.
fn read_tx(path: &Path) -> Result<Vec<u8>> {
    Ok(read_signed_message(path, SIGNED_TX_BYTES_MAX, ErrorCode::TxTooLong)?)
}

/// Reads an encoded signed message from a binary or hexadecimal file. Fails with `too_long_code` if
/// the message has more than `max` bytes.
pub(super) fn read_signed_message(
    path: &Path,
    max: usize,
    too_long_code: ErrorCode,
) -> Result<Vec<u8>, Problem> {
    let too_long_problem = || {
        let path = path.display();
        let text = format!("{path} holds more than the {max} bytes allowed");
        Problem::new(too_long_code, text)
    };
    // Two hexadecimal digits for each byte, and a line break.
    let file_bytes_max = u64::try_from(2 * max + 2).unwrap_or(u64::MAX);
    let bytes = read_user_file(path, file_bytes_max, too_long_code).map_err(|problem| {
        if problem.code == too_long_code { too_long_problem() } else { problem }
    })?;
    let decoded = std::str::from_utf8(&bytes).ok().and_then(|text| hex::decode(text.trim()).ok());
    let bytes = decoded.unwrap_or(bytes);
    if bytes.len() > max {
        return Err(too_long_problem());
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn after_an_included_job_the_next_command_is_named() {
        let job = JobId::ZERO.to_string();
        let next = format!("ab included at height 7\nnext: palisade job watch {job}");
        for (status, height, job, expected) in [
            ("included", Some(7), Some(job.as_str()), next.as_str()),
            ("included", Some(7), None, "ab included at height 7"),
            ("pending", None, Some(job.as_str()), "ab pending"),
        ] {
            let tx = json!({"id": "ab", "status": status, "height": height, "job": job});
            assert_eq!(format_tx(&tx), expected);
        }
    }

    #[test]
    fn the_error_for_long_files_does_not_depend_on_their_length() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tx");
        let parse = |bytes: Vec<u8>| {
            std::fs::write(&path, bytes).unwrap();
            read_tx(&path).map_err(|error| error.downcast::<Problem>().unwrap())
        };
        let longest = vec![1; SIGNED_TX_BYTES_MAX];
        let hex = |bytes: &[u8]| format!("{}\n", hex::encode(bytes)).into_bytes();
        assert_eq!(parse(longest.clone()).unwrap(), longest);
        assert_eq!(parse(hex(&longest)).unwrap(), longest);
        let longer = [longest, vec![1]].concat();
        let first = parse(longer.clone()).unwrap_err();
        assert_eq!((first.code, first.exit_code), (ErrorCode::TxTooLong, 5));
        for bytes in [hex(&longer), vec![1; 40_000], vec![1; 70_000]] {
            assert_eq!(parse(bytes).unwrap_err(), first);
        }
        std::fs::remove_file(&path).unwrap();
        let missing = read_tx(&path).unwrap_err().downcast::<Problem>().unwrap();
        assert_eq!(missing.code, ErrorCode::FileUnreadable);
    }
}
