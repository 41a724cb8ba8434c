//! [`AuditedJobs`]: the jobs of an audit with what is proven of their requests, and the findings about each.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use palisade_primitives::digest::Digest;

use super::answer::{CommonAnswer, FreeAnswer, FreeKind, ResponseKind};
use super::findings::{
    AuditFindings, AuditTotals, AuditedEntry, EntryStatus, IncompleteJob, JobFacts, ModelTotals,
    ScopedModel, ShapedJob, UnapprovedJob, WarningTotal, increment,
};
use super::record::{CaseReference, DisclosedHalves, LineLocation};
use super::selection::{AuditScope, SelectedJob};
use super::terms::{ModelTerms, Questions};
use crate::content::Warning;
use crate::proof::Proof;

/// Number of cases that are listed for a job.
const REFERENCES_LISTED_MAX: usize = 8;

/// The jobs whose model is not ignored.
pub(super) struct AuditedJobs {
    /// In the order of the history.
    pub(super) jobs: Vec<AuditedJob>,
    /// The positions in `jobs`, ordered by the hash of the statement.
    by_statement: Vec<usize>,
    models: BTreeMap<Digest, AuditedModel>,
    /// By the position of the job, and that of the request in it. Only proven requests take memory, so
    /// one line cannot reserve it for thousands.
    pub(super) requests: BTreeMap<(usize, u32), Box<ProvenRequest>>,
}

pub(super) struct AuditedJob {
    pub(super) selected: SelectedJob,
    /// Any proof of one of its requests tells it.
    pub(super) request_count: Option<u32>,
    /// Whether an export has a proof of the job that shows no request.
    pub(super) has_proof_alone: bool,
}

struct AuditedModel {
    name: String,
    /// `None` unless it is approved.
    terms: Option<ModelTerms>,
}

pub(super) struct ProvenRequest {
    pub(super) place: LineLocation,
    pub(super) halves: DisclosedHalves,
    pub(super) reference: Option<CaseReference>,
    pub(super) answer: Option<Arc<CommonAnswer>>,
    pub(super) score: Option<Box<str>>,
    pub(super) free: Option<Box<FreeAnswer>>,
}

impl ProvenRequest {
    fn decision(&self) -> Option<&str> {
        let answer = self.answer.as_deref()?;
        answer.summary.as_deref().filter(|_| answer.kind == ResponseKind::Decision)
    }

    /// Whether it has a choice or an estimate, with which other answers to its case must agree.
    pub(super) fn has_result(&self) -> bool {
        self.answer.as_ref().is_some_and(|answer| !answer.choices.is_empty())
            || self.free.as_ref().is_some_and(|free| free.kind == FreeKind::Estimate)
    }

    fn error(&self) -> Option<&str> {
        match &self.answer.as_deref()?.kind {
            ResponseKind::Error(code) => Some(code),
            ResponseKind::Decision | ResponseKind::Other => None,
        }
    }

    fn status(&self) -> EntryStatus {
        match self.halves {
            DisclosedHalves::Neither => EntryStatus::Erased,
            DisclosedHalves::One => EntryStatus::Redacted,
            DisclosedHalves::Both if self.decision().is_some() && self.reference.is_none() => {
                EntryStatus::Unreferenced
            }
            DisclosedHalves::Both => EntryStatus::Shown,
        }
    }
}

impl AuditedJobs {
    pub(super) fn new(
        jobs: Vec<SelectedJob>,
        approved: &[ScopedModel],
        scope: &AuditScope,
    ) -> Self {
        let mut models = BTreeMap::new();
        for job in &jobs {
            let root = job.kind.model;
            models.entry(root).or_insert_with(|| AuditedModel::new(root, approved, scope));
        }
        let mut by_statement = Vec::from_iter(0..jobs.len());
        by_statement.sort_by_cached_key(|position| jobs.get(*position).map(|job| job.statement));
        let jobs = jobs.into_iter().map(|selected| AuditedJob {
            selected,
            request_count: None,
            has_proof_alone: false,
        });
        Self { jobs: jobs.collect(), by_statement, models, requests: BTreeMap::new() }
    }

    pub(super) fn position_of(&self, statement: &Digest) -> Option<usize> {
        let hash = |position: &usize| self.jobs.get(*position).map(|job| &job.selected.statement);
        let found = self.by_statement.binary_search_by_key(&Some(statement), hash).ok()?;
        self.by_statement.get(found).copied()
    }

    fn terms_of(&self, model: &Digest) -> Option<&ModelTerms> {
        self.models.get(model)?.terms.as_ref()
    }

    pub(super) fn questions_of(&self, one: &Digest, other: &Digest) -> Questions {
        let both = self.terms_of(one).zip(self.terms_of(other));
        both.map_or(Questions::Unknown, |(one, other)| one.questions_with(other))
    }

    /// The entry of a request, or with `None` that of the whole job.
    pub(super) fn entry(&self, position: usize, index: Option<u32>) -> Option<AuditedEntry<'_>> {
        let job = self.jobs.get(position)?;
        let SelectedJob { id, time, kind, .. } = &job.selected;
        let model = self.models.get(&kind.model)?;
        let request = index.and_then(|index| self.requests.get(&(position, index)));
        let status = match request {
            _ if !model.terms.as_ref().is_some_and(|terms| job.is_within(terms)) => {
                EntryStatus::UnapprovedModel
            }
            Some(request) => request.status(),
            None if job.is_unanswered() => EntryStatus::Unanswered,
            None if kind.has_output => EntryStatus::Missing,
            None => EntryStatus::NoOutput,
        };
        let reference = request.and_then(|request| request.reference.as_ref());
        let answer = request.and_then(|request| request.answer.as_deref());
        Some(AuditedEntry {
            job: *id,
            index,
            time_ms: time.0,
            client: kind.client,
            model: kind.model,
            model_name: &model.name,
            outcome: &kind.outcome,
            status,
            reference: reference.map(|reference| &*reference.text),
            case: reference.map(CaseReference::case),
            decision: request.and_then(|request| request.decision()),
            choice: answer.and_then(|answer| answer.summary.as_deref()),
            has_result: request.is_some_and(|request| request.has_result()),
            score: request.and_then(|request| request.score.as_deref()),
            warnings: answer.map(|answer| answer.warnings.as_slice()).unwrap_or_default(),
            error: request.and_then(|request| request.error()),
            place: request.map(|request| request.place),
        })
    }

    pub(super) fn entries_of(&self, position: usize) -> impl Iterator<Item = AuditedEntry<'_>> {
        let count = self.jobs.get(position).and_then(|job| job.request_count);
        let whole_job = count.is_none().then_some(None);
        let indexes = (0..count.unwrap_or(0)).map(Some).chain(whole_job);
        indexes.filter_map(move |index| self.entry(position, index))
    }

    /// Fills in the totals and the lists of jobs.
    pub(super) fn count_jobs(&self, findings: &mut AuditFindings) {
        let mut models = BTreeMap::from_iter(
            self.models.iter().map(|(root, model)| (*root, model.empty_totals(*root))),
        );
        let mut warnings = BTreeMap::<(Digest, Warning), u64>::new();
        for (position, job) in self.jobs.iter().enumerate() {
            let Some(model) = models.get_mut(&job.selected.kind.model) else { continue };
            let entries = Vec::from_iter(self.entries_of(position));
            increment(&mut model.jobs);
            let Some(terms) = self.terms_of(&model.root) else {
                findings.unapproved_jobs.push_with(|| job.unapproved(&entries));
                continue;
            };
            if !job.is_within(terms) {
                findings.jobs_outside_approval.push_with(|| job.unapproved(&entries));
                continue;
            }
            for entry in &entries {
                count_entry(entry, &mut findings.totals, model);
                count_shaped(entry, terms, &mut findings.totals);
                for warning in entry.warnings {
                    increment(warnings.entry((entry.model, *warning)).or_default());
                }
            }
            job.list_findings(&entries, terms, findings);
        }
        findings.models = models.into_values().collect();
        findings.models.sort_by_cached_key(|model| (!model.approved, model.name.clone()));
        let totals = warnings.into_iter().map(|((model, warning), answers)| {
            let accepted =
                self.terms_of(&model).is_some_and(|it| it.accepted_warnings.contains(&warning));
            WarningTotal { model, warning, accepted, answers }
        });
        findings.warnings = totals.collect();
    }

    pub(super) fn proof_of(&self, entry: &AuditedEntry<'_>, line: &[u8]) -> Option<Proof> {
        let proof = Proof::parse(line).ok()?;
        let position = self.position_of(&proof.statement().leaf_hash())?;
        let job = self.jobs.get(position)?.selected.id;
        let has_both_halves = proof.request().is_some() && proof.response().is_some();
        (job == entry.job && proof.index() == entry.index && has_both_halves).then_some(proof)
    }
}

/// Counts an entry of a job with an approved model.
fn count_entry(entry: &AuditedEntry<'_>, totals: &mut AuditTotals, model: &mut ModelTotals) {
    if entry.index.is_some() {
        increment(&mut totals.requests);
    }
    increment(match entry.status {
        EntryStatus::Shown => &mut totals.shown,
        EntryStatus::Erased => &mut totals.erased,
        EntryStatus::Redacted => &mut totals.redacted,
        EntryStatus::Unreferenced => &mut totals.unreferenced,
        EntryStatus::Missing if entry.index.is_some() => &mut totals.missing,
        EntryStatus::Missing => &mut totals.missing_jobs,
        EntryStatus::Unanswered => &mut totals.unanswered_jobs,
        EntryStatus::NoOutput => {
            totals.jobs_without_output.entry(entry.outcome.to_owned()).or_default()
        }
        EntryStatus::UnapprovedModel => return,
    });
    if entry.status != EntryStatus::Shown {
        return;
    }
    if let Some(decision) = entry.decision {
        increment(&mut totals.decisions);
        increment(model.decisions.entry(decision.to_owned()).or_default());
    } else if entry.error.is_some() {
        increment(&mut totals.errors);
        increment(&mut model.errors);
    } else {
        increment(&mut model.other_answers);
    }
    if entry.has_result && entry.case.is_none() {
        increment(&mut totals.choices_without_case);
    }
}

fn count_shaped(entry: &AuditedEntry<'_>, terms: &ModelTerms, totals: &mut AuditTotals) {
    if is_shaped(entry, terms) {
        increment(&mut totals.shaped);
    } else if !entry.warnings.is_empty() {
        increment(&mut totals.accepted);
    }
}

fn is_shaped(entry: &AuditedEntry<'_>, terms: &ModelTerms) -> bool {
    entry.warnings.iter().any(|warning| !terms.accepted_warnings.contains(warning))
}

impl AuditedModel {
    fn new(root: Digest, approved: &[ScopedModel], scope: &AuditScope) -> Self {
        let approvals = || approved.iter().filter(|model| model.root == Some(root));
        let listing = scope.listings.iter().find(|(_, listed)| **listed == root);
        let name = match (approvals().next(), listing) {
            (Some(approved), _) => approved.name.clone(),
            (None, Some((listing, _))) => listing.to_string(),
            (None, None) => root.to_string(),
        };
        Self { name, terms: ModelTerms::union(approvals().map(|model| &model.terms)) }
    }

    fn empty_totals(&self, root: Digest) -> ModelTotals {
        ModelTotals {
            root,
            name: self.name.clone(),
            approved: self.terms.is_some(),
            jobs: 0,
            decisions: BTreeMap::new(),
            other_answers: 0,
            errors: 0,
        }
    }
}

impl AuditedJob {
    /// A job that was sent in time may expire after the model's last day, and has then decided nothing.
    fn is_within(&self, terms: &ModelTerms) -> bool {
        !self.selected.kind.has_output || terms.covers(self.selected.time)
    }

    fn is_unanswered(&self) -> bool {
        self.has_proof_alone && self.request_count.is_none() && self.selected.kind.has_output
    }

    /// For a job whose model is approved for its time.
    fn list_findings(
        &self,
        entries: &[AuditedEntry<'_>],
        terms: &ModelTerms,
        findings: &mut AuditFindings,
    ) {
        use EntryStatus::{Erased, Missing, Redacted, Unanswered, Unreferenced};
        let has = |status| entries.iter().any(|entry| entry.status == status);
        if [Missing, Unanswered, Redacted, Unreferenced].into_iter().any(has) {
            findings.incomplete_jobs.push_with(|| self.incomplete(entries));
        }
        if has(Erased) {
            findings.jobs_with_erasures.push_with(|| self.incomplete(entries));
        }
        if entries.iter().any(|entry| is_shaped(entry, terms)) {
            findings.shaped_jobs.push_with(|| self.shaped(entries, terms));
        }
    }

    fn facts(&self) -> JobFacts {
        let SelectedJob { id, time, kind, .. } = &self.selected;
        JobFacts {
            job: *id,
            time_ms: time.0,
            client: kind.client,
            model: kind.model,
            listing: kind.listing.clone(),
        }
    }

    fn incomplete(&self, entries: &[AuditedEntry<'_>]) -> IncompleteJob {
        let with = |status: EntryStatus| ranges_where(entries, |entry| entry.status == status);
        IncompleteJob {
            facts: self.facts(),
            requests: self.request_count,
            unanswered: self.is_unanswered(),
            missing: with(EntryStatus::Missing),
            redacted: with(EntryStatus::Redacted),
            unreferenced: with(EntryStatus::Unreferenced),
            erased: with(EntryStatus::Erased),
        }
    }

    fn unapproved(&self, entries: &[AuditedEntry<'_>]) -> UnapprovedJob {
        UnapprovedJob {
            facts: self.facts(),
            outcome: self.selected.kind.outcome.clone(),
            requests: self.request_count,
            references: first_cases(entries.iter()),
        }
    }

    fn shaped(&self, entries: &[AuditedEntry<'_>], terms: &ModelTerms) -> ShapedJob {
        let warnings = BTreeSet::from_iter(entries.iter().flat_map(|it| it.warnings).copied());
        ShapedJob {
            facts: self.facts(),
            requests: self.request_count.unwrap_or_default(),
            shaped: ranges_where(entries, |entry| is_shaped(entry, terms)),
            warnings: warnings.difference(&terms.accepted_warnings).copied().collect(),
            references: first_cases(entries.iter().filter(|entry| is_shaped(entry, terms))),
        }
    }
}

fn first_cases<'a, 'b: 'a>(entries: impl Iterator<Item = &'a AuditedEntry<'b>>) -> Vec<String> {
    let cases = entries.filter_map(|entry| entry.case);
    cases.take(REFERENCES_LISTED_MAX).map(str::to_owned).collect()
}

/// The positions of those of a job's requests to which a condition applies.
fn ranges_where(
    entries: &[AuditedEntry<'_>],
    applies: impl Fn(&AuditedEntry<'_>) -> bool,
) -> Vec<Range<u32>> {
    let runs = entries.chunk_by(|one, next| applies(one) == applies(next));
    let range = |run: &[AuditedEntry<'_>]| {
        let first = run.first().filter(|first| applies(first))?;
        Some(first.index?..run.last()?.index?.saturating_add(1))
    };
    runs.filter_map(range).collect()
}
