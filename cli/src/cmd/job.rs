//! `palisade job …`: submits jobs, follows them and prints their results.

pub(crate) mod answer;
mod csv_answers;
mod decision;
mod inputs;
mod narration;
mod node_watch;
pub(super) mod outputs;
mod probe;
pub(super) mod recorded;
pub(crate) mod references;
pub(super) mod requests;
pub(crate) mod run;
mod save;
mod submit;
mod summary;
mod text;
mod watch;

use anyhow::Result;
use clap::Subcommand;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use palisade_api::events::Event;
use palisade_api::jobs::{Job, JobStatus, PaymentState};
use palisade_api::{Exit, Problem};
use palisade_home::ChainGenesis;
use palisade_protocol::digest::{JobId, ValidatorId};
use palisade_protocol::statement::Statement;
use palisade_protocol::tx::{CancelJob, TxBody};
use palisade_sdk::{
    Client, EndedJob, JobOrder, OpenOrder, OrderResult, SubmittedJob, Transport, Wallet,
};
use serde::Serialize;

use self::save::SaveArgs;
use self::submit::DescribedJob;
pub(crate) use self::submit::SubmitArgs;
use self::summary::JobSummary;
use self::text::{MemberNames, false_seals, format_job};
use self::watch::JobProgress;
use super::Context;
use super::account::IncludedTx;
use super::model::listings::suggest_listing;
use crate::client::node_client::NodeClient;
use crate::client::records::KeepArg;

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
        #[command(flatten)]
        keep: KeepArg,
        #[command(flatten)]
        args: Box<SubmitArgs>,
        #[command(flatten)]
        save: SaveArgs,
    },
    /// Wait for a job, and print and record its result once it is proven.
    Watch {
        #[command(flatten)]
        job: JobArg,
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

pub(crate) fn run(context: &Context, command: &JobCommand) -> Result<Exit> {
    match command {
        JobCommand::Submit { save, .. } => {
            save.check_writable()?;
            save.check_replaceable()?;
        }
        JobCommand::Watch { save, .. } => save.check_writable()?,
        _ => {}
    }
    let node = context.node_client()?;
    match command {
        JobCommand::Estimate(args) => submit::estimate(context, &node, args),
        JobCommand::Submit { args, watch, keep, save } => {
            let is_watched = *watch || save.names_files();
            submit(context, &node, args, keep, is_watched.then_some(save))
        }
        JobCommand::Watch { job, save } => {
            watch::run(context, &node, job.full_id(&node.transport)?, save)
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
    keep: &KeepArg,
    watch: Option<&SaveArgs>,
) -> Result<Exit> {
    let chain = node.chain()?;
    let submission = DescribedJob::read(context, node, &chain, args)?;
    let JobOrder { model, requests, .. } = submission.order();
    watch.map(|save| save.prepare_for(requests.len())).transpose()?;
    let payer = PricedOrder::new(context, node, &chain, &submission, keep)?;
    if model.listing.is_none() {
        suggest_listing(context, &node.transport, &model.root());
    }
    let mut order = payer.submit()?;
    let Some(save) = watch else {
        // The job stays open in the database, with its input, until `job watch` or a later payment closes it.
        let inclusion = order.wait_for_block()?;
        let text = || format!("{0}\nnext: palisade job watch {0}", order.job().id);
        context.output.document(&submission.document(order.job(), &inclusion), text);
        return Ok(Exit::Ok);
    };
    let announce = |order: &mut OpenOrder<'_>| {
        let inclusion = order.wait_for_block()?;
        let job = order.job();
        context
            .output
            .event(&submission.document(job, &inclusion), &format!("submitted {}", job.id));
        Ok(())
    };
    let paid = payer
        .finish(context, order, announce, |report, line| context.output.event(report, line))?;
    let summary = JobSummary::of_order(&paid, requests);
    summary.report(context, node, save).map_err(|error| paid.in_doubt(&error))?;
    summary.exit(paid.result.require_answers())
}

/// An order that has been checked and priced, with the wallet that pays for it.
struct PricedOrder<'a> {
    client: Client,
    wallet: Wallet,
    order: JobOrder<'a>,
    _node_watch: node_watch::NodeWatch,
}

/// An order that has ended, and whose answers are recorded.
struct PaidOrder {
    last_submitted: SubmittedJob,
    last_ended: EndedJob,
    result: OrderResult,
}

impl PaidOrder {
    /// Makes an error say that the job must not be paid for again.
    fn in_doubt(&self, error: &anyhow::Error) -> Problem {
        self.last_submitted.in_doubt(crate::output::from_error(error))
    }
}

impl<'a> PricedOrder<'a> {
    fn new(
        context: &Context,
        node: &NodeClient,
        chain: &ChainGenesis,
        submission: &'a DescribedJob<'_>,
        keep: &KeepArg,
    ) -> Result<Self> {
        let wallet = node.wallet(chain)?;
        // This comes before the quote, whose prices would age while the user thinks.
        keep.apply_or_ask(&node.database()?, chain)?;
        let client = node.paying_client(chain, &wallet)?;
        let node_watch = node_watch::NodeWatch::start(&node.transport);
        client.check_access(wallet.address())?;
        submission.quote(&client)?;
        watch::warn_if_chain_stops(context, &node.transport);
        Ok(Self { client, wallet, order: submission.order(), _node_watch: node_watch })
    }

    fn submit(&self) -> Result<OpenOrder<'_>, Problem> {
        self.client.submit(&self.wallet, &self.order)
    }

    /// Waits for a job, and for further ones with the requests whose limits were too low. These are the steps
    /// of [`OpenOrder::wait`], with their progress shown.
    fn finish(
        &self,
        context: &Context,
        mut order: OpenOrder<'_>,
        on_submitted: impl Fn(&mut OpenOrder<'_>) -> Result<(), Problem>,
        on_status: impl Fn(&Job, &str),
    ) -> Result<PaidOrder> {
        let mut follow = || loop {
            let mut progress = JobProgress::start(context, order.job().id);
            on_submitted(&mut order)?;
            let end = order.wait_for_end(|report| progress.show(report, &on_status))?;
            drop(progress);
            if let Some(result) = order.finish(&end)? {
                return Ok(result);
            }
        };
        let followed: Result<OrderResult, Problem> = follow();
        let last_submitted = order.job().clone();
        let result = followed.or_else(|problem| order.abandon(problem))?;
        let last_ended = self.client.ended_job(result.last_job());
        let last_ended = last_ended.map_err(|problem| last_submitted.in_doubt(problem))?;
        Ok(PaidOrder { last_submitted, last_ended, result })
    }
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
    names: Option<MemberNames>,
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
        let narration = narration::narrate(&document.job.job, &document.events);
        let job = document.job.to_text(&false_seals(&document.job.job, &document.events));
        let time = document.job.job.phases.map(narration::time).unwrap_or_default();
        format!("{job}\n\n  height  what happened, as the node says\n{narration}{time}")
    });
    Ok(Exit::Ok)
}

fn cancel(context: &Context, node: &NodeClient, job: &JobArg) -> Result<Exit> {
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
