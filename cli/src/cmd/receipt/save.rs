//! Downloads the receipt and the result of a job and writes them to files, for the commands
//! `palisade receipt` and `palisade job watch`. [`crate::receipt`] describes the format.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use api::{ErrorCode, Problem};
use node::clock;
use serde_json::Value;

use super::super::Context;
use super::super::job::is_ended;
use super::{load_chain, read_file};
use crate::client::node_client::NodeClient;
use crate::client::{is_withheld, text};
use crate::receipt::{Receipt, verify as verify_receipt};

/// Maximum wait for the block after a job's end, which the receipt needs.
const NEXT_BLOCK_TIMEOUT: Duration = Duration::from_secs(15);
/// Interval between requests for the receipt.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Paths of a saved receipt and, if it was available, of the job's result.
pub(crate) struct SavedReceipt {
    pub(crate) receipt: PathBuf,
    pub(crate) result: Option<PathBuf>,
}

impl SavedReceipt {
    /// The command that verifies the saved files.
    pub(crate) fn verify_command(&self) -> String {
        let result = self
            .result
            .as_ref()
            .map_or_else(String::new, |path| format!(" --result {}", path.display()));
        format!("palisade verify receipt {}{result}", self.receipt.display())
    }
}

/// Writes a job's receipt to `receipt_path` and its result to `result_path`, by default to
/// `<stem>-result.bin` next to the receipt. Jobs without a result have a receipt, too.
///
/// # Errors
/// If the job has not ended, a file cannot be written, or `result_path` is set but the result is
/// not available.
pub(crate) fn save(
    node: &NodeClient,
    job: &str,
    receipt_path: &Path,
    result_path: Option<&Path>,
) -> Result<SavedReceipt> {
    let bytes = fetch_receipt(node, job)?;
    Receipt::parse(&bytes)?;
    let parent = receipt_path.parent();
    if let Some(dir) = parent.filter(|dir| !dir.as_os_str().is_empty()) {
        std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    }
    std::fs::write(receipt_path, &bytes)
        .with_context(|| format!("cannot write {}", receipt_path.display()))?;
    let default_path = || {
        let stem = receipt_path.file_stem().unwrap_or_default();
        receipt_path.with_file_name(format!("{}-result.bin", stem.to_string_lossy()))
    };
    let blob = fetch_result(node, job, result_path.is_some())?;
    let mut saved = SavedReceipt { receipt: receipt_path.to_owned(), result: None };
    if let Some(blob) = blob {
        let path = result_path.map_or_else(default_path, Path::to_owned);
        std::fs::write(&path, blob).with_context(|| format!("cannot write {}", path.display()))?;
        saved.result = Some(path);
    }
    Ok(saved)
}

/// Fetches a job as JSON. Returns `Value::Null` if the chain has deleted the job's record; its
/// receipt can still be available then.
fn job_document(node: &NodeClient, job: &str) -> Result<Value> {
    let found = node.api.get_optional(&format!("/v1/jobs/{job}"))?;
    Ok(found.unwrap_or_default())
}

/// Downloads the result of a job. If there is none or this client has no access to it, returns
/// `None`, or an error if the result is `required`.
fn fetch_result(node: &NodeClient, job: &str, required: bool) -> Result<Option<Vec<u8>>> {
    let path = format!("/v1/jobs/{job}/output");
    let document = job_document(node, job)?;
    match node.request_as_job_party(&document, |api| api.get_bytes(&path)) {
        Ok(blob) => Ok(Some(blob)),
        Err(error) if !required && is_withheld(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Downloads a receipt, retrying for up to [`NEXT_BLOCK_TIMEOUT`] if the job has just ended. The
/// node responds `receipt.not_ended` until it has the next block, whose header contains the state
/// root that proves the result.
fn fetch_receipt(node: &NodeClient, job: &str) -> Result<Vec<u8>> {
    let deadline = clock::instant() + NEXT_BLOCK_TIMEOUT;
    loop {
        let error = match node.api.get_bytes(&format!("/v1/jobs/{job}/receipt")) {
            Ok(bytes) => return Ok(bytes),
            Err(error) => error,
        };
        let has_ended = is_ended(text(&job_document(node, job)?, "state"));
        if !has_ended || !is_not_ended_error(&error) || clock::instant() >= deadline {
            return Err(error);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn is_not_ended_error(error: &anyhow::Error) -> bool {
    let problem = error.downcast_ref::<Problem>();
    problem.is_some_and(|problem| problem.code == ErrorCode::ReceiptNotEnded)
}

/// Verifies saved files offline against the genesis of the home or testnet.
///
/// # Errors
/// If there is no genesis or a file cannot be read.
pub(crate) fn verify_saved(context: &Context, saved: &SavedReceipt) -> Result<bool> {
    let chain = load_chain(context, None)?;
    let receipt = Receipt::parse(&read_file(&saved.receipt)?)?;
    let blob = saved.result.as_deref().map(read_file).transpose()?;
    Ok(verify_receipt(&receipt, &chain.genesis, blob.as_deref()).ok())
}
