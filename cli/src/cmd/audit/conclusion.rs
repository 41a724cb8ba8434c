//! [`AuditConclusion`]: the verdict of an audit, and the words that the terminal and the report share.
//!
//! Every `String` here is safe to print. Those that are called *quoted* are somebody else's text, which
//! the caller must also set apart from ours.

use std::collections::BTreeMap;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::timestamp::rfc3339;
use palisade_protocol::digest::Digest;
use palisade_sdk::proof::audit::{
    AuditFindings, AuditVerdict, DifferingCase, Excerpt, RejectedLine, ScopedModel, WarningTotal,
};
use palisade_sdk::proof::escape;
use serde::Serialize;
use serde_json::{Value, json};

use super::sample::RerunSample;
use super::{AuditArgs, CheckpointOrigin};

/// So many digits of a hash stand for it in a list. `palisade job show` accepts them.
const SHORT_DIGITS: usize = 12;

pub(super) struct AuditConclusion<'a> {
    pub(super) args: &'a AuditArgs,
    pub(super) findings: &'a AuditFindings,
    pub(super) sample: RerunSample,
    pub(super) trust: CheckpointOrigin,
    /// What the auditor calls its own copies of models.
    pub(super) names: BTreeMap<Digest, String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum OverallVerdict {
    Clean,
    OnlyErased,
    Undecided,
    Failed,
}

/// A kind of cases whose answers differ.
pub(super) struct CaseFindings<'a> {
    pub(super) title: &'static str,
    pub(super) explanation: &'static str,
    pub(super) cases: &'a Excerpt<DifferingCase>,
}

impl AuditConclusion<'_> {
    pub(super) fn verdict(&self) -> OverallVerdict {
        match self.findings.verdict {
            AuditVerdict::Failed => OverallVerdict::Failed,
            _ if !self.sample.different.is_empty() => OverallVerdict::Failed,
            // Otherwise a misspelt name would give a clean audit.
            _ if self.findings.totals.jobs == 0 => OverallVerdict::Undecided,
            _ if !self.sample.undecided.is_empty() => OverallVerdict::Undecided,
            AuditVerdict::Undecided => OverallVerdict::Undecided,
            AuditVerdict::OnlyErased => OverallVerdict::OnlyErased,
            AuditVerdict::Clean => OverallVerdict::Clean,
        }
    }

    /// The verdict in a word or two.
    pub(super) fn title(&self) -> String {
        let word = match self.verdict() {
            OverallVerdict::Clean => "Clean",
            OverallVerdict::OnlyErased => "Incomplete",
            OverallVerdict::Undecided => "Undecided",
            OverallVerdict::Failed => "Failed",
        };
        let place = if self.is_test_chain() { " on a test chain" } else { "" };
        format!("{word}{place}")
    }

    /// The reasons for the verdict, each a phrase.
    pub(super) fn reasons(&self) -> Vec<String> {
        let AuditFindings {
            totals, lines, unapproved_jobs, rejected_lines, differing_cases, ..
        } = self.findings;
        let unapproved = if self.findings.has_unmatched_jobs() {
            let listings = Vec::from_iter(self.unresolved().map(|(_, listing)| listing));
            format!("with a model that may be {}, whose root is unknown", listings.join(" or "))
        } else {
            "with an unapproved model".to_owned()
        };
        let different = self.sample.different.len() as u64;
        let undecided = self.sample.undecided.len() as u64;
        let counts = [
            (totals.missing, "request", "missing"),
            (totals.missing_jobs, "whole job", "missing"),
            (totals.unanswered_jobs, "job", "whose answers the sender does not have"),
            (unapproved_jobs.count, "job", &unapproved),
            (self.findings.jobs_outside_approval.count, "job", "outside the model's approved days"),
            (differing_cases.count, "case", "with differing decisions"),
            (totals.shaped, "answer", "shaped by the sender's settings"),
            (rejected_lines.count, "line", "false or unreadable"),
            (totals.redacted, "request", "partly withheld"),
            (totals.unreferenced, "decision", "without a case reference"),
            (different, "answer", "not reproduced"),
            (undecided, "request", "of the sample not compared"),
            (lines.after_checkpoint, "record", "newer than the checkpoint"),
            (
                self.findings.undecided_cases.count,
                "case",
                "on which models differ (see --question)",
            ),
            (totals.erased, "record", "erased according to the sender"),
        ];
        let mut reasons = phrases(&counts);
        if totals.jobs == 0 {
            reasons.push("the chain has no job of this sender in this period".to_owned());
        }
        if reasons.is_empty() {
            reasons.push(format!(
                "{} with {} shown, and nothing is missing",
                counted(totals.shown, "request"),
                counted(totals.decisions, "decision")
            ));
        }
        // None of these is a finding, and whoever reads only the verdict must still learn of them.
        reasons.extend(phrases(&[
            (self.findings.cases_with_several_texts.count, "case", "with several free texts"),
            (self.findings.cases_with_several_numbers.count, "case", "with differing numbers"),
            (totals.choices_without_case, "answer", "not compared for lack of a case reference"),
            (totals.accepted, "answer", "with an accepted warning"),
        ]));
        reasons
    }

    pub(super) fn headline(&self) -> String {
        format!("{}: {}.", self.title(), self.reasons().join(", "))
    }

    /// The error with which the command ends; `None` for a clean audit.
    pub(super) fn problem(&self) -> Option<Problem> {
        let (code, steps) = match self.verdict() {
            OverallVerdict::Clean => return None,
            OverallVerdict::OnlyErased => (ErrorCode::AuditErased, self.questions_for_sender()),
            OverallVerdict::Undecided => (ErrorCode::AuditUndecided, self.steps_to_decide()),
            OverallVerdict::Failed => (ErrorCode::AuditFailed, self.questions_for_sender()),
        };
        Some(Problem::new(code, self.reasons().join(", ")).hint(steps.join(" ")))
    }

    /// A sentence for each kind of finding that there is.
    fn questions_for_sender(&self) -> Vec<String> {
        let AuditFindings { totals, unapproved_jobs, rejected_lines, differing_cases, .. } =
            self.findings;
        let questions = [
            (
                totals.missing + totals.missing_jobs + totals.redacted,
                "Ask for the missing records.",
            ),
            (
                totals.unanswered_jobs,
                "The chain has answered jobs that the sender shows without answers, as it does if it never \
                 collected them. Ask why, and what became of their cases.",
            ),
            (rejected_lines.count, "Ask for the export as the register has written it."),
            (unapproved_jobs.count, "Ask what the other models were used for."),
            (
                self.findings.jobs_outside_approval.count,
                "Ask why a model was used outside its approved days.",
            ),
            (
                differing_cases.count,
                "Ask why a case was decided again, and which decision counted.",
            ),
            (
                totals.shaped,
                "Ask why the settings were chosen. If you agree with them, add --accept MODEL=WARNING.",
            ),
            (totals.unreferenced, "Ask to which cases the decisions without a reference belong."),
            (
                self.sample.different.len() as u64,
                "Check this machine with palisade node check. If it is sound, tell the chain's members \
                 that their validators attested a wrong answer.",
            ),
            (
                totals.erased,
                "Nobody can tell an erased record from a hidden one, so ask for the reason of each.",
            ),
        ];
        let due = questions.into_iter().filter(|(count, _)| *count > 0);
        due.map(|(_, question)| question.to_owned()).collect()
    }

    /// What the auditor can do about each reason for which the audit is undecided.
    fn steps_to_decide(&self) -> Vec<String> {
        let mut steps = Vec::new();
        if self.findings.lines.after_checkpoint > 0 {
            steps.push(
                "Get a newer checkpoint, from a node that is in sync, or end the period with --to."
                    .to_owned(),
            );
        } else if self.findings.totals.jobs == 0 {
            steps.push(
                "Check the sender, the dates and the checkpoint's chain. palisade member list shows the \
                 members' names."
                    .to_owned(),
            );
        }
        if self.findings.has_unmatched_jobs() {
            steps.extend(self.unresolved().map(|(option, listing)| {
                format!(
                    "Check the spelling of {listing}. If it is right, get its root from a node that \
                     you trust, with palisade model show {listing} --api URL, and give that as \
                     {option} ROOT."
                )
            }));
        }
        if self.findings.undecided_cases.count > 0 {
            steps.push(
                "Say which question each of these models answers, with --question NAME=MODEL. Give versions \
                 of one model the same NAME, and models with different tasks different ones."
                    .to_owned(),
            );
        }
        if !self.sample.undecided.is_empty() {
            steps.push(
                "Check this machine with palisade node check. If the jobs ran on another engine, use its \
                 release. --sample 0 audits without a sample."
                    .to_owned(),
            );
        }
        steps
    }

    /// The listings whose root is unknown, each after the option that has named it.
    fn unresolved(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let approved = self.findings.approved.iter().map(|model| ("--model", model));
        let ignored = self.findings.ignored.iter().map(|model| ("--ignore-model", model));
        let unresolved = approved.chain(ignored).filter(|(_, model)| model.root.is_none());
        unresolved.map(|(option, model)| (option, model.name.as_str()))
    }

    /// The JSON output: the findings, with the verdict that also accounts for the sample.
    pub(super) fn document(&self, files: &[String]) -> serde_json::Result<Value> {
        let accounts = Vec::from_iter(self.args.account.iter().map(ToString::to_string));
        let mut document = serde_json::to_value(self.findings)?;
        for (name, value) in [
            ("schema", json!("palisade.audit/1")),
            ("verdict", json!(self.verdict())),
            ("headline", json!(self.headline())),
            ("member", json!(self.args.member.as_ref().map(ToString::to_string))),
            ("accounts", json!(accounts)),
            ("sample", json!(self.sample)),
            ("notes", json!(self.notes())),
            ("files", json!(files)),
        ] {
            document[name] = value;
        }
        Ok(document)
    }

    fn is_test_chain(&self) -> bool {
        matches!(self.trust, CheckpointOrigin::Testnet)
            || self.findings.chains.iter().any(|chain| chain.local)
    }

    pub(super) fn sender(&self) -> String {
        let member = self.args.member.iter().map(ToString::to_string);
        let accounts = self.args.account.iter().map(ToString::to_string);
        Vec::from_iter(member.chain(accounts)).join(", ")
    }

    pub(super) fn period(&self) -> String {
        let first = day(self.findings.start_ms);
        let last_ms = self.findings.end_ms.saturating_sub(1);
        match self.args.to {
            Some(_) => format!("{first} to {}, in UTC", day(last_ms)),
            None => format!("{first} to the checkpoint, at least until {} UTC", time(last_ms)),
        }
    }

    pub(super) fn checkpoint_source(&self) -> String {
        match &self.trust {
            CheckpointOrigin::Line => "given by the auditor".to_owned(),
            CheckpointOrigin::Server(address) => format!("from {address}"),
            CheckpointOrigin::Home => "signed by the validators of the auditor's chain".to_owned(),
            CheckpointOrigin::Testnet => "from the testnet in the working directory".to_owned(),
        }
    }

    /// The auditor's name for a model, or else its listing, or else the beginning of its root.
    pub(super) fn model_name(&self, root: &Digest) -> String {
        let known = self.findings.models.iter().find(|model| model.root == *root);
        let listing = known.map(|model| &model.name).filter(|name| **name != root.to_string());
        self.names.get(root).or(listing).cloned().unwrap_or_else(|| short(root))
    }

    pub(super) fn scoped_names(&self, models: &[ScopedModel]) -> String {
        let name = |model: &ScopedModel| {
            let own = model.root.and_then(|root| self.names.get(&root));
            own.unwrap_or(&model.name).clone()
        };
        Vec::from_iter(models.iter().map(name)).join(", ")
    }

    /// What the reader should know besides the findings, in whole sentences.
    pub(super) fn notes(&self) -> Vec<String> {
        let AuditFindings { totals, lines, .. } = self.findings;
        let mut notes = Vec::new();
        if self.is_test_chain() {
            notes.push("This is a test chain, on which anybody can record anything.".to_owned());
        }
        for (_, listing) in self.unresolved() {
            notes.push(format!(
                "No job of the period named the listing {listing}, so its root is not proven and no job \
                 counts as this model's. Check its spelling, or name the model by its root."
            ));
        }
        if self.args.to.is_none() && totals.missing_jobs > 0 {
            notes.push(
                "The period has no last day, so jobs that ended after the export was made are missing too."
                    .to_owned(),
            );
        }
        if lines.outside_scope > 0 {
            notes.push(format!(
                "The exports have {} of another period, another sender or an ignored model, which this \
                 audit does not check.",
                counted(lines.outside_scope, "record")
            ));
        }
        notes
    }

    /// The counts that are not zero, with what they count.
    pub(super) fn counts(&self) -> Vec<(&'static str, u64)> {
        let AuditFindings { totals, lines, .. } = self.findings;
        let counts = [
            ("jobs on the chain", totals.jobs),
            ("jobs with an ignored model", totals.ignored_jobs),
            ("jobs that ended without an answer", totals.jobs_without_output.values().sum()),
            ("known requests to approved models", totals.requests),
            ("requests shown", totals.shown),
            ("decisions shown", totals.decisions),
            ("errors shown", totals.errors),
            ("cases", totals.cases),
            ("cases decided more than once, always alike", totals.repeated_cases),
            ("records given twice, and counted once", lines.duplicates),
            ("answers reproduced on the auditor's copy", self.sample.reproduced),
        ];
        counts.into_iter().filter(|(_, count)| *count > 0).collect()
    }

    /// The kinds of cases with differing answers that have any, the gravest first.
    pub(super) fn case_findings(&self) -> Vec<CaseFindings<'_>> {
        let findings = self.findings;
        let kinds = [
            (
                "Cases with differing decisions",
                "The sender asked about these cases more than once, and could choose among the answers.",
                &findings.differing_cases,
            ),
            (
                "Cases on which models differ",
                "If these models answer the same question, the sender could choose among the answers. The \
                 auditor has not said whether they do, which --question does.",
                &findings.undecided_cases,
            ),
            (
                "Cases with several free texts",
                "No rule can say whether these texts mean the same, so they are no finding. Read them.",
                &findings.cases_with_several_texts,
            ),
            (
                "Cases with differing numbers",
                "No label or choice differs, and no rule can say whether these numbers decide alike, so \
                 they are no finding. Compare them.",
                &findings.cases_with_several_numbers,
            ),
        ];
        let found = kinds.into_iter().filter(|(.., cases)| cases.count > 0);
        found
            .map(|(title, explanation, cases)| CaseFindings { title, explanation, cases })
            .collect()
    }

    /// A phrase for each warning that the answers of a model have.
    pub(super) fn warnings_of(&self, model: &Digest) -> Vec<(u64, String)> {
        let own = self.findings.warnings.iter().filter(|total| total.model == *model);
        let describe = |total: &WarningTotal| {
            let state = if total.accepted { "accepted" } else { "not accepted" };
            (total.answers, format!("with the warning {}, {state}", total.warning.code()))
        };
        own.map(describe).collect()
    }

    /// The name of the export that has a rejected line. Its sender may have chosen that.
    pub(super) fn quoted_export(&self, line: &RejectedLine) -> String {
        let path = self.args.exports.get(line.place.export as usize);
        escape(path.and_then(|path| path.file_name()).unwrap_or_default().as_encoded_bytes())
    }
}

/// Such as `2 requests missing`, for each count that is not zero.
fn phrases(counts: &[(u64, &str, &str)]) -> Vec<String> {
    let found = counts.iter().filter(|(count, ..)| *count > 0);
    found.map(|(count, noun, rest)| format!("{} {rest}", counted(*count, noun))).collect()
}

/// Makes somebody else's text safe to print.
pub(super) fn quoted(text: &str) -> String {
    escape(text.as_bytes())
}

/// As [`quoted`], in quotation marks that show any space at its ends.
pub(super) fn quoted_spelling(reference: &str) -> String {
    format!("\"{}\"", quoted(reference))
}

pub(super) fn short(hash: &impl ToString) -> String {
    hash.to_string().chars().take(SHORT_DIGITS).collect()
}

/// `YYYY-MM-DD HH:MM:SS`, in UTC.
pub(super) fn time(time_ms: u64) -> String {
    rfc3339(time_ms / 1_000).replace('T', " ").replace('Z', "")
}

pub(super) fn day(time_ms: u64) -> String {
    let time = rfc3339(time_ms / 1_000);
    time.split('T').next().unwrap_or_default().to_owned()
}

/// A number with commas between its thousands.
pub(super) fn number(value: u64) -> String {
    match value {
        0..1_000 => value.to_string(),
        _ => format!("{},{:03}", number(value / 1_000), value % 1_000),
    }
}

pub(super) fn counted(count: u64, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{} {noun}{plural}", number(count))
}
