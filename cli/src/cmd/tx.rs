//! `palisade tx …`: looks up transactions, signs unsigned ones, and simulates and sends signed ones.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Subcommand;
use palisade_api::id_prefix::IdRange;
use palisade_api::txs::{Transaction, TransactionStatus};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_keystore::file::read_user_file;
use palisade_protocol::limits::SIGNED_TX_BYTES_MAX;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::Tx;
use palisade_sdk::Client;

use super::stake_preview::ForceArgs;
use super::{Context, unsigned};
use crate::client::node_client::NodeClient;

#[derive(Subcommand, Debug)]
pub(crate) enum TxCommand {
    /// Show the status of a transaction, as the node reports it.
    Show {
        /// Id of the transaction; once it is included, its first 8 digits are enough.
        id: String,
        /// Wait until the transaction is included or can no longer be; the exit code tells whether
        /// it took effect. If it was sent from this user account and a node has lost it, it is
        /// resent.
        #[arg(long)]
        wait: bool,
    },
    /// Show a transaction that was written with --unsigned, and sign it. Needs no network.
    Sign(unsigned::SignArgs),
    /// Send a signed transaction.
    Send {
        /// File with the signed transaction, binary or hexadecimal, or with several on a line each.
        file: PathBuf,
        /// Wait until it is included; the exit code tells whether it took effect.
        #[arg(long)]
        wait: bool,
        /// Only check a single transaction against the current state, and do not send it.
        #[arg(long, conflicts_with_all = ["wait", "force"])]
        dry_run: bool,
        #[command(flatten)]
        force: ForceArgs,
    },
}

pub(crate) fn run(context: &Context, command: &TxCommand) -> Result<Exit> {
    match command {
        TxCommand::Sign(args) => return unsigned::sign(context, args),
        TxCommand::Show { id, wait: false } => {
            print_tx(context, &look_up(&context.node_client()?, id)?)
        }
        TxCommand::Show { id, wait: true } => {
            let node = context.node_client()?;
            check_id(id, ErrorCode::TxUnknown)?;
            print_tx(context, &node.client_with_journal(&node.chain()?)?.resume(id)?);
        }
        TxCommand::Send { file, dry_run: true, .. } => {
            let node = context.node_client()?;
            let bytes = read_tx(file)?;
            let simulation = node.client(&node.chain()?).simulate(&bytes)?;
            context
                .output
                .document(&simulation, || format!("{} would be admitted now", simulation.id));
        }
        TxCommand::Send { file, wait, force, dry_run: false } => {
            let node = context.node_client()?;
            let txs = split_lines(file).map_or_else(|| read_tx(file).map(|tx| vec![tx]), Ok)?;
            for signed in txs.iter().filter_map(|bytes| Signed::<Tx>::from_bytes(bytes).ok()) {
                let Tx { signer, body, .. } = signed.message;
                force.check_signed(context, &node, signer.address(), &body)?;
            }
            send(context, &node.client(&node.chain()?), &txs, *wait)?;
        }
    }
    Ok(Exit::Ok)
}

/// The transactions of a file with several lines of hexadecimal digits; `None` for any other file.
fn split_lines(path: &Path) -> Option<Vec<Vec<u8>>> {
    let bytes = read_user_file(path, 2 * SIGNED_TX_BYTES_MAX as u64, ErrorCode::TxTooLong).ok()?;
    let lines = std::str::from_utf8(&bytes).ok()?.split_whitespace();
    let txs: Vec<Vec<u8>> = lines.map(|line| hex::decode(line).ok()).collect::<Option<_>>()?;
    (txs.len() > 1).then_some(txs)
}

/// Sends transactions in order, and prints the last one.
fn send(context: &Context, client: &Client, txs: &[Vec<u8>], wait: bool) -> Result<()> {
    for (index, bytes) in txs.iter().enumerate() {
        let sent = client.send_signed(bytes)?;
        let id = sent.id;
        let is_last = index + 1 == txs.len();
        if is_last && !wait {
            context
                .output
                .document(&sent, || format!("{id} accepted\nnext: palisade tx show {id} --wait"));
            continue;
        }
        context.output.progress(&format!("transaction {id}"));
        let included = wait.then(|| client.wait_for_signed(bytes)).transpose()?;
        if let Some(included) = included.filter(|_| is_last) {
            print_tx(context, &included);
        }
    }
    Ok(())
}

/// Looks up a transaction by its id or a prefix of it. One that the node does not know is an error.
fn look_up(node: &NodeClient, id: &str) -> Result<Transaction, Problem> {
    let found = node.transport.tx_with_job(id)?;
    if found.status != TransactionStatus::Unknown {
        return Ok(found);
    }
    Err(match node.chain().and_then(|chain| node.client_with_journal(&chain)) {
        Ok(client) => client.unknown_tx_error(&found),
        Err(_) => palisade_sdk::unknown_tx(&found),
    })
}

fn print_tx(context: &Context, tx: &Transaction) {
    context.output.document(tx, || format_tx(tx));
}

/// Formats the status of a transaction as text. If the transaction has submitted a job, a second
/// line suggests `palisade job watch`.
fn format_tx(tx: &Transaction) -> String {
    let status = format!("{} {}", tx.id, tx.status);
    let Some(height) = tx.height else {
        return status;
    };
    let next = tx.job.map(|job| format!("\nnext: palisade job watch {job}"));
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
    let bytes = read_signed_message(path, SIGNED_TX_BYTES_MAX, ErrorCode::TxTooLong)?;
    if serde_json::from_slice::<unsigned::UnsignedFile>(&bytes).is_ok() {
        let problem = Problem::new(ErrorCode::TxMalformed, "it is not signed yet");
        return Err(problem.hint(format!("palisade tx sign {} --to FILE", path.display())).into());
    }
    Ok(bytes)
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
    use palisade_api::txs::TransactionSchema;
    use palisade_protocol::digest::{JobId, TxId};
    use palisade_protocol::units::Height;

    use super::*;

    #[test]
    fn after_an_included_job_the_next_command_is_named() {
        let id = TxId::ZERO;
        let job = JobId::ZERO;
        let next = format!("included at height 7\nnext: palisade job watch {job}");
        for (status, height, job, expected) in [
            (TransactionStatus::Included, Some(Height(7)), Some(job), next.as_str()),
            (TransactionStatus::Included, Some(Height(7)), None, "included at height 7"),
            (TransactionStatus::Pending, None, Some(job), "pending"),
        ] {
            let schema = TransactionSchema;
            let index = None;
            let result = None;
            let tx = Transaction { schema, id, status, height, index, result, job, covers: None };
            assert_eq!(format_tx(&tx), format!("{id} {expected}"));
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
