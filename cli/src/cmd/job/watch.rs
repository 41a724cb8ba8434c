//! `palisade job watch` and `job submit --watch`: waits for a job and prints its progress, which is
//! the node's word. When the job is decided, its statement and outputs are verified, and only then is
//! a summary printed or a file written.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::jobs::Job;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_protocol::digest::JobId;
use palisade_sdk::proof::Proof;
use palisade_sdk::{Client, EndedJob, Input, JobResult, ProvenJob, SubmittedJob, not_proven};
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
    /// What this command has paid for the model's lease.
    rent: String,
    /// `cost`, `rent`, and the cost of this command's earlier jobs, which ran out of fuel.
    total_cost: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    outputs: Option<Vec<OutputDocument>>,
    /// The path of the saved proof.
    proof: Option<String>,
}

/// Prints a job's progress until its end is proven.
pub(super) fn wait(context: &Context, client: &Client, id: JobId) -> Result<EndedJob> {
    print_command_on_interrupt(context, id);
    let mut last_line = String::new();
    let job = client.wait(&id, |report| {
        let line = state_line(report);
        if line != last_line {
            context.output.event(report, &line);
            last_line = line;
        }
    })?;
    Ok(job)
}

/// Prints a job's verified result. The exit code is `JobFailed` if the statement proves that there are
/// no outputs. `submitted` is known only to the command that submitted the job.
pub(super) fn report(
    context: &Context,
    node: &NodeClient,
    job: &EndedJob,
    submitted: Option<&SubmittedJob>,
    save: &SaveArgs,
) -> Result<Exit> {
    let chain = node.chain()?;
    let (client, proven) = (node.client(&chain), job.proven());
    let input = submitted.map(|job| &job.input);
    // Anybody may watch a job, but only its client gets the outputs.
    let result = match proven.has_outputs().then(|| node.client_key(&chain, proven)).transpose()? {
        Some(Some(wallet)) => Some(client.result(proven, &wallet)?),
        Some(None) if save.output_dir.is_some() => return Err(not_the_client(proven).into()),
        _ => None,
    };
    // The proof is written first, because only this process may have the job's secret.
    let saved = (!save.no_proof).then(|| save_proof(node, proven, result.as_ref(), input, save));
    finish(context, job, submitted, result.as_ref(), saved, save)?;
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
    static WATCHED: Mutex<Option<JobId>> = Mutex::new(None);
    let watched = || WATCHED.lock().unwrap_or_else(PoisonError::into_inner);
    if watched().replace(id).is_some() {
        return;
    }
    let output = context.output;
    let Ok(mut signals) = Signals::new([SIGINT]) else {
        return;
    };
    std::thread::spawn(move || {
        if let Some(signal) = signals.forever().next() {
            output.progress(&format!("\nnext: palisade job watch {}", watched().unwrap_or(id)));
            drop(emulate_default_handler(signal));
        }
    });
}

/// Saves the outputs of a decided job, and prints its summary. A proof that was not saved does not fail
/// the command: the result is paid for and verified.
fn finish(
    context: &Context,
    job: &EndedJob,
    submitted: Option<&SubmittedJob>,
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
    let (rent, earlier) = submitted.map(|job| (job.rent(), job.earlier_cost())).unwrap_or_default();
    let extras = [(earlier, "for attempts that ran out of fuel"), (rent, "of rent for the model")];
    let extras = extras.iter().filter(|(amount, _)| amount.0 > 0);
    let extras: Vec<_> =
        extras.map(|(amount, why)| format!(", and {} {why}", format_pal(amount.0))).collect();
    lines.push(format!("cost {}{}", cost_line(report), extras.concat()));
    let warn = |error| context.output.notice(&format!("warning: proof not saved: {error:#}"));
    let saved = saved.and_then(|saved| saved.map_err(warn).ok());
    lines.push(match &saved {
        Some((proof, path)) => files::describe(proof, path),
        None => "proof verified, and not saved".to_owned(),
    });
    lines.push(match (proven.require_outputs(), &saved) {
        (Err(problem), _) => format!("next: {}", problem.hint),
        (_, Some((proof, path))) => format!("next: {}", files::verify_command(proof, path)),
        (_, None) => format!("next: palisade proof fetch {id}"),
    });
    let attesters = proven.statement().attesters.iter();
    let document = WatchDocument {
        report,
        schema: "palisade.job-watch/1",
        job: id.clone(),
        job_id: id,
        rent: rent.to_string(),
        total_cost: proven.cost().saturating_add(rent).saturating_add(earlier).to_string(),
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
