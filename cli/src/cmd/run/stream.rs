//! Decides all batches of a command, several at a time, and sums up what they have cost.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Exit, Problem, printable};
use palisade_clock::Stopwatch;
use palisade_protocol::params::{ModelPrice, Params};
use palisade_protocol::statement::Statement;
use palisade_protocol::units::{Amount, UPAL_PER_PAL};
use palisade_records::RecordId;
use palisade_sdk::{EndedJob, JobOrder};
use palisade_terminal::Task;
use serde::Serialize;

use super::budget::Budget;
use super::check::CheckedInput;
use super::paid::{BatchEnd, Payer, SavedProofs, Sharing};
use super::pipeline::in_order;
use super::printer::{Printer, Tally};
use crate::jobs::progress::advise_on_interrupt;
use crate::jobs::summary::JobDocument;
use crate::jobs::text;
use crate::output::{Format, from_error};

/// A job takes a few blocks however small it is, so validators need many at once to stay busy. Each takes up
/// to about 20 MiB here, and a file of a million rows must stay below 256 MiB.
const BATCHES_AT_ONCE: usize = 6;

/// The members of the JSON output that follow `results`.
#[derive(Serialize)]
struct RunDocument {
    /// The last job, but with the costs and failures of all.
    #[serde(flatten)]
    job: Option<JobDocument>,
    earlier_requests: usize,
    refused_rows: usize,
}

/// What all batches so far come to.
#[derive(Default)]
struct Totals {
    paid_batches: usize,
    /// With the model's fee.
    cost: Amount,
    model: ModelPrice,
    last_job: Option<EndedJob>,
    last_earlier: Option<Statement>,
    last_id: Option<RecordId>,
    proofs: SavedProofs,
    request_error: Option<Problem>,
    obstacle: Option<Problem>,
}

/// Prints the answers once they are verified.
pub(super) fn decide(payer: &Payer<'_>, input: &CheckedInput<'_>) -> Result<Exit> {
    let output = payer.context.output;
    let params = payer.client.params()?;
    let mut batches = input.batches(&params).peekable();
    let first = batches.next();
    let (sharing, progress) = if batches.peek().is_none() {
        (Sharing::Alone, None)
    } else {
        let budget = payer.terms.max_price().map(|limit| budget(payer, input, &params, limit));
        advise_on_interrupt(output, advice_to_resume(payer, input).to_owned());
        (Sharing::Several(budget.transpose()?), Some(Task::items("deciding", input.rows as u64)))
    };
    let layout = payer.args.layout(payer.context, input);
    let mut printer = Printer::new(output, layout.style, progress);
    let mut totals = Totals::default();
    let started = Stopwatch::start();
    let decide = |batch: Result<_>| {
        let end = match batch {
            Ok(_) if output.is_closed() => {
                BatchEnd { obstacle: Some(unread()), ..BatchEnd::default() }
            }
            Ok(batch) => payer.decide(&batch, &sharing, &layout),
            Err(error) => BatchEnd { obstacle: Some(from_error(&error)), ..BatchEnd::default() },
        };
        if end.obstacle.is_some() { ControlFlow::Break(end) } else { ControlFlow::Continue(end) }
    };
    in_order(first.into_iter().chain(batches), BATCHES_AT_ONCE, decide, |mut end| {
        let page = std::mem::take(&mut end.page);
        // A command that fails before its first answer prints only its error.
        if !printer.is_empty() || page.tally.answers > 0 || end.obstacle.is_none() {
            printer.print(page);
        }
        totals.add(end);
    });

    let answers = printer.tally().answers;
    if let Some(error) = &totals.proofs.first_failure {
        let others = totals.proofs.failures - 1;
        let others = if others > 0 { format!(" (nor were {others} more)") } else { String::new() };
        output.notice(&format!("warning: proof not saved: {error:#}{others}"));
    }
    if !printer.is_empty() {
        let document = totals.document(payer, input, printer.tally());
        let receipt = totals.receipt(started.elapsed(), input, printer.tally());
        printer.finish(&document, &receipt)?;
    }
    if let Some(mut problem) = totals.obstacle {
        if matches!(sharing, Sharing::Several(_)) && answers > 0 {
            problem.detail += &format!("; {answers} of {} rows have their answers", input.rows);
            output.notice(&format!("note: to finish, {}", advice_to_resume(payer, input)));
        }
        return Err(problem.into());
    }
    totals.request_error.map_or_else(|| input.exit(), |problem| Err(problem.into()))
}

/// Whoever looks at the first answers with `head` does not want to pay for the whole file.
fn unread() -> Problem {
    Problem::new(
        ErrorCode::StorageFailed,
        "nothing reads stdout any more, so no further job was paid for",
    )
    .hint("To decide all rows, send the answers to a file: palisade run … > FILE")
}

fn advice_to_resume(payer: &Payer<'_>, input: &CheckedInput<'_>) -> &'static str {
    if input.first_reference.is_none() {
        "run only the rows without an answer, because without references all would be decided anew"
    } else if payer.args.again {
        "run only the rows without an answer, because --again would decide all anew"
    } else {
        "run the same command again, which pays only for the cases that are left"
    }
}

/// Fails unless the limit covers all cases that are still to be decided, so that a file is not left half done.
fn budget(
    payer: &Payer<'_>,
    input: &CheckedInput<'_>,
    params: &Params,
    limit: Amount,
) -> Result<Budget> {
    let task = Task::items("finding the price", input.rows as u64);
    let mut rows = 0;
    let mut jobs = 0;
    let mut price = Amount::ZERO;
    let mut model_fee = Amount::ZERO;
    for batch in input.batches(params) {
        let batch = batch?;
        let requests = batch.select(&payer.plan(&batch)?.new);
        if !requests.is_empty() {
            let job = payer.terms.job(&requests);
            let quote = payer.client.quote(&JobOrder { max_price: None, ..job.order() })?;
            jobs += 1;
            price = price.saturating_add(quote.price);
            model_fee = quote.model_fee;
        }
        rows += batch.len();
        task.set(rows as u64);
    }
    let total = price.saturating_add(model_fee);
    payer.terms.check_limit(total)?;
    Ok(Budget::new(limit, total, BATCHES_AT_ONCE.min(jobs)))
}

impl Totals {
    fn add(&mut self, end: BatchEnd) {
        if let Some(payment) = end.payment {
            self.paid_batches += 1;
            self.cost = self.cost.saturating_add(payment.total);
            self.model.fee = self.model.fee.saturating_add(payment.model_fee);
            self.model.deposit = self.model.deposit.saturating_add(payment.model_deposit);
            self.last_job = Some(payment.last_job);
        }
        self.last_earlier = end.earlier.or(self.last_earlier.take());
        self.last_id = end.last_id.or(self.last_id);
        self.proofs.merge(end.proofs);
        self.request_error = self.request_error.take().or(end.request_error);
        // A job that may be paid for must win, because another exit code would hide it.
        let is_in_doubt =
            |it: &Problem| matches!(Exit::of(it.exit_code), Exit::InDoubt | Exit::CheckFailed);
        let obstacles = self.obstacle.take().into_iter().chain(end.obstacle);
        self.obstacle = obstacles.min_by_key(|problem| !is_in_doubt(problem));
    }

    fn document(&self, payer: &Payer<'_>, input: &CheckedInput<'_>, tally: &Tally) -> RunDocument {
        // Nodes forget old jobs, so the description of an earlier one may be missing.
        let described_earlier = || {
            let earlier = self.last_earlier.as_ref();
            let id = earlier.filter(|_| payer.context.output.format != Format::Human)?.job;
            payer.client.confirm(&payer.client.transport().job(&id.to_string()).ok()?).ok()?
        };
        let ended = self.last_job.clone().or_else(described_earlier);
        let statement = ended.as_ref().map(|job| job.proven().statement());
        let job = statement.or(self.last_earlier.as_ref()).map(|statement| {
            let mut job = JobDocument::new(statement, ended.as_ref().map(EndedJob::report));
            job.model_fee = self.model.fee.to_string();
            job.model_deposit = self.model.deposit.to_string();
            job.total_cost = self.cost.to_string();
            job.failed_requests = Some(tally.errors);
            job.proof = self.proofs.last.clone().filter(|_| input.rows == 1);
            job
        });
        RunDocument { job, earlier_requests: tally.earlier, refused_rows: input.bad_rows }
    }

    fn receipt(&self, time: Duration, input: &CheckedInput<'_>, tally: &Tally) -> String {
        let mut cost = rounded(self.cost.saturating_sub(self.model.fee));
        if self.model.fee > Amount::ZERO {
            cost += &format!(" + {} model fee", rounded(self.model.fee));
        }
        if self.model.deposit > Amount::ZERO {
            cost += &format!(" + {} deposit", rounded(self.model.deposit));
        }
        let mut parts = vec![format!("{:.1} s", time.as_secs_f64()), cost];
        parts.extend(self.last_job.as_ref().map(|job| match self.paid_batches {
            1 => {
                let attesters = &job.proven().statement().attesters;
                format!("signed by {}", text::attester_names(job.report(), attesters))
            }
            count => format!("{count} jobs"),
        }));
        if tally.earlier > 0 {
            parts.push(format!("{} decided earlier (--again decides anew)", tally.earlier));
        }
        parts.push(self.location(input, tally));
        parts.join(" · ")
    }

    /// Where the proofs are: in the files that were saved, or else under what the database finds them.
    fn location(&self, input: &CheckedInput<'_>, tally: &Tally) -> String {
        match (self.proofs.last.as_deref(), input.rows, &input.first_reference, self.last_id) {
            (Some(file), 1, ..) => printable(file),
            (Some(file), ..) => {
                printable(&palisade_fs::parent_dir(Path::new(file)).to_string_lossy())
            }
            (None, 1, Some(reference), _) => format!("recorded as {}", printable(reference)),
            (None, 1, None, Some(id)) => {
                format!("recorded as {:.12}-{}", id.job.to_string(), id.index)
            }
            _ => format!("{} answers recorded", tally.answers),
        }
    }
}

/// To a hundredth of a PAL, unless the amount is less than that.
fn rounded(Amount(upal): Amount) -> String {
    const STEP: u64 = UPAL_PER_PAL / 100;
    format_pal(if upal < STEP { upal } else { upal.saturating_add(STEP / 2) / STEP * STEP })
}
