//! [`JobFindings`]: the findings about jobs and requests, in the words that the terminal and the report share.

use std::ops::Range;

use palisade_sdk::proof::audit::{
    AuditFindings, Excerpt, IncompleteJob, JobFacts, ShapedJob, UnapprovedJob,
};

use super::conclusion::{AuditConclusion, counted, number, quoted, short, time};
use super::sample::SampledRequest;

/// Ranges of requests that are named for one job. The table has them all.
const RANGES_LISTED_MAX: usize = 6;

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
                "Jobs outside the model's approved days",
                "The auditor has approved these models, but not for the day on which the chain decided the \
                 job.",
                &self.findings.jobs_outside_approval,
                |job| self.unapproved(job),
            ),
            JobFindings::of_excerpt(
                "Jobs with answers that the sender's settings shaped",
                "The proofs of these answers are inconclusive: a setting such as a shortened input or a \
                 single allowed answer can decide in the model's place.",
                &self.findings.shaped_jobs,
                |job| self.shaped(job),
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
        self.job_finding(&job.facts, detail, &[])
    }

    fn unapproved(&self, job: &UnapprovedJob) -> JobFinding {
        let detail = job.requests.map_or_else(
            || "no request is shown".to_owned(),
            |count| counted(count.into(), "request"),
        );
        self.job_finding(&job.facts, detail, &job.references)
    }

    fn shaped(&self, job: &ShapedJob) -> JobFinding {
        let mut detail = describe_part(job.requests, "shaped", &job.shaped) + ".";
        for warning in &job.warnings {
            detail += &format!(" {}: {}", warning.code(), warning.text());
        }
        self.job_finding(&job.facts, detail, &job.references)
    }

    fn job_finding(&self, facts: &JobFacts, detail: String, references: &[String]) -> JobFinding {
        JobFinding {
            time: time(facts.time_ms),
            id: short(&facts.job),
            model: self.model_name(&facts.model),
            detail,
            quoted_references: references.iter().map(|text| quoted(text)).collect(),
        }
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

fn describe_ranges(job: &IncompleteJob, kinds: &[(&str, &[Range<u32>])]) -> String {
    if job.unanswered {
        return "the chain has answered it, and the sender shows no request or answer".to_owned();
    }
    let Some(requests) = job.requests else { return "the whole job is missing".to_owned() };
    let found = kinds.iter().filter(|(_, ranges)| !ranges.is_empty());
    Vec::from_iter(found.map(|(state, ranges)| describe_part(requests, state, ranges))).join("; ")
}

/// Such as `10 of 40 requests missing (no. 30-39)`.
fn describe_part(requests: u32, state: &str, ranges: &[Range<u32>]) -> String {
    let count: u64 = ranges.iter().map(|range| range.len() as u64).sum();
    let all = counted(requests.into(), "request");
    format!("{} of {all} {state} (no. {})", number(count), positions(ranges))
}

fn positions(ranges: &[Range<u32>]) -> String {
    let listed = ranges.iter().take(RANGES_LISTED_MAX).map(|range| match range.len() {
        1 => range.start.to_string(),
        _ => format!("{}-{}", range.start, range.end - 1),
    });
    let more = if ranges.len() > RANGES_LISTED_MAX { " and more" } else { "" };
    Vec::from_iter(listed).join(", ") + more
}
