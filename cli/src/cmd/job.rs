//! `palisade job …`: submits jobs, follows them and prints their results.
//!
//! A job is one paid run of an ONNX model by a committee of validators. A seat is one validator's
//! place in that committee.

mod expiry;
pub(super) mod inputs;
mod limits;
pub(super) mod outputs;
mod seats;
mod submit;
mod watch;

use std::path::{Path, PathBuf};

use anyhow::Result;
use api::amount::format_pal;
use api::{ErrorCode, Exit, printable, refuse};
use clap::Subcommand;
use protocol::digest::JobId;
use protocol::tx::{CancelJob, TxBody};
use serde_json::{Value, json};

use super::Context;
use super::account::included_tx_document;
use super::chain::{key_value_lines, list_lines};
use super::tx::check_id;
use crate::client::node_client::NodeClient;
use crate::client::{number, text};

pub(crate) use submit::SubmitArgs;
pub(crate) use watch::is_ended;

#[derive(Subcommand, Debug)]
pub(crate) enum JobCommand {
    /// Run the job once on this machine and print its price.
    Estimate(SubmitArgs),
    /// Submit a job. Outputs of up to 4 KiB are public, and so is the input if results differ.
    Submit {
        #[command(flatten)]
        args: SubmitArgs,
        /// Follow the job to its end (implied by --output-dir). Ctrl-C detaches; the job continues.
        #[arg(long)]
        watch: bool,
        #[command(flatten)]
        save: SaveArgs,
    },
    /// Follow a job to its end.
    Watch {
        #[command(flatten)]
        job: JobArg,
        #[command(flatten)]
        save: SaveArgs,
    },
    /// Show state, seats and payments of a job.
    Show(JobArg),
    /// List jobs, newest first.
    List {
        /// Maximum number of jobs, up to 100.
        #[arg(long, default_value_t = 20)]
        limit: u8,
    },
    /// Show how the outcome of a job came about: seats, reveals, payments, reasons.
    Explain(JobArg),
    /// Cancel a job that still waits for its committee.
    Cancel(JobArg),
}

/// Argument of commands about one job.
#[derive(clap::Args, Debug)]
pub(crate) struct JobArg {
    /// Id of the job, or at least its first 8 digits.
    job: String,
}

/// Files to write when a watched job has ended.
#[derive(clap::Args, Debug)]
pub(crate) struct SaveArgs {
    /// Directory to write the outputs (.npy), the receipt and the result to when the job has ended.
    #[arg(long, value_name = "DIR")]
    output_dir: Option<PathBuf>,
    /// Do not save the receipt and the result file. Otherwise they are written to --output-dir, or
    /// to the current directory.
    #[arg(long)]
    no_receipt: bool,
}

impl JobCommand {
    /// The directory that this command writes outputs to, if any.
    fn output_dir(&self) -> Option<&Path> {
        match self {
            Self::Submit { save, .. } | Self::Watch { save, .. } => save.output_dir.as_deref(),
            _ => None,
        }
    }
}

pub(crate) fn run(context: &Context, command: &JobCommand) -> Result<Exit> {
    // Fail before a job is paid for if its outputs could not be stored.
    command.output_dir().map(outputs::create_writable_dir).transpose()?;
    let node = context.node_client()?;
    match command {
        JobCommand::Estimate(args) => submit::estimate(context, &node, args),
        JobCommand::Submit { args, watch, save } => {
            let (job, document) = submit::submit(context, &node, args)?;
            if !watch && save.output_dir.is_none() {
                context
                    .output
                    .document(&document, || format!("{job}\nnext: palisade job watch {job}"));
                return Ok(Exit::Ok);
            }
            context.output.event(&document, &format!("submitted {job}"));
            watch::run(context, &node, &job.to_string(), save)
                .map_err(|error| watch::in_doubt(&job, error))
        }
        JobCommand::Watch { job, save } => {
            let job = job.full_id(&node)?;
            watch::run(context, &node, &job, save)
        }
        JobCommand::Show(job) => {
            let job = job.full_id(&node)?;
            let mut value = node.api.get(&format!("/v1/jobs/{job}"))?;
            value["schema"] = json!("palisade.job/1");
            context.output.document(&value, || format_job(&value));
            Ok(Exit::Ok)
        }
        JobCommand::List { limit } => list(context, &node, *limit),
        JobCommand::Explain(job) => explain(context, &node, job),
        JobCommand::Cancel(job) => cancel(context, &node, job),
    }
}

impl JobArg {
    /// The full id of the job, in lower case. The node is asked if the argument is only a prefix.
    pub(crate) fn full_id(&self, node: &NodeClient) -> Result<String> {
        let prefix = check_id(&self.job, ErrorCode::JobUnknown)?;
        if let Ok(id) = prefix.parse::<JobId>() {
            return Ok(id.to_string());
        }
        let found = node.api.get(&format!("/v1/jobs/{prefix}"))?;
        match matching_id(prefix, text(&found, "id")) {
            Some(id) => Ok(id),
            None => {
                refuse!(ErrorCode::ApiBadRequest, "the node returned a different job for {prefix}")
            }
        }
    }
}

/// Returns the id `found` by a node if it is valid and starts with `prefix`. Without this check, a
/// faulty node could make the user cancel a different job.
fn matching_id(prefix: &str, found: &str) -> Option<String> {
    let id = found.parse::<JobId>().ok()?.to_string();
    id.starts_with(&prefix.to_ascii_lowercase()).then_some(id)
}

fn list(context: &Context, node: &NodeClient, limit: u8) -> Result<Exit> {
    let value = node.api.get(&format!("/v1/jobs?limit={limit}"))?;
    context.output.document(&value, || {
        list_lines(&value, "jobs", |row| {
            format!(
                "{}  {:<10} {:<14} {}",
                text(row, "id"),
                text(row, "state"),
                text(row, "outcome"),
                format_pal(number(row, "paid"))
            )
        })
    });
    Ok(Exit::Ok)
}

/// Formats a job as text.
pub(crate) fn format_job(job: &Value) -> String {
    let mut shown = job.clone();
    if let Some(map) = shown.as_object_mut() {
        map.remove("seats");
    }
    for amount in
        ["locked", "paid", "paid_from_slashes", "refunded", "fee", "burned", "compensated"]
    {
        shown[amount] = json!(format_pal(number(job, amount)));
    }
    let mut lines = vec![key_value_lines(&shown)];
    for seat in job["seats"].as_array().into_iter().flatten() {
        lines.push(format!(
            "seat {:<3} {:<10} {:<10} {}, paid {}",
            number(seat, "seat"),
            text(seat, "level"),
            printable(text(seat, "moniker")),
            seat_status(seat),
            format_pal(number(seat, "paid"))
        ));
    }
    lines.join("\n")
}

/// Describes the progress of a seat: nothing yet, committed to a result, revealed it, or declined.
fn seat_status(seat: &Value) -> String {
    let root = text(seat, "result_root");
    match (text(seat, "declined"), root, &seat["commit_height"]) {
        ("", "", Value::Null) => "nothing yet".to_owned(),
        ("", "", height) => format!("committed at height {height}, nothing revealed"),
        ("", root, _) => format!("result {}…", root.get(..12).unwrap_or(root)),
        (reason, ..) => format!("declined: {}", printable(reason)),
    }
}

fn explain(context: &Context, node: &NodeClient, job: &JobArg) -> Result<Exit> {
    let job = job.full_id(node)?;
    let state = node.api.get(&format!("/v1/jobs/{job}"))?;
    let events = node.api.get(&format!("/v1/jobs/{job}/events"))?;
    let document = json!({
        "schema": "palisade.job-explain/1", "job": state, "events": events["events"],
    });
    context.output.document(&document, || {
        let mut lines = vec![format_job(&state), String::new()];
        for event in events["events"].as_array().into_iter().flatten() {
            lines.push(watch::format_event(event));
        }
        lines.join("\n")
    });
    Ok(Exit::Ok)
}

fn cancel(context: &Context, node: &NodeClient, job: &JobArg) -> Result<Exit> {
    let chain = node.chain()?;
    let job: JobId = job.full_id(node)?.parse()?;
    let signer = node.wallet(&chain)?;
    let body = TxBody::CancelJob(CancelJob { job });
    let (tx, included) = node.transact(&chain, &signer, |_| Ok(body.clone()))?;
    let document = included_tx_document("palisade.job-cancel/1", &tx, &included);
    context.output.document(&document, || {
        format!("{job} cancelled at height {}", number(&included, "height"))
    });
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_cannot_choose_another_job() {
        let id = format!("ab12cd34{}", "0".repeat(56));
        assert_eq!(matching_id("AB12CD34", &id).as_deref(), Some(&*id));
        for (prefix, found) in
            [("ab12cd35", id.as_str()), ("ab12cd34", "ab12cd34"), ("ab12cd34", "")]
        {
            assert_eq!(matching_id(prefix, found), None, "{prefix} {found}");
        }
    }

    #[test]
    fn seat_status_names_commit_result_or_reason() {
        let root = "0123456789abcdef";
        for (seat, shown) in [
            (json!({}), "nothing yet"),
            (json!({"commit_height": null, "result_root": null, "declined": null}), "nothing yet"),
            (
                json!({"commit_height": 7, "result_root": null, "declined": null}),
                "committed at height 7, nothing revealed",
            ),
            (
                json!({"commit_height": 7, "result_root": root, "declined": null}),
                "result 0123456789ab…",
            ),
            (json!({"commit_height": null, "declined": "no_show"}), "declined: no_show"),
        ] {
            assert_eq!(seat_status(&seat), shown);
            let job = format_job(&json!({"seats": [seat]}));
            assert!(job.contains(&format!(" {shown}, paid 0 PAL")), "{job}");
        }
    }
}
