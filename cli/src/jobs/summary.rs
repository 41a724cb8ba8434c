//! What `job watch` prints and saves about a job whose statement and outputs are verified.

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::jobs::{Job, JobStatus};
use palisade_api::{Exit, Problem};
use palisade_protocol::statement::Statement;
use palisade_sdk::proof::Proof;
use palisade_sdk::proof::report::Warning;
use palisade_sdk::{ModelHandle, ProvenJob, Request, VerifiedAnswer};
use palisade_terminal::Task;
use serde::Serialize;

use super::text::{MemberNames, asked_line, attesters_line, cost_line, status_line};
use crate::answers::answer::{self, AnswerDocument, Position};
use crate::answers::row_name::RowName;
use crate::answers::save::{ProofTarget, SaveArgs};
use crate::answers::warnings::{self, WarningCounts};
use crate::client::node_client::NodeClient;
use crate::context::Context;
use crate::proofs::files;

/// What the outputs of `run` and `job watch` have besides `results`. The id also appears under the two keys of
/// `run --no-wait`.
#[derive(Serialize)]
pub(crate) struct JobDocument {
    /// Absent if the node has only the job's statement.
    #[serde(flatten)]
    report: Option<Job>,
    /// Replaces the member of `report`, because it is serialised later.
    schema: &'static str,
    job: String,
    job_id: String,
    attesters: Vec<String>,
    #[serde(flatten)]
    names: MemberNames,
    /// What this command has paid for pushing the model.
    pub(crate) model_fee: String,
    /// What this command has locked for the model. It is no cost, because it is returned.
    pub(crate) model_deposit: String,
    /// For `run`, what it has paid for all its jobs and for the model. Otherwise `cost`.
    pub(crate) total_cost: String,
    /// How many of `results` are errors; null if there are no results to count.
    pub(crate) failed_requests: Option<usize>,
    /// The path of the saved proof, if there is only one.
    pub(crate) proof: Option<String>,
}

impl JobDocument {
    pub(crate) fn new(statement: &Statement, report: Option<&Job>) -> Self {
        let attesters = statement.attesters.iter();
        Self {
            // A node can understate the cost of a settled job, so the statement's is shown.
            report: report.map(|report| Job { cost: Some(statement.cost_max), ..report.clone() }),
            schema: "palisade.job-watch/1",
            job: statement.job.to_string(),
            job_id: statement.job.to_string(),
            attesters: attesters.map(|attester| attester.validator.to_text()).collect(),
            names: MemberNames::of(statement),
            model_fee: 0.to_string(),
            model_deposit: 0.to_string(),
            total_cost: statement.cost_max.to_string(),
            failed_requests: None,
            proof: None,
        }
    }
}

/// The output of `job watch`.
#[derive(Serialize)]
struct WatchDocument {
    #[serde(flatten)]
    job: JobDocument,
    /// One for each request. Empty if the job has no output, or if somebody else is its client.
    results: Vec<ResultDocument>,
}

#[derive(Serialize)]
struct ResultDocument {
    /// `JOB-INDEX`.
    id: String,
    #[serde(flatten)]
    answer: AnswerDocument,
    warnings: Vec<Warning>,
    proof: Option<String>,
}

/// The verified end of a job, and its answers.
pub(crate) struct JobSummary<'a> {
    proven: &'a ProvenJob,
    /// The node's description of that job.
    report: Option<&'a Job>,
    rows: Vec<AnsweredRow<'a>>,
}

/// An answer, with what is known about its request.
struct AnsweredRow<'a> {
    answer: VerifiedAnswer<'a>,
    request: Option<Request>,
    /// The database's proof. Only that one has the request.
    stored: Option<Proof>,
}

impl AnsweredRow<'_> {
    fn proof(&self) -> Result<Proof, Problem> {
        Ok(files::completed(files::proof_of(self.answer)?, self.stored.clone()))
    }
}

struct SavedProof {
    path: String,
    description: String,
    verify_command: String,
    warning: Option<&'static str>,
}

impl<'a> JobSummary<'a> {
    /// Each answer comes with the database's proof of it.
    pub(crate) fn of_job(
        proven: &'a ProvenJob,
        report: Option<&'a Job>,
        answers: impl Iterator<Item = (VerifiedAnswer<'a>, Option<Proof>)>,
    ) -> Self {
        let row = |(answer, stored): (_, Option<Proof>)| {
            let request = stored.as_ref().and_then(files::request_of);
            AnsweredRow { answer, request, stored }
        };
        Self { proven, report, rows: answers.map(row).collect() }
    }

    /// `JobFailed` if the statement proves that the job has failed. Otherwise `answered` decides: the SDK's
    /// check that no response is an error.
    pub(crate) fn exit(&self, answered: Result<(), Problem>) -> Result<Exit> {
        let error = answer::first_error(self.rows.iter().map(|row| row.answer.response()));
        match answered {
            Err(problem) if Exit::of(problem.exit_code) != Exit::JobFailed => Err(problem.into()),
            Err(problem) if error.is_some() => Err(answer::with_advice(problem, error).into()),
            _ if self.proven.status().0 == JobStatus::Succeeded => Ok(Exit::Ok),
            _ => Ok(Exit::JobFailed),
        }
    }

    /// Saves proofs and tensors, and prints the answers. Fails if a proof could not be saved.
    pub(crate) fn report(
        &self,
        context: &Context,
        node: &NodeClient,
        save: &SaveArgs,
    ) -> Result<()> {
        let task = Task::new("saving the results");
        let target = save.proof_target(self.rows.len());
        let saved = target.map_or_else(Vec::new, |target| self.save_proofs(node, target));
        let path = |index: usize| Some(saved.get(index)?.as_ref().ok()?.path.clone());
        let mut counts = WarningCounts::default();
        let mut results = Vec::new();
        for (index, AnsweredRow { answer: one, request, .. }) in self.rows.iter().enumerate() {
            let answer = AnswerDocument::save(
                request.as_ref(),
                one.response(),
                Position { index, count: self.rows.len() },
                save.output_dir.as_deref(),
                Some(one.job()),
            )?;
            let warnings = warnings::of(request.as_ref(), one.response());
            counts.add(&warnings, &RowName::of(request.as_ref(), index));
            results.push(ResultDocument { id: one.id(), answer, warnings, proof: path(index) });
        }
        drop(task);
        if let Some(warning) = saved.iter().flatten().find_map(|proof| proof.warning) {
            context.output.notice(warning);
        }
        let failed = self.rows.iter().filter(|row| row.answer.require().is_err()).count();
        let job = JobDocument {
            failed_requests: (!results.is_empty()).then_some(failed),
            proof: path(0).filter(|_| saved.len() == 1),
            ..JobDocument::new(self.proven.statement(), self.report)
        };
        let saved = saved.into_iter().collect::<Result<Vec<_>>>()?;
        counts.print(context.output, self.rows.len());
        let document = WatchDocument { job, results };
        context.output.document(&document, || self.to_text(&document, &saved));
        Ok(())
    }

    /// One entry for each answer, or without answers one for the job.
    fn save_proofs(&self, node: &NodeClient, target: ProofTarget<'_>) -> Vec<Result<SavedProof>> {
        let write =
            |proof: Result<Proof, Problem>, row: Option<&RowName<'_>>| -> Result<SavedProof> {
                let (proof, path) = target.save(proof?, row)?;
                Ok(SavedProof {
                    path: path.display().to_string(),
                    description: files::describe(&proof, &path),
                    verify_command: files::verify_command(&proof, &path),
                    warning: files::missing_request(&proof),
                })
            };
        let write_row = |(index, row): (usize, &AnsweredRow<'_>)| {
            write(row.proof(), Some(&RowName::of(row.request.as_ref(), index)))
        };
        match &self.rows[..] {
            [] => vec![write(Ok(public_proof(node, self.proven)), None)],
            [only] => vec![write(only.proof(), None)],
            all => all.iter().enumerate().map(write_row).collect(),
        }
    }

    fn to_text(&self, document: &WatchDocument, saved: &[SavedProof]) -> String {
        let WatchDocument { job: JobDocument { report, failed_requests, .. }, results } = document;
        let proven = self.proven;
        let description = |index: usize| match saved.get(index) {
            Some(proof) => proof.description.clone(),
            None => "proof verified; --proof FILE saves it".to_owned(),
        };
        let mut lines = Vec::new();
        for (index, result) in results.iter().enumerate() {
            lines.extend_from_slice(&result.answer.lines);
            lines.extend((saved.len() > 1).then(|| description(index)));
        }
        if let Some(failed @ 1..) = failed_requests.filter(|_| results.len() > 1) {
            lines.push(format!("{failed} of {} requests failed", results.len()));
        }
        if proven.status().0 == JobStatus::Failed {
            let outcome = || JobStatus::describe(&proven.statement().outcome);
            lines.push(report.as_ref().map_or_else(outcome, status_line));
        } else if results.is_empty() {
            let client = proven.statement().client;
            lines.push(format!("no outputs were downloaded; only the job's client {client} can"));
        }
        lines.extend(asked_line(proven.statement()));
        if let Some(report) = report {
            lines.extend(attesters_line(report, Some(&proven.statement().attesters)));
        }
        let cost = report.as_ref().map_or_else(|| format_pal(proven.cost().0), cost_line);
        lines.push(format!("cost {cost}"));
        lines.extend((saved.len() <= 1).then(|| description(0)));
        let next = match proven.require_outputs() {
            Err(problem) => Some(problem.hint),
            Ok(()) => saved.first().map(|proof| proof.verify_command.clone()),
        };
        lines.extend(next.map(|next| format!("next: {next}")));
        lines.join("\n")
    }
}

/// The proof of a job without its outputs. It names the model if a node still has the manifest.
fn public_proof(node: &NodeClient, job: &ProvenJob) -> Proof {
    let model = ModelHandle::find(&node.transport, &job.statement().model_root);
    let named = model.and_then(|model| job.clone().with_model(&model));
    named.as_ref().unwrap_or(job).proof().clone()
}
