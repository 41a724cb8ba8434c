//! `palisade job watch` and `job submit --watch`: waits for a job and prints its progress, which is
//! the node's word. When the job is decided, its statement and outputs are verified, and only then is
//! a summary printed or a file written.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::Result;
use palisade_api::amount::format_pal;
use palisade_api::jobs::{Job, JobStatus};
use palisade_api::{ErrorCode, Exit, Problem, printable};
use palisade_protocol::digest::JobId;
use palisade_protocol::params::ModelPrice;
use palisade_protocol::units::Amount;
use palisade_sdk::proof::Proof;
use palisade_sdk::{Answer, Client, EndedJob, Input, JobResult, OrderResult, ProvenJob, Transport};
use palisade_terminal::Task;
use serde::Serialize;
use signal_hook::consts::SIGINT;
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use super::SaveArgs;
use super::answer::{self, AnswerDocument, Position};
use super::node_watch::NodeWatch;
use super::text::{Names, asked_line, attesters_line, cost_line, status_line};
use crate::client::node_client::NodeClient;
use crate::cmd::Context;
use crate::cmd::proof::{files, public_proof};
use crate::output::Output;

/// How often a waiting command asks whether the chain has stopped.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(3);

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
    names: Names,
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
pub(super) struct Summary<'a> {
    job: &'a EndedJob,
    answers: Vec<Answer<'a>>,
    /// What this command has paid and locked for the model.
    model: ModelPrice,
    /// The cost of the earlier jobs.
    earlier: Amount,
}

/// The files that were written for a job, and the document that names them.
pub(super) struct Saved {
    pub(super) document: WatchDocument,
    proofs: Vec<Option<SavedProof>>,
}

impl Saved {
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

/// The job that a command waits for, with what a later `job watch` needs to finish the command's work.
pub(super) struct Watched {
    pub(super) id: JobId,
    pub(super) input: WatchedInput,
}

/// Where the job's input is. It has a secret, without which no proof can show the requests.
pub(super) enum WatchedInput {
    None,
    Saved(PathBuf),
    /// Only this process has it. An interrupted command saves it in the folder.
    Unsaved(Input, PathBuf),
}

impl Watched {
    /// Saves the input if necessary, and returns the command that continues the wait.
    fn hand_over(&self, output: &Output) -> String {
        let command = format!("palisade job watch {}", self.id);
        let file = match &self.input {
            WatchedInput::None => return command,
            WatchedInput::Saved(file) => file.clone(),
            WatchedInput::Unsaved(input, dir) => {
                let file = dir.join(format!("input-{:.12}.bin", self.id));
                if let Err(error) = files::save_input(&file, input) {
                    output.notice(&format!("warning: input not saved: {error}"));
                    return command;
                }
                file
            }
        };
        format!("{command} --saved-input {}", printable(&file.to_string_lossy()))
    }
}

/// Runs `job watch`.
pub(super) fn run(
    context: &Context,
    node: &NodeClient,
    id: JobId,
    saved_input: Option<&Path>,
    save: &SaveArgs,
) -> Result<Exit> {
    let chain = node.chain()?;
    let client = node.client(&chain);
    warn_if_chain_stops(context, &node.transport);
    let _node_watch = NodeWatch::start(&node.transport);
    let input = saved_input.map_or(WatchedInput::None, |file| WatchedInput::Saved(file.into()));
    let watched = Watched { id, input };
    let job = &wait(context, &client, watched, |report, line| context.output.event(report, line))?;
    let proven = job.proven();
    // Anybody may watch a job, but only its client gets the outputs.
    let result = match proven.has_outputs().then(|| node.client_key(&chain, proven)).transpose()? {
        Some(Some(wallet)) => {
            Some(files::with_saved_input(client.result(proven, &wallet)?, saved_input)?)
        }
        Some(None) if save.output_dir.is_some() => return Err(not_the_client(proven).into()),
        _ => None,
    };
    let answers: Vec<_> = result.iter().flat_map(JobResult::answers).collect();
    save.check_count(answers.len())?;
    let summary = Summary { job, answers, model: ModelPrice::default(), earlier: Amount::ZERO };
    summary.report(context, node, save)?;
    summary.exit(result.as_ref().map_or(Ok(()), JobResult::require_answers))
}

/// Waits until the end of a job is proven. `on_status` gets each change, with a line that describes it.
pub(super) fn wait(
    context: &Context,
    client: &Client,
    watched: Watched,
    on_status: impl Fn(&Job, &str),
) -> Result<EndedJob> {
    let id = watched.id;
    hand_over_on_interrupt(context, watched);
    let task = Task::new("waiting for the job");
    let mut last_line = String::new();
    let job = client.wait(&id, |report| {
        let line = status_line(report);
        if line != last_line {
            task.detail(&line);
            on_status(report, &line);
            last_line = line;
        }
    })?;
    Ok(job)
}

/// The error for a user who needs the outputs of a job, but lacks the key of its client.
fn not_the_client(proven: &ProvenJob) -> Problem {
    let (job, client) = (proven.job(), proven.statement().client);
    Problem::new(ErrorCode::AuthRole, format!("only {client} gets the outputs of job {job}"))
        .hint("Run the command in the home that has this wallet: palisade --home HOME --key NAME")
}

/// Warns once if the chain stops before this process ends. A job makes no progress then, and does not expire.
pub(super) fn warn_if_chain_stops(context: &Context, transport: &Transport) {
    let (output, transport) = (context.output, transport.clone());
    std::thread::spawn(move || {
        loop {
            std::thread::sleep(STALL_CHECK_INTERVAL);
            if let Err(problem) = transport.check_not_stalled() {
                let detail = printable(&problem.detail);
                return output.progress(&format!("warning: {detail}\nnext: {}", problem.hint));
            }
        }
    });
}

/// Makes Ctrl-C print the command that resumes watching the job, before it ends this process.
fn hand_over_on_interrupt(context: &Context, job: Watched) {
    static WATCHED: Mutex<Option<Watched>> = Mutex::new(None);
    let watched = || WATCHED.lock().unwrap_or_else(PoisonError::into_inner);
    if watched().replace(job).is_some() {
        return;
    }
    let output = context.output;
    let Ok(mut signals) = Signals::new([SIGINT]) else {
        return;
    };
    std::thread::spawn(move || {
        if let Some(signal) = signals.forever().next() {
            if let Some(job) = &*watched() {
                output.notice(&format!("\nnext: {}", job.hand_over(&output)));
            }
            drop(emulate_default_handler(signal));
        }
    });
}

impl<'a> Summary<'a> {
    pub(super) fn of_order(job: &'a EndedJob, result: &'a OrderResult) -> Self {
        let model = ModelPrice { fee: result.model_fee(), deposit: result.model_deposit() };
        let earlier =
            result.total_cost().saturating_sub(model.fee).saturating_sub(job.proven().cost());
        Self { job, answers: result.answers().collect(), model, earlier }
    }

    /// `JobFailed` if the statement proves that the job has failed. Otherwise `answered` decides: the SDK's
    /// check that no response is an error.
    pub(super) fn exit(&self, answered: Result<(), Problem>) -> Result<Exit> {
        let error = answer::first_error(self.answers.iter().map(|one| one.response()));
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
        let Saved { document, proofs } = self.save(context, node, save)?;
        context.output.document(&document, || self.to_text(&document, &proofs));
        Ok(())
    }

    pub(super) fn save(
        &self,
        context: &Context,
        node: &NodeClient,
        save: &SaveArgs,
    ) -> Result<Saved> {
        let _task = Task::new("saving the results");
        let (proven, id) = (self.job.proven(), self.job.proven().job().to_string());
        // Proofs are written first, because only this process can put the requests into them.
        let saved = if save.no_proof { Vec::new() } else { self.save_proofs(context, node, save) };
        if let Some(warning) = saved.iter().flatten().find_map(|proof| proof.warning) {
            context.output.notice(warning);
        }
        let path = |index: usize| Some(saved.get(index)?.as_ref()?.path.clone());
        let mut results = Vec::new();
        for (index, one) in self.answers.iter().enumerate() {
            let (position, dir) =
                (Position { index, count: self.answers.len() }, save.output_dir.as_deref());
            let request = answer::explained_request(*one);
            let answer = AnswerDocument::save(
                request.as_ref(),
                one.response(),
                position,
                dir,
                Some(one.job()),
            )?;
            results.push(ResultDocument { id: one.id(), answer, proof: path(index) });
        }
        let failed = self.answers.iter().filter(|one| one.require().is_err()).count();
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
            names: Names::of(proven.statement()),
            failed_requests: (!results.is_empty()).then_some(failed),
            results,
            proof: path(0).filter(|_| saved.len() == 1),
        };
        Ok(Saved { document, proofs: saved })
    }

    /// One entry for each answer, or without answers one for the job. A proof that was not saved does not
    /// fail the command: the result is paid for and verified.
    fn save_proofs(
        &self,
        context: &Context,
        node: &NodeClient,
        save: &SaveArgs,
    ) -> Vec<Option<SavedProof>> {
        let mut dir = save.output_dir.clone().unwrap_or_default();
        if let ([first, _, ..], None) = (&self.answers[..], &save.output_dir) {
            dir.push(format!("proofs-{:.12}", first.id()));
            // If this fails, so does each write, which is reported.
            drop(std::fs::create_dir(&dir));
        }
        let write = |proof: Result<Proof, Problem>, file: Option<&Path>| {
            let saved = proof.map_err(Into::into).and_then(|proof| files::save(proof, file, &dir));
            let warn =
                |error| context.output.notice(&format!("warning: proof not saved: {error:#}"));
            saved.map_err(warn).ok().map(|(proof, path)| SavedProof {
                path: path.display().to_string(),
                description: files::describe(&proof, &path),
                verify_command: files::verify_command(&proof, &path),
                warning: files::missing_request(&proof),
            })
        };
        let own_file =
            |one: &Answer<'_>| dir.join(format!("proof-{:.12}-{}.json", one.id(), one.index()));
        match &self.answers[..] {
            [] => vec![write(Ok(public_proof(node, self.job.proven())), save.proof.as_deref())],
            [only] => vec![write(files::proof_of(*only), save.proof.as_deref())],
            all => {
                all.iter().map(|one| write(files::proof_of(*one), Some(&own_file(one)))).collect()
            }
        }
    }

    fn to_text(&self, document: &WatchDocument, saved: &[Option<SavedProof>]) -> String {
        let (WatchDocument { report, results, .. }, proven) = (document, self.job.proven());
        let description = |index: usize| match saved.get(index) {
            Some(Some(proof)) => proof.description.clone(),
            _ => "proof verified, and not saved".to_owned(),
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
