//! Pays for the job of `palisade run`, and waits for its answers.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::jobs::Job;
use palisade_api::{ErrorCode, Exit, Problem, printable};
use palisade_clock::Stopwatch;
use palisade_home::ChainGenesis;
use palisade_protocol::units::{Amount, UPAL_PER_PAL};
use palisade_records::Filter;
use palisade_sdk::{
    Client, EndedJob, JobOrder, OpenOrder, OrderResult, Request, SubmittedJob, Wallet,
};

use super::RunArgs;
use super::answers::{self, AnsweredRequest};
use super::order::DescribedJob;
use crate::client::node_client::NodeClient;
use crate::client::records::KeepArg;
use crate::cmd::Context;
use crate::cmd::job::node_watch::NodeWatch;
use crate::cmd::job::summary::{JobSummary, SavedFiles};
use crate::cmd::job::text;
use crate::cmd::job::watch::{JobProgress, warn_if_chain_stops};
use crate::output::{Format, from_error};

/// Differing decisions are looked for in jobs of up to this many requests, because each takes a query.
const COMPARED_REQUESTS_MAX: usize = 100;
/// How many of a case's newest records are compared.
const COMPARED_RECORDS_MAX: usize = 100;

/// An order that has been checked and priced, with the wallet that pays for it.
pub(super) struct PricedOrder<'a> {
    context: &'a Context,
    job: &'a DescribedJob<'a>,
    order: JobOrder<'a>,
    client: Client,
    wallet: Wallet,
    _node_watch: NodeWatch,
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
        self.last_submitted.in_doubt(from_error(error))
    }
}

impl<'a> PricedOrder<'a> {
    pub(super) fn new(
        context: &'a Context,
        node: &NodeClient,
        chain: &ChainGenesis,
        job: &'a DescribedJob<'a>,
        keep: &KeepArg,
    ) -> Result<Self> {
        let order = job.order();
        // This comes before the paying client, which starts to close the jobs that others have left open.
        refuse_open_cases(node, chain, order.requests)?;
        let wallet = node.wallet(chain)?;
        // This comes before the quote, whose prices would age while the user thinks.
        keep.apply_or_ask(&node.database()?, chain)?;
        let client = node.paying_client(chain, &wallet)?;
        let node_watch = NodeWatch::start(&node.transport);
        client.check_access(wallet.address())?;
        job.quote(&client)?;
        warn_if_chain_stops(context, &node.transport);
        Ok(Self { context, job, order, client, wallet, _node_watch: node_watch })
    }

    /// Returns once a block has the job. It stays open in the database, with its input, until `job watch` or a
    /// later payment closes it.
    pub(super) fn pay(&self) -> Result<Exit> {
        let mut order = self.client.submit(&self.wallet, &self.order)?;
        let inclusion = order.wait_for_block()?;
        let text = || format!("{0}\nnext: palisade job watch {0}", order.job().id);
        self.context.output.document(&self.job.document(order.job(), &inclusion), text);
        Ok(Exit::Ok)
    }

    /// Saves and prints the answers once they are verified.
    pub(super) fn pay_and_wait(&self, node: &NodeClient, args: &RunArgs) -> Result<Exit> {
        let context = self.context;
        let requests = self.order.requests;
        let started = Stopwatch::start();
        let paid = self.finish(self.client.submit(&self.wallet, &self.order)?)?;
        let time = started.elapsed();
        paid.result.require_outputs()?;

        let summary = JobSummary::of_order(&paid.last_ended, &paid.result, requests);
        let saved =
            summary.save(context, node, &args.save).map_err(|error| paid.in_doubt(&error))?;
        // These do not fail the command, because the answers are paid for and recorded.
        for error in &saved.proof_errors {
            context.output.notice(&format!("warning: proof not saved: {error:#}"));
        }
        if let Err(error) = warn_of_differing_decisions(context, node, &paid.last_ended, requests) {
            context.output.notice(&format!("warning: earlier decisions not compared: {error:#}"));
        }
        let answered: Vec<_> = requests
            .iter()
            .zip(paid.result.answers())
            .map(|(request, one)| AnsweredRequest {
                request,
                response: one.response(),
                id: Some(one.id()),
            })
            .collect();
        let receipt = receipt(time, &paid, &location(&saved, requests, &paid.result));
        answers::print(context, args, &saved.document, &answered, receipt)
            .map_err(|error| paid.in_doubt(&error))?;
        summary.exit(paid.result.require_answers())
    }

    /// Waits for a job, and for further ones with the requests whose limits were too low. These are the steps
    /// of [`OpenOrder::wait`], with their progress shown.
    fn finish(&self, mut order: OpenOrder<'_>) -> Result<PaidOrder> {
        let output = self.context.output;
        // In the other formats, stdout has only the answers.
        let prints_events = output.format == Format::Jsonl;
        let on_status = |report: &Job, line: &str| {
            if prints_events {
                output.event(report, line);
            }
        };
        let mut follow = || loop {
            let mut progress = JobProgress::start(self.context, order.job().id);
            if prints_events {
                let inclusion = order.wait_for_block()?;
                output.event(&self.job.document(order.job(), &inclusion), "submitted");
            }
            let end = order.wait_for_end(|report| progress.show(report, on_status))?;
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

/// Repeating an interrupted command would decide its cases twice. The jobs of other chains do not count,
/// because `job watch` could not finish them on this one.
fn refuse_open_cases(node: &NodeClient, chain: &ChainGenesis, requests: &[Request]) -> Result<()> {
    let references: BTreeSet<&str> =
        requests.iter().filter_map(|request| request.reference.as_deref()).collect();
    if references.is_empty() {
        return Ok(());
    }
    let database = node.database()?;
    match database.require_existing() {
        Err(problem) if problem.code == ErrorCode::RecordsMissing => return Ok(()),
        checked => checked?,
    }
    let cases = database.open_cases(&references)?;
    let Some(case) = cases.iter().find(|case| case.chain == chain.id) else { return Ok(()) };
    let text = format!(
        "job {:.12} with the case \"{}\" is still open, so nothing was sent or paid now",
        case.job,
        printable(&case.reference)
    );
    let hint = format!("palisade job watch {} prints and records its answers.", case.job);
    Err(Problem::new(ErrorCode::RecordsJobOpen, text).hint(hint).into())
}

/// Warns of each case that the model of a recorded job has decided in more than one way.
fn warn_of_differing_decisions(
    context: &Context,
    node: &NodeClient,
    job: &EndedJob,
    requests: &[Request],
) -> Result<()> {
    let references = Vec::from_iter(requests.iter().filter_map(|it| it.reference.as_deref()));
    if references.is_empty() || references.len() > COMPARED_REQUESTS_MAX {
        return Ok(());
    }
    let database = node.database()?;
    let statement = job.proven().statement();
    for reference in references {
        let filter = Filter {
            reference: Some(reference.to_owned()),
            model: Some(statement.model_root.to_string()),
            chain: Some(statement.chain),
            ..Filter::default()
        };
        let records = database.find_newest(&filter, None, COMPARED_RECORDS_MAX)?;
        let decisions = BTreeSet::from_iter(records.into_iter().filter_map(|it| it.decision));
        if decisions.len() > 1 {
            context.output.notice(&format!(
                "warning: the case \"{}\" now has differing decisions ({}), which an audit reports",
                printable(reference),
                printable(&Vec::from_iter(decisions).join(", "))
            ));
        }
    }
    Ok(())
}

/// Where the proofs are: in the files that were saved, or else under what the database finds them.
fn location(saved: &SavedFiles, requests: &[Request], result: &OrderResult) -> String {
    if let Some(path) = saved.proof_location() {
        return printable(&path.to_string_lossy());
    }
    match (requests, result.answers().next()) {
        ([Request { reference: Some(reference), .. }], _) => {
            format!("recorded as {}", printable(reference))
        }
        ([_], Some(only)) => format!("recorded as {:.12}-{}", only.id(), only.index()),
        _ => format!("{} answers recorded", requests.len()),
    }
}

fn receipt(time: Duration, paid: &PaidOrder, location: &str) -> String {
    let PaidOrder { last_ended: job, result, .. } = paid;
    let mut cost = rounded(result.total_cost().saturating_sub(result.model_fee()));
    if result.model_fee() > Amount::ZERO {
        cost += &format!(" + {} model fee", rounded(result.model_fee()));
    }
    if result.model_deposit() > Amount::ZERO {
        cost += &format!(" + {} deposit", rounded(result.model_deposit()));
    }
    let validators = text::attester_names(job.report(), &job.proven().statement().attesters);
    format!("{:.1} s · {cost} · run by {validators} · {location}", time.as_secs_f64())
}

/// To a hundredth of a PAL, unless the amount is less than that.
fn rounded(Amount(upal): Amount) -> String {
    const STEP: u64 = UPAL_PER_PAL / 100;
    format_pal(if upal < STEP { upal } else { upal.saturating_add(STEP / 2) / STEP * STEP })
}
