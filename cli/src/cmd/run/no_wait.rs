//! `palisade run --no-wait`: pays for one job, and returns once a block has it. The job stays open in the
//! database, with its input, until `job watch` or a later payment closes it.

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_protocol::limits::REQUESTS_MAX;
use palisade_records::{AnswerSource, RecordId};
use palisade_sdk::Client;
use serde::Serialize;

use super::check::CheckedInput;
use super::order::{SUBMIT_SCHEMA, SubmitDocument};
use super::paid::Payer;

#[derive(Serialize)]
struct NoWaitDocument {
    /// Absent if nothing was paid.
    #[serde(flatten)]
    submitted: Option<SubmitDocument>,
    schema: &'static str,
    /// The new job, or else one of `earlier_jobs`.
    job: String,
    job_id: String,
    /// The jobs that have some of the cases already.
    earlier_jobs: Vec<String>,
}

pub(super) fn submit(payer: &Payer<'_>, input: &CheckedInput<'_>) -> Result<Exit> {
    if input.rows > REQUESTS_MAX as usize {
        let text = format!("--no-wait pays for one job, which has up to {REQUESTS_MAX} requests");
        let hint =
            "Leave out --no-wait. If you interrupt the command, running it again resumes it.";
        return Err(Problem::new(ErrorCode::Usage, text).hint(hint).into());
    }
    let batch = input.whole()?;
    // Cases in open jobs are left out, because they would be waited for.
    let plan = payer.plan(&batch)?;
    let all_cases = payer.cases(&batch);
    let cases = Vec::from_iter(plan.new.iter().map(|at| all_cases[*at].clone()));
    let pay = |client: &Client, positions: &[usize]| {
        let requests = batch.select(&Vec::from_iter(positions.iter().map(|at| plan.new[*at])));
        let job = payer.terms.job(&requests);
        job.try_given_limit(client)?;
        let mut order = client.submit(&payer.wallet, &job.order())?;
        let inclusion = order.wait_for_block()?;
        Ok((order.job().id, job.document(order.job(), &inclusion)))
    };
    let model = payer.terms.model.root();
    let decided = payer.database.decide_once(&payer.client, &payer.wallet, model, &cases, pay)?;

    let mut earlier_jobs = plan.open.clone();
    earlier_jobs.extend(plan.earlier.values().map(|id| id.job));
    for source in &decided.answers {
        if let AnswerSource::Earlier(proof) = source {
            earlier_jobs.insert(RecordId::of(proof).job);
        }
    }
    let (new_job, submitted) = decided.paid.unzip();
    let job = new_job.or(earlier_jobs.first().copied());
    let job = job.ok_or_else(|| Problem::new(ErrorCode::Internal, "no job has the requests"))?;
    let output = payer.context.output;
    for earlier in &earlier_jobs {
        output.notice(&format!(
            "note: cases that job {earlier} has already were not paid for again; --again decides anew"
        ));
    }
    let document = NoWaitDocument {
        submitted,
        schema: SUBMIT_SCHEMA,
        job: job.to_string(),
        job_id: job.to_string(),
        earlier_jobs: earlier_jobs.iter().map(ToString::to_string).collect(),
    };
    output.document(&document, || format!("{job}\nnext: palisade job watch {job}"));
    input.exit()
}
