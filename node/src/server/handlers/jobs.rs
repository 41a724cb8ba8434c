//! Routes for jobs: the list, and the state, events and receipt of one job.
//!
//! The ledger has the current record of a job ([`JobHead`]) and its seats, one for each validator
//! that runs it. The chain index adds the job's past events ([`IndexedJob`]). `ledger::jobs`
//! describes the phases of a job.

use std::sync::Arc;

use api::id_prefix::{IdRange, LISTED_MAX, unique_match};
use api::jobs::{
    Job, JobEvents, JobEventsSchema, JobList, JobListSchema, JobSchema, JobState, SeatFailure,
};
use api::receipt::Receipt;
use api::{ErrorCode, Problem};
use ledger::State;
use ledger::execution::{Seat, SeatState};
use ledger::jobs::{JobHead, JobRequest, Phase};
use protocol::digest::JobId;
use protocol::events::Level;
use protocol::job::SeatRef;
use protocol::units::Amount;
use storage::chain_index::IndexedJob;

use super::events::api_event;
use super::seat_pay::SeatPay;
use crate::history::index_problem;
use crate::panic::run_blocking;
use crate::server::api_state::ApiState;
use crate::server::request::ApiRequest;
use crate::server::response::ReceiptFile;

/// `GET /v1/jobs`: jobs, newest first. A job that [`show`] cannot return, such as one whose record
/// the ledger has deleted, is left out. A page can therefore be short or empty and still have a
/// next one.
pub(crate) fn list(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<JobList, Problem> {
    let after = request.query.get("after").map(|text| text.parse());
    let after = after
        .transpose()
        .map_err(|_| Problem::new(ErrorCode::ApiBadRequest, "?after is not a job id"))?;
    let limit = request.page_limit()?;
    let index = shared.history.index();
    let mut ids = index.jobs(after.as_ref(), limit.saturating_add(1)).map_err(index_problem)?;
    let has_more = ids.len() > limit;
    ids.truncate(limit);
    let jobs = ids.iter().filter_map(|id| read_job(shared, id).ok()).collect();
    Ok(JobList { schema: JobListSchema, jobs, after: ids.last().copied().filter(|_| has_more) })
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
pub(crate) fn show(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<Job, Problem> {
    let id = find_job_id(shared, request.path_param(0))?;
    read_job(shared, &id)
}

/// A job as of one height. The chain index is some milliseconds behind the chain, so its data is
/// combined with the state of the height that it has reached. A job that the index does not know
/// yet is read from the newest state, without events.
fn read_job(shared: &ApiState, id: &JobId) -> Result<Job, Problem> {
    let (state, history) = match shared.history.job_with_state(id)? {
        Some(indexed) => indexed,
        None => (shared.snapshot().state.clone(), IndexedJob::default()),
    };
    // The ledger stores and deletes the two together.
    let record = state.jobs.get(id).zip(state.requests.get(id));
    let (head, request) = record.ok_or_else(|| no_record(id, &history, &state))?;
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
    Ok(api_job(&state, id, head, request, &history))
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

/// The record of a job, with its seats and what each seat was paid.
fn api_job(
    state: &State,
    id: &JobId,
    head: &JobHead,
    request: &JobRequest,
    history: &IndexedJob,
) -> Job {
    let seats = (0_u16..).zip(&head.seats).filter_map(|(number, _)| {
        let seat_ref = SeatRef { job: *id, attempt: head.attempt, seat: number };
        Some((number, state.seats.get(&seat_ref)?))
    });
    let seats: Vec<(u16, &Seat)> = seats.collect();
    let pay = SeatPay::of(head, request, &seats, &history.events, state.params());
    let seat_row = |(number, seat): &(u16, &Seat)| {
        let validator = state.validators.get(&seat.validator);
        let moniker = validator.map(|row| row.moniker.clone());
        api_seat(*number, seat, moniker, pay.of_seat(*number))
    };
    let (spec, amounts) = (&request.spec, &head.amounts);
    Job {
        schema: JobSchema,
        id: *id,
        height: state.height(),
        client: head.client,
        payer: head.payer,
        state: job_state(head.phase),
        reason: phase_reason(head.phase).map(str::to_owned),
        outcome: head.answer.map(|answer| answer.outcome),
        result_root: head.answer.map(|answer| answer.result_root),
        fuel: head.answer.map(|answer| answer.fuel),
        engine: spec.engine,
        model_root: spec.model_root(),
        input: spec.input_root(),
        fuel_limit: spec.fuel_limit,
        k: head.k,
        locked: amounts.locked,
        paid: amounts.paid,
        paid_from_slashes: pay.from_slashes,
        refunded: amounts.refunded,
        fee: amounts.fee,
        burned: amounts.burned,
        compensated: amounts.compensated,
        inclusion_height: head.submitted,
        deadline: head.deadline,
        // The deadline of an ended job is the height of its end.
        end_height: head.phase.is_end().then_some(head.deadline),
        seats: seats.iter().map(seat_row).collect(),
    }
}

/// The state that the API reports for a phase.
pub(super) const fn job_state(phase: Phase) -> JobState {
    match phase {
        Phase::Queued | Phase::Frozen => JobState::Queued,
        Phase::Commit(Level::Committee) => JobState::Commit,
        Phase::Reveal(Level::Committee) => JobState::Reveal,
        Phase::Disputed => JobState::Disputed,
        Phase::Commit(Level::WholeSet) => JobState::WholeSetCommit,
        Phase::Reveal(Level::WholeSet) => JobState::WholeSetReveal,
        Phase::Settled => JobState::Settled,
        Phase::Resolved => JobState::Resolved,
        Phase::Ambiguous => JobState::Ambiguous,
        Phase::Cancelled => JobState::Cancelled,
        Phase::Expired => JobState::Expired,
        Phase::Failed(_) => JobState::Failed,
    }
}

/// Explains what a job is waiting for, or why it ended without an agreed result.
const fn phase_reason(phase: Phase) -> Option<&'static str> {
    Some(match phase {
        Phase::Failed(code) => code.name(),
        Phase::Queued => "waiting for enough eligible validators",
        Phase::Frozen => {
            "the list of candidates is fixed; the committee is drawn after draw_delay_blocks"
        }
        Phase::Commit(_) => "the seats run the model",
        Phase::Disputed => "the committee disagrees; the whole validator set decides",
        Phase::Reveal(_) => "the seats reveal their results",
        Phase::Ambiguous => "no result got more than two thirds of the stake in time",
        Phase::Expired => "too few seats were filled or committed",
        Phase::Settled | Phase::Resolved | Phase::Cancelled => return None,
    })
}

fn api_seat(number: u16, seat: &Seat, moniker: Option<String>, paid: Amount) -> api::jobs::Seat {
    let (commit, reveal, declined) = match &seat.state {
        SeatState::Open => (None, None, None),
        SeatState::Committed(commit) => (Some(commit), None, None),
        SeatState::Revealed(reveal) => (Some(&reveal.commit), Some(reveal), None),
        SeatState::Declined(reason) => (None, None, Some((*reason).into())),
        SeatState::Unavailable => (None, None, Some(SeatFailure::InputUnavailable)),
        SeatState::NoShow => (None, None, Some(SeatFailure::NoShow)),
    };
    api::jobs::Seat {
        seat: number,
        level: seat.level.into(),
        validator: seat.validator,
        moniker,
        commit_height: commit.map(|commit| commit.at),
        reveal_height: reveal.map(|reveal| reveal.at),
        result_root: reveal.map(|reveal| reveal.result_root),
        declined,
        paid,
    }
}

/// `GET /v1/jobs/{id}/events`: all events of a job, oldest first.
pub(crate) fn events(shared: &Arc<ApiState>, request: &ApiRequest) -> Result<JobEvents, Problem> {
    let id = find_job_id(shared, request.path_param(0))?;
    let history = shared.history.job(&id)?;
    let events = history.events.iter().map(|entry| api_event(entry.id, &entry.event)).collect();
    Ok(JobEvents { schema: JobEventsSchema, events })
}

/// `GET /v1/jobs/{id}/receipt`: the receipt file, as `palisade verify receipt` reads it.
pub(crate) async fn receipt(
    shared: Arc<ApiState>,
    request: ApiRequest,
) -> Result<ReceiptFile, Problem> {
    let id = find_job_id(&shared, request.path_param(0))?;
    let history = shared.history.clone();
    let parts = run_blocking(move || history.receipt(&id)).await?;
    Ok(ReceiptFile(Receipt::of(&parts)))
}
