//! The verdict as text for people. All words of the sender are set apart as quotations.

use palisade_api::amount::format_pal;
use palisade_clock::timestamp::rfc3339;
use palisade_protocol::statement::OUTCOME_OK;
use palisade_sdk::CheckpointSource;
use palisade_sdk::proof::report::{
    ClaimedOrigin, Integer, ProofContent, Proven, ReportedLimits, ReportedModel, ShownRow,
    ShownTensor, TextPiece,
};
use palisade_sdk::proof::{Failure, Report};
use palisade_terminal::Text;

use super::{VerifyFindings, verdict_style};
use crate::page::{TextPage, padded};
use crate::proofs::rerun::{REPRODUCED, Rerun};

const LEGEND: &str = "Text after | is quoted from the file.";

/// Whether to show the rows that the web page folds away too. Many are JSON.
#[derive(Clone, Copy)]
pub(super) enum Details {
    Folded,
    Shown,
}

pub(super) fn describe(
    mut page: TextPage,
    findings: &VerifyFindings,
    sources: &[CheckpointSource],
    details: Details,
) -> Text {
    if let (Report::Proven(proven), None) = (&findings.report, findings.not_reproduced()) {
        reference(&mut page, &proven.content);
    }
    let above_headline = page.take();
    match (&findings.report, &findings.rerun) {
        (_, Some(Rerun::NotReproduced(cause))) => page.line(&cause.headline()),
        (_, Some(Rerun::Reproduced(Some(reproduced)))) => {
            page.line(REPRODUCED);
            page.line("This does not show that any chain ran the job, or when, or for whom.");
            page.line(&format!("Here, {}", reproduced.summary));
            quote(&mut page, reproduced);
            content(&mut page, reproduced, details);
            page.heading(&findings.headline());
        }
        (report @ Report::Proven(proven), rerun) => {
            page.line(&report.headline());
            quote(&mut page, &proven.content);
            provenance(&mut page, proven);
            if rerun.is_some() {
                page.line(REPRODUCED);
            }
            content(&mut page, &proven.content, details);
            job(&mut page, proven);
            chain(&mut page, proven, sources);
        }
        (Report::NotProven(_), _) => page.line(&findings.headline()),
    }
    if let Some(problem) = findings.problem() {
        page.line(&format!("next: {}", problem.hint));
    }
    let rest = page.finish();
    let (headline, rest) = rest.split_at(rest.find('\n').unwrap_or(rest.len()));
    Text::from(above_headline).styled(verdict_style(findings.problem()), headline).plain(rest)
}

/// What to do about a file that is not proven. `FILE` stands for its name, which the sender chose.
pub(super) fn next_step(failure: &Failure) -> String {
    let command: &str = match failure {
        Failure::NoCheckpoint { size } | Failure::EarlyCheckpoint { size } => &format!(
            "palisade verify FILE --checkpoint URL asks a member's site or a node. Offline: --checkpoint {size}:ROOT, \
             which your source gets from palisade chain checkpoint --size {size}"
        ),
        Failure::NoPath { .. } | Failure::CheckpointsUnlinked => {
            "To name a node or site: palisade verify FILE --checkpoint SIZE:ROOT --history URL|DIR"
        }
        Failure::CheckpointsConflict | Failure::OtherHistory | Failure::NotInHistory => {
            "To derive a checkpoint yourself: palisade chain checkpoint"
        }
        Failure::OtherModel => {
            "A root also covers the model's name; --model FILE.onnx accepts any name. For a text \
             model, --model needs the name of your import: palisade model list --local"
        }
        Failure::OtherListing(_) | Failure::NoListing => "Then: palisade verify FILE --model ROOT",
        _ => "Then: palisade verify FILE",
    };
    format!("{} {command}", failure.advice())
}

/// The sender's reference, on a line above the headline.
fn reference(page: &mut TextPage, content: &ProofContent) {
    if !content.reference.is_empty() {
        page.pieces("Case ", &content.reference);
    }
}

/// The answer that completes the headline, and what led to it if it is a decision.
fn quote(page: &mut TextPage, content: &ProofContent) {
    if !content.quote.is_empty() {
        page.pieces("  ", &content.quote);
    }
    if let Some(decision) = &content.decision {
        decision.grounds().iter().for_each(|sentence| page.sentence(sentence));
    }
}

/// Who listed the model, who ran it, and where the checkpoints came from.
fn provenance(page: &mut TextPage, proven: &Proven) {
    for sentence in &proven.provenance {
        page.paragraph("", sentence);
    }
}

/// The result of a comparison, and what the marks in the texts mean.
fn notices(page: &mut TextPage, content: &ProofContent) {
    if let Some(comparison) = content.comparison {
        page.paragraph("Compared: ", comparison.text());
    }
    for mark in &content.marks {
        page.paragraph("Marked: ", &format!("⟦{}⟧ {}", mark.code(), mark.text()));
    }
}

fn content(page: &mut TextPage, content: &ProofContent, details: Details) {
    for warning in &content.warnings {
        page.paragraph("Warning: ", warning.text());
    }
    notices(page, content);
    page.line(LEGEND);
    section(page, "Request", &content.rows.question);
    section(page, "Response", &content.rows.answer);
    section(page, "Also in the request", &content.rows.settings);
    match details {
        Details::Shown => section(page, "Details", &content.rows.details),
        Details::Folded if content.rows.details.is_empty() => {}
        Details::Folded => {
            page.heading("Add --details for the exact scores and the other technical parts.")
        }
    }
    model(page, &content.model);
}

fn section(page: &mut TextPage, heading: &str, rows: &[ShownRow]) {
    if !rows.is_empty() {
        page.heading(heading);
    }
    let mut previous = None;
    for row in rows {
        if let Some(column) = &row.column {
            let name = TextPiece { text: format!("{column}: "), marks: Vec::new() };
            page.pieces(&format!("  {:<14}", row.label), &[&[name], &row.text[..]].concat());
            continue;
        }
        // The labels of a classification are one list.
        if previous.replace(&row.label) != Some(&row.label) || row.score.is_none() {
            let compared = if row.compared { " (equal to yours)" } else { "" };
            page.line(&format!("  {}{compared}", row.label));
        }
        match (&row.tensor, &row.score) {
            (Some(shown), _) => {
                page.pieces(&padded("  name"), &row.text);
                tensor(page, shown);
            }
            (None, Some(score)) => page.pieces(&format!("    {score:>9} "), &row.text),
            (None, None) => page.pieces("    ", &row.text),
        }
    }
}

fn tensor(page: &mut TextPage, ShownTensor { dtype, shape, count, values }: &ShownTensor) {
    let shape: Vec<String> = shape.iter().map(ToString::to_string).collect();
    page.field("  type", format!("{dtype} [{}]", shape.join(", ")));
    let shown = values.iter().map(|value| match value.as_str() {
        // In quotes, so that one string cannot pose as two.
        Some(text) if *dtype == "string" => format!("\"{}\"", text.replace('"', "\\\"")),
        Some(number) => number.to_owned(),
        None => value.to_string(),
    });
    page.quoted_field("  values", &shown.collect::<Vec<_>>().join(" "));
    let shown = values.len() as u64;
    if shown < *count {
        page.field("  cut", format!("after {shown} of {count} values; --extract DIR writes all"));
    }
}

fn model(page: &mut TextPage, model: &ReportedModel) {
    page.heading(match &model.listing {
        Some(listing) if listing.confirmed => "Model, confirmed by its listing",
        _ if model.confirmed => "Model, confirmed by your --model",
        _ => "Model, not confirmed: add --model LISTING|NAME|FILE|ROOT",
    });
    if let Some(listing) = &model.listing {
        page.quoted_field("listing", &listing.name);
    }
    page.field("root", &model.root);
    if let Some(name) = &model.name {
        page.quoted_field("name", name);
        if !model.name_confirmed {
            page.field("", "(only the word of whoever published it)");
        }
    }
    if let Some(claimed) = &model.claimed_origin {
        let claimant = if model.listing.is_some() { "lister" } else { "author" };
        page.heading(&format!("Origin of the model, as its {claimant} claims"));
        origin(page, claimed);
    }
}

fn origin(page: &mut TextPage, origin: &ClaimedOrigin) {
    page.quoted_field("repository", &origin.repository);
    page.quoted_field("precision", &origin.precision);
    page.field("to check", "this command must print the model's root:");
    // Without a gutter, so that it can be copied. The sender chooses only single plain words of it.
    page.line(&format!("    {}", origin.command.replace(" --", " \\\n      --")));
}

fn job(page: &mut TextPage, Proven { job, request, .. }: &Proven) {
    page.heading("Job");
    page.field("id", &job.id);
    if let Some(request) = request {
        page.field(
            "requests",
            format!("{}; this one has the index {}", request.count, request.index),
        );
        if let Some(ReportedLimits { fuel, memory_bytes, response_bytes }) = &request.limits {
            let bytes =
                format!("{response_bytes} bytes of response, {memory_bytes} bytes of memory");
            page.field("its limits", format!("{fuel} fuel, {bytes}"));
        }
    }
    let time = rfc3339(unsigned(job.time_ms) / 1_000).replace('T', " ").replace('Z', " UTC");
    page.field("time", format!("{time}, in block {}", job.height));
    page.field("client", with_name(&job.client, job.client_name.as_deref()));
    page.field("cost", format!("at most {}", format_pal(unsigned(job.cost_max_upal))));
    if job.outcome != OUTCOME_OK {
        page.quoted_field("outcome", &job.outcome);
    }
    page.field(
        "engine",
        format!("{}, with the conformance digest {}", job.engine, job.conformance),
    );
    if let Some(fuel) = job.fuel {
        page.field("fuel used", format!("{fuel}, by the whole job"));
    }
    let fuel = job.fuel_limit;
    let output = job.output_bytes_limit;
    let memory = job.memory_bytes_limit;
    page.field(
        "limits",
        format!("{fuel} fuel, {output} bytes of output, {memory} bytes of memory"),
    );
    if !job.attesters.is_empty() {
        let power: i128 = job.attesters.iter().map(|attester| attester.power.0).sum();
        let tenths = power * 1_000 / job.total_power.0.max(1);
        page.field(
            "attested",
            format!("with {}.{} % of the voting power, by", tenths / 10, tenths % 10),
        );
    }
    for attester in &job.attesters {
        page.field("", with_name(&attester.validator, attester.name.as_deref()));
    }
    if job.contested {
        page.field("contested", "validators attested different results");
    }
}

/// An account or validator, and the member that it belongs to.
fn with_name(id: &str, member: Option<&str>) -> String {
    member.map_or_else(|| id.to_owned(), |member| format!("{id} ({member})"))
}

fn chain(page: &mut TextPage, proven: &Proven, sources: &[CheckpointSource]) {
    page.heading("Chain");
    page.field("id", &proven.chain.id);
    page.quoted_field("name", &proven.chain.name);
    page.field("", "(only the word of its founders)");
    page.field("checkpoint", &proven.checkpoint);
    if sources.len() > 1 {
        page.field("", format!("the newest of {}, which are consistent", sources.len()));
    }
    for source in sources {
        match source.literal() {
            Some(given) => {
                page.field("from", format!("your command line, with size {}", given.size))
            }
            None => page.field("from", palisade_api::printable(&source.to_string())),
        }
    }
    page.field("", "(a checkpoint from the sender would prove nothing)");
}

/// The numbers of a statement all have 64 bits.
fn unsigned(number: Integer) -> u64 {
    u64::try_from(number.0).unwrap_or(u64::MAX)
}
