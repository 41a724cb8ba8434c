//! `palisade run`: pays for one job as `job submit --watch` does, but prints only the answers and one
//! line about the job.

use std::time::Duration;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::{ErrorCode, Exit, printable, refuse};
use palisade_clock::Stopwatch;
use palisade_protocol::units::{Amount, UPAL_PER_PAL};
use palisade_sdk::{EndedJob, OrderResult, Request};
use palisade_terminal::{DIM, Text};

use super::submit::{OrderArgs, Submission};
use super::watch::{Saved, Summary};
use super::{Payer, SaveArgs, answer, outputs, text};
use crate::client::checkpoint::CheckpointArg;
use crate::cmd::Context;
use crate::cmd::model::{MODEL_HELP, open};

#[derive(clap::Args, Debug)]
pub(crate) struct RunArgs {
    #[arg(help = MODEL_HELP)]
    model: String,
    #[command(flatten)]
    checkpoint: CheckpointArg,
    #[command(flatten)]
    order: OrderArgs,
    #[command(flatten)]
    save: SaveArgs,
}

pub(crate) fn run(context: &Context, args: &RunArgs) -> Result<Exit> {
    palisade_terminal::hide_notes();
    let (context, save) = (&context.with_checkpoint(&args.checkpoint)?, &args.save);
    if let Some(file) = save.proof.as_ref().filter(|file| file.exists()) {
        refuse!(ErrorCode::FileExists, "--proof {}", file.display());
    }
    save.check_writable()?;
    if let SaveArgs { output_dir: None, proof: None, no_proof: false } = save {
        outputs::create_writable_dir(".".as_ref())?;
    }
    let node = context.node_client()?;
    let chain = node.chain()?;
    let (model, requests) = args.order.requests.read(|| {
        // A missing network is reported before a download that may take minutes.
        node.transport.wait_until_ready()?;
        open(context, &args.model, Some(&node.transport))
    })?;
    save.check_count(requests.len())?;
    let submission = Submission::new(context, &node, &chain, &args.order, model, requests);
    let payer = Payer::new(context, &node, &chain, &submission)?;
    let started = Stopwatch::start();
    let (job, ended, result) = payer.finish(context, payer.submit()?, save, |_| (), |_, _| ())?;
    let time = started.elapsed();
    result.require_outputs()?;
    let summary = Summary::of_order(&ended, &result);
    let saved =
        summary.save(context, &node, save).map_err(|error| super::in_doubt(&job, &error))?;
    context.output.styled_document(&saved.document, || {
        let answers = answers(payer.order.requests, &result, save);
        Text::from(answers.as_str()).styled(DIM, receipt(time, &ended, &result, &saved))
    });
    summary.exit(result.require_answers())
}

/// Several answers are numbered from 1, as the rows of a file are.
fn answers(requests: &[Request], result: &OrderResult, save: &SaveArgs) -> String {
    let (mut text, width) = (String::new(), requests.len().to_string().len());
    for ((request, one), number) in requests.iter().zip(result.answers()).zip(1..) {
        let margin = if requests.len() > 1 { format!("{number:>width$}  ") } else { String::new() };
        let advice = match &save.output_dir {
            Some(dir) => format!("see {}", dir.display()),
            None => format!("palisade job watch {:.12} --output-dir DIR saves it", one.id()),
        };
        let tensor = |tensor: &_| outputs::to_text_with_advice(tensor, &advice);
        for line in answer::brief(request, one.response(), tensor) {
            text += &format!("{margin}{line}\n");
        }
    }
    text
}

/// This is always the last line, so a text that a model writes cannot take its place.
fn receipt(time: Duration, job: &EndedJob, result: &OrderResult, saved: &Saved) -> String {
    let mut cost = rounded(result.total_cost().saturating_sub(result.model_fee()));
    if result.model_fee() > Amount::ZERO {
        cost += &format!(" + {} model fee", rounded(result.model_fee()));
    }
    if result.model_deposit() > Amount::ZERO {
        cost += &format!(" + {} deposit", rounded(result.model_deposit()));
    }
    let validators = text::attester_names(job.report(), &job.proven().statement().attesters);
    let proof = saved.proof_location().map(|path| printable(&path.to_string_lossy()));
    let proof = proof.unwrap_or_else(|| "proof not saved".to_owned());
    format!("{:.1} s · {cost} · run by {validators} · {proof}", time.as_secs_f64())
}

/// To a hundredth of a PAL, unless the amount is less than that.
fn rounded(Amount(upal): Amount) -> String {
    const STEP: u64 = UPAL_PER_PAL / 100;
    format_pal(if upal < STEP { upal } else { upal.saturating_add(STEP / 2) / STEP * STEP })
}
