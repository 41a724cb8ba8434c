//! [`AuditConclusion`]: the verdict of an audit, and the words that the terminal and the report share.
//!
//! Every `String` here is safe to print. Those that are called *quoted* are somebody else's text, which
//! the caller must also set apart from ours.

use std::collections::BTreeMap;
use std::ops::Range;

use palisade_api::{ErrorCode, Problem};
use palisade_clock::timestamp::rfc3339;
use palisade_protocol::digest::Digest;
use palisade_sdk::proof::audit::{
    AuditFindings, AuditVerdict, Excerpt, IncompleteJob, RejectedLine, ScopedModel, UnapprovedJob,
};
use palisade_sdk::proof::escape;
use serde::Serialize;
use serde_json::{Value, json};

use super::sample::{RerunSample, SampledRequest};
use super::{AuditArgs, CheckpointOrigin};

/// So many digits of a hash stand for it in a list. `palisade job show` accepts them.
const SHORT_DIGITS: usize = 12;
/// Ranges of requests that are named for one job. The table has them all.
const RANGES_LISTED_MAX: usize = 6;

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

/// A kind of finding whose items are jobs or requests.
pub(super) struct JobFindings {
    pub(super) title: &'static str,
    pub(super) explanation: &'static str,
    /// The length of the whole list, of which `items` is the beginning.
    pub(super) count: u64,
    pub(super) items: Vec<JobFinding>,
}

pub(super) struct JobFinding {
    pub(super) time: String,
    pub(super) id: String,
    pub(super) model: String,
    pub(super) detail: String,
    pub(super) quoted_references: Vec<String>,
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
            (unapproved_jobs.count, "job", &unapproved),
            (differing_cases.count, "case", "with differing decisions"),
            (rejected_lines.count, "line", "false or unreadable"),
            (totals.redacted, "request", "partly withheld"),
            (totals.unreferenced, "decision", "without a case reference"),
            (different, "answer", "not reproduced"),
            (undecided, "request", "of the sample not compared"),
            (lines.after_checkpoint, "record", "newer than the checkpoint"),
            (totals.erased, "record", "erased according to the sender"),
        ];
        let found = counts.into_iter().filter(|(count, ..)| *count > 0);
        let mut reasons = Vec::from_iter(
            found.map(|(count, noun, rest)| format!("{} {rest}", counted(count, noun))),
        );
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
            (rejected_lines.count, "Ask for the export as the register has written it."),
            (unapproved_jobs.count, "Ask what the other models were used for."),
            (
                differing_cases.count,
                "Ask why a case was decided again, and which decision counted.",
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

    /// The kinds that have any item, the gravest first.
    pub(super) fn job_findings(&self) -> Vec<JobFindings> {
        let AuditFindings { incomplete_jobs, unapproved_jobs, jobs_with_erasures, .. } =
            self.findings;
        let mut all = vec![
            JobFindings::of_sample(
                "Answers that were not reproduced",
                "The auditor's copy of the model gives another answer than the chain has recorded. Either \
                 the validators attested a wrong answer, or the auditor's machine is faulty.",
                &self.sample.different,
            ),
            JobFindings::of_excerpt(
                "Jobs that are not fully shown",
                "The chain has recorded these requests, and the exports lack them, withhold a part of \
                 them, or name no case for them. Requests are numbered from 0.",
                incomplete_jobs,
                |job| self.incomplete(job, gaps(job)),
            ),
            JobFindings::of_excerpt(
                "Jobs with an unapproved model",
                "The auditor has neither approved nor ignored these models. A copy of an approved model \
                 with another name or another limit is another model.",
                unapproved_jobs,
                |job| self.unapproved(job),
            ),
            JobFindings::of_excerpt(
                "Jobs with erased records",
                "The sender says that it no longer has these requests and their answers. Nobody can tell \
                 an erased record from a hidden one, so ask for the reason of each.",
                jobs_with_erasures,
                |job| self.incomplete(job, describe_ranges(job, &[("erased", &job.erased)])),
            ),
            JobFindings::of_sample(
                "Requests of the sample that were not compared",
                "The auditor's machine could not finish the run, or the job ran on another engine.",
                &self.sample.undecided,
            ),
        ];
        all.retain(|findings| findings.count > 0);
        all
    }

    fn incomplete(&self, job: &IncompleteJob, detail: String) -> JobFinding {
        JobFinding {
            time: time(job.facts.time_ms),
            id: short(&job.facts.job),
            model: self.model_name(&job.facts.model),
            detail,
            quoted_references: Vec::new(),
        }
    }

    fn unapproved(&self, job: &UnapprovedJob) -> JobFinding {
        let detail = job.requests.map_or_else(
            || "no request is shown".to_owned(),
            |count| counted(count.into(), "request"),
        );
        JobFinding {
            time: time(job.facts.time_ms),
            id: short(&job.facts.job),
            model: self.model_name(&job.facts.model),
            detail,
            quoted_references: job.references.iter().map(|text| quoted(text)).collect(),
        }
    }

    /// The name of the export that has a rejected line. Its sender may have chosen that.
    pub(super) fn quoted_export(&self, line: &RejectedLine) -> String {
        let path = self.args.exports.get(line.place.export as usize);
        escape(path.and_then(|path| path.file_name()).unwrap_or_default().as_encoded_bytes())
    }
}

impl JobFindings {
    fn of_excerpt<T>(
        title: &'static str,
        explanation: &'static str,
        excerpt: &Excerpt<T>,
        describe: impl Fn(&T) -> JobFinding,
    ) -> Self {
        let items = excerpt.first.iter().map(describe).collect();
        Self { title, explanation, count: excerpt.count, items }
    }

    fn of_sample(
        title: &'static str,
        explanation: &'static str,
        requests: &[SampledRequest],
    ) -> Self {
        let describe = |request: &SampledRequest| {
            let (job, index) = request.id.split_once('-').unwrap_or_default();
            JobFinding {
                time: time(request.time_ms),
                id: short(&job),
                model: request.model_name.clone(),
                detail: format!("request {index}"),
                quoted_references: request.reference.iter().map(|text| quoted(text)).collect(),
            }
        };
        let items = requests.iter().map(describe).collect();
        Self { title, explanation, count: requests.len() as u64, items }
    }
}

fn gaps(job: &IncompleteJob) -> String {
    let kinds: [(&str, &[Range<u32>]); 3] = [
        ("missing", &job.missing),
        ("partly withheld", &job.redacted),
        ("without a case reference", &job.unreferenced),
    ];
    describe_ranges(job, &kinds)
}

/// Such as `10 of 40 requests missing (no. 30-39)`.
fn describe_ranges(job: &IncompleteJob, kinds: &[(&str, &[Range<u32>])]) -> String {
    let Some(requests) = job.requests else { return "the whole job is missing".to_owned() };
    let all = counted(requests.into(), "request");
    let phrases = kinds.iter().filter(|(_, ranges)| !ranges.is_empty()).map(|(state, ranges)| {
        let count: u64 = ranges.iter().map(|range| range.len() as u64).sum();
        format!("{} of {all} {state} (no. {})", number(count), positions(ranges))
    });
    Vec::from_iter(phrases).join("; ")
}

fn positions(ranges: &[Range<u32>]) -> String {
    let listed = ranges.iter().take(RANGES_LISTED_MAX).map(|range| match range.len() {
        1 => range.start.to_string(),
        _ => format!("{}-{}", range.start, range.end - 1),
    });
    let more = if ranges.len() > RANGES_LISTED_MAX { " and more" } else { "" };
    Vec::from_iter(listed).join(", ") + more
}

/// Makes somebody else's text safe to print.
pub(super) fn quoted(text: &str) -> String {
    escape(text.as_bytes())
}

/// As [`quoted`], in quotation marks that show any space at its ends.
pub(super) fn quoted_spelling(reference: &str) -> String {
    format!("\"{}\"", quoted(reference))
}

fn short(hash: &impl ToString) -> String {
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
