//! `palisade job watch` and `job submit --watch`: polls a node and prints the events of a job.
//! The events are the node's word. When the job has ended, its receipt and outputs are verified, and
//! only then is a summary printed or a file written.

use anyhow::Result;
use api::jobs::Job;
use api::{Exit, Problem};
use palisade_sdk::{EndedJob, JobResult, VerifiedReceipt, is_withheld};
use protocol::digest::JobId;
use serde::Serialize;
use signal_hook::consts::SIGINT;
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use super::SaveArgs;
use super::outputs::{self, OutputDocument};
use super::text::{UNPROVEN, format_event, format_job};
use crate::client::node_client::NodeClient;
use crate::cmd::{Context, receipt};

/// The output of `job watch`. The id also appears under the two keys of `job submit`.
#[derive(Serialize)]
struct WatchDocument<'a> {
    #[serde(flatten)]
    report: &'a Job,
    /// Replaces the member of `report`, because it is serialised later.
    schema: &'static str,
    job: String,
    job_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    outputs: Option<Vec<OutputDocument>>,
    receipt: Option<ReceiptDocument>,
}

#[derive(Serialize)]
struct ReceiptDocument {
    file: String,
    result: Option<String>,
    /// Always true, because no other receipt is saved.
    verified: bool,
}

/// Prints a job's events until it ends, then its verified result. The exit code is `JobFailed` if
/// the receipt proves that there are no outputs.
pub(super) fn run(
    context: &Context,
    node: &NodeClient,
    id: JobId,
    save: &SaveArgs,
) -> Result<Exit> {
    print_command_on_interrupt(context, id);
    let chain = node.chain()?;
    let client = node.client(&chain);
    let job = client.wait(&id, |event| context.output.event(event, &format_event(event)))?;
    if !job.receipt().has_outputs() {
        finish(context, &job, None, "", save)?;
        return Ok(Exit::JobFailed);
    }
    let reader = node.job_party(&chain, job.receipt())?;
    let record = job.receipt().record();
    let is_own_job =
        reader.as_ref().is_some_and(|key| [record.client, record.payer].contains(&key.address()));
    match client.result(job.receipt(), reader.as_ref()) {
        Ok(result) => finish(context, &job, Some(&result), "", save)?,
        Err(problem) if is_own_job => return Err(problem.into()),
        Err(problem) => finish(context, &job, None, &missing_outputs_note(problem, save)?, save)?,
    }
    Ok(Exit::Ok)
}

/// Makes Ctrl-C print the command that resumes watching the job, before it ends this process.
fn print_command_on_interrupt(context: &Context, id: JobId) {
    let output = context.output;
    let text = format!("\nnext: palisade job watch {id}");
    let Ok(mut signals) = Signals::new([SIGINT]) else {
        return;
    };
    std::thread::spawn(move || {
        if let Some(signal) = signals.forever().next() {
            output.progress(&text);
            drop(emulate_default_handler(signal));
        }
    });
}

/// Saves the outputs and the receipt of an ended job, and prints its summary with `note`.
fn finish(
    context: &Context,
    job: &EndedJob,
    result: Option<&JobResult>,
    note: &str,
    save: &SaveArgs,
) -> Result<()> {
    let outputs = result.map(|result| write_outputs(result, save)).transpose()?.unwrap_or_default();
    let (receipt, receipt_lines) = save_receipt(job.receipt(), result, save);
    let id = job.receipt().job().to_string();
    let document = WatchDocument {
        report: job.report(),
        schema: "palisade.job-watch/1",
        job: id.clone(),
        job_id: id,
        outputs: result.map(|result| result.outputs().iter().map(OutputDocument::from).collect()),
        receipt,
    };
    let text = || format!("{}\n{UNPROVEN}{outputs}{note}{receipt_lines}", format_job(job.report()));
    context.output.document(&document, text);
    Ok(())
}

/// Writes the outputs to files if asked to, and formats them as text.
fn write_outputs(result: &JobResult, save: &SaveArgs) -> Result<String> {
    let mut lines = String::new();
    for (output, name) in result.outputs().iter().zip(outputs::file_names(result.outputs())) {
        lines.push_str(&format!("\noutput {}", outputs::to_text(output)));
        if let Some(dir) = &save.output_dir {
            let path = outputs::write(dir, &name, output, Some(result.receipt().job()))?;
            lines.push_str(&format!("\n  written to {path}"));
        }
    }
    Ok(lines)
}

/// The text to print if the outputs of somebody else's job are not accessible. Anybody may watch a
/// job, but the node restricts access to its outputs. It is an error only if files were requested.
fn missing_outputs_note(problem: Problem, save: &SaveArgs) -> Result<String, Problem> {
    if save.output_dir.is_some() || !is_withheld(&problem) {
        return Err(problem);
    }
    Ok(format!("\nno outputs: {problem}"))
}

/// Saves the receipt, an offline proof of the job's result. Returns its description for the JSON
/// output, and lines for the text output. A file that cannot be written is reported there, but does
/// not fail the command: the result is verified, and the receipt can be fetched again.
fn save_receipt(
    receipt: &VerifiedReceipt,
    result: Option<&JobResult>,
    save: &SaveArgs,
) -> (Option<ReceiptDocument>, String) {
    let id = receipt.job().to_string();
    let fetch_hint = format!("\nnext: palisade receipt fetch {id}");
    if save.no_receipt {
        return (None, fetch_hint);
    }
    let path = save.output_dir.clone().unwrap_or_default().join(format!("receipt-{id:.12}.json"));
    let saved = match receipt::save(receipt, result, &path, None) {
        Ok(saved) => saved,
        Err(error) => return (None, format!("\nreceipt not saved: {error:#}{fetch_hint}")),
    };
    let file = path.display().to_string();
    let lines = format!("\nreceipt {file}: it verifies\nnext: {}", saved.verify_command());
    let result = saved.result.map(|path| path.display().to_string());
    (Some(ReceiptDocument { file, result, verified: true }), lines)
}

#[cfg(test)]
mod tests {
    use api::ErrorCode;

    use super::*;

    /// Goal: watching the job of another client succeeds, with a note on why there are no outputs.
    #[test]
    fn outputs_of_others_are_an_error_only_if_files_were_requested() {
        let note = |code, dir: Option<&str>| {
            let save = SaveArgs { output_dir: dir.map(Into::into), no_receipt: false };
            missing_outputs_note(Problem::new(code, "job ab12"), &save)
        };
        for code in [ErrorCode::AuthRequired, ErrorCode::AuthRole, ErrorCode::BlobMissing] {
            assert!(note(code, None).unwrap().contains("job ab12"), "{code}");
            assert!(note(code, Some("out")).is_err(), "{code}");
        }
        for code in [ErrorCode::ReceiptFalse, ErrorCode::ApiUnreachable] {
            assert!(note(code, None).is_err(), "{code}");
        }
    }
}
