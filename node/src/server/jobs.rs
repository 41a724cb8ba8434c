//! Routes for jobs: the list, and the state, events and receipt of one job.
//!
//! The ledger has the current record of a job ([`JobHead`]) and its seats, one for each validator
//! that runs it. The chain index adds the job's past events ([`IndexedJob`]). `ledger::jobs`
//! describes the phases of a job.

use std::sync::Arc;

use api::id_prefix::{IdRange, LISTED_MAX, unique_match};
use api::receipt::Receipt;
use api::{ErrorCode, Problem};
use ledger::State;
use ledger::execution::{Seat, SeatState};
use ledger::jobs::{JobHead, JobRequest, Phase};
use protocol::digest::JobId;
use protocol::job::SeatRef;
use protocol::units::Amount;
use serde_json::{Value, json};
use storage::chain_index::IndexedJob;

use super::api_state::ApiState;
use super::events::event_json;
use super::request::ApiRequest;
use super::response::{ApiResponse, ApiResult};
use super::seat_pay::SeatPay;
use crate::history::index_problem;
use crate::panic::run_blocking;

/// `GET /v1/jobs`: jobs, newest first. A job that [`show`] cannot return, such as one whose record
/// the ledger has deleted, is left out. A page can therefore be short or empty and still have a
/// next one.
pub(crate) fn list(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let after = request.query.get("after").map(|text| text.parse());
    let after = after
        .transpose()
        .map_err(|_| Problem::new(ErrorCode::ApiBadRequest, "?after is not a job id"))?;
    let limit = request.page_limit()?;
    let index = shared.history.index();
    let mut ids = index.jobs(after.as_ref(), limit.saturating_add(1)).map_err(index_problem)?;
    let has_more = ids.len() > limit;
    ids.truncate(limit);
    let rows: Vec<Value> = ids.iter().filter_map(|id| job_json(shared, id).ok()).collect();
    let next = ids.last().filter(|_| has_more).map(ToString::to_string);
    Ok(ApiResponse::Json(json!({"schema": "palisade.jobs/1", "jobs": rows, "after": next})))
}

/// Parses the id of a job, or finds the job whose id has this unique prefix.
pub(super) fn find_job_id(shared: &ApiState, text: &str) -> Result<JobId, Problem> {
    let range = IdRange::parse(text, ErrorCode::JobUnknown)?;
    if range.is_single() {
        return Ok(JobId(range.first));
    }
    let (first, last) = (JobId(range.first), JobId(range.last));
    // The extra match lets the error for an ambiguous prefix say that its list is incomplete.
    let matches = shared
        .history
        .index()
        .jobs_between(&first, &last, LISTED_MAX + 1)
        .map_err(index_problem)?;
    unique_match(text, matches)?.ok_or_else(|| Problem::new(ErrorCode::JobUnknown, text))
}

/// `GET /v1/jobs/{id}`: one job with its state, seats and payments.
pub(crate) fn show(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let id = find_job_id(shared, request.path_param(0))?;
    job_json(shared, &id).map(ApiResponse::Json)
}

/// A job as of one height. The chain index is some milliseconds behind the chain, so its data is
/// combined with the state of the height that it has reached. A job that the index does not know
/// yet is read from the newest state, without events.
fn job_json(shared: &ApiState, id: &JobId) -> Result<Value, Problem> {
    let (state, history) = match shared.history.job_with_state(id)? {
        Some(indexed) => indexed,
        None => (shared.snapshot().state.clone(), IndexedJob::default()),
    };
    let head = state.jobs.get(id);
    let head = head.ok_or_else(|| no_record(id, &history, &state))?;
    // The payments of an ended job are computed from its events, so the index must have its end.
    if history.record.is_none() && head.phase.is_end() {
        // The deadline of an ended job is the height of its end.
        let first_height = shared.history.first_height();
        if head.deadline <= first_height {
            let text = format!("job {id} ended before this node's first block, {first_height}");
            return Err(Problem::new(ErrorCode::BlockPruned, text));
        }
        let text = format!("the chain index has not reached the end of job {id} yet");
        return Err(Problem::new(ErrorCode::CheckSync, text));
    }
    let request = state.requests.get(id);
    Ok(head_json(&state, id, head, request, &history))
}

/// The error for a job that is not in the ledger. If the index has events of the job, it has ended
/// and the ledger has deleted its record; otherwise the id is unknown.
pub(super) fn no_record(id: &JobId, history: &IndexedJob, state: &State) -> Problem {
    if history.events.is_empty() {
        return Problem::new(ErrorCode::JobUnknown, id);
    }
    let kept = state.params().job_record_blocks;
    let text = format!("job {id} has ended; the chain keeps its record for at most {kept} blocks");
    let hint = format!("This node may still have its receipt: palisade receipt fetch {id}");
    Problem::new(ErrorCode::JobUnknown, text).hint(hint)
}

/// Renders the record of a job, with its seats and what each seat was paid.
fn head_json(
    state: &State,
    id: &JobId,
    head: &JobHead,
    request: Option<&JobRequest>,
    history: &IndexedJob,
) -> Value {
    let spec = request.map(|request| &request.spec);
    let seats = (0_u16..).zip(&head.seats).filter_map(|(number, _)| {
        let seat_ref = SeatRef { job: *id, attempt: head.attempt, seat: number };
        Some((number, state.seats.get(&seat_ref)?))
    });
    let seats: Vec<(u16, &Seat)> = seats.collect();
    let pay = SeatPay::of(head, request, &seats, &history.events, state.params());
    let seat_row = |(number, seat): &(u16, &Seat)| {
        let validator = state.validators.get(&seat.validator);
        let moniker = validator.map(|row| row.moniker.clone());
        seat_json(*number, seat, moniker, pay.of_seat(*number))
    };
    let amounts = &head.amounts;
    json!({
        "schema": "palisade.job/1",
        "id": id.to_string(),
        "height": state.height().0,
        "client": head.client.to_string(),
        "payer": head.payer.to_string(),
        "state": head.phase.name(),
        "reason": phase_reason(head.phase),
        "outcome": head.answer.map(|answer| answer.outcome.name()),
        "result_root": head.answer.map(|answer| answer.result_root.to_string()),
        "fuel": head.answer.map(|answer| answer.fuel.0),
        "engine": spec.map(|spec| spec.engine),
        "model_root": spec.map(|spec| spec.model_root().to_string()),
        "input": spec.map(|spec| spec.input_root().to_string()),
        "fuel_limit": spec.map(|spec| spec.fuel_limit.0),
        "k": head.k,
        "locked": amounts.locked.to_string(),
        "paid": amounts.paid.to_string(),
        "paid_from_slashes": pay.from_slashes.to_string(),
        "refunded": amounts.refunded.to_string(),
        "fee": amounts.fee.to_string(),
        "burned": amounts.burned.to_string(),
        "compensated": amounts.compensated.to_string(),
        "inclusion_height": head.submitted.0,
        "deadline": head.deadline.0,
        // The deadline of an ended job is the height of its end.
        "end_height": head.phase.is_end().then_some(head.deadline.0),
        "seats": seats.iter().map(seat_row).collect::<Vec<Value>>(),
    })
}

/// Explains what a job is waiting for, or why it ended without an agreed result.
fn phase_reason(phase: Phase) -> Value {
    match phase {
        Phase::Failed(code) => json!(code.name()),
        Phase::Queued => json!("waiting for enough eligible validators"),
        Phase::Frozen => {
            json!("the list of candidates is fixed; the committee is drawn after draw_delay_blocks")
        }
        Phase::Commit(_) => json!("the seats run the model"),
        Phase::Disputed => json!("the committee disagrees; the whole validator set decides"),
        Phase::Reveal(_) => json!("the seats reveal their results"),
        Phase::Ambiguous => json!("no result got more than two thirds of the stake in time"),
        Phase::Expired => json!("too few seats were filled or committed"),
        Phase::Settled | Phase::Resolved | Phase::Cancelled => Value::Null,
    }
}

fn seat_json(number: u16, seat: &Seat, moniker: Option<String>, paid: Amount) -> Value {
    let (mut commit_height, mut reveal_height, mut root, mut declined) =
        (Value::Null, Value::Null, Value::Null, Value::Null);
    match &seat.state {
        SeatState::Open => {}
        SeatState::Committed(commit) => commit_height = json!(commit.at.0),
        SeatState::Revealed(reveal) => {
            commit_height = json!(reveal.commit.at.0);
            reveal_height = json!(reveal.at.0);
            root = json!(reveal.result_root.to_string());
        }
        SeatState::Declined(reason) => declined = json!(reason.name()),
        SeatState::Unavailable => declined = json!("input_unavailable"),
        SeatState::NoShow => declined = json!("no_show"),
    }
    json!({
        "seat": number, "level": seat.level.name(), "validator": seat.validator.to_text(),
        "moniker": moniker, "commit_height": commit_height, "reveal_height": reveal_height,
        "result_root": root, "declined": declined, "paid": paid.to_string(),
    })
}

/// `GET /v1/jobs/{id}/events`: all events of a job, oldest first.
pub(crate) fn events(shared: &Arc<ApiState>, request: &ApiRequest) -> ApiResult {
    let id = find_job_id(shared, request.path_param(0))?;
    let history = shared.history.job(&id)?;
    let events: Vec<Value> =
        history.events.iter().map(|entry| event_json(entry.id, &entry.event)).collect();
    Ok(ApiResponse::Json(json!({"schema": "palisade.job-events/1", "events": events})))
}

/// `GET /v1/jobs/{id}/receipt`: the receipt file, as `palisade verify receipt` reads it.
pub(crate) async fn receipt(shared: Arc<ApiState>, request: ApiRequest) -> ApiResult {
    let id = find_job_id(&shared, request.path_param(0))?;
    let history = shared.history.clone();
    let parts = run_blocking(move || history.receipt(&id)).await?;
    let text = String::from_utf8(Receipt::of(&parts).to_bytes())
        .map_err(|_| Problem::new(ErrorCode::Internal, "the receipt is not UTF-8"))?;
    Ok(ApiResponse::Text("application/json", text))
}
