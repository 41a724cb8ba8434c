//! What a command prints and saves about a job whose statement and outputs are verified.

use std::borrow::Cow;
use std::path::Path;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::jobs::{Job, JobStatus};
use palisade_api::{Exit, Problem};
use palisade_protocol::params::ModelPrice;
use palisade_protocol::units::Amount;
use palisade_sdk::proof::Proof;
use palisade_sdk::{EndedJob, ModelHandle, OrderResult, ProvenJob, Request, VerifiedAnswer};
use palisade_terminal::Task;
use serde::Serialize;

use super::answer::{self, AnswerDocument, Position};
use super::row_name::RowName;
use super::save::{ProofTarget, SaveArgs};
use super::text::{MemberNames, asked_line, attesters_line, cost_line, status_line};
use crate::client::node_client::NodeClient;
use crate::cmd::Context;
use crate::cmd::proof::files;

/// The output of `run` and `job watch`. The id also appears under the two keys of `run --no-wait`.
#[derive(Serialize)]
pub(in crate::cmd) struct WatchDocument {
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
    model_fee: String,
    /// What this command has locked for the model. It is no cost, because it is returned.
    model_deposit: String,
    /// `cost`, `model_fee`, and the cost of this command's earlier jobs, which ran out of fuel.
    total_cost: String,
    /// One for each request. Empty if the job has no output, or if somebody else is its client.
    results: Vec<ResultDocument>,
    /// How many of `results` are errors; null if there are no results to count.
    failed_requests: Option<usize>,
    /// The path of the saved proof, if there is only one.
    proof: Option<String>,
}

#[derive(Serialize)]
struct ResultDocument {
    /// `JOB-INDEX`. The job may be an earlier one of the command.
    id: String,
    #[serde(flatten)]
    answer: AnswerDocument,
    proof: Option<String>,
}

/// The verified end of a command's last job, and the answers of all its jobs.
pub(in crate::cmd) struct JobSummary<'a> {
    proven: &'a ProvenJob,
    /// The node's description of that job.
    report: Option<&'a Job>,
    rows: Vec<AnsweredRow<'a>>,
    /// What this command has paid and locked for the model.
    model: ModelPrice,
    /// The cost of the earlier jobs.
    earlier: Amount,
}

/// An answer, with what is known about its request.
struct AnsweredRow<'a> {
    answer: VerifiedAnswer<'a>,
    request: Option<Cow<'a, Request>>,
    /// The database's proof, if another process has submitted the job. Only that one has the request.
    stored: Option<Proof>,
}

impl AnsweredRow<'_> {
    fn proof(&self) -> Result<Proof, Problem> {
        Ok(files::completed(files::proof_of(self.answer)?, self.stored.clone()))
    }
}

/// The files that were written for a job, and the document that names them.
pub(in crate::cmd) struct SavedFiles {
    pub(in crate::cmd) document: WatchDocument,
    proofs: Vec<Option<SavedProof>>,
    /// One for each proof that could not be saved.
    pub(in crate::cmd) proof_errors: Vec<anyhow::Error>,
}

impl SavedFiles {
    /// The only proof, or the folder with all of them.
    pub(in crate::cmd) fn proof_location(&self) -> Option<&Path> {
        let first = Path::new(&self.proofs.iter().flatten().next()?.path);
        if self.proofs.len() == 1 { Some(first) } else { first.parent() }
    }
}

struct SavedProof {
    path: String,
    description: String,
    verify_command: String,
    warning: Option<&'static str>,
}

impl<'a> JobSummary<'a> {
    /// For an order of this command, of which `job` is the last job.
    pub(in crate::cmd) fn of_order(
        job: &'a EndedJob,
        result: &'a OrderResult,
        requests: &'a [Request],
    ) -> Self {
        let model = ModelPrice { fee: result.model_fee(), deposit: result.model_deposit() };
        let earlier =
            result.total_cost().saturating_sub(model.fee).saturating_sub(job.proven().cost());
        let row = |(answer, request)| AnsweredRow {
            answer,
            request: Some(Cow::Borrowed(request)),
            stored: None,
        };
        let rows = result.answers().zip(requests).map(row).collect();
        Self { proven: job.proven(), report: Some(job.report()), rows, model, earlier }
    }

    /// For a job that another command has submitted. Each answer comes with the database's proof of it.
    pub(super) fn of_job(
        proven: &'a ProvenJob,
        report: Option<&'a Job>,
        answers: impl Iterator<Item = (VerifiedAnswer<'a>, Option<Proof>)>,
    ) -> Self {
        let row = |(answer, stored): (_, Option<Proof>)| {
            let request = stored.as_ref().and_then(files::request_of).map(Cow::Owned);
            AnsweredRow { answer, request, stored }
        };
        Self {
            proven,
            report,
            rows: answers.map(row).collect(),
            model: ModelPrice::default(),
            earlier: Amount::ZERO,
        }
    }

    /// `JobFailed` if the statement proves that the job has failed. Otherwise `answered` decides: the SDK's
    /// check that no response is an error.
    pub(in crate::cmd) fn exit(&self, answered: Result<(), Problem>) -> Result<Exit> {
        let error = answer::first_error(self.rows.iter().map(|row| row.answer.response()));
        match answered {
            Err(problem) if Exit::of(problem.exit_code) != Exit::JobFailed => Err(problem.into()),
            Err(problem) if error.is_some() => Err(answer::with_advice(problem, error).into()),
            _ if self.proven.status().0 == JobStatus::Succeeded => Ok(Exit::Ok),
            _ => Ok(Exit::JobFailed),
        }
    }

    /// Saves proofs and tensors, and prints the answers. Fails if a proof could not be saved.
    pub(super) fn report(
        &self,
        context: &Context,
        node: &NodeClient,
        save: &SaveArgs,
    ) -> Result<()> {
        let SavedFiles { document, proofs, proof_errors } = self.save(context, node, save)?;
        if let Some(error) = proof_errors.into_iter().next() {
            return Err(error);
        }
        context.output.document(&document, || self.to_text(&document, &proofs));
        Ok(())
    }

    pub(in crate::cmd) fn save(
        &self,
        context: &Context,
        node: &NodeClient,
        save: &SaveArgs,
    ) -> Result<SavedFiles> {
        let _task = Task::new("saving the results");
        let proven = self.proven;
        let id = proven.job().to_string();
        let target = save.proof_target(self.rows.len());
        let mut saved = Vec::new();
        let mut proof_errors = Vec::new();
        for proof in target.map_or_else(Vec::new, |target| self.save_proofs(node, target)) {
            saved.push(proof.map_err(|error| proof_errors.push(error)).ok());
        }
        if let Some(warning) = saved.iter().flatten().find_map(|proof| proof.warning) {
            context.output.notice(warning);
        }
        let path = |index: usize| Some(saved.get(index)?.as_ref()?.path.clone());
        let mut results = Vec::new();
        for (index, AnsweredRow { answer: one, request, .. }) in self.rows.iter().enumerate() {
            let answer = AnswerDocument::save(
                request.as_deref(),
                one.response(),
                Position { index, count: self.rows.len() },
                save.output_dir.as_deref(),
                Some(one.job()),
            )?;
            results.push(ResultDocument { id: one.id(), answer, proof: path(index) });
        }
        let failed = self.rows.iter().filter(|row| row.answer.require().is_err()).count();
        let attesters = proven.statement().attesters.iter();
        let document = WatchDocument {
            // A node can understate the cost of a settled job, so the statement's is shown.
            report: self.report.map(|report| Job { cost: Some(proven.cost()), ..report.clone() }),
            schema: "palisade.job-watch/1",
            job: id.clone(),
            job_id: id,
            model_fee: self.model.fee.to_string(),
            model_deposit: self.model.deposit.to_string(),
            total_cost: proven
                .cost()
                .saturating_add(self.model.fee)
                .saturating_add(self.earlier)
                .to_string(),
            attesters: attesters.map(|attester| attester.validator.to_text()).collect(),
            names: MemberNames::of(proven.statement()),
            failed_requests: (!results.is_empty()).then_some(failed),
            results,
            proof: path(0).filter(|_| saved.len() == 1),
        };
        Ok(SavedFiles { document, proofs: saved, proof_errors })
    }

    /// One entry for each answer, or without answers one for the job.
    fn save_proofs(&self, node: &NodeClient, target: ProofTarget<'_>) -> Vec<Result<SavedProof>> {
        let (file, dir) = match target {
            ProofTarget::File(file) => (Some(file), palisade_fs::parent_dir(file)),
            ProofTarget::Dir(dir) => (None, dir),
        };
        let write = |proof: Result<Proof, Problem>, file: Option<&Path>| -> Result<SavedProof> {
            let (proof, path) = files::save(proof?, file, dir)?;
            Ok(SavedProof {
                path: path.display().to_string(),
                description: files::describe(&proof, &path),
                verify_command: files::verify_command(&proof, &path),
                warning: files::missing_request(&proof),
            })
        };
        let write_row = |(index, row): (usize, &AnsweredRow<'_>)| {
            let file = match RowName::of(row.request.as_deref(), index) {
                RowName::Reference(_) => None,
                // The number is the one that is printed. The job tells it from that row of another run.
                number @ RowName::Number(_) => Some(dir.join(format!(
                    "proof-{:.12}-{}.json",
                    row.answer.id(),
                    number.file_stem()
                ))),
            };
            write(row.proof(), file.as_deref())
        };
        match &self.rows[..] {
            [] => vec![write(Ok(public_proof(node, self.proven)), file)],
            [only] => vec![write(only.proof(), file)],
            all => all.iter().enumerate().map(write_row).collect(),
        }
    }

    fn to_text(&self, document: &WatchDocument, saved: &[Option<SavedProof>]) -> String {
        let WatchDocument { report, results, .. } = document;
        let proven = self.proven;
        let description = |index: usize| match saved.get(index) {
            Some(Some(proof)) => proof.description.clone(),
            _ => "proof verified; --proof FILE saves it".to_owned(),
        };
        let mut lines = Vec::new();
        for (index, result) in results.iter().enumerate() {
            lines.extend_from_slice(&result.answer.lines);
            lines.extend((saved.len() > 1).then(|| description(index)));
        }
        if let Some(failed @ 1..) = document.failed_requests.filter(|_| results.len() > 1) {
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
            Ok(()) => saved.iter().flatten().next().map(|proof| proof.verify_command.clone()),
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
