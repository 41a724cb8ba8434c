//! A month of a lender, to which a test adds jobs, and its audit.

use palisade_proof::Proof;
use palisade_proof::audit::{
    Audit, AuditFindings, AuditScope, AuditTally, AuditVerdict, JobSelection, LineLocation,
    ModelName, ModelTerms, Period, RecordReader,
};

use super::history::{
    BANK, CREDIT, END, MARCH, START, TestHistory, UndecidedJob, approved, declined, model,
};
use crate::jobs::SampleJob;

pub(super) const EMBEDDER: &str = "bank.example/embedder";

/// A proof as an export has it.
pub(super) fn line(proof: &Proof) -> String {
    String::from_utf8(proof.to_bytes()).unwrap().lines().map(str::trim_start).collect()
}

pub(super) fn erased(proof: &Proof) -> Proof {
    proof.clone().without_request().without_response()
}

pub(super) fn listing(name: &str) -> ModelName {
    ModelName::Listing(name.parse().unwrap())
}

/// A chain, the bank's export, and what its auditor asks.
pub(super) struct AuditedMonth {
    pub(super) history: TestHistory,
    /// The time of the last block.
    pub(super) now: u64,
    pub(super) export: Vec<String>,
    pub(super) scope: AuditScope,
    pub(super) period: Period,
    /// The proofs of the job whose lines begin the export.
    pub(super) batch: Vec<Proof>,
}

impl AuditedMonth {
    /// One job with the cases 0 to 39, of which every fourth is declined.
    pub(super) fn new() -> Self {
        let mut history = TestHistory::default();
        history.add_header(START - 1);
        let decide = |case: u32| if case % 4 == 3 { declined } else { approved };
        let requests = Vec::from_iter((0..40).map(|case| decide(case)(&case.to_string())));
        let batch = history.decide(START, UndecidedJob::new("batch", &requests));
        let scope = AuditScope {
            member: Some(BANK.parse().unwrap()),
            approved: vec![listing(CREDIT)],
            ignored: vec![listing(EMBEDDER)],
            ..AuditScope::default()
        };
        let export = batch.iter().map(line).collect();
        Self { history, now: START, export, scope, period: MARCH, batch }
    }

    /// Runs a job that the export leaves out.
    pub(super) fn hide(&mut self, order: UndecidedJob) -> Vec<Proof> {
        self.now += 1;
        self.history.decide(self.now, order)
    }

    /// Runs a job, and exports its proofs.
    pub(super) fn show(&mut self, order: UndecidedJob) {
        let proofs = self.hide(order);
        self.export.extend(proofs.iter().map(line));
    }

    /// Approves a model by its root, and returns its terms.
    pub(super) fn approve(&mut self, name: &str) -> &mut ModelTerms {
        let name = ModelName::Root(model(name));
        if !self.scope.approved.contains(&name) {
            self.scope.approved.push(name.clone());
        }
        self.scope.terms.entry(name).or_default()
    }

    /// Runs a job of an approved model, and exports its proofs.
    pub(super) fn ask(&mut self, name: &str, requests: &[SampleJob]) {
        self.approve(name);
        self.show(UndecidedJob::new(&self.now.to_string(), requests).for_model(model(name), None));
    }

    #[track_caller]
    pub(super) fn assert(&self, verdict: AuditVerdict, expected: &[&str]) {
        let findings = self.findings();
        assert_eq!(faults(&findings), expected);
        assert_eq!(findings.verdict, verdict, "{expected:?}");
    }

    /// Exports the proofs of a job that has never run.
    pub(super) fn forge(&mut self, time: u64, order: UndecidedJob) {
        let proofs = self.history.clone().decide(time, order);
        self.export.extend(proofs.iter().map(line));
    }

    /// The tally of the export's lines, which it gets in the order of `positions`.
    pub(super) fn tally(&self, positions: impl Iterator<Item = usize>) -> AuditTally {
        let mut history = self.history.clone();
        if self.period.end.is_some() {
            history.add_header(END.max(self.now + 1));
        }
        let (statements, proven) = history.read(self.period, 0, 3).unwrap();
        let mut selection = JobSelection::new(self.scope.clone());
        statements.iter().for_each(|statement| selection.add(statement));
        let mut tally = AuditTally::new(selection, proven);
        let mut reader = RecordReader::default();
        for position in positions {
            let place =
                LineLocation { export: 0, line: position as u64 + 1, offset: position as u64 };
            tally.add(place, reader.read(self.export[position].as_bytes()));
        }
        tally
    }

    fn line_at(&self, place: LineLocation) -> Option<Vec<u8>> {
        Some(self.export[usize::try_from(place.offset).unwrap()].clone().into())
    }

    /// Also asserts that the order of the lines makes no difference.
    pub(super) fn audit(&self) -> Audit {
        let positions = 0..self.export.len();
        let audit = self.tally(positions.clone()).finish(|place| self.line_at(place));
        let reversed = self.tally(positions.rev()).finish(|place| self.line_at(place));
        assert_eq!(audit.findings(), reversed.findings());
        assert!(audit.entries().eq(reversed.entries()));
        audit
    }

    pub(super) fn findings(&self) -> AuditFindings {
        self.audit().findings().clone()
    }
}

/// One short text for each thing that is wrong, or that somebody has to read.
pub(super) fn faults(findings: &AuditFindings) -> Vec<String> {
    let mut faults = Vec::new();
    for job in &findings.incomplete_jobs.first {
        let kind = if job.unanswered { "unanswered" } else { "missing" };
        faults.extend(job.requests.is_none().then(|| format!("{kind} job")));
        faults.extend(job.missing.iter().map(|range| format!("missing {range:?}")));
        faults.extend(job.redacted.iter().map(|range| format!("redacted {range:?}")));
        faults.extend(job.unreferenced.iter().map(|range| format!("unreferenced {range:?}")));
    }
    for job in &findings.jobs_with_erasures.first {
        faults.extend(job.erased.iter().map(|range| format!("erased {range:?}")));
    }
    for job in &findings.unapproved_jobs.first {
        faults.push(format!("unapproved [{}]", job.references.join(" ")));
    }
    for job in &findings.jobs_outside_approval.first {
        faults.push(format!("outside approval [{}]", job.references.join(" ")));
    }
    for job in &findings.shaped_jobs.first {
        let codes = Vec::from_iter(job.warnings.iter().map(|warning| warning.code()));
        faults.push(format!("{} {:?}", codes.join(" "), job.shaped));
    }
    for line in &findings.rejected_lines.first {
        let kind = if line.is_false { "false" } else { "unreadable" };
        faults.push(format!("line {} is {kind}: {}", line.place.line, line.reason));
    }
    for (kind, cases) in [
        ("case", &findings.differing_cases),
        ("undecided", &findings.undecided_cases),
        ("texts", &findings.cases_with_several_texts),
        ("numbers", &findings.cases_with_several_numbers),
    ] {
        for case in &cases.first {
            let answers = Vec::from_iter(case.attempts.iter().map(|one| one.decision.as_str()));
            faults.push(format!("{kind} {}: {}", case.reference, answers.join(" ")));
        }
    }
    faults
}
