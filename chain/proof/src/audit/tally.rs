//! [`AuditTally`]: matches proofs to the requests of the selected jobs, and [`Audit`]: the result.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use palisade_primitives::digest::Digest;

use super::cases::{ATTEMPTS_LISTED_MAX, DifferingCase};
use super::findings::{
    AuditFindings, AuditTotals, AuditVerdict, AuditedEntry, EntryStatus, Excerpt, IncompleteJob,
    JobFacts, LISTED_MAX, LineCounts, ModelTotals, RejectedLine, ScopedModel, UnapprovedJob,
    increment,
};
use super::period::ProvenPeriod;
use super::record::{
    CaseReference, ClaimedJob, ClaimedRequest, DisclosedHalves, ExportRecord, LineLocation,
    RecordClaim, ResponseKind,
};
use super::selection::{AuditScope, JobSelection, SelectedJob, shared};
use crate::failure::{Failure, Verdict};
use crate::proof::Proof;

/// Number of references that are listed for a job with an unapproved model.
const REFERENCES_LISTED_MAX: usize = 8;

/// Compares the records of exports with the jobs that the chain has decided. The order in which it
/// gets them makes no difference.
pub struct AuditTally {
    period: ProvenPeriod,
    scope: AuditScope,
    audited: AuditedJobs,
    /// The findings that need no record.
    findings: AuditFindings,
    ignored: BTreeSet<Digest>,
    /// The first [`LISTED_MAX`] rejected lines.
    rejected: BTreeMap<LineLocation, Failure>,
    answers: BTreeSet<Arc<ResponseKind>>,
}

/// The jobs whose model is not ignored, and what is proven of their requests.
struct AuditedJobs {
    /// In the order of the history.
    jobs: Vec<AuditedJob>,
    /// The positions in `jobs`, ordered by the hash of the statement.
    by_statement: Vec<usize>,
    models: BTreeMap<Digest, AuditedModel>,
    /// By the position of the job, and that of the request in it. Only proven requests take memory, so
    /// one line cannot reserve it for thousands.
    requests: BTreeMap<(usize, u32), Box<ProvenRequest>>,
}

struct AuditedJob {
    selected: SelectedJob,
    /// Any proof of one of its requests tells it.
    request_count: Option<u32>,
}

struct AuditedModel {
    name: String,
    is_approved: bool,
}

struct ProvenRequest {
    place: LineLocation,
    halves: DisclosedHalves,
    reference: Option<CaseReference>,
    answer: Option<Arc<ResponseKind>>,
    score: Option<Box<str>>,
}

impl AuditTally {
    /// `selection` must have got all statements of `period`.
    #[must_use]
    pub fn new(selection: JobSelection, period: ProvenPeriod) -> Self {
        let JobSelection { scope, mut jobs, chains, .. } = selection;
        let approved = scope.resolve(&scope.approved);
        let ignored = scope.resolve(&scope.ignored);
        let ignored_roots: BTreeSet<Digest> =
            roots(&ignored).difference(&roots(&approved)).copied().collect();
        let all_jobs = count_of(&jobs);
        jobs.retain(|job| !ignored_roots.contains(&job.kind.model));
        let totals = AuditTotals {
            jobs: all_jobs,
            ignored_jobs: all_jobs.saturating_sub(count_of(&jobs)),
            ..AuditTotals::default()
        };
        let audited = AuditedJobs::new(jobs, &approved, &scope);
        let findings = AuditFindings {
            verdict: AuditVerdict::Failed,
            checkpoint: period.checkpoint(),
            start_ms: period.period().start.0,
            end_ms: period.end().0,
            chains,
            approved,
            ignored,
            totals,
            lines: LineCounts::default(),
            models: Vec::new(),
            incomplete_jobs: Excerpt::default(),
            jobs_with_erasures: Excerpt::default(),
            unapproved_jobs: Excerpt::default(),
            rejected_lines: Excerpt::default(),
            differing_cases: Excerpt::default(),
        };
        Self {
            period,
            scope,
            audited,
            findings,
            ignored: ignored_roots,
            rejected: BTreeMap::new(),
            answers: BTreeSet::new(),
        }
    }

    /// Takes the record of the line at `place`.
    pub fn add(&mut self, place: LineLocation, record: ExportRecord) {
        increment(&mut self.findings.lines.read);
        let RecordClaim { job, request } = match record.0 {
            Ok(claim) => claim,
            Err(failure) => return self.reject(place, failure),
        };
        // A line is matched by the hash of its whole statement, which the period's pages have
        // proven. So its own path and checkpoint need no trust.
        match (self.audited.position_of(&job.statement), request) {
            (Some(position), Some(request)) => self.mark_proven(position, request, place),
            (Some(_), None) => increment(&mut self.findings.lines.without_request),
            (None, _) if !self.is_in_scope(&job) => {
                increment(&mut self.findings.lines.outside_scope);
            }
            // All statements of that time are known, and this is none of them.
            (None, _) if self.period.covers(job.time, job.block_index) => {
                self.reject(place, Failure::NotInHistory);
            }
            (None, _) => increment(&mut self.findings.lines.after_checkpoint),
        }
    }

    /// Whether the auditor has asked about this job, if it has happened.
    fn is_in_scope(&self, job: &ClaimedJob) -> bool {
        self.period.period().contains(job.time)
            && self.scope.has_sender(&job.client, job.client_name.as_ref())
            && !self.ignored.contains(&job.model)
    }

    fn reject(&mut self, place: LineLocation, failure: Failure) {
        increment(&mut self.findings.rejected_lines.count);
        self.rejected.insert(place, failure);
        // Keeping the earliest lines makes the list independent of the order in which threads
        // deliver them.
        if self.rejected.len() > LISTED_MAX {
            self.rejected.pop_last();
        }
    }

    fn mark_proven(&mut self, position: usize, request: ClaimedRequest, place: LineLocation) {
        let ClaimedRequest { index, count, halves, reference, answer, score } = request;
        if let Some(job) = self.audited.jobs.get_mut(position) {
            job.request_count = Some(count);
        }
        if let Some(known) = self.audited.requests.get(&(position, index)) {
            increment(&mut self.findings.lines.duplicates);
            // A later export may have erased what an earlier one shows. The fuller proof counts.
            let is_better =
                halves > known.halves || (halves == known.halves && place < known.place);
            if !is_better {
                return;
            }
        }
        let answer = answer.map(|answer| shared(&mut self.answers, answer));
        let proven = ProvenRequest { place, halves, reference, answer, score };
        self.audited.requests.insert((position, index), Box::new(proven));
    }

    /// Concludes the audit. A tally keeps no requests, so it calls `read_again` for the few lines of
    /// cases with differing decisions, to say what differed. The verdict does not depend on that.
    #[must_use]
    pub fn finish(self, read_again: impl FnMut(LineLocation) -> Option<Vec<u8>>) -> Audit {
        let Self { audited, mut findings, rejected, .. } = self;
        findings.rejected_lines.first = rejected.into_iter().map(rejected_line).collect();
        audited.count_jobs(&mut findings);
        audited.compare_cases(&mut findings, read_again);
        findings.verdict = verdict(&findings);
        Audit { audited, findings }
    }
}

fn verdict(findings: &AuditFindings) -> AuditVerdict {
    let has_unmatched_jobs = findings.has_unmatched_jobs();
    let faults = [
        findings.incomplete_jobs.count,
        if has_unmatched_jobs { 0 } else { findings.unapproved_jobs.count },
        findings.rejected_lines.count,
        findings.differing_cases.count,
    ];
    if faults.iter().any(|count| *count > 0) {
        AuditVerdict::Failed
    } else if has_unmatched_jobs || findings.lines.after_checkpoint > 0 {
        AuditVerdict::Undecided
    } else if findings.jobs_with_erasures.count > 0 {
        AuditVerdict::OnlyErased
    } else {
        AuditVerdict::Clean
    }
}

fn rejected_line((place, failure): (LineLocation, Failure)) -> RejectedLine {
    RejectedLine {
        place,
        is_false: failure.verdict() == Verdict::False,
        reason: failure.code(),
        message: failure.to_string(),
    }
}

fn roots(models: &[ScopedModel]) -> BTreeSet<Digest> {
    models.iter().filter_map(|model| model.root).collect()
}

fn count_of<T>(items: &[T]) -> u64 {
    u64::try_from(items.len()).unwrap_or(u64::MAX)
}

impl ProvenRequest {
    fn decision(&self) -> Option<&str> {
        match self.answer.as_deref()? {
            ResponseKind::Decision(band) => Some(band),
            ResponseKind::Error(_) | ResponseKind::Other => None,
        }
    }

    fn error(&self) -> Option<&str> {
        match self.answer.as_deref()? {
            ResponseKind::Error(code) => Some(code),
            ResponseKind::Decision(_) | ResponseKind::Other => None,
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

/// A decision with a reference, and where it is among the audited jobs.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CaseDecision<'a> {
    reference: &'a Digest,
    position: usize,
    index: u32,
    decision: &'a str,
}

impl AuditedJobs {
    fn new(jobs: Vec<SelectedJob>, approved: &[ScopedModel], scope: &AuditScope) -> Self {
        let mut models = BTreeMap::new();
        for job in &jobs {
            let root = job.kind.model;
            models.entry(root).or_insert_with(|| AuditedModel::new(root, approved, scope));
        }
        let mut by_statement = Vec::from_iter(0..jobs.len());
        by_statement.sort_by_cached_key(|position| jobs.get(*position).map(|job| job.statement));
        let jobs = jobs.into_iter().map(|selected| AuditedJob { selected, request_count: None });
        Self { jobs: jobs.collect(), by_statement, models, requests: BTreeMap::new() }
    }

    fn position_of(&self, statement: &Digest) -> Option<usize> {
        let hash = |position: &usize| self.jobs.get(*position).map(|job| &job.selected.statement);
        let found = self.by_statement.binary_search_by_key(&Some(statement), hash).ok()?;
        self.by_statement.get(found).copied()
    }

    /// The entry of a request, or with `None` that of the whole job.
    fn entry(&self, position: usize, index: Option<u32>) -> Option<AuditedEntry<'_>> {
        let SelectedJob { id, time, kind, .. } = &self.jobs.get(position)?.selected;
        let model = self.models.get(&kind.model)?;
        let request = index.and_then(|index| self.requests.get(&(position, index)));
        let status = match request {
            _ if !model.is_approved => EntryStatus::UnapprovedModel,
            Some(request) => request.status(),
            None if kind.has_output => EntryStatus::Missing,
            None => EntryStatus::NoOutput,
        };
        Some(AuditedEntry {
            job: *id,
            index,
            time_ms: time.0,
            client: kind.client,
            model: kind.model,
            model_name: &model.name,
            outcome: &kind.outcome,
            status,
            reference: request.and_then(|request| Some(&*request.reference.as_ref()?.text)),
            decision: request.and_then(|request| request.decision()),
            score: request.and_then(|request| request.score.as_deref()),
            error: request.and_then(|request| request.error()),
            place: request.map(|request| request.place),
        })
    }

    fn entries_of(&self, position: usize) -> impl Iterator<Item = AuditedEntry<'_>> {
        let count = self.jobs.get(position).and_then(|job| job.request_count);
        let whole_job = count.is_none().then_some(None);
        let indexes = (0..count.unwrap_or(0)).map(Some).chain(whole_job);
        indexes.filter_map(move |index| self.entry(position, index))
    }

    /// Fills in the totals and the lists of jobs.
    fn count_jobs(&self, findings: &mut AuditFindings) {
        let mut models = BTreeMap::from_iter(
            self.models.iter().map(|(root, model)| (*root, model.empty_totals(*root))),
        );
        for (position, job) in self.jobs.iter().enumerate() {
            let Some(model) = models.get_mut(&job.selected.kind.model) else { continue };
            let entries = Vec::from_iter(self.entries_of(position));
            increment(&mut model.jobs);
            if !model.approved {
                findings.unapproved_jobs.push_with(|| job.unapproved(&entries));
                continue;
            }
            for entry in &entries {
                count_entry(entry, &mut findings.totals, model);
            }
            let has = |status| entries.iter().any(|entry| entry.status == status);
            if has(EntryStatus::Missing)
                || has(EntryStatus::Redacted)
                || has(EntryStatus::Unreferenced)
            {
                findings.incomplete_jobs.push_with(|| job.incomplete(&entries));
            }
            if has(EntryStatus::Erased) {
                findings.jobs_with_erasures.push_with(|| job.incomplete(&entries));
            }
        }
        findings.models = models.into_values().collect();
        findings.models.sort_by_cached_key(|model| (!model.approved, model.name.clone()));
    }

    /// Compares the decisions of each case, across all models: whoever may choose between two approved
    /// models can try both.
    fn compare_cases(
        &self,
        findings: &mut AuditFindings,
        mut read_again: impl FnMut(LineLocation) -> Option<Vec<u8>>,
    ) {
        let mut decisions =
            Vec::from_iter(self.requests.iter().filter_map(|(&(position, index), request)| {
                let reference = &request.reference.as_ref()?.hash;
                Some(CaseDecision { reference, position, index, decision: request.decision()? })
            }));
        decisions.sort_unstable();

        let mut differing = Vec::new();
        for case in decisions.chunk_by(|one, other| one.reference == other.reference) {
            increment(&mut findings.totals.cases);
            let first = case.first().map(|first| first.decision);
            if case.iter().any(|other| Some(other.decision) != first) {
                differing.push(case);
            } else if case.len() > 1 {
                increment(&mut findings.totals.repeated_cases);
            }
        }
        differing.sort_by_key(|case| case.first().map(|first| (first.position, first.index)));
        for case in differing {
            findings.differing_cases.push_with(|| self.describe_case(case, &mut read_again));
        }
    }

    fn describe_case(
        &self,
        case: &[CaseDecision<'_>],
        read_again: &mut impl FnMut(LineLocation) -> Option<Vec<u8>>,
    ) -> DifferingCase {
        // The first attempt with each decision comes first, so that many alike cannot push it out.
        let mut seen = BTreeSet::new();
        let (mut listed, repeats): (Vec<_>, Vec<_>) =
            case.iter().partition(|attempt| seen.insert(attempt.decision));
        listed.extend(repeats);
        listed.truncate(ATTEMPTS_LISTED_MAX);
        listed.sort();
        let entries = listed.iter().filter_map(|one| self.entry(one.position, Some(one.index)));
        DifferingCase::new(case.len(), &Vec::from_iter(entries), |entry| {
            self.proof_of(entry, &read_again(entry.place?)?)
        })
    }

    fn proof_of(&self, entry: &AuditedEntry<'_>, line: &[u8]) -> Option<Proof> {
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
}

impl AuditedModel {
    fn new(root: Digest, approved: &[ScopedModel], scope: &AuditScope) -> Self {
        let approved = approved.iter().find(|model| model.root == Some(root));
        let listing = scope.listings.iter().find(|(_, listed)| **listed == root);
        let name = match (approved, listing) {
            (Some(approved), _) => approved.name.clone(),
            (None, Some((listing, _))) => listing.to_string(),
            (None, None) => root.to_string(),
        };
        Self { name, is_approved: approved.is_some() }
    }

    fn empty_totals(&self, root: Digest) -> ModelTotals {
        ModelTotals {
            root,
            name: self.name.clone(),
            approved: self.is_approved,
            jobs: 0,
            decisions: BTreeMap::new(),
            other_answers: 0,
            errors: 0,
        }
    }
}

impl AuditedJob {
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
        IncompleteJob {
            facts: self.facts(),
            requests: self.request_count,
            missing: ranges_with(EntryStatus::Missing, entries),
            redacted: ranges_with(EntryStatus::Redacted, entries),
            unreferenced: ranges_with(EntryStatus::Unreferenced, entries),
            erased: ranges_with(EntryStatus::Erased, entries),
        }
    }

    fn unapproved(&self, entries: &[AuditedEntry<'_>]) -> UnapprovedJob {
        let references = entries.iter().filter_map(|entry| entry.reference);
        UnapprovedJob {
            facts: self.facts(),
            outcome: self.selected.kind.outcome.clone(),
            requests: self.request_count,
            references: references.take(REFERENCES_LISTED_MAX).map(str::to_owned).collect(),
        }
    }
}

/// The positions of a job's requests that have this status.
fn ranges_with(status: EntryStatus, entries: &[AuditedEntry<'_>]) -> Vec<Range<u32>> {
    let runs = entries.chunk_by(|one, next| one.status == next.status);
    let range = |run: &[AuditedEntry<'_>]| {
        let first = run.first().filter(|first| first.status == status)?;
        Some(first.index?..run.last()?.index?.saturating_add(1))
    };
    runs.filter_map(range).collect()
}

/// A finished audit.
pub struct Audit {
    audited: AuditedJobs,
    findings: AuditFindings,
}

impl Audit {
    #[must_use]
    pub const fn findings(&self) -> &AuditFindings {
        &self.findings
    }

    /// Exactly one entry for each request of each job whose model is not ignored, in the order of the
    /// history. A job of which no request is known has one entry.
    pub fn entries(&self) -> impl Iterator<Item = AuditedEntry<'_>> {
        (0..self.audited.jobs.len()).flat_map(|position| self.audited.entries_of(position))
    }

    /// The proof of an entry with both halves, from its line as it was read again. `None` if that is no
    /// longer such a proof, because the export has changed.
    #[must_use]
    pub fn proof_of(&self, entry: &AuditedEntry<'_>, line: &[u8]) -> Option<Proof> {
        self.audited.proof_of(entry, line)
    }
}

/// Omits references and decisions, which may be private.
impl fmt::Debug for AuditTally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuditTally").field("period", &self.period).finish_non_exhaustive()
    }
}

impl fmt::Debug for Audit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Audit").field("verdict", &self.findings.verdict).finish_non_exhaustive()
    }
}
