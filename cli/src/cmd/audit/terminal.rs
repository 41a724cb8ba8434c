//! The summary of an audit. Its length does not grow with the number of decisions or of findings.

use std::collections::BTreeSet;

use palisade_sdk::proof::audit::{DifferingCase, ModelTotals};
use palisade_terminal::{BAD, GOOD, Text, WARNING};

use super::conclusion::{
    AuditConclusion, OverallVerdict, counted, number, quoted, quoted_spelling, time,
};
use super::job_findings::JobFinding;
use super::terms;
use crate::page::TextPage;

/// Number of items that are shown of each kind of finding, and of the parts of one item.
const ITEMS_MAX: usize = 3;
/// Number of models that are shown, and of the decisions of each.
const TOTALS_MAX: usize = 8;
const COUNT_COLUMNS: usize = 11;

pub(super) fn describe(
    mut page: TextPage,
    conclusion: &AuditConclusion<'_>,
    files: &[String],
) -> Text {
    scope(&mut page, conclusion);
    totals(&mut page, conclusion);
    findings(&mut page, conclusion);
    page.line("");
    for note in conclusion.notes() {
        page.paragraph("note: ", &note);
    }
    page.paragraph(
        "",
        "An audit cannot see decisions that were made without the chain. Compare the number of cases with \
         the sender's books.",
    );
    match files {
        [] => page.line("For the full report, add --report FILE.html."),
        _ => page.paragraph("Written: ", &files.join(", ")),
    }
    let body = page.take();

    // The verdict comes last, where a terminal still shows it.
    page.paragraph("", &conclusion.headline());
    let headline = page.take();
    let style = match conclusion.verdict() {
        OverallVerdict::Clean => GOOD,
        OverallVerdict::OnlyErased | OverallVerdict::Undecided => WARNING,
        OverallVerdict::Failed => BAD,
    };
    if let Some(problem) = conclusion.problem() {
        page.paragraph("next: ", &problem.hint);
    }
    Text::from(body + "\n").styled(style, headline.trim_end()).plain("\n").plain(page.finish())
}

fn scope(page: &mut TextPage, conclusion: &AuditConclusion<'_>) {
    let findings = conclusion.findings;
    page.paragraph("Audit of ", &conclusion.sender());
    page.field("period", conclusion.period());
    page.field("approved", conclusion.scoped_names(&findings.approved));
    for model in &findings.approved {
        let name = conclusion.scoped_names(std::slice::from_ref(model));
        for term in terms::describe(&model.terms) {
            page.field("declared", format!("{name}: {term}"));
        }
    }
    if !findings.ignored.is_empty() {
        page.field("ignored", conclusion.scoped_names(&findings.ignored));
    }
    page.field("checkpoint", conclusion.checkpoint_source());
    for chain in &findings.chains {
        page.quoted_field("chain", &quoted(&chain.name));
    }
    page.line("Text after | is quoted from the chain or the exports.");
}

fn totals(page: &mut TextPage, conclusion: &AuditConclusion<'_>) {
    let counts = conclusion.counts();
    if !counts.is_empty() {
        page.heading("Totals");
    }
    for (label, count) in counts {
        page.paragraph(&count_column(count), label);
    }
    let models = &conclusion.findings.models;
    for model in models.iter().take(TOTALS_MAX) {
        model_totals(page, model, &conclusion.model_name(&model.root));
        for (count, warning) in conclusion.warnings_of(&model.root) {
            page.paragraph(&count_column(count), &warning);
        }
    }
    more(page, models.len() as u64, TOTALS_MAX);
}

fn model_totals(page: &mut TextPage, model: &ModelTotals, name: &str) {
    let jobs = counted(model.jobs, "job");
    if !model.approved {
        page.heading(&format!("Unapproved model {name}: {jobs}"));
        page.field("root", model.root);
        return;
    }
    page.heading(&format!("Model {name}: {jobs}"));
    for (decision, count) in model.decisions.iter().take(TOTALS_MAX) {
        page.behind_gutter(&count_column(*count), &quoted(decision));
    }
    more(page, model.decisions.len() as u64, TOTALS_MAX);
    for (label, count) in
        [("answers without a decision", model.other_answers), ("errors", model.errors)]
    {
        if count > 0 {
            page.paragraph(&count_column(count), label);
        }
    }
}

fn findings(page: &mut TextPage, conclusion: &AuditConclusion<'_>) {
    for kind in conclusion.case_findings() {
        list(page, kind.title, kind.cases.count, &kind.cases.first, |page, case| {
            differing_case(page, conclusion, case);
        });
    }
    for kind in conclusion.job_findings() {
        list(page, kind.title, kind.count, &kind.items, job_finding);
    }
    let lines = &conclusion.findings.rejected_lines;
    list(page, "False or unreadable lines", lines.count, &lines.first, |page, line| {
        page.paragraph("  - ", &format!("line {}: {}", line.place.line, line.message));
        page.quoted_field("  export", &conclusion.quoted_export(line));
    });
}

fn list<T>(
    page: &mut TextPage,
    title: &str,
    count: u64,
    items: &[T],
    show: impl Fn(&mut TextPage, &T),
) {
    if count == 0 {
        return;
    }
    page.heading(&format!("{title}: {}", number(count)));
    for item in items.iter().take(ITEMS_MAX) {
        show(page, item);
    }
    more(page, count, ITEMS_MAX);
}

fn differing_case(page: &mut TextPage, conclusion: &AuditConclusion<'_>, case: &DifferingCase) {
    page.quoted_field("- case", &quoted(&case.reference));
    // Attempts with the same decision as the one before would push out those that differ.
    let changes = case.attempts.chunk_by(|one, next| one.decision == next.decision);
    for attempt in changes.filter_map(<[_]>::first).take(ITEMS_MAX) {
        let separator = if attempt.score.is_empty() { "" } else { ", " };
        let decision = format!("{}{separator}{}", attempt.decision, attempt.score);
        page.behind_gutter(&format!("    {} ", time(attempt.time_ms)), &quoted(&decision));
    }
    if case.models_differ {
        let names = case.attempts.iter().map(|attempt| conclusion.model_name(&attempt.model));
        let names = Vec::from_iter(BTreeSet::from_iter(names)).join(", ");
        page.paragraph("    ", &format!("decided by different models: {names}"));
    }
    if case.references_differ {
        page.line("    its reference is spelt in different ways");
        let spellings = BTreeSet::from_iter(case.attempts.iter().map(|it| &it.reference));
        for spelling in spellings.into_iter().take(ITEMS_MAX) {
            page.quoted_field("  spelt", &quoted_spelling(spelling));
        }
    }
    for difference in case.differences.iter().flatten().take(ITEMS_MAX) {
        page.quoted_field("  differs", &quoted(&difference.name));
    }
}

fn job_finding(page: &mut TextPage, finding: &JobFinding) {
    let JobFinding { time, id, model, detail, quoted_references } = finding;
    page.paragraph("  - ", &format!("{time}, job {id}, model {model}: {detail}"));
    for reference in quoted_references.iter().take(ITEMS_MAX) {
        page.quoted_field("  case", reference);
    }
}

fn more(page: &mut TextPage, count: u64, shown: usize) {
    let rest = count.saturating_sub(shown as u64);
    if rest > 0 {
        page.line(&format!("  and {} more", number(rest)));
    }
}

fn count_column(count: u64) -> String {
    format!("{:>COUNT_COLUMNS$}  ", number(count))
}
