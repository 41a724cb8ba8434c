//! `palisade job watch`, and the progress of every command that waits for a job. Progress is the node's word.
//! When the job is decided, its statement and outputs are verified, and only then is a summary printed or a
//! file written.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;
use palisade_api::jobs::Job;
use palisade_api::{ErrorCode, Exit, Problem, printable};
use palisade_protocol::digest::JobId;
use palisade_sdk::{JobResult, ProvenJob, Transport};
use palisade_terminal::Task;
use signal_hook::consts::SIGINT;
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use super::node_watch::NodeWatch;
use super::recorded::RecordedJob;
use super::save::SaveArgs;
use super::summary::JobSummary;
use super::text::status_line;
use crate::client::node_client::NodeClient;
use crate::cmd::Context;
use crate::output::Output;

/// How often a waiting command asks whether the chain has stopped.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Runs `job watch`.
pub(super) fn run(
    context: &Context,
    node: &NodeClient,
    id: JobId,
    save: &SaveArgs,
) -> Result<Exit> {
    let chain = node.chain()?;
    let client = node.client(&chain);
    warn_if_chain_stops(context, &node.transport);
    let _node_watch = NodeWatch::start(&node.transport);
    let mut progress = JobProgress::start(context, id);
    let recorded = RecordedJob::find(node, &chain, id)?;
    recorded.wait_for_block()?;
    let on_status = |report: &Job, line: &str| context.output.event(report, line);
    let job = client.wait(&id, |report| progress.show(report, on_status))?;
    drop(progress);
    let proven = job.proven();
    recorded.close()?;
    // Anybody may watch a job, but only its client gets the outputs.
    let wallet = proven
        .has_outputs()
        .then(|| node.client_key(&chain, proven.statement().client))
        .transpose()?;
    let (result, stored) = match wallet {
        Some(Some(wallet)) => {
            let result = client.result(proven, &wallet)?;
            let stored = recorded.proofs(result.answers().map(|answer| answer.index()))?;
            (Some(result), stored)
        }
        Some(None) if save.output_dir.is_some() => return Err(not_the_client(proven).into()),
        _ => (None, Vec::new()),
    };
    save.prepare_for(stored.len())?;
    let summary = JobSummary::of_job(&job, result.iter().flat_map(JobResult::answers).zip(stored));
    summary.report(context, node, save)?;
    summary.exit(result.as_ref().map_or(Ok(()), JobResult::require_answers))
}

/// Shows what a node reports about the job that a command waits for.
pub(super) struct JobProgress {
    output: Output,
    task: Task,
    last_line: String,
}

impl JobProgress {
    pub(super) fn start(context: &Context, job: JobId) -> Self {
        hand_over_on_interrupt(context.output, job);
        Self {
            output: context.output,
            task: Task::new("waiting for the job"),
            last_line: String::new(),
        }
    }

    /// `on_status` gets each change, with a line that describes it.
    pub(super) fn show(&mut self, report: &Job, on_status: impl Fn(&Job, &str)) {
        // The SDK replaces a job whose transaction has expired.
        hand_over_on_interrupt(self.output, report.id);
        let line = status_line(report);
        if line != self.last_line {
            self.task.detail(&line);
            on_status(report, &line);
            self.last_line = line;
        }
    }
}

/// The error for a user who needs the outputs of a job, but lacks the key of its client.
fn not_the_client(proven: &ProvenJob) -> Problem {
    let job = proven.job();
    let client = proven.statement().client;
    Problem::new(ErrorCode::AuthRole, format!("only {client} gets the outputs of job {job}"))
        .hint("Run the command in the home that has this wallet: palisade --home HOME --key NAME")
}

/// Warns once if the chain stops before this process ends. A job makes no progress then, and does not expire.
pub(super) fn warn_if_chain_stops(context: &Context, transport: &Transport) {
    let output = context.output;
    let transport = transport.clone();
    std::thread::spawn(move || {
        loop {
            std::thread::sleep(STALL_CHECK_INTERVAL);
            if let Err(problem) = transport.check_not_stalled() {
                let detail = printable(&problem.detail);
                return output.progress(&format!("warning: {detail}\nnext: {}", problem.hint));
            }
        }
    });
}

/// Makes Ctrl-C print the command that resumes watching the job, before it ends this process.
fn hand_over_on_interrupt(output: Output, job: JobId) {
    static WATCHED: Mutex<Option<JobId>> = Mutex::new(None);
    let watched = || WATCHED.lock().unwrap_or_else(PoisonError::into_inner);
    if watched().replace(job).is_some() {
        return;
    }
    let Ok(mut signals) = Signals::new([SIGINT]) else {
        return;
    };
    std::thread::spawn(move || {
        if let Some(signal) = signals.forever().next() {
            let job = *watched();
            if let Some(job) = job {
                output.notice(&format!("\nnext: palisade job watch {job}"));
            }
            drop(emulate_default_handler(signal));
        }
    });
}
