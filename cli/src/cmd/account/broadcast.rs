//! `palisade account broadcast`: sends or simulates transactions that were signed elsewhere.

use std::path::{Path, PathBuf};

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_keystore::file::read_user_file;
use palisade_protocol::limits::SIGNED_TX_BYTES_MAX;
use palisade_protocol::signed::Signed;
use palisade_protocol::tx::Tx;
use palisade_sdk::Client;

use crate::context::Context;
use crate::transactions::included::print_tx;
use crate::transactions::stake_preview::ForceArgs;
use crate::transactions::unsigned;

#[derive(clap::Args, Debug)]
pub(crate) struct BroadcastArgs {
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
}

pub(super) fn run(context: &Context, args: &BroadcastArgs) -> Result<Exit> {
    let node = context.node_client()?;
    let file = &args.file;
    if args.dry_run {
        let bytes = read_tx(file)?;
        let simulation = node.client(&node.chain()?).simulate(&bytes)?;
        context.output.document(&simulation, || format!("{} would be admitted now", simulation.id));
        return Ok(Exit::Ok);
    }
    let txs = split_lines(file).map_or_else(|| read_tx(file).map(|tx| vec![tx]), Ok)?;
    for signed in txs.iter().filter_map(|bytes| Signed::<Tx>::from_bytes(bytes).ok()) {
        let Tx { signer, body, .. } = signed.message;
        args.force.check_signed(context, &node, signer.address(), &body)?;
    }
    send(context, &node.client(&node.chain()?), &txs, args)?;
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
fn send(context: &Context, client: &Client, txs: &[Vec<u8>], args: &BroadcastArgs) -> Result<()> {
    for (index, bytes) in txs.iter().enumerate() {
        let sent = client.send_signed(bytes)?;
        let id = sent.id;
        let is_last = index + 1 == txs.len();
        if is_last && !args.wait {
            context.output.document(&sent, || {
                format!("{id} accepted\nnext: palisade chain show {id} --wait")
            });
            continue;
        }
        context.output.progress(&format!("transaction {id}"));
        let included = args.wait.then(|| client.wait_for_signed(bytes)).transpose()?;
        if let Some(included) = included.filter(|_| is_last) {
            print_tx(context, &included);
        }
    }
    Ok(())
}

/// Reads a transaction from a binary or hexadecimal file. Its length is checked here so that every oversized
/// file gets the same error; the node's error would depend on the size.
fn read_tx(path: &Path) -> Result<Vec<u8>> {
    let too_long = || {
        let path = path.display();
        let text = format!("{path} holds more than the {SIGNED_TX_BYTES_MAX} bytes allowed");
        Problem::new(ErrorCode::TxTooLong, text)
    };
    // Two hexadecimal digits for each byte, and a line break.
    let file_bytes_max = 2 * SIGNED_TX_BYTES_MAX as u64 + 2;
    let bytes = read_user_file(path, file_bytes_max, ErrorCode::TxTooLong).map_err(|problem| {
        if problem.code == ErrorCode::TxTooLong { too_long() } else { problem }
    })?;
    let decoded = std::str::from_utf8(&bytes).ok().and_then(|text| hex::decode(text.trim()).ok());
    let bytes = decoded.unwrap_or(bytes);
    if bytes.len() > SIGNED_TX_BYTES_MAX {
        return Err(too_long().into());
    }
    if serde_json::from_slice::<unsigned::UnsignedFile>(&bytes).is_ok() {
        let problem = Problem::new(ErrorCode::TxMalformed, "it is not signed yet");
        let hint = format!("palisade account sign {} --to FILE", path.display());
        return Err(problem.hint(hint).into());
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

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
