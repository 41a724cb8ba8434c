//! `palisade job watch`. When the job is decided, its statement and outputs are verified, and only then is a
//! summary printed or a file written.

use anyhow::Result;
use palisade_api::jobs::Job;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_home::ChainGenesis;
use palisade_protocol::digest::JobId;
use palisade_sdk::{Client, JobResult, ProvenJob, VerifiedAnswer, is_withheld, optional};

use super::JobArg;
use crate::answers::save::SaveArgs;
use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::jobs::node_watch::NodeWatch;
use crate::jobs::progress::{JobProgress, warn_if_chain_stops};
use crate::jobs::recorded::RecordedJob;
use crate::jobs::summary::JobSummary;

#[derive(clap::Args, Debug)]
#[command(mut_arg("job", |arg| arg.value_name("JOB[-INDEX]").help(JOB_HELP)))]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    job: JobArg,
    #[command(flatten)]
    save: SaveArgs,
    /// Do not download the answers, even if the job is yours. The proof then has only what is public, and is
    /// available after the nodes have deleted the answers.
    #[arg(long, conflicts_with = "output_dir")]
    no_answers: bool,
}

const JOB_HELP: &str = "Id of the job, or at least its first 8 digits. The id of an answer, \
    JOB-INDEX, selects only that request";

/// Runs `job watch`.
pub(super) fn run(context: &Context, args: &WatchArgs) -> Result<Exit> {
    let save = &args.save;
    save.check_writable()?;
    let node = context.node_client()?;
    let id = args.job.full_id(&node.transport)?;
    let chain = node.chain()?;
    let client = node.client(&chain);
    warn_if_chain_stops(context, &node.transport);
    let _node_watch = NodeWatch::start(&node.transport);
    let recorded = RecordedJob::find(&node, &chain, id)?;
    let (proven, report) = wait_for_end(context, &client, &recorded, id)?;

    let mut result = None;
    if !args.no_answers {
        recorded.close()?;
        result = find_answers(&node, &chain, &recorded, &proven, save)?;
    }
    let (_, index) = args.job.split();
    let answers = result.as_ref().map_or(Ok(Vec::new()), |result| select(result, index))?;
    let stored = recorded.proofs(answers.iter().map(|answer| answer.index()))?;
    save.prepare_for(answers.len())?;
    let summary = JobSummary::of_job(&proven, report.as_ref(), answers.iter().copied().zip(stored));
    summary.report(context, &node, save)?;
    summary.exit(match (&result, &answers[..], index) {
        (_, [selected], Some(_)) => selected.require().map(drop),
        (Some(result), ..) => result.require_answers(),
        (None, ..) => Ok(()),
    })
}

/// Returns the proof of the job's end, and the node's description of the job if it has one.
fn wait_for_end(
    context: &Context,
    client: &Client,
    recorded: &RecordedJob<'_>,
    id: JobId,
) -> Result<(ProvenJob, Option<Job>)> {
    let mut progress = JobProgress::start(context, id);
    recorded.wait_for_block()?;
    // A node can have the statement of a job that it does not describe. If it has neither, the wait below
    // reports why.
    let is_undescribed = || matches!(optional(client.transport().job(&id.to_string())), Ok(None));
    if is_undescribed()
        && let Ok(proven) = client.proven_job(&id)
        // The job may have been included and decided since the first question.
        && is_undescribed()
    {
        return Ok((proven, None));
    }
    let on_status = |report: &Job, line: &str| context.output.event(report, line);
    let job = client.wait(&id, |report| progress.show(report, on_status));
    if job.as_ref().is_err_and(|problem| problem.code == ErrorCode::JobUnknown) {
        recorded.refuse_unanswered()?;
    }
    let job = job?;
    Ok((job.proven().clone(), Some(job.report().clone())))
}

/// `None` if the job has no answers, or if somebody else is its client.
fn find_answers(
    node: &NodeClient,
    chain: &ChainGenesis,
    recorded: &RecordedJob<'_>,
    proven: &ProvenJob,
    save: &SaveArgs,
) -> Result<Option<JobResult>> {
    if !proven.has_outputs() {
        return Ok(None);
    }
    let Some(wallet) = node.client_key(chain, proven.statement().client)? else {
        return if save.output_dir.is_some() {
            Err(not_the_client(proven).into())
        } else {
            Ok(None)
        };
    };
    let problem = match node.client(chain).result(proven, &wallet) {
        Ok(result) => return recorded.add_late_answers(&result).map(|()| Some(result)),
        Err(problem) => problem,
    };
    if matches!(problem.code, ErrorCode::BlobMissing | ErrorCode::ApiOverloaded)
        && let Some(result) = recorded.result(proven)?
    {
        return Ok(Some(result));
    }
    if !is_withheld(&problem) {
        return Err(problem.into());
    }
    let hint = format!("{} With --no-answers, the job is verified without them.", problem.hint);
    Err(problem.hint(hint).into())
}

/// All answers, or the one with this index.
fn select(result: &JobResult, index: Option<u32>) -> Result<Vec<VerifiedAnswer<'_>>, Problem> {
    let Some(index) = index else { return Ok(result.answers().collect()) };
    let answer = result.answers().nth(index as usize).ok_or_else(|| {
        let last = result.answers().len().saturating_sub(1);
        Problem::new(ErrorCode::Usage, format!("the job's last request has the index {last}"))
            .hint("Leave out the index to see all of its answers.")
    })?;
    Ok(vec![answer])
}

/// The error for a user who needs the outputs of a job, but lacks the key of its client.
fn not_the_client(proven: &ProvenJob) -> Problem {
    let job = proven.job();
    let client = proven.statement().client;
    Problem::new(ErrorCode::AuthRole, format!("only {client} gets the outputs of job {job}"))
        .hint("Run the command in the home that has this wallet: palisade --home HOME --key NAME")
}
