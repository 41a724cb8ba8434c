//! `palisade receipt fetch` downloads the receipt of a job; `palisade verify receipt` checks it
//! offline.
//!
//! A receipt is a self-contained proof of a job's result and price. Its format and verification are
//! in `crate::receipt`. The result file holds all output tensors of the job in one blob; the
//! receipt proves its root hash.

mod save;

use std::path::{Path, PathBuf};

use anyhow::Result;
use api::{ErrorCode, Exit, Problem};
use clap::Subcommand;
use keystore::file::read_user_file;
use node::home::Chain;
use serde_json::json;

use super::Context;
use super::job::JobArg;
use crate::receipt::{RECEIPT_BYTES_MAX, Receipt, ReceiptChecks, verify as verify_receipt};

pub(crate) use save::{save, verify_saved};

#[derive(Subcommand, Debug)]
pub(crate) enum ReceiptCommand {
    /// Download the receipt of a job and its result.
    Fetch {
        #[command(flatten)]
        job: JobArg,
        /// File to write the receipt to.
        #[arg(long, visible_alias = "out", default_value = "receipt.json", value_name = "FILE")]
        to: PathBuf,
        /// File to write the result to; next to the receipt by default.
        #[arg(long, value_name = "FILE")]
        result: Option<PathBuf>,
    },
}

#[derive(Subcommand, Debug)]
pub(crate) enum VerifyCommand {
    /// Verify a receipt offline against the genesis of its chain.
    Receipt {
        /// Receipt file to verify.
        file: PathBuf,
        /// Genesis file of the chain; the home's or the testnet's by default.
        #[arg(long, value_name = "FILE")]
        genesis: Option<PathBuf>,
        /// File with the result that the receipt should prove.
        #[arg(long, value_name = "FILE")]
        result: Option<PathBuf>,
    },
}

pub(crate) fn run(context: &Context, command: &ReceiptCommand) -> Result<Exit> {
    let ReceiptCommand::Fetch { job, to, result } = command;
    let node = context.node_client()?;
    let job = job.full_id(&node)?;
    let saved = save(&node, &job, to, result.as_deref())?;
    let document = json!({
        "schema": "palisade.receipt-fetch/1", "job": job, "file": to.display().to_string(),
        "result": saved.result.as_ref().map(|path| path.display().to_string()),
    });
    context
        .output
        .document(&document, || format!("{}\nnext: {}", to.display(), saved.verify_command()));
    Ok(Exit::Ok)
}

/// Runs `palisade verify receipt`. A verdict is printed even for an invalid or malformed receipt.
pub(crate) fn verify(context: &Context, command: &VerifyCommand) -> Result<Exit> {
    let VerifyCommand::Receipt { file, genesis, result } = command;
    let chain = load_chain(context, genesis.as_deref())?;
    let bytes = match read_file(file) {
        Ok(bytes) => bytes,
        Err(problem) if problem.code == ErrorCode::ReceiptMalformed => {
            return report_malformed(context, &problem);
        }
        Err(problem) => return Err(problem.into()),
    };
    let blob = result.as_deref().map(read_file).transpose()?;
    let checks = match Receipt::parse(&bytes) {
        Ok(receipt) => verify_receipt(&receipt, &chain.genesis, blob.as_deref()),
        Err(problem) => return report_malformed(context, &problem),
    };
    print_checks(context, &checks);
    Ok(match checks.first_failed() {
        None => Exit::Ok,
        Some((check, reason)) => {
            let problem = Problem::new(ErrorCode::ReceiptFalse, format!("{check}: {reason}"));
            context.output.problem(&problem)
        }
    })
}

/// Loads the genesis file of `--genesis`, by default that of the home directory or the testnet.
fn load_chain(context: &Context, genesis: Option<&Path>) -> Result<Chain> {
    match genesis {
        Some(path) => Ok(Chain::from_user_file(path)?),
        None => crate::client::discovery::local_chain(&context.global, &context.home),
    }
}

/// Reads a receipt or result of limited size.
fn read_file(path: &Path) -> Result<Vec<u8>, Problem> {
    read_user_file(path, RECEIPT_BYTES_MAX, ErrorCode::ReceiptMalformed)
}

fn report_malformed(context: &Context, problem: &Problem) -> Result<Exit> {
    let document = json!({
        "schema": "palisade.verify-receipt/1", "ok": false, "cause": "malformed",
        "detail": problem.detail,
    });
    context.output.document(&document, || format!("false: malformed: {}", problem.detail));
    Ok(context.output.problem(problem))
}

fn print_checks(context: &Context, checks: &ReceiptChecks) {
    let failed = checks.first_failed();
    let document = json!({
        "schema": "palisade.verify-receipt/1", "ok": checks.ok(),
        "signatures": checks.signatures.is_ok(), "certificate": checks.certificate.is_ok(),
        "inclusion": checks.inclusion.is_ok(), "trust": checks.trust.is_ok(),
        "result": checks.result.as_ref().map(Result::is_ok),
        "cause": failed.map(|(check, _)| check), "detail": failed.map(|(_, reason)| reason),
        "state": checks.record.as_ref().map(|record| record.phase.name()),
        "outcome": checks.record.as_ref().and_then(|record| Some(record.answer?.outcome.name())),
        "result_root": checks.record.as_ref().and_then(|record| Some(record.answer?.result_root.to_string())),
        "paid": checks.record.as_ref().map(|record| record.amounts.paid.to_string()),
    });
    context.output.document(&document, || match failed {
        None => {
            let record = checks.record.as_ref();
            let state = record.map_or("", |record| record.phase.name());
            format!("true: all checks of the receipt passed; job state: {state}")
        }
        Some((check, reason)) => format!("false: {check}: {reason}"),
    });
}
