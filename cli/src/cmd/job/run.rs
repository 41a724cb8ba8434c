//! `palisade run`: pays for one job as `job submit --watch` does, but prints only the answers and one
//! line about the job.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Exit, Problem, printable, refuse};
use palisade_clock::Stopwatch;
use palisade_home::ChainGenesis;
use palisade_protocol::units::{Amount, UPAL_PER_PAL};
use palisade_sdk::{OrderResult, Request, VerifiedAnswer};
use palisade_terminal::{DIM, Text};

use super::references::RowName;
use super::submit::{DescribedJob, OrderArgs};
use super::summary::{JobSummary, SavedFiles};
use super::{PaidOrder, PricedOrder, SaveArgs, answer, csv_answers, outputs, text};
use crate::client::checkpoint::CheckpointArg;
use crate::client::node_client::NodeClient;
use crate::client::records::KeepArg;
use crate::cmd::Context;
use crate::cmd::model::{MODEL_HELP, open};
use crate::output::Format;

/// Names are aligned up to this length, so that one long reference does not widen every line.
const MARGIN_CHARS_MAX: usize = 40;

#[derive(clap::Args, Debug)]
pub(crate) struct RunArgs {
    #[arg(help = MODEL_HELP)]
    model: String,
    /// Print the answers as CSV, with the columns reference, answer, score, reasons, error and id.
    #[arg(long)]
    csv: bool,
    #[command(flatten)]
    keep: KeepArg,
    #[command(flatten)]
    checkpoint: CheckpointArg,
    #[command(flatten)]
    order: OrderArgs,
    #[command(flatten)]
    save: SaveArgs,
}

pub(crate) fn run(context: &Context, args: &RunArgs) -> Result<Exit> {
    palisade_terminal::hide_notes();
    let context = &context.with_checkpoint(&args.checkpoint)?;
    let save = &args.save;
    if args.csv && context.output.format != Format::Human {
        let problem =
            Problem::new(ErrorCode::Usage, "--csv and --output ask for different formats");
        return Err(problem.hint("Leave out one of them.").into());
    }
    if let Some(file) = save.proof_file().filter(|file| file.exists()) {
        refuse!(ErrorCode::FileExists, "--proof {}", file.display());
    }
    save.check_writable()?;
    let node = context.node_client()?;
    let chain = node.chain()?;
    let (model, requests) = args.order.requests.read(|| {
        // A missing network is reported before a download that may take minutes.
        node.transport.wait_until_ready()?;
        open(context, &args.model, Some(&node.transport))
    })?;
    save.prepare_for(requests.len())?;
    // This comes before the payer, which starts to close the jobs that others have left open.
    refuse_open_cases(&node, &chain, &requests)?;
    let submission = DescribedJob::new(context, &node, &chain, &args.order, model, requests);
    let payer = PricedOrder::new(context, &node, &chain, &submission, &args.keep)?;
    let requests = payer.order.requests;
    let started = Stopwatch::start();
    let paid = payer.finish(context, payer.submit()?, |_| Ok(()), |_, _| ())?;
    let time = started.elapsed();
    paid.result.require_outputs()?;
    let summary = JobSummary::of_order(&paid, requests);
    let saved = summary.save(context, &node, save).map_err(|error| paid.in_doubt(&error))?;
    let receipt = receipt(time, &paid, &location(&saved, requests, &paid.result));
    if args.csv {
        let table = csv_answers::to_text(requests, &paid.result, save)
            .map_err(|error| paid.in_doubt(&error))?;
        context.output.document(&saved.document, || table);
        if !context.output.quiet {
            context.output.notice(&receipt);
        }
    } else {
        context.output.styled_document(&saved.document, || {
            Text::from(answers(requests, &paid.result, save)).styled(DIM, receipt)
        });
    }
    summary.exit(paid.result.require_answers())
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

/// Each line of several answers begins with the reference of its request, or else with its number.
fn answers(requests: &[Request], result: &OrderResult, save: &SaveArgs) -> String {
    let name = |(index, request)| RowName::of(Some(request), index).to_text();
    let names: Vec<String> = requests.iter().enumerate().map(name).collect();
    let width =
        names.iter().map(|name| name.chars().count()).max().unwrap_or(0).min(MARGIN_CHARS_MAX);
    let mut text = String::new();
    for ((request, one), name) in requests.iter().zip(result.answers()).zip(&names) {
        let margin = if requests.len() > 1 { format!("{name:>width$}  ") } else { String::new() };
        for line in brief(request, one, save) {
            text += &format!("{margin}{line}\n");
        }
    }
    text
}

/// The lines of one answer, with advice on how to get a tensor that is too long to print.
pub(super) fn brief(request: &Request, one: VerifiedAnswer<'_>, save: &SaveArgs) -> Vec<String> {
    let advice = match &save.output_dir {
        Some(dir) => format!("see {}", dir.display()),
        None => format!("palisade job watch {:.12} --output-dir DIR saves it", one.id()),
    };
    answer::brief(request, one.response(), |tensor| outputs::to_text_with_advice(tensor, &advice))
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

/// This is always the last line, so a text that a model writes cannot take its place.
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
