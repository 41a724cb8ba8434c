//! [`AuditTally`]: matches proofs to the requests of the selected jobs, and [`Audit`]: the result.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use palisade_primitives::digest::Digest;

use super::answer::CommonAnswer;
use super::cases::compare_cases;
use super::findings::{
    AuditFindings, AuditTotals, AuditVerdict, AuditedEntry, Excerpt, LISTED_MAX, LineCounts,
    RejectedLine, ScopedModel, increment,
};
use super::jobs::{AuditedJobs, ProvenRequest};
use super::period::ProvenPeriod;
use super::record::{ClaimedJob, ClaimedRequest, ExportRecord, LineLocation, RecordClaim};
use super::selection::{AuditScope, JobSelection, shared};
use crate::failure::{Failure, Verdict};
use crate::proof::Proof;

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
    answers: BTreeSet<Arc<CommonAnswer>>,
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
            jobs_outside_approval: Excerpt::default(),
            shaped_jobs: Excerpt::default(),
            warnings: Vec::new(),
            rejected_lines: Excerpt::default(),
            differing_cases: Excerpt::default(),
            undecided_cases: Excerpt::default(),
            cases_with_several_texts: Excerpt::default(),
            cases_with_several_numbers: Excerpt::default(),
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
            (Some(position), None) => {
                increment(&mut self.findings.lines.without_request);
                if let Some(job) = self.audited.jobs.get_mut(position) {
                    job.has_proof_alone = true;
                }
            }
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
        let ClaimedRequest { index, count, halves, reference, answer } = request;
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
        let (answer, score, free) = answer.map_or((None, None, None), |read| {
            (Some(shared(&mut self.answers, read.common)), read.score, read.free)
        });
        let proven = ProvenRequest { place, halves, reference, answer, score, free };
        self.audited.requests.insert((position, index), Box::new(proven));
    }

    /// Concludes the audit. A tally keeps no requests, so it calls `read_again` for the few lines of
    /// cases with differing answers, to say what differed. The verdict does not depend on that.
    #[must_use]
    pub fn finish(self, read_again: impl FnMut(LineLocation) -> Option<Vec<u8>>) -> Audit {
        let Self { audited, mut findings, rejected, .. } = self;
        findings.rejected_lines.first = rejected.into_iter().map(rejected_line).collect();
        audited.count_jobs(&mut findings);
        compare_cases(&audited, &mut findings, read_again);
        findings.verdict = verdict(&findings);
        Audit { audited, findings }
    }
}

fn verdict(findings: &AuditFindings) -> AuditVerdict {
    let has_unmatched_jobs = findings.has_unmatched_jobs();
    let faults = [
        findings.incomplete_jobs.count,
        if has_unmatched_jobs { 0 } else { findings.unapproved_jobs.count },
        findings.jobs_outside_approval.count,
        findings.shaped_jobs.count,
        findings.rejected_lines.count,
        findings.differing_cases.count,
    ];
    let doubts = [findings.lines.after_checkpoint, findings.undecided_cases.count];
    if faults.iter().any(|count| *count > 0) {
        AuditVerdict::Failed
    } else if has_unmatched_jobs || doubts.iter().any(|count| *count > 0) {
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
