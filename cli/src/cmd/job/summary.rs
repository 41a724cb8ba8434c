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
use palisade_sdk::{EndedJob, Request, VerifiedAnswer};
use palisade_terminal::Task;
use serde::Serialize;

use super::PaidOrder;
use super::answer::{self, AnswerDocument, Position};
use super::references::RowName;
use super::save::{ProofTarget, SaveArgs};
use super::text::{MemberNames, asked_line, attesters_line, cost_line, status_line};
use crate::client::node_client::NodeClient;
use crate::cmd::Context;
use crate::cmd::proof::{files, public_proof};

/// The output of `job watch`. The id also appears under the two keys of `job submit`.
#[derive(Serialize)]
pub(super) struct WatchDocument {
    #[serde(flatten)]
    report: Job,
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
pub(super) struct JobSummary<'a> {
    job: &'a EndedJob,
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
pub(super) struct SavedFiles {
    pub(super) document: WatchDocument,
    proofs: Vec<Option<SavedProof>>,
}

impl SavedFiles {
    /// The only proof, or the folder with all of them.
    pub(super) fn proof_location(&self) -> Option<&Path> {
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
    pub(super) fn of_order(paid: &'a PaidOrder, requests: &'a [Request]) -> Self {
        let PaidOrder { last_ended: job, result, .. } = paid;
        let model = ModelPrice { fee: result.model_fee(), deposit: result.model_deposit() };
        let earlier =
            result.total_cost().saturating_sub(model.fee).saturating_sub(job.proven().cost());
        let row = |(answer, request)| AnsweredRow {
            answer,
            request: Some(Cow::Borrowed(request)),
            stored: None,
        };
        Self { job, rows: result.answers().zip(requests).map(row).collect(), model, earlier }
    }

    /// For a job that another command has submitted. Each answer comes with the database's proof of it.
    pub(super) fn of_job(
        job: &'a EndedJob,
        answers: impl Iterator<Item = (VerifiedAnswer<'a>, Option<Proof>)>,
    ) -> Self {
        let row = |(answer, stored): (_, Option<Proof>)| {
            let request = stored.as_ref().and_then(files::request_of).map(Cow::Owned);
            AnsweredRow { answer, request, stored }
        };
        Self {
            job,
            rows: answers.map(row).collect(),
            model: ModelPrice::default(),
            earlier: Amount::ZERO,
        }
    }

    /// `JobFailed` if the statement proves that the job has failed. Otherwise `answered` decides: the SDK's
    /// check that no response is an error.
    pub(super) fn exit(&self, answered: Result<(), Problem>) -> Result<Exit> {
        let error = answer::first_error(self.rows.iter().map(|row| row.answer.response()));
        match answered {
            Err(problem) if Exit::of(problem.exit_code) != Exit::JobFailed => Err(problem.into()),
            Err(problem) if error.is_some() => Err(answer::with_advice(problem, error).into()),
            _ if self.job.proven().status().0 == JobStatus::Succeeded => Ok(Exit::Ok),
            _ => Ok(Exit::JobFailed),
        }
    }

    /// Saves proofs and tensors, and prints the answers.
    pub(super) fn report(
        &self,
        context: &Context,
        node: &NodeClient,
        save: &SaveArgs,
    ) -> Result<()> {
        let SavedFiles { document, proofs } = self.save(context, node, save)?;
        context.output.document(&document, || self.to_text(&document, &proofs));
        Ok(())
    }

    pub(super) fn save(
        &self,
        context: &Context,
        node: &NodeClient,
        save: &SaveArgs,
    ) -> Result<SavedFiles> {
        let _task = Task::new("saving the results");
        let proven = self.job.proven();
        let id = proven.job().to_string();
        let target = save.proof_target(self.rows.len());
        let saved = target.map_or_else(Vec::new, |target| self.save_proofs(context, node, target));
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
            report: Job { cost: Some(proven.cost()), ..self.job.report().clone() },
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
        Ok(SavedFiles { document, proofs: saved })
    }

    /// One entry for each answer, or without answers one for the job. A proof that was not saved does not
    /// fail the command: the result is paid for and recorded.
    fn save_proofs(
        &self,
        context: &Context,
        node: &NodeClient,
        target: ProofTarget<'_>,
    ) -> Vec<Option<SavedProof>> {
        let (file, dir) = match target {
            ProofTarget::File(file) => (Some(file), palisade_fs::parent_dir(file)),
            ProofTarget::Dir(dir) => (None, dir),
        };
        let write = |proof: Result<Proof, Problem>, file: Option<&Path>| {
            let saved = proof.map_err(Into::into).and_then(|proof| files::save(proof, file, dir));
            let warn =
                |error| context.output.notice(&format!("warning: proof not saved: {error:#}"));
            saved.map_err(warn).ok().map(|(proof, path)| SavedProof {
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
            [] => vec![write(Ok(public_proof(node, self.job.proven())), file)],
            [only] => vec![write(only.proof(), file)],
            all => all.iter().enumerate().map(write_row).collect(),
        }
    }

    fn to_text(&self, document: &WatchDocument, saved: &[Option<SavedProof>]) -> String {
        let WatchDocument { report, results, .. } = document;
        let proven = self.job.proven();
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
        if report.status == JobStatus::Failed {
            lines.push(status_line(report));
        } else if results.is_empty() {
            lines.push(format!("no outputs: only the job's client {} gets them", report.client));
        }
        lines.extend(asked_line(proven.statement()));
        lines.extend(attesters_line(report, Some(&proven.statement().attesters)));
        let extras = [
            (self.earlier, "for earlier attempts"),
            (self.model.fee, "for pushing the model"),
            (self.model.deposit, "as a deposit on it"),
        ];
        let extras = extras.iter().filter(|(amount, _)| amount.0 > 0);
        let extras: Vec<_> =
            extras.map(|(amount, why)| format!(", and {} {why}", format_pal(amount.0))).collect();
        lines.push(format!("cost {}{}", cost_line(report), extras.concat()));
        lines.extend((saved.len() <= 1).then(|| description(0)));
        lines.push(match (proven.require_outputs(), saved.iter().flatten().next()) {
            (Err(problem), _) => format!("next: {}", problem.hint),
            (_, Some(proof)) => format!("next: {}", proof.verify_command),
            (_, None) => format!("next: palisade proof fetch {}", proven.job()),
        });
        lines.join("\n")
    }
}
