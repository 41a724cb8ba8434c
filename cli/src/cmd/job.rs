//! `palisade job …`: shows, follows and cancels the jobs that `palisade run` has paid for.

mod narration;
mod watch;

use anyhow::Result;
use clap::Subcommand;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use palisade_api::Exit;
use palisade_api::events::Event;
use palisade_api::jobs::{Job, JobStatus};
use palisade_protocol::digest::JobId;
use palisade_protocol::statement::Statement;
use palisade_protocol::tx::{CancelJob, TxBody};
use palisade_sdk::Transport;
use serde::Serialize;

use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::jobs::text::{self, MemberNames, false_seals, format_job};
use crate::shared_options::{CHECKPOINT, DeclareOptions as _, NODE};
use crate::transactions::included::IncludedTx;

#[derive(Subcommand, Debug)]
pub(crate) enum JobCommand {
    /// Show a job's status and timeline: who ran it, their answers and payments, and what it waits for.
    #[command(uses = &[NODE, CHECKPOINT])]
    Show(JobArg),
    /// Wait for a job, print and record its verified answers, and save its proof.
    ///
    /// Anybody can watch a job and save its proof, also after it has ended. Only the job's client gets the
    /// answers, and the proof has the request only if your database has recorded it.
    Watch(watch::WatchArgs),
    /// List jobs, newest first, as the node reports them.
    #[command(uses = &[NODE])]
    List {
        /// Maximum number of jobs, up to 100.
        #[arg(long, default_value_t = 20)]
        limit: u8,
        /// Only jobs with this status. One call searches 500 jobs.
        #[arg(long, value_parser = status_parser())]
        status: Option<JobStatus>,
        /// Only jobs that are older than this one, given by its full id.
        #[arg(long, value_name = "JOB")]
        after: Option<JobId>,
    },
    /// Cancel a queued job, unless it is the next to start.
    Cancel(JobArg),
}

fn status_parser() -> impl TypedValueParser<Value = JobStatus> {
    PossibleValuesParser::new(JobStatus::ALL.iter().map(|status| status.name()))
        .try_map(|name| JobStatus::from_name(&name).ok_or("unknown status"))
}

/// Argument of commands about one job.
#[derive(clap::Args, Debug)]
pub(crate) struct JobArg {
    /// Id of the job, or at least its first 8 digits.
    job: String,
}

pub(crate) fn run(context: &Context, command: &JobCommand) -> Result<Exit> {
    match command {
        JobCommand::Show(job) => show(context, job),
        JobCommand::Watch(args) => watch::run(context, args),
        JobCommand::List { limit, status, after } => list(context, *limit, *status, *after),
        JobCommand::Cancel(job) => cancel(context, job),
    }
}

impl JobArg {
    /// The full id of the job. The node is asked if the argument is only a prefix.
    fn full_id(&self, transport: &Transport) -> Result<JobId> {
        Ok(self.digits().parse().or_else(|_| transport.job(self.digits()).map(|job| job.id))?)
    }

    fn digits(&self) -> &str {
        self.split().0
    }

    /// Answers and proofs have the id `JOB-INDEX`, which is accepted in place of their job's.
    fn split(&self) -> (&str, Option<u32>) {
        let request = self.job.split_once('-');
        let request = request.and_then(|(job, index)| Some((job, Some(index.parse().ok()?))));
        request.unwrap_or((&self.job, None))
    }
}

/// The output of `job show`: a node's description of a job.
#[derive(Serialize)]
struct ShownJob {
    #[serde(flatten)]
    job: Job,
    /// Whether its statement proves its status, answer, attesters and cost.
    verified: bool,
    /// Absent unless it is verified.
    #[serde(flatten)]
    names: Option<MemberNames>,
    /// Never verified. Null if the node does not send them.
    events: Option<Vec<Event>>,
    #[serde(skip)]
    statement: Option<Statement>,
}

impl ShownJob {
    /// Fetches a job, and its statement if there is one yet. Fails if they contradict each other.
    fn fetch(node: &NodeClient, job: &JobArg) -> Result<Self> {
        let job = node.transport.job(job.digits())?;
        let ended = match node.chain() {
            Ok(chain) => node.client(&chain).confirm(&job)?,
            Err(_) => None,
        };
        let statement = ended.map(|ended| ended.proven().statement().clone());
        let names = statement.as_ref().map(MemberNames::of);
        let events = node.transport.job_events(&job.id).ok().map(|list| list.events);
        Ok(Self { job, verified: statement.is_some(), names, events, statement })
    }

    fn to_text(&self) -> String {
        let events = self.events.as_deref().unwrap_or_default();
        let job = format_job(&self.job, self.statement.as_ref(), &false_seals(&self.job, events));
        let verdict = if self.verified {
            "verified by its proof, except for the monikers, reasons and pay of the seats"
        } else {
            "not verified: this is only what the node says"
        };
        let timeline = if events.is_empty() {
            "the node has sent no timeline of this job".to_owned()
        } else {
            let narration = narration::narrate(&self.job, events);
            format!("  height  what happened, as the node says\n{narration}")
        };
        let time = self.job.phases.map(narration::time).unwrap_or_default();
        format!("{job}\n{verdict}\n\n{timeline}{time}")
    }
}

fn show(context: &Context, job: &JobArg) -> Result<Exit> {
    let job = ShownJob::fetch(&context.node_client()?, job)?;
    context.output.document(&job, || job.to_text());
    Ok(Exit::Ok)
}

fn list(
    context: &Context,
    limit: u8,
    status: Option<JobStatus>,
    after: Option<JobId>,
) -> Result<Exit> {
    let list = context.node_client()?.transport.jobs(limit, after, status)?;
    context.note_pruning(list.covers);
    context.output.document(&list, || text::format_list(&list.jobs));
    if let Some(last) = list.after {
        let filter = status.map(|status| format!(" --status {status}")).unwrap_or_default();
        context.output.progress(&format!("older: palisade job list{filter} --after {last}"));
    }
    Ok(Exit::Ok)
}

fn cancel(context: &Context, job: &JobArg) -> Result<Exit> {
    let node = context.node_client()?;
    let chain = node.chain()?;
    let job = job.full_id(&node.transport)?;
    let body = |_| Ok(TxBody::CancelJob(CancelJob { job }));
    let (tx, inclusion) = node.transact(&chain, &node.wallet(&chain)?, body)?;
    let document = IncludedTx::new("palisade.job-cancel/1", &tx, &inclusion);
    context
        .output
        .document(&document, || format!("{job} cancelled at height {}", inclusion.height));
    Ok(Exit::Ok)
}
