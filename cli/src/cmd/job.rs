//! `palisade job …`: submits jobs, follows them and prints their results.

pub(crate) mod answer;
mod decision;
mod inputs;
mod node_watch;
pub(super) mod outputs;
mod probe;
pub(super) mod requests;
pub(crate) mod run;
mod story;
mod submit;
mod text;
mod watch;

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Subcommand;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use palisade_api::events::Event;
use palisade_api::jobs::{Job, JobStatus, PaymentState};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_home::Chain;
use palisade_protocol::digest::{JobId, ValidatorId};
use palisade_protocol::statement::Statement;
use palisade_protocol::tx::{CancelJob, TxBody};
use palisade_sdk::{
    Client, Conclusion, EndedJob, JobOrder, OrderResult, SubmittedJob, Transport, Wallet,
};
use serde::Serialize;

use self::submit::Submission;
pub(crate) use self::submit::SubmitArgs;
use self::text::{Names, false_seals, format_job};
use self::watch::{Watched, WatchedInput};
use super::Context;
use super::account::IncludedTx;
use super::model::listings::suggest_listing;
use super::proof::files;
use crate::client::node_client::NodeClient;

#[derive(Subcommand, Debug)]
pub(crate) enum JobCommand {
    /// Print the fuel limit and the price of a job, and what it costs to push its model.
    Estimate(Box<SubmitArgs>),
    /// Submit a job. Only nodes that handle it see requests and answers. On an open chain, the model becomes
    /// public.
    Submit {
        /// Wait for the result (implied by --output-dir and --proof). Ctrl-C detaches; the job continues.
        #[arg(long)]
        watch: bool,
        /// Write the input with the job's secret to this file as soon as the job is submitted, for
        /// `job watch --saved-input`. Without it or --watch, no proof can show the requests.
        #[arg(long, value_name = "FILE")]
        save_input: Option<PathBuf>,
        #[command(flatten)]
        args: Box<SubmitArgs>,
        #[command(flatten)]
        save: SaveArgs,
    },
    /// Wait for a job, and print its result once it is proven.
    Watch {
        #[command(flatten)]
        job: JobArg,
        /// File of `job submit --save-input` or of an interrupted command, with which proofs disclose the
        /// requests too.
        #[arg(long, value_name = "FILE")]
        saved_input: Option<PathBuf>,
        #[command(flatten)]
        save: SaveArgs,
    },
    /// Show status, seats and payments of a job, and whether they are proven.
    Show(JobArg),
    /// List jobs, newest first, as the node reports them.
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
    /// Show a job's timeline: who ran it, their answers and payments, and what it waits for.
    Explain(JobArg),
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
    pub(super) job: String,
}

/// Files to write when a watched job has ended.
#[derive(clap::Args, Debug)]
#[command(next_help_heading = "Files")]
pub(crate) struct SaveArgs {
    /// Directory to write output tensors (.npy) and proofs to.
    #[arg(long, value_name = "DIR")]
    output_dir: Option<PathBuf>,
    /// File for the proof of a single request; by default proof.json in --output-dir or the current
    /// directory. If that is taken, the proof is named after its job. Several proofs get a folder.
    #[arg(long, value_name = "FILE")]
    proof: Option<PathBuf>,
    /// Verify the result, but do not save its proof.
    #[arg(long, conflicts_with = "proof")]
    no_proof: bool,
}

impl SaveArgs {
    /// Fails before a job is paid for if its outputs or its proof could not be stored.
    fn check_writable(&self) -> Result<()> {
        self.output_dir.as_deref().map(outputs::create_writable_dir).transpose()?;
        if let Some(file) = &self.proof {
            outputs::create_writable_dir(palisade_fs::parent_dir(file))?;
            files::check_replaceable(file, None)?;
        }
        Ok(())
    }

    fn watched(&self, job: &SubmittedJob) -> Watched {
        let beside_proof = self.proof.as_deref().and_then(Path::parent);
        let dir = self.output_dir.as_deref().or(beside_proof).unwrap_or(Path::new(""));
        let input = match self.no_proof {
            true => WatchedInput::None,
            false => WatchedInput::Unsaved(job.input.clone(), dir.to_owned()),
        };
        Watched { id: job.id, input }
    }

    fn check_count(&self, requests: usize) -> Result<(), Problem> {
        if self.proof.is_some() && requests > 1 {
            let text =
                format!("--proof names one file, and each of the {requests} requests has a proof");
            return Err(Problem::new(ErrorCode::Usage, text).hint("Use --output-dir DIR instead."));
        }
        Ok(())
    }
}

pub(crate) fn run(context: &Context, command: &JobCommand) -> Result<Exit> {
    match command {
        JobCommand::Submit { save, .. } => save.check_writable()?,
        JobCommand::Watch { save: SaveArgs { output_dir: Some(dir), .. }, .. } => {
            outputs::create_writable_dir(dir)?;
        }
        _ => {}
    }
    let node = context.node_client()?;
    match command {
        JobCommand::Estimate(args) => submit::estimate(context, &node, args),
        JobCommand::Submit { args, watch, save_input, save } => {
            let is_watched = *watch || save.output_dir.is_some() || save.proof.is_some();
            submit(context, &node, args, save_input.as_deref(), is_watched.then_some(save))
        }
        JobCommand::Watch { job, saved_input, save } => {
            watch::run(context, &node, job.full_id(&node.transport)?, saved_input.as_deref(), save)
        }
        JobCommand::Show(job) => {
            let job = ShownJob::fetch(&node, job)?;
            context.output.document(&job, || job.to_text(&job.fetch_false_seals(&node)));
            Ok(Exit::Ok)
        }
        JobCommand::List { limit, status, after } => {
            let list = node.transport.jobs(*limit, *after, *status)?;
            context.note_pruning(list.covers);
            context.output.document(&list, || text::format_list(&list.jobs));
            if let Some(last) = list.after {
                let filter = status.map(|status| format!(" --status {status}")).unwrap_or_default();
                context
                    .output
                    .progress(&format!("older: palisade job list{filter} --after {last}"));
            }
            Ok(Exit::Ok)
        }
        JobCommand::Explain(job) => explain(context, &node, job),
        JobCommand::Cancel(job) => cancel(context, &node, job),
    }
}

/// Submits a job, and with `watch` waits for its answers.
fn submit(
    context: &Context,
    node: &NodeClient,
    args: &SubmitArgs,
    mut save_input: Option<&Path>,
    watch: Option<&SaveArgs>,
) -> Result<Exit> {
    let chain = node.chain()?;
    let submission = Submission::read(context, node, &chain, args)?;
    let JobOrder { model, requests, .. } = submission.order();
    watch.map(|save| save.check_count(requests.len())).transpose()?;
    let payer = Payer::new(context, node, &chain, &submission)?;
    if model.listing.is_none() {
        suggest_listing(context, &node.transport, &model.root());
    }
    let mut keep_input = |job: &SubmittedJob| {
        // The job is paid for, so the command must not fail here.
        if let Some(Err(error)) = save_input.map(|to| files::save_input(to, &job.input)) {
            context.output.progress(&format!("warning: input not saved: {error:#}"));
        }
        // Of several requests, the first job answers some, so a later job must not replace its input.
        save_input = save_input.filter(|_| requests.len() == 1);
    };
    let job = payer.submit()?;
    let Some(save) = watch else {
        keep_input(&job);
        let text = || format!("{0}\nnext: palisade job watch {0}", job.id);
        context.output.document(&submission.document(&job), text);
        return Ok(Exit::Ok);
    };
    let announce = |job: &SubmittedJob| {
        keep_input(job);
        context.output.event(&submission.document(job), &format!("submitted {}", job.id));
    };
    let (job, ended, result) = payer
        .finish(context, job, save, announce, |report, line| context.output.event(report, line))?;
    let summary = watch::Summary::of_order(&ended, &result);
    summary.report(context, node, save).map_err(|error| in_doubt(&job, &error))?;
    summary.exit(result.require_answers())
}

/// An order that has been checked and priced, with the wallet that pays for it.
struct Payer<'a> {
    client: Client,
    wallet: Wallet,
    order: JobOrder<'a>,
    _node_watch: node_watch::NodeWatch,
}

impl<'a> Payer<'a> {
    fn new(
        context: &Context,
        node: &NodeClient,
        chain: &Chain,
        submission: &'a Submission<'_>,
    ) -> Result<Self> {
        let (client, wallet) = (node.client(chain), node.wallet(chain)?);
        let node_watch = node_watch::NodeWatch::start(&node.transport);
        client.check_access(wallet.address())?;
        submission.quote(&client)?;
        watch::warn_if_chain_stops(context, &node.transport);
        Ok(Self { client, wallet, order: submission.order(), _node_watch: node_watch })
    }

    fn submit(&self) -> Result<SubmittedJob, Problem> {
        self.client.submit(&self.wallet, &self.order)
    }

    /// Waits for a job, and for further ones with the requests whose limits were too low. Returns the last
    /// job, its end, and the answers of all.
    fn finish(
        &self,
        context: &Context,
        mut job: SubmittedJob,
        save: &SaveArgs,
        mut on_submitted: impl FnMut(&SubmittedJob),
        on_status: impl Fn(&Job, &str),
    ) -> Result<(SubmittedJob, EndedJob, OrderResult)> {
        let Self { client, wallet, order, .. } = self;
        loop {
            on_submitted(&job);
            let ended = watch::wait(context, client, save.watched(&job), &on_status)
                .map_err(|error| in_doubt(&job, &error))?;
            // An output that cannot be fetched is paid for. Without one, an error is that of the next job.
            let explain = |problem| {
                if ended.proven().has_outputs() { job.in_doubt(problem) } else { problem }
            };
            match client.conclude(wallet, order, &job, ended.proven()).map_err(explain)? {
                Conclusion::Resubmitted(next) => job = *next,
                Conclusion::Ended(result) => return Ok((job, ended, *result)),
            }
        }
    }
}

fn in_doubt(job: &SubmittedJob, error: &anyhow::Error) -> Problem {
    job.in_doubt(crate::output::from_error(error))
}

impl JobArg {
    /// The full id of the job. The node is asked if the argument is only a prefix.
    pub(crate) fn full_id(&self, transport: &Transport) -> Result<JobId> {
        Ok(self.digits().parse().or_else(|_| transport.job(self.digits()).map(|job| job.id))?)
    }

    /// Answers and proofs have the id `JOB-INDEX`, which stands for its job here.
    fn digits(&self) -> &str {
        let request = self.job.split_once('-').filter(|(_, index)| index.parse::<u32>().is_ok());
        request.map_or(&self.job, |(job, _)| job)
    }
}

/// A node's description of a job.
#[derive(Serialize)]
struct ShownJob {
    #[serde(flatten)]
    job: Job,
    /// Whether its statement proves its status, answer, attesters and cost.
    verified: bool,
    /// Absent unless it is verified.
    #[serde(flatten)]
    names: Option<Names>,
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
        let names = statement.as_ref().map(Names::of);
        Ok(Self { job, verified: statement.is_some(), names, statement })
    }

    /// Without the job's events, which a node may lack, such a seat is only shown as not paid.
    fn fetch_false_seals(&self, node: &NodeClient) -> Vec<ValidatorId> {
        let job = &self.job;
        let is_unpaid = job.payment == PaymentState::Settled
            && job.answer.is_some()
            && job.seats.iter().any(|seat| seat.answer == job.answer && seat.paid.0 == 0);
        let events = is_unpaid.then(|| node.transport.job_events(&job.id).ok()).flatten();
        events.map_or_else(Vec::new, |list| false_seals(job, &list.events))
    }

    fn to_text(&self, false_seals: &[ValidatorId]) -> String {
        let job = format_job(&self.job, self.statement.as_ref(), false_seals);
        if self.verified {
            format!(
                "{job}\nverified by its proof, except for the monikers, reasons and pay of the seats"
            )
        } else {
            format!("{job}\nnot verified: this is only what the node says")
        }
    }
}

/// The output of `job explain`. The events are never verified.
#[derive(Serialize)]
struct ExplainDocument {
    schema: &'static str,
    job: ShownJob,
    events: Vec<Event>,
}

fn explain(context: &Context, node: &NodeClient, job: &JobArg) -> Result<Exit> {
    let job = ShownJob::fetch(node, job)?;
    let events = node.transport.job_events(&job.job.id)?.events;
    let document = ExplainDocument { schema: "palisade.job-explain/1", job, events };
    context.output.document(&document, || {
        let story = story::tell(&document.job.job, &document.events);
        let job = document.job.to_text(&false_seals(&document.job.job, &document.events));
        let time = document.job.job.phases.map(story::time).unwrap_or_default();
        format!("{job}\n\n  height  what happened, as the node says\n{story}{time}")
    });
    Ok(Exit::Ok)
}

fn cancel(context: &Context, node: &NodeClient, job: &JobArg) -> Result<Exit> {
    let chain = node.chain()?;
    let job = job.full_id(&node.transport)?;
    let body = |_| Ok(TxBody::CancelJob(CancelJob { job }));
    let (tx, inclusion) = node.client(&chain).transact(&node.wallet(&chain)?, body)?;
    let document = IncludedTx::new("palisade.job-cancel/1", &tx, &inclusion);
    context
        .output
        .document(&document, || format!("{job} cancelled at height {}", inclusion.height));
    Ok(Exit::Ok)
}
