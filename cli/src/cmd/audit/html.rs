//! The report of an audit: one page without scripts, which loads nothing and prints well.
//!
//! Its reader has no terminal, so it does without prices, fuel and heights. `maud` escapes every value.

use maud::{DOCTYPE, Markup, PreEscaped, html};
use palisade_protocol::units::TimeMs;
use palisade_sdk::proof::audit::{DifferingCase, ModelTotals, ScopedModel};

use super::conclusion::{
    AuditConclusion, CaseFindings, OverallVerdict, counted, number, quoted, quoted_spelling, time,
};
use super::job_findings::JobFindings;
use super::terms;

const STYLE: &str = include_str!("report.css");
const POLICY: &str =
    "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'";

/// What no audit can show, and what an auditor does about it.
const LIMITS: [(&str, &str); 5] = [
    (
        "Decisions made elsewhere.",
        "The sender can decide a case without the chain, or from an account that this audit does not \
         cover. Compare the number of cases with its books.",
    ),
    (
        "Rehearsals.",
        "The sender has the model, so it can try a case in private before it asks on the chain.",
    ),
    (
        "True inputs and references.",
        "The sender writes both, and can give one person two references. Compare a sample of the table's \
         rows with the applications.",
    ),
    (
        "What was done with an answer.",
        "The sender can ignore a decision. Compare it with the outcome.",
    ),
    (
        "That the checkpoint is true.",
        "Everything here rests on it. It must come from a source that the sender does not control.",
    ),
];

pub(super) fn report(conclusion: &AuditConclusion<'_>, now: TimeMs) -> String {
    let title = format!("Audit of {}", conclusion.sender());
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta http-equiv="Content-Security-Policy" content=(POLICY);
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) }
                style { (PreEscaped(STYLE)) }
            }
            body {
                main {
                    h1 { (title) }
                    p.muted { (conclusion.period()) }
                    (verdict(conclusion))
                    (totals(conclusion))
                    @for kind in conclusion.case_findings() { (case_findings(conclusion, &kind)) }
                    @for kind in conclusion.job_findings() { (job_findings(&kind)) }
                    (rejected_lines(conclusion))
                    (scope(conclusion, now))
                    (limits(conclusion))
                }
            }
        }
    };
    page.into_string()
}

fn verdict(conclusion: &AuditConclusion<'_>) -> Markup {
    let tone = match conclusion.verdict() {
        OverallVerdict::Clean => "good",
        OverallVerdict::OnlyErased | OverallVerdict::Undecided => "open",
        OverallVerdict::Failed => "bad",
    };
    html! {
        section #verdict class=(tone) {
            h2 { (conclusion.title()) }
            ul { @for reason in conclusion.reasons() { li { (reason) } } }
        }
        @for note in conclusion.notes() { p.note { (note) } }
        p.muted {
            "The chain records every job of the sender. A job has one or more requests to a model, and a \
             case is all answers whose references name it. "
            (quotation("Text like this")) " is quoted from the chain or the exports."
        }
    }
}

fn totals(conclusion: &AuditConclusion<'_>) -> Markup {
    html! {
        @if conclusion.findings.totals.jobs > 0 {
            h2 { "Totals" }
            table #totals { tbody {
                @for (label, count) in conclusion.counts() {
                    tr { td.count { (number(count)) } td { (label) } }
                }
            } }
        }
        @if !conclusion.findings.models.is_empty() {
            h2 { "By model and decision" }
            table #models {
                thead { tr { th { "Model" } th.count { "Jobs" } th.answers { "Answers shown" } } }
                tbody {
                    @for model in &conclusion.findings.models {
                        tr {
                            td { (conclusion.model_name(&model.root)) br; code.muted { (model.root) } }
                            td.count { (number(model.jobs)) }
                            td.answers { (answers(conclusion, model)) }
                        }
                    }
                }
            }
        }
    }
}

fn answers(conclusion: &AuditConclusion<'_>, model: &ModelTotals) -> Markup {
    html! {
        @if !model.approved { strong { "The model is not approved." } }
        @for (decision, count) in &model.decisions {
            div { (number(*count)) " " (quotation(&quoted(decision))) }
        }
        @if model.other_answers > 0 { div { (counted(model.other_answers, "answer")) " without a decision" } }
        @if model.errors > 0 { div { (counted(model.errors, "error")) } }
        @for (count, warning) in conclusion.warnings_of(&model.root) { div { (number(count)) " " (warning) } }
    }
}

fn case_findings(conclusion: &AuditConclusion<'_>, kind: &CaseFindings<'_>) -> Markup {
    let cases = kind.cases;
    html! {
        h2 { (kind.title) ": " (number(cases.count)) }
        p { (kind.explanation) }
        @for case in &cases.first { (differing_case(conclusion, case)) }
        (omitted(cases.count, cases.first.len()))
    }
}

fn differing_case(conclusion: &AuditConclusion<'_>, case: &DifferingCase) -> Markup {
    html! {
        section.case {
            h3 { "Case " (quotation(&quoted(&case.reference))) ", decided " (number(case.attempt_count)) " times" }
            table {
                thead { tr { th { "Time (UTC)" } th { "Model" } th { "Answer" } th { "What differed" } } }
                tbody {
                    @for (position, attempt) in case.attempts.iter().enumerate() {
                        tr {
                            td.fixed { (time(attempt.time_ms)) }
                            td { (conclusion.model_name(&attempt.model)) }
                            td {
                                (quotation(&quoted(&attempt.decision)))
                                @if !attempt.score.is_empty() { " " (quotation(&quoted(&attempt.score))) }
                            }
                            td { (differences(case, position)) }
                        }
                    }
                }
            }
            (omitted(case.attempt_count, case.attempts.len()))
        }
    }
}

/// The values of one attempt, where those of the case differ.
fn differences(case: &DifferingCase, attempt: usize) -> Markup {
    html! {
        @if case.models_differ { div { "the model" } }
        @if let Some(own) = case.attempts.get(attempt).filter(|_| case.references_differ) {
            div { "the spelling of the reference: " (quotation(&quoted_spelling(&own.reference))) }
        }
        @if case.differences.is_none() { div { "unknown, because an export has changed" } }
        @for difference in case.differences.iter().flatten() {
            div {
                (quotation(&quoted(&difference.name))) ": "
                @match difference.values.get(attempt).and_then(Option::as_ref) {
                    Some(value) => (quotation(&quoted(value))),
                    None => "no value",
                }
            }
        }
    }
}

fn job_findings(kind: &JobFindings) -> Markup {
    html! {
        h2 { (kind.title) ": " (number(kind.count)) }
        p { (kind.explanation) }
        table {
            thead { tr { th { "Time (UTC)" } th { "Job" } th { "Model" } th { "Finding" } } }
            tbody {
                @for item in &kind.items {
                    tr {
                        td.fixed { (item.time) }
                        td.fixed { code { (item.id) } }
                        td { (item.model) }
                        td {
                            (item.detail)
                            @for reference in &item.quoted_references { div { "case " (quotation(reference)) } }
                        }
                    }
                }
            }
        }
        (omitted(kind.count, kind.items.len()))
    }
}

fn rejected_lines(conclusion: &AuditConclusion<'_>) -> Markup {
    let lines = &conclusion.findings.rejected_lines;
    html! {
        @if lines.count > 0 {
            h2 { "False or unreadable lines: " (number(lines.count)) }
            p { "Nothing that these lines claim is counted." }
            table {
                thead { tr { th { "Export" } th.count { "Line" } th { "Finding" } } }
                tbody {
                    @for line in &lines.first {
                        tr {
                            td { (quotation(&conclusion.quoted_export(line))) }
                            td.count { (number(line.place.line)) }
                            td { @if line.is_false { "False: " } @else { "Unreadable: " } (line.message) }
                        }
                    }
                }
            }
            (omitted(lines.count, lines.first.len()))
        }
    }
}

fn scope(conclusion: &AuditConclusion<'_>, now: TimeMs) -> Markup {
    let findings = conclusion.findings;
    html! {
        h2 { "What was checked" }
        dl {
            dt { "Sender" }
            dd { (conclusion.sender()) @if conclusion.args.member.is_some() { ", with all wallets that the member had at the time" } }
            dt { "Period" }
            dd { (conclusion.period()) }
            dt { "Approved models" }
            dd { (scoped_models(conclusion, &findings.approved)) }
            @if !findings.ignored.is_empty() {
                dt { "Ignored models" }
                dd { (scoped_models(conclusion, &findings.ignored)) }
            }
            dt { "Exports" }
            dd { (counted(findings.lines.read, "line")) " in " (counted(conclusion.args.exports.len() as u64, "file")) }
            @for chain in &findings.chains {
                dt { "Chain" }
                dd { (quotation(&quoted(&chain.name))) br; code.muted { (chain.id) } }
            }
            dt { "Checkpoint" }
            dd { (conclusion.checkpoint_source()) br; code.muted { (findings.checkpoint) } }
            dt { "Checked on" }
            dd { (time(now.0)) " UTC, with Palisade " (env!("CARGO_PKG_VERSION")) }
        }
    }
}

fn scoped_models(conclusion: &AuditConclusion<'_>, models: &[ScopedModel]) -> Markup {
    html! {
        @for model in models {
            div {
                (conclusion.scoped_names(std::slice::from_ref(model)))
                @if let Some(root) = model.root { br; code.muted { (root) } }
                @for term in terms::describe(&model.terms) { br; strong { (term) } }
            }
        }
    }
}

fn limits(conclusion: &AuditConclusion<'_>) -> Markup {
    html! {
        h2 { "What this audit cannot show" }
        ul #limits {
            @for (what, advice) in LIMITS { li { strong { (what) } " " (advice) } }
            li {
                strong { "That the validators were honest." } " They attested what the model answered. "
                @match conclusion.sample.size() {
                    0 => "The auditor has not run any request again.",
                    size => { "The auditor has run " (counted(size, "random request")) " again, on its own copy of the model." },
                }
            }
        }
    }
}

fn omitted(count: u64, listed: usize) -> Markup {
    let rest = count.saturating_sub(listed as u64);
    html! {
        @if rest > 0 {
            p.muted { (number(rest)) " more are not listed here. The table beside this report has every request." }
        }
    }
}

/// `bdi` keeps a text that runs from right to left from reordering ours.
fn quotation(text: &str) -> Markup {
    html! { bdi { (text) } }
}
