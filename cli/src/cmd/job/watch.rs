//! `palisade job watch` and `job submit --watch`: waits for a job and prints its progress, which is
//! the node's word. When the job is decided, its statement and outputs are verified, and only then is
//! a summary printed or a file written.

use std::path::PathBuf;

use anyhow::Result;
use palisade_api::jobs::Job;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_protocol::digest::JobId;
use palisade_sdk::proof::Proof;
use palisade_sdk::{EndedJob, Input, JobResult, ProvenJob, not_proven};
use serde::Serialize;
use signal_hook::consts::SIGINT;
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use super::SaveArgs;
use super::outputs::{self, OutputDocument};
use super::text::{attesters_line, cost_line, state_line};
use crate::client::node_client::NodeClient;
use crate::cmd::Context;
use crate::cmd::proof::{files, public_proof};

/// The output of `job watch`. The id also appears under the two keys of `job submit`.
#[derive(Serialize)]
struct WatchDocument<'a> {
    #[serde(flatten)]
    report: &'a Job,
    /// Replaces the member of `report`, because it is serialised later.
    schema: &'static str,
    job: String,
    job_id: String,
    attesters: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    outputs: Option<Vec<OutputDocument>>,
    /// The path of the saved proof.
    proof: Option<String>,
}

/// Prints a job's progress, then its verified result. The exit code is `JobFailed` if the statement
/// proves that there are no outputs. `input` is known only to the command that submitted the job.
pub(super) fn run(
    context: &Context,
    node: &NodeClient,
    id: JobId,
    input: Option<&Input>,
    save: &SaveArgs,
) -> Result<Exit> {
    print_command_on_interrupt(context, id);
    let chain = node.chain()?;
    let client = node.client(&chain);
    let mut last_line = String::new();
    let job = client.wait(&id, |report| {
        let line = state_line(report);
        if line != last_line {
            context.output.event(report, &line);
            last_line = line;
        }
    })?;
    let proven = job.proven();
    // Anybody may watch a job, but only its client gets the outputs.
    let result = match proven.has_outputs().then(|| node.client_key(&chain, proven)).transpose()? {
        Some(Some(wallet)) => Some(client.result(proven, &wallet)?),
        Some(None) if save.output_dir.is_some() => return Err(not_the_client(proven).into()),
        _ => None,
    };
    // The proof is written first, because only this process may have the job's secret.
    let saved = (!save.no_proof).then(|| save_proof(node, proven, result.as_ref(), input, save));
    finish(context, &job, result.as_ref(), saved, save)?;
    Ok(if proven.has_outputs() { Exit::Ok } else { Exit::JobFailed })
}

/// The error for a user who needs the outputs of a job, but lacks the key of its client.
fn not_the_client(proven: &ProvenJob) -> Problem {
    let (job, client) = (proven.job(), proven.statement().client);
    Problem::new(ErrorCode::AuthRole, format!("only {client} gets the outputs of job {job}"))
        .hint("Run the command in the home that has this wallet: palisade --home HOME --key NAME")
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

/// Saves the outputs of a decided job, and prints its summary. A proof that was not saved does not fail
/// the command: the result is paid for and verified.
fn finish(
    context: &Context,
    job: &EndedJob,
    result: Option<&JobResult>,
    saved: Option<Result<(Proof, PathBuf)>>,
    save: &SaveArgs,
) -> Result<()> {
    let (proven, id) = (job.proven(), job.proven().job().to_string());
    // A node can understate the cost of a settled job, so the statement's is shown.
    let report = &Job { cost: Some(proven.cost()), ..job.report().clone() };
    let mut lines = match result {
        Some(result) => write_outputs(result, save)?,
        None if proven.has_outputs() => {
            vec![format!("no outputs: only the job's client {} gets them", report.client)]
        }
        None => vec![state_line(report)],
    };
    lines.extend(attesters_line(report));
    lines.push(format!("cost {}", cost_line(report)));
    let warn = |error| context.output.notice(&format!("warning: proof not saved: {error:#}"));
    let saved = saved.and_then(|saved| saved.map_err(warn).ok());
    lines.push(match &saved {
        Some((proof, path)) => files::describe(proof, path),
        None => "proof verified, and not saved".to_owned(),
    });
    lines.push(match &saved {
        _ if !proven.has_outputs() => format!("next: palisade job explain {id}"),
        Some((proof, path)) => format!("next: {}", files::verify_command(proof, path)),
        None => format!("next: palisade proof fetch {id}"),
    });
    let attesters = proven.statement().attesters.iter();
    let document = WatchDocument {
        report,
        schema: "palisade.job-watch/1",
        job: id.clone(),
        job_id: id,
        attesters: attesters.map(|attester| attester.validator.to_text()).collect(),
        outputs: result.map(|result| result.outputs().iter().map(OutputDocument::from).collect()),
        proof: saved.map(|(_, path)| path.display().to_string()),
    };
    context.output.document(&document, || lines.join("\n"));
    Ok(())
}

/// Writes the outputs to files if asked to, and formats them as lines.
fn write_outputs(result: &JobResult, save: &SaveArgs) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for (output, name) in result.outputs().iter().zip(outputs::file_names(result.outputs())) {
        let write = |dir| outputs::write(dir, &name, output, Some(result.job()));
        let file = save.output_dir.as_deref().map(write).transpose()?;
        lines.push(format!("output {}", outputs::to_text_with_file(output, file.as_deref())));
    }
    Ok(lines)
}

fn save_proof(
    node: &NodeClient,
    job: &ProvenJob,
    result: Option<&JobResult>,
    input: Option<&Input>,
    save: &SaveArgs,
) -> Result<(Proof, PathBuf)> {
    let mut proof = result.map_or_else(|| public_proof(node, job), |result| result.proof().clone());
    if let Some(Input { manifest, bundle }) = input.cloned() {
        proof = proof.with_input(manifest, bundle).map_err(not_proven)?;
    }
    files::save(proof, save.proof.as_deref(), &save.output_dir.clone().unwrap_or_default())
}
