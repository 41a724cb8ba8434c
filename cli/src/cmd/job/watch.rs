//! `palisade job watch` and `job submit --watch`: polls a node and prints the events of a job.
//! When the job has ended, it prints a summary and saves the outputs and the receipt.

use std::time::Duration;

use anyhow::Result;
use api::{ErrorCode, Exit, Problem, printable};
use node::problem::from_error;
use protocol::digest::JobId;
use protocol::result::OutputTensor;
use serde_json::{Value, json};
use signal_hook::consts::SIGINT;
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use super::super::{Context, receipt};
use super::{SaveArgs, format_job, outputs};
use crate::client::node_client::NodeClient;
use crate::client::{is_withheld, number, text};

/// Interval between requests to the node.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Prints a job's events until it ends, then its result. If the node becomes unavailable, requests
/// are retried and go to other known nodes.
pub(super) fn run(context: &Context, node: &NodeClient, id: &str, save: &SaveArgs) -> Result<Exit> {
    print_command_on_interrupt(context, id);
    let mut printed = 0;
    let job = loop {
        // The state is read before the events, so that the last events are printed before the end.
        let state = node.repeat(|| node.api.get(&format!("/v1/jobs/{id}")))?;
        let events = node.repeat(|| node.api.get(&format!("/v1/jobs/{id}/events")))?;
        let events = events["events"].as_array().cloned().unwrap_or_default();
        for event in events.iter().skip(printed) {
            context.output.event(event, &format_event(event));
        }
        // After a switch to a node that lags behind, the list can be shorter than before.
        printed = printed.max(events.len());
        if is_ended(text(&state, "state")) {
            break state;
        }
        std::thread::sleep(POLL_INTERVAL);
    };
    finish(context, node, &job, save)
}

/// Makes Ctrl-C print the command that resumes watching the job, before it ends this process.
fn print_command_on_interrupt(context: &Context, id: &str) {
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

/// Converts an error that occurred while watching a job that this command has submitted. Errors
/// with the exit codes `NotFound`, `Unavailable` and `Rejected` become `job.in_doubt`, because a
/// script would retry on those codes and pay for a second job.
pub(super) fn in_doubt(job: &JobId, error: anyhow::Error) -> anyhow::Error {
    let problem = from_error(&error);
    let exit = Exit::of(problem.exit_code);
    if !matches!(exit, Exit::NotFound | Exit::Unavailable | Exit::Rejected) {
        return error;
    }
    let detail = format!("job {job}: {}", problem.detail);
    let hint = format!("Do not submit it again: palisade job watch {job}");
    Problem::new(ErrorCode::JobInDoubt, detail).hint(hint).into()
}

/// Whether a job in this state has ended; the state never changes again.
pub(crate) fn is_ended(state: &str) -> bool {
    ["settled", "resolved", "ambiguous", "cancelled", "expired", "failed"].contains(&state)
}

/// Formats an event as one line of text.
pub(super) fn format_event(event: &Value) -> String {
    let fields = event.as_object().into_iter().flatten();
    let shown: Vec<String> = fields
        .filter(|(key, _)| {
            !["schema", "height", "index", "name", "job", "domain"].contains(&key.as_str())
        })
        .map(|(key, value)| format!("{key} {}", shorten(value)))
        .collect();
    format!("{:>6}  {:<14} {}", number(event, "height"), text(event, "name"), shown.join(", "))
}

/// Formats a value of an event. Texts of more than 24 bytes, such as hashes, are cut to 16
/// characters.
fn shorten(value: &Value) -> String {
    match value {
        Value::String(text) if text.len() > 24 => {
            let start: String = text.chars().take(16).collect();
            format!("{}…", printable(&start))
        }
        Value::String(text) => printable(text),
        Value::Array(items) => items.iter().map(shorten).collect::<Vec<_>>().join(" "),
        other => printable(&other.to_string()),
    }
}

/// Prints the summary of an ended job and saves its outputs and receipt. The exit code is
/// `JobFailed` unless the job was paid and its outcome is `ok`.
fn finish(context: &Context, node: &NodeClient, job: &Value, save: &SaveArgs) -> Result<Exit> {
    // A job is `settled` if its committee agreed, and `resolved` if all validators had to vote.
    let is_paid = ["settled", "resolved"].contains(&text(job, "state"));
    let is_ok = is_paid && text(job, "outcome") == "ok";
    let mut summary = job.clone();
    summary["schema"] = json!("palisade.job-watch/1");
    // The id appears under the same two keys as in the output of `job submit`.
    summary["job"] = job["id"].clone();
    summary["job_id"] = job["id"].clone();
    let mut shown = format_job(job);
    if is_ok {
        match node.repeat(|| outputs::fetch(node, job)) {
            Ok(tensors) => {
                summary["outputs"] = tensors.iter().map(outputs::to_json).collect();
                shown.push_str(&write_outputs(&tensors, text(job, "id"), save)?);
            }
            Err(error) => shown.push_str(&missing_outputs_note(error, save)?),
        }
    }
    let (receipt, lines) = save_receipt(context, node, text(job, "id"), save);
    summary["receipt"] = receipt;
    shown.push_str(&lines);
    context.output.document(&summary, || shown);
    Ok(if is_ok { Exit::Ok } else { Exit::JobFailed })
}

/// Writes the outputs to files if asked to, and formats them as text.
fn write_outputs(tensors: &[OutputTensor], id: &str, save: &SaveArgs) -> Result<String> {
    let mut lines = String::new();
    for (output, name) in tensors.iter().zip(outputs::file_names(tensors)) {
        lines.push_str(&format!("\noutput {}", outputs::to_text(output)));
        if let Some(dir) = &save.output_dir {
            let path = outputs::write(dir, &name, output, Some(id))?;
            lines.push_str(&format!("\n  written to {path}"));
        }
    }
    Ok(lines)
}

/// The text to print if the outputs are not accessible. Anybody may watch a job, but the node
/// restricts access to its outputs. It is an error only if output files were requested.
fn missing_outputs_note(error: anyhow::Error, save: &SaveArgs) -> Result<String> {
    if save.output_dir.is_some() || !is_withheld(&error) {
        return Err(error);
    }
    Ok(format!("\nno outputs: {error:#}"))
}

/// Saves and verifies the receipt, an offline proof of the job's result. Returns its description
/// for the JSON output, and lines for the text output. A receipt that is missing or does not verify
/// is reported there, but does not change the exit code, because the job has ended anyway.
fn save_receipt(
    context: &Context,
    node: &NodeClient,
    id: &str,
    save: &SaveArgs,
) -> (Value, String) {
    let fetch_hint = format!("\nnext: palisade receipt fetch {id}");
    if save.no_receipt {
        return (Value::Null, fetch_hint);
    }
    let name = format!("receipt-{}.json", id.get(..12).unwrap_or(id));
    let dir = save.output_dir.clone().unwrap_or_default();
    let saved = match receipt::save(node, id, &dir.join(name), None) {
        Ok(saved) => saved,
        Err(error) => {
            return (Value::Null, format!("\nno receipt yet: {error:#}{fetch_hint}"));
        }
    };
    // Any error is shown as a missing genesis, also a saved file that cannot be read or parsed.
    let is_valid = receipt::verify_saved(context, &saved).ok();
    let verdict = match is_valid {
        Some(true) => "it verifies",
        Some(false) => "it does NOT verify",
        None => "not checked: no genesis found",
    };
    let file = saved.receipt.display().to_string();
    let next = saved.verify_command();
    let lines = format!("\nreceipt {file}: {verdict}\nnext: {next}");
    let result = saved.result.map(|path| path.display().to_string());
    (json!({"file": file, "result": result, "verified": is_valid}), lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: once a job is paid for, the exit code never suggests that it is safe to submit again.
    #[test]
    fn a_submitted_job_without_an_answer_is_in_doubt() {
        let job = JobId::ZERO;
        let error_for =
            |code: ErrorCode| from_error(&in_doubt(&job, Problem::new(code, "gone").into()));
        for code in [ErrorCode::ApiUnreachable, ErrorCode::JobUnknown, ErrorCode::BlobDigest] {
            let problem = error_for(code);
            assert_eq!(
                (problem.code, problem.exit_code),
                (ErrorCode::JobInDoubt, Exit::InDoubt.code())
            );
            assert_eq!(problem.detail, format!("job {job}: gone"));
            let command = format!("palisade job watch {job}");
            assert!(problem.hint.ends_with(&command), "{}", problem.hint);
        }
        // Outputs that cannot be written have their own hint.
        assert_eq!(error_for(ErrorCode::StorageFailed).code, ErrorCode::StorageFailed);
    }

    /// Goal: watching the job of another client succeeds, with a note on why there are no outputs.
    #[test]
    fn outputs_of_others_are_an_error_only_if_files_were_requested() {
        let note = |code: ErrorCode, dir: Option<&str>| {
            let save = SaveArgs { output_dir: dir.map(Into::into), no_receipt: false };
            missing_outputs_note(Problem::new(code, "job ab12").into(), &save)
        };
        for code in [ErrorCode::AuthRequired, ErrorCode::AuthRole, ErrorCode::BlobMissing] {
            assert!(note(code, None).unwrap().contains("job ab12"), "{code}");
            assert!(note(code, Some("out")).is_err(), "{code}");
        }
        for code in [ErrorCode::BlobDigest, ErrorCode::ApiUnreachable] {
            assert!(note(code, None).is_err(), "{code}");
        }
    }
}
