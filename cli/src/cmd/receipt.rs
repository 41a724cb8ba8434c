//! `palisade receipt fetch` downloads the receipt of a job; `palisade verify receipt` checks it
//! offline.
//!
//! A receipt is a self-contained proof of a job's result and price. The SDK verifies it.
//! The result file holds all output tensors of the job in one blob; the
//! receipt proves its root hash.

mod save;

use std::path::{Path, PathBuf};

use anyhow::Result;
use api::receipt::{RECEIPT_BYTES_MAX, Receipt};
use api::{ErrorCode, Exit, Problem, refuse};
use clap::Subcommand;
use keystore::file::read_user_file;
use node::home::Chain;
use palisade_sdk::{
    CheckResult, Demand, LICENCE_UNKNOWN, Model, ReceiptChecks, VerifiedReceipt, is_withheld,
};
use protocol::digest::{Digest, JobId};
use serde::Serialize;

use super::Context;
use super::job::{JobArg, inputs};
use crate::client::discovery::local_chain;

pub(crate) use save::save;

#[derive(Subcommand, Debug)]
pub(crate) enum ReceiptCommand {
    /// Download and verify the receipt of a job and its result.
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
    Receipt(VerifyArgs),
}

#[derive(clap::Args, Debug)]
pub(crate) struct VerifyArgs {
    /// Receipt file to verify.
    file: PathBuf,
    /// Genesis file of the chain; the home's or the testnet's by default.
    #[arg(long, value_name = "FILE")]
    genesis: Option<PathBuf>,
    /// File with the result that the receipt should prove.
    #[arg(long, value_name = "FILE")]
    result: Option<PathBuf>,
    /// Id of the job that the receipt must be for.
    #[arg(long, value_name = "ID")]
    job: Option<JobId>,
    /// Model that the job must have run: its root, or an .onnx file with the name that it was
    /// submitted under.
    #[arg(long, value_name = "ROOT|FILE")]
    model: Option<String>,
    /// Name that the file of --model was uploaded with; the file name by default.
    #[arg(long, requires = "model")]
    name: Option<String>,
    /// Licence that the file of --model was uploaded with.
    #[arg(long, default_value = LICENCE_UNKNOWN)]
    licence: String,
    /// Input that the job must have had: its root, or, if --model is a file, the .npy files as for
    /// `job submit`.
    #[arg(long, value_name = "ROOT|[NAME=]FILE")]
    input: Vec<String>,
}

/// The output of `receipt fetch`.
#[derive(Serialize)]
struct FetchDocument {
    schema: &'static str,
    job: String,
    file: String,
    result: Option<String>,
}

/// Runs `palisade receipt fetch`. Jobs without a result have a receipt too, and the receipt is
/// public even if the result is not. So the result is required only if `--result` is given.
pub(crate) fn run(context: &Context, command: &ReceiptCommand) -> Result<Exit> {
    let ReceiptCommand::Fetch { job, to, result: result_path } = command;
    let node = context.node_client()?;
    let job = job.full_id(&node.transport)?;
    let chain = node.chain()?;
    let client = node.client(&chain);
    let receipt = client.receipt(&job)?;
    let result = match client.result(&receipt, node.job_party(&chain, &receipt)?.as_ref()) {
        Err(problem)
            if result_path.is_none() && (is_withheld(&problem) || !receipt.has_outputs()) =>
        {
            None
        }
        result => Some(result?),
    };
    let saved = save(&receipt, result.as_ref(), to, result_path.as_deref())?;
    let document = FetchDocument {
        schema: "palisade.receipt-fetch/1",
        job: job.to_string(),
        file: to.display().to_string(),
        result: saved.result.as_ref().map(|path| path.display().to_string()),
    };
    context
        .output
        .document(&document, || format!("{}\nnext: {}", to.display(), saved.verify_command()));
    Ok(Exit::Ok)
}

/// The output of `verify receipt`.
#[derive(Default, Serialize)]
struct Verdict<'a> {
    schema: &'static str,
    ok: bool,
    /// The first check that failed, and why.
    cause: Option<&'static str>,
    detail: Option<&'a str>,
    /// Absent if the file is malformed.
    #[serde(flatten)]
    checks: Option<Checks>,
}

/// Which checks passed, and what the receipt proves if all did.
#[derive(Serialize)]
struct Checks {
    trust: bool,
    certificate: bool,
    inclusion: bool,
    signatures: bool,
    result: Option<bool>,
    job: Option<String>,
    model: Option<String>,
    input: Option<String>,
    state: Option<&'static str>,
    outcome: Option<&'static str>,
    result_root: Option<String>,
    paid: Option<String>,
}

const VERDICT_SCHEMA: &str = "palisade.verify-receipt/1";

/// Runs `palisade verify receipt`. A verdict is printed even for an invalid or malformed receipt.
pub(crate) fn verify(context: &Context, command: &VerifyCommand) -> Result<Exit> {
    let VerifyCommand::Receipt(args) = command;
    let chain = match &args.genesis {
        Some(path) => Chain::from_user_file(path)?,
        None => local_chain(&context.global, &context.home)?,
    };
    let receipt = match read_file(&args.file).and_then(|bytes| Receipt::parse(&bytes)) {
        Ok(receipt) => receipt,
        Err(problem) if problem.code == ErrorCode::ReceiptMalformed => {
            let (cause, detail) = (Some("malformed"), Some(problem.detail.as_str()));
            let verdict = Verdict { schema: VERDICT_SCHEMA, cause, detail, ..Verdict::default() };
            context.output.document(&verdict, || format!("false: malformed: {}", problem.detail));
            return Err(problem.into());
        }
        Err(problem) => return Err(problem.into()),
    };
    let blob = args.result.as_deref().map(read_file).transpose()?;
    let (model, input) = demanded_roots(args)?;
    let demand = Demand { job: args.job, model, input, result: blob.as_deref() };
    let checks = ReceiptChecks::of(&receipt, &chain.genesis, &demand);
    context.output.document(&verdict(&checks), || match checks.verified() {
        Ok(receipt) => format_proven(receipt),
        Err(problem) => format!("false: {}", problem.detail),
    });
    checks.verified()?;
    Ok(Exit::Ok)
}

/// The roots of `--model` and `--input`.
fn demanded_roots(args: &VerifyArgs) -> Result<(Option<Digest>, Option<Digest>)> {
    let model_root = args.model.as_ref().and_then(|text| text.parse().ok());
    let file = args.model.as_ref().filter(|_| model_root.is_none());
    let read = |file| Model::read_as(Path::new(file), args.name.as_deref(), &args.licence);
    let model = file.map(read).transpose()?;
    let input_root = match (&args.input[..], &model) {
        ([], _) => None,
        ([only], _) if only.parse::<Digest>().is_ok() => only.parse().ok(),
        (files, Some(model)) => Some(inputs::read(&model.manifest, files)?.root()),
        (_, None) => {
            refuse!(ErrorCode::Usage, "--input FILE needs --model FILE, which names the inputs")
        }
    };
    Ok((model_root.or(model.map(|model| model.root())), input_root))
}

/// Reads a receipt or result of limited size.
fn read_file(path: &Path) -> Result<Vec<u8>, Problem> {
    read_user_file(path, RECEIPT_BYTES_MAX, ErrorCode::ReceiptMalformed)
}

fn verdict(checks: &ReceiptChecks) -> Verdict<'_> {
    let (cause, detail) = checks.first_failed().unzip();
    let proven = checks.verified().ok();
    let answer = proven.and_then(|receipt| receipt.record().answer);
    let checks = Checks {
        trust: checks.trust.is_ok(),
        certificate: checks.certificate.is_ok(),
        inclusion: checks.inclusion.is_ok(),
        signatures: checks.signatures.is_ok(),
        result: checks.result.as_ref().map(CheckResult::is_ok),
        job: proven.map(|receipt| receipt.job().to_string()),
        model: proven.map(|receipt| receipt.spec().model_root().to_string()),
        input: proven.map(|receipt| receipt.spec().input_root().to_string()),
        state: proven.map(|receipt| receipt.record().phase.name()),
        outcome: answer.map(|answer| answer.outcome.name()),
        result_root: answer.map(|answer| answer.result_root.to_string()),
        paid: proven.map(|receipt| receipt.record().amounts.paid.to_string()),
    };
    Verdict { schema: VERDICT_SCHEMA, ok: proven.is_some(), cause, detail, checks: Some(checks) }
}

fn format_proven(receipt: &VerifiedReceipt) -> String {
    format!(
        "true: all checks of the receipt passed; job state: {}\njob    {}\nmodel  {}\ninput  {}",
        receipt.record().phase.name(),
        receipt.job(),
        receipt.spec().model_root(),
        receipt.spec().input_root()
    )
}
